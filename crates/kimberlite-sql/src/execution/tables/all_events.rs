//! The table `_events`: the events of all of a tenant's streams except `_audit`.
//!
//! A plan is a string: its groups if it has any, the columns that the statement uses, then
//! `column:operator` for each operand, in SQLite's numbers. The plan's number has the flags of its
//! order.

use std::cmp::Ordering;
use std::ffi::{CStr, c_int};
use std::sync::Arc;

use kimberlite_wire::Error;
use rusqlite::ffi;

use super::all_events_scan::{AllEventsScan, COLUMN_POSITION, COLUMN_STREAM, FIRST_EVENT_COLUMN};
use super::bounds::{Comparison, KeyColumn, narrow_range};
use super::columns::{
    COLUMN_EVENT_ID, COLUMN_ID, COLUMN_SUBJECT, COLUMN_TIME, COLUMN_TIME_NS, COLUMN_TIMESTAMP,
    COLUMN_TIMESTAMP_NS, COLUMN_TYPE, extra_paths,
};
use super::field_probe::{FIELD_WORD, FieldProbe, is_seek};
use super::grouped_scan::{GroupPlan, GroupedScan};
use super::join_scan::{JoinScan, ScanRequest};
use super::name_conditions::wildcards_of;
use super::operands::Operands;
use super::position_merge::TieOrder;
use super::scan_plan::{comparison_of, key_of};
use super::stream_listing::EventScope;
use super::virtual_table::{ColumnOutput, PlanRequest, TableCursor, VirtualTable};
use super::wanted::WantedValues;
use crate::execution::running::QueryState;

const SCHEMA: &CStr = c"CREATE TABLE x(stream TEXT, position INTEGER, \
    id INTEGER, timestamp INTEGER, data BLOB, timestamp_ns INTEGER HIDDEN, text TEXT HIDDEN, \
    kimberlite_0 HIDDEN, kimberlite_1 HIDDEN, kimberlite_2 HIDDEN, kimberlite_3 HIDDEN, \
    kimberlite_4 HIDDEN, kimberlite_5 HIDDEN, kimberlite_6 HIDDEN, kimberlite_7 HIDDEN, \
    kimberlite$type TEXT, kimberlite$subject TEXT, kimberlite$event_id TEXT, \
    kimberlite$time INTEGER, kimberlite$time_ns INTEGER HIDDEN, kimberlite$metadata TEXT, \
    kimberlite$written_by TEXT, kimberlite$acting_for TEXT, kimberlite$purpose TEXT)";

/// Counting would visit every stream, so plans assume a large tenant.
pub(crate) const ASSUMED_EVENTS: f64 = 1e7;
pub(super) const ASSUMED_STREAMS: f64 = 1e4;

const BY_POSITION: c_int = 1;
const THEN_BY_NAME: c_int = 2;
const DESCENDING: c_int = 4;

/// The flags of a merge that returns the requested order. Sorting is faster if the statement needs
/// all rows.
fn merged_order(request: &PlanRequest<'_>) -> Option<c_int> {
    let terms = request.order();
    let (first, descends) = *terms.first()?;
    let is_limit = |operator| c_int::from(operator) == ffi::SQLITE_INDEX_CONSTRAINT_LIMIT;
    let has_limit = request.conditions().iter().any(|(_, operator, _)| is_limit(*operator));
    // SQLite asks for this order to compute `max`, and then stops at the first row.
    let may_be_max = descends && (0..63).contains(&first) && request.used() == 1 << first;
    if !has_limit && !may_be_max {
        return None;
    }
    // Commit times ascend with positions.
    let times = [COLUMN_TIMESTAMP, COLUMN_TIMESTAMP_NS].map(|column| FIRST_EVENT_COLUMN + column);
    let is_time = |term: &&(c_int, bool)| times.contains(&term.0) && term.1 == descends;
    let after_times = &terms[terms.iter().take_while(is_time).count()..];
    let merged = [COLUMN_POSITION, COLUMN_STREAM, FIRST_EVENT_COLUMN + COLUMN_ID];
    let ties = if after_times.len() > 1 { THEN_BY_NAME } else { 0 };
    let flags = BY_POSITION | ties | if descends { DESCENDING } else { 0 };
    merged.map(|column| (column, descends)).starts_with(after_times).then_some(flags)
}

/// A condition that narrows a scan.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Condition {
    Key(KeyColumn, Comparison),
    Position(Comparison),
    /// The event time, in a unit of so many nanoseconds.
    Time(i128, Comparison),
    Name,
    /// Excludes the names on one side of the operand.
    NameBound(Ordering),
    /// A pattern with these wildcards.
    NamePattern(&'static [char]),
    Type,
    Subject,
    EventId,
    Field,
}

