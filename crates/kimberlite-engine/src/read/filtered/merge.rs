//! Finds the blocks of many streams in the order of the log.
//!
//! It works in rounds. Each takes the streams that have changed since the last one, and merges
//! their blocks up to the position that was applied when it began. While matching blocks are
//! close together, a round scans the log instead. A round pauses at each removal notice.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use kimberlite_log::{AttributeFilter, BlockLocation};
use kimberlite_wire::runs::write_progress_at;
use kimberlite_wire::{DataClass, Error, EventFilter, Place};

use super::density::{DensitySample, MANY_STREAMS};
use super::expired::{Passed, missed};
use super::notices::NoticeCursor;
use super::runs::{MergedBlock, MergedBlocks, RunWriter, WrittenRuns};
use super::scan::{LogScan, StreamOffset};
use crate::blocks::BlockSearch;
use crate::caller::Caller;
use crate::grants::Action;
use crate::permissions;
use crate::read::read_path::ReadPath;
use crate::read::stream_finder::StreamFinder;
use crate::state::{Stream, StreamChanges, Subscriber, stream_names};
use crate::sync::Ordering;

/// How many locations all streams of a round hold together, unless there are more streams.
const HELD_LOCATIONS: usize = 16_384;
/// Busy streams get more than an equal share of those while the round holds fewer than this.
const MAX_EXTRA_LOCATIONS: usize = 4 * HELD_LOCATIONS;
/// The most that one stream holds.
const LOCATIONS_OF_ONE: usize = 256;
/// How many searches one step makes at most, so that other requests get their turn.
const SEARCHES_PER_STEP: usize = 256;

/// As how many of them a search by types or subjects counts; it may read blocks to list them.
const COST_OF_A_FILTER: usize = 32;

/// How many blocks one step takes.
#[derive(Clone, Copy)]
pub(super) struct StepLimits {
    pub(super) bytes: usize,
    /// A longer block counts only this much, because only a part of it is likely to be read.
    pub(super) bytes_per_block: usize,
    pub(super) blocks: usize,
}

/// Whose events are wanted.
pub(super) enum Followed {
    /// Its places have the position 0.
    Stream(Arc<Stream>),
    Tenant(Arc<StreamChanges>, Arc<Caller>),
}

impl Followed {
    /// REMOVED if a single stream has expired at this place. A tenant's streams are checked as they
    /// are searched.
    pub(super) fn check_retained(&self, from: Place) -> Result<(), Error> {
        match self {
            Followed::Stream(stream) => stream.check_retained(from.offset),
            Followed::Tenant(..) => Ok(()),
        }
    }

    fn includes(&self, stream: &Stream, filter: &EventFilter) -> bool {
        let identity = &stream.identity;
        match self {
            Followed::Stream(only) => only.identity.stream_id == identity.stream_id,
            Followed::Tenant(_, caller) => {
                !stream.is_internal()
                    && filter.passes_stream(&identity.name, identity.data_class)
                    && permissions::allows(caller.grants(), Action::Read, stream)
            }
        }
    }
}

/// One stream in a round.
struct StreamCursor {
    stream: Arc<Stream>,
    /// The offsets that were not searched yet; `None` before the first search.
    unsearched: Option<Range<u64>>,
    /// The offset after the events that were returned; `None` if it must be looked up.
    from_offset: Option<u64>,
    blocks: VecDeque<BlockLocation>,
    /// How many blocks the last search found, and how many the round had returned by then.
    last_search: (usize, usize),
}

impl StreamCursor {
    fn new((stream, from_offset): StreamOffset) -> StreamCursor {
        let blocks = VecDeque::new();
        StreamCursor { stream, unsearched: None, from_offset, blocks, last_search: (0, 0) }
    }

    fn within(stream: Arc<Stream>, offsets: Range<u64>) -> StreamCursor {
        let cursor = StreamCursor::new((stream, Some(offsets.start)));
        StreamCursor { unsearched: Some(offsets), ..cursor }
    }
}

#[derive(Default)]
struct Round {
    from: Place,
    upto: u64,
    /// Only a round with one stream can run backwards.
    backwards: bool,
    passed: Passed,
    cursors: Vec<StreamCursor>,
    /// The cursors whose next block is not known; until there are none, nor is the next of all.
    unknown: Vec<usize>,
    /// The others, by the position of their next block and their stream's id.
    order: BinaryHeap<Reverse<(u64, u64, usize)>>,
    density: DensitySample,
    /// The number of blocks that searches have found, and how many of them were returned.
    found: usize,
    returned: usize,
    /// While there is a scan, it has the streams, and there are no cursors.
    scan: Option<Box<LogScan>>,
}

