//! Files erasure requests, and makes the decisions that they wait for.
//!
//! Each call takes what it erases as a required argument, so that a missing value cannot widen it.

use kimberlite_wire::{
    EraseRequest, ErasureDecision, Error, Request, Response, SubjectFinding, Tagged, tag,
};

use super::generated_types::{
    EraseOffsetsOptions, EraseStreamOptions, EraseSubjectOptions, EraseSubjectsOptions,
    ErasureOutcome, ErasureReceipt, ResolveErasureOptions, SubjectMatch,
};
use super::removal::{ranges, remove};
use crate::client::Client;
use crate::config::CallOptions;
use crate::types::{StreamId, unexpected_response};

pub(super) async fn erase_subject(
    client: &Client,
    reference: &str,
    subject: &str,
    options: &EraseSubjectOptions,
    call: &CallOptions,
) -> Result<ErasureReceipt, Error> {
    let EraseSubjectOptions { stream, prefix, dry_run, .. } = options.clone();
    let options = EraseSubjectsOptions { stream, prefix, dry_run, ..Default::default() };
    Ok(erase_subjects(client, reference, &[subject.to_string()], &options, call).await?.receipt)
}

pub(super) async fn erase_subjects(
    client: &Client,
    reference: &str,
    subjects: &[String],
    options: &EraseSubjectsOptions,
    call: &CallOptions,
) -> Result<ErasureOutcome, Error> {
    debug_assert!(!subjects.is_empty(), "a request without subjects selects a whole stream");
    let request = EraseRequest {
        stream_id: options.stream.map_or(0, u64::from),
        prefix: options.prefix.clone().unwrap_or_default(),
        offsets: options.offsets.clone().unwrap_or_default(),
        ..request(reference, options.dry_run)
    };
    let request = Tagged::from(Request::Erase(request)).with(tag::SUBJECTS, subjects.to_vec());
    send(client, request, options.dry_run, call).await
}

pub(super) async fn erase_offsets(
    client: &Client,
    reference: &str,
    stream: StreamId,
    offsets: &[u64],
    options: &EraseOffsetsOptions,
    call: &CallOptions,
) -> Result<ErasureReceipt, Error> {
    debug_assert!(!offsets.is_empty(), "a request without offsets selects a whole stream");
    let request = EraseRequest {
        stream_id: stream.into(),
        offsets: offsets.to_vec(),
        ..request(reference, options.dry_run)
    };
    Ok(send(client, Request::Erase(request).into(), options.dry_run, call).await?.receipt)
}

pub(super) async fn erase_stream(
    client: &Client,
    reference: &str,
    stream: StreamId,
    options: &EraseStreamOptions,
    call: &CallOptions,
) -> Result<ErasureReceipt, Error> {
    let request = EraseRequest { stream_id: stream.into(), ..request(reference, options.dry_run) };
    Ok(send(client, Request::Erase(request).into(), options.dry_run, call).await?.receipt)
}

pub(super) async fn resolve_erasure(
    client: &Client,
    reference: &str,
    options: &ResolveErasureOptions,
    call: &CallOptions,
) -> Result<ErasureOutcome, Error> {
    let ResolveErasureOptions {
        erase_kept,
        erase_new,
        keep_new,
        accept_unmatched,
        dry_run,
        accept_similar,
    } = *options;
    let decision = ErasureDecision { erase_kept, erase_new, keep_new, accept_unmatched };
    let mut request = Tagged::from(Request::Erase(request(reference, dry_run)));
    // This field marks the request as a decision, so it is sent even if it is all false.
    request.tags.set(tag::DECISION, decision);
    send(client, request.with(tag::ACCEPT_SIMILAR, accept_similar), dry_run, call).await
}

/// Returns a request that selects nothing yet.
fn request(reference: &str, dry_run: bool) -> EraseRequest {
    EraseRequest { reference: reference.to_string(), dry_run, ..EraseRequest::default() }
}

async fn send(
    client: &Client,
    request: Tagged<Request>,
    dry_run: bool,
    call: &CallOptions,
) -> Result<ErasureOutcome, Error> {
    let subjects = request.tags.or_default(tag::SUBJECTS);
    let answer = remove(client, request, dry_run, call).await?;
    let findings = answer.tags.or_default(tag::FINDINGS);
    let body = match answer.body {
        Response::Erase(body) => body,
        other => return Err(unexpected_response(&other)),
    };
    let proof = match body.audit_stream_id {
        0 => String::new(),
        trail => client.prove(StreamId(trail), body.audit_offset, call).await.map_err(|e| {
            let detail = format!("the erasure is complete, but its proof failed: {}", e.detail);
            e.with_detail(detail)
        })?,
    };
    let named = |(subject, SubjectFinding { events, is_unmatched, similar })| SubjectMatch {
        subject,
        events,
        is_unmatched,
        similar,
    };
    Ok(ErasureOutcome {
        receipt: ErasureReceipt {
            erased: body.erased,
            erased_earlier: body.erased_earlier,
            kept: body.kept,
            shared: body.shared,
            unsalted: body.unsalted,
            audit_records: body.audit_records,
            ranges: ranges(&body.ranges),
            kept_ranges: ranges(&body.kept_ranges),
            truncated: body.truncated,
            position: body.position,
            proof,
        },
        subjects: subjects.into_iter().zip(findings.subjects).map(named).collect(),
        held_mentions: ranges(&findings.held_mentions),
        new_events: findings.new_events,
        unconfirmed: findings.unconfirmed,
    })
}
