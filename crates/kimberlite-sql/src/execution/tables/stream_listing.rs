//! Lists the streams that a scan of `_events` has to open.
//!
//! Names or an index supply all of them at once if they are few. Otherwise they come from a
//! [`StreamWalk`], a step at a time, so that a scan pays only for those near its rows. Neither way
//! is known to be shorter, so the names are tried again whenever the walk has doubled its length.

use std::ops::Range;
use std::sync::Arc;

use foldhash::HashSet;
use kimberlite_wire::Error;

use super::block_reader::READ_COST;
use super::bounds::{EventTimeBounds, KeyBounds};
use super::name_conditions::{NameConditions, NameFinder};
use super::position_merge::{ListedStream, TieOrder};
use super::wanted::EventMatcher;
use crate::execution::running::QueryState;
use crate::execution::{
    FEW_STREAMS, PositionedTable, StreamAccess, StreamDirectory, StreamSpan, StreamWalk,
};

/// The cost of listing a stream and including it in a search.
pub(super) const LISTING_COST: u64 = 256;
/// What a set takes for an id, including its spare room.
const SEEN_BYTES: usize = 16;
/// The streams of one step.
const STEP_STREAMS: usize = 32;
/// With more steps, a scan does not belong on the caller's thread.
const MAX_SHORT_STEPS: usize = 4;

/// The conditions on `_events` other than those on type and subject.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct EventScope {
    pub(super) names: NameConditions,
    pub(super) keys: KeyBounds,
    pub(super) positions: Range<u64>,
    /// SQLite rechecks these.
    pub(super) times: EventTimeBounds,
    /// Set if the rows must be ordered by position.
    pub(super) order: Option<TieOrder>,
}

impl Default for EventScope {
    fn default() -> EventScope {
        let (names, times) = Default::default();
        EventScope { names, times, order: None, keys: KeyBounds::new(), positions: 0..u64::MAX }
    }
}

impl EventScope {
    /// The events of a stream that are within the bounds.
    pub(super) fn ids(&self, table: &dyn PositionedTable) -> Result<Range<u64>, Error> {
        let count_before = |position: u64| match position {
            0 => Ok(0),
            u64::MAX => Ok(table.count()),
            _ => table.count_at(position - 1),
        };
        let ids = self.keys.ids(table)?;
        let start = count_before(self.positions.start)?;
        let end = count_before(self.positions.end)?;
        Ok(ids.start.max(start)..ids.end.min(end))
    }
}

/// How far one scan has listed its streams.
#[derive(Default)]
pub(super) struct Listing {
    /// The positions at which the streams that are not listed yet can have events. It is empty once
    /// all are listed.
    pub(super) unlisted: Range<u64>,
    /// The positions of the scan.
    positions: Range<u64>,
    backwards: bool,
    walk: Option<Box<dyn StreamWalk>>,
    steps: usize,
    /// Forwards, ids ascend, so the streams below this id have been listed.
    next_id: u64,
    /// Backwards, these streams have been listed.
    seen: HashSet<u64>,
}

impl Listing {
    pub(super) fn new(positions: Range<u64>, backwards: bool) -> Listing {
        Listing { unlisted: positions.clone(), positions, backwards, ..Listing::default() }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.unlisted.is_empty()
    }

    /// The memory that it holds.
    pub(super) fn bytes(&self) -> usize {
        self.seen.len() * SEEN_BYTES
    }

    /// Adds a stream to a list, unless it has been listed or has no event at the scan's positions.
    fn add(&mut self, span: &StreamSpan<'_>, scope: &EventScope, list: &mut Vec<ListedStream>) {
        let stream_id = span.stream_id;
        let start = span.positions.start.max(self.positions.start);
        let positions = start..span.positions.end.min(self.positions.end);
        if positions.is_empty() || stream_id < self.next_id || self.seen.contains(&stream_id) {
            return;
        }
        if self.backwards {
            self.seen.insert(stream_id);
        } else {
            self.next_id = stream_id + 1;
        }
        let name = if scope.order == Some(TieOrder::Name) { span.name } else { "" };
        list.push(ListedStream { stream_id, name: name.to_string(), positions });
    }
}

/// Finds the streams for the scans of one cursor.
pub(super) struct StreamLister {
    state: Arc<QueryState>,
    pub(super) directory: Arc<dyn StreamDirectory>,
    finder: NameFinder,
    /// The cost of all that it has found.
    pub(super) cost: u64,
}

impl StreamLister {
    pub(super) fn new(state: Arc<QueryState>, directory: Arc<dyn StreamDirectory>) -> StreamLister {
        StreamLister { state, directory, finder: NameFinder::new(StreamAccess::Read), cost: 0 }
    }

