//! The token registry: who holds which token, and what it grants.

use std::sync::Arc;

use kimberlite_engine::{Caller, Engine};
use kimberlite_wire::Role;

use crate::config::TokenConfig;
use crate::token::{Tenants, TokenHash};

/// Every token of the configuration.
#[derive(Debug)]
pub(crate) struct TokenRegistry {
    tokens: Vec<TokenConfig>,
    removal_tokens: Vec<TokenConfig>,
}

/// What a token grants on a tenant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TokenGrant {
    /// The name of the token's holder.
    pub(crate) principal: String,
    /// The role on the tenant.
    pub(crate) role: Role,
    /// Whether the holder is admin of every tenant.
    pub(crate) admin_of_all: bool,
    /// Whether it reads and writes events only on behalf of a person.
    requires_actor: bool,
    allows_removal: bool,
    /// The hashes that the token matched, which identify it after a reload.
    hashes: Vec<TokenHash>,
}

impl TokenGrant {
    /// Its holder as the engine knows it.
    pub(crate) fn caller(&self, engine: &Engine, tenant_id: u64) -> Arc<Caller> {
        let caller = engine.caller(&self.principal, tenant_id, self.role, self.admin_of_all);
        Arc::new(caller.requiring_actor(self.requires_actor).allowing_removal(self.allows_removal))
    }
}

impl TokenRegistry {
    pub(crate) fn new(tokens: Vec<TokenConfig>) -> TokenRegistry {
        TokenRegistry { tokens, removal_tokens: Vec::new() }
    }

    /// Sets which of its entries have `allow_removal`.
    pub(crate) fn allowing_removal(self, entries: &[TokenConfig]) -> TokenRegistry {
        TokenRegistry { removal_tokens: entries.to_vec(), ..self }
    }

    /// What `token` grants on the tenant; `None` if the token is unknown. Every entry is compared,
    /// so that the time does not reveal which one matched. A token with several entries gets the
    /// highest of their roles, and needs an actor if one of them says so.
    pub(crate) fn grant(&self, token: &str, tenant_id: u64) -> Option<TokenGrant> {
        let mut found: Vec<&TokenConfig> = Vec::new();
        for entry in &self.tokens {
            if entry.hash.matches(token) {
                found.push(entry);
            }
        }
        self.combine(&found, tenant_id)
    }

    /// Whether this registry still grants the same.
    pub(crate) fn still_grants(&self, grant: &TokenGrant, tenant_id: u64) -> bool {
        let found: Vec<&TokenConfig> =
            self.tokens.iter().filter(|entry| grant.hashes.contains(&entry.hash)).collect();
        self.combine(&found, tenant_id).as_ref() == Some(grant)
    }

    fn combine(&self, found: &[&TokenConfig], tenant_id: u64) -> Option<TokenGrant> {
        let principal = found.first()?.name.clone();
        let here = found.iter().filter(|entry| entry.tenants.contains(tenant_id));
        Some(TokenGrant {
            principal,
            requires_actor: here.clone().any(|entry| entry.require_actor),
            allows_removal: here.clone().any(|entry| self.removal_tokens.contains(entry)),
            role: here.map(|entry| entry.role).max_by_key(rank).unwrap_or(Role::None),
            admin_of_all: found
                .iter()
                .any(|entry| entry.role == Role::Admin && entry.tenants == Tenants::All),
            hashes: found.iter().map(|entry| entry.hash.clone()).collect(),
        })
    }
}

/// Sorts roles by what they allow: a reader may do more than an auditor, although the auditor's
/// number is higher.
fn rank(role: &Role) -> (bool, u8) {
    (*role != Role::Auditor, role.number())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(name: &str, role: Role, tenants: Tenants, token: &str) -> TokenConfig {
        TokenConfig::new(name, role, tenants, token).unwrap()
    }

    /// A token grants its role on the tenants that it names and nothing elsewhere; an unknown token
    /// grants nothing.
    #[test]
    fn grants_by_token_and_tenant() {
        let tokens = TokenRegistry::new(vec![
            entry("alice", Role::Writer, Tenants::Some(vec![1, 2]), "a"),
            entry("root", Role::Admin, Tenants::All, "r"),
            entry("alice", Role::Reader, Tenants::Some(vec![2, 3]), "a"),
        ]);
        let role = |token, tenant| tokens.grant(token, tenant).map(|grant| grant.role);
        assert_eq!(role("a", 1), Some(Role::Writer));
        assert_eq!(role("a", 2), Some(Role::Writer));
        assert_eq!(role("a", 3), Some(Role::Reader));
        assert_eq!(role("a", 4), Some(Role::None));
        assert_eq!(role("b", 1), None);
        assert!(tokens.grant("r", 9).unwrap().admin_of_all);
        assert!(!tokens.grant("a", 1).unwrap().admin_of_all);
    }

    /// After a reload a grant is valid only if the same token still grants the same.
    #[test]
    fn notices_changes() {
        let alice = entry("alice", Role::Writer, Tenants::Some(vec![1]), "a");
        let grant = TokenRegistry::new(vec![alice.clone()]).grant("a", 1).unwrap();
        let more = entry("bob", Role::Reader, Tenants::All, "b");
        assert!(TokenRegistry::new(vec![alice.clone(), more]).still_grants(&grant, 1));
        let less = TokenConfig { role: Role::Reader, ..alice.clone() };
        assert!(!TokenRegistry::new(vec![less]).still_grants(&grant, 1));
        assert!(!TokenRegistry::new(vec![]).still_grants(&grant, 1));
        let salted_anew = entry("alice", Role::Writer, Tenants::Some(vec![1]), "a");
        assert!(!TokenRegistry::new(vec![salted_anew]).still_grants(&grant, 1));
    }
}