/// The blocks from a place on.
pub(super) struct BlockMerge {
    followed: Followed,
    attributes: AttributeFilter,
    /// Where the next round begins.
    next_round: Place,
    /// The position up to which rounds have looked.
    looked_upto: Option<u64>,
    /// The position at which a read ends.
    pub(super) ends_at: Option<u64>,
    pub(super) skips_expired: bool,
    /// See [`Passed::ranges_at`].
    pub(super) spared_ranges: Option<u64>,
    /// Tells a subscription which new entries may match.
    pub(super) subscriber: Option<Subscriber>,
    pub(super) notices: Option<NoticeCursor>,
    round: Option<Round>,
}

impl BlockMerge {
    pub(super) fn new(
        followed: Followed,
        from: Place,
        filter: &EventFilter,
        ends_at: Option<u64>,
    ) -> BlockMerge {
        let attributes = AttributeFilter::new(&filter.types, &filter.subjects);
        BlockMerge {
            followed,
            attributes,
            next_round: from,
            looked_upto: None,
            ends_at,
            skips_expired: false,
            spared_ranges: None,
            subscriber: None,
            notices: None,
            round: None,
        }
    }

    /// The blocks that contain a range of one stream's offsets, newest first.
    pub(super) fn backwards(
        stream: Arc<Stream>,
        offsets: Range<u64>,
        filter: &EventFilter,
        upto: u64,
    ) -> BlockMerge {
        let from = Place::default();
        let merge = BlockMerge::new(Followed::Stream(stream.clone()), from, filter, Some(upto));
        let cursors = vec![StreamCursor::within(stream, offsets)];
        let round = Round { backwards: true, ..Round::new(from, upto, cursors) };
        BlockMerge { looked_upto: Some(upto), round: Some(round), ..merge }
    }

    /// The stream, if it follows only one.
    pub(super) fn stream(&self) -> Option<&Stream> {
        if let Followed::Stream(stream) = &self.followed { Some(stream) } else { None }
    }

    /// Whether it searches any PHI stream, whatever events that stream has.
    pub(super) fn includes_phi(&self, reads: &ReadPath, filter: &EventFilter) -> bool {
        let is_phi = |stream: &Stream| stream.identity.data_class == DataClass::Phi;
        let caller = match &self.followed {
            Followed::Stream(stream) => return is_phi(stream),
            Followed::Tenant(_, caller) => caller,
        };
        let catalogue = reads.applied.catalogue();
        let tenant = catalogue.tenant(caller.tenant_id());
        let Some(tenant) = tenant.filter(|tenant| tenant.first_phi_at.is_some()) else {
            return false;
        };
        let prefix = stream_names::fold(&filter.stream_prefix);
        let mut named = tenant.names_from(&prefix).take_while(|it| it.0.starts_with(&prefix));
        named.any(|(_, stream)| is_phi(stream) && self.followed.includes(stream, filter))
    }

    /// Whether it has given all blocks up to the applied position, or to the end of a read.
    pub(super) fn is_caught_up(&self, reads: &ReadPath) -> bool {
        let upto = self.ends_at.unwrap_or_else(|| reads.applied.position());
        let (None, Some(looked_upto)) = (&self.round, self.looked_upto) else { return false };
        // Entries without events do not move a place, or a reader's commits would feed themselves.
        looked_upto == upto
            || (matches!(&self.followed, Followed::Tenant(t, _) if t.last_position() <= looked_upto)
                && self.notices.as_ref().is_none_or(|notices| !notices.is_behind(reads)))
    }

    /// STREAM_NOT_FOUND once it has passed the deletion of its only stream, and so all notices.
    pub(super) fn check_exists(&self) -> Result<(), Error> {
        self.stream().map_or(Ok(()), |stream| stream.check_exists_at(self.looked_upto.unwrap_or(0)))
    }

    /// The first position whose blocks must wait for notices.
    fn barrier(&self) -> u64 {
        self.notices.as_ref().map_or(u64::MAX, |notices| notices.next.position)
    }

