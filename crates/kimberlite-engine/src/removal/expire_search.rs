//! Finds the events that are due under a tenant's policies, in bounded steps.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use kimberlite_log::BlockLocation;
use kimberlite_proof::{Deletion, Expire};
use kimberlite_wire::block::BlockHeader;
use kimberlite_wire::{Error, KeptEvents, Place, StreamOffset};

use super::expiry_survivors::{StepBudget, find_survivors};
use super::rules::Rules;
use super::staying::{Staying, find_staying};
use crate::blocks::BlockLoader;
use crate::queue::ExpirySurvivors;
use crate::read::ReadPath;
use crate::state::{NANOS_PER_MILLI, Policy, PolicyScope, Stream, SummaryTypes, stream_names};

/// The streams of one step, and therefore the most records in one entry.
pub(crate) const STEP_STREAMS: usize = 1_024;

/// What one step has found.
#[derive(Default)]
pub(crate) struct ExpiryBatch {
    pub(crate) records: Vec<Expire>,
    /// The events that the records expire, each range with its stream.
    pub(crate) expired: Vec<(u64, Range<u64>)>,
    pub(crate) survivors: Vec<Arc<ExpirySurvivors>>,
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
    /// Whether an earlier event stays.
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
            if budget.is_spent()
                || self.add_stream(reads, stream, policy, &mut budget, &mut batch)? == Taken::Part
            {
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
        let expiring = batch.records.last().filter(|last| last.stream_id == deletion.stream_id);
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
            let types = self.summary_types(reads, stream);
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
        let mut rest = first..stream.first_at_or_after(index, kept_ns, end)?.max(first);
        let mut staying = Staying::default();
        if policy.whole_stream && rest.end < end {
            rest.end = first;
        } else if policy.whole_stream {
            // No history is left in part, so summaries protect nothing.
            let types = SummaryTypes::default();
            staying = find_staying(reads, &self.rules, stream, &types, rest.clone())?;
            if !staying.blocks.is_empty() {
                kept.hold += end - first;
                return Ok(None);
            }
        }
        kept.period += end - rest.end;
        let stream_id = stream.identity.stream_id;
        Ok((!rest.is_empty()).then_some(DueEvents {
            stream_id,
            rest,
            end,
            staying,
            is_blocked: false,
        }))
    }

    fn summary_types(&self, reads: &ReadPath, stream: &Stream) -> SummaryTypes {
        if stream.is_internal() {
            return SummaryTypes::default();
        }
        let identity = &stream.identity;
        let registered = reads.applied.catalogue().summaries.of(identity.stream_id).cloned();
        let rule = self.rules.retention.summary_rule_of(identity.stream_id, &identity.name);
        registered.unwrap_or_default().under(&rule)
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
        let first_staying = due.staying.blocks.within(window.clone()).next();
        let end = first_staying.map_or(window.end, |block| block.start);
        if due.is_blocked || end == window.start {
            due.is_blocked = true;
            let staying = due.staying.blocks.within(window.clone()).map(|it| it.end - it.start);
            batch.kept.upgrade += window.end - window.start - staying.sum::<u64>();
            return Ok(window.end);
        }
        let mut step_end = end;
        // Nobody loads histories from internal streams.
        let needs_marks = self.finds_survivors && !stream.is_internal();
        if policy.whole_stream || (needs_marks && end == stream.head().0) {
            // Nothing survives unless the stream grows first, so its events need not be read.
            let stream_id = stream.identity.stream_id;
            batch.unchanged.push(StreamOffset { stream_id, offset: due.end });
        } else if needs_marks
            && let Some(survivors) = find_survivors(reads, stream, window.start..end, budget)?
        {
            step_end = survivors.note.end_offset;
            batch.survivors.push(Arc::new(survivors));
        }
        self.add_record(reads, stream, window.start..step_end, batch)?;
        Ok(step_end)
    }

    fn add_record(
        &self,
        reads: &ReadPath,
        stream: &Stream,
        Range { start: first, end }: Range<u64>,
        batch: &mut ExpiryBatch,
    ) -> Result<(), Error> {
        let index = reads.loader.index();
        let identity = &stream.identity;
        let stream_id = identity.stream_id;
        let (record, position) = expire_record(&reads.loader, stream, end)?;
        batch.records.push(record);
        batch.expired.push((stream_id, first..end));
        batch.bytes += stream
            .data_bytes_before(index, end)?
            .saturating_sub(stream.data_bytes_before(index, first)?);
        let (catalogue, after) =
            (reads.applied.catalogue(), Place { position, stream_id, offset: end });
        for (name, reader) in &catalogue.live(self.tenant_id)?.readers {
            let is_expiring =
                |event: Place| event.stream_id == stream_id && (first..end).contains(&event.offset);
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

/// The record that expires a stream up to a block boundary, and the last block's position.
pub(crate) fn expire_record(
    loader: &BlockLoader,
    stream: &Stream,
    end: u64,
) -> Result<(Expire, u64), Error> {
    let (identity, (first, start)) = (&stream.identity, stream.chain_start());
    let (block, last) = header_before(loader, stream, end)?;
    let previous = match last.first_offset <= first {
        true => start,
        false => header_before(loader, stream, last.first_offset)?.1.chain,
    };
    if last.chain_after(&previous) != last.chain {
        return Err(loader.damage().note(&block, identity.stream_id, "its chain hash is wrong"));
    }
    Ok((Expire::new(identity.genesis(), first, previous, &last), block.index))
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
