//! The `[oidc]` and `[oidc_provider.NAME]` sections.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use jsonwebtoken::{Algorithm, AlgorithmFamily};
use kimberlite_engine::Grants;
use kimberlite_wire::{Error, Role, pem};
use reqwest::Url;
use rustls::RootCertStore;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::problems::Problems;
use super::text::ConfigText;
use super::{ServerConfig, parse_role, tls};
use crate::token::Tenants;

const MAX_PROVIDERS: usize = 64;
const MAX_RULES: usize = 1_024;
const MAX_KEYS: usize = 256;
const DAY_MS: u64 = 86_400_000;

/// An OpenID Connect provider whose access tokens the server accepts.
// Members compare a digest of the serialized form, so a new option must be omitted while unused.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct OidcConfig {
    /// The provider's URL, exactly as in the `iss` claim; empty for none.
    pub issuer: String,
    /// The value that the `aud` claim must contain.
    pub audience: String,
    /// The claim that identifies the holder in the audit trail.
    pub name_claim: String,
    /// The claims to try, in order, if a token lacks `name_claim`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub fallback_name_claims: Vec<String>,
    /// Other values that are accepted in place of `audience`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub additional_audiences: Vec<String>,
    /// The `iss` claim of access tokens, if it differs from `issuer`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub access_token_issuer: String,
    /// The URL of the provider's keys, instead of discovering it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub jwks_url: String,
    /// A file with the provider's keys, instead of fetching them.
    #[serde(skip_serializing_if = "is_unset")]
    pub jwks_file: PathBuf,
    /// The accepted signature algorithms.
    pub algorithms: Vec<String>,
    /// A PEM file with the provider's CA certificates; empty for the system's.
    pub ca_file: PathBuf,
    /// The tolerated difference between the provider's clock and the server's.
    pub leeway_ms: u64,
    /// How often the provider's keys are fetched.
    pub key_refresh_ms: u64,
    /// How long fetched keys stay valid while the provider is unreachable.
    pub key_max_age_ms: u64,
    /// The names of holders who are rejected, whatever their claims.
    pub revoked: Vec<String>,
    #[serde(rename = "rule", skip_serializing_if = "Vec::is_empty")]
    pub(crate) rules: Vec<OidcRule>,
    /// Whether an invalid file has removed the provider, whose tokens are then rejected.
    #[serde(skip)]
    pub(crate) is_withdrawn: bool,
}

/// What a token with certain claims may do. The template describes the fields.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct OidcRule {
    pub(crate) claims: Option<BTreeMap<String, Value>>,
    pub(crate) role: String,
    tenants: Option<Tenants>,
    pub(crate) tenants_claim: Option<String>,
    pub(crate) grants: Option<Vec<String>>,
    pub(crate) grants_claim: Option<String>,
    pub(crate) service: bool,
    pub(crate) require_actor: bool,
    pub(crate) allow_removal: bool,
}

impl Default for OidcConfig {
    fn default() -> OidcConfig {
        OidcConfig {
            issuer: String::new(),
            audience: String::new(),
            name_claim: "sub".to_string(),
            fallback_name_claims: Vec::new(),
            additional_audiences: Vec::new(),
            access_token_issuer: String::new(),
            jwks_url: String::new(),
            jwks_file: PathBuf::new(),
            algorithms: vec!["RS256".to_string(), "ES256".to_string()],
            ca_file: PathBuf::new(),
            leeway_ms: 30_000,
            key_refresh_ms: 300_000,
            key_max_age_ms: DAY_MS,
            revoked: Vec::new(),
            rules: Vec::new(),
            is_withdrawn: false,
        }
    }
}

impl OidcConfig {
    /// Whether a provider is configured.
    pub fn is_on(&self) -> bool {
        !self.issuer.is_empty()
    }

    /// The settings without the paths, which may differ between members.
    pub(crate) fn shared_part(&self) -> OidcConfig {
        OidcConfig { ca_file: PathBuf::new(), jwks_file: PathBuf::new(), ..self.clone() }
    }

    /// The `iss` claim that selects this provider.
    pub(crate) fn token_issuer(&self) -> &str {
        if self.access_token_issuer.is_empty() { &self.issuer } else { &self.access_token_issuer }
    }

    /// Where a fetch of the keys begins.
    pub(crate) fn first_url(&self) -> &str {
        if self.jwks_url.is_empty() { &self.issuer } else { &self.jwks_url }
    }

