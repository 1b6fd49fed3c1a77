//! Reads committed entries piece by piece, as a backup does.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use kimberlite_wire::Error;

use crate::entries::Bookmark;
use crate::format::log_entry::LogEntry;
use crate::reader::LogReader;

/// Enough for a few readers at a time; one that has lost its bookmark reads one segment again.
const MAX_BOOKMARKS: usize = 32;

/// Reads committed entries, from any thread. They never move, so it remembers where recent reads
/// have ended, and a read that goes on there need not search its segment from the start.
#[derive(Debug)]
pub struct CommittedEntries {
    reader: LogReader,
    bookmarks: Mutex<VecDeque<Bookmark>>,
}

impl From<LogReader> for CommittedEntries {
    fn from(reader: LogReader) -> CommittedEntries {
        CommittedEntries { reader, bookmarks: Mutex::default() }
    }
}

impl CommittedEntries {
    /// The first of the entries with these indexes, which must be committed: as many as fit into
    /// `max_bytes`, but at least one. They end before damage, which the next read reports.
    pub fn read(&self, indexes: Range<u64>, max_bytes: u64) -> Result<Vec<LogEntry>, Error> {
        let bookmarks = || self.bookmarks.lock().unwrap_or_else(PoisonError::into_inner);
        let earlier = |bookmark: &&Bookmark| bookmark.index <= indexes.start;
        let nearest = bookmarks().iter().filter(earlier).max_by_key(|b| b.index).cloned();
        let mut entries = self.reader.entries(indexes)?;
        if let Some(bookmark) = &nearest {
            entries.skip_to(bookmark)?;
        }
        let (mut found, mut bytes, mut bookmark) = (Vec::new(), 0, None);
        while found.is_empty() || bytes < max_bytes {
            match entries.next() {
                Some(Ok((entry, location))) => {
                    bytes += u64::from(location.entry_len);
                    if bytes <= max_bytes || found.is_empty() {
                        bookmark = Some(entries.bookmark(location));
                        found.push(entry);
                    }
                }
                Some(Err(error)) if found.is_empty() => return Err(error),
                _ => break,
            }
        }
        let mut bookmarks = bookmarks();
        bookmarks.extend(bookmark.filter(|bookmark| Some(bookmark) != nearest.as_ref()));
        if bookmarks.len() > MAX_BOOKMARKS {
            bookmarks.pop_front();
        }
        Ok(found)
    }
}
