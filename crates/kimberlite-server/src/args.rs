//! The flags and subcommands.

use std::path::PathBuf;

use clap::{Parser, Subcommand};
use kimberlite_server::{LogFormat, ServerConfig, TlsConfig};

/// The Kimberlite server.
///
/// Without a configuration file it serves tenant 1 from ./kimberlite-data on localhost and prints
/// a development token. Flags override the configuration file.
#[derive(Debug, Parser)]
#[command(
    name = "kimberlite-server",
    version,
    args_conflicts_with_subcommands = true,
    max_term_width = 80
)]
pub(crate) struct CommandLine {
    #[command(subcommand)]
    pub(crate) command: Option<Command>,

    #[command(flatten)]
    pub(crate) args: Args,

    /// Prints a configuration file that explains every option, and exits.
    #[arg(long)]
    pub(crate) print_config: bool,
}

/// The flags of a start, which `init` also accepts.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The configuration file; `kimberlite-server config` prints one.
    #[arg(short, long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,

    /// Reloads only on SIGHUP, not when the configuration, a certificate or a key file changes.
    #[arg(long)]
    pub(crate) no_auto_reload: bool,

    /// An address to listen on, host:port; may be repeated. Port 0 picks a free port.
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) listen: Vec<String>,

    /// The database's data directory.
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,

    /// Refuses to start if the data directory holds no database, instead of creating an empty one.
    #[arg(long, conflicts_with = "memory")]
    pub(crate) no_create: bool,

    /// Only opens a database or joins a cluster; `kimberlite-server init` creates the database.
    /// --config implies it.
    #[arg(long)]
    pub(crate) require_init: bool,

    /// A file on another disk that records that the server has had a database. It then never
    /// creates an empty one, as it otherwise might when its disk is not mounted.
    #[arg(long, value_name = "FILE")]
    pub(crate) database_marker: Option<PathBuf>,

    /// Serves a snapshot of the data directory without locking or modifying it. Writes are
    /// rejected, and audit records go to the server's log.
    #[arg(long, conflicts_with = "memory")]
    pub(crate) read_only: bool,

    /// Keeps the database in memory; it is lost when the server stops.
    #[arg(long, conflicts_with = "data_dir")]
    pub(crate) memory: bool,

    /// The maximum read rate of the background scrub, in MiB per second; 4 by default, and 0
    /// disables it.
    #[arg(long, value_name = "NUMBER")]
    pub(crate) scrub_mib_per_second: Option<u32>,

    /// A tenant to create at startup; may be repeated.
    #[arg(long, value_name = "NUMBER")]
    pub(crate) tenant: Vec<u64>,

    /// A development token with the admin role on all tenants. Other users of this machine can see
    /// it in the process list.
    #[arg(long, value_name = "TOKEN")]
    pub(crate) dev_token: Option<String>,

    /// Writes the bound port to this file once the server accepts connections.
    #[arg(long, value_name = "FILE")]
    pub(crate) port_file: Option<PathBuf>,

    /// The server's certificate chain, in PEM.
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    pub(crate) tls_cert: Option<PathBuf>,

    /// The private key of the certificate, in PEM.
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    pub(crate) tls_key: Option<PathBuf>,

    /// CA certificates that client certificates must be signed by, in PEM.
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    pub(crate) tls_client_ca: Option<PathBuf>,

    /// Also accepts unencrypted connections when TLS is configured.
    #[arg(long)]
    pub(crate) allow_plaintext: bool,

    /// Allows listening on non-loopback addresses without TLS.
    #[arg(long)]
    pub(crate) insecure_listen: bool,

    /// An address for the admin port (metrics and health checks over HTTP), host:port; may be
    /// repeated. The admin port is disabled by default.
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) admin_listen: Vec<String>,

    /// Allows the admin port to listen on non-loopback addresses.
    #[arg(long)]
    pub(crate) admin_exposed: bool,

    /// The address that other members connect to, host:port. Setting it here lets all members share
    /// one configuration file.
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) cluster_address: Option<String>,

    /// The address advertised to clients: host:port, optionally after tls:// or tcp://.
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) cluster_client_address: Option<String>,

    /// error, warn, info, debug, trace, or a filter.
    #[arg(long, value_name = "LEVEL")]
    pub(crate) log_level: Option<String>,

    /// text or json.
    #[arg(long, value_name = "FORMAT", value_parser = log_format)]
    pub(crate) log_format: Option<LogFormat>,

    /// Runs as a Windows service; for use in the service's command line. Paths must be absolute.
    #[cfg(windows)]
    #[arg(long, requires_all = ["config", "log_file"])]
    pub(crate) service: bool,

    /// The file to append the log to when running as a service, which has no standard error.
    #[cfg(windows)]
    #[arg(long, value_name = "FILE", requires = "service")]
    pub(crate) log_file: Option<PathBuf>,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Creates a new database. Run it once, as the server's user and with the server's options.
    ///
    /// For a cluster, run it on any one member, before or after starting the servers. They create
    /// the database when all of them run and none belongs to a cluster.
    Init(Box<Args>),
    /// Creates a token, prints it once, and prints its entry for the configuration file.
    Token(TokenArgs),
    /// Shows which rules match the token on standard input, and the rights that it gets.
    ///
    /// It needs no running server, and exits with status 1 if the token cannot connect.
    ExplainToken {
        /// The configuration file.
        #[arg(short, long, value_name = "FILE")]
        config: PathBuf,
        /// The tenant to connect to.
        #[arg(long, value_name = "NUMBER", default_value_t = 1,
              value_parser = clap::value_parser!(u64).range(1..))]
        tenant: u64,
    },
    /// Prints a configuration file that explains every option.
    Config {
        /// Validates this file instead of printing one.
        #[arg(long, value_name = "FILE")]
        check: Option<PathBuf>,
    },
}

