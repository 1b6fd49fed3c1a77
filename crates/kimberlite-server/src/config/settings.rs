//! The complete configuration. Programs build [`ServerConfig`] and [`TokenConfig`] with struct
//! literals, so those types cannot gain fields; new sections and token options belong here.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::path::PathBuf;

use kimberlite_wire::{Error, Role};
use serde::{Deserialize, Serialize};
use toml::Spanned;
use toml::de::{DeTable, DeValue, Deserializer};

use super::cache::CacheConfig;
use super::compression::CompressionConfig;
use super::console::ConsoleConfig;
use super::encryption::EncryptionConfig;
use super::http::HttpConfig;
use super::index::IndexConfig;
use super::oidc::{self, OidcConfig};
use super::problems::Problems;
use super::removal::RemovalConfig;
use super::resources::{ResourcesConfig, StatedOptions};
use super::token_options::TokenOptions;
use super::{ServerConfig, SigningConfig, TokenConfig};

/// Everything that a configuration file can contain. It dereferences to its [`ServerConfig`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ServerSettings {
    /// The listeners, storage, limits and tokens.
    #[serde(skip)]
    pub base: ServerConfig,
    /// Whether a new database needs `kimberlite-server init`, so that a start only opens or joins.
    pub require_init: bool,
    /// A file on another disk that records that the server has had a database; empty for none.
    pub database_marker: PathBuf,
    /// The keys that sign checkpoints and proofs.
    pub signing: SigningConfig,
    /// Copies of the entries of `base.tokens` that have `allow_removal`.
    #[serde(skip)]
    pub removal_tokens: Vec<TokenConfig>,
    /// Encryption of the data directory.
    pub encryption: EncryptionConfig,
    /// Erasure and expiry. Changes need a restart.
    pub removal: RemovalConfig,
    /// The databases to which tenants with protected events may move.
    #[serde(rename = "successor")]
    pub successors: Vec<super::SuccessorConfig>,
    /// The web console. Changes need a restart.
    pub console: ConsoleConfig,
    /// Single sign-on.
    pub oidc: OidcConfig,
    /// Additional providers, by the name that their principals include.
    #[serde(rename = "oidc_provider")]
    pub oidc_providers: BTreeMap<String, OidcConfig>,
    /// The budgets for memory and files. Changes need a restart.
    pub resources: ResourcesConfig,
    #[serde(skip)]
    pub(crate) stated: StatedOptions,
    /// Cache sizes. Changes need a restart.
    pub cache: CacheConfig,
    /// Compression of cold segments. Changes need a restart.
    pub compression: CompressionConfig,
    /// The content of the index. Changes need a restart.
    pub index: IndexConfig,
    /// The HTTP API. Changes need a restart.
    pub http: HttpConfig,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct TokenSections {
    token: Vec<TokenOptions>,
}

impl ServerSettings {
    pub(crate) fn listed_successors(&self) -> Vec<kimberlite_engine::Successor> {
        self.successors.iter().map(super::SuccessorConfig::to_successor).collect()
    }

    /// Each part is deserialized separately, because `serde(flatten)` would lose the line numbers
    /// of errors and accept unknown keys.
    pub(super) fn from_table(table: Spanned<DeTable<'_>>) -> Result<Self, toml::de::Error> {
        let mut rest = table.clone();
        for section in ServerSettings::default().sections().keys() {
            rest.get_mut().remove(section.as_str());
        }
        if let Some(DeValue::Array(tokens)) = rest.get_mut().get_mut("token").map(Spanned::get_mut)
        {
            for token in tokens.iter_mut() {
                if let DeValue::Table(token) = token.get_mut() {
                    for key in TokenOptions::KEYS {
                        token.remove(key);
                    }
                }
            }
        }
        let mut base = ServerConfig::deserialize(Deserializer::from(rest))?;
        let options = TokenSections::deserialize(Deserializer::from(table.clone()))?.token;
        for (token, options) in base.tokens.iter_mut().zip(&options) {
            (token.hash.grants, token.hash.expires) = (options.grants.clone(), options.expires);
        }
        let flagged = base.tokens.iter().zip(options).filter(|(_, options)| options.allow_removal);
        let wants_encryption = table.get_ref().contains_key("encryption");
        let stated = StatedOptions::of(table.get_ref());
        let mut settings = ServerSettings::deserialize(Deserializer::from(table))?;
        settings.stated = stated;
        settings.removal_tokens = flagged.map(|(token, _)| token.clone()).collect();
        settings.base = base;
        // An unset variable in a template must not leave the data in plaintext.
        if wants_encryption && matches!(settings.encryption.source(), Ok(None)) {
            return Err(serde::de::Error::custom(
                "[encryption] has no key; set key_file or key_command, or remove the section",
            ));
        }
        Ok(settings)
    }

