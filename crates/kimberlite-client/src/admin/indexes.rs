//! Indexes on JSON fields.

use kimberlite_wire::{Error, Request, Response, SetIndexRequest};

use super::generated_types::IndexChange;
use crate::client::Client;
use crate::config::CallOptions;
use crate::types::unexpected_response;

pub(super) fn create_index(
    client: &Client,
    streams: &str,
    path: &str,
    call: &CallOptions,
) -> impl Future<Output = Result<IndexChange, Error>> {
    set_index(client, (streams, path), false, call)
}

pub(super) fn drop_index(
    client: &Client,
    streams: &str,
    path: &str,
    call: &CallOptions,
) -> impl Future<Output = Result<IndexChange, Error>> {
    set_index(client, (streams, path), true, call)
}

async fn set_index(
    client: &Client,
    (streams, path): (&str, &str),
    is_dropped: bool,
    call: &CallOptions,
) -> Result<IndexChange, Error> {
    let request = SetIndexRequest { streams: streams.into(), path: path.into(), is_dropped };
    match client.request(Request::SetIndex(request), call).await? {
        Response::SetIndex(body) => {
            Ok(IndexChange { changed: body.changed, position: body.position })
        }
        other => Err(unexpected_response(&other)),
    }
}
