//! Finds the events that are due under a tenant's policies, in bounded steps.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use kimberlite_log::BlockLocation;
use kimberlite_log::offset_set::OffsetSet;
use kimberlite_proof::{Deletion, ErasedRange, Expire, ExpireRanges, LedgerEntry};
use kimberlite_wire::block::BlockHeader;
use kimberlite_wire::{Error, ErrorCode, KeptEvents, Place, StreamOffset};

use super::expiry_survivors::{StepBudget, SurvivorPlan, end_of};
use super::rules::Rules;
use super::staying::{Staying, find_protected, find_staying, summary_types};
use crate::blocks::BlockLoader;
use crate::queue::{ExpirySurvivors, LapsingOwners};
use crate::read::ReadPath;
use crate::state::{
    Command, NANOS_PER_MILLI, Policy, PolicyScope, Stream, SummaryTypes, stream_names,
};

/// The streams of one step, and therefore the most records in one entry.
pub(crate) const STEP_STREAMS: usize = 1_024;

/// What one step has found.
#[derive(Default)]
pub(crate) struct ExpiryBatch {
    pub(crate) records: Vec<LedgerEntry>,
    /// The events that the records expire, each range with its stream.
    pub(crate) expired: Vec<(u64, Range<u64>)>,
    pub(crate) survivors: Vec<Arc<ExpirySurvivors>>,
    pub(crate) lapsing_owners: Vec<Arc<LapsingOwners>>,
    /// These precede the records.
    pub(crate) notes: Vec<Command>,
    /// The streams that expire as a whole, and so must not grow first.
    pub(crate) unchanged: Vec<StreamOffset>,
    /// The streams to delete after these records.
    pub(crate) deletions: Vec<Deletion>,
    pub(crate) bytes: u64,
    pub(crate) kept: KeptEvents,
    pub(crate) readers: BTreeSet<String>,
}

pub(crate) struct ExpireSearch {
    tenant_id: u64,
    rules: Rules,
    /// The last stream id that was searched; `None` at the end.
    after: Option<u64>,
    pub(crate) scope: PolicyScope,
    /// Whether to skip streams whose policies have changed within a day.
    pub(crate) is_automatic: bool,
    /// Whether the records are going to commit, and so need marks.
    pub(crate) finds_survivors: bool,
    /// The stream of which the last step has taken only a part.
    unfinished: Option<DueEvents>,
    /// The first damage that has stopped a stream's expiry. The other streams continue.
    pub(crate) damage: Option<Error>,
}

/// A stream's due events, and how far the search has taken them.
struct DueEvents {
    stream_id: u64,
    /// The offsets that remain to be taken. No retention period protects them.
    rest: Range<u64>,
    /// The offset after the last due event.
    end: u64,
    /// Covers the first of `rest`, unless the search has passed its window.
    staying: Staying,
    /// The marks of the window's next steps.
    survivors: SurvivorPlan,
    /// No retention period protects the events before this offset, even those that are not due.
    unprotected_end: u64,
    /// Whether an earlier event stays, which a member of 0.1.1 would not let expiry pass.
    is_blocked: bool,
}

/// How much of a stream's due events a step has taken.
#[derive(PartialEq, Eq)]
enum Taken {
    All,
    Part,
}

impl ExpireSearch {
    pub(crate) fn new(tenant_id: u64, rules: Rules) -> ExpireSearch {
        let expires = rules.retention.policies.values().any(|policy| policy.expire_after_ms > 0);
        let (after, scope) = (expires.then_some(0), PolicyScope::new(0, ""));
        ExpireSearch {
            tenant_id,
            rules,
            after,
            scope,
            is_automatic: false,
            finds_survivors: false,
            unfinished: None,
            damage: None,
        }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.after.is_none()
    }

