//! The directory `erasures` of a generation: copies of the removal records in the log.
//!
//! A restore finds later erasures here without reading the log beyond its target. The objects'
//! ranges of positions have no gaps, so a listing reveals a missing one.

use kimberlite_crypto::{decrypt_object, encrypt_object};
use kimberlite_wire::block::content_hash;
use kimberlite_wire::codec::{Field, Reader};
use kimberlite_wire::{Error, ErrorCode, RemovalRecord};

use crate::codec::ObjectCodec;
use crate::layout::{Generation, parse_range, range};
use crate::object::MAX_OBJECT_BYTES;
use crate::store::Store;

/// The objects that existed at the time of the listing, and those added through this value.
#[derive(Debug)]
pub(crate) struct ErasureObjects {
    store: Store,
    folder: String,
    /// First and last positions. Each range ends after the one before it, which it may overlap.
    ranges: Vec<(u64, u64)>,
}

impl ErasureObjects {
    pub(crate) async fn list(store: &Store, generation: Generation) -> Result<Self, Error> {
        let folder = generation.erasures_folder();
        let names = store.list(&folder).await?;
        let mut objects = ErasureObjects { store: store.clone(), folder, ranges: Vec::new() };
        for (first, last) in names.keys().filter_map(|name| parse_range(name)) {
            if last > objects.end() {
                objects.ranges.push((first, last));
            }
        }
        Ok(objects)
    }

    /// The position of the last record; 0 without records.
    pub(crate) fn end(&self) -> u64 {
        self.ranges.last().map_or(0, |(_, last)| *last)
    }

    /// CORRUPTION if an object before the last is missing.
    pub(crate) fn check_whole(&self) -> Result<(), Error> {
        let follow = |end: u64, &(first, last): &(u64, u64)| {
            if first <= end + 1 { Ok(last) } else { Err(self.damaged(end + 1, first - 1)) }
        };
        self.ranges.iter().try_fold(0, follow).map(drop)
    }

    /// Stores the records that follow [`ErasureObjects::end`].
    pub(crate) async fn add(
        &mut self,
        codec: &ObjectCodec,
        records: Vec<RemovalRecord>,
    ) -> Result<(), Error> {
        let (first, last) = (self.end() + 1, records.last().map_or(0, |record| record.position));
        if !fills(&records, first, last) {
            return Err(Error::protocol("the source's removal records are out of order"));
        }
        let path = self.path(first, last);
        let mut bytes = header(&path);
        records.put(&mut bytes);
        bytes.extend(content_hash(&bytes));
        if let Some(keys) = &codec.keys {
            bytes = encrypt_object(keys, &path, &bytes)?;
        }
        let existing = self.store.create_or_get(&path, bytes.into(), MAX_OBJECT_BYTES).await?;
        if existing.is_some_and(|bytes| decode(codec, &path, &bytes) != Some(records)) {
            return Err(self.store.conflict(&path));
        }
        self.ranges.push((first, last));
        Ok(())
    }

    /// The next records after a position, up to the end of their object; none at the end.
    pub(crate) async fn read(
        &self,
        codec: &ObjectCodec,
        after: u64,
    ) -> Result<Vec<RemovalRecord>, Error> {
        let at = self.ranges.partition_point(|(_, last)| *last <= after);
        let Some(&(first, last)) = self.ranges.get(at) else { return Ok(Vec::new()) };
        if first > after + 1 {
            return Err(self.damaged(after + 1, first - 1));
        }
        let path = self.path(first, last);
        let stored = self.store.get(&path, MAX_OBJECT_BYTES).await?.unwrap_or_default();
        let records = decode(codec, &path, &stored).filter(|records| fills(records, first, last));
        let mut records = records.ok_or_else(|| self.damaged(first, last))?;
        records.retain(|record| record.position > after);
        Ok(records)
    }

    fn path(&self, first: u64, last: u64) -> String {
        format!("{}/{}", self.folder, range(first, last))
    }

    /// CORRUPTION for the records at these positions.
    pub(crate) fn damaged(&self, first: u64, last: u64) -> Error {
        let detail = format!(
            "in {}, the records for positions {first} to {last} are missing or damaged; recover \
             them from another copy of the backup, or back up with --renew now",
            self.store.place(&self.folder)
        );
        Error::new(ErrorCode::Corruption, detail)
    }
}

fn fills(records: &[RemovalRecord], first: u64, last: u64) -> bool {
    records.is_sorted_by_key(|record| record.position)
        && records.first().is_some_and(|record| record.position >= first)
        && records.last().is_some_and(|record| record.position == last)
}

/// The path ties an object to its database and positions.
fn header(path: &str) -> Vec<u8> {
    format!("Kimberlite erasures 1\n{path}\n").into_bytes()
}

fn decode(codec: &ObjectCodec, path: &str, stored: &[u8]) -> Option<Vec<RemovalRecord>> {
    let decrypted = codec.keys.as_ref().map(|keys| decrypt_object(keys, path, stored));
    let decrypted = decrypted.transpose().ok()?;
    let (content, sha256) = decrypted.as_deref().unwrap_or(stored).split_last_chunk()?;
    let body = content.strip_prefix(&header(path)[..]).filter(|_| content_hash(content) == *sha256);
    decode_erasure_records(body?)
}

/// Parses an object's content between its header and its hash. It is public for the fuzzer.
#[doc(hidden)]
pub fn decode_erasure_records(body: &[u8]) -> Option<Vec<RemovalRecord>> {
    let reader = &mut Reader::new(body);
    Field::take(reader).ok().filter(|_| reader.is_empty())
}
