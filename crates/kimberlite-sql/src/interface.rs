//! What the front end needs from the engine, and what it returns.

use std::collections::BTreeSet;

use kimberlite_value::Scalar;
use kimberlite_wire::{Column, Error, Value};

use crate::errors::{dialect_hint, syntax_error};

/// The name of every tenant's audit stream. It is reserved: clients cannot create such a stream.
pub const AUDIT_STREAM: &str = "_audit";

/// Whether this is the name of the audit stream.
pub fn is_audit(name: &str) -> bool {
    name.eq_ignore_ascii_case(AUDIT_STREAM)
}

/// Marks a schema's columns that were added after its table's first release. Statements omit the
/// prefix, and their own aliases and columns take precedence.
pub const ATTRIBUTE_PREFIX: &str = "kimberlite$";

/// Whether a text begins with the comment `/*found*/`, in any case and with any spaces.
///
/// That comment follows a parameter whose value a program has found in data, such as a join key. The
/// audit trail records such a value only in erasable form. Earlier servers ignore the comment.
pub(crate) fn starts_with_found_mark(text: &str) -> bool {
    let comment = text.trim_start().strip_prefix("/*").unwrap_or_default();
    comment.trim_start().split_at_checked("found".len()).is_some_and(|(word, rest)| {
        word.eq_ignore_ascii_case("found") && rest.trim_start().starts_with("*/")
    })
}

/// Whether a statement may have a value that is marked as found.
#[doc(hidden)]
pub fn has_found_mark(sql: &str) -> bool {
    sql.match_indices("/*").any(|(at, _)| starts_with_found_mark(&sql[at..]))
}

/// The tables that a statement may read.
pub trait Catalog: Send {
    /// The `CREATE TABLE` statement of the table named at byte `at`, if it exists. Columns `X` and
    /// `X_ns` hold a time in seconds and nanoseconds, and `kimberlite_N` the value of JSON path N.
    fn schema(&mut self, name: &str, at: usize) -> Result<Option<&'static str>, Error>;

    /// The approximate number of rows of a table that [`Catalog::schema`] has found.
    fn rows(&self, table: &str) -> u64;

    /// Whether reads of that table may be audited, so that lookups by subject never become a scan.
    fn is_audited(&self, table: &str) -> bool;

    /// How well that table finds rows by a column. Both names are in lower case.
    fn index(&self, table: &str, column: &str) -> Index;

    /// Whether an earlier run of this query found many rows for each value of a key.
    fn is_crowded(&self, key: JoinKey) -> bool;

    /// Assigns a number to a JSON path, if tables can return it as a column. If it `is_written`,
    /// that column returns a real as a blob with the digits that the event has.
    fn path_column(&mut self, path: &str, is_written: bool) -> Option<usize>;

    /// Whether that table, named in lower case, has a complete index on a JSON path.
    fn has_field_index(&mut self, table: &str, path: &str) -> bool;

    /// The saved view with this name, if the caller may see it.
    fn view(&self, name: &str) -> Option<ViewDefinition>;

    /// Fails once the query's deadline has passed.
    fn check_deadline(&self) -> Result<(), Error>;
}

/// What an ordering comparison by value checks. The front end passes it to the engine as bits.
#[derive(Clone, Copy)]
pub(crate) struct RankChecks {
    /// Strings that spell numbers or durations must have the same order as text.
    pub(crate) quantities: bool,
    /// A string that meets a date must be a time.
    pub(crate) dates: bool,
    /// One operand is a constant such as '2026-01', which precedes the dates that begin with it.
    pub(crate) has_date_prefix: bool,
}

impl RankChecks {
    pub(crate) fn bits(self) -> u8 {
        u8::from(self.quantities) | u8::from(self.dates) << 1 | u8::from(self.has_date_prefix) << 2
    }

    pub(crate) fn from_bits(bits: u8) -> RankChecks {
        RankChecks {
            quantities: bits & 1 != 0,
            dates: bits & 2 != 0,
            has_date_prefix: bits & 4 != 0,
        }
    }
}

/// What a conversion of `printf` needs. The front end checks the arguments of a constant format,
/// and the engine those of a computed one.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum PrintedAs {
    Integer,
    Real,
    String,
}