impl Condition {
    fn new(column: c_int, operator: u8) -> Option<Condition> {
        use Comparison::{Above, AtLeast, AtMost, Below, Equal};
        let comparison = comparison_of(operator);
        Some(match column {
            _ if is_seek(operator) => Condition::Field,
            COLUMN_STREAM => match comparison {
                Some(Equal) => Condition::Name,
                Some(Above | AtLeast) => Condition::NameBound(Ordering::Less),
                Some(Below | AtMost) => Condition::NameBound(Ordering::Greater),
                None => Condition::NamePattern(wildcards_of(operator)?),
            },
            COLUMN_POSITION => Condition::Position(comparison?),
            // The row id is not the offset here.
            ..0 => return None,
            _ => match (column - FIRST_EVENT_COLUMN, comparison?) {
                (COLUMN_TYPE, Equal) => Condition::Type,
                (COLUMN_SUBJECT, Equal) => Condition::Subject,
                (COLUMN_EVENT_ID, Equal) => Condition::EventId,
                (COLUMN_TIME, comparison) => Condition::Time(1_000_000_000, comparison),
                (COLUMN_TIME_NS, comparison) => Condition::Time(1, comparison),
                (column, comparison) => Condition::Key(key_of(column)?, comparison),
            },
        })
    }

    /// The estimated factors by which it reduces the streams to visit and the events to read.
    fn selectivity(self) -> (f64, f64) {
        match self {
            Condition::Name => (ASSUMED_STREAMS, ASSUMED_STREAMS),
            Condition::NamePattern(_) => (16.0, 16.0),
            Condition::Subject | Condition::Field => (16.0, 1e5),
            // Not every scan can use it, so it must not change the order of joins.
            Condition::EventId => (1.0, 1.0),
            // A type may be in every block.
            Condition::Type => (1.0, 1.5),
            // The index is coarse, and times may be in any order.
            Condition::Time(..) => (1.0, 2.0),
            Condition::Key(_, Comparison::Equal) | Condition::Position(Comparison::Equal) => {
                (1.0, 1e3)
            }
            Condition::Key(..) | Condition::Position(_) | Condition::NameBound(_) => (1.0, 4.0),
        }
    }
}

/// The virtual table `_events`.
pub struct AllEventsTable {
    state: Arc<QueryState>,
}

impl AllEventsTable {
    pub(crate) fn new(state: Arc<QueryState>) -> AllEventsTable {
        AllEventsTable { state }
    }
}

impl VirtualTable for AllEventsTable {
    type Cursor = AllEventsCursor;

    fn schema() -> &'static CStr {
        SCHEMA
    }

    fn extra_columns(&self) -> String {
        extra_paths(self.state.paths().len())
    }

    fn state(&self) -> &QueryState {
        &self.state
    }

    fn plan(&self, request: &mut PlanRequest<'_>) {
        let (conditions, may_search) = (request.conditions(), self.state.may_search());
        let is_named = conditions.iter().any(|&(column, operator, usable)| {
            usable && Condition::new(column, operator) == Some(Condition::Name)
        });
        let (mut text, mut taken) = (request.used().to_string(), Vec::new());
        let (mut streams, mut rows) = (ASSUMED_STREAMS, ASSUMED_EVENTS);
        for (index, (column, operator, usable)) in conditions.into_iter().enumerate() {
            let condition = Condition::new(column, operator).filter(|_| usable);
            let Some(condition) = condition else { continue };
            let operand = taken.len() as c_int;
            let is_taken = match condition {
                // SQLite would restart the scan of all streams for each value of a list.
                Condition::Key(KeyColumn::Id, Comparison::Equal)
                | Condition::Position(Comparison::Equal)
                    if !may_search || (!is_named && request.is_list(index)) =>
                {
                    false
                }
                Condition::Time(_, Comparison::Equal) if !may_search || request.is_list(index) => {
                    false
                }
                Condition::Key(..) | Condition::Position(_) => {
                    request.consume(index, operand);
                    true
                }
                Condition::Field if taken.contains(&condition) => false,
                Condition::Field => {
                    request.consume(index, operand);
                    true
                }
                Condition::Name | Condition::Type | Condition::Subject if !may_search => false,
                Condition::EventId if !may_search || !is_named || !request.is_binary(index) => {
                    false
                }
                Condition::Subject => {
                    taken.iter().filter(|it| **it == condition).count() < 2
                        && request.observe(index, operand)
                }
                _ => !taken.contains(&condition) && request.observe(index, operand),
            };
            if is_taken {
                let is_repeat = condition == Condition::Subject && taken.contains(&condition);
                taken.push(condition);
                text += &format!(" {column}:{operator}");
                let (fewer_streams, fewer_rows) =
                    if is_repeat { (1.0, 1.0) } else { condition.selectivity() };
                (streams, rows) = (streams / fewer_streams, rows / fewer_rows);
            }
        }
        if taken.contains(&Condition::Field) {
            text += FIELD_WORD;
        }
        let groups = GroupPlan::for_hint(request, |further| further.is_empty());
        request.set_plan_text(&(groups.map(GroupPlan::prefix).unwrap_or_default() + &text));
        // A subject has few events, and a hash join on it would not keep their order.
        let is_few = taken.iter().any(|it| matches!(it, Condition::Subject | Condition::Field));
        let order = merged_order(request).filter(|_| !is_few);
        if order.is_some() {
            request.consume_order();
        }
        request.respond(
            order.unwrap_or(0),
            rows.ceil() as u64,
            20.0 * streams.ceil() + rows,
            false,
        );
    }

    fn open(&self) -> AllEventsCursor {
        let scan = AllEventsScan::new(Arc::clone(&self.state));
        AllEventsCursor(GroupedScan::new(JoinScan::new(scan, Arc::clone(&self.state), true)))
    }
}

