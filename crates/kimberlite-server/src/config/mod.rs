//! The configuration: one structure for the TOML file, the flags, and programs that embed a server.
//! `addresses` and `tls` resolve and read what it names, for a check and for a start alike.
//! Errors never repeat strings from the file, which may be tokens in the wrong place.

pub(crate) mod addresses;
mod bounds;
mod cache;
mod check;
mod cluster;
mod compression;
pub(crate) mod console;
mod data_dir;
mod differences;
mod encryption;
mod file;
mod founding;
mod http;
mod index;
mod invalid_entry;
mod migration;
pub(crate) mod oidc;
mod paths;
mod preflight;
mod problems;
mod removal;
mod resources;
mod revocations;
mod signing;
mod sizing;
mod successor;
mod successor_check;
mod text;
pub(crate) mod tls;
pub(crate) mod token_entry;
pub(crate) mod validity;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;

use kimberlite_wire::{Role, limit};
use serde::de::value::SeqAccessDeserializer;
use serde::de::{Deserializer, SeqAccess, Visitor};
use serde::{Deserialize, Serialize};

use crate::token::Tenants;

pub use cache::CacheConfig;
pub use cluster::ClusterConfig;
pub use compression::{CompressionConfig, CompressionMode};
pub use console::ConsoleConfig;
pub use encryption::EncryptionConfig;
pub use file::TEMPLATE;
pub use http::HttpConfig;
pub use index::{IndexConfig, IndexCopies};
pub use oidc::OidcConfig;
pub use preflight::Purpose;
pub(crate) use problems::Problems;
pub use removal::RemovalConfig;
pub use resources::ResourcesConfig;
use resources::StatedOptions;
pub use signing::SigningConfig;
pub(crate) use sizing::{MAX_DEFAULT_OPEN_FILES, RESERVED_FILES};
pub use successor::SuccessorConfig;
pub use text::ConfigText;
pub(crate) use token_entry::{TokenConfig, parse_role, role_name};

/// Where a server listens, where it keeps its data, who may do what, and every limit.
///
/// The fields have the names of the TOML file; `kimberlite-server config` explains each of them.
/// Start from [`ServerConfig::default`] or [`ServerConfig::development`], and assign to the fields.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ServerConfig {
    /// Addresses to listen on, `host:port`; `localhost` means both loopback addresses, if the
    /// machine has them. Port 0 picks a free port.
    #[serde(deserialize_with = "one_or_more")]
    pub listen: Vec<String>,
    /// Allows listening beyond loopback without TLS.
    pub insecure_listen: bool,
    /// With TLS configured: whether connections without it are accepted too.
    pub allow_plaintext: bool,
    /// The data directory.
    pub data_dir: PathBuf,
    /// Whether to create a new database if the data directory holds none.
    pub create: bool,
    /// Serves the data directory as it is at startup, without locking or changing it.
    pub read_only: bool,
    /// Keeps the database in memory, ignoring `data_dir`; it is lost when the server stops.
    pub memory: bool,
    /// Tenants to create at startup, in addition to those that tokens name.
    pub tenants: Vec<u64>,
    /// Whether admins with `allow_removal` may delete tenants.
    pub allow_delete_tenant: bool,
    /// Threads that serve connections; 0 means one per core, at most 4.
    pub io_threads: usize,
    /// How long a shutdown waits for in-flight requests, in ms.
    pub shutdown_grace_ms: u64,
    /// The port for metrics and health checks; off by default.
    pub admin: AdminConfig,
    /// TLS; without it connections are not encrypted.
    pub tls: Option<TlsConfig>,
    /// The other servers that keep the same database; none by default.
    pub cluster: ClusterConfig,
    /// Limits that protect against mistakes and attacks.
    pub limits: LimitsConfig,
    /// How the database's log is stored.
    pub storage: StorageConfig,
    /// Limits of SQL statements.
    pub query: QueryConfig,
    /// How access to health data is recorded.
    pub audit: AuditConfig,
    /// The server's own log output; used only by the binary.
    pub log: LogConfig,
    /// Whether a new database needs `kimberlite-server init`, so that a start only opens or joins.
    /// Reading a configuration file always sets it.
    pub require_init: bool,
    /// A file on another disk that records that the server has had a database; empty for none.
    pub database_marker: PathBuf,
    /// The keys that sign checkpoints and proofs.
    pub signing: SigningConfig,
    /// Encryption of the data directory.
    // A file may have this section only with a key.
    #[serde(skip_serializing_if = "EncryptionConfig::is_default")]
    pub encryption: EncryptionConfig,
    /// Erasure and expiry. Changes need a restart.
    pub removal: RemovalConfig,
    /// The databases to which tenants with protected events may move.
    #[serde(rename = "successor")]
    pub successors: Vec<SuccessorConfig>,
    /// The web console. Changes need a restart.
    pub console: ConsoleConfig,
    /// Single sign-on.
    pub oidc: OidcConfig,
    /// Additional providers, by the name that their principals include.
    #[serde(rename = "oidc_provider")]
    pub oidc_providers: BTreeMap<String, OidcConfig>,
    /// The budgets for memory and files. Changes need a restart.
    pub resources: ResourcesConfig,
    /// Cache sizes. Changes need a restart.
    pub cache: CacheConfig,
    /// Compression of cold segments. Changes need a restart.
    pub compression: CompressionConfig,
    /// The content of the index. Changes need a restart.
    pub index: IndexConfig,
    /// The HTTP API. Changes need a restart.
    pub http: HttpConfig,
    /// Who may connect.
    #[serde(rename = "token")]
    pub tokens: Vec<TokenConfig>,
    /// Warnings from reading the file; the server logs them at startup.
    #[serde(skip)]
    pub notes: Vec<String>,
    #[serde(skip)]
    pub(crate) stated: StatedOptions,
    #[serde(skip)]
    pub(crate) ambiguous_data_dir: Option<paths::AmbiguousDataDir>,
}