impl PrintedAs {
    /// The conversions of a format that take an argument, in their order.
    pub(crate) fn all_in(format: &[u8]) -> impl Iterator<Item = PrintedAs> {
        let mut is_open = false;
        format.iter().filter_map(move |&byte| {
            if byte == b'%' {
                is_open = !is_open;
                return None;
            } else if is_open && byte == b'*' {
                // A star takes the width or the precision from an argument.
                return Some(PrintedAs::Integer);
            } else if !is_open || !byte.is_ascii_alphabetic() || byte == b'l' {
                return None;
            }
            is_open = false;
            match byte {
                b'n' => None,
                b'd' | b'i' | b'o' | b'p' | b'r' | b'u' | b'x' | b'X' => Some(PrintedAs::Integer),
                b'e' | b'E' | b'f' | b'g' | b'G' => Some(PrintedAs::Real),
                _ => Some(PrintedAs::String),
            }
        })
    }
}

/// A saved view.
pub struct ViewDefinition {
    /// Its query.
    pub sql: String,
    /// Its column declarations.
    pub columns: String,
}

/// What an equality on a column lets a table skip.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Index {
    /// It scans all rows.
    #[default]
    None,
    /// It finds the rows, but one value may have most of them.
    Coarse,
    /// It finds a few rows.
    Selective,
    /// It finds at most one row.
    Unique,
}

/// Identifies an equality in all plans of one statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JoinKey {
    pub(crate) block: usize,
    pub(crate) term: usize,
}

/// A temporary index for a join, which the statement fills once and then reads as a table.
/// A probe returns the rows whose key equals it by [`Scalar::compare`].
#[derive(Debug)]
pub struct Lookup {
    /// The table's name.
    pub name: String,
    /// The definitions of its fields, each after a comma.
    pub columns: String,
    /// The type of the first field, if rows with the same key are sorted by it.
    pub sorted_by: Option<SortType>,
    /// The type of the second field, if a row stands for the interval from the first to the second.
    pub interval_end: Option<SortType>,
    /// Its keys, if another join order would avoid them should they match many rows.
    pub avoidable_keys: Vec<JoinKey>,
    /// Whether its keys are integer hashes, which SQLite may also compare itself.
    pub is_hashed: bool,
}

/// The type that all values of a lookup's sorted field have, unless they are NULL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum SortType {
    Integer,
    Real,
    /// Strings such as `2026-01-31`.
    Date,
}

impl SortType {
    /// An integer that sorts as the value does among those of this type, if there is one. A number
    /// of the other type is rounded, so a bound must include its position.
    #[inline]
    pub fn position(self, value: Scalar<'_>) -> Option<i64> {
        match (self, value) {
            (Self::Integer, Scalar::Integer(number)) => Some(number),
            (Self::Integer, Scalar::Real(number)) => Some(number.floor() as i64),
            (Self::Real, Scalar::Integer(number)) => self.position(Scalar::Real(number as f64)),
            (Self::Real, Scalar::Real(number)) => {
                let size = number.abs().to_bits().cast_signed();
                Some(if number < 0.0 { -size } else { size })
            }
            (Self::Date, Scalar::Text(&[a, b, c, d, b'-', e, f, b'-', g, h])) => {
                let digits = [a, b, c, d, e, f, g, h];
                digits.iter().all(u8::is_ascii_digit).then_some(i64::from_be_bytes(digits))
            }
            _ => None,
        }
    }
}

