//! Verifies a tenant's history against a signed checkpoint, without trusting the database.

use std::collections::{BinaryHeap, HashMap};
use std::ops::Range;

use kimberlite_wire::block::{BlockView, genesis};
use kimberlite_wire::sha256::Hash;
use kimberlite_wire::{DataClass, Error};

use crate::checkpoint::Checkpoint;
use crate::migration::SuppliedTimes;
use crate::policies::LockedPolicies;
use crate::record::{Erase, Head, LedgerEntry, Migration};
use crate::stream_history::{StreamHistory, UNKNOWN_END};
use crate::tenant_move::Move;
use crate::text::invalid;
use crate::tree::{Frontier, leaf_hash};

const AUDIT_STREAM: &str = "_audit";

/// Consecutive events of one stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EventRange {
    /// The stream.
    pub stream_id: u64,
    /// The first event's offset.
    pub first_offset: u64,
    /// The offset after the last event.
    pub end_offset: u64,
}

/// What a history verification found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct HistoryReport {
    /// The signed checkpoint's origin.
    pub origin: String,
    /// The number of ledger records that the signed checkpoint covers.
    pub checkpoint_size: u64,
    /// The number of streams that it covers.
    pub streams: u64,
    /// The number of covered events that match their original hashes.
    pub events: u64,
    /// The number of restores since the signed checkpoint.
    pub restores: u64,
    /// All recorded erasures, ordered by stream and offset.
    pub erased: Vec<EventRange>,
    /// Events that match the hash in a signed erase record, instead of their original hash.
    pub rewritten: Vec<EventRange>,
    /// Covered events that were unreadable, or whose block was rewritten after the checkpoint.
    pub unverifiable: Vec<EventRange>,
    /// All recorded expiries, ordered by stream and offset.
    pub expired: Vec<EventRange>,
    /// The number of covered events outside the audit trail whose writer no hash covers.
    pub unhashed_writers: u64,
    /// The events of damaged blocks that were given up, ordered like `erased`, which omits them.
    pub given_up: Vec<EventRange>,
    /// The migration that built the database, if any.
    pub migration: Option<Migration>,
    /// The number of covered, unremoved events whose commit times that migration supplied.
    pub supplied_times: u64,
}

/// What a [`HistoryVerifier`] needs next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HistoryInput {
    /// The ledger record with this index.
    Record(u64),
    /// The name of this stream.
    StreamName(u64),
    /// The blocks of these events.
    Blocks(EventRange),
    /// The blocks of these events of `_audit`.
    AuditBlocks(EventRange),
}

/// Checks a ledger and its streams in one pass. Memory grows with the number of streams, policies
/// and removals, but not with the number of events or heads.
///
/// Supply what [`needs`](Self::needs) names. Read the end of the ledger after the last block, so
/// that concurrent erasures have their records. Nothing is verified until
/// [`finish`](Self::finish) succeeds, and a verifier must be discarded after an error.
pub struct HistoryVerifier {
    checkpoint: Checkpoint,
    log_id: [u8; 16],
    tenant_id: u64,
    /// Later heads are skipped, so that verification ends although the database keeps signing.
    heads_until: u64,
    next_index: u64,
    signed_tree: Frontier,
    /// The head that its stream has not reached yet.
    pending: Option<Head>,
    streams: Vec<StreamHistory>,
    stream_indexes: HashMap<u64, usize>,
    /// All records except heads, with their indexes.
    changes: Vec<(u64, LedgerEntry)>,
    unhashed_writers: u64,
    supplied: SuppliedTimes,
}

impl HistoryVerifier {
    /// Verifies the checkpoint's signatures. Its origin must name the tenant, and either the log or
    /// one from which the log was restored.
    pub fn new(
        checkpoint: &str,
        public_key: &str,
        log_id: [u8; 16],
        tenant_id: u64,
    ) -> Result<HistoryVerifier, Error> {
        let (checkpoint, _) = Checkpoint::open(checkpoint, public_key)?;
        checkpoint.check_tenant(tenant_id)?;
        Ok(HistoryVerifier {
            checkpoint,
            log_id,
            tenant_id,
            heads_until: u64::MAX,
            next_index: 0,
            signed_tree: Frontier::default(),
            pending: None,
            streams: Vec::new(),
            stream_indexes: HashMap::new(),
            changes: Vec::new(),
            unhashed_writers: 0,
            supplied: SuppliedTimes::default(),
        })
    }

    /// Skips heads from this index on, unless the checkpoint covers them.
    pub fn limit_heads(&mut self, ledger_size: u64) {
        self.heads_until = self.heads_until.min(ledger_size).max(self.checkpoint.size);
    }