    pub(crate) fn step(&mut self, reads: &ReadPath) -> Result<ExpiryBatch, Error> {
        let streams: Vec<Arc<Stream>> = {
            let (catalogue, after) = (reads.applied.catalogue(), self.after.unwrap_or(u64::MAX));
            let tenant = catalogue.live(self.tenant_id)?;
            let audit = (after == 0).then_some(&tenant.audit).into_iter();
            audit.chain(tenant.streams_after(after)).take(STEP_STREAMS).cloned().collect()
        };
        self.after = streams.get(STEP_STREAMS - 1).map(|last| last.identity.stream_id);
        let mut batch = ExpiryBatch::default();
        let mut budget = StepBudget::of_step();
        for stream in &streams {
            let (id, name) = (stream.identity.stream_id, &stream.identity.name);
            let policy = self.rules.retention.expiry_of(id, name);
            let Some(policy) = policy.filter(|_| self.includes(stream)) else { continue };
            let taken = match budget.is_spent() {
                true => Ok(Taken::Part),
                false => self.add_stream(reads, stream, policy, &mut budget, &mut batch),
            };
            if let Err(error) = &taken
                && error.code == ErrorCode::Corruption
            {
                self.damage.get_or_insert_with(|| error.clone());
                continue;
            }
            if taken? == Taken::Part {
                // The next step continues with this stream.
                self.after = Some(id - 1);
                break;
            }
            if policy.delete_empty && !stream.is_internal() {
                self.add_deletion(stream, policy, &mut batch);
            }
        }
        Ok(batch)
    }

    fn includes(&self, stream: &Stream) -> bool {
        let (id, name) = (stream.identity.stream_id, &stream.identity.name);
        [0, id].contains(&self.scope.stream_id)
            && stream_names::fold(name).starts_with(&self.scope.prefix)
            && (!self.is_automatic || self.rules.is_settled(id, name))
    }

    /// The commit time from which events are not due yet.
    fn young_ns(&self, policy: Policy) -> u64 {
        self.rules.younger_from_ns(policy.expire_after_ms.saturating_mul(NANOS_PER_MILLI))
    }

    /// A new stream gets a whole period to receive its first event.
    fn add_deletion(&self, stream: &Stream, policy: Policy, batch: &mut ExpiryBatch) {
        let deletion = stream.deletion();
        let expiring = batch.records.last().and_then(LedgerEntry::expired_prefix);
        let expiring = expiring.filter(|last| last.stream_id == deletion.stream_id);
        if expiring.map_or(stream.first_offset(), |last| last.end_offset) == deletion.next_offset
            && stream.identity.created_ns < self.young_ns(policy)
            && self.rules.allows_deletion_by_policy(stream)
        {
            batch.deletions.push(deletion);
        }
    }

    fn add_stream(
        &mut self,
        reads: &ReadPath,
        stream: &Stream,
        policy: Policy,
        budget: &mut StepBudget,
        batch: &mut ExpiryBatch,
    ) -> Result<Taken, Error> {
        let unfinished = self.unfinished.take_if(|due| due.stream_id == stream.identity.stream_id);
        let due = match unfinished {
            None => self.due_events(reads, stream, policy, &mut batch.kept)?,
            unfinished => unfinished,
        };
        let Some(mut due) = due else { return Ok(Taken::All) };
        if due.staying.window.end <= due.rest.start {
            let types = summary_types(reads, &self.rules.retention, stream);
            due.staying = find_staying(reads, &self.rules, stream, &types, due.rest.clone())?;
        }
        let start = due.rest.start;
        due.rest.start = self.add_window(reads, stream, policy, &mut due, budget, batch)?;
        debug_assert!(due.rest.start > start, "every step takes a block");
        due.staying.count(start..due.rest.start, &mut batch.kept);
        if due.rest.is_empty() {
            return Ok(Taken::All);
        }
        self.unfinished = Some(due);
        Ok(Taken::Part)
    }

