//! What a configuration says about who may do what, how that differs from an earlier one, and the
//! file that keeps it between starts.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::path::Path;

use kimberlite_crypto::read_small_file;
use kimberlite_engine::{AdminAct, AuditedToken, Grants};
use kimberlite_log::os;
use kimberlite_wire::Role;
use serde::{Deserialize, Serialize};

use crate::config::{OidcConfig, ServerConfig, TokenConfig, role_name};
use crate::token::{Tenants, TokenHash};

/// Its name in the data directory. A folder with only hidden files still counts as empty.
const FILE: &str = ".audited-tokens";
/// A larger file counts as damaged, and is replaced.
const MAX_FILE_BYTES: usize = 64 << 20;
/// Keeps a record far below the size limit of an event.
const NAMES_PER_RECORD: usize = 256;

/// Who may do what.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct AccessRules {
    /// The database whose trails have the records. A restored one has another id.
    log_id: String,
    forbids_deletions: bool,
    tokens: Vec<KnownToken>,
    oidc: Option<OidcConfig>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    oidc_providers: BTreeMap<String, OidcConfig>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct KnownToken {
    name: String,
    #[serde(with = "role_name")]
    role: Role,
    tenants: Tenants,
    require_actor: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    allow_removal: bool,
    grants: Option<Vec<String>>,
    expires_s: Option<u64>,
    fingerprint: String,
    /// `None` for a token of an earlier start.
    #[serde(skip)]
    hash: Option<TokenHash>,
}

impl KnownToken {
    fn of(token: &TokenConfig) -> KnownToken {
        KnownToken {
            name: token.name.clone(),
            role: token.role,
            tenants: token.tenants.clone(),
            require_actor: token.require_actor,
            allow_removal: token.allow_removal,
            grants: token.grants.as_ref().map(Grants::to_strings),
            expires_s: token.expires_s(),
            fingerprint: token.hash.fingerprint(),
            hash: Some(token.hash.clone()),
        }
    }

    fn has_same_secret(&self, other: &KnownToken) -> bool {
        match (&self.hash, &other.hash) {
            (Some(one), Some(another)) => one == another,
            _ => self.fingerprint == other.fingerprint,
        }
    }

    fn audited(&self) -> AuditedToken {
        AuditedToken {
            name: self.name.clone(),
            role: self.role,
            all_tenants: self.tenants == Tenants::All,
            require_actor: self.require_actor,
            fingerprint: self.fingerprint.clone(),
        }
    }
}

impl AccessRules {
    pub(super) fn new(
        config: &ServerConfig,
        log_id: [u8; 16],
        allows_deletions: bool,
    ) -> AccessRules {
        AccessRules {
            log_id: format!("{:032x}", u128::from_be_bytes(log_id)),
            forbids_deletions: !allows_deletions,
            oidc: config.oidc.is_on().then(|| config.oidc.shared_part()),
            oidc_providers: config
                .oidc_providers
                .iter()
                .map(|(name, oidc)| (name.clone(), oidc.shared_part()))
                .collect(),
            tokens: config.tokens.iter().map(KnownToken::of).collect(),
        }
    }

    /// What has changed for a tenant since `before`.
    pub(super) fn changes(&self, before: &AccessRules, tenant_id: u64) -> Vec<AdminAct> {
        let (mut old, mut new) = (before.tokens_of(tenant_id), self.tokens_of(tenant_id));
        take_pairs(&mut old, &mut new, |a, b| {
            a.name == b.name && a.has_same_secret(b) && a.audited() == b.audited()
        });
        // A token that has stayed is paired before one that has only the same holder.
        let mut changed =
            take_pairs(&mut old, &mut new, |a, b| a.name == b.name && a.has_same_secret(b));
        changed.extend(take_pairs(&mut old, &mut new, |a, b| a.name == b.name));
        let changed = changed.into_iter().map(|(before, now)| AdminAct::TokenChanged {
            before: before.audited(),
            now: now.audited(),
        });
        let removed = old.into_iter().map(|token| AdminAct::TokenRemoved(token.audited()));
        let added = new.into_iter().map(|token| AdminAct::TokenAdded(token.audited()));
        let deletions = (self.forbids_deletions != before.forbids_deletions)
            .then_some(AdminAct::DeletionsAllowed(!self.forbids_deletions));
        let removal = self.removal_changes(before, tenant_id);
        let mut acts: Vec<_> = removed.chain(changed).chain(added).chain(deletions).collect();
        acts.extend(removal);
        acts.extend(self.restriction_changes(before, tenant_id));
        let named = self.oidc_providers.keys().chain(before.oidc_providers.keys());
        for provider in BTreeSet::from_iter(named.map(String::as_str).chain([""])) {
            acts.extend(self.oidc_changes(before, provider, tenant_id));
        }
        acts
    }

