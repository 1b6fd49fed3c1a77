//! The result of a query: its cells in one table, by type and name.
//!
//! What runs for every cell is inlined by force, because the library is optimised for size.

use std::ffi::{CString, c_char, c_void};

use kimberlite_client::{PackedCells, QueryResult, ValueType};
use kimberlite_value::{DecimalType, Scalar};
use kimberlite_wire::Error;

use crate::boundary::arguments::{OutParam, null};
use crate::boundary::{boundary, quietly};
use crate::detail::KmbDetail;
use crate::generated::KMB_CELL_OFFSET_SHIFT;
use crate::numbers::{KmbError, KmbParamType};
use crate::owned::ResultPointer;

/// The result of a query, or one batch of a cursor.
///
/// Ownership: freed once by kmb_query_result_free; every pointer that its functions return is valid
/// until then. Threads: it never changes, so any thread may read it.
#[repr(C)]
pub struct KmbQueryResult {
    /// Used by the library only.
    pub _internal: *mut c_void,
    /// The number of rows.
    pub row_count: usize,
    /// The number of columns.
    pub column_count: usize,
}

/// Every cell of a result, row by row: the cell of a row and a column is in both arrays at
/// row * column_count + column.
///
/// Ownership: every pointer belongs to the result and is valid until that is freed.
#[repr(C)]
pub struct KmbCells {
    /// The number of rows.
    pub row_count: usize,
    /// The number of columns.
    pub column_count: usize,
    /// For each cell, its type: a KmbParamType as one byte.
    pub types: *const u8,
    /// For each cell, its value: the integer, the bits of the floating-point number, 0 or 1 for a
    /// boolean, 0 for null, or (offset in heap) << 32 | length for text and bytes.
    pub values: *const u64,
    /// Text and bytes; a NUL follows each text.
    pub heap: *const u8,
    /// Bytes of the heap.
    pub heap_len: usize,
}

/// The rows of a result, behind `_internal`.
pub(crate) struct ResultTable {
    pub(crate) row_count: usize,
    pub(crate) columns: Vec<ResultColumn>,
    cells: PackedCells,
    position: u64,
}

pub(crate) struct ResultColumn {
    pub(crate) name: CString,
    pub(crate) declared_type: CString,
}

/// One cell, borrowed from its result.
#[derive(Clone, Copy)]
pub(crate) enum CellRef<'a> {
    Null,
    Int64(i64),
    Float64(f64),
    Bool(bool),
    /// UTF-8.
    Text(&'a [u8]),
    Bytes(&'a [u8]),
}

impl CellRef<'_> {
    /// A decimal's cell as an integer, if it is whole and in range.
    pub(crate) fn decimal_as_integer(self) -> Option<i64> {
        let CellRef::Text(digits) = self else { return None };
        let number = DecimalType::new(19, 0)?.convert(Scalar::Text(digits), false).ok()?;
        number.to_integer().ok()
    }

    /// A decimal's cell as the nearest floating-point number.
    pub(crate) fn decimal_as_real(self) -> Option<f64> {
        let CellRef::Text(digits) = self else { return None };
        str::from_utf8(digits).ok()?.parse().ok()
    }
}

impl ResultTable {
    fn new(result: &QueryResult) -> Result<ResultTable, Error> {
        let column = |column: &kimberlite_client::Column| ResultColumn {
            name: c_name(&column.name),
            declared_type: c_name(&column.declared_type),
        };
        Ok(ResultTable {
            row_count: result.row_count(),
            columns: result.columns().iter().map(column).collect(),
            cells: PackedCells::of(result)?,
            position: result.position(),
        })
    }

    #[inline(always)]
    fn index(&self, row: usize, column: usize) -> Result<usize, Error> {
        if row >= self.row_count {
            return Err(out_of_range("row", row, self.row_count));
        }
        self.column(column)?;
        Ok(row * self.columns.len() + column)
    }

    #[inline(always)]
    fn column(&self, column: usize) -> Result<&ResultColumn, Error> {
        self.columns.get(column).ok_or_else(|| out_of_range("column", column, self.columns.len()))
    }