    /// Counts the due events that a retention period keeps, and returns the others, if any.
    fn due_events(
        &self,
        reads: &ReadPath,
        stream: &Stream,
        policy: Policy,
        kept: &mut KeptEvents,
    ) -> Result<Option<DueEvents>, Error> {
        let index = reads.loader.index();
        let first = stream.first_offset();
        let next_offset = stream.end_at(index, self.rules.position)?;
        let end = stream.first_at_or_after(index, self.young_ns(policy), next_offset)?;
        if end <= first || (policy.whole_stream && end < next_offset) {
            return Ok(None);
        }
        let kept_ns = self.rules.kept_from_ns(stream).unwrap_or(u64::MAX);
        let unprotected_end = stream.first_at_or_after(index, kept_ns, next_offset)?.max(first);
        let mut rest = first..unprotected_end.min(end);
        let mut staying = Staying::default();
        if policy.whole_stream && rest.end < end {
            rest.end = first;
        } else if policy.whole_stream {
            // No history is left in part, so summaries and unique values protect nothing.
            let types = SummaryTypes::default();
            staying = find_protected(reads, &self.rules, stream, &types, rest.clone())?;
            if !staying.blocks.is_empty() {
                kept.hold += stream.count_retained(first..end);
                return Ok(None);
            }
        }
        kept.period += stream.count_retained(rest.end..end);
        let stream_id = stream.identity.stream_id;
        Ok((!rest.is_empty()).then_some(DueEvents {
            stream_id,
            rest,
            end,
            staying,
            survivors: SurvivorPlan::default(),
            unprotected_end,
            is_blocked: false,
        }))
    }

    /// Adds the record for the next events of the window. Returns the offset that it has reached.
    fn add_window(
        &self,
        reads: &ReadPath,
        stream: &Stream,
        policy: Policy,
        due: &mut DueEvents,
        budget: &mut StepBudget,
        batch: &mut ExpiryBatch,
    ) -> Result<u64, Error> {
        let window = due.rest.start..due.staying.window.end;
        let mut step_end =
            due.staying.next_step(&reads.loader, stream, window.start, budget.ranges)?;
        let mut expiring = due.staying.expiring(stream, window.start..step_end);
        let mut waiting = OffsetSet::default();
        if reads.applied.check_format_6("an expiry around retained events").is_err() {
            let first_staying = due.staying.blocks.within(window.clone()).next();
            let end = first_staying.map_or(window.end, |block| block.start);
            let end = if due.is_blocked { window.start } else { end };
            waiting = expiring.within(end..window.end).collect();
            expiring.remove(end..window.end);
        }
        let lapsing_owners = due.staying.lapsing_owners(&(window.start..step_end));
        let stream_id = stream.identity.stream_id;
        // Nobody loads histories from internal streams.
        let needs_marks = self.finds_survivors && !stream.is_internal() && !expiring.is_empty();
        let head = stream.head().0;
        let takes_all = needs_marks && expiring.count() == stream.count_retained(0..head);
        let mut survivors = None;
        // If nothing survives unless the stream grows first, its events need not be read.
        if needs_marks && !takes_all {
            // A shorter step could take a subject's value and leave its other events.
            let unlimited = &mut StepBudget::unlimited();
            let budget = if lapsing_owners.is_some() { unlimited } else { &mut *budget };
            let later_steps = || due.staying.forecast(&reads.loader, stream, step_end);
            survivors = due.survivors.find(reads, stream, &expiring, budget, later_steps)?;
        }
        if let Some(found) = &survivors
            && found.note.end_offset < end_of(&expiring)
        {
            step_end = found.note.end_offset;
            expiring.remove(step_end..window.end);
        }
        if let Some(record) = expiry_record(&reads.loader, stream, &expiring, due.unprotected_end)?
        {
            self.add_effects(reads, stream, &expiring, batch)?;
            batch.records.push(record);
            batch.survivors.extend(survivors.map(Arc::new));
            batch.lapsing_owners.extend(lapsing_owners);
            batch.notes.extend(due.staying.released_values(stream, &expiring));
            if takes_all || policy.whole_stream {
                let offset = if policy.whole_stream { due.end } else { head };
                batch.unchanged.push(StreamOffset { stream_id, offset });
            }
        }
        budget.ranges -= expiring.ranges().count();
        due.is_blocked |= due.staying.blocks.within(window.start..step_end).next().is_some();
        batch.kept.upgrade += waiting.within(0..step_end).map(|it| it.end - it.start).sum::<u64>();
        Ok(step_end)
    }

