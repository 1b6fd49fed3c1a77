//! Explains a token with the code that a server uses to authenticate it.

use jsonwebtoken::dangerous::insecure_decode;
use kimberlite_wire::{Error, ErrorCode, Role, limit};
use serde_json::Value;

use super::oidc::claims::{RuleMismatch, evaluate, find};
use super::oidc::provider::Provider;
use super::oidc::verify::select;
use super::registry::TokenRegistry;
use super::rights::Rights;
use crate::config::ServerConfig;
use crate::config::oidc::section;

/// What a server would make of a token.
#[derive(Debug)]
#[non_exhaustive]
pub struct TokenExplanation {
    /// Its claims, the result of each rule, and its rights. It never contains the token.
    pub text: String,
    /// Why it cannot connect, if it cannot.
    pub rejection: Option<Error>,
}

/// Explains a static or OIDC token's rights on a tenant. It fetches the provider's keys, which
/// needs a Tokio runtime. INVALID_ARGUMENT means that the configuration is unusable.
pub async fn explain_token(
    config: &ServerConfig,
    token: &str,
    tenant_id: u64,
) -> Result<TokenExplanation, Error> {
    config.check()?;
    let length = token.len() as u64;
    if length > limit::TOKEN_BYTES {
        return Err(Error::limit("the token's length in bytes", length, limit::TOKEN_BYTES));
    }
    let (providers, loaded) = Provider::load_all(config, &[]);
    loaded?;
    let registry = TokenRegistry::default().replaced_by(config, providers);
    let (mut text, mut fetch_failure) = (String::new(), None);
    if let Ok(unverified) = insecure_decode::<Value>(token) {
        text += &line("claims", &unverified.claims.to_string());
    }
    if let Ok((provider, unverified)) = select(&registry.providers, token) {
        text += &describe_rules(provider, &unverified.claims, tenant_id);
        fetch_failure = provider.fetch_keys().await.err();
    }
    let rejection = match (registry.grant(token, tenant_id), fetch_failure) {
        (Ok(grant), _) => {
            text += &describe_rights(&grant.rights);
            if !grant.fingerprint.is_empty() {
                text += &line("audited", &format!("with the fingerprint {}", grant.fingerprint));
            }
            // Several tokens can have one name.
            for (at, _) in config.tokens.iter().enumerate().filter(|(_, it)| it.hash.matches(token))
            {
                text += &line("section", &format!("[[token]] number {}", at + 1));
            }
            let detail = format!("the token is valid, but has no role on tenant {tenant_id}");
            (grant.rights.role == Role::None)
                .then(|| Error::new(ErrorCode::PermissionDenied, detail))
        }
        (Err(_), Some(why)) => {
            let detail = format!("cannot fetch the provider's keys: {why}");
            Some(Error::new(ErrorCode::ConnectionFailed, detail))
        }
        (Err(rejection), None) => Some(Error::new(ErrorCode::AuthFailed, rejection.detail())),
    };
    Ok(TokenExplanation { text, rejection })
}

fn describe_rules(provider: &Provider, claims: &Value, tenant_id: u64) -> String {
    let (mut text, rules) = (line("section", &section(&provider.name)), &provider.config.rules);
    let results = evaluate(rules, claims, tenant_id);
    let has_other_role =
        rules.iter().zip(&results).any(|(rule, result)| result.is_ok() && rule.role != "auditor");
    for (at, result) in results.into_iter().enumerate() {
        let outcome = match result {
            Ok(()) if has_other_role && rules[at].role == "auditor" => {
                "matches: auditor, which adds no rights to another role".to_string()
            }
            Ok(()) => format!("matches: {}", rules[at].role),
            Err(RuleMismatch::Tenant) => format!("is not for tenant {tenant_id}"),
            Err(RuleMismatch::Claim(name, wanted)) => {
                let found = find(claims, name).map_or("missing".to_string(), Value::to_string);
                format!("needs {wanted} in {name}, which is {found}")
            }
            Err(RuleMismatch::Overridden) => {
                "is ignored, because a matching rule has service and require_actor".to_string()
            }
        };
        text += &line(&format!("rule {}", at + 1), &outcome);
    }
    text
}

fn describe_rights(rights: &Rights) -> String {
    let actor = if rights.requires_actor { ", require_actor" } else { "" };
    let removal = if rights.allows_removal { ", allow_removal" } else { "" };
    let role = format!("{}{actor}{removal}", rights.role.name().to_ascii_lowercase());
    let mut text = line("principal", &rights.principal);
    text.extend(rights.person.iter().map(|person| line("person", person)));
    text += &line("role", &role);
    text.extend(rights.grants.iter().map(|all| line("grants", &format!("{:?}", all.to_strings()))));
    text
}

/// Control characters in claims must not reach a terminal.
fn line(label: &str, value: &str) -> String {
    format!("{label:<11}{}\n", value.replace(char::is_control, "\u{fffd}"))
}
