//! The payload of `read_filtered` and `follow`: runs, each after its audit record, and how far the
//! search has come.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use kimberlite_wire::runs::write_progress_at;
use kimberlite_wire::{DataClass, Error, ErrorCode, Operation, Place, limit};

use super::excerpts;
use super::merge::{BlockMerge, StepLimits};
use super::runs::{MergedBlocks, RunWriter, WrittenRuns};
use super::standing_record::StandingRecord;
use super::unsent::{Recipe, SMALL_BYTES, UnsentRuns};
use crate::audit::{AuditTicket, Delivery, RecordedFilter, StreamAccess, TypeSearch};
use crate::blocks::expected_block_bytes;
use crate::caller::Caller;
use crate::queue::Deadline;
use crate::read::events::stream_access;
use crate::read::history::time_before;
use crate::read::history_check::HistoryCheck;
use crate::read::read_path::ReadPath;
use crate::response::{BoxFuture, PayloadStream};
use crate::state::Stream;

/// How many bytes of blocks are read at a time; with the last block they fit a reused buffer.
const STEP_BYTES: usize = 192 << 10;
/// A read gathers this much before it writes an audit record and sends anything.
const GATHERED_BYTES: usize = limit::RESPONSE_PAYLOAD_BYTES as usize;
/// With more tickets than this all are dropped. Another is cheap while its window is open.
const MAX_TICKETS: usize = 4_096;
/// How many ends of its earlier records a lagging search by type remembers.
const MAX_RECORD_ENDS: usize = 1_024;

/// Offsets of streams of health data and the number of matching events in them, by stream id.
type AuditedOffsets = BTreeMap<u64, (Arc<Stream>, Range<u64>, u64)>;

/// By stream id. A search by type has one, for the id 0.
type Tickets = HashMap<u64, AuditTicket>;

pub(super) struct RunsPayload {
    reads: Arc<ReadPath>,
    caller: Arc<Caller>,
    merge: BlockMerge,
    writer: RunWriter,
    blocks: MergedBlocks,
    /// The number of blocks in all steps so far.
    taken_blocks: usize,
    /// The last place that was told to the client.
    told: Option<Place>,
    /// The runs of earlier steps, which have no audit record yet.
    gathered: WrittenRuns,
    may_block: bool,
    unsent: UnsentRuns,
    /// The audit records that must be durable before `unsent` leaves.
    recording: Option<BoxFuture<'static, Result<Tickets, Error>>>,
    tickets: Tickets,
    /// For a search by type: the last record's `from_ns`, and then the times after its records.
    record_ends: VecDeque<u64>,
    is_by_type: bool,
    /// Whether the audit records must not depend on what matches.
    hides_matches: bool,
    /// The records of a subscription that hides its matches.
    standing: Option<StandingRecord>,
    /// How it ends once `unsent` has left.
    end: Option<Result<(), Error>>,
    /// The last step found no event, so other work gets a turn before the next.
    must_yield: bool,
    /// A read runs this after its last block.
    pub(super) history: Option<HistoryCheck>,
}

impl RunsPayload {
    pub(super) fn new(
        reads: Arc<ReadPath>,
        caller: Arc<Caller>,
        merge: BlockMerge,
        mut writer: RunWriter,
    ) -> RunsPayload {
        (writer.skips_expired, writer.skips_erased) =
            (merge.skips_expired, merge.stream().is_none());
        writer.has_notices = merge.notices.is_some();
        let filter = recorded_filter(&writer);
        let is_standing = filter.hides_matches() && merge.ends_at.is_none();
        RunsPayload {
            record_ends: VecDeque::from([0]),
            is_by_type: filter.is_by_type(),
            hides_matches: filter.hides_matches(),
            standing: is_standing.then(|| StandingRecord::new(caller.clone(), filter)),
            reads,
            caller,
            merge,
            writer,
            blocks: MergedBlocks::default(),
            taken_blocks: 0,
            told: None,
            gathered: WrittenRuns::default(),
            may_block: false,
            unsent: UnsentRuns::default(),
            recording: None,
            tickets: HashMap::new(),
            end: None,
            must_yield: false,
            history: None,
        }
    }

