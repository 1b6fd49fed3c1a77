//! Administrative acts that happen outside the engine, and their records.

use kimberlite_wire::constant::ACCEPT_LOSS;
use kimberlite_wire::{ChangeClusterRequest, ClusterChange, Error, EventBatch, Role};
use serde_json::{Value, json};

use super::records::encode_record;
use crate::caller::Requester;

/// A request's name of a member is cut to so many characters, which no address exceeds.
const MAX_MEMBER_CHARS: usize = 300;

/// A token as a tenant's audit trail describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditedToken {
    /// Its holder.
    pub name: String,
    /// What it grants on the tenant.
    pub role: Role,
    /// Whether it grants that on every tenant.
    pub all_tenants: bool,
    /// Whether it reads and writes only on behalf of a person.
    pub require_actor: bool,
    /// Tells it from its holder's other tokens, and reveals nothing of it. Empty if it is unknown.
    pub fingerprint: String,
}

/// What an operator has done to a server, its cluster or its clock.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum AdminAct {
    /// A token grants a role on the tenant.
    TokenAdded(AuditedToken),
    /// It no longer does.
    TokenRemoved(AuditedToken),
    /// A token grants something else, or another has replaced it.
    TokenChanged {
        /// What it was.
        before: AuditedToken,
        /// What it is.
        now: AuditedToken,
    },
    /// The configuration allows deleting tenants from now on, or forbids it.
    DeletionsAllowed(bool),
    /// The configuration was read again and applied.
    Reloaded,
    /// An admin asks for a change of the cluster.
    ClusterChange(ChangeClusterRequest),
    /// A clock was accepted that had jumped so many seconds ahead.
    ClockConfirmed(u64),
    /// A server started with its clock this many seconds ahead of the log, and accepts writes.
    ClockGapAccepted(u64),
    /// An admin let a member vote although acknowledged appends may be lost.
    LossAccepted,
    /// A token gained the flag `allow_removal`.
    RemovalGranted(AuditedToken),
    /// A token lost that flag, or was removed.
    RemovalRevoked(AuditedToken),
    /// A token's grants or expiry were set, changed or lifted.
    TokenRestrictionsChanged {
        /// The token.
        token: AuditedToken,
        /// `None` if its role applies to every stream.
        grants: Option<Vec<String>>,
        /// In seconds since 1970; `None` for never.
        expires_s: Option<u64>,
    },
    /// The OIDC settings that concern the tenant; null if none are left.
    OidcChanged(Value),
    /// A security-relevant option, key list or certificate has changed.
    OptionChanged {
        /// Its name.
        option: String,
        /// Its previous value; null if that is unknown.
        before: Value,
        /// Its new value.
        value: Value,
    },
    /// These parts of a reloaded configuration could not be applied.
    ReloadFailed(Vec<&'static str>),
}

impl AdminAct {
    /// `server` is empty unless it happened on a cluster's member.
    pub(crate) fn record(&self, by: Requester<'_>, server: &str) -> Result<EventBatch, Error> {
        let (event, mut fields) = match self {
            AdminAct::TokenAdded(token) => ("token_added", token.fields()),
            AdminAct::TokenRemoved(token) => ("token_removed", token.fields()),
            AdminAct::TokenChanged { before, now } => {
                let mut fields = now.fields();
                fields["before"] = before.fields();
                ("token_changed", fields)
            }
            AdminAct::DeletionsAllowed(value) => {
                ("option_changed", json!({ "option": "allow_delete_tenant", "value": value }))
            }
            AdminAct::RemovalGranted(token) => ("removal_granted", token.fields()),
            AdminAct::RemovalRevoked(token) => ("removal_revoked", token.fields()),
            AdminAct::TokenRestrictionsChanged { token, grants, expires_s } => {
                let mut fields = token.fields();
                fields["grants"] = json!(grants);
                fields["expires_s"] = json!(expires_s);
                ("token_restrictions_changed", fields)
            }
            AdminAct::OidcChanged(settings) => ("oidc_changed", json!({ "oidc": settings })),
            AdminAct::OptionChanged { option, before, value } => {
                ("option_changed", json!({ "option": option, "before": before, "value": value }))
            }
            AdminAct::ReloadFailed(parts) => ("reload_failed", json!({ "parts": parts })),
            AdminAct::Reloaded => ("config_reloaded", json!({})),
            AdminAct::ClusterChange(request) => {
                let action = ClusterChange::from_number(request.action).map(ClusterChange::name);
                let action = action.or((request.action == ACCEPT_LOSS).then_some("accept_loss"));
                let member: String = request.member.chars().take(MAX_MEMBER_CHARS).collect();
                ("cluster_change_requested", json!({ "action": action, "member": member }))
            }
            AdminAct::LossAccepted => ("loss_accepted", json!({})),
            AdminAct::ClockGapAccepted(seconds) => {
                ("clock_gap_accepted", json!({ "ahead_s": seconds }))
            }
            AdminAct::ClockConfirmed(seconds) => ("clock_confirmed", json!({ "ahead_s": seconds })),
        };
        fields["event"] = json!(event);
        if !server.is_empty() {
            fields["server"] = json!(server);
        }
        encode_record(by, fields)
    }
}

impl AuditedToken {
    fn fields(&self) -> Value {
        json!({
            "token": self.name,
            "role": self.role.name(),
            "all_tenants": self.all_tenants,
            "require_actor": self.require_actor,
            "fingerprint": self.fingerprint,
        })
    }
}
