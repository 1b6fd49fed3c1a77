//! The command `kimberlite dev`: a development server.

use std::path::{Path, PathBuf};
use std::time::Duration;

use kimberlite::{Config, ErrorReason, Role};
use kimberlite_server::{Server, ServerConfig, Tenants, TokenConfig, new_token};

use super::{dev_cluster, dev_demo, dev_history};
use crate::failure::{CliResult, Failure, exit};
use crate::output::{Output, note};
use crate::signals::Signals;

/// How long in-flight requests may take at shutdown.
const GRACE: Duration = Duration::from_secs(5);

/// How often the server is checked for a fatal failure.
const FAILURE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Runs a development server
///
/// Prints the web console's address and connection instructions for each language, and runs until
/// Ctrl-C. Without --data-dir, the database is stored in a temporary directory that is removed on
/// exit. Use `kimberlite-server` in production.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite dev
  kimberlite dev --demo
  kimberlite dev --data-dir ./clinic --listen 127.0.0.1:7000
  kimberlite dev --token-file token.txt
  kimberlite dev --members 3")]
pub(crate) struct Args {
    /// Stores the database in this directory, which is created if necessary
    #[arg(short, long, value_name = "DIRECTORY")]
    data_dir: Option<PathBuf>,

    /// The address to listen on, host:port; port 0 picks a free port
    #[arg(short, long, value_name = "ADDRESS", default_value = "localhost:5432")]
    listen: String,

    /// The tenant to create at startup
    #[arg(long, value_name = "NUMBER", default_value_t = 1,
          value_parser = clap::value_parser!(u64).range(1..))]
    tenant: u64,

    /// Reads the token from this file instead of generating one at each startup
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,

    /// Runs a cluster with this many members. Each uses two ports, starting at the --listen port
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u8).range(1..=9))]
    members: Option<u8>,

    /// Enables erasure and expiry, and gives the token allow_removal
    #[arg(long)]
    allow_removal: bool,

    /// Loads five months of a synthetic clinic, and enables signing and erasure
    #[arg(long, conflicts_with = "data_dir")]
    demo: bool,
}

/// Runs the server until a signal arrives.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    let token = match &args.token_file {
        Some(file) => crate::connect::read_token_file(file)?,
        None => new_token()?,
    };
    let folder = DataFolder::new(args.data_dir.as_deref())?;
    let config = config(args, &folder, &token)?;
    let servers = match args.members {
        None => {
            signals.interruptible(create_history(args, &config)).await?;
            vec![start_single(args, config)?]
        }
        Some(count) => signals.interruptible(start_members(args, config, count, &token)).await?,
    };
    let demo = signals.interruptible(load_demo(args, &servers, &token)).await?;
    let greeting = greeting(args, &folder, &servers, &token, &demo);
    let mut out = Output::stdout();
    // The reader may have closed the pipe; the server runs anyway.
    let _ = out.text(&greeting).and_then(|()| out.flush());
    let failure = wait_until_stopped(&servers, signals).await;
    note("shutting down");
    let stop = move || {
        let results: Vec<_> = servers.into_iter().map(|server| server.shutdown(GRACE)).collect();
        results.into_iter().collect::<Result<(), _>>()
    };
    let stopped = tokio::task::spawn_blocking(stop).await;
    // The original failure matters more than an error of the shutdown.
    if let Some(failure) = failure {
        return Err(Failure::from(failure));
    }
    stopped.map_err(|e| Failure::failed(format!("the shutdown panicked: {e}")))??;
    folder.remove()?;
    note("stopped");
    Ok(())
}

fn start_single(args: &Args, config: ServerConfig) -> CliResult<Server> {
    if dev_cluster::holds_members(&config.data_dir) {
        let message = format!("{} contains a cluster's members", config.data_dir.display());
        return Err(Failure::new(exit::CONFLICT, message)
            .hint("use the original --members, or another --data-dir"));
    }
    Server::start(config).map_err(|e| match e.reason() {
        ErrorReason::InsecureListener => beyond_loopback(&args.listen),
        ErrorReason::AddressInUse => Failure::from(e).hint(
            "stop the program that uses the port, or use --listen 127.0.0.1:0 for a free one",
        ),
        _ => e.into(),
    })
}

/// Starts the members of a cluster, and waits until it serves.
async fn start_members(
    args: &Args,
    config: ServerConfig,
    count: u8,
    token: &str,
) -> CliResult<Vec<Server>> {
    let first = dev_cluster::first_address(&args.listen)?;
    if !first.ip().is_loopback() {
        return Err(beyond_loopback(&args.listen));
    }
    let configs = dev_cluster::configs(&config, first, count.into())?;
    // The other members copy the first one's database.
    create_history(args, &configs[0]).await?;
    let servers = dev_cluster::start(configs).await?;
    let client = Config::new(addresses(&servers)).tenant(args.tenant).token(token);
    dev_cluster::wait_until_formed(client).await?;
    Ok(servers)
}

/// Creates the demo's database if it was requested.
async fn create_history(args: &Args, config: &ServerConfig) -> CliResult<()> {
    if args.demo {
        dev_history::create(&config.data_dir, args.tenant).await?;
    }
    Ok(())
}