    fn value_type(&self, index: usize) -> ValueType {
        // The cells were packed with the numbers of value types.
        ValueType::from_number(self.cells.types[index]).unwrap_or(ValueType::Null)
    }

    /// Where a text or bytes begin in the heap, and their length.
    fn span(&self, index: usize) -> (usize, usize) {
        let value = self.cells.values[index];
        let len = value & ((1 << KMB_CELL_OFFSET_SHIFT) - 1);
        ((value >> KMB_CELL_OFFSET_SHIFT) as usize, len as usize)
    }

    #[inline(always)]
    pub(crate) fn cell(&self, row: usize, column: usize) -> Result<CellRef<'_>, Error> {
        let index = self.index(row, column)?;
        let value = self.cells.values[index];
        let bytes = || {
            let (start, len) = self.span(index);
            &self.cells.heap[start..start + len]
        };
        Ok(match self.value_type(index) {
            ValueType::Null => CellRef::Null,
            ValueType::Int64 => CellRef::Int64(value as i64),
            ValueType::Float64 => CellRef::Float64(f64::from_bits(value)),
            ValueType::Bool => CellRef::Bool(value != 0),
            ValueType::String => CellRef::Text(bytes()),
            ValueType::Bytes => CellRef::Bytes(bytes()),
        })
    }

    pub(crate) fn is_decimal(&self, column: usize) -> bool {
        self.columns[column].declared_type.as_bytes().starts_with(b"DECIMAL(")
    }

    /// The text in a cell, with the NUL behind it.
    fn text(&self, row: usize, column: usize) -> Result<&[u8], Error> {
        let index = self.index(row, column)?;
        match self.value_type(index) {
            ValueType::String => {
                let (start, len) = self.span(index);
                Ok(&self.cells.heap[start..=start + len])
            }
            _ => Err(self.other_type(row, column, "text")),
        }
    }

    /// INVALID_ARGUMENT: the cell has another type than the caller asked for.
    fn other_type(&self, row: usize, column: usize, wanted: &str) -> Error {
        let found = self.index(row, column).map_or(ValueType::Null, |index| self.value_type(index));
        let hint = match (found, wanted) {
            (ValueType::Bytes, "text") => "; CAST it AS TEXT in the query",
            _ => "",
        };
        let is_decimal = found == ValueType::String && self.is_decimal(column);
        let found = if is_decimal { "a decimal" } else { found.name() };
        let name = self.columns.get(column).map(|column| column.name.to_string_lossy());
        let name = name.unwrap_or_default();
        Error::invalid(format!(
            "row {row}, column {column} ({name:?}) holds {found}, not {wanted}{hint}"
        ))
    }
}

#[cold]
fn out_of_range(what: &str, index: usize, count: usize) -> Error {
    Error::invalid(format!("{what} is {index}; the result has {count} {what}s"))
}

/// A name for C. SQL allows no NUL in a name; if a server sends one, the name is cut there.
fn c_name(name: &str) -> CString {
    let until = name.find('\0').unwrap_or(name.len());
    CString::new(&name[..until]).unwrap_or_default()
}

/// A result for the caller, who frees it.
pub(crate) fn result_pointer(result: &QueryResult) -> Result<ResultPointer<KmbQueryResult>, Error> {
    let table = ResultTable::new(result)?;
    let (row_count, column_count) = (table.row_count, table.columns.len());
    let _internal = Box::into_raw(Box::new(table)).cast();
    let result = KmbQueryResult { _internal, row_count, column_count };
    Ok(ResultPointer(Box::into_raw(Box::new(result))))
}

/// Frees what [`result_pointer`] gave; NULL is harmless.
///
/// # Safety
/// It must not be freed yet.
pub(crate) unsafe fn free(result: *mut KmbQueryResult) {
    if !result.is_null() {
        // SAFETY: `result_pointer` made both from such boxes, and the caller frees them once.
        unsafe {
            let result = Box::from_raw(result);
            if !result._internal.is_null() {
                drop(Box::from_raw(result._internal.cast::<ResultTable>()));
            }
        }
    }
}