impl Default for ServerConfig {
    fn default() -> ServerConfig {
        ServerConfig {
            listen: vec![format!("localhost:{}", kimberlite_wire::DEFAULT_PORT)],
            insecure_listen: false,
            allow_plaintext: false,
            data_dir: PathBuf::from("./kimberlite-data"),
            create: true,
            read_only: false,
            memory: false,
            tenants: vec![1],
            allow_delete_tenant: true,
            io_threads: 0,
            shutdown_grace_ms: 10_000,
            admin: AdminConfig::default(),
            tls: None,
            cluster: ClusterConfig::default(),
            limits: LimitsConfig::default(),
            storage: StorageConfig::default(),
            query: QueryConfig::default(),
            audit: AuditConfig::default(),
            log: LogConfig::default(),
            require_init: false,
            database_marker: PathBuf::new(),
            signing: SigningConfig::default(),
            encryption: EncryptionConfig::default(),
            removal: RemovalConfig::default(),
            successors: Vec::new(),
            console: ConsoleConfig::default(),
            oidc: OidcConfig::default(),
            oidc_providers: BTreeMap::new(),
            resources: ResourcesConfig::default(),
            cache: CacheConfig::default(),
            compression: CompressionConfig::default(),
            index: IndexConfig::default(),
            http: HttpConfig::default(),
            tokens: Vec::new(),
            notes: Vec::new(),
            stated: StatedOptions::default(),
            ambiguous_data_dir: None,
        }
    }
}

impl ServerConfig {
    /// Every tenant to create at startup: those of `tenants` and those that tokens name.
    pub fn tenants_from_start(&self) -> BTreeSet<u64> {
        let of_tokens = self.tokens.iter().filter_map(|token| match &token.tenants {
            Tenants::Some(list) => Some(list),
            Tenants::All => None,
        });
        self.tenants.iter().chain(of_tokens.flatten()).copied().collect()
    }

