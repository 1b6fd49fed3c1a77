//! How grants narrow a role. A stream for which the caller has no grant is treated as missing.

use std::sync::Arc;

use kimberlite_wire::{DataClass, Error, ErrorCode, Grant, Operation, Place, Role};

use crate::caller::Caller;
use crate::grants::{Action, Grants};
use crate::state::{Catalogue, Stream, stream_not_found};

/// Whether a caller with grants may use the operation at all.
pub(super) fn check_operation(caller: &Caller, operation: Operation) -> Result<(), Error> {
    let Some(grants) = caller.grants() else { return Ok(()) };
    let (is_allowed, needed) = match operation.grant() {
        Grant::Any => return Ok(()),
        Grant::Read => (grants.read_anything(), "a read grant"),
        Grant::Audit => (may_read_audit(caller.role(), Some(grants)), "the grant read:_audit"),
        Grant::Unrestricted => (false, "an admin token without grants"),
    };
    if is_allowed { Ok(()) } else { Err(denied(caller, operation.name(), needed)) }
}

fn denied(caller: &Caller, what: &str, needed: &str) -> Error {
    let detail = format!("{what} needs {needed}, which {:?} does not have", caller.principal());
    Error::new(ErrorCode::PermissionDenied, detail)
}

/// Whether a caller may read its tenant's audit stream.
pub(crate) fn may_read_audit(role: Role, grants: Option<&Grants>) -> bool {
    matches!(role, Role::Admin | Role::Auditor) && grants.is_none_or(Grants::read_audit)
}

/// Whether the grants, if there are any, allow an action on a stream of their tenant.
pub(crate) fn allows(grants: Option<&Grants>, action: Action, stream: &Stream) -> bool {
    grants.is_none_or(|grants| match stream.is_internal() {
        true => grants.read_audit(),
        false => grants.allow(action, &stream.identity.name, stream.identity.data_class),
    })
}

/// Has the bit `1 << class` for each data class in which a stream of this name could not be read.
/// It depends only on the grants, so it does not reveal whether the stream exists.
pub(crate) fn unreadable_classes(grants: Option<&Grants>, name: &str) -> u64 {
    let is_denied =
        |class: &DataClass| grants.is_some_and(|it| !it.allow(Action::Read, name, *class));
    DataClass::ALL.into_iter().filter(is_denied).map(|class| 1 << class.number()).sum()
}

/// Whether the caller's grants cover the stream of a worker group's event. A deleted stream has
/// nothing left to protect.
pub(crate) fn may_read_event(catalogue: &Catalogue, caller: &Caller, event: Place) -> bool {
    let stream = catalogue.stream(event.stream_id);
    stream.is_none_or(|stream| allows(caller.grants(), Action::Read, stream))
}

/// Resolves a stream id of the caller's tenant for an action.
pub(crate) fn stream<'a>(
    catalogue: &'a Catalogue,
    caller: &Caller,
    action: Action,
    stream_id: u64,
) -> Result<&'a Arc<Stream>, Error> {
    let stream = catalogue.client_stream(caller.tenant_id(), stream_id)?;
    if allows(caller.grants(), action, stream) {
        return Ok(stream);
    }
    if !allows(caller.grants(), Action::Any, stream) {
        return Err(stream_not_found(caller.tenant_id(), stream_id));
    }
    let (what, needed) = match action {
        Action::Append => ("appending to", "an append grant"),
        _ => ("a read of or a condition on", "a read grant"),
    };
    Err(denied(caller, &format!("{what} stream {:?}", stream.identity.name), needed))
}

/// Checks the streams that a write appends to, and those in its conditions. The outcome of a
/// condition reveals what a stream contains, so it counts as a read.
pub(crate) fn check_write(
    catalogue: &Catalogue,
    caller: &Caller,
    appends: impl IntoIterator<Item = u64>,
    conditions: impl IntoIterator<Item = u64>,
) -> Result<(), Error> {
    if caller.grants().is_none() {
        return Ok(());
    }
    let check = |action, stream_id| stream(catalogue, caller, action, stream_id).map(drop);
    appends.into_iter().try_for_each(|stream_id| check(Action::Append, stream_id))?;
    conditions.into_iter().try_for_each(|stream_id| check(Action::Read, stream_id))
}

/// Whether the caller may create a stream, or look up the one that exists with this name.
pub(crate) fn check_create_stream(
    caller: &Caller,
    name: &str,
    class: DataClass,
    existing: Option<DataClass>,
) -> Result<(), Error> {
    let (action, checked) = existing.map_or((Action::Create, class), |c| (Action::Any, c));
    if caller.grants().is_none_or(|grants| grants.allow(action, name, checked)) {
        return Ok(());
    }
    Err(denied(caller, &format!("creating the {} stream {name:?}", class.name()), "a create grant"))
}

/// Whether the caller may learn of this principal's named readers.
pub(crate) fn sees_readers_of(caller: &Caller, principal: &str) -> bool {
    caller.grants().is_none() || caller.principal() == principal
}