    /// If the round has returned all blocks before the next notices, returns their runs, and the
    /// place of the progress marker that ends them, if any.
    pub(super) fn due_notices(
        &mut self,
        reads: &ReadPath,
        filter: &EventFilter,
    ) -> Option<Result<(WrittenRuns, Option<Place>), Error>> {
        let (notices, round) = (self.notices.as_mut()?, self.round.as_mut()?);
        let position = notices.next.position;
        if position > round.upto || !round.has_reached(position) {
            return None;
        }
        let (followed, mut runs) = (&self.followed, WrittenRuns::default());
        let is_followed = |stream: &Stream| followed.includes(stream, filter);
        let prefix = match followed {
            Followed::Stream(stream) => &stream.identity.name,
            Followed::Tenant(..) => &filter.stream_prefix,
        };
        Some(notices.step(reads, round.upto, (prefix, &is_followed), &mut runs.bytes).map(
            |written| {
                let (Some(timestamp_ns), Followed::Tenant(..)) = (written, followed) else {
                    return (runs, None);
                };
                // The entry of a removal has no other events that a subscription could receive.
                let place = Place::before(position + 1);
                write_progress_at(&mut runs.bytes, place, timestamp_ns);
                if let Some(scan) = &mut round.scan {
                    scan.place = scan.place.max(place);
                }
                (runs, Some(place))
            },
        ))
    }

    /// The place after all that it has given, between two rounds.
    pub(super) fn place_between_rounds(&self) -> Option<Place> {
        self.round.is_none().then_some(self.next_round)
    }

    /// The place of an offset in a block.
    pub(super) fn place_of(&self, block: &MergedBlock, offset: u64) -> Place {
        let is_of_tenant = matches!(self.followed, Followed::Tenant(..));
        let position = if is_of_tenant { block.location.index } else { 0 };
        Place { position, stream_id: block.stream.identity.stream_id, offset }
    }

    /// Adds the next blocks, within `limits`. That may be none although it is not caught up.
    pub(super) fn step(
        &mut self,
        reads: &ReadPath,
        filter: &EventFilter,
        limits: StepLimits,
        found: &mut MergedBlocks,
    ) -> Result<(), Error> {
        let mut round = match self.round.take() {
            Some(round) => round,
            None => self.begin_round(reads, filter)?,
        };
        round.passed = Passed {
            all: self.skips_expired,
            erased: self.stream().is_none(),
            ranges_at: self.spared_ranges,
        };
        let barrier = self.barrier();
        let stepped = round.step(reads, &self.attributes, limits, barrier, &mut found.queue);
        let is_through = round.unknown.is_empty() && round.order.is_empty() && round.scan.is_none();
        if stepped.is_err() || !is_through || barrier <= round.upto {
            self.round = Some(round);
        }
        stepped
    }

    /// If the round is scanning the log, returns the next runs and the place after them.
    pub(super) fn scan(
        &mut self,
        reads: &ReadPath,
        writer: &mut RunWriter,
    ) -> Option<(WrittenRuns, Place)> {
        let barrier = self.barrier();
        let round = self.round.as_mut()?;
        let scan = round.scan.as_mut()?;
        let (runs, place) = (scan.step(reads, writer, barrier), scan.place);
        // Even after a complete scan, the indexes confirm that no stream has further blocks.
        if let Some(scan) = round.scan.take_if(|scan| scan.has_ended) {
            let density = DensitySample::after_scan(scan.streams.len());
            let cursors = scan.streams.into_iter().map(StreamCursor::new).collect();
            *round = Round { density, ..Round::new(place, round.upto, cursors) };
        }
        Some((runs, place))
    }

    fn begin_round(&mut self, reads: &ReadPath, filter: &EventFilter) -> Result<Round, Error> {
        // The position first: the streams are at least as new.
        let (first_match, upto) = match &self.subscriber {
            Some(subscriber) => subscriber.take_matches(&|| reads.applied.visible_and_applied()),
            None => (0, self.ends_at.unwrap_or_else(|| reads.applied.position())),
        };
        let (from, index) = (self.next_round, reads.loader.index());
        let round = match &self.followed {
            Followed::Stream(stream) => {
                let start = from.offset.max(stream.offset_at(index, Place::before(first_match))?);
                self.next_round.offset = stream.end_at(index, upto)?;
                let cursor = StreamCursor::within(stream.clone(), start..self.next_round.offset);
                Round::new(from, upto, vec![cursor])
            }
            Followed::Tenant(changes, caller) => {
                let from = from.max(Place::before(first_match));
                self.next_round = from.max(Place::before(upto + 1));
                let mut streams = changes.since(from.position, filter);
                streams.retain(|stream| permissions::allows(caller.grants(), Action::Read, stream));
                if !self.skips_expired
                    && from.position.max(1) <= changes.last_deleted.load(Ordering::SeqCst)
                {
                    StreamFinder::new(&reads.applied, &reads.loader, caller.tenant_id())
                        .within(&filter.stream_prefix)
                        .check_retained(from, &|stream| self.followed.includes(stream, filter))?;
                }
                Round::of_tenant(reads, (from, upto), streams, self.skips_expired)
            }
        };
        if let Some(notices) = &mut self.notices {
            notices.skip_to(reads, upto);
        }
        self.looked_upto = Some(upto);
        Ok(round)
    }
}

