//! Converts rows and cells to Rust types.

use std::str::FromStr;

use kimberlite_wire::rows::ValueRef;
use kimberlite_wire::{Error, Value};

use super::row::Row;

/// A type that a cell can be converted to. INVALID_ARGUMENT names a cell of another type.
pub trait FromCell: Sized {
    /// Reads the cell of a column.
    fn from_cell(row: &Row<'_>, column: usize) -> Result<Self, Error>;
}

/// A type that a row can be converted to. Implement it for a struct, or use tuples.
///
/// ```
/// use kimberlite_client::{Error, FromRow, Row};
///
/// struct Visit {
///     id: i64,
///     note: Option<String>,
/// }
///
/// impl FromRow for Visit {
///     fn from_row(row: &Row<'_>) -> Result<Visit, Error> {
///         Ok(Visit { id: row.get("id")?, note: row.get("note")? })
///     }
/// }
/// ```
pub trait FromRow: Sized {
    /// Reads a row.
    fn from_row(row: &Row<'_>) -> Result<Self, Error>;
}

impl Row<'_> {
    /// A cell by the name or index of its column, as the requested type. INVALID_ARGUMENT if no
    /// column or several have the name, or if the cell has another type or is out of range.
    pub fn get<T: FromCell>(&self, column: impl ColumnRef) -> Result<T, Error> {
        T::from_cell(self, column.index_in(self)?)
    }
}

/// Names a column: by its index, or by its name, which is compared exactly first and then without
/// ASCII case.
pub trait ColumnRef {
    /// The column's index. INVALID_ARGUMENT if no column has the name, or several do.
    fn index_in(&self, row: &Row<'_>) -> Result<usize, Error>;
}

impl ColumnRef for usize {
    fn index_in(&self, row: &Row<'_>) -> Result<usize, Error> {
        row.value(*self).map(|_| *self)
    }
}

impl ColumnRef for str {
    fn index_in(&self, row: &Row<'_>) -> Result<usize, Error> {
        row.column(self)
    }
}

impl ColumnRef for String {
    fn index_in(&self, row: &Row<'_>) -> Result<usize, Error> {
        row.column(self)
    }
}

impl<C: ColumnRef + ?Sized> ColumnRef for &C {
    fn index_in(&self, row: &Row<'_>) -> Result<usize, Error> {
        (**self).index_in(row)
    }
}

macro_rules! from_cell {
    ($($kind:ty => $getter:ident;)*) => {$(
        impl FromCell for $kind {
            fn from_cell(row: &Row<'_>, column: usize) -> Result<$kind, Error> {
                row.$getter(column).map(Into::into)
            }
        }
    )*};
}

from_cell! {
    i64 => i64;
    f64 => f64;
    bool => bool;
    String => str;
    Vec<u8> => bytes;
}

macro_rules! from_integer_cell {
    ($($kind:ident)*) => {$(
        impl FromCell for $kind {
            fn from_cell(row: &Row<'_>, column: usize) -> Result<$kind, Error> {
                $kind::try_from(row.i64(column)?)
                    .map_err(|_| out_of_range(column, stringify!($kind)))
            }
        }
    )*};
}

from_integer_cell! { i8 i16 i32 isize u8 u16 u32 u64 usize }

/// The error does not show the number, which may be confidential.
fn out_of_range(column: usize, kind: &str) -> Error {
    Error::invalid(format!("column {column} contains an integer outside the range of {kind}"))
}

/// A string or decimal cell, read with [`FromStr`]. For example, `Parsed<BigDecimal>` has all
/// digits of a decimal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Parsed<T>(pub T);

impl<T: FromStr> FromCell for Parsed<T> {
    fn from_cell(row: &Row<'_>, column: usize) -> Result<Parsed<T>, Error> {
        // The parser's own error could quote the value.
        row.str(column)?.parse().map(Parsed).map_err(|_| {
            let kind = std::any::type_name::<T>();
            Error::invalid(format!("column {column} contains a value that is not a valid {kind}"))
        })
    }
}

impl FromCell for Value {
    fn from_cell(row: &Row<'_>, column: usize) -> Result<Value, Error> {
        row.value(column).map(|value| value.to_value())
    }
}

impl<T: FromCell> FromCell for Option<T> {
    fn from_cell(row: &Row<'_>, column: usize) -> Result<Option<T>, Error> {
        match row.value(column)? {
            ValueRef::Null => Ok(None),
            _ => T::from_cell(row, column).map(Some),
        }
    }
}

macro_rules! from_row {
    ($($count:literal: $($part:ident $index:literal),*;)*) => {$(
        impl<$($part: FromCell),*> FromRow for ($($part,)*) {
            fn from_row(row: &Row<'_>) -> Result<Self, Error> {
                if row.len() != $count {
                    let count = row.len();
                    let detail = format!("the row has {count} columns, the tuple {}", $count);
                    return Err(Error::invalid(detail));
                }
                Ok(($($part::from_cell(row, $index)?,)*))
            }
        }
    )*};
}

from_row! {
    1: A 0;
    2: A 0, B 1;
    3: A 0, B 1, C 2;
    4: A 0, B 1, C 2, D 3;
    5: A 0, B 1, C 2, D 3, E 4;
    6: A 0, B 1, C 2, D 3, E 4, F 5;
    7: A 0, B 1, C 2, D 3, E 4, F 5, G 6;
    8: A 0, B 1, C 2, D 3, E 4, F 5, G 6, H 7;
}
