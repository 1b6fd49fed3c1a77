//! Retention policies and legal holds.

use bytes::Bytes;
use kimberlite_wire::{
    Error, ErrorReason, PlaceHoldRequest, ReleaseHoldRequest, Request, Response, SetPolicyRequest,
    Tagged, tag,
};

use super::generated_types::{
    PlaceHoldOptions, PlaceHoldResult, ReleaseHoldResult, SetPolicyOptions, SetPolicyResult,
};
use super::values::milliseconds;
use crate::client::Client;
use crate::config::CallOptions;
use crate::types::unexpected_response;

pub(super) async fn set_policy(
    client: &Client,
    options: &SetPolicyOptions,
    call: &CallOptions,
) -> Result<SetPolicyResult, Error> {
    let summary_types = options.summary_types.iter().flat_map(|types| types.split(','));
    let summary_types = Vec::from_iter(summary_types.map(|name| name.trim().to_string()));
    let has_setting = options.keep_for.or(options.expire_after).is_some()
        || options.pack_blocks
        || options.expire_summaries
        || !summary_types.is_empty();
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
    let request = request
        .with(tag::DELETE_EMPTY, options.delete_empty)
        .with(tag::SUMMARY_TYPES, summary_types)
        .with(tag::EXPIRE_SUMMARIES, options.expire_summaries);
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
    let needs_events = options.subject.is_some() && !options.in_advance;
    let request = PlaceHoldRequest {
        name: name.to_string(),
        stream_id: options.stream.map_or(0, u64::from),
        subject: options.subject.clone().unwrap_or_default(),
    };
    let request = Tagged::from(Request::PlaceHold(request))
        .with(tag::COUNT_HELD, true)
        .with(tag::NEEDS_EVENTS, needs_events);
    let answer = client.backend.call(request, Bytes::new(), call, None).await?;
    let Response::PlaceHold(body) = answer.body else {
        return Err(unexpected_response(&answer.body));
    };
    let counted = answer.tags.get(tag::HELD_EVENTS);
    // A server that could not check first has placed the hold. The caller must still learn that it
    // protects nothing. Releasing it needs another permission, and is never safe to do unasked.
    if needs_events && body.created && counted == Some(0) {
        let detail = format!(
            "the hold {name:?} was placed, but no event in its scope has its subject. If the \
             subject is misspelled, place another hold and release this one"
        );
        let error = Error::invalid(detail).with_reason(ErrorReason::SubjectWithoutEvents);
        return Err(error.with_value(1));
    }
    Ok(PlaceHoldResult {
        created: body.created,
        position: body.position,
        events: counted.unwrap_or(0),
        is_counted: counted.is_some(),
    })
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