impl Round {
    fn new(from: Place, upto: u64, cursors: Vec<StreamCursor>) -> Round {
        let unknown = (0..cursors.len()).collect();
        Round { from, upto, cursors, unknown, ..Round::default() }
    }

    /// Many streams that are all read from their start begin with a scan, which needs no index.
    fn of_tenant(
        reads: &ReadPath,
        (from, upto): (Place, u64),
        streams: Vec<Arc<Stream>>,
        skips_expired: bool,
    ) -> Round {
        let oldest = streams.iter().map(|stream| stream.identity.created_at).min().unwrap_or(0);
        if streams.len() >= MANY_STREAMS
            && from.position <= oldest
            && (skips_expired || streams.iter().all(|stream| !stream.has_expiries()))
        {
            let streams = streams.into_iter().map(|stream| (stream, Some(0))).collect();
            let scan = LogScan::new(reads.loader.start_scan_before(oldest), (from, upto), streams);
            return Round { scan: Some(Box::new(scan)), ..Round::new(from, upto, Vec::new()) };
        }
        Round::new(from, upto, streams.into_iter().map(|s| StreamCursor::new((s, None))).collect())
    }

    /// Whether it has returned all blocks before a position.
    fn has_reached(&self, position: u64) -> bool {
        match &self.scan {
            Some(scan) => scan.next_position() >= position,
            None => self.unknown.is_empty() && self.order.peek().is_none_or(|b| b.0.0 >= position),
        }
    }

    fn step(
        &mut self,
        reads: &ReadPath,
        filter: &AttributeFilter,
        limits: StepLimits,
        barrier: u64,
        found: &mut VecDeque<MergedBlock>,
    ) -> Result<(), Error> {
        let (mut searches, mut bytes) = (0, 0);
        let may_scan = self.cursors.len() > 1;
        while searches < SEARCHES_PER_STEP && bytes < limits.bytes && found.len() < limits.blocks {
            let at = if let Some(&at) = self.unknown.last() {
                searches += if filter.allows_all() { 1 } else { COST_OF_A_FILTER };
                self.search(reads, filter, at)?;
                self.unknown.pop();
                let cursor = &mut self.cursors[at];
                cursor.last_search = (cursor.blocks.len(), self.returned);
                self.found += cursor.blocks.len();
                if !may_scan {
                    found.reserve(cursor.blocks.len());
                }
                at
            } else if !self.has_reached(barrier)
                && let Some(Reverse((.., at))) = self.order.pop()
            {
                let cursor = &mut self.cursors[at];
                let Some(location) = cursor.blocks.pop_front() else { continue };
                if may_scan && let Some(previous) = self.density.add(&location) {
                    self.start_scan(reads, filter, [previous, location]);
                    break;
                }
                bytes += location.len().min(limits.bytes_per_block);
                self.returned += 1;
                let from_offset = cursor.from_offset.unwrap_or(0);
                if !self.backwards {
                    cursor.from_offset = Some(location.end_offset());
                }
                if cursor.blocks.is_empty() {
                    cursor.blocks = VecDeque::new();
                }
                found.push_back(MergedBlock {
                    stream: cursor.stream.clone(),
                    location,
                    from_offset,
                    loaded_at: None,
                });
                at
            } else {
                break;
            };
            let cursor = &self.cursors[at];
            match cursor.blocks.front() {
                Some(next) => {
                    self.order.push(Reverse((next.index, cursor.stream.identity.stream_id, at)));
                }
                None if cursor.unsearched.as_ref().is_some_and(|rest| rest.is_empty()) => {}
                None => self.unknown.push(at),
            }
        }
        Ok(())
    }

