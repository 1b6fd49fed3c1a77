//! Turns entries into objects of the three sizes, and writes them in order.

use bytes::Bytes;
use kimberlite_log::LogEntry;
use kimberlite_wire::Error;
use tokio::task::JoinHandle;

use crate::blocking::{blocking, joined};
use crate::catalogue::Catalogue;
use crate::codec::ObjectCodec;
use crate::layout::{Generation, MEDIUM_ENTRIES, ObjectName, Tier};
use crate::object::{MAX_OBJECT_BYTES, Object, entry_bytes, fingerprint, object_bytes};
use crate::store::Store;

/// Takes the entries that follow the backup's large objects. After an error it is of no use.
#[derive(Debug)]
pub(crate) struct Uploader {
    store: Store,
    generation: Generation,
    codec: ObjectCodec,
    /// Once set, copies of an entry can differ.
    pub has_removals: bool,
    large_bytes: u64,
    /// The last entry in large objects, in these and medium ones, and in any.
    large_end: u64,
    medium_end: u64,
    end: u64,
    /// The entry `large_end`.
    previous: Option<LogEntry>,
    /// The entries after it.
    pending: Vec<LogEntry>,
    pending_bytes: u64,
    /// One object is written while the next is read. With more, a kill could leave a gap.
    writing: Option<JoinHandle<Result<u64, Error>>>,
    written_bytes: u64,
}

impl Uploader {
    /// `last_large` is the last entry of the large objects, if there are any.
    pub(crate) fn new(
        catalogue: &Catalogue,
        last_large: Option<&LogEntry>,
        large_bytes: u64,
    ) -> Result<Uploader, Error> {
        Ok(Uploader {
            store: catalogue.store.clone(),
            generation: catalogue.generation,
            codec: catalogue.codec()?,
            has_removals: false,
            large_bytes,
            large_end: catalogue.large_end,
            medium_end: catalogue.medium_end,
            end: catalogue.end(),
            previous: last_large.cloned(),
            pending: Vec::new(),
            pending_bytes: 0,
            writing: None,
            written_bytes: 0,
        })
    }

    /// The bytes of the objects that were written.
    pub(crate) fn written_bytes(&self) -> u64 {
        self.written_bytes
    }

    /// The correct size of a medium or small object; `None` if a large one has replaced it.
    pub(crate) fn expected_bytes(&self, name: &ObjectName) -> Option<u64> {
        let start = name.first.checked_sub(self.large_end + 1)? as usize;
        let entries = self.pending.get(start..(name.last - self.large_end) as usize)?;
        if self.generation.is_format_1() {
            return Some(object_bytes(entries));
        }
        Some(self.codec.pack(name, &self.object(name)).map_or(0, |bytes| bytes.len() as u64))
    }

    /// Takes the next entry, and begins to write a large object if that fills one.
    pub(crate) async fn add(&mut self, entry: LogEntry) -> Result<(), Error> {
        let index = entry.index;
        self.pending_bytes += entry_bytes(&entry);
        self.pending.push(entry);
        // A large object hides the smaller ones that follow the one before it, so it must have all
        // of their entries. It has, unless an earlier run wrote large objects of another size.
        if self.pending_bytes < self.large_bytes || index < self.end {
            return Ok(());
        }
        self.write(Tier::Large, self.large_end + 1, index).await?;
        self.previous = self.pending.pop();
        (self.large_end, self.medium_end, self.end) = (index, index, index);
        (self.pending, self.pending_bytes) = (Vec::new(), 0);
        Ok(())
    }

    /// Writes every entry that is not stored yet, and waits until all are.
    pub(crate) async fn flush(&mut self) -> Result<(), Error> {
        let last = self.large_end + self.pending.len() as u64;
        let boundary = last - last % MEDIUM_ENTRIES;
        if boundary > self.medium_end {
            let tier = Tier::Medium { start: self.large_end + 1 };
            self.write(tier, self.medium_end + 1, boundary).await?;
            (self.medium_end, self.end) = (boundary, boundary);
        }
        if last > self.end {
            self.write(Tier::Small { start: self.medium_end + 1 }, self.end + 1, last).await?;
            self.end = last;
        }
        self.finish_writing().await
    }

    /// The content of an object whose entries are pending.
    fn object(&self, name: &ObjectName) -> Object {
        let entries = &self.pending[..(name.last - self.large_end) as usize];
        let (before, entries) = entries.split_at((name.first - self.large_end - 1) as usize);
        let previous = before.last().or(self.previous.as_ref());
        let covers_events = self.generation.is_format_1() && !self.has_removals;
        let previous = previous.map(|entry| fingerprint(entry, covers_events));
        Object { previous: previous.unwrap_or_default(), entries: entries.to_vec() }
    }

    async fn write(&mut self, tier: Tier, first: u64, last: u64) -> Result<(), Error> {
        let name = ObjectName { generation: self.generation, tier, first, last };
        let upload = upload(&self.store, &self.codec, name, self.object(&name));
        self.finish_writing().await?;
        self.writing = Some(tokio::spawn(upload));
        Ok(())
    }

    async fn finish_writing(&mut self) -> Result<(), Error> {
        if let Some(writing) = self.writing.take() {
            self.written_bytes += joined(writing).await?;
        }
        Ok(())
    }
}

/// Starts packing an object at once. The future stores it and returns its size.
pub(crate) fn upload(
    store: &Store,
    codec: &ObjectCodec,
    name: ObjectName,
    object: Object,
) -> impl Future<Output = Result<u64, Error>> + use<> {
    let (store, codec) = (store.clone(), codec.clone());
    let packed = blocking(move || Ok((codec.pack(&name, &object)?, codec, object)));
    async move {
        let (bytes, codec, object) = packed.await?;
        let (path, len) = (name.path(), bytes.len() as u64);
        let created = store.create_or_get(&path, bytes.into(), MAX_OBJECT_BYTES);
        let (Some(stored), ()) = tokio::try_join!(created, record_size(&store, name, len))? else {
            return Ok(len);
        };
        // Equal content has different ciphertexts.
        let place = store.place(&path);
        let existing = blocking(move || codec.unpack(&name, &stored, &place)).await?;
        if existing.is_copy_of(&object) { Ok(len) } else { Err(store.conflict(&path)) }
    }
}

/// Only large objects need a record: every run reads the entries of the others from its source.
async fn record_size(store: &Store, name: ObjectName, len: u64) -> Result<(), Error> {
    if name.tier != Tier::Large {
        return Ok(());
    }
    let path = format!("{}/{}{len}", name.generation.sizes_folder(), name.size_record_prefix());
    store.create(&path, Bytes::new()).await
}
