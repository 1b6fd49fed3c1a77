//! Remembers the `source` and `id` of every CloudEvent written, in bounded memory.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};

use rusqlite::Connection;

use crate::failure::{CliResult, Failure};

/// The number of keys that fit into a hash table of 9 MB.
const KEYS_IN_MEMORY: usize = 450_000;

/// A keyed hash of 128 bits, so that no id reaches the temporary file.
type Key = [i64; 2];

/// A set of sources with ids.
#[derive(Default)]
pub(super) struct IdSet {
    hasher: RandomState,
    first: HashSet<Key>,
    /// A temporary database for the keys after the first.
    rest: Option<Connection>,
}

impl IdSet {
    /// Adds a pair, and returns whether it is new.
    pub(super) fn insert(&mut self, source: &str, id: &str) -> CliResult<bool> {
        let key = [0u8, 1].map(|half| self.hasher.hash_one((half, source, id)) as i64);
        self.insert_key(key, KEYS_IN_MEMORY).map_err(|e| {
            Failure::failed(format!("cannot keep CloudEvent ids in a temporary file: {e}"))
                .hint("set TMPDIR to a writable directory with free space")
        })
    }

    fn insert_key(&mut self, key: Key, keys_in_memory: usize) -> rusqlite::Result<bool> {
        if self.first.len() < keys_in_memory {
            return Ok(self.first.insert(key));
        }
        if self.first.contains(&key) {
            return Ok(false);
        }
        let rest = match &mut self.rest {
            Some(rest) => rest,
            none => none.insert(temporary_database()?),
        };
        Ok(rest.execute("INSERT OR IGNORE INTO ids VALUES (?, ?)", key)? == 1)
    }
}

/// SQLite deletes a database without a name when the process exits.
fn temporary_database() -> rusqlite::Result<Connection> {
    let database = Connection::open("")?;
    database.execute_batch(
        "PRAGMA cache_size = -16000;
         CREATE TABLE ids (a INTEGER, b INTEGER, PRIMARY KEY (a, b)) WITHOUT ROWID;
         BEGIN",
    )?;
    Ok(database)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Keys are found again in memory and in the file, and memory stops growing.
    #[test]
    fn keys_overflow_to_a_file() {
        let mut ids = IdSet::default();
        for is_new in [true, false] {
            for n in 0..100 {
                assert_eq!(ids.insert_key([n / 2, n % 2], 10), Ok(is_new), "{n}");
            }
        }
        assert_eq!(ids.first.len(), 10);
    }
}
