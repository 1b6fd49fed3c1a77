//! Converts the cells of a result to times. One call converts a column, because in several
//! languages a native call costs more than converting a cell.

use std::ffi::c_char;

use kimberlite_value::ParsedTime;
use kimberlite_wire::{Error, ValueType};

use crate::boundary::arguments::{null, slice, text};
use crate::boundary::boundary;
use crate::detail::KmbDetail;
use crate::generated::{KMB_CELL_OFFSET_SHIFT, KMB_TIME_NS_FROM, KMB_TIME_SECONDS_BELOW};
use crate::numbers::KmbError;

const NANOS_PER_SECOND: i64 = 1_000_000_000;

/// Seconds since the Unix epoch, rounded down, and nanoseconds.
type Time = [i64; 2];

const NOT_A_TIME: Time = [0, -1];

fn of_string(string: &[u8]) -> Time {
    ParsedTime::parse(string).map_or(NOT_A_TIME, |time| {
        let seconds = time.seconds();
        [seconds as i64, (time.nanos - seconds * i128::from(NANOS_PER_SECOND)) as i64]
    })
}

fn of_units<const PER_SECOND: i64>(count: i64) -> Time {
    [count.div_euclid(PER_SECOND), count.rem_euclid(PER_SECOND) * (NANOS_PER_SECOND / PER_SECOND)]
}

fn of_unnamed_units(count: i64) -> Time {
    match count.unsigned_abs() {
        ..KMB_TIME_SECONDS_BELOW => [count, 0],
        KMB_TIME_NS_FROM.. => of_units::<NANOS_PER_SECOND>(count),
        _ => NOT_A_TIME,
    }
}

fn integer_rule(column_name: &str) -> fn(i64) -> Time {
    let suffix = column_name.as_bytes().last_chunk::<3>().copied().unwrap_or_default();
    match &suffix.map(|byte| byte.to_ascii_lowercase()) {
        b"_ms" => of_units::<1_000>,
        b"_us" => of_units::<1_000_000>,
        b"_ns" => of_units::<NANOS_PER_SECOND>,
        _ => of_unnamed_units,
    }
}

fn string_in(heap: &[u8], value: u64) -> Result<&[u8], Error> {
    let (start, len) = (value >> KMB_CELL_OFFSET_SHIFT, value & ((1 << KMB_CELL_OFFSET_SHIFT) - 1));
    let string = heap.get(start as usize..).and_then(|rest| rest.get(..len as usize));
    string.ok_or_else(|| Error::invalid("values has a string that is outside heap"))
}

/// Converts one column of cells to times. Strings are parsed as in SQL comparisons. An integer
/// counts from 1970 in the unit that ends the column's name (_ms, _us or _ns); without one, see
/// KMB_TIME_SECONDS_BELOW and KMB_TIME_NS_FROM.
///
/// types, values, row_count, column_count, heap, heap_len: the fields of a KmbCells, or copies.
/// column: the column's index. name: its name, name_len bytes of UTF-8. times_out: receives two
/// numbers per row: the seconds since the Unix epoch, rounded down, and the remaining nanoseconds,
/// which are -1 if the cell is not a time. After an error, its contents are unspecified.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_cells_to_times(
    types: *const u8,
    values: *const u64,
    row_count: usize,
    column_count: usize,
    heap: *const u8,
    heap_len: usize,
    column: usize,
    name: *const c_char,
    name_len: usize,
    times_out: *mut i64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        if column >= column_count {
            let detail = format!("column is {column}, but column_count is {column_count}");
            return Err(Error::invalid(detail));
        }
        if times_out.is_null() && row_count > 0 {
            return Err(null("times_out"));
        }
        let count = row_count.saturating_mul(column_count);
        let (values, types) = (slice("values", values, count)?, slice("types", types, count)?);
        let heap = slice("heap", heap, heap_len)?;
        let of_integer = integer_rule(text("name", name, name_len)?);
        for row in 0..row_count {
            let cell = row * column_count + column;
            let time = match ValueType::from_number(types[cell]) {
                Some(ValueType::Int64) => of_integer(values[cell].cast_signed()),
                Some(ValueType::String) => of_string(string_in(heap, values[cell])?),
                _ => NOT_A_TIME,
            };
            times_out.cast::<Time>().add(row).write_unaligned(time);
        }
        Ok(())
    })
}
