//! Turns entries into objects of the three sizes, and writes them in order.

use bytes::Bytes;
use kimberlite_log::LogEntry;
use kimberlite_wire::Error;
use kimberlite_wire::sha256::Hash;
use tokio::task::JoinHandle;

use crate::blocking::{blocking, joined};
use crate::catalogue::Catalogue;
use crate::layout::{LogId, MEDIUM_ENTRIES, ObjectName, Tier, sizes_folder};
use crate::object::{Object, entry_bytes, fingerprint, object_bytes};
use crate::store::Store;

/// Takes the entries that follow the backup's large objects. After an error it is of no use.
#[derive(Debug)]
pub(crate) struct Uploader {
    store: Store,
    log_id: LogId,
    large_bytes: u64,
    /// The last entry in large objects, in these and medium ones, and in any.
    large_end: u64,
    medium_end: u64,
    end: u64,
    /// The fingerprint of the entry `large_end`.
    previous: Hash,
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
    ) -> Uploader {
        Uploader {
            store: catalogue.store.clone(),
            log_id: catalogue.log_id,
            large_bytes,
            large_end: catalogue.large_end,
            medium_end: catalogue.medium_end,
            end: catalogue.end(),
            previous: last_large.map(fingerprint).unwrap_or_default(),
            pending: Vec::new(),
            pending_bytes: 0,
            writing: None,
            written_bytes: 0,
        }
    }

    /// The bytes of the objects that were written.
    pub(crate) fn written_bytes(&self) -> u64 {
        self.written_bytes
    }

    /// The correct size of a medium or small object; `None` if a large one has replaced it.
    pub(crate) fn expected_bytes(&self, name: &ObjectName) -> Option<u64> {
        let start = name.first.checked_sub(self.large_end + 1)? as usize;
        self.pending.get(start..(name.last - self.large_end) as usize).map(object_bytes)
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
        self.previous = self.fingerprint_of(index);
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

    /// Of the last entry of the large objects, or a later one.
    fn fingerprint_of(&self, index: u64) -> Hash {
        let number = (index - self.large_end).checked_sub(1);
        number.map_or(self.previous, |number| fingerprint(&self.pending[number as usize]))
    }

    async fn write(&mut self, tier: Tier, first: u64, last: u64) -> Result<(), Error> {
        let name = ObjectName { log_id: self.log_id, tier, first, last };
        let numbers = (first - self.large_end - 1) as usize..(last - self.large_end) as usize;
        let entries = self.pending[numbers].to_vec();
        let object = Object { previous: self.fingerprint_of(first - 1), entries };
        let encoded = blocking(move || Ok(object.encode(&name)));
        self.finish_writing().await?;
        let store = self.store.clone();
        self.writing = Some(tokio::spawn(async move {
            let bytes = encoded.await?;
            let len = bytes.len() as u64;
            let path = name.path();
            tokio::try_join!(store.create(&path, bytes.into()), record_size(&store, name, len))?;
            Ok(len)
        }));
        Ok(())
    }

    async fn finish_writing(&mut self) -> Result<(), Error> {
        if let Some(writing) = self.writing.take() {
            self.written_bytes += joined(writing).await?;
        }
        Ok(())
    }
}

/// Only large objects need a record: every run reads the entries of the others from its source.
async fn record_size(store: &Store, name: ObjectName, len: u64) -> Result<(), Error> {
    if name.tier != Tier::Large {
        return Ok(());
    }
    let path = format!("{}/{}{len}", sizes_folder(&name.log_id), name.size_record_prefix());
    store.create(&path, Bytes::new()).await
}
