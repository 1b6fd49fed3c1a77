//! Arrow: results and events as streams of columns, by Arrow's C data and C stream interfaces. Only
//! the exports are used from outside. Arrays own what they point to, so they outlive everything
//! else.

mod c_interface;
mod columns;
mod events;
mod export;
mod rows;

use std::ffi::c_char;

use c_interface::{schema, schema_of, wanted_types};
use export::export;
use kimberlite_value::ArrowType;
use kimberlite_wire::Attribute;

use crate::boundary::arguments::{OutParam, null, text};
use crate::boundary::boundary;
use crate::detail::KmbDetail;
use crate::numbers::KmbError;
use crate::objects::{KmbCursor, KmbReader, cursor, reader};
use crate::results::{KmbPage, KmbQueryResult, query_result};

/// Arrow's struct ArrowSchema. This header defines it unless another one has.
pub struct ArrowSchema {
    _private: [u8; 0],
}

/// Arrow's struct ArrowArrayStream. This header defines it unless another one has.
///
/// Ownership: the caller provides the struct's memory and the library fills it in. Its last owner
/// calls its release, which frees everything but that memory. The arrays that it returns own their
/// data, so they outlive the stream, the client and the library's other objects. Threads: one at a
/// time. Its functions return 0 or an errno; get_last_error then returns the error's name and
/// detail.
pub struct ArrowArrayStream {
    _private: [u8; 0],
}

/// Exports a result to Arrow, as a stream of one or more batches of columns. It is copied, so the
/// result may be freed at any time, and exported again.
///
/// A column has the type of its values: int64, float64, bool, utf8 or binary, each with nulls. If
/// it has no values it has its declared type, else null. Mixed values are converted if no
/// information is lost: integers to floats, strings to bytes, and booleans to integers.
/// INVALID_ARGUMENT names the row and the column of any other mixture. A CAST declares its column's
/// type; NUMERIC without a size is float64. A decimal column is decimal128 with its precision and
/// scale.
///
/// schema: NULL, or the types that the caller wants: a struct with a child for each column, in
/// order, whose format is n, b, l, g, u, z or d:P,S; names do not matter. stream_out: receives the
/// stream; the caller calls its release.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_query_result_arrow(
    result: *const KmbQueryResult,
    schema: *const ArrowSchema,
    stream_out: *mut ArrowArrayStream,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let table = query_result::table(result)?;
        let stream_out = OutParam::new("stream_out", stream_out.cast())?;
        let wanted = wanted_types(schema.cast(), table.columns.len())?;
        stream_out.write(export(rows::ResultBatches::new(table, wanted)?));
        Ok(())
    })
}

/// Exports the remaining rows of a cursor to Arrow, as a stream with a batch of columns for each
/// batch of rows. Getting the schema or a batch waits as kmb_cursor_next does. Closing the cursor
/// ends the stream with CLOSED (ECANCELED). Releasing the stream closes the cursor; closing it
/// again has no effect. A cursor can be exported only once.
///
/// A column without a declared type gets the type of its first values. The stream reads ahead up to
/// 65,536 rows to find them, and otherwise uses the null type. Later values are converted as in
/// kmb_query_result_arrow; an incompatible one ends the stream with INVALID_ARGUMENT (EINVAL),
/// naming the row and column. Use CAST or pass a schema to fix the types in advance.
///
/// schema: as for kmb_query_result_arrow. stream_out: receives the stream; the caller calls its
/// release.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_cursor_arrow(
    cursor: *mut KmbCursor,
    schema: *const ArrowSchema,
    stream_out: *mut ArrowArrayStream,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let state = cursor::get(cursor)?;
        let stream_out = OutParam::new("stream_out", stream_out.cast())?;
        let wanted = wanted_types(schema.cast(), state.columns().len())?;
        state.begin_export()?;
        stream_out.write(export(rows::CursorBatches::new(cursor, state, wanted)));
        Ok(())
    })
}

