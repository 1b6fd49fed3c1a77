//! A statement that SQLite has compiled: its parameters, columns and rows.

use std::ffi::{CStr, c_char, c_int};
use std::slice;

use kimberlite_wire::rows::RowBatchBuilder;
use kimberlite_wire::{Column, Error, Value};
use rusqlite::ffi;

use crate::execution::UTF8;
use crate::execution::resources::limits::VALUE_BYTES;

/// A compiled statement, or null if the text contained none. It must be dropped before its
/// connection.
pub(super) struct SqliteStatement(pub(super) *mut ffi::sqlite3_stmt);

// SAFETY: as for the connection, with which it is kept.
unsafe impl Send for SqliteStatement {}

impl Drop for SqliteStatement {
    fn drop(&mut self) {
        // SAFETY: the statement is null or not finalized yet.
        unsafe { ffi::sqlite3_finalize(self.0) };
    }
}

impl SqliteStatement {
    /// Whether the text contained no statement.
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_null()
    }

    /// Whether it has columns, changes nothing as far as SQLite knows, and is not a plain EXPLAIN,
    /// whose result contains memory addresses. EXPLAIN QUERY PLAN is harmless.
    pub(super) fn only_reads(&self) -> bool {
        // SAFETY: the statement is not null and not finalized.
        unsafe {
            ffi::sqlite3_stmt_readonly(self.0) != 0
                && ffi::sqlite3_column_count(self.0) > 0
                && ffi::sqlite3_stmt_isexplain(self.0) != 1
        }
    }

    /// Binds the parameters, whose number the front end has checked. It may have inlined some.
    pub(super) fn bind(&self, params: &[Value]) -> Result<(), Error> {
        // SAFETY: the statement is valid.
        let used = unsafe { ffi::sqlite3_bind_parameter_count(self.0) };
        (1..=used).zip(params).try_for_each(|(number, value)| self.bind_one(number, value))
    }

    fn bind_one(&self, number: c_int, value: &Value) -> Result<(), Error> {
        // SAFETY: the statement is valid and not running; TRANSIENT copies texts and blobs before
        // the call returns, and the pointer of an empty one is not null.
        let code = unsafe {
            match value {
                Value::Null => ffi::sqlite3_bind_null(self.0, number),
                Value::Int64(value) => ffi::sqlite3_bind_int64(self.0, number, *value),
                Value::Bool(value) => ffi::sqlite3_bind_int64(self.0, number, i64::from(*value)),
                Value::Float64(value) => ffi::sqlite3_bind_double(self.0, number, *value),
                Value::String(value) => ffi::sqlite3_bind_text64(
                    self.0,
                    number,
                    value.as_ptr().cast(),
                    value.len() as u64,
                    ffi::SQLITE_TRANSIENT(),
                    UTF8,
                ),
                Value::Bytes(value) => ffi::sqlite3_bind_blob64(
                    self.0,
                    number,
                    value.as_ptr().cast(),
                    value.len() as u64,
                    ffi::SQLITE_TRANSIENT(),
                ),
            }
        };
        match code {
            ffi::SQLITE_OK => Ok(()),
            ffi::SQLITE_TOOBIG => {
                let bytes = match value {
                    Value::String(value) => value.len(),
                    Value::Bytes(value) => value.len(),
                    _ => 0,
                };
                let what = format!("the size of parameter {number} in bytes");
                Err(Error::limit(&what, bytes as u64, VALUE_BYTES))
            }
            code => {
                Err(Error::invalid(format!("parameter {number} was rejected with code {code}")))
            }
        }
    }

    /// The columns of the result.
    pub(super) fn columns(&self) -> Vec<Column> {
        // SAFETY: the statement is valid.
        let count = unsafe { ffi::sqlite3_column_count(self.0) };
        let column = |number| {
            // SAFETY: the statement is valid and has the column; both are null or C strings that
            // remain until the next call about the column.
            let (name, declared) = unsafe {
                let name = text(ffi::sqlite3_column_name(self.0, number));
                (name, text(ffi::sqlite3_column_decltype(self.0, number)))
            };
            Column { name: name.unwrap_or_default(), declared_type: declared.unwrap_or_default() }
        };
        (0..count).map(column).collect()
    }

    /// Resets the statement to its start, without parameters, and returns how many steps of
    /// SQLite's machine it has run since the last reset.
    pub(super) fn reset(&self) -> c_int {
        // SAFETY: the statement is valid.
        unsafe {
            // This returns the code of the last step, which was handled then.
            ffi::sqlite3_reset(self.0);
            ffi::sqlite3_clear_bindings(self.0);
            ffi::sqlite3_stmt_status(self.0, ffi::SQLITE_STMTSTATUS_VM_STEP, 1)
        }
    }

    /// Resets the statement to its start, and keeps its parameters.
    pub(super) fn rewind(&self) {
        // SAFETY: the statement is valid. The result is the code of the last step.
        unsafe { ffi::sqlite3_reset(self.0) };
    }

    /// Goes to the next row: SQLITE_ROW, SQLITE_DONE or an error.
    pub(super) fn step(&self) -> c_int {
        // SAFETY: the statement is valid.
        unsafe { ffi::sqlite3_step(self.0) }
    }

    /// Adds the current row, which `step` has just reached, to a batch. False if a value needs more
    /// memory than there is, or the batch grows beyond `max_batch_bytes`.
    pub(super) fn push_row(
        &self,
        columns: usize,
        batch: &mut RowBatchBuilder,
        max_batch_bytes: u64,
    ) -> bool {
        for column in 0..c_int::try_from(columns).unwrap_or(0) {
            // SAFETY: the statement is on a row that has the column.
            match unsafe { ffi::sqlite3_column_type(self.0, column) } {
                ffi::SQLITE_INTEGER => {
                    // SAFETY: as above.
                    batch.push_i64(unsafe { ffi::sqlite3_column_int64(self.0, column) });
                }
                ffi::SQLITE_FLOAT => {
                    // SAFETY: as above.
                    batch.push_f64(unsafe { ffi::sqlite3_column_double(self.0, column) });
                }
                ffi::SQLITE_TEXT => {
                    // SAFETY: as above; the pointer is requested before the length.
                    let bytes = unsafe {
                        let start = ffi::sqlite3_column_text(self.0, column);
                        self.column_bytes(column, start)
                    };
                    let Some(bytes) = bytes else { return false };
                    // A cast can make a text of bytes that are not UTF-8; they are returned as
                    // bytes.
                    match std::str::from_utf8(bytes) {
                        Ok(text) => batch.push_str(text),
                        Err(_) => batch.push_bytes(bytes),
                    }
                }
                ffi::SQLITE_BLOB => {
                    // SAFETY: as above; the pointer is requested before the length.
                    let bytes = unsafe {
                        let start = ffi::sqlite3_column_blob(self.0, column).cast();
                        self.column_bytes(column, start)
                    };
                    let Some(bytes) = bytes else { return false };
                    batch.push_bytes(bytes);
                }
                _ => batch.push_null(),
            }
            if batch.byte_len() as u64 > max_batch_bytes {
                return false;
            }
        }
        batch.finish_row();
        true
    }

    /// The bytes of a column, until the next call on the statement; `None` if memory ran out.
    ///
    /// # Safety
    /// SQLite has just returned `start` for the column of the current row.
    unsafe fn column_bytes(&self, column: c_int, start: *const u8) -> Option<&[u8]> {
        // SAFETY: the statement is on a row that has the column.
        let length = unsafe { ffi::sqlite3_column_bytes(self.0, column) };
        let length = usize::try_from(length).ok()?;
        match (start.is_null(), length) {
            // An empty blob has no pointer.
            (true, 0) => Some(&[]),
            (true, _) => None,
            // SAFETY: SQLite holds this many bytes there until the next call on the statement.
            (false, _) => Some(unsafe { slice::from_raw_parts(start, length) }),
        }
    }
}

/// # Safety
/// `pointer` is null or a C string that remains valid for the length of the call.
unsafe fn text(pointer: *const c_char) -> Option<String> {
    if pointer.is_null() {
        return None;
    }
    // SAFETY: see above.
    Some(unsafe { CStr::from_ptr(pointer) }.to_string_lossy().into_owned())
}
