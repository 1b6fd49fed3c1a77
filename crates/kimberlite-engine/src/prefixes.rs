//! Rejects a prefix that was written as a pattern. Grants, rules and indexes mark a prefix with
//! `*`, but policies, erasures and filters take it literally, so that it would match nothing.

use kimberlite_wire::{Error, SetPolicyRequest};

use crate::caller::Caller;
use crate::grants::Action;
use crate::permissions;
use crate::state::{AppliedState, PolicyScope, stream_names};

/// Accepts a prefix that looks like a glob, a `LIKE` pattern or a regular expression only if the
/// caller can read a stream whose name starts with it.
pub(crate) fn check(applied: &AppliedState, caller: &Caller, prefix: &str) -> Result<(), Error> {
    if !(prefix.contains('*') || prefix.ends_with('%') || prefix.starts_with('^')) {
        return Ok(());
    }
    let folded = stream_names::fold(prefix);
    let catalogue = applied.catalogue();
    let is_literal = catalogue.tenant(caller.tenant_id()).is_some_and(|tenant| {
        let mut named = tenant.names_from(&folded).take_while(|(it, _)| it.starts_with(&folded));
        named.any(|(_, stream)| permissions::allows(caller.grants(), Action::Read, stream))
    });
    if is_literal { Ok(()) } else { Err(not_a_pattern(prefix)) }
}

/// A new policy's prefix never ends with `*`. A stored one can still be changed or cleared.
pub(crate) fn check_policy(
    applied: &AppliedState,
    caller: &Caller,
    request: &SetPolicyRequest,
) -> Result<(), Error> {
    let scope = PolicyScope::new(request.stream_id, &request.prefix);
    let is_stored = applied
        .catalogue()
        .tenant(caller.tenant_id())
        .is_some_and(|tenant| tenant.retention.policies.contains_key(&scope));
    let only_clears =
        request.keep_for_ms == 0 && request.expire_after_ms == 0 && !request.pack_blocks;
    if is_stored || only_clears {
        return Ok(());
    }
    if request.prefix.ends_with('*') {
        return Err(not_a_pattern(&request.prefix));
    }
    check(applied, caller, &request.prefix)
}

fn not_a_pattern(prefix: &str) -> Error {
    Error::invalid(format!(
        "the prefix {prefix:?} has a wildcard, but a prefix is not a pattern; give only the start \
         of the names"
    ))
}
