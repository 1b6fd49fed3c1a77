//! Who may do what. No other module decides that.
//!
//! spec/api.toml says which role, grant and actor each operation needs. For a tenant that does not
//! exist everybody gets TENANT_NOT_FOUND, whatever their role.

mod preview;
mod streams;
mod views;

use kimberlite_wire::{Auditor, Error, ErrorCode, ErrorReason, Operation, Role};

pub(crate) use self::streams::{
    allows, check_create_stream, check_write, may_read_audit, may_read_event, sees_readers_of,
    stream, unreadable_classes,
};
pub(crate) use self::views::sees_view;
use crate::caller::{Caller, LOCAL_PRINCIPAL};
use crate::grants::Grants;
use crate::sql::TableRead;
use crate::state::{AppliedState, Catalogue, TenantState, stream_names, tenant_not_found};

/// Whether the caller may run the operation on its own tenant.
pub(crate) fn check(
    catalogue: &Catalogue,
    caller: &Caller,
    operation: Operation,
) -> Result<(), Error> {
    let tenant_id = caller.tenant_id();
    let reads_audit =
        may_read_audit(caller.role(), caller.grants()) && operation.auditor() == Auditor::Trail;
    if !(reads_audit && catalogue.audit(tenant_id).is_ok()) {
        catalogue.live(tenant_id)?;
    }
    check_role(caller, operation, caller.role(), tenant_id)
}

/// The checks that every request passes first, because they need no state.
pub(crate) fn check_request(caller: &Caller, operation: Operation) -> Result<(), Error> {
    streams::check_operation(caller, operation)?;
    check_actor(caller, operation)
}

/// Whether the caller names a person, if its token demands one for this operation.
pub(crate) fn check_actor(caller: &Caller, operation: Operation) -> Result<(), Error> {
    if !operation.needs_actor() || !caller.requires_actor() || caller.actor().is_some() {
        return Ok(());
    }
    let detail = format!(
        "{} needs a person, because the token of {:?} has require_actor; name one with acting_for",
        operation.name(),
        caller.principal()
    );
    Err(Error::new(ErrorCode::PermissionDenied, detail).with_reason(ErrorReason::ActorRequired))
}

/// Whether the caller may use, change or delete a named reader of this principal. Whoever moves its place
/// decides which events its program never sees.
pub(crate) fn check_reader(
    caller: &Caller,
    operation: Operation,
    name: &str,
    principal: &str,
) -> Result<(), Error> {
    if !sees_readers_of(caller, principal) {
        let detail = format!("reader {name:?} belongs to another principal; use another name");
        return Err(Error::new(ErrorCode::PermissionDenied, detail));
    }
    let may_override = operation.admin_overrides_owner() && caller.role() == Role::Admin;
    if principal == caller.principal() || may_override {
        return Ok(());
    }
    let detail = format!(
        "reader {name:?} belongs to {principal:?}, not to {:?}; use another name, or have an admin \
         delete it",
        caller.principal()
    );
    Err(Error::new(ErrorCode::PermissionDenied, detail))
}

/// Whether a caller may query the tables of a tenant's settings and erasure requests.
pub(crate) fn check_retention_tables(role: Role, grants: Option<&Grants>) -> Result<(), Error> {
    let detail = "reading _append_rules, _attestations, _erasures, _holds, _indexes or _policies \
                  needs the role Auditor or Admin";
    check_audit_grant(role, grants)?;
    if may_read_audit(role, grants) {
        return Ok(());
    }
    Err(Error::new(ErrorCode::PermissionDenied, detail))
}

/// Fails if only its grants keep a caller from the audit stream.
pub(crate) fn check_audit_grant(role: Role, grants: Option<&Grants>) -> Result<(), Error> {
    if may_read_audit(role, None) == may_read_audit(role, grants) {
        return Ok(());
    }
    let detail = "_audit, _access, _append_rules, _attestations, _erasures, _holds, _indexes and \
                  _policies need the grant read:_audit";
    Err(Error::new(ErrorCode::PermissionDenied, detail))
}