    /// Adds the ranges, the size and the affected readers of these events.
    fn add_effects(
        &self,
        reads: &ReadPath,
        stream: &Stream,
        expiring: &OffsetSet,
        batch: &mut ExpiryBatch,
    ) -> Result<(), Error> {
        if expiring.is_empty() {
            return Ok(());
        }
        let index = reads.loader.index();
        let identity = &stream.identity;
        let stream_id = identity.stream_id;
        let end = end_of(expiring);
        let position = reads.loader.block_at(stream, end - 1)?.index;
        batch.bytes += stream.data_bytes_of(index, expiring)?;
        batch.expired.extend(expiring.ranges().map(|range| (stream_id, range)));
        let (catalogue, after) =
            (reads.applied.catalogue(), Place { position, stream_id, offset: end });
        for (name, reader) in &catalogue.live(self.tenant_id)?.readers {
            let is_expiring =
                |event: Place| event.stream_id == stream_id && expiring.contains(event.offset);
            let mut queues = reader.group.iter().flat_map(|group| group.parked.0.values());
            if (reader.place() < after || queues.any(|queue| queue.events().any(is_expiring)))
                && !stream.is_audit()
                && reader.record.streams.passes_stream(&identity.name, identity.data_class)
            {
                batch.readers.insert(name.clone());
            }
        }
        Ok(())
    }
}

/// The record that expires these blocks, and advances the first offset as far as possible. `None`
/// if it would do neither. Earlier releases can read the record of a mere prefix.
///
/// A verifier applies a locked period to the whole prefix, so that must end by `max_first`,
/// although later ranges may have expired before the lock.
pub(crate) fn expiry_record(
    loader: &BlockLoader,
    stream: &Stream,
    expiring: &OffsetSet,
    max_first: u64,
) -> Result<Option<LedgerEntry>, Error> {
    let first = stream.first_offset();
    let end = prefix_end(stream, expiring).min(max_first);
    let prefix = (end > first).then(|| expire_record(loader, stream, end)).transpose()?;
    if expiring.is_empty() && prefix.is_none() {
        return Ok(None);
    }
    if expiring.ranges().eq(std::iter::once(first..end)) {
        return Ok(prefix.map(LedgerEntry::Expire));
    }
    let mut page = None;
    let mut last_blocks = Vec::new();
    for range in expiring.ranges() {
        last_blocks.push(loader.block_near(stream, &mut page, range.end - 1)?);
    }
    let mut ranges = Vec::new();
    for (range, last) in expiring.ranges().zip(loader.headers(stream, &last_blocks)?) {
        let Range { start: first_offset, end: end_offset } = range;
        ranges.push(ErasedRange { first_offset, end_offset, chain: last.chain });
    }
    let stream_id = stream.identity.stream_id;
    let genesis = stream.identity.genesis();
    Ok(Some(LedgerEntry::ExpireRanges(ExpireRanges { stream_id, genesis, ranges, prefix })))
}

/// The first offset that neither has expired nor is among these.
pub(crate) fn prefix_end(stream: &Stream, expiring: &OffsetSet) -> u64 {
    let expired = stream.expired_ranges().unwrap_or_default();
    let mut end = stream.first_offset();
    while let Some(range) = expiring.range_at(end).or_else(|| expired.range_at(end)) {
        end = range.end;
    }
    end
}

/// The record that expires a stream up to a block boundary.
pub(crate) fn expire_record(
    loader: &BlockLoader,
    stream: &Stream,
    end: u64,
) -> Result<Expire, Error> {
    let (identity, (first, start)) = (&stream.identity, stream.chain_start());
    let (block, last) = header_before(loader, stream, end)?;
    let previous = match last.first_offset <= first {
        true => start,
        false => header_before(loader, stream, last.first_offset)?.1.chain,
    };
    if last.chain_after(&previous) != last.chain {
        return Err(loader.damage().note(&block, identity.stream_id, "its chain hash is wrong"));
    }
    Ok(Expire::new(identity.genesis(), first, previous, &last))
}

/// The block of the event before an offset, which is not 0.
pub(crate) fn header_before(
    loader: &BlockLoader,
    stream: &Stream,
    offset: u64,
) -> Result<(BlockLocation, BlockHeader), Error> {
    let block = loader.block_at(stream, offset - 1)?;
    Ok((block, loader.header(stream, &block)?))
}