    pub(crate) fn audiences(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.audience).chain(&self.additional_audiences)
    }

    pub(crate) fn name_claims(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.name_claim).chain(&self.fallback_name_claims)
    }

    /// Names are unique only within one claim of one provider, so each pair has its own prefix.
    /// No prefix is the start of another, or of a static token's name.
    pub(crate) fn principal_prefix(&self, provider: &str, claim: &str) -> String {
        let dot = if provider.is_empty() { "" } else { "." };
        match claim == self.name_claim {
            true => format!("oidc{dot}{provider}:"),
            false => format!("oidc{dot}{provider}[{claim}]:"),
        }
    }

    /// The keys in `jwks_file`, if that is set.
    pub(crate) fn load_jwks(&self, provider: &str) -> Result<Option<Vec<Value>>, Error> {
        if is_unset(&self.jwks_file) {
            return Ok(None);
        }
        let section = section(provider);
        let unusable = |why: &str| Error::invalid(format!("{section}.jwks_file: {why}"));
        let file = ConfigText::read(&self.jwks_file).map_err(|e| unusable(&e.detail))?;
        let document = serde_json::from_str(&file.text).unwrap_or_default();
        let keys = listed_keys(&document)
            .map_err(|why| unusable(&format!("{} {why}", self.jwks_file.display())))?;
        Ok(Some(keys.to_vec()))
    }

    /// The certificates of `ca_file`, or else the system's.
    pub(crate) fn load_roots(
        &self,
        provider: &str,
    ) -> Result<(RootCertStore, Vec<tls::CertificateFile>), Error> {
        let (mut roots, mut files) = (RootCertStore::empty(), Vec::new());
        let option = format!("{}.ca_file", section(provider));
        roots.add_parsable_certificates(match self.ca_file.as_os_str().is_empty() {
            true => rustls_native_certs::load_native_certs().certs,
            false => {
                let certificates = tls::read(&option, &self.ca_file, pem::certificates)?;
                files.push(tls::CertificateFile::of("oidc.ca_file", &self.ca_file, &certificates));
                certificates
            }
        });
        if roots.is_empty() && self.first_url().starts_with("https:") {
            return Err(Error::invalid(format!("there is no usable CA certificate; set {option}")));
        }
        Ok((roots, files))
    }

    /// Settings that are risky, but that some providers and installations need.
    pub(super) fn warnings(&self, provider: &str, client_id: &str) -> Vec<String> {
        let (mut warnings, section) = (Vec::new(), section(provider));
        let is_shared = provider.is_empty() && self.audiences().any(|id| id == client_id);
        if is_shared && !self.rules.iter().all(OidcRule::needs_scope) {
            warnings.push(
                "console.client_id equals oidc.audience, so ID tokens may pass as access tokens; \
                 use a separate audience, or require scope or scp in every rule's claims"
                    .to_string(),
            );
        }
        for (rule, number) in self.rules.iter().zip(1..).filter(|(rule, _)| rule.is_open()) {
            warnings.push(format!(
                "{section}.rule {number} has no claims, so everyone who can get a token for \
                 {section}.audience has the role {}; require a group or a role",
                rule.role
            ));
        }
        warnings
    }

    fn find_source_problems(&self, section: &str, problems: &mut Problems) {
        let is_bare = |url: &Url| url.query().or(url.fragment()).or(url.password()).is_none();
        if !Url::parse(&self.issuer).is_ok_and(|url| is_bare(&url) && is_secure(&url)) {
            problems.add(format!(
                "{section}.issuer must be an https:// URL without a query; http:// is allowed only \
                 on loopback"
            ));
        }
        if self.jwks_url.is_empty() {
            return;
        }
        if !Url::parse(&self.jwks_url).is_ok_and(|u| u.password().is_none() && is_secure(&u)) {
            problems.add(format!("{section}.jwks_url must be an https:// URL without a password"));
        }
        if !is_unset(&self.jwks_file) {
            problems.add(format!("[{section}] has both jwks_url and jwks_file; remove one"));
        }
    }

    fn find_problems(&self, provider: &str, server: &ServerConfig, problems: &mut Problems) {
        // A server with a provider needs no static token.
        problems.about_tokens = true;
        let section = section(provider);
        self.find_source_problems(&section, problems);
        for (name, value) in [("audience", &self.audience), ("name_claim", &self.name_claim)] {
            if value.is_empty() {
                problems.add(format!("{section}.{name} is required"));
            }
        }
        if self.additional_audiences.iter().any(String::is_empty) {
            problems.add(format!("{section}.additional_audiences contains an empty string"));
        }
        if self.fallback_name_claims.iter().any(|name| name.is_empty() || name.contains(']')) {
            problems.add(format!("{section}.fallback_name_claims needs claim names without ]"));
        }
        let is_asymmetric = |name: &String| {
            name.parse().is_ok_and(|known: Algorithm| known.family() != AlgorithmFamily::Hmac)
        };
        if self.algorithms.is_empty() || !self.algorithms.iter().all(is_asymmetric) {
            problems.add(format!(
                "{section}.algorithms must list some of RS256, RS384, RS512, PS256, PS384, PS512, \
                 ES256, ES384 and EdDSA"
            ));
        }
        let two_refreshes = self.key_refresh_ms.min(DAY_MS) * 2;
        for (name, value, least, most) in [
            ("leeway_ms", self.leeway_ms, 0, 300_000),
            ("key_refresh_ms", self.key_refresh_ms, 1_000, DAY_MS),
            ("key_max_age_ms", self.key_max_age_ms, two_refreshes, 30 * DAY_MS),
        ] {
            if !(least..=most).contains(&value) {
                problems
                    .add(format!("{section}.{name} is {value}; it must be from {least} to {most}"));
            }
        }
        if !(1..=MAX_RULES).contains(&self.rules.len()) {
            problems.add(format!("[{section}] needs 1 to {MAX_RULES} [[{section}.rule]] sections"));
        }
        for (rule, number) in self.rules.iter().zip(1..) {
            if let Err(error) = rule.check() {
                problems.add(format!("{section}.rule {number}: {}", error.detail));
            }
        }
        for prefix in self.name_claims().map(|claim| self.principal_prefix(provider, claim)) {
            if server.tokens.iter().any(|token| token.name.starts_with(&prefix)) {
                problems.add(format!("with [{section}], no token's name may start with {prefix}"));
            }
        }
    }
}

