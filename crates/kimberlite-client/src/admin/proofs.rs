//! Signed checkpoints and proofs. The checks themselves are in `kimberlite-proof`.

use bytes::Bytes;
use chrono::{DateTime, SecondsFormat};
use kimberlite_proof::{
    ChainLink, Checkpoint, EventProof, Hash, HistoryVerifier, check_disclosure, inspect_proof,
};
use kimberlite_wire::block::{BLOCK_HEADER_BYTES, BlockHeader, BlockView};
use kimberlite_wire::{
    DataClass, Error, ErrorCode, ErrorReason, ProveRequest, Request, Response, SignLedgerRequest,
    SignLedgerResponse, Tagged, tag,
};

use super::generated_types::{
    EventRange, HistoryDetails, HistoryReport, ProveOptions, ProvenEvent, SignedCheckpointOptions,
    VerifiedCheckpoint, VerifyHistoryInDetailOptions, VerifyHistoryOptions,
};
use super::ledger::{LedgerPage, read_history, unknown_class, was_restored};
use crate::client::Client;
use crate::config::CallOptions;
use crate::types::{StreamId, unexpected_response};
use crate::wait::background::unix_time_ns;

impl Client {
    /// The number of records in the tenant's ledger.
    pub async fn ledger_size(&self, call: &CallOptions) -> Result<u64, Error> {
        Ok(LedgerPage::read(self, 0, false, call).await?.size)
    }

    /// The RFC 6962 consistency proof between two sizes of the tenant's ledger, as witnesses
    /// require it. Needs the admin or auditor role.
    pub async fn consistency_proof(
        &self,
        old_size: u64,
        size: u64,
        call: &CallOptions,
    ) -> Result<Vec<Hash>, Error> {
        if old_size > size {
            return Err(Error::invalid(format!("old_size {old_size} exceeds size {size}")));
        }
        if old_size == 0 || old_size == size {
            return Ok(Vec::new());
        }
        Ok(sign_ledger(self, old_size, size, call).await?.consistency)
    }
}

async fn sign_ledger(
    client: &Client,
    since_size: u64,
    tree_size: u64,
    call: &CallOptions,
) -> Result<SignLedgerResponse, Error> {
    let request = Request::SignLedger(SignLedgerRequest { since_size, tree_size });
    match client.request(request, call).await? {
        Response::SignLedger(body) => Ok(body),
        other => Err(unexpected_response(&other)),
    }
}

pub(super) async fn signed_checkpoint(
    client: &Client,
    options: &SignedCheckpointOptions,
    call: &CallOptions,
) -> Result<String, Error> {
    let tenant_id = client.backend.tenant_id();
    let since = options.since.as_deref().map(Checkpoint::parse_unverified).transpose()?;
    since.iter().try_for_each(|since| since.check_tenant(tenant_id))?;
    let signed = sign_ledger(client, since.as_ref().map_or(0, |since| since.size), 0, call).await?;
    let new = Checkpoint::parse_unverified(&signed.checkpoint)?;
    let log_id = client.log_id();
    if !new.is_from(&log_id, tenant_id) {
        return Err(new.foreign(&log_id));
    }
    if let Some(since) = since {
        if !since.is_from(&log_id, tenant_id)
            && !was_restored(client, &since, new.size, call).await?
        {
            return Err(since.foreign(&log_id));
        }
        since.check_extended_by(&new, &signed.consistency)?;
    }
    Ok(signed.checkpoint)
}

pub(super) async fn prove(
    client: &Client,
    stream: StreamId,
    offset: u64,
    options: &ProveOptions,
    call: &CallOptions,
) -> Result<String, Error> {
    match fetch_proof(client, stream, offset, options, call).await {
        // An erasure can rewrite the block after the database has chosen its ledger record.
        Err(e) if e.code == ErrorCode::ProofInvalid => {
            fetch_proof(client, stream, offset, options, call).await
        }
        other => other,
    }
}

async fn fetch_proof(
    client: &Client,
    stream: StreamId,
    offset: u64,
    options: &ProveOptions,
    call: &CallOptions,
) -> Result<String, Error> {
    let request = Request::Prove(ProveRequest { stream_id: stream.0, offset, tree_size: 0 });
    let request =
        Tagged::from(request).with(tag::ALLOW_OTHER_SUBJECTS, options.allow_other_subjects);
    let answer = client.backend.call(request, Bytes::new(), call, None).await?;
    let Response::Prove(body) = &answer.body else { return Err(unexpected_response(&answer.body)) };
    if answer.cut {
        let detail = "the event's block exceeds max_response_bytes; raise that option";
        return Err(Error::new(ErrorCode::LimitExceeded, detail));
    }
    let mut links = Vec::new();
    for header in body.headers.chunks(BLOCK_HEADER_BYTES) {
        links.push(ChainLink::from(&BlockHeader::decode(header)?));
    }
    let block = answer.payload.concat();
    let proof = EventProof {
        record: &body.record,
        stream_name: &body.stream_name,
        data_class: DataClass::from_number(body.data_class).ok_or_else(unknown_class)?,
        offset,
        previous: body.previous,
        block: &block,
        links,
    };
    let text = proof.to_text(body.record_index, &body.inclusion, &body.checkpoint);
    if inspect_proof(&text)?.stream_id != stream.0 {
        return Err(Error::protocol("the response proves an event of another stream"));
    }
    // A server of 0.1.1 sends any block.
    if !options.allow_other_subjects {
        let parsed = BlockView::parse(&block)?;
        let (view, _) = parsed.ok_or_else(|| Error::protocol("the proof's block is truncated"))?;
        check_disclosure(&view, offset)?;
    }
    Ok(text)
}

