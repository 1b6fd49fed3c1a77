//! The state of one walk over a statement.

use std::cell::OnceCell;
use std::collections::{HashMap, HashSet};

use kimberlite_wire::{Error, ErrorCode, Value};
use sqlite3_parser::Bump;
use sqlite3_parser::ast::{CommonTableExpr, Expr, Select};

use super::conversion::Conversion;
use super::digits::{Marks, Need, Site};
use super::operand::Operand;
use super::selections::Selection;
use crate::errors::Result;
use crate::interface::{Catalog, Condition, Plan};
use crate::planner::{Block, Estimate};
use crate::syntax::{MAX_DEPTH, Statement, quote, too_deep};
use crate::tree::{ColumnFacts, Sql};

/// Bounds time and memory. A unit is one byte copied or one name compared.
const MAX_WORK: usize = 128 << 20;

/// Where a column comes from. Within one FROM clause, earlier variants take precedence.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    #[default]
    Ordinary,
    Attribute,
    /// A hidden column that passed through a subquery's `*`.
    Inherited,
    RowId,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Column {
    pub(super) name: String,
    /// Its name in results, if a join in parentheses has made that unique.
    pub(super) title: Option<String>,
    /// The name that qualifies it.
    pub(super) table: String,
    /// The stream that a hidden column belongs to, and its name there.
    pub(super) stream: String,
    pub(super) stored: &'static str,
    /// The string literal that a subquery selects.
    pub(super) literal: Option<Sql>,
    /// Its SQL is empty if a compound query could not pass the hidden column on.
    pub(super) value: Operand,
    pub(super) facts: ColumnFacts,
    pub(super) rank: Rank,
    pub(super) is_hidden: bool,
    /// Whether USING has replaced it, so that only its qualified name refers to it.
    pub(super) is_merged: bool,
    /// Its unique name in the generated result list.
    pub(super) alias: String,
    /// For a view's column, until its value is qualified.
    pub(super) conversion: Option<Conversion>,
}

impl Column {
    /// Turns a subquery's result into the value that an enclosing query sees.
    pub(super) fn convert(&mut self) {
        self.value.open();
        if let Some(conversion) = self.conversion.take() {
            let sources = self.value.sources;
            let converted = conversion.apply(std::mem::take(&mut self.value));
            self.value = Operand { is_converted: true, sources, ..converted };
        }
    }
}

/// A table or a query.
#[derive(Clone, Default)]
pub(super) struct Relation {
    pub(super) sql: Sql,
    pub(super) columns: Vec<Column>,
    pub(super) estimate: Estimate,
    /// The expressions of enclosing queries by which it probes lookups.
    pub(super) outer_probes: Vec<Sql>,
    pub(super) selections: Vec<Selection>,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Usage {
    /// The outermost query.
    Result,
    /// A subquery in an expression, which must keep its number of columns.
    Value,
    /// The subquery of EXISTS, if its result columns cannot matter.
    Existence,
    /// The subquery of an IN or NOT IN that is a whole condition of ON or WHERE.
    Membership { is_negated: bool },
    /// A subquery in FROM, or the common table expression with this index.
    Table(Option<usize>),
}

/// A result column with an explicit name.
pub(super) struct Alias {
    pub(super) name: String,
    pub(super) value: Operand,
}

/// The names that one SELECT defines.
#[derive(Default)]
pub(super) struct Scope {
    pub(super) block: Block,
    pub(super) columns: Vec<Column>,
    pub(super) aliases: Vec<Alias>,
    /// The attributes that its result columns read.
    pub(super) selected_attributes: HashSet<String>,
    /// How many of the common table expressions being resolved are defined outside this SELECT.
    pub(super) outside_ctes: usize,
    /// Whether the walk is in an ON or WHERE clause.
    pub(super) is_filtering: bool,
    /// The named windows, in lower case, that a RANGE frame with a distance extends.
    pub(super) ranged_windows: HashSet<String>,
    /// The expression by which SQLite would sort its rows into groups or partitions.
    pub(super) group_key: Option<Sql>,
    /// Each with the position of its table, unless it belongs to a subquery in an expression.
    pub(super) selections: Vec<(Option<usize>, Selection)>,
}

/// A resolved use of a column.
#[derive(Default)]
pub(super) struct Reference {
    /// In lower case.
    pub(super) name: String,
    pub(super) at: usize,
    /// The index of the column's scope.
    pub(super) level: usize,
    pub(super) is_qualified: bool,
    pub(super) is_attribute: bool,
    /// Whether the name matches both an attribute and one of the statement's own names.
    pub(super) is_contested: bool,
    /// Whether an operator pairs it with another column of its scope.
    pub(super) is_paired: bool,
}

/// A common table expression. As in SQLite, it is resolved when first used.
pub(super) struct Cte<'a> {
    pub(super) name: String,
    pub(super) syntax: &'a CommonTableExpr<'a>,
    /// How many definitions are visible in it.
    pub(super) visible: usize,
    /// How many scopes enclose its definition.
    pub(super) depth: usize,
    /// Its unique name, once resolving it has begun.
    pub(super) alias: Option<String>,
    pub(super) query: Relation,
}

/// What a walk learns too late to apply. If there is anything, another walk applies it.
#[derive(Default, PartialEq)]
pub(super) struct Hints {
    /// Whether a time from a subquery is compared with a fraction of a second.
    pub(super) needs_nanos: bool,
    /// The recursive queries, and the positions of their columns to which a later SELECT adds text.
    pub(super) recursive_text: HashSet<(Site, usize)>,
    pub(super) names: NameHints,
}