    /// A configuration for tests: in memory, on a free port of 127.0.0.1, with tenant 1 and one
    /// token that is admin of every tenant. [`Server::start`](crate::Server::start) refuses an
    /// unusable token.
    pub fn development(token: &str) -> ServerConfig {
        ServerConfig {
            listen: vec!["127.0.0.1:0".to_string()],
            memory: true,
            tokens: TokenConfig::new("development", Role::Admin, Tenants::All, token)
                .into_iter()
                .collect(),
            ..ServerConfig::default()
        }
    }

    /// Keeps the database in this directory instead of in memory.
    pub fn with_data_dir(self, data_dir: impl Into<PathBuf>) -> ServerConfig {
        ServerConfig { memory: false, data_dir: data_dir.into(), ambiguous_data_dir: None, ..self }
    }

    pub(crate) fn listed_successors(&self) -> Vec<kimberlite_engine::Successor> {
        self.successors.iter().map(SuccessorConfig::to_successor).collect()
    }

    /// Every OIDC provider with its name, which is empty for `[oidc]`.
    pub(crate) fn providers(&self) -> impl Iterator<Item = (&str, &OidcConfig)> {
        let named = self.oidc_providers.iter().map(|(name, config)| (name.as_str(), config));
        std::iter::once(("", &self.oidc))
            .chain(named)
            .filter(|(_, config)| config.is_on() && !config.is_withdrawn)
    }
}

/// A list of strings, or a single string.
fn one_or_more<'de, D: Deserializer<'de>>(source: D) -> Result<Vec<String>, D::Error> {
    struct StringsVisitor;
    impl<'de> Visitor<'de> for StringsVisitor {
        type Value = Vec<String>;

        fn expecting(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
            to.write_str("a string or a list of strings")
        }

        fn visit_str<E>(self, text: &str) -> Result<Vec<String>, E> {
            Ok(vec![text.to_string()])
        }

        fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Vec<String>, A::Error> {
            Vec::deserialize(SeqAccessDeserializer::new(list))
        }
    }
    source.deserialize_any(StringsVisitor)
}

/// The HTTP port for metrics and health checks.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AdminConfig {
    /// Addresses to listen on, `host:port`; empty for no admin port.
    #[serde(deserialize_with = "one_or_more")]
    pub listen: Vec<String>,
    /// Allows listening beyond loopback, although the port has neither encryption nor
    /// authentication.
    pub exposed: bool,
}

/// Files for TLS, all in PEM.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TlsConfig {
    /// The certificate chain, starting with the server's own certificate.
    pub certificate_file: PathBuf,
    /// The private key of the server's certificate.
    pub key_file: PathBuf,
    /// CA certificates that client certificates must be signed by, in addition to a valid token.
    /// Without it, clients need no certificate.
    #[serde(default)]
    pub client_ca_file: Option<PathBuf>,
}

/// Limits that protect against mistakes and attacks.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LimitsConfig {
    /// Maximum number of authenticated connections; further ones get OVERLOADED.
    pub max_connections: usize,
    /// Maximum number of connections that have not authenticated yet; a new one evicts the oldest.
    pub max_handshakes: usize,
    /// How long a new connection may take to authenticate, TLS included, in ms.
    pub handshake_timeout_ms: u64,
    /// A connection without any traffic for this long is closed, in ms. Clients send pings.
    pub idle_timeout_ms: u64,
    /// How long a client may leave a frame unfinished, or leave what it was sent unread, in ms.
    pub stall_timeout_ms: u64,
    /// Upper limit for the timeout that a client gives its requests, in ms.
    pub max_request_timeout_ms: u64,
    /// In-flight requests of one connection; further ones get OVERLOADED.
    pub inflight_requests: usize,
    /// In-flight requests of all connections, subscriptions included; further ones get OVERLOADED.
    pub total_inflight_requests: usize,
    /// Bytes of in-flight requests of one connection; beyond them the server stops reading from it.
    pub connection_queue_bytes: usize,
    /// Bytes of in-flight requests of one tenant; beyond them its requests get OVERLOADED.
    pub tenant_queue_bytes: usize,
    /// Bytes of in-flight requests of all connections; beyond them requests get OVERLOADED.
    pub total_queue_bytes: usize,
    /// Bytes buffered for all connections: received but not processed, or waiting to be sent. The
    /// more of it is used, the less each connection may buffer.
    pub total_buffer_bytes: usize,
    /// Maximum number of streams per tenant; creating another one gets LIMIT_EXCEEDED.
    pub max_streams_per_tenant: u64,
    /// Distinct wrong tokens that one client address may send in a burst.
    pub auth_failures_burst: u32,
    /// Distinct wrong tokens that one client address may send per minute in the long run.
    pub auth_failures_per_minute: u32,
}

