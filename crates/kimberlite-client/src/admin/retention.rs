//! Retention policies and legal holds.

use bytes::Bytes;
use kimberlite_wire::{
    Error, PlaceHoldRequest, ReleaseHoldRequest, Request, Response, SetPolicyRequest, Tagged, tag,
};

use super::generated_types::{
    HoldEventsOptions, HoldEventsResult, PlaceHoldOptions, PlaceHoldResult, ReleaseHoldResult,
    SetPolicyOptions, SetPolicyResult,
};
use super::values::milliseconds;
use crate::client::Client;
use crate::config::CallOptions;
use crate::types::{StreamId, unexpected_response};

pub(super) async fn set_policy(
    client: &Client,
    options: &SetPolicyOptions,
    call: &CallOptions,
) -> Result<SetPolicyResult, Error> {
    let has_setting = options.keep_for.or(options.expire_after).is_some() || options.pack_blocks;
    let merges = !options.replace;
    if merges && !(has_setting || options.locked || options.whole_stream || options.delete_empty) {
        return Err(Error::invalid(
            "set_policy has no setting to change; to clear settings or remove the policy, set \
             replace and give the settings that remain",
        ));
    }
    let request = SetPolicyRequest {
        stream_id: options.stream.map_or(0, u64::from),
        prefix: options.prefix.clone().unwrap_or_default(),
        keep_for_ms: milliseconds("keep_for_ms", options.keep_for.unwrap_or_default())?,
        locked: options.locked,
        dry_run: options.dry_run,
        expire_after_ms: milliseconds("expire_after_ms", options.expire_after.unwrap_or_default())?,
        whole_stream: options.whole_stream,
        pack_blocks: options.pack_blocks,
        preserve_keep_for: merges && options.keep_for.is_none(),
        preserve_expire_after: merges && options.expire_after.is_none(),
        preserve_pack_blocks: merges && !options.pack_blocks,
        is_merge: merges,
    };
    let request = Tagged::from(Request::SetPolicy(request));
    let request = request.with(tag::DELETE_EMPTY, options.delete_empty);
    let body = match client.request(request, call).await? {
        Response::SetPolicy(body) => body,
        other => return Err(unexpected_response(&other)),
    };
    Ok(SetPolicyResult {
        streams: body.streams,
        expiring: body.expiring,
        shortens_retention: body.shortens_retention,
        position: body.position,
    })
}

pub(super) async fn place_hold(
    client: &Client,
    name: &str,
    options: &PlaceHoldOptions,
    call: &CallOptions,
) -> Result<PlaceHoldResult, Error> {
    let request = hold_request(name, options.stream, options.subject.as_deref());
    let HoldEventsResult { created, position, .. } = place(client, request, call).await?;
    Ok(PlaceHoldResult { created, position })
}

pub(super) async fn hold_events(
    client: &Client,
    name: &str,
    options: &HoldEventsOptions,
    call: &CallOptions,
) -> Result<HoldEventsResult, Error> {
    let request = hold_request(name, options.stream, options.subject.as_deref());
    place(client, request.with(tag::COUNT_HELD, true), call).await
}

fn hold_request(name: &str, stream: Option<StreamId>, subject: Option<&str>) -> Tagged<Request> {
    Tagged::from(Request::PlaceHold(PlaceHoldRequest {
        name: name.to_string(),
        stream_id: stream.map_or(0, u64::from),
        subject: subject.unwrap_or_default().to_string(),
    }))
}

async fn place(
    client: &Client,
    request: Tagged<Request>,
    call: &CallOptions,
) -> Result<HoldEventsResult, Error> {
    let answer = client.backend.call(request, Bytes::new(), call, None).await?;
    let Response::PlaceHold(body) = answer.body else {
        return Err(unexpected_response(&answer.body));
    };
    let counted = answer.tags.get(tag::HELD_EVENTS);
    let (events, is_counted) = (counted.unwrap_or(0), counted.is_some());
    Ok(HoldEventsResult { created: body.created, position: body.position, events, is_counted })
}

pub(super) async fn release_hold(
    client: &Client,
    name: &str,
    call: &CallOptions,
) -> Result<ReleaseHoldResult, Error> {
    let request = ReleaseHoldRequest { name: name.to_string() };
    match client.request(Request::ReleaseHold(request), call).await? {
        Response::ReleaseHold(body) => {
            Ok(ReleaseHoldResult { released: body.released, position: body.position })
        }
        other => Err(unexpected_response(&other)),
    }
}
