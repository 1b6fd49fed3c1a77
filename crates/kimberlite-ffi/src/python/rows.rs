//! Builds the rows of a query result; see `_cells.py` and `_rows.py`.

use std::ptr::null_mut;
use std::slice::from_raw_parts;

use kimberlite_wire::ValueType;

use super::api::Object;
use super::object::{
    Failure, Outcome, Slots, boolean, bytes, float, list, none, require, signed, string, tuple,
    unsigned,
};
use crate::generated::{KMB_CELL_OFFSET_SHIFT, KMB_OK};
use crate::results::{KmbCells, kmb_query_result_cells, kmb_query_result_position, query_result};

pub(super) unsafe fn describe_result(_: &Object, arguments: &Object) -> Outcome {
    let [address] = arguments.unpack()?;
    let result = address.to_pointer()?;
    let (mut cells, mut position) = ([0; size_of::<KmbCells>()], 0);
    // SAFETY: the caller keeps the result alive, and outputs may be unaligned.
    let table = unsafe {
        require(kmb_query_result_cells(result, cells.as_mut_ptr().cast(), null_mut()) == KMB_OK)?;
        require(kmb_query_result_position(result, &raw mut position, null_mut()) == KMB_OK)?;
        query_result::table(result).or(Err(Failure::Declined))?
    };
    let mut texts = Vec::new();
    for column in &table.columns {
        texts.push(bytes(column.name.as_bytes())?);
        texts.push(bytes(column.declared_type.as_bytes())?);
    }
    tuple([bytes(&cells)?, unsigned(table.row_count as u64)?, tuple(texts)?, unsigned(position)?])
}

fn cell(kind: u8, value: u64, heap: &[u8]) -> Outcome {
    let (start, len) = (value >> KMB_CELL_OFFSET_SHIFT, value & ((1 << KMB_CELL_OFFSET_SHIFT) - 1));
    let data = || &heap[start as usize..][..len as usize];
    match ValueType::from_number(kind).ok_or(Failure::Declined)? {
        ValueType::Null => Ok(none()),
        ValueType::Int64 => signed(value as i64),
        ValueType::Float64 => float(f64::from_bits(value)),
        ValueType::Bool => Ok(boolean(value != 0)),
        ValueType::String => string(data()),
        ValueType::Bytes => bytes(data()),
    }
}

pub(super) unsafe fn build_rows(constants: &Object, arguments: &Object) -> Outcome {
    let ([class], [cells, start, end, indexes]) = (constants.unpack()?, arguments.unpack()?);
    let slots = Slots::of(class, [c"_indexes", c"_values"])?;
    let (cells, range) = (cells.as_bytes()?, start.to_usize()?..end.to_usize()?);
    require(cells.len() == size_of::<KmbCells>())?;
    // SAFETY: the bytes come from `describe_result`, and the caller keeps that result alive.
    let (width, kinds, values, heap) = unsafe {
        let cells = cells.as_ptr().cast::<KmbCells>().read_unaligned();
        let (width, count) = (cells.column_count, cells.row_count * cells.column_count);
        let heap = from_raw_parts(cells.heap, cells.heap_len);
        (width, from_raw_parts(cells.types, count), from_raw_parts(cells.values, count), heap)
    };
    let (mut rows, mut row) = (Vec::with_capacity(range.len()), Vec::with_capacity(width));
    for number in range {
        for index in number * width..(number + 1) * width {
            row.push(cell(kinds[index], values[index], heap)?);
        }
        let values = tuple(row.drain(..))?;
        rows.push(match indexes.optional() {
            Some(indexes) => slots.create([indexes.share(), values])?,
            None => values,
        });
    }
    list(rows)
}