impl Default for LimitsConfig {
    fn default() -> LimitsConfig {
        LimitsConfig {
            max_connections: 4_096,
            max_handshakes: 1_024,
            handshake_timeout_ms: 10_000,
            idle_timeout_ms: 90_000,
            stall_timeout_ms: 30_000,
            max_request_timeout_ms: 600_000,
            inflight_requests: limit::INFLIGHT_REQUESTS as usize,
            total_inflight_requests: 65_536,
            connection_queue_bytes: 32 << 20,
            tenant_queue_bytes: 64 << 20,
            total_queue_bytes: 128 << 20,
            total_buffer_bytes: 64 << 20,
            max_streams_per_tenant: 200_000,
            auth_failures_burst: 50,
            auth_failures_per_minute: 60,
        }
    }
}

/// How the database's log is stored.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct StorageConfig {
    /// Size of one log segment, in bytes.
    pub segment_bytes: u64,
}

impl Default for StorageConfig {
    fn default() -> StorageConfig {
        StorageConfig { segment_bytes: 64 << 20 }
    }
}

/// Limits of SQL statements.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct QueryConfig {
    /// Maximum run time of a statement, in ms.
    pub timeout_ms: u64,
    /// Memory limit of one statement, in bytes.
    pub memory_bytes: u64,
    /// Memory limit of all statements together, in bytes, in addition to 1 MiB for each and 48 MiB
    /// for trials; beyond it a statement gets OVERLOADED, unless it finishes in a trial.
    pub total_memory_bytes: u64,
    /// The same limit for the statements of one tenant.
    pub tenant_memory_bytes: u64,
    /// Limit of the temporary files of one statement, in bytes; all statements together may use
    /// twice as much. 0 allows none.
    pub temporary_bytes: u64,
    /// Maximum number of rows that a statement may return.
    pub rows: u64,
    /// Number of statements that run at the same time. With three or more, one tenant may use all
    /// but one. Short statements that would wait for long ones run on five further threads.
    pub threads: usize,
    /// Number of additional statements that may continue after running for a second while others
    /// wait; one tenant may use at most half of them.
    pub slow_threads: usize,
}

impl Default for QueryConfig {
    fn default() -> QueryConfig {
        QueryConfig {
            timeout_ms: 30_000,
            memory_bytes: 256 << 20,
            total_memory_bytes: 512 << 20,
            tenant_memory_bytes: 384 << 20,
            temporary_bytes: 8 << 30,
            rows: 10_000_000,
            threads: 3,
            slow_threads: 4,
        }
    }
}

/// How access to health data is recorded.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AuditConfig {
    /// Repeated accesses of one principal within this time are combined into one record, in ms.
    pub window_ms: u64,
}

impl Default for AuditConfig {
    fn default() -> AuditConfig {
        AuditConfig { window_ms: 60_000 }
    }
}

/// The server's own log output, on standard error.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LogConfig {
    /// `error`, `warn`, `info`, `debug`, `trace`, or a filter such as `info,kimberlite=debug`.
    pub level: String,
    /// The format of a log line.
    pub format: LogFormat,
}

impl Default for LogConfig {
    fn default() -> LogConfig {
        LogConfig { level: "info".to_string(), format: LogFormat::Text }
    }
}

/// The format of a log line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Human-readable text.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}
