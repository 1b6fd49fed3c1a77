//! Turns a stream's name and `from_now` into the place at which a subscription starts.

use std::sync::Arc;

use bytes::Bytes;
use kimberlite_wire::constant::FROM_NOW;
use kimberlite_wire::session::NamedStream;
use kimberlite_wire::{Error, ErrorCode, Request, Response, StreamInfoRequest};

use super::options::SubscribeOptions;
use crate::backend::Backend;
use crate::config::CallOptions;
use crate::types::{StreamId, unexpected_response};

/// Completes the options' stream and start, and returns the backend to receive events from.
pub(super) async fn resolve(
    backend: &Arc<Backend>,
    options: &mut SubscribeOptions,
    call: &CallOptions,
) -> Result<Arc<Backend>, Error> {
    let Some(given) = options.stream else {
        if options.from_now {
            options.from.position = FROM_NOW;
        }
        return Ok(Arc::clone(backend));
    };
    let name = options.stream_name.as_deref();
    let stream = match name.map_or(Some(given), |name| backend.cached_stream_id(name)) {
        Some(known) if !options.from_now => known,
        _ => {
            let by_id = StreamInfoRequest { stream_id: given.0, name: String::new() };
            let request = match name {
                Some(name) => NamedStream::new(name).lookup()?,
                None => Request::StreamInfo(by_id),
            };
            let found = match backend.call(request, Bytes::new(), call, None).await?.body {
                Response::StreamInfo(body) => body.stream,
                other => return Err(unexpected_response(&other)),
            };
            if options.from_now {
                options.from.offset = found.next_offset;
            }
            StreamId(found.stream_id)
        }
    };
    if let Some(name) = name {
        let is_unchecked =
            options.from.offset != 0 && !options.from_now && options.last_timestamp_ns == 0;
        if is_unchecked
            && backend
                .read_streams()
                .get(name, options.filter.is_some())
                .is_some_and(|known| known != stream.0)
        {
            let detail = format!("the stream {name:?} was replaced; read it again from its start");
            return Err(Error::new(ErrorCode::StreamNotFound, detail));
        }
    }
    (options.stream, options.from.stream_id) = (Some(stream), stream.0);
    Ok(name.map_or_else(|| Arc::clone(backend), |name| Arc::new(backend.pinned_to(name, stream))))
}