    /// Holds back the response to a read of PHI until its first events can leave in the same frame.
    pub(super) async fn await_first_record(
        &mut self,
        deadline: &mut Deadline,
    ) -> Result<(), Error> {
        if !self.is_audited_read() {
            return Ok(());
        }
        self.may_block = deadline.may_block;
        let first = std::future::poll_fn(|cx| {
            let polled = self.poll_unsent(cx);
            self.may_block = false;
            polled
        });
        deadline.bound("a read and its audit record", first).await.map(drop)
    }

    fn is_audited_read(&self) -> bool {
        self.is_read()
            && self.merge.stream().is_some_and(|s| s.identity.data_class == DataClass::Phi)
    }

    fn is_read(&self) -> bool {
        self.merge.ends_at.is_some()
    }

    /// Ready once there are bytes that may leave, or with `false` at the end.
    fn poll_unsent(&mut self, cx: &mut Context<'_>) -> Poll<Result<bool, Error>> {
        loop {
            if let Some(subscriber) =
                self.merge.subscriber.as_ref().filter(|_| self.unsent.is_empty())
            {
                // Before all checks, so that no change after them is missed.
                subscriber.set_waker(cx.waker());
            }
            self.reads.applied.check_open()?;
            self.reads.applied.catalogue().live(self.caller.tenant_id())?;
            if let Some(recording) = &mut self.recording {
                let tickets = ready!(recording.as_mut().poll(cx))?;
                self.recording = None;
                self.tickets.extend(tickets);
            }
            if let Some(standing) = &mut self.standing {
                ready!(standing.poll_covered(cx, &self.reads, &self.merge, &self.writer.filter))?;
            }
            if !self.unsent.is_empty() {
                return Poll::Ready(Ok(true));
            }
            if let Some(end) = &self.end {
                return Poll::Ready(end.clone().map(|()| false));
            }
            if self.blocks.queue.is_empty() && self.merge.is_caught_up(&self.reads) {
                self.merge.check_exists()?;
                self.reads.log_reads.check_end(self.reads.applied.position())?;
                return Poll::Pending;
            }
            if std::mem::take(&mut self.must_yield) {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            self.step();
        }
    }

    /// Makes the runs of the next blocks.
    fn step(&mut self) {
        if self.blocks.queue.is_empty()
            && let Some(due) = self.merge.due_notices(&self.reads, &self.writer.filter)
        {
            match due {
                Ok((runs, place)) => {
                    (self.told, self.must_yield) = (place.or(self.told), runs.bytes.is_empty());
                    self.release(runs, None);
                }
                Err(error) => self.end = Some(Err(error)),
            }
            return;
        }
        if self.blocks.queue.is_empty()
            && let Some((runs, place)) = self.merge.scan(&self.reads, &mut self.writer)
        {
            self.told = if runs.bytes.is_empty() { self.told } else { Some(place) };
            self.must_yield = runs.count == 0;
            return self.release(runs, None);
        }
        let mut runs = WrittenRuns::default();
        let mut result = if self.blocks.queue.is_empty() { self.take_blocks() } else { Ok(()) };
        let mut postponed = if self.is_read() {
            excerpts::narrow(&self.reads.cached_loader, &self.writer, &mut self.blocks, STEP_BYTES)
        } else {
            VecDeque::new()
        };
        let mut recipe = self.recipe();
        if !self.blocks.queue.is_empty() || !postponed.is_empty() {
            // A search that has failed fails again after the blocks before it.
            result = self.writer.write(&self.reads, &mut self.blocks, &mut runs);
        }
        self.blocks.queue.append(&mut postponed);
        recipe.iter_mut().for_each(|recipe| recipe.bytes.end += runs.bytes.len());
        self.must_yield = runs.bytes.is_empty();
        let is_through = result.is_ok() && self.blocks.queue.is_empty() && !self.writer.is_full();
        if self.writer.before_offset.is_none() {
            self.write_progress(&mut runs, is_through);
        }
        let is_done = self.writer.is_full() || (is_through && self.merge.is_caught_up(&self.reads));
        self.end = match result {
            // The events so far are a valid response; the next read begins after them and fails.
            Err(e)
                if matches!(e.code, ErrorCode::Corruption | ErrorCode::Removed)
                    && self.is_read()
                    && self.writer.has_written() =>
            {
                Some(Ok(()))
            }
            Err(error) => Some(Err(error)),
            Ok(()) => (self.is_read() && is_done).then_some(Ok(())),
        };
        if let (Some(Ok(())), Some(history), Some(stream)) =
            (&self.end, &self.history, self.merge.stream())
        {
            let RunWriter { filter, first_offset, .. } = &self.writer;
            self.end = Some(history.run(&self.reads, stream, &filter.subjects, *first_offset));
        }
        self.gather(runs, recipe);
    }

    /// Fills the empty queue with the blocks that are expected to fit into a step.
    fn take_blocks(&mut self) -> Result<(), Error> {
        let filter = &self.writer.filter;
        // A subscription reads whole blocks.
        let bytes_per_block =
            if self.is_read() { expected_block_bytes(&filter.subjects) } else { usize::MAX };
        // Nearly every block has a match. If some lack one, the steps grow.
        let left = usize::try_from(self.writer.events_left()).unwrap_or(usize::MAX);
        let blocks = left.max(self.taken_blocks);
        let limits = StepLimits { bytes: STEP_BYTES, bytes_per_block, blocks };
        let result = self.merge.step(&self.reads, filter, limits, &mut self.blocks);
        self.taken_blocks = self.taken_blocks.saturating_add(self.blocks.queue.len());
        result
    }

    /// How the runs of the current blocks can be written again, if they may be large.
    fn recipe(&self) -> Option<Recipe> {
        let (MergedBlocks { queue, loaded }, start) = (&self.blocks, self.gathered.bytes.len());
        let bytes: usize = queue.iter().map(|block| block.location.len()).sum();
        (loaded.is_none() && bytes >= SMALL_BYTES).then(|| {
            let blocks = queue.iter().cloned().collect();
            Recipe { blocks, progress: self.writer.progress(), bytes: start..start }
        })
    }

    /// Releases runs for sending, unless more can share their audit record.
    fn gather(&mut self, mut runs: WrittenRuns, recipe: Option<Recipe>) {
        if !self.gathered.bytes.is_empty() {
            self.gathered.bytes.append(&mut runs.bytes);
            self.gathered.audited.append(&mut runs.audited);
            runs = std::mem::take(&mut self.gathered);
        }
        if self.is_audited_read() && self.end.is_none() && runs.bytes.len() < GATHERED_BYTES {
            self.gathered = runs;
            return;
        }
        self.release(runs, recipe);
    }

    fn release(&mut self, runs: WrittenRuns, recipe: Option<Recipe>) {
        if !self.is_by_type {
            self.record(runs.audited);
        } else if let Some(standing) = &mut self.standing {
            if !runs.audited.is_empty() {
                standing.require();
            }
        } else if self.hides_matches {
            // A read ends at a fixed position, so its first record covers all of it.
            if self.is_audited_read() && self.tickets.is_empty() {
                self.record_search(0, 0);
            }
        } else if !runs.audited.is_empty() {
            self.record_search(runs.audited.iter().map(|run| run.2).sum(), runs.audited_ns);
        }
        self.unsent = UnsentRuns::new(&self.reads, runs.bytes, recipe);
    }

    fn write_progress(&mut self, runs: &mut WrittenRuns, is_through: bool) {
        let after_last = runs.last.as_ref().map(|(block, end)| self.merge.place_of(block, *end));
        let place = self.merge.place_between_rounds().filter(|_| is_through).or(after_last);
        let Some(mut place) = place.or(self.told) else { return };
        // The client withholds a position's events until it knows that it has all of them, which
        // it must learn even if the next block is damaged.
        if let Some(next) = self.blocks.queue.front() {
            place = place.max(Place::before(self.merge.place_of(next, 0).position));
        }
        if self.told < Some(place) {
            self.told = Some(place);
            let time = match &runs.last {
                _ if self.is_read() => None,
                Some((block, _)) if after_last == Some(place) => Some(block.location.timestamp_ns),
                _ => time_before(&self.reads, self.merge.stream(), place).ok(),
            };
            write_progress_at(&mut runs.bytes, place, time.unwrap_or(0));
        }
    }

    /// Counts the matches of a search by type, none older than `first_ns`, or begins their record.
    fn record_search(&mut self, rows: u64, first_ns: u64) {
        if let Some(ticket) = self.tickets.get(&0) {
            if ticket.extend(&(0..rows)) {
                return;
            } else if !self.is_read() && self.record_ends.len() < MAX_RECORD_ENDS {
                self.record_ends.push_back(ticket.until_ns.saturating_add(1));
            }
        }
        // A subscription's next record begins where one has ended, rather than at its next match.
        while self.record_ends.get(1).is_some_and(|end_ns| *end_ns <= first_ns) {
            self.record_ends.pop_front();
        }
        let mut filter = recorded_filter(&self.writer);
        filter.from_ns = self.record_ends[0];
        let operation = if self.is_read() { Operation::ReadFiltered } else { Operation::Follow };
        let (audit, caller) = (self.reads.audit.clone(), self.caller.clone());
        let (stream, may_block) = (
            self.merge.stream().map(|it| (it.identity.stream_id, it.identity.name.clone())),
            self.may_block,
        );
        self.recording = Some(Box::pin(async move {
            let stream = stream.as_ref().map(|(id, name)| (*id, &name[..]));
            let (operation, filter) = (operation.audit_name(), &filter);
            let search = TypeSearch { operation, stream, filter, rows, may_block };
            Ok(Tickets::from([(0, audit.search(&caller, &search).await?)]))
        }));
    }

    /// Counts events of health data under open windows, and begins the records of all others.
    fn record(&mut self, audited: Vec<(Arc<Stream>, Range<u64>, u64)>) {
        if self.is_read() || self.tickets.len() > MAX_TICKETS {
            self.tickets.clear();
        }
        let mut unrecorded = AuditedOffsets::new();
        for (stream, offsets, count) in audited {
            let stream_id = stream.identity.stream_id;
            if !self.tickets.get(&stream_id).is_some_and(|ticket| ticket.extend(&offsets)) {
                let (_, all, rows) =
                    unrecorded.entry(stream_id).or_insert((stream, offsets.clone(), 0));
                *rows += count;
                *all = all.start.min(offsets.start)..all.end.max(offsets.end);
            }
        }
        if !unrecorded.is_empty() {
            let (reads, caller) = (self.reads.clone(), self.caller.clone());
            let filter = recorded_filter(&self.writer);
            self.recording = Some(Box::pin(record(
                reads,
                caller,
                unrecorded,
                filter,
                self.is_read(),
                self.may_block,
            )));
        }
    }
}

fn recorded_filter(writer: &RunWriter) -> RecordedFilter {
    let mut filter = RecordedFilter::new(&writer.filter);
    filter.partitions.extend(writer.partitions.iter().flat_map(|set| set.digits()));
    filter
}

async fn record(
    reads: Arc<ReadPath>,
    caller: Arc<Caller>,
    offsets: AuditedOffsets,
    filter: RecordedFilter,
    is_read: bool,
    may_block: bool,
) -> Result<Tickets, Error> {
    let operation = if is_read { Operation::ReadFiltered } else { Operation::Follow };
    let accesses = offsets.values().map(|(stream, offsets, rows)| StreamAccess {
        rows: *rows,
        filter: Some(&filter),
        is_open_ended: !is_read,
        may_block,
        ..stream_access(stream, operation, Delivery::exactly(offsets.clone()))
    });
    let accesses: Vec<StreamAccess<'_>> = accesses.collect();
    let tickets = reads.audit.accesses(&caller, &accesses).await?;
    for (ticket, (_, offsets, _)) in tickets.iter().zip(offsets.values()) {
        ticket.add(offsets.start, offsets.end);
    }
    Ok(offsets.keys().copied().zip(tickets).collect())
}

impl PayloadStream for RunsPayload {
    fn poll_chunk(
        &mut self,
        cx: &mut Context<'_>,
        max_bytes: usize,
    ) -> Poll<Option<Result<Bytes, Error>>> {
        if self.unsent.is_empty() && self.end == Some(Ok(())) {
            return Poll::Ready(None);
        }
        let chunk = ready!(self.poll_unsent(cx)).and_then(|has_more| {
            let take = || self.unsent.take(&self.reads, &mut self.writer, max_bytes.max(1));
            has_more.then(take).transpose()
        });
        if chunk.is_err() {
            (self.unsent, self.recording, self.end) = (UnsentRuns::default(), None, Some(Ok(())));
        }
        Poll::Ready(chunk.transpose())
    }
}