/// The table behind a result.
///
/// # Safety
/// The result must be NULL or not freed yet.
#[inline(always)]
pub(crate) unsafe fn table<'a>(result: *const KmbQueryResult) -> Result<&'a ResultTable, Error> {
    if result.is_null() {
        return Err(null("result"));
    }
    // SAFETY: the caller's promise.
    let table = unsafe { (*result)._internal.cast::<ResultTable>() };
    if table.is_null() {
        return Err(null("result->_internal"));
    }
    // SAFETY: `result_pointer` put it there.
    Ok(unsafe { &*table })
}

/// The integer in a cell; a boolean is 0 or 1, and a decimal must be whole. INVALID_ARGUMENT if the
/// cell has another type or does not exist.
///
/// value_out: receives the integer.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_query_result_get_i64(
    result: *const KmbQueryResult,
    row: usize,
    column: usize,
    value_out: *mut i64,
) -> KmbError {
    boundary!({
        let table = table(result)?;
        let value_out = OutParam::new("value_out", value_out)?;
        value_out.write(match table.cell(row, column)? {
            CellRef::Int64(value) => value,
            CellRef::Bool(value) => i64::from(value),
            cell => (cell.decimal_as_integer().filter(|_| table.is_decimal(column)))
                .ok_or_else(|| table.other_type(row, column, "an integer"))?,
        });
        Ok(())
    })
}

/// The text in a cell, NUL-terminated UTF-8. INVALID_ARGUMENT if the cell has another type or does
/// not exist. For strings that may contain NUL, use kmb_query_result_get_text.
///
/// text_out: receives the text, which belongs to the result and is valid until that is freed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_query_result_get_string(
    result: *const KmbQueryResult,
    row: usize,
    column: usize,
    text_out: *mut *const c_char,
) -> KmbError {
    boundary!({
        let table = table(result)?;
        let text_out = OutParam::new("text_out", text_out)?;
        text_out.write(table.text(row, column)?.as_ptr().cast());
        Ok(())
    })
}

/// Frees a query result. Call it only once; NULL is ignored.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_query_result_free(result: *mut KmbQueryResult) {
    // SAFETY: the caller passes NULL or a result of its own.
    quietly(|| unsafe { free(result) });
}

/// The floating-point number in a cell; an integer is converted if that is exact, and a decimal is
/// rounded to the nearest. For a decimal's exact digits, use kmb_query_result_get_text.
///
/// value_out: receives the number.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_query_result_get_f64(
    result: *const KmbQueryResult,
    row: usize,
    column: usize,
    value_out: *mut f64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let table = table(result)?;
        let value_out = OutParam::new("value_out", value_out)?;
        value_out.write(match table.cell(row, column)? {
            CellRef::Float64(value) => value,
            CellRef::Int64(value) if value as f64 as i128 == i128::from(value) => value as f64,
            CellRef::Int64(_) => {
                return Err(table.other_type(row, column, "a number that a double holds exactly"));
            }
            cell => (cell.decimal_as_real().filter(|_| table.is_decimal(column)))
                .ok_or_else(|| table.other_type(row, column, "a number"))?,
        });
        Ok(())
    })
}

/// The boolean in a cell; the integers 0 and 1 are converted.
///
/// value_out: receives the boolean.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_query_result_get_bool(
    result: *const KmbQueryResult,
    row: usize,
    column: usize,
    value_out: *mut bool,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let table = table(result)?;
        let value_out = OutParam::new("value_out", value_out)?;
        value_out.write(match table.cell(row, column)? {
            CellRef::Bool(value) => value,
            CellRef::Int64(value @ (0 | 1)) => value == 1,
            _ => return Err(table.other_type(row, column, "a boolean")),
        });
        Ok(())
    })
}

/// The text in a cell with its length.
///
/// text_out: receives the text, NUL-terminated UTF-8, which belongs to the result and is valid
/// until that is freed. text_len_out: receives its length, without the NUL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_query_result_get_text(
    result: *const KmbQueryResult,
    row: usize,
    column: usize,
    text_out: *mut *const c_char,
    text_len_out: *mut usize,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let table = table(result)?;
        let text_out = OutParam::new("text_out", text_out)?;
        let text_len_out = OutParam::new("text_len_out", text_len_out)?;
        let text = table.text(row, column)?;
        text_out.write(text.as_ptr().cast());
        text_len_out.write(text.len() - 1);
        Ok(())
    })
}

