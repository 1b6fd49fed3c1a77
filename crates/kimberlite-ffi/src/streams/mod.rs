//! Streams: creating and listing them, appending to them, and proving what they hold.

mod aggregate;
mod append;
mod append_array;
mod append_options;
mod blocks;
mod command;
mod command_structs;
mod generated_options;
mod send_buffer;
mod transact;
mod verification;

use std::ffi::c_char;

use kimberlite_client::StreamId;
use kimberlite_wire::{CompletionKind, Error};

pub use aggregate::*;
pub use append::*;
pub use append_array::*;
pub use blocks::*;
pub use command::*;
pub use command_structs::*;
pub use generated_options::{KmbAppendOptions, KmbSubjectCondition};
pub use send_buffer::*;
pub use transact::*;
pub use verification::*;

use crate::boundary::arguments::{OutParam, c_text, data_class, text};
use crate::boundary::boundary;
use crate::calls::{Call, KmbCallOptions};
use crate::detail::KmbDetail;
use crate::generated::KMB_CREATE_EXACT_NAME;
use crate::numbers::KmbError;
use crate::objects::client::{self, KmbClient};
use crate::owned::ResultPointer;
use crate::queue::KmbQueue;
use crate::results::{KmbStreamList, stream_list_pointer};

fn create_stream(
    call: Call<u64>,
    client: *mut KmbClient,
    name: &str,
    data_class: u8,
    flags: u32,
) -> Result<(), Error> {
    if flags & !KMB_CREATE_EXACT_NAME != 0 {
        return Err(Error::invalid("flags must be 0 or KMB_CREATE_EXACT_NAME"));
    }
    let (name, class) = (name.to_string(), self::data_class(data_class.into())?);
    call.run(client::get(client)?, async move |client, options| {
        let (stream, _) = client.create_stream_with(&name, class, flags != 0, &options).await?;
        Ok(stream.0)
    })
}

fn list_streams(
    call: Call<ResultPointer<KmbStreamList>>,
    client: *mut KmbClient,
) -> Result<(), Error> {
    call.run(client::get(client)?, async move |client, options| {
        Ok(stream_list_pointer(client.list_streams(&options).await?))
    })
}

fn stream_info(
    call: Call<ResultPointer<KmbStreamList>>,
    client: *mut KmbClient,
    stream_id: u64,
) -> Result<(), Error> {
    call.run(client::get(client)?, async move |client, options| {
        Ok(stream_list_pointer(vec![client.stream_info(StreamId(stream_id), &options).await?]))
    })
}

fn stream_by_name(
    call: Call<ResultPointer<KmbStreamList>>,
    client: *mut KmbClient,
    name: &str,
) -> Result<(), Error> {
    let name = name.to_string();
    call.run(client::get(client)?, async move |client, options| {
        Ok(stream_list_pointer(vec![client.stream_by_name(&name, &options).await?]))
    })
}

/// Creates a stream, or returns the one with the same name and data class. STREAM_EXISTS if that
/// stream has another class, or if its name differs in ASCII case.
///
/// name: UTF-8 of name_len bytes. data_class: `KMB_DATA_CLASS_*`. flags: KMB_CREATE_EXACT_NAME
/// also checks the case on a server of 0.1.1. stream_id_out: receives the stream's id.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_stream_create(
    client: *mut KmbClient,
    name: *const c_char,
    name_len: usize,
    data_class: u8,
    flags: u32,
    call: *const KmbCallOptions,
    stream_id_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let call =
            Call::blocking(OutParam::new("stream_id_out", stream_id_out)?).with_options(call)?;
        create_stream(call, client, text("name", name, name_len)?, data_class, flags)
    })
}

/// Submits kmb_stream_create. The completion's values: the stream's id.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_stream_create(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    name: *const c_char,
    name_len: usize,
    data_class: u8,
    flags: u32,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::CreateStream;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        create_stream(call, client, text("name", name, name_len)?, data_class, flags)
    })
}

/// Creates a stream, or returns the one with the same name and data class. STREAM_EXISTS if the
/// stream of that name has another class.
///
/// name: 1 to `KMB_LIMIT_STREAM_NAME_BYTES` bytes of NUL-terminated UTF-8. data_class:
/// `KMB_DATA_CLASS_*`. stream_id_out: receives the stream's id.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_client_create_stream(
    client: *mut KmbClient,
    name: *const c_char,
    data_class: u8,
    stream_id_out: *mut u64,
) -> KmbError {
    boundary!({
        let call = Call::blocking(OutParam::new("stream_id_out", stream_id_out)?);
        create_stream(call, client, c_text("name", name)?, data_class, 0)
    })
}

/// Lists all of the tenant's streams, by id.
///
/// list_out: receives the list; the caller frees it with kmb_stream_list_free.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_list_streams(
    client: *mut KmbClient,
    call: *const KmbCallOptions,
    list_out: *mut *mut KmbStreamList,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let list_out = OutParam::new("list_out", list_out)?;
        list_streams(Call::blocking(list_out).with_options(call)?, client)
    })
}

/// Submits kmb_list_streams. The completion's result: the KmbStreamList.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_list_streams(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::ListStreams;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        list_streams(call, client)
    })
}

/// Describes the stream with an id, as a list of one. STREAM_NOT_FOUND if there is none.
///
/// list_out: receives the list; the caller frees it with kmb_stream_list_free.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_stream_info(
    client: *mut KmbClient,
    stream_id: u64,
    call: *const KmbCallOptions,
    list_out: *mut *mut KmbStreamList,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let list_out = OutParam::new("list_out", list_out)?;
        stream_info(Call::blocking(list_out).with_options(call)?, client, stream_id)
    })
}

/// Submits kmb_stream_info. The completion's result: the KmbStreamList of one.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_stream_info(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    stream_id: u64,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::StreamInfo;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        stream_info(call, client, stream_id)
    })
}

/// Describes the stream with a name, as a list of one. Case does not matter for ASCII letters.
/// STREAM_NOT_FOUND if there is none.
///
/// name: UTF-8 of name_len bytes. list_out: receives the list; the caller frees it with
/// kmb_stream_list_free.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_stream_by_name(
    client: *mut KmbClient,
    name: *const c_char,
    name_len: usize,
    call: *const KmbCallOptions,
    list_out: *mut *mut KmbStreamList,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let list_out = OutParam::new("list_out", list_out)?;
        let call = Call::blocking(list_out).with_options(call)?;
        stream_by_name(call, client, text("name", name, name_len)?)
    })
}

/// Submits kmb_stream_by_name. The completion's result: the KmbStreamList of one.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_stream_by_name(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    name: *const c_char,
    name_len: usize,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::StreamInfo;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        stream_by_name(call, client, text("name", name, name_len)?)
    })
}