pub(super) fn find_problems(server: &ServerConfig, problems: &mut Problems) {
    let main = &server.oidc;
    let named = &server.oidc_providers;
    if *main != OidcConfig::default() {
        main.find_problems("", server, problems);
    }
    if named.len() > MAX_PROVIDERS {
        return problems.add(format!("oidc_provider has more than {MAX_PROVIDERS} sections"));
    }
    let mut issuers = vec![main.token_issuer()];
    for (name, config) in named {
        let is_plain = name.bytes().all(|b| matches!(b, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_'));
        if !is_plain || !(1..=32).contains(&name.len()) {
            problems.add("an oidc_provider's name must be 1 to 32 of a-z, 0-9, - and _");
            continue;
        }
        config.find_problems(name, server, problems);
        if config.is_on() && issuers.contains(&config.token_issuer()) {
            problems.add(format!(
                "[oidc_provider.{name}] has the issuer of another section; merge them, using \
                 additional_audiences"
            ));
        }
        issuers.push(config.token_issuer());
    }
}

/// The section that configures a provider. The name of the one in `[oidc]` is empty.
pub(crate) fn section(provider: &str) -> String {
    if provider.is_empty() { "oidc".to_string() } else { format!("oidc_provider.{provider}") }
}

/// The members of a JSON Web Key Set.
pub(crate) fn listed_keys(document: &Value) -> Result<&[Value], String> {
    match document["keys"].as_array() {
        Some(keys) if keys.len() <= MAX_KEYS => Ok(keys),
        _ => Err(format!("is not a JSON Web Key Set of at most {MAX_KEYS} keys")),
    }
}

pub(crate) fn is_scope(claim: &str) -> bool {
    matches!(claim, "scope" | "scp")
}

fn is_unset(path: &Path) -> bool {
    path.as_os_str().is_empty()
}

impl OidcRule {
    pub(crate) fn covers(&self, tenant_id: u64) -> bool {
        self.tenants.as_ref().is_some_and(|tenants| tenants.contains(tenant_id))
    }

    pub(crate) fn covers_all_tenants(&self) -> bool {
        self.tenants == Some(Tenants::All) && self.tenants_claim.is_none()
    }

    pub(crate) fn has_grants(&self) -> bool {
        self.grants.is_some() || self.grants_claim.is_some()
    }

    /// Scopes are claims of access tokens, not of ID tokens.
    fn needs_scope(&self) -> bool {
        self.claims.iter().flatten().any(|(name, _)| is_scope(name))
    }

    /// Whether it gives access to streams without requiring any claim.
    fn is_open(&self) -> bool {
        self.claims.as_ref().is_some_and(BTreeMap::is_empty)
            && self.tenants_claim.is_none()
            && (self.grants_claim.is_none() || self.grants.is_some())
    }

    fn check(&self) -> Result<(), Error> {
        let role = parse_role(&self.role)
            .map_err(|_| Error::invalid("role must be reader, writer, auditor or admin"))?;
        let is_nested = |value: &Value| value.is_array() || value.is_object();
        Err(Error::invalid(match &self.claims {
            None => "claims is required; write claims = {} to match every token",
            Some(claims) if claims.values().any(is_nested) => {
                "each claim needs a single value; quote names with dots, as in \
                 \"realm_access.roles\" = \"nurse\""
            }
            _ if self.tenants.is_none() => "tenants is required",
            _ if self.allow_removal && (role != Role::Admin || self.has_grants()) => {
                "allow_removal needs the role admin without grants"
            }
            _ => return Grants::parse(self.grants.as_deref().unwrap_or_default())?.check(role),
        }))
    }
}

/// Whether nobody on the network can alter what is fetched from this URL.
pub(crate) fn is_secure(url: &Url) -> bool {
    url.scheme() == "https" || (url.scheme() == "http" && is_loopback(url))
}

pub(crate) fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}
