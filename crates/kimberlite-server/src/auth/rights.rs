//! What an authenticated client may do on its tenant.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::SystemTime;

use kimberlite_engine::{Caller, Engine, Grants};
use kimberlite_wire::{Error, Role};

/// One `[[token]]` section or OIDC rule that applies to a client and its tenant.
pub(super) struct RightsEntry {
    pub(super) role: Role,
    pub(super) grants: Option<Grants>,
    pub(super) all_tenants: bool,
    pub(super) requires_actor: bool,
    pub(super) allows_removal: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Rights {
    /// The name of the token's holder.
    pub(crate) principal: String,
    pub(crate) role: Role,
    /// When its connections close.
    pub(crate) expires: Option<SystemTime>,
    /// The holder's name, if a provider vouches that it is a person.
    pub(super) person: Option<String>,
    pub(super) admin_of_all: bool,
    pub(super) grants: Option<Grants>,
    pub(super) requires_actor: bool,
    pub(super) allows_removal: bool,
}

impl Rights {
    /// The highest role applies, and a flag does if any entry has it.
    pub(super) fn combine(
        principal: String,
        entries: &[RightsEntry],
        expires: Option<SystemTime>,
    ) -> Rights {
        let roles: Vec<_> = entries.iter().map(|e| (e.role, e.grants.clone())).collect();
        let (role, grants) = Grants::combine(&roles);
        let is_admin = |entry: &RightsEntry| entry.role == Role::Admin && entry.grants.is_none();
        Rights {
            principal,
            role,
            expires,
            person: None,
            admin_of_all: entries.iter().any(|entry| entry.all_tenants && is_admin(entry)),
            grants,
            requires_actor: entries.iter().any(|entry| entry.requires_actor),
            allows_removal: entries.iter().any(|entry| entry.allows_removal),
        }
    }

    /// The holder as the engine knows it.
    pub(super) fn caller(
        &self,
        engine: &Engine,
        tenant_id: u64,
        (fingerprint, peer): (&str, IpAddr),
    ) -> Result<Arc<Caller>, Error> {
        let caller = engine
            .caller(&self.principal, tenant_id, self.role, self.admin_of_all)
            .connected_with(fingerprint, &peer.to_canonical().to_string())
            .requiring_actor(self.requires_actor)
            .allowing_removal(self.allows_removal)
            .restricted_to(self.grants.clone());
        match &self.person {
            Some(person) => caller.authenticated_as(person),
            None => Ok(Arc::new(caller)),
        }
    }
}

/// Why a token is not accepted. The texts never quote it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Rejection {
    /// It may be a guess, and counts against the client's address.
    Invalid(&'static str),
    /// It is authentic, but incomplete or meant for something else.
    Unusable(&'static str),
    /// It is authentic, but expired or revoked. The audit trail names its holder.
    Lapsed { principal: String, detail: &'static str },
    /// The provider's keys must be fetched first.
    UnknownKey,
}

impl Rejection {
    pub(crate) fn detail(&self) -> &'static str {
        match self {
            Rejection::Invalid(detail)
            | Rejection::Unusable(detail)
            | Rejection::Lapsed { detail, .. } => detail,
            Rejection::UnknownKey => "the provider does not publish the key that signed the token",
        }
    }
}

pub(crate) const EXPIRED: &str = "the token has expired";
pub(crate) const REVOKED: &str = "the token was changed or revoked";