    /// The memory that it holds.
    pub(super) fn bytes(&self) -> usize {
        self.finder.bytes()
    }

    /// The next streams that may have a matching event, possibly none. Unless the scan goes
    /// backwards, their ids ascend.
    pub(super) fn next_streams(
        &mut self,
        listing: &mut Listing,
        scope: &EventScope,
        matcher: Option<&EventMatcher>,
        may_continue: &dyn Fn() -> bool,
    ) -> Result<Vec<ListedStream>, Error> {
        debug_assert!(!listing.is_complete());
        listing.steps += 1;
        if matcher.is_some() || listing.steps > MAX_SHORT_STEPS {
            self.state.begin_long_work()?;
        }
        let all = match matcher {
            Some(matcher) => Some(self.search(&scope.names, matcher, may_continue)?),
            None if listing.steps.is_power_of_two() => {
                self.finder.find(&self.state, &scope.names, listing.steps * STEP_STREAMS)?
            }
            None => None,
        };
        let mut list = Vec::new();
        match all {
            Some(ids) => {
                self.directory.visit_spans(&ids, &mut |span| listing.add(&span, scope, &mut list));
                *listing = Listing::default();
            }
            None => self.walk(listing, scope, &mut list)?,
        }
        self.cost += LISTING_COST * list.len() as u64;
        Ok(list)
    }

    fn walk(
        &self,
        listing: &mut Listing,
        scope: &EventScope,
        list: &mut Vec<ListedStream>,
    ) -> Result<(), Error> {
        let mut walk = match listing.walk.take() {
            Some(walk) => walk,
            None => {
                listing.positions = self.positions_of(scope)?;
                if listing.positions.is_empty() {
                    *listing = Listing::default();
                    return Ok(());
                }
                // The first step lists all streams that have changed since the walk's start.
                let Range { start, end } = listing.positions;
                if !self.directory.has_few_changes_from(if listing.backwards { end } else { start })
                {
                    self.state.begin_long_work()?;
                }
                self.directory.walk(start..end, listing.backwards)?
            }
        };
        let unlisted = walk.visit_next(STEP_STREAMS, &mut |span| {
            if scope.names.may_match(span.name) {
                listing.add(&span, scope, list);
            }
        })?;
        listing.unlisted = unlisted;
        listing.walk = Some(walk);
        Ok(())
    }

    /// The positions that the conditions allow. Commit times ascend with them.
    fn positions_of(&self, scope: &EventScope) -> Result<Range<u64>, Error> {
        let times = scope.keys.timestamps_ns();
        let start = self.directory.first_position_from(times.start)?;
        let end = match times.end {
            u64::MAX => u64::MAX,
            end_ns => self.directory.first_position_from(end_ns)?,
        };
        Ok(start.max(scope.positions.start)..end.min(scope.positions.end))
    }

    /// The ascending ids of all streams that may have a matching event.
    fn search(
        &mut self,
        names: &NameConditions,
        matcher: &EventMatcher,
        may_continue: &dyn Fn() -> bool,
    ) -> Result<Vec<u64>, Error> {
        // An index can name the streams only if it includes all that the names allow.
        let mut of_fields =
            matcher.field.iter().flat_map(|field| &field.indexes).filter_map(|(index, filter)| {
                names.implies_prefix(index.prefix()?).then_some(filter)
            });
        let filter = Some(&matcher.filter).filter(|it| !it.allows_all());
        let of_any_name = filter.filter(|_| *names == NameConditions::default());
        let found = of_fields
            .next()
            .and_then(|it| self.directory.streams_with(it, may_continue))
            .or_else(|| self.directory.streams_with(of_any_name?, may_continue));
        if let Some(ids) = found {
            self.cost += READ_COST;
            return Ok(ids);
        }
        let ids = self.all_named(names)?;
        let filter = filter.filter(|_| ids.len() > FEW_STREAMS);
        let Some(fewer) = filter.and_then(|it| self.directory.candidates(&ids, it, may_continue))
        else {
            return Ok(ids);
        };
        self.cost += LISTING_COST * ids.len().saturating_sub(fewer.len()) as u64;
        Ok(fewer)
    }

    /// The ascending ids of all streams that may fulfil conditions on their names.
    pub(super) fn all_named(&mut self, names: &NameConditions) -> Result<Vec<u64>, Error> {
        self.state.begin_long_work()?;
        if *names == NameConditions::default() {
            return self.directory.stream_ids();
        }
        Ok(self.finder.find(&self.state, names, usize::MAX)?.unwrap_or_default())
    }
}
