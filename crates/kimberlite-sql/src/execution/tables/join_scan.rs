//! Turns repeated lookups by subject into a hash join.
//!
//! SQLite joins by restarting the inner table's scan for each outer row, and does not say how often
//! it will. The first probes therefore use the index. Once they have cost as much as a full scan,
//! the columns that the statement uses are copied into a [`JoinTable`]. If the table cannot be
//! built, or proves slower than the index, probes use the index again. Both return the same rows
//! in the same order.

use std::ffi::c_int;
use std::ops::Range;
use std::sync::Arc;

use kimberlite_log::AttributeFilter;
use kimberlite_wire::{Error, ErrorCode};

use super::attribute_scan::check;
use super::block_reader::ReadEffort;
use super::cell::Cell;
use super::columns::{COLUMN_SUBJECT, COLUMN_TYPE};
use super::join_table::JoinTable;
use super::scan_audit::ScanAudit;
use super::virtual_table::ColumnOutput;
use super::wanted::{EventMatcher, WantedValues};
use crate::execution::EventTable;
use crate::execution::running::{Crowded, JoinFeedback, QueryState, ScanKey};

/// The names of tables, each with the offsets that a scan can reach.
pub(super) type Extents = Vec<(Arc<str>, Range<u64>)>;

/// Fewer probes than this may just be the branches of an OR.
const MIN_PROBES: u64 = 4;
/// Copying a row costs at least as much as reading this many bytes.
const MIN_ROW_COST: u64 = 256;
const ROWS_BETWEEN_CHECKS: u64 = 256;

/// A restartable scan of events.
pub(super) trait RowSource {
    /// The conditions other than those on type and subject.
    type Scope: Clone + PartialEq;
    const SUBJECT_COLUMN: c_int;
    /// The columns that [`RowSource::accepts`] reads, a bit for each.
    const SCOPE_COLUMNS: u64;

    /// Goes to the first row.
    fn start(
        &mut self,
        scope: &Self::Scope,
        matcher: Option<Arc<EventMatcher>>,
        backwards: bool,
        may_continue: &dyn Fn() -> bool,
    ) -> Result<(), Error>;

    /// These four correspond to the methods of a `TableCursor`.
    fn advance(&mut self);
    fn is_at_end(&self) -> bool;
    fn find_more(&mut self, may_continue: &dyn Fn() -> bool) -> Result<(), Error>;
    fn id(&self) -> i64;

    fn cell(&mut self, column: c_int) -> Result<Cell<'_>, Error>;

    /// The name of the table, and the offsets that a scan of a scope can reach.
    fn extent(&self, scope: &Self::Scope) -> (&str, Range<u64>);

    /// The same for each PHI stream. No index of attributes may narrow the result.
    fn extents(&mut self, scope: &Self::Scope) -> Result<Extents, Error> {
        let (table, offsets) = self.extent(scope);
        Ok(vec![(table.into(), offsets)])
    }

    /// The current row's stream and offset. After the last row of a run, the offset is one further.
    fn place(&self) -> Option<(&dyn EventTable, u64)>;

    /// A scope that contains both. Widening it repeatedly changes it only a few times.
    fn widen(&self, a: &Self::Scope, b: &Self::Scope) -> Self::Scope;

    /// Whether the table's current row fulfils the conditions that SQLite does not recheck.
    fn accepts(&self, scope: &Self::Scope, table: &JoinTable) -> Result<bool, Error>;

    fn estimate_rows(&mut self, scope: &Self::Scope) -> Result<u64, Error>;

    /// About what [`RowSource::estimate_rows`] costs, in the unit of [`ReadEffort`].
    fn cost_of_estimate(&self, _scope: &Self::Scope) -> u64 {
        0
    }

    /// Makes errors name the event with this row id, or none.
    fn note_current(&self, id: i64);

    fn effort(&self) -> ReadEffort;

    /// Drops buffers that a failed read may have left incomplete.
    fn reset(&mut self);
}

/// What SQLite requests of a scan.
pub(super) struct ScanRequest<Scope> {
    pub(super) scope: Scope,
    /// `None` if no event can match.
    pub(super) wanted: Option<WantedValues>,
    pub(super) backwards: bool,
    /// The columns that the statement uses, a bit for each, if the scan may be part of a join.
    pub(super) columns: Option<u64>,
}

/// The probes so far, and the table that they have led to.
struct Join<Scope> {
    /// Contains the scopes of all probes.
    scope: Scope,
    backwards: bool,
    rows: Option<u64>,
    cost_before: u64,
    index_probes: u64,
    index_cost: u64,
    table_probes: u64,
    table: Option<JoinTable>,
}

/// Where the current rows come from.
enum Mode<Scope> {
    Source,
    Table { scope: Scope, has_row: bool },
    Empty,
}

