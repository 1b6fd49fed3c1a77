//! Connection options, and how every command connects to its database.

use std::path::{Path, PathBuf};

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use kimberlite::{Client, Config, ConnectOptions, StreamInfo};
use kimberlite_crypto::{KeySource, read_small_file, shown_path};
use kimberlite_log::{ReadOnlyLog, has_database_files, open_directory};
use kimberlite_wire::text::{MAX_TOKEN_FILE_BYTES, decode_token};

use crate::failure::{CliResult, Failure, exit};
use crate::key_options::{DataKeyOptions, load, parse_command};
use crate::output::note;
use crate::signals::Signals;

/// The default address.
const DEFAULT_ADDRESS: &str = "localhost:5432";
/// Comma-separated addresses.
const ADDRESS_VARIABLE: &str = "KIMBERLITE_ADDRESS";
const TENANT_VARIABLE: &str = "KIMBERLITE_TENANT";
const TOKEN_VARIABLE: &str = "KIMBERLITE_TOKEN";
const ACTING_FOR_VARIABLE: &str = "KIMBERLITE_ACTING_FOR";
const PURPOSE_VARIABLE: &str = "KIMBERLITE_PURPOSE";
/// The stream of each tenant's audit records.
pub(crate) const AUDIT_STREAM: &str = "_audit";
/// The longest timeout that the client accepts.
const MAX_TIMEOUT_MS: u64 = 86_400_000;

/// How to reach the database, and with which identity.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Connection")]
pub(crate) struct ConnectionOptions {
    /// The database address: host:port, which uses TLS except on loopback, tls://host:port,
    /// tcp://host:port for no TLS, or embedded:DIRECTORY to open a data directory without a
    /// server; repeat for alternative addresses of the same database [env: KIMBERLITE_ADDRESS,
    /// comma-separated] [default: localhost:5432]
    #[arg(short, long, value_name = "ADDRESS")]
    pub(crate) address: Vec<String>,

    /// Opens an embedded database without locking or modifying it, even if it is in use, on
    /// read-only media, or corrupt. Audit records go to standard error
    #[arg(long)]
    pub(crate) read_only: bool,

    #[command(flatten)]
    pub(crate) data_keys: DataKeyOptions,

    /// Runs this command, without a shell, to print an embedded database's signing keys
    #[arg(long, value_name = "COMMAND", value_parser = parse_command)]
    pub(crate) signing_key_command: Option<KeySource>,

    /// The tenant id [env: KIMBERLITE_TENANT] [default: 1]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) tenant: Option<u64>,

    /// Reads the token from this file. Embedded databases need no token
    #[arg(long, value_name = "FILE", conflicts_with = "token")]
    pub(crate) token_file: Option<PathBuf>,

    /// The token itself. Every user of this machine can see it in the process list, so prefer
    /// --token-file [env: KIMBERLITE_TOKEN]
    #[arg(long, value_name = "TOKEN")]
    pub(crate) token: Option<String>,

    /// The person on whose behalf the token is used; recorded with written events, and in _audit
    /// for reads [env: KIMBERLITE_ACTING_FOR]
    #[arg(long, value_name = "USER", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) acting_for: Option<String>,

    /// The purpose of that person's access, such as treatment [env: KIMBERLITE_PURPOSE]
    #[arg(long, value_name = "TEXT")]
    pub(crate) purpose: Option<String>,

    /// A PEM file with CA certificates for TLS connections, instead of the system's
    #[arg(long, value_name = "FILE")]
    pub(crate) tls_ca: Option<PathBuf>,

    /// A PEM file with a client certificate, for servers that require one
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    pub(crate) tls_cert: Option<PathBuf>,

    /// A PEM file with the private key of --tls-cert
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    pub(crate) tls_key: Option<PathBuf>,

    /// The name that the server's certificate must have, instead of the address's host
    #[arg(long, value_name = "NAME")]
    pub(crate) tls_server_name: Option<String>,

    /// Timeout for each call, including connecting, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = 30_000,
          value_parser = clap::value_parser!(u64).range(1..=MAX_TIMEOUT_MS))]
    pub(crate) timeout_ms: u64,
}

/// Whether a command may create an embedded database and its tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DatabaseMode {
    /// For commands that can create a stream.
    CreateIfMissing,
    /// For the others, whose result on a mistyped path or tenant would look valid but empty.
    MustExist,
}

impl ConnectionOptions {
    /// Connects, runs `work` and closes the client, even after a failure, so that an embedded
    /// database is closed properly.
    pub(crate) async fn with_client<T>(
        &self,
        mode: DatabaseMode,
        signals: &Signals,
        work: impl AsyncFnOnce(Client) -> CliResult<T>,
    ) -> CliResult<T> {
        let (config, actor) = (self.config()?, self.actor()?);
        let client = signals.interruptible(connect(config.clone(), self, mode)).await?;
        let acting = match actor {
            Some((user, purpose)) => client.acting_for(&user, &purpose),
            None => Ok(client.clone()),
        };
        let result = match acting {
            Ok(acting) => work(acting).await,
            Err(e) => Err(Failure::from(e).during("--acting-for and --purpose")),
        };
        // An embedded database expires events as it closes, and logs why it cannot.
        if self.addresses().is_ok_and(|all| all.iter().any(|a| a.contains("allow_removal=true"))) {
            show_warnings();
        }
        let closed = client.close().await;
        let value = result?;
        closed.map_err(|e| Failure::from(e).during("closing"))?;
        check_end(&config, self.data_keys.source())?;
        Ok(value)
    }

