//! Checks requests that write, on the caller's thread, and turns them into operations to queue.

use std::sync::Arc;

use bytes::Bytes;
use kimberlite_proof::MIGRATION_WRITER;
use kimberlite_wire::attributes::{ERASED_TYPE, check_name};
use kimberlite_wire::system_event_type::REMOVAL;
use kimberlite_wire::{
    AppendKey, AppendRequest, Attribute, CreateStreamRequest, DataClass, Error, ErrorCode,
    EventBatch, Operation, SetAppendRuleRequest, TransactRequest,
};
use serde_json::value::RawValue;

use super::{append_rules, bodies, worker_groups};
use crate::caller::Caller;
use crate::permissions;
use crate::prefixes;
use crate::queue::{
    AppendOperation, EventsRequest, ReaderChange, StreamEvents, Transaction, WriteOperation,
};
use crate::state::{AppendRule, AppliedState, Requirements, stream_names};

/// The longest name that fits into a block beside the largest event and its attributes.
const MAX_WRITER_BYTES: u64 = 8 << 10;

/// A member may not have applied the tenant's creation yet, so it leaves the tenant to the
/// committer, who decides on a state that a majority confirms.
pub(crate) fn check_caller(
    applied: &AppliedState,
    caller: &Caller,
    operation: Operation,
) -> Result<(), Error> {
    applied.check_open()?;
    match applied.may_lag {
        true => permissions::check_role(caller, operation, caller.role(), caller.tenant_id()),
        false => permissions::check(&applied.catalogue(), caller, operation),
    }
}

/// Also hashes a large append, so that the committer need not.
pub(crate) fn append(
    applied: &AppliedState,
    caller: &Arc<Caller>,
    request: &AppendRequest,
    payload: Bytes,
    separates_blocks: bool,
) -> Result<WriteOperation, Error> {
    check_caller(applied, caller, Operation::Append)?;
    let AppendRequest { stream_id, producer_id, sequence, acked_below, .. } = *request;
    let numbers = (AppendKey { producer_id, sequence }, acked_below);
    let (mut checked, batch) =
        events(caller, numbers, request.count, payload, request.payload_crc)?;
    let target = (stream_id, request.expected_offset);
    let verified = append_rules::verify(applied, caller.tenant_id(), stream_id, &batch);
    let lay_out = if separates_blocks { bodies::lay_out_singly } else { bodies::lay_out };
    let laid_out = lay_out(applied, caller, target, batch, &mut checked.payload_len);
    let append = StreamEvents { verified, ..laid_out };
    let request = EventsRequest { stream_id, ..checked };
    Ok(WriteOperation::Append(AppendOperation { request, append }))
}

pub(crate) fn transact(
    applied: &AppliedState,
    caller: &Arc<Caller>,
    request: &TransactRequest,
    payload: Bytes,
) -> Result<WriteOperation, Error> {
    check_caller(applied, caller, Operation::Transact)?;
    Ok(WriteOperation::Transact(transaction(applied, caller, request, payload)?.0))
}

/// Also returns the events of each append.
pub(crate) fn transaction(
    applied: &AppliedState,
    caller: &Arc<Caller>,
    request: &TransactRequest,
    payload: Bytes,
) -> Result<(Transaction, Vec<EventBatch>), Error> {
    request.check()?;
    let TransactRequest { producer_id, sequence, acked_below, .. } = *request;
    let numbers = (AppendKey { producer_id, sequence }, acked_below);
    let (mut checked, batch) =
        events(caller, numbers, request.count, payload, request.payload_crc)?;
    let counts: Vec<u32> = request.appends.iter().map(|append| append.count).collect();
    let batches =
        if counts == [batch.count()] { vec![batch] } else { batch.split_by_counts(&counts)? };
    let parts = request.appends.iter().zip(batches.iter().cloned());
    let appends = parts.map(|(append, batch)| {
        // The same events for other streams are no repeat.
        checked.digest = crc32c::crc32c_append(checked.digest, &append.stream_id.to_le_bytes());
        checked.digest = crc32c::crc32c_append(checked.digest, &append.count.to_le_bytes());
        let target = (append.stream_id, append.expected_offset);
        let verified = append_rules::verify(applied, caller.tenant_id(), append.stream_id, &batch);
        let laid_out = bodies::lay_out(applied, caller, target, batch, &mut checked.payload_len);
        StreamEvents { verified, ..laid_out }
    });
    let (appends, unchanged) = (appends.collect(), request.unchanged.clone());
    Ok((Transaction { request: checked, appends, unchanged }, batches))
}