    /// The tokens whose grants or expiry have changed, and the new ones that have either.
    fn restriction_changes(&self, before: &AccessRules, tenant_id: u64) -> Vec<AdminAct> {
        let (mut old, mut new) = (before.tokens_of(tenant_id), self.tokens_of(tenant_id));
        take_pairs(&mut old, &mut new, |a, b| {
            (&a.name, &a.grants, a.expires_s) == (&b.name, &b.grants, b.expires_s)
                && a.has_same_secret(b)
        });
        let is_restricted = |t: &KnownToken| t.grants.is_some() || t.expires_s.is_some();
        new.retain(|now| {
            is_restricted(now) || old.iter().any(|t| t.name == now.name && is_restricted(t))
        });
        let act = |token: &KnownToken| AdminAct::TokenRestrictionsChanged {
            token: token.audited(),
            grants: token.grants.clone(),
            expires_s: token.expires_s,
        };
        new.into_iter().map(act).collect()
    }

    /// The new OIDC settings, with the names that were added to and removed from `revoked`.
    fn oidc_changes(&self, before: &AccessRules, provider: &str, tenant_id: u64) -> Vec<AdminAct> {
        let (old, was_revoked) = before.oidc_of(provider, tenant_id);
        let (new, revoked) = self.oidc_of(provider, tenant_id);
        let names: Vec<&String> = revoked.symmetric_difference(&was_revoked).collect();
        if names.is_empty() || new["rule"].is_null() {
            return Vec::from_iter((new != old).then_some(AdminAct::OidcChanged(new)));
        }
        let act = |names: &[&String]| {
            let mut settings = new.clone();
            for (field, list) in [("revoked_added", &revoked), ("revoked_removed", &was_revoked)] {
                let listed = names.iter().filter(|name| list.contains(**name));
                settings[field] = listed.map(|name| name.as_str()).collect();
            }
            AdminAct::OidcChanged(settings)
        };
        names.chunks(NAMES_PER_RECORD).map(act).collect()
    }

    /// A provider's settings with only this tenant's rules, and the revoked names. Without rules,
    /// only the provider's name remains, or null for `[oidc]`.
    fn oidc_of(&self, provider: &str, tenant_id: u64) -> (serde_json::Value, BTreeSet<String>) {
        let oidc = if provider.is_empty() {
            self.oidc.as_ref()
        } else {
            self.oidc_providers.get(provider)
        };
        let mut oidc = oidc.cloned().unwrap_or_default();
        oidc.rules.retain(|rule| rule.covers(tenant_id));
        let (mut settings, mut revoked) = (serde_json::Value::Null, BTreeSet::new());
        if !oidc.rules.is_empty() {
            revoked.extend(std::mem::take(&mut oidc.revoked));
            settings = serde_json::to_value(&oidc).unwrap_or_default();
            settings["revoked"] = revoked.len().into();
        }
        if !provider.is_empty() {
            settings["provider"] = provider.into();
        }
        (settings, revoked)
    }

    /// The tokens that lost or gained `allow_removal`.
    fn removal_changes(&self, before: &AccessRules, tenant_id: u64) -> Vec<AdminAct> {
        let (mut old, mut new) = (before.tokens_of(tenant_id), self.tokens_of(tenant_id));
        old.retain(|token| token.allow_removal);
        new.retain(|token| token.allow_removal);
        take_pairs(&mut old, &mut new, |a, b| a.name == b.name && a.has_same_secret(b));
        let revoked = old.iter().map(|token| AdminAct::RemovalRevoked(token.audited()));
        revoked.chain(new.iter().map(|token| AdminAct::RemovalGranted(token.audited()))).collect()
    }

    fn tokens_of(&self, tenant_id: u64) -> Vec<&KnownToken> {
        self.tokens.iter().filter(|token| token.tenants.contains(tenant_id)).collect()
    }

    /// The rules that were recorded last for the same database. If the folder has none, every token
    /// counts as new.
    pub(super) fn load_earlier(&self, folder: &Path) -> AccessRules {
        let text = read_small_file(&folder.join(FILE), MAX_FILE_BYTES).unwrap_or_default();
        let earlier = toml::from_slice::<AccessRules>(&text).ok();
        earlier.filter(|earlier| earlier.log_id == self.log_id).unwrap_or_default()
    }

    /// Replaces the folder's file, unless it says the same.
    pub(super) fn store(&self, folder: &Path) -> io::Result<()> {
        let text = toml::to_string(self).map_err(io::Error::other)?;
        let (path, partial) = (folder.join(FILE), folder.join(format!("{FILE}.partial")));
        if read_small_file(&path, MAX_FILE_BYTES).is_ok_and(|stored| *stored == text.as_bytes()) {
            return Ok(());
        }
        let mut options = std::fs::OpenOptions::new();
        options.write(true).create(true).truncate(true);
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let mut file = options.open(&partial)?;
        file.write_all(text.as_bytes())?;
        os::sync_all(&file)?;
        os::rename(&partial, &path)?;
        // With the earlier file back after a crash, a return to its tokens would go unnoticed.
        os::sync_folder(folder)
    }
}

/// Takes the tokens out of both lists that belong together.
fn take_pairs<'a>(
    old: &mut Vec<&'a KnownToken>,
    new: &mut Vec<&'a KnownToken>,
    is_pair: impl Fn(&KnownToken, &KnownToken) -> bool,
) -> Vec<(&'a KnownToken, &'a KnownToken)> {
    let mut pairs = Vec::new();
    new.retain(|now| {
        let before = old.iter().position(|before| is_pair(before, now)).map(|at| old.remove(at));
        pairs.extend(before.map(|before| (before, *now)));
        before.is_none()
    });
    pairs
}
