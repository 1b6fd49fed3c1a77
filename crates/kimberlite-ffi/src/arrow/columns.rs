//! Columns: their types, and their buffers as Arrow lays them out.

use std::ffi::c_void;
use std::sync::Arc;

use kimberlite_client::Page;
use kimberlite_value::{ArrowType, DecimalType, Scalar};
use kimberlite_wire::Error;

use crate::results::CellRef;

/// A batch ends when a column of text or bytes grows beyond this, because Arrow's offsets have 31
/// bits.
pub(crate) const BATCH_DATA_BYTES: usize = 1 << 30;

/// The type with this format, if a column of rows can have it.
pub(crate) fn from_format(format: &str) -> Option<ArrowType> {
    use ArrowType::{Binary, Bool, Float64, Int64, Null, Utf8};
    if let Some(size) = format.strip_prefix("d:") {
        return declared(&format!("DECIMAL({})", size.strip_suffix(",128").unwrap_or(size)));
    }
    [Null, Bool, Int64, Float64, Utf8, Binary].into_iter().find(|own| own.format() == format)
}

/// The type of a column that comes from a table, a view or a CAST. Programs rely on its times and
/// booleans being integers, and its dates strings.
pub(crate) fn declared(declared_type: &str) -> Option<ArrowType> {
    ArrowType::named(declared_type).map(ArrowType::plain)
}

/// Memory that an array points to.
pub(crate) enum ArrowBuffer {
    /// No validity bitmap: every value is valid.
    None,
    Bytes(Vec<u8>),
    I32(Vec<i32>),
    I64(Vec<i64>),
    I128(Vec<i128>),
    U64(Vec<u64>),
    F64(Vec<f64>),
    PageData(Arc<Page>),
    PageTimestamps(Arc<Page>),
}

impl ArrowBuffer {
    pub(crate) fn pointer(&self) -> *const c_void {
        match self {
            ArrowBuffer::None => std::ptr::null(),
            ArrowBuffer::Bytes(v) => v.as_ptr().cast(),
            ArrowBuffer::I32(v) => v.as_ptr().cast(),
            ArrowBuffer::I64(v) => v.as_ptr().cast(),
            ArrowBuffer::I128(v) => v.as_ptr().cast(),
            ArrowBuffer::U64(v) => v.as_ptr().cast(),
            ArrowBuffer::F64(v) => v.as_ptr().cast(),
            ArrowBuffer::PageData(page) => page.data().as_ptr().cast(),
            ArrowBuffer::PageTimestamps(page) => page.timestamps().as_ptr().cast(),
        }
    }
}

/// One column of a batch.
pub(crate) struct ArrowColumn {
    pub(crate) length: usize,
    pub(crate) null_count: usize,
    pub(crate) buffers: Vec<ArrowBuffer>,
}

/// The type of a cell's value.
pub(crate) const fn type_of(cell: CellRef<'_>) -> ArrowType {
    match cell {
        CellRef::Null => ArrowType::Null,
        CellRef::Int64(_) => ArrowType::Int64,
        CellRef::Float64(_) => ArrowType::Float64,
        CellRef::Bool(_) => ArrowType::Bool,
        CellRef::Text(_) => ArrowType::Utf8,
        CellRef::Bytes(_) => ArrowType::Binary,
    }
}

enum Values {
    Null,
    /// One bit each.
    Bool(Vec<u8>),
    Int64(Vec<i64>),
    Float64(Vec<f64>),
    Decimal(Vec<i128>, DecimalType),
    Bytes {
        offsets: Vec<i32>,
        data: Vec<u8>,
    },
}

/// Builds a column of rows.
pub(crate) struct ColumnBuilder {
    arrow_type: ArrowType,
    length: usize,
    null_count: usize,
    /// One bit each, from the first null on.
    validity: Vec<u8>,
    values: Values,
}

