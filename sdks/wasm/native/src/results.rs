//! The results of operations, in the form in which the native addon gives them to JavaScript.

use kimberlite_client::{PackedCells, Page, QueryResult, StreamInfo};

use crate::message::write;
use crate::response::{CallResponse, CallResult};

/// The bytes of a column of numbers, which are little-endian in every module.
fn bytes_of<T: Copy + Into<u64>>(numbers: &[T]) -> &[u8] {
    // SAFETY: the columns are of `u32` and `u64`, which have no padding.
    unsafe { std::slice::from_raw_parts(numbers.as_ptr().cast(), size_of_val(numbers)) }
}

/// A page. JavaScript reads the pieces as one; the addon's `PageParts` describes them.
pub fn of_page(page: &Page) -> CallResponse {
    let (columns, origins) = (page.attribute_columns(), page.origin_columns());
    let numbers = [
        page.count() as u64,
        page.first_offset(),
        page.stream_end_offset(),
        page.position(),
        u64::from(columns.set()),
        page.data().len() as u64,
        page.resume_offset(),
        origins.stream_ids().len() as u64,
    ];
    let pieces = [
        bytes_of(page.timestamps()),
        bytes_of(origins.offsets()),
        bytes_of(origins.positions()),
        bytes_of(origins.stream_ids()),
        bytes_of(page.lens()),
        bytes_of(columns.ends()),
        bytes_of(origins.sources()),
        bytes_of(origins.text_ends()),
        origins.text().as_bytes(),
        page.data(),
        columns.data(),
    ];
    CallResponse::of(&numbers, write(&[], &pieces))
}

/// The rows of a result: values, types and heap.
pub fn of_rows(result: &QueryResult) -> CallResult {
    let cells = PackedCells::of(result)?;
    let numbers = [result.row_count() as u64, result.column_count() as u64, result.position()];
    Ok(CallResponse::of(
        &numbers,
        write(&[], &[bytes_of(&cells.values), &cells.types, &cells.heap]),
    ))
}

/// Adds a second message: the name and the declared type of each column.
pub fn with_columns(mut response: CallResponse, result: &QueryResult) -> CallResult {
    let texts: Vec<&[u8]> = result
        .columns()
        .iter()
        .flat_map(|column| [column.name.as_bytes(), column.declared_type.as_bytes()])
        .collect();
    response.more = write(&[], &texts);
    Ok(response)
}

/// A stream's description. The second message is its head.
pub fn of_stream(stream: &StreamInfo) -> CallResponse {
    let numbers = [
        stream.stream_id,
        u64::from(stream.data_class),
        stream.next_offset,
        stream.created_ns,
        stream.last_timestamp_ns,
        stream.data_bytes,
    ];
    let mut response = CallResponse::of(&[], write(&numbers, &[stream.name.as_bytes()]));
    response.more = write(&[], &[&stream.head]);
    response
}