pub(super) struct JoinScan<S: RowSource> {
    pub(super) source: S,
    pub(super) state: Arc<QueryState>,
    mode: Mode<S::Scope>,
    join: Option<Join<S::Scope>>,
    is_abandoned: bool,
    /// Set if the rows may include PHI.
    audit: Option<ScanAudit>,
    /// The scope and types of the last scan that the footprint covers for all subjects.
    covered: Option<(S::Scope, Vec<String>)>,
    backwards: bool,
    /// Whether the audit must see each row, and whether it has yet to see the current one.
    checks_rows: bool,
    is_unchecked: bool,
    /// Whether SQLite has rows of a run whose end the audit does not know.
    is_in_run: bool,
    /// How often it has been started, how many rows that has returned, and the table's size when
    /// it was last estimated.
    probes: u64,
    returned: u64,
    size: u64,
}

impl<S: RowSource> JoinScan<S> {
    pub(super) fn new(source: S, state: Arc<QueryState>, may_have_phi: bool) -> JoinScan<S> {
        JoinScan {
            audit: state.footprint().filter(|_| may_have_phi).map(ScanAudit::new),
            covered: None,
            source,
            state,
            mode: Mode::Empty,
            join: None,
            is_abandoned: false,
            backwards: false,
            checks_rows: false,
            is_unchecked: false,
            is_in_run: false,
            probes: 0,
            returned: 0,
            size: 0,
        }
    }

    pub(super) fn start(
        &mut self,
        request: ScanRequest<S::Scope>,
        may_continue: &dyn Fn() -> bool,
    ) -> Result<(), Error> {
        self.end_audit();
        (self.mode, self.backwards, self.is_unchecked) = (Mode::Empty, request.backwards, false);
        let Some(wanted) = &request.wanted else { return Ok(()) };
        self.audit_scan(&request.scope, wanted)?;
        // A declaration reads only to list the stored spellings of its subjects.
        if self.audit.as_ref().is_some_and(|audit| audit.is_declaring && !audit.is_inexact()) {
            return Ok(());
        }
        self.checks_rows = self.audit.as_ref().is_some_and(ScanAudit::checks_rows);
        // A lookup would read, and therefore audit, subjects that the query does not need.
        if self.audit.is_none() && wanted.subjects.len() + wanted.types.len() > 0 {
            self.count_probe(&request.scope)?;
        }
        if let [subject] = &wanted.subjects[..]
            && let Some(table) = self.table_for(&request, may_continue)?
        {
            table.probe(AttributeFilter::hash_subject(subject));
            self.mode = Mode::Table { scope: request.scope, has_row: false };
            return self.find_more(may_continue);
        }
        self.mode = Mode::Source;
        // The audit of a positional scan has the offsets that it reaches, which would be findings.
        let is_positional =
            self.audit.as_ref().is_some_and(|it| it.footprint.statement.is_positional);
        let matcher = wanted.matcher(!is_positional || !wanted.subjects.is_empty()).map(Arc::new);
        self.source.start(&request.scope, matcher, request.backwards, may_continue)?;
        self.find_admitted_row(may_continue)
    }

    /// Stops the run if probes match so many rows that a lookup with more keys would be better.
    fn count_probe(&mut self, scope: &S::Scope) -> Result<(), Error> {
        self.probes += 1;
        let is_excessive = |size| JoinFeedback::is_excessive(self.returned, self.probes, size);
        if !is_excessive(self.size) || !self.state.feedback().has_avoidable_index {
            return Ok(());
        }
        self.size = self.source.estimate_rows(scope)?;
        if !is_excessive(self.size) {
            return Ok(());
        }
        self.returned = 0;
        let table = self.source.extent(scope).0.to_ascii_lowercase();
        self.state.feedback().report(Crowded::Table(table))
    }

    /// Adds a scan to the footprint. The audit ends once that has the whole table.
    fn audit_scan(&mut self, scope: &S::Scope, wanted: &WantedValues) -> Result<(), Error> {
        let Some(audit) = &mut self.audit else { return Ok(()) };
        let (table, offsets) = self.source.extent(scope);
        let (key, footprint) = (audit.begin((table, offsets.clone()), wanted), &audit.footprint);
        let may_end = !audit.is_declaring && !footprint.statement.is_positional;
        if may_end && footprint.has_whole(key.table.clone()) {
            self.audit = None;
            return Ok(());
        }
        let is_covered =
            |it: &Vec<u8>| footprint.covers(&key, str::from_utf8(it).ok(), offsets.clone());
        if !wanted.subjects.is_empty()
            && (audit.is_declaring || wanted.subjects.iter().all(is_covered))
        {
            footprint.add_subjects(&key, &wanted.subjects);
            return Ok(());
        }
        let searched = (scope.clone(), key.types);
        if self.covered.as_ref() != Some(&searched) {
            for (table, offsets) in self.source.extents(scope)? {
                footprint.add(&ScanKey::by_offset(table, searched.1.clone()), None, offsets);
            }
            self.covered = Some(searched);
        }
        audit.allow_spellings();
        Ok(())
    }

