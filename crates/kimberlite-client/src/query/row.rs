//! One row of a result, with typed cells by index.

use std::fmt;

use kimberlite_wire::rows::{RowBatch, ValueRef};
use kimberlite_wire::{Column, Error};

/// One row of a result.
#[derive(Clone, Copy)]
pub struct Row<'a> {
    pub(super) columns: &'a [Column],
    pub(super) batch: &'a RowBatch,
    /// Within the batch.
    pub(super) index: usize,
}

impl<'a> Row<'a> {
    /// The columns in order.
    pub fn columns(&self) -> &'a [Column] {
        self.columns
    }

    /// How many cells it has.
    pub fn len(&self) -> usize {
        self.columns.len()
    }

    /// Whether it has no cells.
    pub fn is_empty(&self) -> bool {
        self.columns.is_empty()
    }

    /// A cell by the index of its column. INVALID_ARGUMENT if no column has it.
    pub fn value(&self, column: usize) -> Result<ValueRef<'a>, Error> {
        self.batch.cell(self.index, column).ok_or_else(|| {
            let count = self.columns.len();
            Error::invalid(format!("column is {column}; the result has {count} columns"))
        })
    }

    /// A cell by the name of its column. INVALID_ARGUMENT if no column has it, or several do.
    pub fn value_by_name(&self, name: &str) -> Result<ValueRef<'a>, Error> {
        self.value(self.column(name)?)
    }

    /// See [`crate::QueryResult::find_column`].
    pub(super) fn column(&self, name: &str) -> Result<usize, Error> {
        find_column(self.columns, name)
    }

    /// A cell as an integer; a boolean is 0 or 1, and a decimal must be whole. INVALID_ARGUMENT
    /// names another type.
    pub fn i64(&self, column: usize) -> Result<i64, Error> {
        match self.value(column)? {
            ValueRef::Int64(value) => Ok(value),
            ValueRef::Bool(value) => Ok(i64::from(value)),
            other => (self.decimal(column, other).and_then(whole_decimal))
                .ok_or_else(|| self.other_type(column, other, "an integer")),
        }
    }

    /// A cell as a floating-point number; an integer is converted if that is exact, and a decimal
    /// is rounded to the nearest. INVALID_ARGUMENT names another type.
    pub fn f64(&self, column: usize) -> Result<f64, Error> {
        match self.value(column)? {
            ValueRef::Float64(value) => Ok(value),
            ValueRef::Int64(value) if value as f64 as i128 == i128::from(value) => Ok(value as f64),
            other @ ValueRef::Int64(_) => {
                Err(self.other_type(column, other, "a number that an f64 holds exactly"))
            }
            other => (self.decimal(column, other).and_then(|digits| digits.parse().ok()))
                .ok_or_else(|| self.other_type(column, other, "a number")),
        }
    }

    /// A cell as text, or a decimal's exact digits. INVALID_ARGUMENT names another type.
    pub fn str(&self, column: usize) -> Result<&'a str, Error> {
        match self.value(column)? {
            ValueRef::String(value) => Ok(value),
            other => Err(self.other_type(column, other, "text")),
        }
    }

    /// A cell as bytes; text gives its UTF-8. INVALID_ARGUMENT names another type.
    pub fn bytes(&self, column: usize) -> Result<&'a [u8], Error> {
        match self.value(column)? {
            ValueRef::Bytes(value) => Ok(value),
            ValueRef::String(value) => Ok(value.as_bytes()),
            other => Err(self.other_type(column, other, "bytes")),
        }
    }

    /// A cell as a truth value, also from the integers 0 and 1. INVALID_ARGUMENT names another
    /// type.
    pub fn bool(&self, column: usize) -> Result<bool, Error> {
        match self.value(column)? {
            ValueRef::Bool(value) => Ok(value),
            ValueRef::Int64(value @ (0 | 1)) => Ok(value == 1),
            other => Err(self.other_type(column, other, "a boolean")),
        }
    }

    /// Whether a cell is NULL.
    pub fn is_null(&self, column: usize) -> Result<bool, Error> {
        Ok(matches!(self.value(column)?, ValueRef::Null))
    }

    /// The digits of a value, if its column is a decimal.
    fn decimal<'v>(&self, column: usize, value: ValueRef<'v>) -> Option<&'v str> {
        let ValueRef::String(digits) = value else { return None };
        self.columns[column].declared_type.starts_with("DECIMAL(").then_some(digits)
    }

    fn other_type(&self, column: usize, value: ValueRef<'_>, wanted: &str) -> Error {
        let name = &self.columns[column].name;
        let kind = self.decimal(column, value).map_or(value.value_type().name(), |_| "a decimal");
        let hint = match (value, wanted) {
            (ValueRef::Bytes(_), "text") => "; CAST it AS TEXT in the query",
            _ => "",
        };
        Error::invalid(format!("column {column} ({name:?}) holds {kind}, not {wanted}{hint}"))
    }
}

impl fmt::Debug for Row<'_> {
    /// Shows the shape, never the cells.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Row").field("columns", &self.columns).finish_non_exhaustive()
    }
}

fn whole_decimal(digits: &str) -> Option<i64> {
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    whole.parse().ok().filter(|_| fraction.bytes().all(|digit| digit == b'0'))
}

/// The rows of a batch.
pub(super) fn rows_of<'a>(
    columns: &'a [Column],
    batch: &'a RowBatch,
) -> impl Iterator<Item = Row<'a>> {
    (0..batch.row_count()).map(move |index| Row { columns, batch, index })
}

/// The column with this name. A name that several columns have is an error: the value must not
/// depend on the order in which a language searches.
pub(super) fn find_column(columns: &[Column], name: &str) -> Result<usize, Error> {
    let exact = |column: &Column| column.name == name;
    let folded = |column: &Column| column.name.eq_ignore_ascii_case(name);
    let (found, second) = match first_two(columns, exact) {
        (None, _) => first_two(columns, folded),
        found => found,
    };
    let found =
        found.ok_or_else(|| Error::invalid(format!("the result has no column {name:?}")))?;
    if second.is_some() {
        let detail = format!(
            "the result has several columns {name:?}; give each its own name, with AS, or use the \
             index"
        );
        return Err(Error::invalid(detail));
    }
    Ok(found)
}

/// The indexes of the first two columns that match.
fn first_two(
    columns: &[Column],
    matches: impl Fn(&Column) -> bool,
) -> (Option<usize>, Option<usize>) {
    let mut found = columns.iter().enumerate().filter(|(_, column)| matches(column));
    let mut next = || found.next().map(|(index, _)| index);
    (next(), next())
}

#[cfg(test)]
mod tests {
    use kimberlite_wire::ErrorCode;

    use super::*;

    /// A name that several columns have is refused; one that differs from others only in case finds
    /// its own column.
    #[test]
    fn ambiguous_names_are_refused() {
        let columns: Vec<Column> = ["a", "b", "a", "B", "c"]
            .map(|name| Column { name: name.to_string(), declared_type: String::new() })
            .into();
        assert_eq!(find_column(&columns, "b"), Ok(1));
        assert_eq!(find_column(&columns, "B"), Ok(3));
        assert_eq!(find_column(&columns, "C"), Ok(4));
        for (name, why) in [("a", "with AS"), ("A", "with AS"), ("d", "no column")] {
            let error = find_column(&columns, name).expect_err("it finds no column");
            assert_eq!(error.code, ErrorCode::InvalidArgument);
            assert!(error.detail.contains(why) && error.detail.contains(name), "{error}");
        }
    }
}