fn parse_plan(text: &str) -> Option<(u64, Vec<Condition>)> {
    let condition = |part: &str| {
        let (column, operator) = part.split_once(':')?;
        Condition::new(column.parse().ok()?, operator.parse().ok()?)
    };
    let mut parts = text.strip_suffix(FIELD_WORD).unwrap_or(text).split(' ');
    Some((parts.next()?.parse().ok()?, parts.map(condition).collect::<Option<_>>()?))
}

/// A scan of `_events`.
pub struct AllEventsCursor(GroupedScan<AllEventsScan>);

impl TableCursor for AllEventsCursor {
    fn state(&self) -> &QueryState {
        &self.0.scan.state
    }

    fn filter(
        &mut self,
        order: i32,
        operands: &Operands<'_>,
        may_continue: &dyn Fn() -> bool,
    ) -> Result<(), Error> {
        let (groups, text) = GroupPlan::split(operands.plan_text().unwrap_or_default());
        let (columns, conditions) =
            parse_plan(text).ok_or_else(|| self.state().memory_exceeded())?;
        let (mut scope, mut searched, mut field) = (EventScope::default(), [None; 2], None);
        let (mut other_subject, mut event_ids) = (None, None);
        for (number, condition) in conditions.into_iter().enumerate() {
            let (key, string) = (|| operands.key(number), || operands.short_string(number));
            match condition {
                Condition::Key(column, comparison) => {
                    scope.keys.try_narrow(column, comparison, key())?;
                }
                Condition::Position(comparison) => {
                    scope.positions = narrow_range(scope.positions, comparison, key());
                }
                Condition::Time(unit, comparison) => scope.times.narrow(unit, comparison, key()),
                Condition::Name => scope.names.listed = operands.texts(number),
                Condition::NameBound(side) => scope.names.bounds.extend(string().zip(Some(side))),
                Condition::NamePattern(wildcards) => {
                    scope.names.add_pattern(&string().unwrap_or_default(), wildcards);
                }
                Condition::Type => searched[0] = Some(number),
                Condition::Subject => other_subject = searched[1].replace(number),
                Condition::EventId => event_ids = operands.texts(number),
                Condition::Field => field = FieldProbe::new(self.state(), operands, number),
            }
        }
        let (wanted, columns) =
            (WantedValues::new(operands, searched, scope.times, field), Some(columns));
        let wanted = wanted.and_then(|wanted| wanted.and_subject(operands, other_subject));
        let is_one_stream = scope.names.listed.as_ref().is_some_and(|names| names.len() == 1);
        let wanted = wanted.map(|it| it.and_event_ids(event_ids.filter(|_| is_one_stream)));
        let ties = if order & THEN_BY_NAME == 0 { TieOrder::Creation } else { TieOrder::Name };
        scope.order = (order & BY_POSITION != 0).then_some(ties);
        let backwards = order & DESCENDING != 0;
        self.0.start(ScanRequest { scope, wanted, backwards, columns }, groups, may_continue)
    }

    fn advance(&mut self) {
        self.0.advance();
    }

    fn is_at_end(&self) -> bool {
        self.0.is_at_end()
    }

    fn find_more(&mut self, may_continue: &dyn Fn() -> bool) -> Result<(), Error> {
        self.0.find_more(may_continue)
    }

    fn id(&self) -> i64 {
        self.0.id()
    }

    fn column(&mut self, column: c_int, output: ColumnOutput<'_>) -> Result<(), Error> {
        self.0.column(column, output)
    }
}