pub(super) async fn verify_history(
    client: &Client,
    checkpoint: &str,
    public_key: &str,
    options: &VerifyHistoryOptions,
    call: &CallOptions,
) -> Result<HistoryReport, Error> {
    let options = VerifyHistoryInDetailOptions { allow_unverifiable: options.allow_unverifiable };
    let HistoryDetails { mut report, given_up, .. } =
        verify_history_in_detail(client, checkpoint, public_key, &options, call).await?;
    // The result has a fixed shape in some languages, and so no list of its own for these.
    let start = |range: &EventRange| (range.stream_id.0, range.first_offset);
    for range in given_up {
        let at = report.erased.partition_point(|erased| start(erased) < start(&range));
        report.erased.insert(at, range);
    }
    Ok(report)
}

pub(super) async fn verify_history_in_detail(
    client: &Client,
    checkpoint: &str,
    public_key: &str,
    options: &VerifyHistoryInDetailOptions,
    call: &CallOptions,
) -> Result<HistoryDetails, Error> {
    let tenant_id = client.backend.tenant_id();
    let log_id = client.backend.connected_log_id(call).await?;
    let mut verifier = HistoryVerifier::new(checkpoint, public_key, log_id, tenant_id)?;
    // A lagging member would look like a rollback.
    read_history(client, &mut verifier, &CallOptions { stale: false, ..*call }).await?;
    let report = verifier.finish(unix_time_ns())?;
    if !options.allow_unverifiable {
        check_all_verified(&report.unverifiable)?;
    }
    Ok(HistoryDetails {
        unhashed_writers: report.unhashed_writers,
        given_up: ranges(&report.given_up),
        supplied_times: report.supplied_times,
        supplied_until_ns: report.migration.map_or(0, |migration| migration.last_ns),
        sealed_ns: report.migration.map_or(0, |migration| migration.sealed_ns),
        report: history_report(report),
    })
}

fn check_all_verified(unverifiable: &[kimberlite_proof::EventRange]) -> Result<(), Error> {
    let Some(first) = unverifiable.first() else { return Ok(()) };
    let count = (unverifiable.iter())
        .map(|range| range.end_offset - range.first_offset)
        .fold(0, u64::saturating_add);
    let detail = format!(
        "{count} of the signed events cannot be verified, starting at offset {} of stream {}: the \
         token may not read them, or an erasure rewrote their block after the checkpoint. Use an \
         admin token and a newer checkpoint, or set allow_unverifiable to list them",
        first.first_offset, first.stream_id
    );
    Err(Error::new(ErrorCode::ProofInvalid, detail)
        .with_reason(ErrorReason::UnverifiableEvents)
        .with_value(count))
}

fn history_report(report: kimberlite_proof::HistoryReport) -> HistoryReport {
    HistoryReport {
        origin: report.origin,
        checkpoint_size: report.checkpoint_size,
        streams: report.streams,
        events: report.events,
        restores: report.restores,
        erased: ranges(&report.erased),
        expired: ranges(&report.expired),
        rewritten: ranges(&report.rewritten),
        unverifiable: ranges(&report.unverifiable),
    }
}

fn ranges(ranges: &[kimberlite_proof::EventRange]) -> Vec<EventRange> {
    let convert = |&kimberlite_proof::EventRange { stream_id, first_offset, end_offset }| {
        EventRange { stream_id: StreamId(stream_id), first_offset, end_offset }
    };
    ranges.iter().map(convert).collect()
}

pub(super) fn verify_proof(
    proof: &str,
    public_key: &str,
    origin: &str,
) -> Result<ProvenEvent, Error> {
    let event = kimberlite_proof::verify_proof(proof, public_key, origin)?;
    let time = |ns| DateTime::from_timestamp_nanos(ns).to_rfc3339_opts(SecondsFormat::AutoSi, true);
    Ok(ProvenEvent {
        tenant_id: event.tenant_id,
        stream_id: StreamId(event.stream_id),
        stream_name: event.stream_name,
        offset: event.offset,
        timestamp_ns: event.timestamp_ns,
        data: event.data,
        event_type: event.event_type.unwrap_or_default(),
        subject: event.subject.unwrap_or_default(),
        event_id: event.event_id.unwrap_or_default(),
        event_time: event.time_ns.map(time).unwrap_or_default(),
        metadata: event.metadata.unwrap_or_default(),
        written_by: event.written_by.unwrap_or_default(),
        acting_for: event.acting_for.unwrap_or_default(),
        purpose: event.purpose.unwrap_or_default(),
        rewritten: event.rewritten,
        checkpoint_size: event.checkpoint_size,
        other_events: event.other_events,
        other_subjects: event.other_subjects,
    })
}

pub(super) fn verify_checkpoint(
    checkpoint: &str,
    public_key: &str,
    origin: &str,
) -> Result<VerifiedCheckpoint, Error> {
    let kimberlite_proof::VerifiedCheckpoint { origin, size, root, witnesses, .. } =
        kimberlite_proof::verify_checkpoint(checkpoint, public_key, origin)?;
    Ok(VerifiedCheckpoint { origin, size, root: root.to_vec(), witnesses })
}