/// Whether a role may read the events of its tenant's other streams.
pub(crate) fn check_streams(
    catalogue: &Catalogue,
    tenant_id: u64,
    role: Role,
) -> Result<(), Error> {
    catalogue.live(tenant_id)?;
    if role == Role::Auditor {
        let detail = format!(
            "the role Auditor on tenant {tenant_id} can query _audit, _access and the other \
             system tables, but cannot read events"
        );
        return Err(Error::new(ErrorCode::PermissionDenied, detail));
    }
    Ok(())
}

/// Whether the caller may run a statement that reads these tables, whoever prepared it. For a
/// deleted tenant that is a statement about its audit stream and no other, not even one without
/// tables.
pub(crate) fn check_tables(
    catalogue: &Catalogue,
    caller: &Caller,
    tables: &[TableRead],
) -> Result<(), Error> {
    let audits = tables.iter().filter(|table| stream_names::is_audit(&table.name)).count();
    if audits > 0 {
        check_audit(caller, Operation::Query)?;
    }
    if audits < tables.len() {
        check_streams(catalogue, caller.tenant_id(), caller.role())?;
    }
    if audits == 0 { catalogue.live(caller.tenant_id()).map(|_| ()) } else { Ok(()) }
}

/// Whether the caller may create this tenant.
pub(crate) fn check_create(caller: &Caller, tenant_id: u64) -> Result<(), Error> {
    check_role(caller, Operation::CreateTenant, role_on(caller, tenant_id), tenant_id)
}

/// Whether the caller may delete this tenant. A deleted one may be deleted again, because the first
/// response may have been lost.
pub(crate) fn check_delete(
    catalogue: &Catalogue,
    caller: &Caller,
    tenant_id: u64,
) -> Result<(), Error> {
    let may = check_role(caller, Operation::DeleteTenant, role_on(caller, tenant_id), tenant_id);
    match catalogue.state(tenant_id) {
        Some(TenantState::Live(_)) => may,
        Some(TenantState::Deleted { .. }) if may.is_ok() => Ok(()),
        _ => Err(tenant_not_found(tenant_id)),
    }
}

/// Whether the caller may see this tenant's usage and quota.
pub(crate) fn check_usage(
    catalogue: &Catalogue,
    caller: &Caller,
    tenant_id: u64,
) -> Result<(), Error> {
    catalogue.live(tenant_id)?;
    check_role(caller, Operation::TenantUsage, role_on(caller, tenant_id), tenant_id)
}

/// Whether the database lets anybody delete this tenant.
pub(crate) fn check_deletions(are_allowed: bool, tenant_id: u64) -> Result<(), Error> {
    if are_allowed {
        return Ok(());
    }
    let detail = format!(
        "tenant {tenant_id} was not deleted, because the server's configuration has \
         allow_delete_tenant = false; its operator can change that and restart it"
    );
    Err(Error::new(ErrorCode::PermissionDenied, detail))
}

/// Whether the database lets anybody remove events.
pub(crate) fn check_removal_enabled(applied: &AppliedState, what: &str) -> Result<(), Error> {
    if applied.is_removal_enabled() {
        return Ok(());
    }
    let detail = format!(
        "{what} needs removal, which is disabled or unavailable in a read-only database; set \
         enabled = true in the [removal] section of every server and restart it"
    );
    Err(Error::new(ErrorCode::PermissionDenied, detail).with_reason(ErrorReason::RemovalDisabled))
}

/// Whether the caller may learn about its tenant's audit stream: its events, chain and end.
pub(crate) fn check_audit(caller: &Caller, operation: Operation) -> Result<(), Error> {
    check_audit_grant(caller.role(), caller.grants())?;
    if may_read_audit(caller.role(), caller.grants()) {
        return Ok(());
    }
    let detail = format!(
        "{} of _audit needs the role {} or {} on tenant {}; {:?} has {}",
        operation.name(),
        Role::Auditor.name(),
        Role::Admin.name(),
        caller.tenant_id(),
        caller.principal(),
        caller.role().name()
    );
    Err(Error::new(ErrorCode::PermissionDenied, detail))
}

