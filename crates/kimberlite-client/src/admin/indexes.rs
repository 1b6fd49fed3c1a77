//! Indexes on JSON fields.

use kimberlite_wire::{Error, Request, Response, SetIndexRequest, Tagged, tag};

use super::generated_types::{CreateIndexOptions, IndexChange};
use crate::client::Client;
use crate::config::CallOptions;
use crate::types::unexpected_response;

pub(super) async fn create_index(
    client: &Client,
    streams: &str,
    path: &str,
    options: &CreateIndexOptions,
    call: &CallOptions,
) -> Result<IndexChange, Error> {
    let request = Tagged::from(set_index(streams, path, false)).with(tag::UNIQUE, options.unique);
    send(client, request, call).await
}

pub(super) async fn drop_index(
    client: &Client,
    streams: &str,
    path: &str,
    call: &CallOptions,
) -> Result<IndexChange, Error> {
    send(client, set_index(streams, path, true).into(), call).await
}

fn set_index(streams: &str, path: &str, is_dropped: bool) -> Request {
    Request::SetIndex(SetIndexRequest { streams: streams.into(), path: path.into(), is_dropped })
}

async fn send(
    client: &Client,
    request: Tagged<Request>,
    call: &CallOptions,
) -> Result<IndexChange, Error> {
    match client.request(request, call).await? {
        Response::SetIndex(body) => {
            Ok(IndexChange { changed: body.changed, position: body.position })
        }
        other => Err(unexpected_response(&other)),
    }
}
