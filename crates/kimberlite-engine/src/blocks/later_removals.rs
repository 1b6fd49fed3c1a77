//! The events that another process has removed since this one opened the log read-only.
//!
//! The snapshot cannot apply these removals, because its ledger would not account for them. Reads
//! of the affected blocks fail instead, and all other reads are unaffected.

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_log::{EntryKind, EntryView, LogWatch};
use kimberlite_proof::LedgerEntry;
use kimberlite_wire::block::BlockHeader;
use kimberlite_wire::{Error, ErrorCode};

use crate::state::{AppliedState, Command, decode_record, parse_block};

/// Empty, and free of cost, unless the log is read-only.
#[derive(Debug)]
pub(crate) struct LaterRemovals(Option<Mutex<(LogWatch, FoundRemovals)>>);

#[derive(Debug)]
struct FoundRemovals {
    /// The stream ids of all ledgers, including those that were created later.
    ledgers: HashSet<u64>,
    by_stream: HashMap<u64, OffsetSet>,
}

impl LaterRemovals {
    pub(super) fn new(watch: Option<LogWatch>, applied: &AppliedState) -> LaterRemovals {
        LaterRemovals(watch.map(|watch| {
            let catalogue = applied.catalogue();
            let ledgers = catalogue.ledgers().map(|it| it.stream.identity.stream_id).collect();
            Mutex::new((watch, FoundRemovals { ledgers, by_stream: HashMap::new() }))
        }))
    }

    #[inline]
    fn state(&self) -> Option<MutexGuard<'_, (LogWatch, FoundRemovals)>> {
        self.0.as_ref().map(|state| state.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Reads the entries that the log has gained. Requests call this first, and responses again for
    /// each chunk.
    pub(crate) fn refresh(&self) -> Result<(), Error> {
        let Some(mut state) = self.state() else { return Ok(()) };
        let (watch, found) = &mut *state;
        watch.poll(&mut |entry| found.add(entry)).map_err(|error| {
            let detail = format!(
                "cannot check for events that were removed after the database was opened \
                 read-only; reopen it ({})",
                error.detail
            );
            Error::new(ErrorCode::Storage, detail)
        })
    }

    /// Fails if any of these events had been removed at the last refresh.
    #[inline]
    pub(crate) fn check(&self, stream_id: u64, offsets: Range<u64>) -> Result<(), Error> {
        let Some(state) = self.state() else { return Ok(()) };
        let removed = state.1.by_stream.get(&stream_id).and_then(|set| set.within(offsets).next());
        removed.map_or(Ok(()), |_| Err(outdated()))
    }

    /// Fails if any event has been removed by now.
    pub(crate) fn check_all(&self) -> Result<(), Error> {
        self.refresh()?;
        self.state()
            .filter(|state| !state.1.by_stream.is_empty())
            .map_or(Ok(()), |_| Err(outdated()))
    }
}

pub(super) fn outdated() -> Error {
    let detail = "events were removed after the database was opened read-only; reopen it";
    Error::new(ErrorCode::Storage, detail)
}

impl FoundRemovals {
    fn add(&mut self, entry: &EntryView<'_>) -> Result<(), Error> {
        if entry.header().kind == EntryKind::Command {
            match Command::decode(entry.command()) {
                Ok(Command::CreateLedger { stream_id, .. }) => self.ledgers.insert(stream_id),
                // The id of a ledger that was never committed is used again.
                Ok(Command::CreateStream { stream_id, .. }) => self.ledgers.remove(&stream_id),
                _ => false,
            };
        }
        let mut blocks = entry.blocks();
        while !blocks.is_empty() {
            let header = BlockHeader::decode(blocks)?;
            if self.ledgers.contains(&header.stream_id) && !header.is_compacted() {
                for (index, encoded) in (header.first_offset..).zip(parse_block(blocks)?.events()) {
                    let Some(record) = decode_record(index, encoded)? else { continue };
                    for (stream_id, offsets) in removed_ranges(&record) {
                        self.by_stream.entry(stream_id).or_default().insert(offsets);
                    }
                }
            }
            blocks = &blocks[header.block_len()..];
        }
        Ok(())
    }
}

/// The events that a record removes, each range with its stream.
pub(crate) fn removed_ranges(record: &LedgerEntry) -> Vec<(u64, Range<u64>)> {
    match record {
        LedgerEntry::Erase(erase) => {
            erase.ranges.iter().map(|r| (erase.stream_id, r.first_offset..r.end_offset)).collect()
        }
        LedgerEntry::Expire(e) => vec![(e.stream_id, e.first_offset..e.end_offset)],
        LedgerEntry::ExpireRanges(e) => {
            e.ranges.iter().map(|r| (e.stream_id, r.first_offset..r.end_offset)).collect()
        }
        _ => Vec::new(),
    }
}