/// Returns the schema that kmb_cursor_arrow would choose, without consuming any rows. It may read
/// ahead, and then waits as kmb_cursor_next does.
///
/// schema_out: receives the schema; the caller calls its release.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_cursor_arrow_schema(
    cursor: *mut KmbCursor,
    schema_out: *mut ArrowSchema,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let state = cursor::get(cursor)?;
        let schema_out = OutParam::new("schema_out", schema_out.cast())?;
        schema_out.write(schema_of(&rows::cursor_fields(&state)?));
        Ok(())
    })
}

/// Returns the Arrow type for a type name from DESCRIBE, such as date32 for calendar_date. SDKs use
/// it to convert the times, dates and booleans that kmb_cursor_arrow exports as numbers and
/// strings. It is the null type if the name is unknown or the type depends on the values.
///
/// name: UTF-8. schema_out: receives the type; the caller calls its release.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_arrow_type_find(
    name: *const c_char,
    name_len: usize,
    schema_out: *mut ArrowSchema,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let found = ArrowType::named(text("name", name, name_len)?).unwrap_or(ArrowType::Null);
        let schema_out = OutParam::new("schema_out", schema_out.cast())?;
        schema_out.write(schema(&found.format(), "", true, Vec::new()));
        Ok(())
    })
}

/// Exports a page's events to Arrow, as a stream of one batch with the columns offset (uint64),
/// timestamp (nanoseconds, UTC) and data (binary). They are copied, so the page may be freed at any
/// time. The offsets count up from first_offset, so they are wrong for filtered, backward and
/// multi-stream pages; use kmb_page_origins or kmb_reader_arrow for those.
///
/// page: a page from the library or one that the caller made; only count, first_offset, data,
/// data_len, lens and timestamps are read. INVALID_ARGUMENT if the lengths do not add up to
/// data_len. stream_out: receives the stream; the caller calls its release.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_page_arrow(
    page: *const KmbPage,
    stream_out: *mut ArrowArrayStream,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        if page.is_null() {
            return Err(null("page"));
        }
        let stream_out = OutParam::new("stream_out", stream_out.cast())?;
        let batch = events::copied(&page.read_unaligned())?;
        stream_out.write(export(events::SingleBatch::new(batch)));
        Ok(())
    })
}

/// Exports the remaining events of a reader to Arrow, as a stream with a batch for each page and
/// the columns of kmb_page_arrow. The data is not copied again: a batch keeps its page. Getting a
/// batch waits as kmb_reader_next does. Closing the reader ends the stream with CLOSED (ECANCELED).
/// Releasing the stream closes the reader; closing it again has no effect.
///
/// stream_out: receives the stream; the caller calls its release.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_reader_arrow(
    reader: *mut KmbReader,
    stream_out: *mut ArrowArrayStream,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let state = reader::get(reader)?;
        let stream_out = OutParam::new("stream_out", stream_out.cast())?;
        stream_out.write(export(events::ReaderBatches::new(reader, state, Vec::new())));
        Ok(())
    })
}

/// Like kmb_reader_arrow, with a further column for each selected attribute: type, subject,
/// event_id (utf8), time (nanoseconds, UTC) and metadata (utf8), in this order. A value is null if
/// the event lacks the attribute.
///
/// attributes: the selection, each as the bit 1 << KMB_ATTRIBUTE_…. stream_out: receives the
/// stream; the caller calls its release.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_reader_arrow_with_attributes(
    reader: *mut KmbReader,
    attributes: u32,
    stream_out: *mut ArrowArrayStream,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let state = reader::get(reader)?;
        let stream_out = OutParam::new("stream_out", stream_out.cast())?;
        let attributes = Attribute::of_set(attributes)?.collect();
        stream_out.write(export(events::ReaderBatches::new(reader, state, attributes)));
        Ok(())
    })
}
