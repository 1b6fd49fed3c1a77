//! The security settings that all members of a cluster should share. Encryption keys and
//! certificates may differ, and the member itself reports whether it is encrypted.
//!
//! Members compare these values and digests across versions during a rolling upgrade, so the hashed
//! text must not change. It formats only standard types with `Debug`, and an option at its default
//! adds nothing.

use std::collections::BTreeSet;

use kimberlite_crypto::{MAX_PEM_BYTES, read_small_file};
use kimberlite_engine::{Engine, Grants};
use kimberlite_wire::block::content_hash;

use crate::config::{ServerConfig, TokenConfig};
use crate::token::Tenants;

/// The settings that only a restart changes.
pub(crate) fn fixed(config: &ServerConfig) -> Vec<(&'static str, String)> {
    vec![
        ("allow_delete_tenant", switch(config.allow_delete_tenant)),
        ("allow_plaintext", switch(config.allow_plaintext)),
        ("insecure_listen", switch(config.insecure_listen)),
        ("admin.exposed", switch(config.admin.exposed)),
        ("audit.window_ms", config.audit.window_ms.to_string()),
        ("limits.auth_failures_burst", config.limits.auth_failures_burst.to_string()),
        ("limits.auth_failures_per_minute", config.limits.auth_failures_per_minute.to_string()),
        ("removal.enabled", switch(config.removal.enabled)),
        ("removal.within_hours", config.removal.within_hours.to_string()),
        ("tls", switch(config.tls.is_some())),
    ]
}

/// The settings that a reload applies.
pub(crate) fn reloadable(config: &ServerConfig, engine: &Engine) -> Vec<(&'static str, String)> {
    let client_ca = config.tls.as_ref().and_then(|tls| tls.client_ca_file.as_ref());
    // Line endings differ between platforms.
    let authorities = client_ca.map(|file| {
        let bytes = read_small_file(file, MAX_PEM_BYTES).unwrap_or_default();
        String::from_iter(str::from_utf8(&bytes).unwrap_or_default().split_whitespace())
    });
    vec![
        ("oidc", summarize(describe_oidc(config))),
        ("signing", summarize(engine.public_keys())),
        ("successor", summarize(engine.successors())),
        ("tls.client_ca_file", summarize(authorities)),
        ("token", summarize_tokens(config)),
    ]
}

/// A digest of the tenants and of who may do what, without the tokens' hashes.
pub(crate) fn config_digest(
    config: &ServerConfig,
    allows_deletions: bool,
    allows_removal: bool,
) -> u64 {
    let tenants = config.tenants_from_start();
    let holders: BTreeSet<String> =
        config.tokens.iter().map(describe_token).chain(describe_oidc(config)).collect();
    let deletions = if allows_deletions { "" } else { " no deletions" };
    let removal = if allows_removal { " removal" } else { "" };
    digest(&format!("{tenants:?} {holders:?}{deletions}{removal}"))
}

/// A digest of the tokens with their hashes, and of the public signing keys.
pub(crate) fn token_digest(config: &ServerConfig, public_keys: Vec<String>) -> u64 {
    let identify = |token: &TokenConfig| (describe_token(token), token.hash.fingerprint());
    let hashes: BTreeSet<(String, String)> = config.tokens.iter().map(identify).collect();
    // The order of the signing keys does not matter to verifiers.
    let keys = String::from_iter(BTreeSet::from_iter(public_keys));
    digest(&format!("{hashes:?}{keys}"))
}

fn summarize_tokens(config: &ServerConfig) -> String {
    let identify = |token| format!("{} {}", describe_token(token), token.hash.fingerprint());
    summarize(config.tokens.iter().map(identify))
}

fn describe_token(token: &TokenConfig) -> String {
    let tenants = match &token.tenants {
        Tenants::All => "All".to_string(),
        Tenants::Some(list) => format!("Some({list:?})"),
    };
    let actor = if token.require_actor { " require_actor" } else { "" };
    let removal = if token.allow_removal { " allow_removal" } else { "" };
    let restrictions = match (token.grants.as_ref().map(Grants::to_strings), token.expires_s()) {
        (None, None) => String::new(),
        both => format!(" {both:?}"),
    };
    format!("({:?}, {}, {tenants}){actor}{removal}{restrictions}", token.name, token.role.name())
}

fn describe_oidc(config: &ServerConfig) -> Option<String> {
    let described = config.providers().map(|(name, oidc)| {
        format!("{name}{}", serde_json::to_string(&oidc.shared_part()).unwrap_or_default())
    });
    Some(String::from_iter(described)).filter(|text| !text.is_empty())
}

fn digest(text: &str) -> u64 {
    let hash = content_hash(text.as_bytes());
    u64::from_le_bytes(std::array::from_fn(|at| hash[at]))
}

fn switch(is_on: bool) -> String {
    if is_on { "on" } else { "off" }.to_string()
}

/// A digest of items in any order.
fn summarize(items: impl IntoIterator<Item = String>) -> String {
    let items = BTreeSet::from_iter(items);
    if items.is_empty() { switch(false) } else { format!("{:016x}", digest(&format!("{items:?}"))) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: &str = r#"
tenants = [3, 1]

[oidc]
issuer = "https://login.invalid"
audience = "kimberlite"
jwks_file = "keys.json"

[[oidc.rule]]
claims = { groups = "nurses" }
role = "reader"
tenants = [1]

[[token]]
name = "dpo \"é\""
role = "admin"
tenants = "*"
allow_removal = true
hash = """sha256:01010101010101010101010101010101:\
    8b595430a7548668d109e8b0c8e00cbc17ef110e073a524b07438bcb9f027fb1"""

[[token]]
name = "ward"
role = "writer"
tenants = [2, 1]
require_actor = true
grants = ["create,append:vitals/*", "read@NonPHI:*"]
expires = 2100-01-01
hash = """sha256:02020202020202020202020202020202:\
    23348af27bcb58005a02f32c06801d3f6d5dbb2f0b10d7e7635285d6562771f7"""

[[token]]
name = "audit"
role = "auditor"
tenants = [1]
expires = "2100-01-01T12:00:00Z"
hash = """sha256:03030303030303030303030303030303:\
    86341cba9ff99b718eba34120c11053645eb02b9fb3a1380085ea3299a13806f"""

[[token]]
name = "report"
role = "reader"
tenants = [1]
hash = """sha256:04040404040404040404040404040404:\
    977c8e9ea0e0c1abb3322bba4c7f626e34690a7bae063c365ad1497553193206"""
"#;
    const PUBLIC_KEY: &str =
        "clinic.example/test+ba62f966+AfX/syjxJCC3f8oD15Ma+F20ksiScnHkgU1i0C8gXzBX";

    /// The digests are those of version 0.1.1, so a rolling upgrade reports no difference.
    #[test]
    fn digests_do_not_change() {
        let config = ServerConfig::from_toml(CONFIG).unwrap();
        // `kimberlite cluster status` combines the two, and printed these for 0.1.1's members.
        let plain = config_digest(&config, true, false) ^ token_digest(&config, Vec::new());
        assert_eq!(plain, 0x37df_d953_2190_9c45);
        let keys = vec![PUBLIC_KEY.to_string()];
        let strict = config_digest(&config, false, true) ^ token_digest(&config, keys);
        assert_eq!(strict, 0x2c32_3bc2_4e61_5c30);
        assert_eq!(summarize_tokens(&config), "642ac35a7b507f38");
        assert_eq!(summarize(describe_oidc(&config)), "87800f71d882ea2e");
    }
}
