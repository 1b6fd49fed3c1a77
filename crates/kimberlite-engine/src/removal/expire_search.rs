//! Finds the events that are due under a tenant's policies, in bounded steps.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use kimberlite_log::BlockLocation;
use kimberlite_log::offset_set::OffsetSet;
use kimberlite_proof::{Deletion, Expire};
use kimberlite_wire::block::BlockHeader;
use kimberlite_wire::{Attribute, Error, ErrorCode, Place, StreamOffset};

use super::expiry_survivors::{StepBudget, find_survivors};
use super::rules::Rules;
use crate::blocks::{BlockLoader, BlockSearch};
use crate::queue::{ExpirySurvivors, LapsingOwners};
use crate::read::ReadPath;
use crate::state::{NANOS_PER_MILLI, Policy, PolicyScope, Stream, column_values, stream_names};
use crate::unique::DueOwners;

/// The streams of one step, and therefore the most records in one entry.
pub(crate) const STEP_STREAMS: usize = 1_024;

/// What one step has found.
#[derive(Default)]
pub(crate) struct ExpiryBatch {
    pub(crate) records: Vec<Expire>,
    pub(crate) survivors: Vec<Arc<ExpirySurvivors>>,
    pub(crate) lapsing_owners: Vec<Arc<LapsingOwners>>,
    /// The streams that expire as a whole, and so must not grow first.
    pub(crate) unchanged: Vec<StreamOffset>,
    /// The streams to delete after these records.
    pub(crate) deletions: Vec<Deletion>,
    pub(crate) bytes: u64,
    pub(crate) kept: u64,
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
        ExpireSearch { tenant_id, rules, after, scope, is_automatic: false, finds_survivors: false }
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
        &self,
        reads: &ReadPath,
        stream: &Stream,
        policy: Policy,
        budget: &mut StepBudget,
        batch: &mut ExpiryBatch,
    ) -> Result<Taken, Error> {
        let rules = &self.rules;
        let index = reads.loader.index();
        let first = stream.first_offset();
        let next_offset = stream.end_at(index, rules.position)?;
        let due = stream.first_at_or_after(index, self.young_ns(policy), next_offset)?;
        if due <= first || (policy.whole_stream && due < next_offset) {
            return Ok(Taken::All);
        }
        let kept_ns = rules.kept_from_ns(stream).unwrap_or(u64::MAX);
        let unprotected = first..stream.first_at_or_after(index, kept_ns, due)?.max(first);
        let mut end = match self.first_held(&reads.loader, stream, unprotected)? {
            end if policy.whole_stream && end < due => first,
            end => end,
        };
        let mut unlimited = StepBudget::unlimited();
        let mut budget = budget;
        if !policy.whole_stream
            && let Some(first_kept) = first_owner(reads, stream, first..end, batch)?
        {
            end = first_kept;
            // A shorter step could take a subject's value and leave its other events.
            budget = &mut unlimited;
        }
        let mut step_end = end;
        // Nobody loads histories from internal streams.
        let needs_marks = self.finds_survivors && !stream.is_internal();
        if end > first && (policy.whole_stream || (needs_marks && end == stream.head().0)) {
            // Nothing survives unless the stream grows first, so its events need not be read.
            let stream_id = stream.identity.stream_id;
            batch.unchanged.push(StreamOffset { stream_id, offset: end });
        } else if end > first
            && needs_marks
            && let Some(survivors) = find_survivors(reads, stream, first..end, budget)?
        {
            step_end = survivors.note.end_offset;
            batch.survivors.push(Arc::new(survivors));
        }
        if step_end > first {
            self.add_record(reads, stream, first..step_end, batch)?;
        }
        if step_end < end {
            return Ok(Taken::Part);
        }
        batch.kept += due - end;
        Ok(Taken::All)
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

    /// The start of the first block with a held event, or else the end of the range.
    fn first_held(
        &self,
        loader: &BlockLoader,
        stream: &Stream,
        mut offsets: Range<u64>,
    ) -> Result<u64, Error> {
        if self.rules.is_held(stream, b"") {
            return Ok(offsets.start);
        }
        for held in self.rules.holds_on(stream.identity.stream_id) {
            let search = BlockSearch::new(held.filter_for(&offsets), offsets.clone());
            let first = search.find(loader, stream, |block, view| {
                let subjects = column_values(view.attributes(), Attribute::Subject, block.count)?;
                let is_held = subjects.iter().any(|subject| self.rules.is_held(stream, subject));
                Ok(is_held.then_some(block.first_offset))
            })?;
            offsets.end = first.unwrap_or(offsets.end);
        }
        Ok(offsets.end)
    }
}

/// The start of the first block that a unique index keeps, or else the end of the range. `None` if
/// the stream has no such index.
fn first_owner(
    reads: &ReadPath,
    stream: &Stream,
    due: Range<u64>,
    batch: &mut ExpiryBatch,
) -> Result<Option<u64>, Error> {
    let mut expiring = OffsetSet::from_iter(std::iter::once(due.clone()));
    let owners = match DueOwners::find(reads, stream, &expiring) {
        Ok(Some(owners)) => owners,
        Ok(None) => return Ok(None),
        // The damage must not stop the expiry of other streams.
        Err(error) if error.code == ErrorCode::Corruption => {
            let stream = stream.identity.stream_id;
            tracing::warn!(stream, %error, "an expiry cannot find the owners of unique values");
            return Ok(Some(due.start));
        }
        Err(error) => return Err(error),
    };
    owners.keep_owners(&reads.loader, stream, &mut expiring, |block| block.start..u64::MAX)?;
    batch.lapsing_owners.extend(owners.lapsing(&expiring));
    Ok(Some(due.start + expiring.count()))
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
