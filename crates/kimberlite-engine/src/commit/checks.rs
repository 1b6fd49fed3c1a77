//! Checks requests that write, on the caller's thread, and turns them into operations to queue.

use std::sync::Arc;

use bytes::Bytes;
use kimberlite_wire::{
    AppendRequest, Attribute, CreateStreamRequest, DataClass, Error, ErrorCode, EventBatch,
    Operation,
};
use serde_json::value::RawValue;

use super::bodies;
use crate::caller::Caller;
use crate::permissions;
use crate::queue::{AppendOperation, WriteOperation};
use crate::state::{AppliedState, stream_names};

/// A member may not have applied the tenant's creation yet, so it leaves the tenant to the
/// committer, who decides on a state that a majority confirms.
fn check_caller(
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
) -> Result<WriteOperation, Error> {
    check_caller(applied, caller, Operation::Append)?;
    check_producer(request)?;
    let batch = EventBatch::from_wire(request.count, payload, request.payload_crc)?;
    check_metadata(&batch)?;
    Ok(WriteOperation::Append(AppendOperation {
        caller: caller.clone(),
        stream_id: request.stream_id,
        expected_offset: request.expected_offset,
        producer_id: request.producer_id,
        sequence: request.sequence,
        acked_below: request.acked_below,
        count: batch.count(),
        digest: batch.crc(),
        payload_len: batch.stored_bytes(),
        events: bodies::prepare_events(batch),
    }))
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
fn check_producer(request: &AppendRequest) -> Result<(), Error> {
    if request.producer_id == 0 {
        return Ok(());
    }
    if request.sequence == 0 {
        return Err(Error::invalid("sequence is 0; a producer counts its appends from 1"));
    }
    if request.acked_below > request.sequence {
        let detail = format!(
            "acked_below is {}, above sequence {}; a producer cannot know the outcome of an append \
             that it is only sending",
            request.acked_below, request.sequence
        );
        return Err(Error::invalid(detail));
    }
    Ok(())
}

pub(crate) fn create_stream(
    applied: &AppliedState,
    caller: &Arc<Caller>,
    request: CreateStreamRequest,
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
    Ok(WriteOperation::CreateStream { caller: caller.clone(), name: request.name, data_class })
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
) -> Result<WriteOperation, Error> {
    applied.check_open()?;
    check_tenant_id(tenant_id)?;
    permissions::check_delete(&applied.catalogue(), caller, tenant_id)?;
    Ok(WriteOperation::DeleteTenant { caller: caller.clone(), tenant_id })
}

/// INVALID_ARGUMENT for tenant 0.
pub(crate) fn check_tenant_id(tenant_id: u64) -> Result<(), Error> {
    match tenant_id {
        0 => Err(Error::invalid("tenant_id is 0; tenants are numbered from 1")),
        _ => Ok(()),
    }
}