#[derive(Default, PartialEq)]
pub(super) struct NameHints {
    /// Names that mean an enclosing query's column rather than an attribute.
    pub(super) outer_names: HashSet<String>,
    /// By position, the uses of those names that clearly do or do not.
    pub(super) is_outer: HashMap<usize, bool>,
}

pub(super) struct ParsedView<'a> {
    /// In lower case.
    pub(super) name: String,
    pub(super) statement: Statement<'a>,
    pub(super) select: OnceCell<&'a Select<'a>>,
}

/// Keeps the syntax of views for as long as that of the statement.
pub(super) type ViewStorage<'a> = (&'a Bump, &'a [OnceCell<ParsedView<'a>>]);

/// The views that the walk has entered. A simple view only projects and filters one table, with
/// conditions that cannot fail.
#[derive(Default)]
pub(super) struct ViewState<'a> {
    /// The queries of those being expanded, outermost first.
    pub(super) open: Vec<&'a Select<'a>>,
    /// The lowercase names of the text and decimal columns of the innermost of those views.
    pub(super) digit_columns: Vec<(String, Need)>,
    pub(super) expanded_bytes: u64,
    /// How many were simple, and their conditions.
    pub(super) simple: usize,
    pub(super) conditions: Vec<Condition>,
    /// For each column of the simple view that has just ended, the table's column that it repeats.
    pub(super) sources: Vec<Option<&'static str>>,
}

pub(super) struct Rewriter<'a> {
    pub(super) statement: &'a Statement<'a>,
    pub(super) params: &'a [Value],
    pub(super) catalog: &'a mut dyn Catalog,
    pub(super) hints: Hints,
    pub(super) learned: Hints,
    pub(super) marks: Marks,
    pub(super) plan: Plan,
    pub(super) view_storage: ViewStorage<'a>,
    pub(super) views: ViewState<'a>,
    pub(super) scopes: Vec<Scope>,
    pub(super) ctes: Vec<Cte<'a>>,
    pub(super) references: Vec<Reference>,
    /// The position and the explicit collation of the current expression, from its first operands.
    pub(super) first_at: Option<usize>,
    pub(super) collation: Option<&'static str>,
    pub(super) queries: usize,
    pub(super) table_aliases: HashSet<String>,
    /// Whether an index on a field could serve any condition so far.
    pub(super) has_seeks: bool,
    /// How many SELECTs have been planned.
    pub(super) blocks: usize,
    /// The aliases of common table expressions that are correlated or still being resolved.
    pub(super) varying_ctes: Vec<String>,
    /// The current condition of ON or WHERE.
    pub(super) condition: Option<&'a Expr<'a>>,
    /// The left operands of the open [`Usage::Membership`] subqueries.
    pub(super) sought: Vec<Operand>,
    /// Numbers the aliases in hints for indexes.
    pub(super) hint_count: usize,
    /// The selections that are complete, and the bytes of conditions that all have examined.
    pub(super) selections: Vec<Selection>,
    pub(super) selection_work: usize,
    /// The definitions of the common table expressions that read no data.
    pub(super) supplied_ctes: Vec<Sql>,
    /// How many values with the mark `/*found*/` have been resolved.
    pub(super) found_values: usize,
    last_id: usize,
    depth: usize,
    work: usize,
}

impl<'a> Rewriter<'a> {
    pub(super) fn new(
        statement: &'a Statement<'a>,
        params: &'a [Value],
        catalog: &'a mut dyn Catalog,
        view_storage: ViewStorage<'a>,
        (hints, marks): (Hints, Marks),
    ) -> Self {
        Rewriter {
            statement,
            params,
            catalog,
            hints,
            learned: Hints::default(),
            marks,
            plan: Plan::default(),
            view_storage,
            views: ViewState::default(),
            scopes: Vec::new(),
            ctes: Vec::new(),
            references: Vec::new(),
            first_at: None,
            collation: None,
            queries: 0,
            table_aliases: HashSet::new(),
            has_seeks: false,
            blocks: 0,
            varying_ctes: Vec::new(),
            condition: None,
            sought: Vec::new(),
            hint_count: 0,
            selections: Vec::new(),
            selection_work: 0,
            supplied_ctes: Vec::new(),
            found_values: 0,
            last_id: 0,
            depth: 0,
            work: 0,
        }
    }

    pub(super) fn next_id(&mut self) -> usize {
        self.last_id += 1;
        self.last_id
    }

    /// A quoted name that nothing else in the generated statement has.
    pub(super) fn unique_name(&mut self, name: &str) -> String {
        quote(&format!("{name:.32}#{}", self.next_id()))
    }

    pub(super) fn charge(&mut self, work: usize) -> Result<()> {
        self.work = self.work.saturating_add(work);
        if self.work > MAX_WORK {
            let detail = "the statement is too complex; split it into smaller queries";
            return Err(Error::new(ErrorCode::LimitExceeded, detail));
        }
        Ok(())
    }

    pub(super) fn charge_columns(&mut self, columns: &[Column]) -> Result<()> {
        let size =
            |c: &Column| size_of::<Column>() + c.name.len() + c.table.len() + c.value.sql.size();
        self.charge(columns.iter().map(size).sum())
    }

    /// Every recursion goes through here.
    pub(super) fn nested<T>(&mut self, walk: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.depth == MAX_DEPTH {
            return Err(too_deep(None));
        }
        self.depth += 1;
        let result = walk(self);
        self.depth -= 1;
        result
    }

    pub(super) fn scope(&mut self) -> &mut Scope {
        self.scopes.last_mut().expect("every expression belongs to a SELECT")
    }
}
