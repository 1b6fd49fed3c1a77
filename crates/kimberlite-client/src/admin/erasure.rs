//! Files erasure requests, and makes the decisions that they wait for.

use kimberlite_wire::{
    EraseRequest, ErasureDecision, Error, Request, Response, SubjectFinding, Tagged, tag,
};

use super::generated_types::{
    EraseOptions, EraseSubjectsOptions, ErasureOutcome, ErasureReceipt, ResolveErasureOptions,
    SubjectMatch,
};
use super::proofs::prove;
use super::removal::{ranges, remove};
use crate::client::Client;
use crate::config::CallOptions;
use crate::types::{StreamId, unexpected_response};

pub(super) async fn erase(
    client: &Client,
    reference: &str,
    options: &EraseOptions,
    call: &CallOptions,
) -> Result<ErasureReceipt, Error> {
    Ok(send(client, request(reference, options), options.dry_run, call).await?.receipt)
}

pub(super) async fn erase_subjects(
    client: &Client,
    reference: &str,
    subjects: &[String],
    options: &EraseSubjectsOptions,
    call: &CallOptions,
) -> Result<ErasureOutcome, Error> {
    let EraseSubjectsOptions { stream, prefix, offsets, dry_run, .. } = options.clone();
    let options = EraseOptions { stream, prefix, offsets, dry_run, ..EraseOptions::default() };
    let request = request(reference, &options).with(tag::SUBJECTS, subjects.to_vec());
    send(client, request, dry_run, call).await
}

pub(super) async fn resolve_erasure(
    client: &Client,
    reference: &str,
    options: &ResolveErasureOptions,
    call: &CallOptions,
) -> Result<ErasureOutcome, Error> {
    let ResolveErasureOptions { erase_kept, erase_new, keep_new, accept_unmatched, dry_run } =
        *options;
    let decision = ErasureDecision { erase_kept, erase_new, keep_new, accept_unmatched };
    let request = request(reference, &EraseOptions::default().dry_run(dry_run));
    send(client, request.with(tag::DECISION, decision), dry_run, call).await
}

fn request(reference: &str, options: &EraseOptions) -> Tagged<Request> {
    Tagged::from(Request::Erase(EraseRequest {
        reference: reference.to_string(),
        subject: options.subject.clone().unwrap_or_default(),
        stream_id: options.stream.map_or(0, u64::from),
        prefix: options.prefix.clone().unwrap_or_default(),
        offsets: options.offsets.clone().unwrap_or_default(),
        dry_run: options.dry_run,
    }))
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
        trail => prove(client, StreamId(trail), body.audit_offset, call).await.map_err(|e| {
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