    /// The next input.
    pub fn needs(&self) -> HistoryInput {
        let Some(Head { stream_id, next_offset: end_offset, .. }) = self.pending else {
            return HistoryInput::Record(self.next_index);
        };
        let Some(stream) = self.stream_indexes.get(&stream_id).map(|at| &self.streams[*at]) else {
            return HistoryInput::StreamName(stream_id);
        };
        let range = EventRange { stream_id, first_offset: stream.reached.next_offset, end_offset };
        match stream.name.as_deref() {
            Some(AUDIT_STREAM) => HistoryInput::AuditBlocks(range),
            _ => HistoryInput::Blocks(range),
        }
    }

    /// Adds the next ledger record.
    pub fn add_record(&mut self, record: &[u8]) -> Result<(), Error> {
        let HistoryInput::Record(index) = self.needs() else { return Err(unexpected_input()) };
        if index < self.checkpoint.size {
            self.signed_tree.push(leaf_hash(record));
        }
        self.next_index += 1;
        // A move changes no event.
        if Move::decode(record)?.is_some() {
            return Ok(());
        }
        match LedgerEntry::decode(record)? {
            LedgerEntry::Head(head) if index < self.heads_until => {
                self.pending = Some(head);
                // Not every role can look up `_audit`, but its genesis hash identifies it.
                if !self.stream_indexes.contains_key(&head.stream_id)
                    && self.is_audit(head.stream_id, &head.genesis)
                {
                    self.insert_stream(&head, Some(AUDIT_STREAM));
                }
            }
            LedgerEntry::Head(_) => {}
            LedgerEntry::Migration(migration) => self.supplied.add_record(index, migration)?,
            change => self.changes.push((index, change)),
        }
        self.check_head()
    }

    /// Adds the name and data class that the database reports for the stream.
    pub fn add_stream(&mut self, name: &str, class: DataClass) -> Result<(), Error> {
        let (HistoryInput::StreamName(id), Some(head)) = (self.needs(), self.pending) else {
            return Err(unexpected_input());
        };
        if genesis(self.tenant_id, id, name, class) != head.genesis {
            return Err(invalid(format!("stream {id} ({name:?}) had another name or data class")));
        }
        self.insert_stream(&head, Some(name));
        self.check_head()
    }

    /// Adds the stream's next block.
    pub fn add_block(&mut self, block: &BlockView<'_>) -> Result<(), Error> {
        let at = self.pending_stream().ok_or_else(unexpected_input)?;
        self.streams[at].add_block(self.tenant_id, block)?;
        let has_expired = self.streams[at].ends_with_outline();
        if !has_expired && matches!(self.needs(), HistoryInput::Blocks(_)) {
            let is_signed = self.next_index <= self.checkpoint.size;
            self.supplied.add_block(block, is_signed)?;
            if is_signed {
                self.unhashed_writers += block.unhashed_writers();
            }
        }
        self.check_head()
    }

    /// States that the needed events have expired, up to the stream's first retained offset.
    pub fn skip_expired(&mut self, first_offset: u64) -> Result<(), Error> {
        let at = self.pending_stream().ok_or_else(unexpected_input)?;
        if first_offset <= self.streams[at].reached.next_offset {
            return Err(self.missing());
        }
        self.streams[at].skip_to(first_offset);
        self.check_head()
    }

    /// States that the needed stream does not exist. The ledger must record its deletion.
    pub fn skip_deleted(&mut self) -> Result<(), Error> {
        let head = self.pending.ok_or_else(unexpected_input)?;
        if self.pending_stream().is_none() {
            self.insert_stream(&head, None);
        }
        self.skip_expired(UNKNOWN_END)
    }

    /// States that the caller may not read the stream. It will be reported as unverifiable.
    pub fn skip_stream(&mut self) -> Result<(), Error> {
        let head = self.pending.ok_or_else(unexpected_input)?;
        match self.pending_stream() {
            Some(at) => self.streams[at].name = None,
            None => self.insert_stream(&head, None),
        }
        self.check_head()
    }

    /// The error for a database that does not have the needed input.
    pub fn missing(&self) -> Error {
        match (self.pending_stream().map(|at| &self.streams[at]), self.pending) {
            (Some(stream), _) => stream.invalid(stream.reached.next_offset, "events are missing"),
            (None, Some(head)) => invalid(format!("stream {} is missing", head.stream_id)),
            (None, None) => invalid(format!("ledger record {} is missing", self.next_index)),
        }
    }