impl ColumnBuilder {
    pub(crate) fn new(arrow_type: ArrowType) -> ColumnBuilder {
        let values = match arrow_type {
            // Dates are exported as strings, so no cell fits their types.
            ArrowType::Null | ArrowType::Date | ArrowType::DateTime => Values::Null,
            ArrowType::Bool => Values::Bool(Vec::new()),
            ArrowType::Int64
            | ArrowType::UInt64
            | ArrowType::Timestamp
            | ArrowType::TimestampNs => Values::Int64(Vec::new()),
            ArrowType::Float64 => Values::Float64(Vec::new()),
            ArrowType::Decimal(own) => Values::Decimal(Vec::new(), own),
            ArrowType::Utf8 | ArrowType::Binary => {
                Values::Bytes { offsets: vec![0], data: Vec::new() }
            }
        };
        ColumnBuilder { arrow_type, length: 0, null_count: 0, validity: Vec::new(), values }
    }

    /// Bytes of text and bytes so far.
    pub(crate) fn data_bytes(&self) -> usize {
        if let Values::Bytes { data, .. } = &self.values { data.len() } else { 0 }
    }

    /// Adds a cell; false if the column's type cannot hold it.
    #[inline]
    pub(crate) fn push(&mut self, cell: CellRef<'_>) -> bool {
        let valid = !matches!(cell, CellRef::Null);
        match (&mut self.values, cell) {
            (Values::Null, CellRef::Null) => {}
            (Values::Int64(out), CellRef::Int64(value)) => out.push(value),
            (Values::Int64(out), CellRef::Bool(value)) => out.push(i64::from(value)),
            (Values::Int64(out), CellRef::Null) => out.push(0),
            (Values::Float64(out), CellRef::Float64(value)) => out.push(value),
            (Values::Float64(out), CellRef::Int64(value)) if is_exact(value) => {
                out.push(value as f64)
            }
            (Values::Float64(out), CellRef::Null) => out.push(0.0),
            (Values::Bool(out), CellRef::Bool(value)) => put_bit(out, self.length, value),
            (Values::Bool(out), CellRef::Int64(value @ (0 | 1))) => {
                put_bit(out, self.length, value == 1);
            }
            (Values::Bool(out), CellRef::Null) => put_bit(out, self.length, false),
            (Values::Decimal(out, to), cell) => {
                let value = match cell {
                    CellRef::Null => Scalar::Integer(0),
                    CellRef::Int64(value) => Scalar::Integer(value),
                    CellRef::Float64(value) => Scalar::Real(value),
                    CellRef::Text(digits) => Scalar::Text(digits),
                    CellRef::Bool(_) | CellRef::Bytes(_) => return false,
                };
                let Ok(number) = to.convert(value, false) else { return false };
                out.push(number.units());
            }
            (Values::Bytes { offsets, data }, cell) => {
                match cell {
                    CellRef::Text(bytes) => data.extend_from_slice(bytes),
                    CellRef::Bytes(bytes) if self.arrow_type == ArrowType::Binary => {
                        data.extend_from_slice(bytes);
                    }
                    CellRef::Null => {}
                    _ => return false,
                }
                // A batch ends long before 31 bits are full.
                offsets.push(data.len() as i32);
            }
            _ => return false,
        }
        self.count(valid);
        true
    }

    /// Adds a decimal's cell to a column that the caller wants as integers or floats.
    pub(crate) fn push_decimal(&mut self, cell: CellRef<'_>) -> bool {
        let number = match self.arrow_type {
            ArrowType::Int64 => cell.decimal_as_integer().map(CellRef::Int64),
            ArrowType::Float64 => cell.decimal_as_real().map(CellRef::Float64),
            _ => None,
        };
        number.is_some_and(|number| self.push(number))
    }

    fn count(&mut self, valid: bool) {
        if !valid && self.null_count == 0 {
            self.validity = vec![0xff; self.length / 8];
            if !self.length.is_multiple_of(8) {
                self.validity.push((1 << (self.length % 8)) - 1);
            }
        }
        if !valid || self.null_count > 0 {
            put_bit(&mut self.validity, self.length, valid);
        }
        self.null_count += usize::from(!valid);
        self.length += 1;
    }