impl Caller {
    /// PERMISSION_DENIED unless the caller has `allow_removal`. The role is checked separately.
    pub(crate) fn check_removal(&self, operation: Operation) -> Result<(), Error> {
        if self.allows_removal() {
            return Ok(());
        }
        let remedy = match self.principal() {
            LOCAL_PRINCIPAL => "add allow_removal=true to the database's address",
            _ => "create an admin token with --allow-removal, or pass that to `kimberlite dev`",
        };
        let (operation, principal) = (operation.name(), self.principal());
        let detail =
            format!("{operation} needs allow_removal, which {principal:?} does not have; {remedy}");
        Err(Error::new(ErrorCode::PermissionDenied, detail)
            .with_reason(ErrorReason::RemovalNotAllowed))
    }

    /// PERMISSION_DENIED unless the caller is admin of all tenants, as an operation about the whole
    /// database requires.
    pub fn check_admin_of_all(&self, operation: Operation) -> Result<(), Error> {
        if self.is_admin_of_all() {
            return Ok(());
        }
        let detail = format!(
            "{} needs the role Admin on all tenants; {:?} has {} on tenant {}",
            operation.name(),
            self.principal(),
            self.role().name(),
            self.tenant_id()
        );
        Err(Error::new(ErrorCode::PermissionDenied, detail))
    }
}

/// The tenants of which the caller is an admin.
pub(crate) fn administered(catalogue: &Catalogue, caller: &Caller) -> Result<Vec<u64>, Error> {
    if caller.is_admin_of_all() {
        return Ok(catalogue.tenant_ids());
    }
    check(catalogue, caller, Operation::ListTenants)?;
    Ok(vec![caller.tenant_id()])
}

fn role_on(caller: &Caller, tenant_id: u64) -> Role {
    let is_own = tenant_id == caller.tenant_id();
    if is_own || caller.is_admin_of_all() { caller.role() } else { Role::None }
}