/// Options of `kimberlite-server token`.
#[derive(Debug, clap::Args)]
pub(crate) struct TokenArgs {
    /// The principal: the name of the token's holder in the log and in `_audit`.
    #[arg(long)]
    pub(crate) name: String,

    /// reader, writer, auditor or admin.
    #[arg(long)]
    pub(crate) role: String,

    /// Comma-separated tenant ids, or * for all tenants.
    #[arg(long)]
    pub(crate) tenants: String,

    /// Requires clients to identify a person with acting_for when they read or write events with
    /// this token.
    #[arg(long)]
    pub(crate) require_actor: bool,

    /// Lets this admin token permanently erase and expire events, delete tenants, change retention
    /// policies and release legal holds.
    #[arg(long)]
    pub(crate) allow_removal: bool,

    /// Narrows the role to some streams, such as `append:vitals/*` or `read@NonPHI:*`. Repeat it
    /// for several grants.
    #[arg(long)]
    pub(crate) grant: Vec<String>,

    /// When the token expires: a date in UTC such as 2030-01-31, or an RFC 3339 time.
    #[arg(long, value_name = "TIME")]
    pub(crate) expires: Option<String>,

    /// Reads the token from standard input instead of generating one.
    #[arg(long)]
    pub(crate) token_stdin: bool,

    /// The configuration file that --add appends to.
    #[arg(short, long, value_name = "FILE", requires = "add")]
    pub(crate) config: Option<PathBuf>,

    /// Appends the entry to the file given by --config, and creates the file if it does not exist.
    #[arg(long, requires = "config")]
    pub(crate) add: bool,

    /// Adds another token for a name that is already in the file, for example to replace the old
    /// one.
    #[arg(long, requires = "add")]
    pub(crate) again: bool,
}

fn log_format(text: &str) -> Result<LogFormat, String> {
    match text {
        "text" => Ok(LogFormat::Text),
        "json" => Ok(LogFormat::Json),
        _ => Err("use text or json".to_string()),
    }
}

impl Args {
    /// Applies the flags to a configuration, except for the development token.
    pub(crate) fn apply(&self, config: &mut ServerConfig) {
        if !self.listen.is_empty() {
            config.listen = self.listen.clone();
        }
        if let Some(data_dir) = &self.data_dir {
            *config = std::mem::take(config).with_data_dir(data_dir);
        }
        config.memory |= self.memory;
        config.read_only |= self.read_only;
        config.create &= !self.no_create;
        config.require_init |= self.require_init;
        if let Some(marker) = &self.database_marker {
            config.database_marker.clone_from(marker);
        }
        if !self.tenant.is_empty() {
            config.tenants = self.tenant.clone();
        }
        if let (Some(certificate), Some(key)) = (&self.tls_cert, &self.tls_key) {
            config.tls = Some(TlsConfig {
                certificate_file: certificate.clone(),
                key_file: key.clone(),
                client_ca_file: self.tls_client_ca.clone(),
            });
        }
        config.allow_plaintext |= self.allow_plaintext;
        config.insecure_listen |= self.insecure_listen;
        if !self.admin_listen.is_empty() {
            config.admin.listen = self.admin_listen.clone();
        }
        config.admin.exposed |= self.admin_exposed;
        if let Some(address) = &self.cluster_address {
            config.cluster.address.clone_from(address);
        }
        if let Some(address) = &self.cluster_client_address {
            config.cluster.client_address.clone_from(address);
        }
        if let Some(level) = &self.log_level {
            config.log.level = level.clone();
        }
        if let Some(format) = self.log_format {
            config.log.format = format;
        }
    }
}