    /// Hands the streams to a scan that starts at the entry of `next`.
    fn start_scan(
        &mut self,
        reads: &ReadPath,
        filter: &AttributeFilter,
        [previous, next]: [BlockLocation; 2],
    ) {
        let streams = self.cursors.drain(..).map(|StreamCursor { stream, from_offset, .. }| {
            // Searches leave out unmatched and expired blocks, but a scan meets them all.
            let exact = from_offset.filter(|at| filter.allows_all() && !stream.has_expired(*at));
            (stream, exact)
        });
        let (log, from) = (reads.loader.start_scan(&previous, &next), Place::before(next.index));
        let scan = LogScan::new(log, (from, self.upto), streams.collect());
        *self = Round { scan: Some(Box::new(scan)), ..Round::new(from, self.upto, Vec::new()) };
    }

    /// How many locations a stream may hold: in proportion to its share of the recent blocks, so
    /// that a busy stream among many quiet ones does not search again for every block.
    fn share_of(&self, at: usize) -> usize {
        let (count, returned_then) = self.cursors[at].last_search;
        let has_room = self.found - self.returned < MAX_EXTRA_LOCATIONS + self.cursors.len();
        let by_rate = HELD_LOCATIONS * count / (self.returned - returned_then).max(1);
        let earned = if has_room { by_rate.min(4 * count) } else { 0 };
        earned.max(HELD_LOCATIONS / self.cursors.len()).clamp(1, LOCATIONS_OF_ONE)
    }

    /// Looks for the next blocks of one stream.
    fn search(
        &mut self,
        reads: &ReadPath,
        filter: &AttributeFilter,
        at: usize,
    ) -> Result<(), Error> {
        let most = self.share_of(at);
        let (index, cursor) = (reads.loader.index(), &mut self.cursors[at]);
        let offsets = match cursor.unsearched.clone() {
            Some(offsets) => offsets,
            None => {
                let look_up = || cursor.stream.offset_at(index, self.from);
                let from = cursor.from_offset.map_or_else(look_up, Ok)?;
                *cursor.from_offset.insert(from)..cursor.stream.end_at(index, self.upto)?
            }
        };
        let wanted = offsets;
        let offsets = wanted.start.max(cursor.stream.first_offset())..wanted.end;
        if self.backwards {
            let cache = reads.cached_loader.cache.as_deref();
            let mut found =
                cursor.stream.candidates((index, cache), filter, offsets.clone(), true)?;
            // The next search reports the expired offsets, after the retained events.
            let mut end = found.rest.end.max(cursor.stream.first_offset()).min(wanted.end);
            if !self.passed.all && !wanted.is_empty() {
                let expired = cursor.stream.expired_ranges();
                cursor.stream.check_retained(wanted.end - 1)?;
                if let Some(last) = expired.and_then(|it| it.last_within(end..wanted.end)) {
                    end = last.end;
                    found.blocks.retain(|block| block.first_offset >= end);
                }
            }
            let rest = if offsets.is_empty() { 0..0 } else { wanted.start..end };
            (cursor.blocks, cursor.unsearched) = (found.blocks.into(), Some(rest));
            return Ok(());
        }
        let mut searched = if filter.allows_all() {
            let retained = cursor.stream.first_retained(offsets.clone());
            let walked =
                cursor.stream.walk(index, &mut None, retained.start, retained.end, |block| {
                    cursor.blocks.push_back(*block);
                    cursor.blocks.len() < most
                });
            match cursor.blocks.back() {
                // The blocks before a lost segment come first; the next search fails there.
                Some(last) => last.end_offset(),
                None => walked.map(|()| retained.end)?,
            }
        } else {
            let mut search = BlockSearch::new(filter, offsets.clone());
            search.step(&reads.cached_loader, &cursor.stream, |block| {
                cursor.blocks.push_back(*block);
                Ok((cursor.blocks.len() > most).then_some(()))
            })?;
            // One block too many shows where the next search must begin.
            let left_out = cursor.blocks.remove(most);
            left_out.map_or(search.rest.start, |block| block.first_offset)
        };
        // Compaction removes expired events from the index, so this check follows each search.
        let passed = wanted.start..searched.max(wanted.start + 1).min(wanted.end);
        if let Some(offset) = self.passed.first_missed(&cursor.stream, passed) {
            cursor.blocks.retain(|block| block.first_offset < offset);
            if offset == wanted.start {
                return Err(missed(reads, &cursor.stream, filter, wanted));
            }
            // The next search fails there, after the events before it.
            searched = offset;
        }
        cursor.unsearched = Some(searched..offsets.end);
        Ok(())
    }
}