    /// Continues to the first row from here that the audit admits, and notes it.
    fn find_admitted_row(&mut self, may_continue: &dyn Fn() -> bool) -> Result<(), Error> {
        let mut withheld = 0;
        while !self.has_no_row() {
            if self.admits_row()? {
                self.is_in_run = self.audit.is_some() && !self.checks_rows;
                return Ok(());
            }
            withheld += 1;
            let is_due = withheld % ROWS_BETWEEN_CHECKS == 0;
            check(!is_due || (may_continue() && !self.state.is_short()))?;
            self.step();
            if self.has_no_row() {
                self.find_row(may_continue)?;
            }
        }
        self.end_audit();
        Ok(())
    }

    fn admits_row(&mut self) -> Result<bool, Error> {
        let Some(audit) = &mut self.audit else { return Ok(true) };
        let (source, table) = (&mut self.source, copied_rows(&self.mode, &self.join));
        let first = S::SUBJECT_COLUMN - COLUMN_SUBJECT;
        if audit.checks_types() && !audit.admits_type(cell(source, table, first + COLUMN_TYPE)?) {
            return Ok(false);
        }
        if audit.checks_subjects() {
            return Ok(audit.admits_subject(cell(source, table, S::SUBJECT_COLUMN)?));
        }
        source.place().into_iter().for_each(|(table, offset)| audit.pass(table, offset));
        Ok(true)
    }

    /// Tells the audit the last row that SQLite got of a run.
    fn end_run(&mut self) {
        if std::mem::take(&mut self.is_in_run)
            && let (Some(audit), Some((table, offset))) = (&mut self.audit, self.source.place())
        {
            let step_back = if self.backwards { 1 } else { -1 };
            let last = offset.wrapping_add_signed(step_back * i64::from(self.source.is_at_end()));
            audit.pass(table, last);
        }
    }

    fn end_audit(&mut self) {
        self.end_run();
        self.audit.iter_mut().for_each(ScanAudit::end);
    }

    /// Counts a probe, and returns the table if it should serve the probe.
    fn table_for(
        &mut self,
        request: &ScanRequest<S::Scope>,
        may_continue: &dyn Fn() -> bool,
    ) -> Result<Option<&mut JoinTable>, Error> {
        let may_join = !self.is_abandoned && !self.state.is_short();
        let Some(columns) = request.columns.filter(|_| may_join) else { return Ok(None) };
        let (effort, source) = (self.source.effort(), &mut self.source);
        let new = |scope| Join::new(scope, request.backwards, effort.cost);
        let join = self.join.get_or_insert_with(|| new(request.scope.clone()));
        if join.scope != request.scope || join.backwards != request.backwards {
            let scope = source.widen(&join.scope, &request.scope);
            if scope != join.scope || join.backwards != request.backwards {
                *join = new(scope);
            }
        }
        if let Some(table) = &join.table {
            join.table_probes += 1;
            let probes = join.index_probes + join.table_probes;
            // The index also uses the other conditions, which can be the more selective ones.
            self.is_abandoned = table.cost / probes > 2 * join.index_cost / join.index_probes;
            join.table.take_if(|_| self.is_abandoned);
        } else if join.is_worth_copying(source)? {
            let table = JoinTable::new(&self.state, columns | S::SCOPE_COLUMNS);
            join.table = match join.fill(table, source, may_continue) {
                // The probes may never need the corrupt block.
                Err(error) if error.code == ErrorCode::Corruption => None,
                filled => filled?,
            };
            source.reset();
            self.is_abandoned = join.table.is_none();
        }
        Ok(join.table.as_mut())
    }

    fn table(&self) -> Option<&JoinTable> {
        copied_rows(&self.mode, &self.join)
    }

    #[inline]
    pub(super) fn advance(&mut self) {
        self.step();
        self.returned += 1;
        self.is_unchecked = self.checks_rows;
    }

    #[inline]
    fn step(&mut self) {
        match &mut self.mode {
            Mode::Source => self.source.advance(),
            Mode::Table { has_row, .. } => *has_row = false,
            Mode::Empty => {}
        }
    }

    #[inline]
    pub(super) fn is_at_end(&self) -> bool {
        self.is_unchecked || self.has_no_row()
    }

    #[inline]
    fn has_no_row(&self) -> bool {
        match self.mode {
            Mode::Source => self.source.is_at_end(),
            Mode::Table { has_row, .. } => !has_row,
            Mode::Empty => true,
        }
    }

