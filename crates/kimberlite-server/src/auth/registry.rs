//! The token registry: who holds which token, and what it grants.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::SystemTime;

use kimberlite_engine::{Caller, Engine};
use kimberlite_wire::Error;

use super::oidc::provider::Provider;
use super::oidc::verify::{select, verify};
use super::rights::{EXPIRED, Rejection, Rights, RightsEntry};
use crate::config::{ServerConfig, TokenConfig};
use crate::token::{MAX_STATIC_TOKEN_BYTES, Tenants, TokenHash, access_token_fingerprint};

const UNKNOWN: &str = "the token is not in this server's configuration";
/// How many removed tokens are remembered. Each costs a hash for every unknown token.
const MAX_REVOKED: usize = 256;

/// Every token of the configuration, and the providers of all others.
#[derive(Default)]
pub(crate) struct TokenRegistry {
    pub(crate) tokens: Vec<TokenConfig>,
    pub(crate) providers: Vec<Provider>,
    /// The entries that reloads have removed, newest first. They only name a rejected holder.
    revoked: Vec<TokenConfig>,
}

/// What a token grants on a tenant. It has no `Debug`, because it may contain the token.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct TokenGrant {
    pub(crate) rights: Rights,
    credential: Credential,
    pub(super) fingerprint: String,
}

/// What is needed to check a connection's token again.
#[derive(Clone, PartialEq, Eq)]
enum Credential {
    Hashes(Vec<TokenHash>),
    AccessToken(String),
}

impl TokenGrant {
    /// The holder as the engine knows it.
    pub(crate) fn caller(
        &self,
        engine: &Engine,
        tenant_id: u64,
        peer: IpAddr,
    ) -> Result<Arc<Caller>, Error> {
        let source = (&self.fingerprint[..], peer);
        self.rights.caller(engine, tenant_id, source)
    }
}

impl TokenRegistry {
    /// The registry that replaces this one.
    pub(crate) fn replaced_by(
        &self,
        config: &ServerConfig,
        providers: Vec<Provider>,
    ) -> TokenRegistry {
        let is_removed = |old: &&TokenConfig| config.tokens.iter().all(|new| new.hash != old.hash);
        let revoked = self.tokens.iter().chain(&self.revoked).filter(is_removed);
        TokenRegistry {
            tokens: config.tokens.clone(),
            providers,
            revoked: revoked.take(MAX_REVOKED).cloned().collect(),
        }
    }

    /// What `token` grants on the tenant. Every entry is compared, so that the time does not reveal
    /// which one matched.
    pub(crate) fn grant(&self, token: &str, tenant_id: u64) -> Result<TokenGrant, Rejection> {
        let may_be_static = token.len() as u64 <= MAX_STATIC_TOKEN_BYTES;
        let found: Vec<&TokenConfig> =
            self.tokens.iter().filter(|entry| may_be_static && entry.hash.matches(token)).collect();
        if !found.is_empty() {
            return self.of_entries(found, tenant_id);
        }
        self.of_access_token(token, tenant_id).map_err(|rejection| {
            match self.revoked.iter().find(|entry| may_be_static && entry.hash.matches(token)) {
                Some(entry) => Rejection::Lapsed { principal: entry.name.clone(), detail: UNKNOWN },
                None => rejection,
            }
        })
    }

    /// The fingerprint of a token that is authentic, but expired or revoked.
    pub(crate) fn lapsed_fingerprint(&self, token: &str) -> String {
        let entry = self.tokens.iter().chain(&self.revoked).find(|entry| entry.hash.matches(token));
        entry.map_or_else(|| access_token_fingerprint(token), |entry| entry.hash.fingerprint())
    }

    /// Waits for a fetch of the keys of the token's provider. Returns whether they are current.
    pub(crate) async fn refresh_keys(&self, token: &str) -> bool {
        let cache = select(&self.providers, token).ok().and_then(|(provider, _)| provider.cache());
        let Some(cache) = cache else { return true };
        cache.refresh().await
    }

    /// Whether this registry still grants the same.
    pub(crate) fn still_grants(&self, grant: &TokenGrant, tenant_id: u64) -> bool {
        let now = match &grant.credential {
            Credential::AccessToken(token) => self.of_access_token(token, tenant_id),
            Credential::Hashes(hashes) => {
                let found = self.tokens.iter().filter(|entry| hashes.contains(&entry.hash));
                self.of_entries(found.collect(), tenant_id)
            }
        };
        now.as_ref() == Ok(grant)
    }

