//! The values that SQLite passes to a scan for the conditions of its plan.

use std::ffi::{CStr, c_char, c_int};
use std::{ptr, slice};

use kimberlite_value::{ParsedTime, Scalar};
use kimberlite_wire::limit;
use rusqlite::ffi;

use super::bounds::KeyOperand;
use crate::execution::functions::operand_scalar;

/// With a longer list, looking up each value takes as long as reading every event.
const MAX_LISTED_VALUES: usize = 10_000;

/// The operands of a scan, by their numbers in its plan.
pub struct Operands<'a> {
    values: &'a [*mut ffi::sqlite3_value],
    plan_text: Option<&'a CStr>,
}

impl<'a> Operands<'a> {
    /// # Safety
    /// SQLite has passed these to `xFilter`, which does not return while the result lives.
    pub(super) unsafe fn new(
        plan_text: *const c_char,
        argc: c_int,
        argv: *mut *mut ffi::sqlite3_value,
    ) -> Operands<'a> {
        let values = match usize::try_from(argc) {
            // SAFETY: SQLite passes argc values.
            Ok(count @ 1..) => unsafe { slice::from_raw_parts(argv, count) },
            _ => &[],
        };
        // SAFETY: it is null, or the C string that the plan has stored.
        let plan_text = (!plan_text.is_null()).then(|| unsafe { CStr::from_ptr(plan_text) });
        Operands { values, plan_text }
    }

    /// The number of the last operand.
    pub(super) fn last(&self) -> usize {
        self.values.len().saturating_sub(1)
    }

    /// The string stored with the plan; `None` if there is none, or was no memory for it.
    pub(super) fn plan_text(&self) -> Option<&'a str> {
        self.plan_text?.to_str().ok()
    }

    /// An operand that is a string of at most [`limit::ATTRIBUTE_BYTES`] printable bytes.
    pub fn short_string(&self, number: usize) -> Option<String> {
        let (value, mut texts) = (*self.values.get(number)?, Vec::new());
        // SAFETY: the value is valid.
        unsafe {
            (ffi::sqlite3_value_type(value) == ffi::SQLITE_TEXT).then_some(())?;
            add_text(value, &mut texts)?;
        }
        String::from_utf8(texts.pop()?).ok()
    }

    /// An operand, converted as for a column with INTEGER affinity.
    pub fn key(&self, number: usize) -> KeyOperand {
        let Some(&value) = self.values.get(number) else { return KeyOperand::Null };
        // SAFETY: the value is valid, and its text is read before any other call for it.
        unsafe {
            match ffi::sqlite3_value_numeric_type(value) {
                ffi::SQLITE_NULL => KeyOperand::Null,
                ffi::SQLITE_INTEGER => KeyOperand::Integer(ffi::sqlite3_value_int64(value)),
                ffi::SQLITE_FLOAT => KeyOperand::Real(ffi::sqlite3_value_double(value)),
                ffi::SQLITE_TEXT => {
                    let time = text_of(value).and_then(ParsedTime::parse);
                    time.map_or(KeyOperand::AboveNumbers, KeyOperand::Time)
                }
                _ => KeyOperand::AboveNumbers,
            }
        }
    }

    /// An operand as it is; `None` for NULL.
    #[inline]
    pub(super) fn scalar(&self, number: usize) -> Option<Scalar<'a>> {
        // SAFETY: the values are valid for as long as the operands.
        unsafe { operand_scalar(self.values, number) }
    }

    /// The texts to look up for an attribute that equals an operand, which may be the list of an
    /// IN. `None` if only reading every event can tell.
    pub fn texts(&self, number: usize) -> Option<Vec<Vec<u8>>> {
        let (operand, mut texts) = (*self.values.get(number)?, Vec::new());
        let mut value = ptr::null_mut();
        // SAFETY: the operand is valid, and so is each value of its list until the next is asked
        // for. SQLite answers SQLITE_ERROR for an operand that is not a list.
        unsafe {
            let mut code = ffi::sqlite3_vtab_in_first(operand, &mut value);
            if code == ffi::SQLITE_ERROR {
                return add_text(operand, &mut texts).map(|()| texts);
            }
            for _ in 0..MAX_LISTED_VALUES {
                if code != ffi::SQLITE_OK {
                    break;
                }
                add_text(value, &mut texts)?;
                code = ffi::sqlite3_vtab_in_next(operand, &mut value);
            }
            (code == ffi::SQLITE_DONE).then_some(texts)
        }
    }
}

/// Adds the text to look up for a value, unless no attribute can equal it. `None` if there is no
/// such text. The value stays as it is, because SQLite may use it again.
///
/// # Safety
/// `value` is valid now.
unsafe fn add_text(value: *mut ffi::sqlite3_value, texts: &mut Vec<Vec<u8>>) -> Option<()> {
    // SAFETY: the value is valid, and its text is copied before any other call for it.
    unsafe {
        match ffi::sqlite3_value_type(value) {
            ffi::SQLITE_NULL | ffi::SQLITE_BLOB => {}
            ffi::SQLITE_INTEGER => texts.push(ffi::sqlite3_value_int64(value).to_string().into()),
            ffi::SQLITE_TEXT => {
                // No attribute is longer or has such characters, but spaces and digits may yet make
                // the two equal.
                let is_plain = |text: &&[u8]| {
                    text.len() as u64 <= limit::ATTRIBUTE_BYTES
                        && !text.iter().any(u8::is_ascii_control)
                };
                texts.push(text_of(value).filter(is_plain)?.to_vec());
            }
            // SQLite may round a real when it makes a text of it.
            _ => return None,
        }
    }
    Some(())
}

/// The bytes of a text; `None` without memory for them.
///
/// # Safety
/// `value` is valid, and the result is dropped before any other call for it.
unsafe fn text_of<'a>(value: *mut ffi::sqlite3_value) -> Option<&'a [u8]> {
    // SAFETY: see above; the pointer is requested before the length.
    unsafe {
        let start = ffi::sqlite3_value_text(value);
        let length = usize::try_from(ffi::sqlite3_value_bytes(value)).unwrap_or(0);
        (!start.is_null()).then(|| slice::from_raw_parts(start, length))
    }
}