    pub(crate) fn finish(self) -> ArrowColumn {
        let ColumnBuilder { length, null_count, validity, values, .. } = self;
        let validity =
            if null_count == 0 { ArrowBuffer::None } else { ArrowBuffer::Bytes(validity) };
        let buffers = match values {
            Values::Null => Vec::new(),
            Values::Bool(bits) => vec![validity, ArrowBuffer::Bytes(bits)],
            Values::Int64(values) => vec![validity, ArrowBuffer::I64(values)],
            Values::Float64(values) => vec![validity, ArrowBuffer::F64(values)],
            Values::Decimal(values, _) => vec![validity, ArrowBuffer::I128(values)],
            Values::Bytes { offsets, data } => {
                vec![validity, ArrowBuffer::I32(offsets), ArrowBuffer::Bytes(data)]
            }
        };
        ArrowColumn { length, null_count, buffers }
    }
}

/// Whether a 64-bit floating-point number holds the integer exactly.
fn is_exact(value: i64) -> bool {
    // The comparison is in wider integers: 2^63 as a float would come back as another integer.
    (value as f64) as i128 == i128::from(value)
}

/// Appends the bit with the next index.
fn put_bit(bits: &mut Vec<u8>, index: usize, value: bool) {
    if index.is_multiple_of(8) {
        bits.push(0);
    }
    if let Some(last) = bits.last_mut() {
        *last |= u8::from(value) << (index % 8);
    }
}

/// INVALID_ARGUMENT: a cell does not fit its column. The error never holds the value.
pub(crate) fn does_not_fit(
    row: usize,
    column: usize,
    name: &str,
    cell: ArrowType,
    arrow_type: ArrowType,
) -> Error {
    let (cell, arrow_type) = (cell.name(), arrow_type.name());
    let why = if (cell, arrow_type) == ("int64", "float64") {
        "an integer that float64 cannot hold exactly".to_string()
    } else if arrow_type == "decimal128" {
        "a value that this decimal128 cannot hold exactly".to_string()
    } else {
        format!("a value of type {cell} in a column of type {arrow_type}")
    };
    Error::invalid(format!(
        "row {row}, column {column} ({name:?}) holds {why}; a column in Arrow has one type: CAST it \
         in the statement to INTEGER, REAL, TEXT or BLOB, or pass a schema"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(buffer: &ArrowBuffer) -> &[u8] {
        match buffer {
            ArrowBuffer::Bytes(bytes) => bytes,
            _ => &[],
        }
    }

    /// The validity bitmap begins with the first null and covers every value before it, wherever in
    /// a byte that null is.
    #[test]
    fn nulls_are_marked() {
        for before in 0..20 {
            let mut builder = ColumnBuilder::new(ArrowType::Int64);
            for i in 0..before {
                assert!(builder.push(CellRef::Int64(i)));
            }
            assert!(builder.push(CellRef::Null) && builder.push(CellRef::Int64(7)));
            let column = builder.finish();
            assert_eq!((column.length, column.null_count), (before as usize + 2, 1));
            let bits = bytes(&column.buffers[0]);
            for place in 0..column.length {
                let valid = bits[place / 8] >> (place % 8) & 1 == 1;
                assert_eq!(valid, place != before as usize, "{before} before, at {place}");
            }
        }
    }

    /// A float64 column takes the integers that it holds exactly and no others.
    #[test]
    fn integers_stay_exact() {
        let mut builder = ColumnBuilder::new(ArrowType::Float64);
        for exact in [0, -1, 1 << 53, i64::MIN, (1 << 62) + (1 << 20)] {
            assert!(builder.push(CellRef::Int64(exact)), "{exact}");
        }
        for other in [(1 << 53) + 1, i64::MAX, i64::MIN + 1] {
            assert!(!builder.push(CellRef::Int64(other)), "{other}");
        }
    }
}