/// Completes the demo if it was requested. Returns its lines of the greeting.
async fn load_demo(args: &Args, servers: &[Server], token: &str) -> CliResult<String> {
    if !args.demo {
        return Ok(String::new());
    }
    let client = Config::new(addresses(servers)).tenant(args.tenant).token(token);
    let key = dev_demo::load(servers, client).await?;
    Ok(format!(
        "  demo      a synthetic clinic; in the console, find the subject patient/7\n  \
         proofs    {key}   (public key)\n"
    ))
}

fn addresses(servers: &[Server]) -> Vec<String> {
    servers.iter().map(|server| server.local_addr().to_string()).collect()
}

/// Waits for a signal or a fatal failure of a server, and returns the failure.
async fn wait_until_stopped(servers: &[Server], signals: &Signals) -> Option<kimberlite::Error> {
    let mut watch = tokio::time::interval(FAILURE_CHECK_INTERVAL);
    loop {
        tokio::select! {
            _ = signals.wait() => return None,
            _ = watch.tick() => if let Some(failure) = servers.iter().find_map(Server::failure) {
                return Some(failure);
            },
        }
    }
}

/// Replaces the server's error, which names options that this command does not have.
fn beyond_loopback(listen: &str) -> Failure {
    let detail = format!(
        "--listen {listen:?} is reachable from other machines, but `kimberlite dev` has no TLS, \
         so anybody on the network could read tokens and data"
    );
    Failure::from(kimberlite::Error::invalid(detail))
        .hint("use --listen localhost:5432, or `kimberlite-server`, which supports TLS")
}

fn config(args: &Args, folder: &DataFolder, token: &str) -> CliResult<ServerConfig> {
    let allows_removal = args.allow_removal || args.demo;
    let mut token = TokenConfig::new("development", Role::Admin, Tenants::All, token)?;
    token.allow_removal = allows_removal;
    let mut config = ServerConfig::default().with_data_dir(folder.path());
    config.listen = vec![args.listen.clone()];
    config.tenants = vec![args.tenant];
    config.tokens = vec![token];
    config.console.enabled = true;
    config.http.enabled = true;
    config.removal.enabled = allows_removal;
    Ok(config)
}

/// The folder of the database.
enum DataFolder {
    Named(PathBuf),
    Temporary(tempfile::TempDir),
}

impl DataFolder {
    fn new(named: Option<&Path>) -> CliResult<DataFolder> {
        if let Some(path) = named {
            return Ok(DataFolder::Named(path.to_path_buf()));
        }
        let made = tempfile::Builder::new().prefix("kimberlite-dev-").tempdir();
        made.map(DataFolder::Temporary)
            .map_err(|e| Failure::failed(format!("cannot create a temporary directory: {e}")))
    }

    fn path(&self) -> &Path {
        match self {
            DataFolder::Named(path) => path,
            DataFolder::Temporary(folder) => folder.path(),
        }
    }

    fn description(&self) -> String {
        let path = self.path().display();
        match self {
            DataFolder::Named(_) => path.to_string(),
            DataFolder::Temporary(_) => {
                format!("{path} (removed on exit; --data-dir keeps one)")
            }
        }
    }

    /// Removes the folder if it is temporary.
    fn remove(self) -> CliResult<()> {
        let DataFolder::Temporary(folder) = self else { return Ok(()) };
        let path = folder.path().to_path_buf();
        folder.close().map_err(|e| Failure::file(&path, &e))
    }
}

/// How to connect from each language.
fn greeting(
    args: &Args,
    folder: &DataFolder,
    servers: &[Server],
    token: &str,
    demo: &str,
) -> String {
    // Every client takes several addresses in one text.
    let (address, tenant) = (addresses(servers).join(","), args.tenant);
    let cluster = if args.members.is_some() { "  kimberlite cluster status\n" } else { "" };
    format!(
        "Kimberlite {version} is ready.

  address   {address}
  tenant    {tenant}
  token     {token}   (admin of every tenant, for development)
  database  {database}
  console   {console}
{demo}
Shell
  export KIMBERLITE_ADDRESS={address} KIMBERLITE_TENANT={tenant} KIMBERLITE_TOKEN={token}
  echo 'hello' | kimberlite append greetings --create non-phi
  kimberlite query 'SELECT id, text FROM greetings'
{cluster}
Rust      kimberlite::Client::connect(
            Config::new([\"{address}\"]).tenant({tenant}).token(\"{token}\")).await?
Python    kimberlite.Client.connect(
            [\"{address}\"], tenant_id={tenant}, auth_token=\"{token}\")
Go        kimberlite.Connect(kimberlite.Config{{
            Addresses: []string{{\"{address}\"}}, TenantID: {tenant}, AuthToken: \"{token}\"}})
Node      await Client.connect({{
            addresses: ['{address}'], tenantId: {tenant}, authToken: '{token}' }})
Java      KimberliteClient.builder().addresses(\"{address}\")
            .tenantId({tenant}).authToken(\"{token}\").connect()
C         kmb_client_connect(
            (const char *[]){{\"{address}\"}}, 1, {tenant}, \"{token}\", &error)

Ctrl-C stops it.
",
        version = env!("CARGO_PKG_VERSION"),
        database = folder.description(),
        console = servers[0].console_url().unwrap_or_else(|error| error.detail),
    )
}
