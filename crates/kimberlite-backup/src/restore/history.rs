//! Verifies that the objects of a backup form a single history, up to a restore point.

use kimberlite_engine::{ChainCheck, LedgerPrefixes, TenantFilter};
use kimberlite_log::LogEntry;
use kimberlite_wire::{Error, ErrorCode};

use crate::object::{Object, entry_bytes};

/// The state to restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestorePoint {
    /// The newest.
    Latest,
    /// The one at this position.
    Position(u64),
    /// The newest up to this time, in nanoseconds since the Unix epoch.
    Time(u64),
}

impl RestorePoint {
    pub(super) fn includes(self, entry: &LogEntry) -> bool {
        self.reaches(entry.index, entry.draft.timestamp_ns)
    }

    pub(super) fn reaches(self, index: u64, at_ns: u64) -> bool {
        match self {
            RestorePoint::Latest => true,
            RestorePoint::Position(position) => index <= position,
            RestorePoint::Time(timestamp_ns) => at_ns <= timestamp_ns,
        }
    }
}

/// What was restored or verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestoreReport {
    /// The last entry.
    pub position: u64,
    /// Its time, in nanoseconds since the Unix epoch.
    pub timestamp_ns: u64,
    /// The backup's last entry.
    pub backup_position: u64,
    /// The length of the entries.
    pub bytes: u64,
}

/// The only tenant to restore, if any, and the ledger prefixes to hash.
pub(super) type Scope = (Option<u64>, LedgerPrefixes);

/// The prefix of the log that has been verified.
#[derive(Default)]
pub(super) struct VerifiedHistory {
    pub last: Option<LogEntry>,
    /// Whether the next entry is after the restore point.
    pub is_complete: bool,
    pub chains: ChainCheck,
    /// Set if only one tenant is restored. `last` is not filtered.
    pub filter: Option<TenantFilter>,
    bytes: u64,
}

impl VerifiedHistory {
    pub(super) fn new((tenant_id, prefixes): Scope) -> VerifiedHistory {
        let mut history = VerifiedHistory::default();
        (history.filter, history.chains.prefixes) = (tenant_id.map(TenantFilter::new), prefixes);
        history
    }

    pub(super) fn position(&self) -> u64 {
        self.last.as_ref().map_or(0, |entry| entry.index)
    }

    /// The part of the next entry that is restored.
    pub(super) fn filtered(&mut self, entry: &LogEntry) -> Result<LogEntry, Error> {
        self.filter.as_mut().map_or_else(|| Ok(entry.clone()), |filter| filter.apply(entry))
    }

    /// Adds the next entry, and returns it filtered.
    pub(super) fn add_entry(&mut self, entry: &LogEntry) -> Result<LogEntry, Error> {
        let kept = self.filtered(entry)?;
        self.chains.check_links(&kept)?;
        self.bytes += entry_bytes(&kept);
        self.last = Some(entry.clone());
        Ok(kept)
    }

    /// Adds an object that contains the next entry, and returns its new entries up to `point`.
    pub(super) fn add_object(
        &mut self,
        object: &Object,
        place: &str,
        point: RestorePoint,
    ) -> Result<Vec<LogEntry>, Error> {
        let known = object.entries.partition_point(|entry| entry.index <= self.position());
        let (known, new) = object.entries.split_at(known);
        let last = self.last.as_ref();
        if !known.last().map_or_else(
            || object.follows(last),
            |known| last.is_some_and(|last| last.is_copy_of(known)),
        ) {
            let detail = format!(
                "{place} belongs to another history of the database than the objects before it; \
                 --at-position {} restores what comes before it",
                self.position()
            );
            return Err(Error::new(ErrorCode::Corruption, detail));
        }
        let count = new.iter().take_while(|entry| point.includes(entry)).count();
        self.is_complete = count < new.len();
        new[..count].iter().map(|entry| self.add_entry(entry)).collect()
    }

    pub(super) fn report(&self, backup_position: u64) -> RestoreReport {
        let timestamp_ns = self.last.as_ref().map_or(0, |entry| entry.draft.timestamp_ns);
        RestoreReport {
            position: self.position(),
            timestamp_ns,
            backup_position,
            bytes: self.bytes,
        }
    }
}
