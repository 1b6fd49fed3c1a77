//! The operation `describe_permissions`.

use kimberlite_wire::{DescribePermissionsResponse, Operation, Response};

use super::read_path::ReadPath;
use crate::caller::Caller;
use crate::permissions;
use crate::response::{OperationResult, TaggedResponse};

pub(crate) fn describe_permissions(reads: &ReadPath, caller: &Caller) -> OperationResult {
    reads.check(caller, Operation::DescribePermissions)?;
    let (catalogue, tenant_id) = (reads.applied.catalogue(), caller.tenant_id());
    let may = |operation| permissions::check_request(caller, operation).is_ok();
    let read = permissions::check_role(caller, Operation::Read, caller.role(), tenant_id);
    Ok(TaggedResponse::new(Response::DescribePermissions(DescribePermissionsResponse {
        may_query: may(Operation::Query),
        may_read_events: read.is_ok(),
        may_read_audit: permissions::may_read_audit(caller.role(), caller.grants()),
        may_read_ledger: may(Operation::ReadLedger) && catalogue.ledger(tenant_id).is_some(),
        audit_stream_id: catalogue.audit(tenant_id)?.identity.stream_id,
        has_grants: caller.grants().is_some(),
    })))
}