    /// Completes the verification. `now_ns` is the verifier's time since the Unix epoch.
    pub fn finish(mut self, now_ns: u64) -> Result<HistoryReport, Error> {
        if self.pending.is_some() {
            return Err(self.missing());
        }
        self.check_deletions()?;
        self.check_ledger()?;
        let (origin, checkpoint_size) = (self.checkpoint.origin.clone(), self.checkpoint.size);
        let mut report = HistoryReport { origin, checkpoint_size, ..HistoryReport::default() };
        report.unhashed_writers = self.unhashed_writers;
        report.migration = self.supplied.migration;
        report.supplied_times = self.supplied.events;
        let mut policies = LockedPolicies::default();
        // A heap sorts with much less WebAssembly code than a slice does.
        let (mut erased, mut expired) = (BinaryHeap::new(), BinaryHeap::new());
        let mut given_up = BinaryHeap::new();
        for (index, change) in std::mem::take(&mut self.changes) {
            match change {
                LedgerEntry::Policy(policy) | LedgerEntry::DeletingPolicy(policy) => {
                    policies.apply(index, &policy)?
                }
                // A stream that a head covers is the client's, whatever the record claims.
                LedgerEntry::Erase(erase)
                    if erase.is_of_requests(self.tenant_id)
                        && !self.stream_indexes.contains_key(&erase.stream_id) => {}
                LedgerEntry::Erase(erase) => {
                    self.check_erasure(index, &erase, &policies, now_ns)?;
                    let ranges = erase.ranges.iter();
                    let list = if erase.is_given_up() { &mut given_up } else { &mut erased };
                    list.extend(ranges.map(|r| [erase.stream_id, r.first_offset, r.end_offset]));
                }
                LedgerEntry::Expire(ref expire) => {
                    self.check_expiry(&change, &policies, now_ns)?;
                    expired.push([expire.stream_id, 0, expire.end_offset]);
                }
                LedgerEntry::ExpireRanges(ref expiry) => {
                    self.check_expiry(&change, &policies, now_ns)?;
                    let ranges = expiry.ranges.iter();
                    expired
                        .extend(ranges.map(|r| [expiry.stream_id, r.first_offset, r.end_offset]));
                    expired.extend(expiry.prefix.map(|it| [it.stream_id, 0, it.end_offset]));
                }
                LedgerEntry::Restore(_) => report.restores += u64::from(index >= checkpoint_size),
                LedgerEntry::Head(_) | LedgerEntry::Delete(_) | LedgerEntry::Migration(_) => {}
            }
        }
        let lists = [&mut report.erased, &mut report.expired, &mut report.given_up];
        for (ranges, list) in [erased, expired, given_up].into_iter().zip(lists) {
            for [stream_id, first_offset, end_offset] in ranges.into_sorted_vec() {
                push_range(list, stream_id, &(first_offset..end_offset));
            }
        }
        self.streams.iter().try_for_each(|stream| report.add_stream(stream))?;
        Ok(report)
    }

    fn is_audit(&self, stream_id: u64, hash: &Hash) -> bool {
        let mut classes = DataClass::ALL.iter();
        classes.any(|class| genesis(self.tenant_id, stream_id, AUDIT_STREAM, *class) == *hash)
    }

    fn insert_stream(&mut self, head: &Head, name: Option<&str>) {
        self.stream_indexes.insert(head.stream_id, self.streams.len());
        self.streams.push(StreamHistory::new(head, name.map(str::to_string)));
    }

    fn pending_stream(&self) -> Option<usize> {
        self.stream_indexes.get(&self.pending?.stream_id).copied()
    }

    /// Compares the pending head with its stream, once the stream has reached it.
    fn check_head(&mut self) -> Result<(), Error> {
        let (Some(head), Some(at)) = (self.pending, self.pending_stream()) else { return Ok(()) };
        let stream = &mut self.streams[at];
        if stream.reached.next_offset < head.next_offset {
            if stream.name.is_some() {
                return Ok(());
            }
            stream.reached = Head { genesis: stream.reached.genesis, ..head };
        }
        if !stream.add_expired_head(&head) && stream.reached != head {
            let what = "the events before it were rewritten; they do not match the ledger";
            return Err(stream.invalid(head.next_offset, what));
        }
        if self.next_index <= self.checkpoint.size {
            stream.signed_offset = head.next_offset;
        }
        self.pending = None;
        Ok(())
    }

    fn check_deletions(&mut self) -> Result<(), Error> {
        for (_, change) in &self.changes {
            if let LedgerEntry::Delete(deletion) = change
                && let Some(at) = self.stream_indexes.get(&deletion.stream_id)
            {
                self.streams[*at].add_deletion(self.tenant_id, deletion)?;
            }
        }
        match self.streams.iter().find(|stream| stream.is_missing()) {
            Some(stream) => Err(invalid(format!("stream {} is missing", stream.reached.stream_id))),
            None => Ok(()),
        }
    }