/// The bytes in a cell; a string is returned as UTF-8.
///
/// data_out: receives the bytes, which belong to the result and are valid until that is freed.
/// data_len_out: receives the length.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_query_result_get_bytes(
    result: *const KmbQueryResult,
    row: usize,
    column: usize,
    data_out: *mut *const u8,
    data_len_out: *mut usize,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let table = table(result)?;
        let data_out = OutParam::new("data_out", data_out)?;
        let data_len_out = OutParam::new("data_len_out", data_len_out)?;
        let (CellRef::Bytes(bytes) | CellRef::Text(bytes)) = table.cell(row, column)? else {
            return Err(table.other_type(row, column, "bytes"));
        };
        data_out.write(bytes.as_ptr());
        data_len_out.write(bytes.len());
        Ok(())
    })
}

/// Whether a cell is null.
///
/// null_out: receives true if it is.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_query_result_is_null(
    result: *const KmbQueryResult,
    row: usize,
    column: usize,
    null_out: *mut bool,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let table = table(result)?;
        let null_out = OutParam::new("null_out", null_out)?;
        null_out.write(matches!(table.cell(row, column)?, CellRef::Null));
        Ok(())
    })
}

/// The type of a cell's value.
///
/// type_out: receives the type.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_query_result_get_type(
    result: *const KmbQueryResult,
    row: usize,
    column: usize,
    type_out: *mut KmbParamType,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let table = table(result)?;
        let type_out = OutParam::new("type_out", type_out)?;
        let value_type = table.value_type(table.index(row, column)?);
        type_out.write(KmbParamType::from(value_type.number()));
        Ok(())
    })
}

/// A column's name or alias.
///
/// name_out: receives the name, NUL-terminated UTF-8, which belongs to the result and is valid
/// until that is freed. name_len_out: receives its length, without the NUL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_query_result_column_name(
    result: *const KmbQueryResult,
    column: usize,
    name_out: *mut *const c_char,
    name_len_out: *mut usize,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let table = table(result)?;
        let name_out = OutParam::new("name_out", name_out)?;
        let name_len_out = OutParam::new("name_len_out", name_len_out)?;
        let text = &table.column(column)?.name;
        name_out.write(text.as_ptr());
        name_len_out.write(text.as_bytes().len());
        Ok(())
    })
}

/// A column's declared type: INTEGER, REAL, TEXT or BLOB for a table column, the target type for a
/// CAST, and otherwise empty.
///
/// type_out: receives a NUL-terminated string, which belongs to the result and is valid until that
/// is freed. type_len_out: receives its length, without the NUL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_query_result_column_type(
    result: *const KmbQueryResult,
    column: usize,
    type_out: *mut *const c_char,
    type_len_out: *mut usize,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let table = table(result)?;
        let type_out = OutParam::new("type_out", type_out)?;
        let type_len_out = OutParam::new("type_len_out", type_len_out)?;
        let text = &table.column(column)?.declared_type;
        type_out.write(text.as_ptr());
        type_len_out.write(text.as_bytes().len());
        Ok(())
    })
}

/// The position that the result reflects.
///
/// position_out: receives the position.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_query_result_position(
    result: *const KmbQueryResult,
    position_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let table = table(result)?;
        OutParam::new("position_out", position_out)?.write(table.position);
        Ok(())
    })
}

/// Returns all cells as three arrays, for languages in which one call per cell is too slow.
///
/// cells_out: receives the arrays.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_query_result_cells(
    result: *const KmbQueryResult,
    cells_out: *mut KmbCells,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let table = table(result)?;
        OutParam::new("cells_out", cells_out)?.write(KmbCells {
            row_count: table.row_count,
            column_count: table.columns.len(),
            types: table.cells.types.as_ptr(),
            values: table.cells.values.as_ptr(),
            heap: table.cells.heap.as_ptr(),
            heap_len: table.cells.heap.len(),
        });
        Ok(())
    })
}