    /// The client configuration from options and environment.
    pub(crate) fn config(&self) -> CliResult<Config> {
        let mut config = Config::new(self.addresses()?)
            .tenant(self.tenant()?)
            .timeout_ms(self.timeout_ms)
            .connect_timeout_ms(self.timeout_ms);
        if let Some(token) = self.token()? {
            config = config.token(token);
        }
        if let Some(file) = &self.tls_ca {
            config = config.tls_ca_file(path_text("--tls-ca", file)?);
        }
        if let (Some(cert), Some(key)) = (&self.tls_cert, &self.tls_key) {
            config = config
                .tls_client_cert(path_text("--tls-cert", cert)?, path_text("--tls-key", key)?);
        }
        if let Some(name) = &self.tls_server_name {
            config = config.tls_server_name(name);
        }
        if self.read_only {
            config.addresses = vec![read_only_address(&config)?];
        }
        config.options.client_name = "kimberlite-cli".to_string();
        Ok(config)
    }

    fn addresses(&self) -> CliResult<Vec<String>> {
        if !self.address.is_empty() {
            return Ok(self.address.clone());
        }
        Ok(match env_variable(ADDRESS_VARIABLE)? {
            None => vec![DEFAULT_ADDRESS.to_string()],
            // It may contain several addresses, which the client splits.
            Some(text) => vec![text],
        })
    }

    /// The tenant's number.
    pub(crate) fn tenant(&self) -> CliResult<u64> {
        if let Some(tenant) = self.tenant {
            return Ok(tenant);
        }
        let Some(text) = env_variable(TENANT_VARIABLE)? else { return Ok(1) };
        text.parse().ok().filter(|tenant| *tenant > 0).ok_or_else(|| {
            let text = kimberlite_wire::secrets::mask(&text);
            Failure::usage(format!("{TENANT_VARIABLE} is {text:?}; it must be a number from 1"))
        })
    }

    /// The person to act for, and the purpose, which may be empty.
    pub(crate) fn actor(&self) -> CliResult<Option<(String, String)>> {
        let given = |option: &Option<String>, variable| match option {
            Some(text) => Ok(Some(text.clone())),
            None => env_variable(variable),
        };
        let purpose = given(&self.purpose, PURPOSE_VARIABLE)?.unwrap_or_default();
        match given(&self.acting_for, ACTING_FOR_VARIABLE)? {
            // A script whose own variable is unset must not write for nobody.
            None if std::env::var_os(ACTING_FOR_VARIABLE).is_some() => {
                Err(Failure::usage(format!("{ACTING_FOR_VARIABLE} is empty"))
                    .hint("name a person, or unset the variable"))
            }
            Some(user) => Ok(Some((user, purpose))),
            None if purpose.is_empty() => Ok(None),
            None => {
                let message = format!("--purpose or {PURPOSE_VARIABLE} is given without a person");
                Err(Failure::usage(message)
                    .hint(format!("name one with --acting-for USER or {ACTING_FOR_VARIABLE}")))
            }
        }
    }

    /// A pipe can be read only once.
    fn renewable_token_file(&self) -> Option<&Path> {
        self.token_file.as_deref().filter(|file| file.is_file())
    }

    fn token(&self) -> CliResult<Option<String>> {
        match (&self.token, &self.token_file) {
            (Some(token), _) => Ok(Some(token.clone())),
            (None, Some(file)) => read_token_file(file).map(Some),
            (None, None) => env_variable(TOKEN_VARIABLE),
        }
    }
}

async fn connect(
    mut config: Config,
    connection: &ConnectionOptions,
    mode: DatabaseMode,
) -> CliResult<Client> {
    if config.is_read_only() {
        show_warnings();
    }
    let with_token = config.auth_token.is_some();
    let with_tls = config.uses_tls();
    let (data, signing) = (connection.data_keys.source(), connection.signing_key_command.clone());
    if (data.is_some() || signing.is_some()) && config.folder()?.is_none() {
        return Err(Failure::usage("data and signing keys require --address embedded:DIRECTORY")
            .hint("a server reads the keys that its configuration names"));
    }
    let mut options = ConnectOptions::default().key_sources(data, signing);
    if mode == DatabaseMode::MustExist {
        check_exists(&config)?;
        options = options.fail_if_missing();
    }
    if let Some(file) = connection.renewable_token_file() {
        (config.auth_token, options) = (None, options.token_file(file));
    }
    Client::connect_with(config, options).await.map_err(|e| {
        let (code, failure) = (e.code, Failure::from(e).during("connecting"));
        match code {
            kimberlite::ErrorCode::AuthFailed if with_token => {
                failure.hint("check the token: the server does not accept it")
            }
            kimberlite::ErrorCode::ConnectionFailed if with_tls => failure
                .hint("check --address, --tls-ca and --tls-server-name, and that the server is up"),
            _ => failure,
        }
    })
}