    fn check_ledger(&self) -> Result<(), Error> {
        let checkpoint = &self.checkpoint;
        let is_restored = self.changes.iter().any(|(index, change)| {
            matches!(change, LedgerEntry::Restore(restore)
                if restore.tree_size <= *index && checkpoint.survives(restore, self.tenant_id))
        });
        if !is_restored && !checkpoint.is_from(&self.log_id, self.tenant_id) {
            return Err(checkpoint.foreign(&self.log_id));
        }
        if self.next_index < checkpoint.size || self.signed_tree.root() != checkpoint.root {
            return Err(checkpoint.not_extended(self.next_index));
        }
        Ok(())
    }

    fn check_expiry(
        &mut self,
        record: &LedgerEntry,
        policies: &LockedPolicies,
        now_ns: u64,
    ) -> Result<(), Error> {
        let Some(stream_id) = record.expired_stream() else { return Ok(()) };
        let Some(at) = self.stream_indexes.get(&stream_id) else { return Ok(()) };
        let stream = &mut self.streams[*at];
        let keep_for_ms = policies.keep_for_ms(stream_id, stream.name.as_deref().unwrap_or(""));
        let is_retained =
            |timestamp_ns: u64| now_ns.saturating_sub(timestamp_ns) / 1_000_000 < keep_for_ms;
        if let LedgerEntry::ExpireRanges(expiry) = record {
            if stream.name.as_deref() == Some(AUDIT_STREAM) {
                return Err(stream.invalid(0, "only the oldest audit records may expire"));
            }
            stream.add_expired_ranges(expiry, is_retained)?;
        }
        let prefix = record.expired_prefix();
        prefix.map_or(Ok(()), |prefix| stream.add_expiry(self.tenant_id, prefix, is_retained))
    }

    fn check_erasure(
        &mut self,
        index: u64,
        erase: &Erase,
        policies: &LockedPolicies,
        now_ns: u64,
    ) -> Result<(), Error> {
        if self.is_audit(erase.stream_id, &erase.genesis) {
            return Err(invalid(format!("ledger record {index} erases part of {AUDIT_STREAM}")));
        }
        let Some(at) = self.stream_indexes.get(&erase.stream_id) else { return Ok(()) };
        let stream = &mut self.streams[*at];
        let keep_for_ms =
            policies.keep_for_ms(erase.stream_id, stream.name.as_deref().unwrap_or(""));
        stream.add_erasure(index, erase, |timestamp_ns| {
            now_ns.saturating_sub(timestamp_ns) / 1_000_000 < keep_for_ms
        })
    }
}

impl HistoryReport {
    fn add_stream(&mut self, stream: &StreamHistory) -> Result<(), Error> {
        let stream_id = stream.reached.stream_id;
        self.streams += u64::from(stream.signed_offset > 0);
        if stream.name.is_none() {
            push_range(&mut self.unverifiable, stream_id, &(0..stream.signed_offset));
            return Ok(());
        }
        let mut retained = stream.signed_offset;
        for gap in &stream.gaps {
            if !gap.is_recorded {
                return Err(stream.invalid(gap.offsets.start, "the event expired without a record"));
            }
            retained -= gap.offsets.end.min(stream.signed_offset).saturating_sub(gap.offsets.start);
        }
        for run in &stream.outlines {
            if let Some(range) = run.unrecorded.first() {
                return Err(stream.invalid(range.start, "the event expired without a record"));
            }
            retained -= run.offsets.end.min(stream.signed_offset).saturating_sub(run.offsets.start);
        }
        self.events += retained;
        for block in &stream.changed {
            if let Some(range) = block.unrecorded.first() {
                return Err(stream.invalid(range.start, "the event was erased without a record"));
            }
            if let (Some(range), None) = (block.survivors.first(), block.body_record) {
                return Err(stream.invalid(range.start, "the block was altered after an erasure"));
            }
            if block.offsets.end <= stream.signed_offset {
                self.events -= block.offsets.end - block.offsets.start;
                let is_signed = block.body_record.is_some_and(|index| index < self.checkpoint_size);
                let list = if is_signed { &mut self.rewritten } else { &mut self.unverifiable };
                block.survivors.iter().for_each(|range| push_range(list, stream_id, range));
            }
        }
        Ok(())
    }
}

/// Appends a stream's next range, merging it with the last one if they touch or overlap.
fn push_range(list: &mut Vec<EventRange>, stream_id: u64, offsets: &Range<u64>) {
    let Range { start: first_offset, end: end_offset } = *offsets;
    match list.last_mut() {
        _ if offsets.is_empty() => {}
        Some(last) if last.stream_id == stream_id && first_offset <= last.end_offset => {
            last.end_offset = last.end_offset.max(end_offset);
        }
        _ => list.push(EventRange { stream_id, first_offset, end_offset }),
    }
}

fn unexpected_input() -> Error {
    Error::invalid("the history verifier needs another input")
}