/// What appends and transactions have in common.
fn events(
    caller: &Arc<Caller>,
    (key, acked_below): (AppendKey, u64),
    count: u32,
    payload: Bytes,
    payload_crc: u32,
) -> Result<(EventsRequest, EventBatch), Error> {
    check_producer(key, acked_below)?;
    let name_bytes = caller.principal().len() as u64;
    if name_bytes > MAX_WRITER_BYTES {
        let what = "the length of the principal's name in bytes";
        return Err(Error::limit(what, name_bytes, MAX_WRITER_BYTES));
    }
    if caller.principal() == MIGRATION_WRITER {
        let detail = format!(
            "the name {MIGRATION_WRITER} is reserved for migrated events; rename the token"
        );
        return Err(Error::new(ErrorCode::PermissionDenied, detail));
    }
    let batch = EventBatch::from_wire(count, payload, payload_crc)?;
    check_events(&batch)?;
    let request = EventsRequest {
        caller: caller.clone(),
        stream_id: 0,
        producer_id: key.producer_id,
        sequence: key.sequence,
        acked_below,
        count,
        digest: payload_crc,
        payload_len: batch.stored_bytes(),
    };
    Ok((request, batch))
}

/// Validates what the format of a batch does not constrain.
pub(crate) fn check_events(batch: &EventBatch) -> Result<(), Error> {
    check_metadata(batch)?;
    check_types(batch)
}

/// Readers recognize tombstones and removal notices by their type.
fn check_types(batch: &EventBatch) -> Result<(), Error> {
    let Some(types) = batch.attributes().column(Attribute::Type) else { return Ok(()) };
    for (index, value) in types.enumerate() {
        for (name, purpose) in [(ERASED_TYPE, "erased events"), (REMOVAL, "removal notices")] {
            if value == name.as_bytes() {
                let detail =
                    format!("event {index}'s type is {name}, which is reserved for {purpose}");
                return Err(Error::invalid(detail));
            }
        }
    }
    Ok(())
}

/// SQL and every SDK take stored metadata for a JSON object.
fn check_metadata(batch: &EventBatch) -> Result<(), Error> {
    let is_object = |json: &[u8]| {
        serde_json::from_slice::<&RawValue>(json).is_ok_and(|json| json.get().starts_with('{'))
    };
    let mut values = batch.attributes().column(Attribute::Metadata).into_iter().flatten();
    match values.position(|json| !json.is_empty() && !is_object(json)) {
        Some(index) => {
            Err(Error::invalid(format!("event {index}'s metadata is not a JSON object")))
        }
        None => Ok(()),
    }
}

/// Refuses numbers that are wrong regardless of the producer's earlier appends.
fn check_producer(key: AppendKey, acked_below: u64) -> Result<(), Error> {
    let AppendKey { producer_id, sequence } = key;
    if producer_id == 0 {
        return Ok(());
    }
    if sequence == 0 {
        return Err(Error::invalid("sequence is 0; sequences start at 1"));
    }
    if acked_below > sequence {
        let detail = format!(
            "acked_below is {acked_below}, above sequence {sequence}; a producer cannot \
             acknowledge an append that is still pending"
        );
        return Err(Error::invalid(detail));
    }
    Ok(())
}