/// A read-only folder shows only what precedes its damage, which must not pass for all of it.
fn check_end(config: &Config, keys: Option<KeySource>) -> CliResult<()> {
    let Some(folder) = config.folder()?.filter(|_| config.is_read_only()) else { return Ok(()) };
    let keys = load(keys.or(config.key_file()?.map(KeySource::File)), None)?;
    let log = ReadOnlyLog::open(open_directory(&folder, keys.as_ref())?)?;
    let Some(damage) = log.reader.early_end() else { return Ok(()) };
    Err(Failure::new(exit::NOT_VERIFIED, damage.as_early_end(log.last_index).detail)
        .hint("`kimberlite repair DIRECTORY --dry-run` shows details"))
}

fn read_only_address(config: &Config) -> CliResult<String> {
    let folder = config.folder().map_err(|e| Failure::from(e).during("connecting"))?;
    let folder = folder.ok_or_else(|| {
        Failure::usage("--read-only needs a directory").hint(
            "give --address embedded:DIRECTORY; with a server, use a token with the role \
                reader",
        )
    })?;
    let mut address = format!("embedded:{}?read_only=true", path_text("--address", &folder)?);
    if let Some(file) = config.key_file()? {
        address += &format!("&key_file={}", path_text("--address", &file)?);
    }
    Ok(address)
}

/// A read-only database has only the log for its audit records, and to say that it ends early.
pub(crate) fn show_warnings() {
    let log = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_target(false);
    let log = log.with_writer(std::io::stderr).with_ansi(false).log_internal_errors(false);
    // It fails if `-v` has started the log, which shows warnings too.
    let _ = log.try_init();
}

/// Reads a token from a file, without surrounding white space such as a final line end.
pub(crate) fn read_token_file(file: &Path) -> CliResult<String> {
    let bytes = read_small_file(file, MAX_TOKEN_FILE_BYTES)
        .map_err(|e| Failure::file(shown_path(file).as_ref(), &e).during("--token-file"))?;
    let text = decode_token(&bytes)
        .map_err(|e| Failure::usage(format!("--token-file {}: {e}", file.display())))?;
    match text.as_str() {
        "" => Err(Failure::usage(format!("--token-file {}: the file is empty", file.display()))),
        token => {
            if token.contains('\n') {
                let file = file.display();
                note(&format!("warning: {file} has several lines; it must contain only the token"));
            }
            Ok(token.to_string())
        }
    }
}

/// An environment variable; an empty one counts as unset.
fn env_variable(name: &str) -> CliResult<Option<String>> {
    match std::env::var(name) {
        Ok(text) if text.is_empty() => Ok(None),
        Ok(text) => Ok(Some(text)),
        Err(std::env::VarError::NotPresent) => Ok(None),
        Err(std::env::VarError::NotUnicode(_)) => {
            Err(Failure::usage(format!("{name} is not valid UTF-8")))
        }
    }
}

fn path_text(option: &str, path: &Path) -> CliResult<String> {
    path.to_str().map(str::to_string).ok_or_else(|| {
        Failure::usage(format!("{option} {}: the path is not valid UTF-8", path.display()))
    })
}

/// Refuses an embedded database that does not exist: opening it would create an empty one.
pub(crate) fn check_exists(config: &Config) -> CliResult<()> {
    let folder = config.folder().map_err(|e| Failure::from(e).during("connecting"))?;
    match folder.filter(|folder| !has_database_files(folder)) {
        None => Ok(()),
        Some(folder) => {
            let message = format!("there is no database in {folder:?}");
            Err(Failure::new(exit::NOT_FOUND, message)
                .hint("check --address; `kimberlite streams create` creates a new database"))
        }
    }
}

/// Refuses an empty name, for example from an unset shell variable.
pub(crate) fn check_stream_name(name: &str) -> CliResult<()> {
    match name {
        "" => Err(Failure::usage("the stream's name is empty").hint("specify a stream name")),
        _ => Ok(()),
    }
}

/// Finds a stream by name.
pub(crate) async fn find_stream(client: &Client, name: &str) -> CliResult<StreamInfo> {
    check_stream_name(name)?;
    if name == AUDIT_STREAM {
        let message =
            format!("{AUDIT_STREAM} is written by the database and can only be read with SQL");
        return Err(Failure::usage(message).hint(format!(
            "`kimberlite query 'SELECT text FROM {AUDIT_STREAM}'` shows it to admins and auditors"
        )));
    }
    client.stream_by_name(name).await.map_err(|error| match error.code {
        // This error already names the stream.
        kimberlite::ErrorCode::StreamNotFound | kimberlite::ErrorCode::StreamExists => error.into(),
        _ => Failure::from(error).during(format!("stream {name:?}")),
    })
}