    pub(super) fn find_more(&mut self, may_continue: &dyn Fn() -> bool) -> Result<(), Error> {
        self.end_run();
        self.is_unchecked = false;
        if self.has_no_row() {
            self.find_row(may_continue)?;
        }
        self.find_admitted_row(may_continue)
    }

    fn find_row(&mut self, may_continue: &dyn Fn() -> bool) -> Result<(), Error> {
        let table = self.join.as_mut().and_then(|join| join.table.as_mut());
        let (Mode::Table { scope, has_row }, Some(table)) = (&mut self.mode, table) else {
            return self.source.find_more(may_continue);
        };
        let mut skipped = 0;
        while table.next_row()? {
            if self.source.accepts(scope, table)? {
                *has_row = true;
                return Ok(());
            }
            skipped += 1;
            check(skipped % ROWS_BETWEEN_CHECKS != 0 || may_continue())?;
        }
        self.state.current_event().clear();
        Ok(())
    }

    pub(super) fn id(&self) -> i64 {
        self.table().map_or_else(|| self.source.id(), JoinTable::id)
    }

    /// A column of the current row.
    #[inline]
    pub(super) fn cell(&mut self, column: c_int) -> Result<Cell<'_>, Error> {
        let Some(table) = copied_rows(&self.mode, &self.join) else {
            return self.source.cell(column);
        };
        self.source.note_current(table.id());
        table.cell(column)
    }

    #[inline]
    pub(super) fn column(&mut self, column: c_int, output: ColumnOutput<'_>) -> Result<(), Error> {
        let Some(table) = self.table() else {
            return self.source.cell(column)?.output(&self.state, output);
        };
        self.source.note_current(table.id());
        table.cell(column)?.output(&self.state, output)
    }
}

impl<S: RowSource> Drop for JoinScan<S> {
    fn drop(&mut self) {
        self.end_audit();
    }
}

/// The join's table, if the current rows come from it.
fn copied_rows<'a, Scope>(
    mode: &Mode<Scope>,
    join: &'a Option<Join<Scope>>,
) -> Option<&'a JoinTable> {
    let Mode::Table { .. } = mode else { return None };
    join.as_ref()?.table.as_ref()
}

fn cell<'a>(
    source: &'a mut impl RowSource,
    table: Option<&'a JoinTable>,
    column: c_int,
) -> Result<Cell<'a>, Error> {
    table.map_or_else(|| source.cell(column), |table| table.cell(column))
}

impl<Scope> Join<Scope> {
    fn new(scope: Scope, backwards: bool, cost_before: u64) -> Join<Scope> {
        let (index_probes, index_cost, table_probes, rows, table) = (0, 0, 0, None, None);
        Join { scope, backwards, rows, cost_before, index_probes, index_cost, table_probes, table }
    }

    /// Counts a probe of the index. Returns whether a table is worth building.
    fn is_worth_copying(
        &mut self,
        source: &mut impl RowSource<Scope = Scope>,
    ) -> Result<bool, Error> {
        self.index_probes += 1;
        if self.index_probes <= MIN_PROBES {
            return Ok(false);
        }
        let effort = source.effort();
        self.index_cost = effort.cost - self.cost_before;
        let rows = match self.rows {
            Some(rows) => rows,
            // Copying would cost more than counting, so these probes are cheaper than either.
            None if self.index_cost < source.cost_of_estimate(&self.scope) => return Ok(false),
            None => *self.rows.insert(source.estimate_rows(&self.scope)?),
        };
        let row_cost = (effort.block_bytes / effort.block_events.max(1)).max(MIN_ROW_COST);
        Ok(self.index_cost >= rows.saturating_mul(row_cost))
    }

    /// Copies the rows that have a subject; `None` if there is no space for them.
    fn fill<S: RowSource<Scope = Scope>>(
        &self,
        mut table: JoinTable,
        source: &mut S,
        may_continue: &dyn Fn() -> bool,
    ) -> Result<Option<JoinTable>, Error> {
        let columns = table.columns();
        let (mut cells, mut count) = (Vec::new(), 0);
        source.start(&self.scope, None, self.backwards, may_continue)?;
        while !source.is_at_end() {
            count += 1;
            check(count % ROWS_BETWEEN_CHECKS != 0 || may_continue())?;
            if let Cell::Text(subject) = source.cell(S::SUBJECT_COLUMN)? {
                let hash = AttributeFilter::hash_subject(subject);
                cells.clear();
                cells.extend(source.id().to_le_bytes());
                for column in &columns {
                    source.cell(*column)?.encode(&mut cells);
                }
                if !table.insert(hash, &mut cells) {
                    return Ok(None);
                }
            }
            source.advance();
            if source.is_at_end() {
                source.find_more(may_continue)?;
            }
        }
        // If the query may not continue, its state has the reason, which the next check reports.
        Ok(table.finish(&|| check(may_continue())).ok().map(|()| table))
    }
}
