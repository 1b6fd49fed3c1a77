//! Reads the entries after a restore point, from whichever generation has them.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use kimberlite_engine::LaterChanges;
use kimberlite_log::LogEntry;
use kimberlite_wire::{BackupState, Error, ErrorCode};
use tokio::task::JoinHandle;

use super::history::VerifiedHistory;
use super::known_backups;
use crate::blocking::joined;
use crate::catalogue::Catalogue;
use crate::generation::{GenerationHeader, unusable_header};
use crate::inventory::all_generations;
use crate::layout::ObjectName;
use crate::object::Object;

const OBJECTS_AHEAD: usize = 4;

/// What the backup's log says after a restore point.
pub(super) struct LaterLog {
    pub changes: LaterChanges,
    /// The backup that is being restored.
    pub source: BackupState,
    /// The positions that no generation could supply.
    pub unreadable: Vec<RangeInclusive<u64>>,
    /// The time of the newest readable entry; 0 if there is none.
    pub newest_ns: u64,
    position: u64,
    /// The entry at that position, unless it was unreadable.
    last: Option<LogEntry>,
}

impl LaterLog {
    /// `end` is the last entry that the backup should contain.
    pub(super) async fn read(
        restored: &Catalogue,
        history: &mut VerifiedHistory,
        mut end: u64,
        progress: &mut dyn FnMut(u64, u64),
    ) -> Result<LaterLog, Error> {
        let (changes, last) = (LaterChanges::from(&history.chains), history.last.clone());
        let (store, own) = (&restored.store, restored.generation);
        let mut readers = vec![GenerationReader::new(restored.clone())];
        for other in all_generations(store, own.log_id).await?.into_iter().rev() {
            if other != own {
                let catalogue = Catalogue::list(store, other).await?;
                end = end.max(catalogue.end());
                readers.push(GenerationReader::new(catalogue));
            }
        }
        if readers.iter().all(|reader| reader.catalogue.end() < end) {
            let relisted = restored.relist_until(end).await?;
            if relisted.end() > restored.end() {
                readers[0] = GenerationReader::new(relisted);
            }
        }
        let all = Vec::from_iter(readers.iter().map(|reader| &reader.catalogue));
        let (source, position) =
            (known_backups::describe(restored, &all).await, history.position());
        let mut log =
            LaterLog { changes, source, unreadable: Vec::new(), newest_ns: 0, position, last };
        'entries: while log.position < end {
            for reader in &mut readers {
                // Earlier generations may be archived, so any of their errors is expected.
                let is_earlier = reader.catalogue.generation.number < own.number;
                let Some(object) = reader.read(log.position + 1).await else { continue };
                match object.and_then(|object| log.add(&object, history)) {
                    Ok(()) => {
                        progress(log.position, end);
                        continue 'entries;
                    }
                    Err(error) if is_earlier || is_permanent(&error) => {
                        tracing::info!(%error, "cannot read entries after the restore point");
                    }
                    Err(error) => return Err(error),
                }
            }
            let starts = readers.iter().filter_map(|reader| Some(reader.objects.front()?.first));
            log.skip_to(starts.min().map_or(end, |first| first - 1));
        }
        Ok(log)
    }

    /// The position up to which every entry was read.
    pub(super) fn intact_end(&self) -> u64 {
        self.unreadable.first().map_or(self.position, |gap| gap.start() - 1)
    }

    /// The positions that were not read, including all after the backup's last entry.
    pub(super) fn unread(&self) -> Vec<RangeInclusive<u64>> {
        let after_end = self.position + 1..=u64::MAX;
        self.unreadable.iter().cloned().chain([after_end]).collect()
    }

    fn add(&mut self, object: &Object, history: &mut VerifiedHistory) -> Result<(), Error> {
        let known = object.entries.partition_point(|entry| entry.index <= self.position);
        let (known, new) = object.entries.split_at(known);
        let continues = |last: &LogEntry| {
            known.last().map_or_else(|| object.follows(Some(last)), |known| known.is_copy_of(last))
        };
        if !self.last.as_ref().is_none_or(continues) {
            return Err(Error::new(ErrorCode::Corruption, "an object belongs to another history"));
        }
        for entry in new {
            self.changes.add(&history.filtered(entry)?)?;
            self.newest_ns = entry.draft.timestamp_ns;
            (self.position, self.last) = (entry.index, Some(entry.clone()));
        }
        Ok(())
    }

    fn skip_to(&mut self, position: u64) {
        // An overlapping object may still have the next entry.
        if position <= self.position {
            return;
        }
        let adjacent = self.unreadable.pop_if(|range| *range.end() == self.position);
        self.unreadable.push(adjacent.map_or(self.position + 1, |range| *range.start())..=position);
        (self.position, self.last) = (position, None);
        self.changes.skip();
    }
}

fn is_permanent(error: &Error) -> bool {
    matches!(error.code, ErrorCode::Corruption | ErrorCode::KeyUnavailable)
}

/// Reads a generation's objects in order, each at most once.
struct GenerationReader {
    catalogue: Catalogue,
    has_header: bool,
    objects: VecDeque<ObjectName>,
    /// The running reads of the first objects.
    ahead: VecDeque<JoinHandle<Result<Object, Error>>>,
}

impl GenerationReader {
    fn new(catalogue: Catalogue) -> GenerationReader {
        let objects = catalogue.objects.iter().copied().collect();
        GenerationReader { catalogue, has_header: false, objects, ahead: VecDeque::new() }
    }

    /// `None` if no remaining object has this entry.
    async fn read(&mut self, index: u64) -> Option<Result<Object, Error>> {
        while self.objects.front()?.last < index {
            self.objects.pop_front();
            self.ahead.pop_front().iter().for_each(JoinHandle::abort);
        }
        self.objects.front().filter(|name| name.first <= index)?;
        if let Err(error) = self.load_header().await {
            self.objects.clear();
            return Some(Err(error));
        }
        for name in self.objects.iter().take(OBJECTS_AHEAD).skip(self.ahead.len()) {
            self.ahead.push_back(tokio::spawn(self.catalogue.read(*name)));
        }
        self.objects.pop_front();
        Some(joined(self.ahead.pop_front()?).await)
    }

    async fn load_header(&mut self) -> Result<(), Error> {
        let Catalogue { store, generation, header, .. } = &mut self.catalogue;
        if !std::mem::replace(&mut self.has_header, true) {
            let missing = || unusable_header(&store.place(&generation.header_path()));
            *header = GenerationHeader::read(store, *generation).await?.ok_or_else(missing)?;
        }
        self.catalogue.check_trusted()
    }
}

impl Drop for GenerationReader {
    fn drop(&mut self) {
        // During an outage, the tasks would otherwise keep retrying for minutes.
        self.ahead.iter().for_each(JoinHandle::abort);
    }
}
