//! The Kimberlite server: sockets, TLS, tokens and limits around one database.
//!
//! [`Server::start`] runs a server inside a process, for tests and tools. The binary
//! `kimberlite-server` adds flags, a configuration file, logs and signals. Either way the server
//! has its own threads and works under any runtime, or none.
//!
//! ```no_run
//! # fn main() -> Result<(), kimberlite_wire::Error> {
//! use kimberlite_server::{Server, ServerConfig};
//!
//! let server = Server::start(ServerConfig::development("secret"))?;
//! println!("tenant 1 at {}, token \"secret\"", server.local_addr());
//! server.shutdown(std::time::Duration::from_secs(5))?;
//! # Ok(())
//! # }
//! ```
#![forbid(unsafe_code)]

// `args` is shared with the binary, which refers to this library by its crate name.
extern crate self as kimberlite_server;

// The modules from the bottom up; each uses only those that are named before it.
//
// 1. `truncate`, `process`, `log_output`, `reload_status`, `token`, `build_info`: small parts that
//    stand alone.
// 2. `config`: what the operator asks for, checked.
// 3. `metrics`, `budget`, `auth`, `net`, `cluster`: counters, memory, who gets in, sockets and
//    threads, the other members.
// 4. `state`: those and the engine, shared by all connections.
// 5. `handshake`, `connection`: a client before and after its hello.
// 6. `admin`, `console`, `http_api`, `accept`, `config_audit`, `certificate_monitor`,
//    `oidc_refresh`: the admin port, the web console, the HTTP API, the client port, audit records
//    of configuration changes, certificate expiry, and a provider's keys.
// 7. `reload`, `server`: reload, start and stop it all.
//
// The binary, `args` and `command`, uses only what this library exports.
mod accept;
mod admin;
// The binary parses these. The library only describes them, for the manual pages.
#[allow(dead_code)]
mod args;
mod auth;
mod budget;
mod build_info;
mod certificate_monitor;
mod cluster;
mod config;
mod config_audit;
mod connection;
mod console;
mod handshake;
mod http_api;
mod log_output;
mod metrics;
mod net;
mod oidc_refresh;
mod process;
mod reload;
mod reload_status;
mod security_settings;
mod server;
mod state;
#[cfg(test)]
mod tests;
mod token;
mod truncate;

pub use auth::explain::{TokenExplanation, explain_token};
#[doc(hidden)]
pub use build_info::register_commit;
pub use config::token_entry::{TokenConfig, parse_expiry, parse_role};
pub use config::{
    AdminConfig, AuditConfig, CacheConfig, ClusterConfig, CompressionConfig, CompressionMode,
    ConfigText, ConsoleConfig, EncryptionConfig, HttpConfig, IndexConfig, IndexCopies,
    LimitsConfig, LogConfig, LogFormat, OidcConfig, Purpose, QueryConfig, RemovalConfig,
    ResourcesConfig, ServerConfig, SigningConfig, StorageConfig, SuccessorConfig, TEMPLATE,
    TlsConfig,
};
pub use log_output::{LogOutput, log_panics};
pub use server::Server;
pub use token::{Tenants, TokenHash, new_token};

/// The flags and subcommands of the program `kimberlite-server`, for its manual pages.
#[doc(hidden)]
pub fn command_line() -> clap::Command {
    <args::CommandLine as clap::CommandFactory>::command()
}