    /// The options and sections that `base` does not have.
    pub(super) fn sections(&self) -> toml::Table {
        toml::Table::try_from(self).unwrap_or_default()
    }

    /// Checks the values. INVALID_ARGUMENT lists every problem.
    pub fn check(&self) -> Result<(), Error> {
        let mut problems = Problems::default();
        self.find_problems(&mut problems);
        problems.into_result()
    }

    /// Describes valid access rules that may allow more or less than was intended.
    pub fn access_warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        let tokens = self.tokens.iter().filter_map(TokenConfig::grants);
        let mut grants: Vec<String> = tokens.flat_map(|grants| grants.to_strings()).collect();
        for (name, provider) in self.providers() {
            if !provider.revoked.is_empty() && !provider.fallback_name_claims.is_empty() {
                let section = oidc::section(name);
                warnings.push(format!("{section}.revoked must list each user's fallback name too"));
            }
            grants.extend(provider.rules.iter().filter_map(|rule| rule.grants.clone()).flatten());
        }
        for grant in grants {
            if matches!(grant.as_bytes(), [.., b'0'..=b'9', b'*']) {
                warnings.push(format!("{grant:?} also matches longer numbers; add a separator"));
            }
        }
        warnings
    }

    pub(crate) fn find_problems(&self, problems: &mut Problems) {
        oidc::find_problems(&self.oidc, &self.oidc_providers, &self.base, problems);
        self.base.find_problems(problems);
        self.console.find_problems(self.oidc.is_on(), problems);
        self.http.find_problems(problems);
        self.resources.find_problems(problems);
        self.cache.find_problems(problems);
        self.removal.find_problems(problems);
        self.successors.iter().for_each(|successor| successor.find_problems(problems));
        self.encryption.find_problems(&self.base, problems);
        for token in self.removal_tokens.iter().filter(|token| token.role != Role::Admin) {
            let name = &token.name;
            problems.add(format!("token {name:?} has allow_removal, which needs the role admin"));
        }
        for token in self.removal_tokens.iter().filter(|token| token.grants().is_some()) {
            problems
                .add(format!("token {:?} cannot have both allow_removal and grants", token.name));
        }
        problems.note(self.signing.source());
    }

    /// Every OIDC provider with its name, which is empty for `[oidc]`.
    pub(crate) fn providers(&self) -> impl Iterator<Item = (&str, &OidcConfig)> {
        let named = self.oidc_providers.iter().map(|(name, config)| (name.as_str(), config));
        std::iter::once(("", &self.oidc)).chain(named).filter(|(_, config)| config.is_on())
    }

    pub(crate) fn allows_removal(&self, token: &TokenConfig) -> bool {
        self.removal_tokens.contains(token)
    }
}

impl From<ServerConfig> for ServerSettings {
    fn from(base: ServerConfig) -> ServerSettings {
        ServerSettings { base, ..ServerSettings::default() }
    }
}

impl Deref for ServerSettings {
    type Target = ServerConfig;

    fn deref(&self) -> &ServerConfig {
        &self.base
    }
}

impl DerefMut for ServerSettings {
    fn deref_mut(&mut self) -> &mut ServerConfig {
        &mut self.base
    }
}