/// A rewritten statement. It is valid for other parameters of the same types,
/// [`TimeForm`](crate::TimeForm) and [`StringForm`](crate::StringForm), unless it has
/// [`Plan::interpreted_strings`].
#[derive(Debug, Default)]
pub struct Plan {
    /// The statement for SQLite. Parameters keep their numbers, but some may be unused.
    pub sql: String,
    /// The functions that it calls.
    pub functions: BTreeSet<String>,
    /// A statement that scans each audited table with only the conditions whose values the caller
    /// has supplied; empty if there is no such table. It is meant to run without any rows.
    pub selections: String,
    /// Whether it has one audited scan, which ends at a place that no event's contents decide.
    pub is_positional: bool,
    /// Whether it has a COLLATE clause, so that `=` may accept strings that differ.
    pub has_collation: bool,
    /// Whether an operand of a table's condition can have a numeric affinity, so that `=` may
    /// accept different spellings of a number. Only another table's column or a cast has one.
    pub has_numeric_affinity: bool,
    /// For each of the user's calls, its byte in `sql` and in the user's statement.
    pub(crate) positions: Vec<(usize, usize)>,
    /// The result columns; empty for `EXPLAIN QUERY PLAN` and `DESCRIBE`.
    pub columns: Vec<Column>,
    /// Every view that it uses, directly or indirectly, in lower case.
    pub views: Vec<String>,
    /// The tables and views that its outermost views name, in lower case.
    pub view_reads: Vec<String>,
    /// Its lookups, which it identifies by their positions here.
    pub lookups: Vec<Lookup>,
    /// Whether it joins through a table's index where a lookup would use more of the conditions.
    pub has_avoidable_index: bool,
    /// For `EXPLAIN QUERY PLAN`, rows to add after SQLite's own.
    pub warnings: Vec<String>,
    /// Whether it only describes a query, and reads none of the tables that it names.
    pub is_describe: bool,
    /// The statement's whole filter, if it reads one table once and each term compares a column
    /// with a constant.
    pub conditions: Vec<Condition>,
    /// Whether the result is just the number of rows that satisfy `conditions`.
    pub is_count: bool,
    /// Whether the table may count groups of a JSON path itself.
    pub may_group: bool,
    /// Whether it has `(a, b) IN …`. SQLite offers a table the parts as plain conditions, but then
    /// checks them without the collation and affinity of their right side.
    pub has_row_in: bool,
    /// How many parameter values may have shaped the plan, for example as times or paths.
    pub interpreted_strings: usize,
}

impl Plan {
    /// Translates SQLite's error at a byte of [`Plan::sql`] to the user's statement.
    pub fn error(&self, message: &str, offset: Option<usize>) -> Error {
        let call = self.positions.iter().find(|(rendered, _)| Some(*rendered) == offset);
        let hint = message.strip_prefix("no such function: ").and_then(dialect_hint);
        let without_number = message.trim_end_matches(|c: char| c.is_ascii_digit());
        let message = without_number.strip_suffix('#').unwrap_or(message);
        let message = message.replace("kimberlite_decimal_", "") + &hint.unwrap_or_default();
        syntax_error(&message, call.map(|(_, at)| *at))
    }
}

/// Holds if the comparison of the column with at least one of the values does.
#[derive(Debug)]
pub struct Condition {
    /// The column's name in lower case.
    pub column: &'static str,
    /// The operator, with the column on its left.
    pub comparison: Comparison,
    /// The constants as the user gave them.
    pub values: Vec<Constant>,
}

/// A literal or a parameter.
#[derive(Clone, Debug)]
pub enum Constant {
    /// A literal. The bytes of a blob are omitted.
    Literal(Value),
    /// A parameter's index, from 0.
    Parameter(usize),
}

impl Constant {
    /// Its value in a query with these parameters.
    pub fn value<'a>(&'a self, params: &'a [Value]) -> &'a Value {
        match self {
            Constant::Literal(value) => value,
            Constant::Parameter(index) => params.get(*index).unwrap_or(&Value::Null),
        }
    }
}

/// A comparison operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Comparison {
    Equal,
    NotEqual,
    Is,
    IsNot,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Comparison {
    pub(crate) fn symbol(self) -> &'static str {
        ["=", "<>", "IS", "IS NOT", "<", "<=", ">", ">="][self as usize]
    }

    pub(crate) fn is_equality(self) -> bool {
        matches!(self, Self::Equal | Self::NotEqual | Self::Is | Self::IsNot)
    }

    /// The operator after swapping the operands.
    pub(crate) fn mirrored(self) -> Self {
        match self {
            Self::Less => Self::Greater,
            Self::LessOrEqual => Self::GreaterOrEqual,
            Self::Greater => Self::Less,
            Self::GreaterOrEqual => Self::LessOrEqual,
            symmetric => symmetric,
        }
    }
}