pub(crate) fn check_role(
    caller: &Caller,
    operation: Operation,
    role: Role,
    tenant_id: u64,
) -> Result<(), Error> {
    let least = operation.role();
    // Each role covers what the one before it does, except for the auditor, who must not be able to
    // change anything or to read events.
    let is_covered = match role {
        Role::Auditor => operation.auditor() != Auditor::No || least == Role::None,
        role => role >= least,
    };
    if is_covered {
        return Ok(());
    }
    // Clients open a producer by themselves before the first append, which is what users know of.
    let named = match operation {
        Operation::OpenProducer | Operation::AppendIf | Operation::CommitCommand => {
            Operation::Append
        }
        Operation::LoadHistories => Operation::Read,
        other => other,
    };
    let admits_auditor = least == Role::Admin && operation.auditor() != Auditor::No;
    let alternative = if admits_auditor { " or Auditor" } else { "" };
    let detail = format!(
        "{} needs the role {}{alternative} on tenant {tenant_id}; {:?} has {}",
        named.name(),
        least.name(),
        caller.principal(),
        role.name()
    );
    Err(Error::new(ErrorCode::PermissionDenied, detail))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn catalogue() -> Catalogue {
        let mut catalogue = Catalogue::default();
        catalogue.create_tenant(1, 1, 0, 1);
        catalogue.create_tenant(2, 2, 0, 2);
        catalogue.create_tenant(3, 3, 0, 3);
        catalogue.delete_tenant(3, 4);
        catalogue
    }

    fn code(result: Result<(), Error>) -> ErrorCode {
        result.map_or_else(|error| error.code, |()| ErrorCode::Ok)
    }

    /// What each role may do on the caller's own tenant. The auditor reads and changes nothing.
    #[test]
    fn roles_and_operations() {
        let catalogue = catalogue();
        let auditor = Caller::new("eve", 1, Role::Auditor, false);
        for operation in Operation::ALL {
            use Operation::{Hello, ListReaders, ListStreams, Query, StreamInfo, Verify};
            let may = matches!(
                operation,
                Hello | Query | StreamInfo | Verify | ListStreams | ListReaders
            ) || matches!(
                operation,
                Operation::SignLedger
                    | Operation::Prove
                    | Operation::ReadLedger
                    | Operation::RemovalStatus
                    | Operation::PendingReaders
                    | Operation::ClockStatus
                    | Operation::DescribePermissions
                    | Operation::DescribeGroup
            );
            let expected = if may { ErrorCode::Ok } else { ErrorCode::PermissionDenied };
            assert_eq!(code(check(&catalogue, &auditor, operation)), expected, "{operation:?}");
        }
        for role in [Role::None, Role::Reader, Role::Writer, Role::Admin] {
            let caller = Caller::new("ann", 1, role, false);
            for operation in Operation::ALL {
                let expected = if role >= operation.role() {
                    ErrorCode::Ok
                } else {
                    ErrorCode::PermissionDenied
                };
                assert_eq!(code(check(&catalogue, &caller, operation)), expected);
            }
        }
        let all = Caller::new("root", 1, Role::None, true);
        assert_eq!(code(check(&catalogue, &all, Operation::Append)), ErrorCode::Ok);
    }

    /// A caller that may not append gets an error about that, not about the producer that the
    /// client opens by itself.
    #[test]
    fn errors_name_the_append() {
        let caller = Caller::new("ann", 1, Role::Reader, false);
        for operation in [Operation::Append, Operation::OpenProducer] {
            let error = check(&catalogue(), &caller, operation).unwrap_err();
            let detail = "append needs the role Writer on tenant 1; \"ann\" has Reader";
            assert_eq!((error.code, error.detail.as_str()), (ErrorCode::PermissionDenied, detail));
        }
    }

    /// For a tenant that does not exist, or no longer, every role gets TENANT_NOT_FOUND.
    #[test]
    fn missing_tenants_are_not_found() {
        let catalogue = catalogue();
        for tenant_id in [3, 9] {
            for role in Role::ALL {
                let caller = Caller::new("ann", tenant_id, role, false);
                let result = check(&catalogue, &caller, Operation::Read);
                assert_eq!(code(result), ErrorCode::TenantNotFound);
            }
        }
    }

    /// The audit trail of a deleted tenant can still be read by those who could before.
    #[test]
    fn audit_trails_outlive_their_tenants() {
        let catalogue = catalogue();
        for (role, expected) in [
            (Role::Reader, ErrorCode::TenantNotFound),
            (Role::Writer, ErrorCode::TenantNotFound),
            (Role::Admin, ErrorCode::Ok),
            (Role::Auditor, ErrorCode::Ok),
        ] {
            let caller = Caller::new("ann", 3, role, false);
            assert_eq!(code(check(&catalogue, &caller, Operation::Query)), expected);
            let streams = check_streams(&catalogue, 3, role);
            assert_eq!(code(streams), ErrorCode::TenantNotFound);
        }
    }

    /// Tenants are created and deleted by their own admins and by those of all tenants.
    #[test]
    fn tenants_are_administered() {
        let catalogue = catalogue();
        let admin = Caller::new("ann", 1, Role::Admin, false);
        let writer = Caller::new("bob", 1, Role::Writer, false);
        let all = Caller::new("root", 9, Role::None, true);
        assert_eq!(code(check_create(&admin, 1)), ErrorCode::Ok);
        assert_eq!(code(check_create(&admin, 9)), ErrorCode::PermissionDenied);
        assert_eq!(code(check_create(&writer, 1)), ErrorCode::PermissionDenied);
        assert_eq!(code(check_create(&all, 9)), ErrorCode::Ok);
        for (caller, tenant_id, expected) in [
            (&admin, 1, ErrorCode::Ok),
            (&admin, 2, ErrorCode::PermissionDenied),
            (&admin, 3, ErrorCode::TenantNotFound),
            (&admin, 9, ErrorCode::TenantNotFound),
            (&writer, 1, ErrorCode::PermissionDenied),
            (&all, 2, ErrorCode::Ok),
            (&all, 3, ErrorCode::Ok),
            (&all, 9, ErrorCode::TenantNotFound),
        ] {
            assert_eq!(code(check_delete(&catalogue, caller, tenant_id)), expected);
        }
        assert_eq!(administered(&catalogue, &admin), Ok(vec![1]));
        assert_eq!(administered(&catalogue, &all), Ok(vec![1, 2]));
        assert!(administered(&catalogue, &writer).is_err());
    }
}