    /// Like [`TokenRegistry::grant`], for a token that is known to match no entry.
    pub(crate) fn of_access_token(
        &self,
        token: &str,
        tenant_id: u64,
    ) -> Result<TokenGrant, Rejection> {
        if self.providers.is_empty() {
            return Err(Rejection::Invalid(UNKNOWN));
        }
        let rights = verify(&self.providers, token, tenant_id)?;
        let credential = Credential::AccessToken(token.to_string());
        Ok(TokenGrant { rights, credential, fingerprint: access_token_fingerprint(token) })
    }

    /// Connections close when the first entry expires, and reconnect with the rights that remain.
    fn of_entries(
        &self,
        mut found: Vec<&TokenConfig>,
        tenant_id: u64,
    ) -> Result<TokenGrant, Rejection> {
        let now = SystemTime::now();
        let principal = found.first().ok_or(Rejection::Invalid(UNKNOWN))?.name.clone();
        let expired = Rejection::Lapsed { principal, detail: EXPIRED };
        found.retain(|entry| entry.expires.is_none_or(|expires| now < expires));
        let principal = found.first().ok_or(expired)?.name.clone();
        let credential = Credential::Hashes(found.iter().map(|e| e.hash.clone()).collect());
        // A tenant's trail knows only the entries for that tenant.
        let own = found.iter().find(|entry| entry.tenants.contains(tenant_id)).or(found.first());
        let fingerprint = own.map(|entry| entry.hash.fingerprint()).unwrap_or_default();
        found.retain(|entry| entry.tenants.contains(tenant_id));
        let expires = found.iter().filter_map(|entry| entry.expires).min();
        let entries = Vec::from_iter(found.into_iter().map(|entry| RightsEntry {
            role: entry.role,
            grants: entry.grants.clone(),
            all_tenants: entry.tenants == Tenants::All,
            requires_actor: entry.require_actor,
            allows_removal: entry.allow_removal,
        }));
        Ok(TokenGrant {
            rights: Rights::combine(principal, &entries, expires),
            credential,
            fingerprint,
        })
    }
}

#[cfg(test)]
mod tests {
    use kimberlite_wire::Role;

    use super::*;

    fn registry(tokens: Vec<TokenConfig>) -> TokenRegistry {
        TokenRegistry { tokens, ..TokenRegistry::default() }
    }

    fn entry(name: &str, role: Role, tenants: Tenants, token: &str) -> TokenConfig {
        TokenConfig::new(name, role, tenants, token).unwrap()
    }

    /// A token grants its role on the tenants that it names and nothing elsewhere; an unknown token
    /// grants nothing.
    #[test]
    fn grants_by_token_and_tenant() {
        let tokens = registry(vec![
            entry("alice", Role::Writer, Tenants::Some(vec![1, 2]), "a"),
            entry("root", Role::Admin, Tenants::All, "r"),
            entry("alice", Role::Reader, Tenants::Some(vec![2, 3]), "a"),
        ]);
        let role = |token, tenant| tokens.grant(token, tenant).ok().map(|grant| grant.rights.role);
        assert_eq!(role("a", 1), Some(Role::Writer));
        assert_eq!(role("a", 2), Some(Role::Writer));
        assert_eq!(role("a", 3), Some(Role::Reader));
        assert_eq!(role("a", 4), Some(Role::None));
        assert_eq!(role("b", 1), None);
        assert!(tokens.grant("r", 9).unwrap().rights.admin_of_all);
        assert!(!tokens.grant("a", 1).unwrap().rights.admin_of_all);
    }

    /// After a reload a grant is valid only if the same token still grants the same.
    #[test]
    fn notices_changes() {
        let alice = entry("alice", Role::Writer, Tenants::Some(vec![1]), "a");
        let grant = registry(vec![alice.clone()]).grant("a", 1).unwrap();
        let more = entry("bob", Role::Reader, Tenants::All, "b");
        assert!(registry(vec![alice.clone(), more]).still_grants(&grant, 1));
        let less = TokenConfig { role: Role::Reader, ..alice.clone() };
        assert!(!registry(vec![less]).still_grants(&grant, 1));
        assert!(!registry(vec![]).still_grants(&grant, 1));
        let salted_anew = entry("alice", Role::Writer, Tenants::Some(vec![1]), "a");
        assert!(!registry(vec![salted_anew]).still_grants(&grant, 1));
    }
}
