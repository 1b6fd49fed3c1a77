//! The operations that describe streams and tenants.

use std::sync::Arc;

use kimberlite_wire::spelling::check_spelling;
use kimberlite_wire::{
    Error, ListStreamsRequest, ListStreamsResponse, ListTenantsResponse, Operation, Response,
    StreamInfoRequest, StreamInfoResponse, limit,
};

use super::read_path::ReadPath;
use super::snapshot::{AsOf, TenantSnapshot};
use crate::caller::Caller;
use crate::grants::Action;
use crate::permissions;
use crate::response::{OperationResult, TaggedResponse};
use crate::state::{Catalogue, Stream, name_not_found, stream_names};

pub(crate) fn list_streams(
    reads: &ReadPath,
    caller: &Caller,
    request: &ListStreamsRequest,
) -> OperationResult {
    reads.check(caller, Operation::ListStreams)?;
    let position = reads.applied.position();
    let count = match request.max_streams {
        0 => limit::LIST_STREAMS as usize,
        count => (count as usize).min(limit::LIST_STREAMS as usize),
    };
    let mut visible: Vec<Arc<Stream>> = {
        let catalogue = reads.applied.catalogue();
        let tenant = catalogue.live(caller.tenant_id())?;
        let rest = tenant.streams_after(request.after_stream_id).filter(|s| is_known(caller, s));
        rest.filter(|s| s.identity.created_at <= position).take(count + 1).cloned().collect()
    };
    let more = visible.len() > count;
    visible.truncate(count);
    let snapshot = TenantSnapshot::new(reads, caller, position, AsOf::Now);
    let streams = visible.iter().map(|stream| snapshot.info(stream)).collect::<Result<_, _>>()?;
    let body = ListStreamsResponse { streams, more, position };
    Ok(TaggedResponse::new(Response::ListStreams(body)))
}

pub(crate) fn stream_info(
    reads: &ReadPath,
    caller: &Caller,
    request: &StreamInfoRequest,
) -> OperationResult {
    reads.check(caller, Operation::StreamInfo)?;
    let position = reads.applied.position();
    let tenant_id = caller.tenant_id();
    let stream = {
        let catalogue = reads.applied.catalogue();
        match (request.stream_id, request.name.as_str()) {
            (0, "") => return Err(Error::invalid("stream_id is 0 and name is empty; set one")),
            (0, name) if stream_names::is_audit(name) => {
                permissions::check_audit(caller, Operation::StreamInfo)?;
                catalogue.audit(tenant_id)?.clone()
            }
            (0, name) if name.eq_ignore_ascii_case(stream_names::LEDGER_STREAM) => {
                let ledger = catalogue.ledger(tenant_id).filter(|l| is_known(caller, &l.stream));
                ledger.ok_or_else(|| name_not_found(tenant_id, name))?.stream.clone()
            }
            (0, name) => {
                let found = catalogue
                    .live(tenant_id)?
                    .by_name(name)
                    .filter(|s| is_known(caller, s))
                    .cloned();
                let found = found.filter(|stream| stream.identity.created_at <= position);
                let unreadable = || permissions::unreadable_classes(caller.grants(), name);
                found.ok_or_else(|| name_not_found(tenant_id, name).with_value(unreadable()))?
            }
            (id, _) => visible_stream(&catalogue, caller, id, Operation::StreamInfo)?,
        }
    };
    // A hidden stream has already failed as a missing one, so this reveals no name.
    if request.stream_id == 0 {
        check_spelling(&request.name, &stream.identity.name)?;
    }
    let snapshot = TenantSnapshot::new(reads, caller, position, AsOf::Now);
    let stream = snapshot.info(&stream)?;
    Ok(TaggedResponse::new(Response::StreamInfo(StreamInfoResponse { stream, position })))
}

/// A stream whose description and chain the caller may see: one of the tenant's own, its ledger
/// or, for admins and auditors, its audit stream.
pub(super) fn visible_stream(
    catalogue: &Catalogue,
    caller: &Caller,
    stream_id: u64,
    operation: Operation,
) -> Result<Arc<Stream>, Error> {
    let audit = catalogue.audit(caller.tenant_id())?;
    if audit.identity.stream_id == stream_id {
        permissions::check_audit(caller, operation)?;
        return Ok(audit.clone());
    }
    if let Some(ledger) = catalogue.ledger(caller.tenant_id())
        && ledger.stream.identity.stream_id == stream_id
        && is_known(caller, &ledger.stream)
    {
        return Ok(ledger.stream.clone());
    }
    catalogue.live(caller.tenant_id())?;
    let action = if operation == Operation::StreamInfo { Action::Any } else { Action::Read };
    permissions::stream(catalogue, caller, action, stream_id).cloned()
}

fn is_known(caller: &Caller, stream: &Stream) -> bool {
    permissions::allows(caller.grants(), Action::Any, stream)
}

pub(crate) fn list_tenants(reads: &ReadPath, caller: &Caller) -> OperationResult {
    reads.applied.check_open()?;
    let position = reads.applied.position();
    let tenant_ids = permissions::administered(&reads.applied.catalogue(), caller)?;
    let body = ListTenantsResponse { tenant_ids, position };
    Ok(TaggedResponse::new(Response::ListTenants(body)))
}