pub(crate) fn change_reader(
    applied: &AppliedState,
    caller: &Arc<Caller>,
    change: ReaderChange,
) -> Result<WriteOperation, Error> {
    let (operation, name, owner) = match &change {
        ReaderChange::Claim { claim, .. } => (Operation::ClaimReader, &claim.name, claim.owner),
        ReaderChange::Heartbeat(beat) => {
            (Operation::GroupHeartbeat, &beat.request.name, beat.request.worker)
        }
        ReaderChange::ResolveParked { request, .. } => (Operation::ResolveParked, &request.name, 1),
        ReaderChange::Rewind(request) => (Operation::RewindReader, &request.name, 1),
        ReaderChange::Commit { commit, .. } => {
            (Operation::CommitReader, &commit.name, commit.owner)
        }
        ReaderChange::Delete { name } => (Operation::DeleteReader, name, 1),
        ReaderChange::Look(operation) => {
            check_caller(applied, caller, *operation)?;
            return Ok(WriteOperation::Reader { caller: caller.clone(), change });
        }
    };
    check_caller(applied, caller, operation)?;
    check_name("the reader's name", name)?;
    if owner == 0 {
        return Err(Error::invalid("owner is 0; use a random number"));
    }
    match &change {
        ReaderChange::Claim { claim, .. } => {
            claim.filter.check(false)?;
            prefixes::check(applied, caller, &claim.filter.stream_prefix)?;
        }
        ReaderChange::Heartbeat(heartbeat) => {
            worker_groups::check_heartbeat(heartbeat)?;
            prefixes::check(applied, caller, &heartbeat.request.filter.stream_prefix)?;
        }
        ReaderChange::ResolveParked { request, .. } => {
            super::failed_events::check_selection(request)?
        }
        _ => {}
    }
    Ok(WriteOperation::Reader { caller: caller.clone(), change })
}

pub(crate) fn create_stream(
    applied: &AppliedState,
    caller: &Arc<Caller>,
    request: CreateStreamRequest,
    hashes_writers: bool,
) -> Result<WriteOperation, Error> {
    check_caller(applied, caller, Operation::CreateStream)?;
    stream_names::check(&request.name)?;
    let data_class = DataClass::from_number(request.data_class).ok_or_else(|| {
        let detail = format!(
            "data_class is {}; use PHI (0), NonPHI (1) or Deidentified (2)",
            request.data_class
        );
        Error::new(ErrorCode::InvalidDataClass, detail)
    })?;
    let (caller, name) = (caller.clone(), request.name);
    Ok(WriteOperation::CreateStream { caller, name, data_class, hashes_writers })
}

pub(crate) fn set_append_rule(
    applied: &AppliedState,
    caller: &Arc<Caller>,
    request: SetAppendRuleRequest,
) -> Result<WriteOperation, Error> {
    check_caller(applied, caller, Operation::SetAppendRule)?;
    stream_names::check_pattern(&request.streams)?;
    let rule = AppendRule {
        streams: request.streams,
        requires: Requirements { json: request.require_json, subject: request.require_subject },
        created_by: caller.principal().into(),
        created_ns: 0,
    };
    Ok(WriteOperation::SetAppendRule { caller: caller.clone(), rule: Box::new(rule) })
}

pub(crate) fn open_producer(
    applied: &AppliedState,
    caller: &Arc<Caller>,
) -> Result<WriteOperation, Error> {
    check_caller(applied, caller, Operation::OpenProducer)?;
    Ok(WriteOperation::OpenProducer { caller: caller.clone() })
}

pub(crate) fn create_tenant(
    applied: &AppliedState,
    caller: &Arc<Caller>,
    tenant_id: u64,
) -> Result<WriteOperation, Error> {
    applied.check_open()?;
    permissions::check_create(caller, tenant_id)?;
    check_tenant_id(tenant_id)?;
    Ok(WriteOperation::CreateTenant { caller: Some(caller.clone()), tenant_id })
}

pub(crate) fn delete_tenant(
    applied: &AppliedState,
    caller: &Arc<Caller>,
    tenant_id: u64,
    is_allowed: bool,
) -> Result<WriteOperation, Error> {
    applied.check_open()?;
    check_tenant_id(tenant_id)?;
    permissions::check_delete(&applied.catalogue(), caller, tenant_id)?;
    permissions::check_deletions(is_allowed, tenant_id)?;
    caller.check_removal(Operation::DeleteTenant)?;
    Ok(WriteOperation::DeleteTenant { caller: caller.clone(), tenant_id })
}

/// INVALID_ARGUMENT for tenant 0.
pub(crate) fn check_tenant_id(tenant_id: u64) -> Result<(), Error> {
    match tenant_id {
        0 => Err(Error::invalid("tenant_id is 0; tenants are numbered from 1")),
        _ => Ok(()),
    }
}
