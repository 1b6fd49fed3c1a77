//! Asks the database about commit times, which tell one history from another.

use bytes::Bytes;
use kimberlite_wire::{
    CheckHistoryRequest, CheckHistoryResponse, Error, ErrorCode, Place, Request, Response,
};

use crate::backend::Backend;
use crate::config::CallOptions;
use crate::types::unexpected_response;

/// The place after the commit at this time, in a stream or, with 0, in the database.
/// OFFSET_OUT_OF_RANGE if there is none.
pub(crate) async fn find_commit(
    backend: &Backend,
    stream_id: u64,
    last_timestamp_ns: u64,
    options: &CallOptions,
) -> Result<Place, Error> {
    let place = Place { stream_id, ..Place::default() };
    let request = CheckHistoryRequest { place, timestamp_ns: 0, last_timestamp_ns };
    Ok(check_history(backend, request, options).await?.after_last)
}

pub(crate) async fn check_history(
    backend: &Backend,
    request: CheckHistoryRequest,
    options: &CallOptions,
) -> Result<CheckHistoryResponse, Error> {
    match backend.call(Request::CheckHistory(request), Bytes::new(), options, None).await?.body {
        Response::CheckHistory(body) => Ok(body),
        other => Err(unexpected_response(&other)),
    }
}
