//! Runs the server until a signal stops it.

use std::path::Path;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use kimberlite_engine::BoxFuture;
use kimberlite_server::{Purpose, Server, ServerConfig, Tenants, TokenConfig, new_token};
use kimberlite_wire::{Error, ErrorCode, Role};
use tokio::runtime::Builder;
use tokio::sync::oneshot;
use tokio::time::{Interval, MissedTickBehavior};
use tracing::{error, info, warn};

use super::args::Args;
use super::file_watch::FileWatch;
use super::process_signal::ProcessSignal;
use super::reloads::Reloads;
#[cfg(windows)]
use super::service_manager::{report_running, report_stopping};
use super::signals::Signals;
#[cfg(unix)]
use super::systemd::{report_running, report_stopping};
use super::{line_limit, logging, print, startup};

/// A second signal this soon after the first counts as the same request: a tool that signals a
/// process and then its group, such as `timeout`, sends two.
const REPEAT_WINDOW: Duration = Duration::from_secs(1);

/// How often free memory is returned, omitted log lines are reported and reloads may be retried.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(60);
/// How often the server is checked for a fatal failure.
const FAILURE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long startup waits for the greeting to be written.
const GREETING_TIMEOUT: Duration = Duration::from_secs(1);

/// A development token, which is not in the configuration file.
struct DevelopmentToken {
    entry: TokenConfig,
    /// The token itself if the server generated it and therefore has to print it.
    generated: Option<String>,
}

/// Starts the server, prints how to connect, and runs until it stops.
pub(crate) fn run(args: &Args) -> Result<(), Error> {
    let runtime = Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|e| Error::new(ErrorCode::Internal, format!("cannot listen for signals: {e}")))?;
    let mut signals = runtime.block_on(async { Signals::new() })?;
    let files = FileWatch::new(args.config.clone());
    let start = || {
        let (development, before) = (development(args), files.snapshot());
        let config = configuration(args, development.as_ref(), Purpose::Start)?;
        let development = development?;
        files.mark_loaded(before, Some(&config));
        logging::start(&config.log)?;
        allow_more_files();
        let server = Server::start(config.clone())?;
        let copied = server.copy_files();
        if let Some(rate) = args.scrub_mib_per_second {
            server.engine().scrubber().set_rate(u64::from(rate) << 20);
        }
        Ok((server, copied, config, development))
    };
    let ((mut server, mut copied, config, development), pending) =
        startup::with_signals(&runtime, &mut signals, start)?;
    let read_config = || configuration(args, Ok(&development), Purpose::Reload);
    let flag_token = development.as_ref().map(|token| token.entry.clone());
    let mut reloads =
        Reloads { files, read_config: &read_config, last_valid: config.clone(), flag_token };
    match pending {
        Some(ProcessSignal::Reload) => reloads.run(&server, None),
        Some(ProcessSignal::End(name)) => {
            info!(signal = name, "shutting down");
            return runtime.block_on(shut_down(signals, server, &config));
        }
        None => {}
    }
    if !args.no_auto_reload {
        reloads.files.start()?;
    }
    if config.console.enabled
        && let Err(error) = server.console_url()
    {
        warn!("the console is unavailable: {}", error.detail);
    }
    announce(&server, &config, development.as_ref());
    if let Some(file) = &args.port_file {
        // Whoever waits for the file then finds all startup messages in the log.
        logging::finish();
        write_port(file, server.local_addr().port())?;
    }
    report_running();
    let failure = loop {
        match runtime.block_on(serve(&mut signals, &mut reloads, &server, &mut copied)) {
            Interruption::Stop(failure) => break failure,
            Interruption::FilesCopied => info!("restarting with the copied files"),
        }
        let pending;
        (server, pending) = startup::with_signals(&runtime, &mut signals, || server.restart())?;
        copied = server.copy_files();
        if let Some(ProcessSignal::End(name)) = pending {
            info!(signal = name, "shutting down");
            break None;
        }
        // The new server must also report a configuration file that is invalid.
        if pending.is_some() || read_config().is_err() {
            reloads.run(&server, None);
        }
    };
    let result = runtime.block_on(shut_down(signals, server, &config));
    failure.map_or(result, Err)
}

/// Runs `kimberlite-server init`.
pub(crate) fn init(args: &Args) -> Result<(), Error> {
    let config = configuration(args, development(args).as_ref(), Purpose::Start)?;
    logging::start(&config.log)?;
    Server::init(&config)?;
    let directory = config.data_dir.display();
    print(&if config.cluster.members.is_empty() {
        format!("Created a database in {directory}.\n")
    } else {
        format!(
            "Requested a database in {directory}. The members create it once all of them run, \
             unless one of them has or has had a database.\n"
        )
    })
}

/// Raises the limit of open files to what the user may have: the default is often low, for the sake
/// of old programs.
fn allow_more_files() {
    #[cfg(unix)]
    {
        use rustix::process::{Resource, getrlimit, setrlimit};
        let mut limit = getrlimit(Resource::Nofile);
        limit.current = limit.maximum;
        let raised = setrlimit(Resource::Nofile, limit);
        // The maximum of macOS is "unlimited", which it may refuse; it always grants its OPEN_MAX.
        #[cfg(target_vendor = "apple")]
        let raised = raised.or_else(|_| {
            limit.current = getrlimit(Resource::Nofile).current.max(Some(10_240));
            setrlimit(Resource::Nofile, limit)
        });
        if let Err(error) = raised {
            warn!(%error, "cannot raise the open file limit");
        }
    }
}

/// The configuration from the file or the defaults, with flags and development token applied.
fn configuration(
    args: &Args,
    development: Result<&Option<DevelopmentToken>, &Error>,
    purpose: Purpose,
) -> Result<ServerConfig, Error> {
    ServerConfig::assemble(args.config.as_deref(), purpose, |config| {
        args.apply(config);
        let mut wrong = Vec::new();
        match development {
            Ok(token) => config.tokens.extend(token.as_ref().map(|token| token.entry.clone())),
            Err(error) => wrong.push(error.clone()),
        }
        wrong.extend(logging::check(&config.log).err());
        wrong
    })
}

/// The token given by `--dev-token`, or a new one if there is no configuration file.
fn development(args: &Args) -> Result<Option<DevelopmentToken>, Error> {
    let (token, generated) = match (&args.dev_token, &args.config) {
        (Some(token), _) => (token.clone(), None),
        (None, Some(_)) => return Ok(None),
        (None, None) => {
            let token = new_token()?;
            (token.clone(), Some(token))
        }
    };
    let entry = TokenConfig::new("development", Role::Admin, Tenants::All, &token)
        .map_err(|e| Error::invalid(format!("--dev-token: {}", e.detail)))?;
    Ok(Some(DevelopmentToken { entry, generated }))
}

/// Prints where the server listens and how to connect.
fn announce(server: &Server, config: &ServerConfig, development: Option<&DevelopmentToken>) {
    let addresses: Vec<String> = server.local_addrs().iter().map(ToString::to_string).collect();
    let addresses = addresses.join(" and ");
    let (version, commit) = (env!("CARGO_PKG_VERSION"), super::COMMIT);
    let (tls, memory) = (config.tls.is_some(), config.memory);
    info!(addresses, tls, memory, version, commit, "serving");
    let place = if config.memory {
        "in memory; lost when the server stops".to_string()
    } else {
        config.data_dir.display().to_string()
    };
    let tenants: Vec<String> = config
        .tenants_from_start()
        .into_iter()
        // Deleted tenants are not created again.
        .filter(|tenant_id| !server.engine().tenant_was_deleted(*tenant_id))
        .map(|tenant_id| tenant_id.to_string())
        .collect();
    let mut text = format!(
        "Kimberlite {} listens on {addresses}\n  database  {place}\n  tenants   {}\n",
        env!("CARGO_PKG_VERSION"),
        tenants.join(", "),
    );
    if let Some(development) = development {
        let token = development.generated.as_deref().unwrap_or("as given by --dev-token");
        text += &format!("  token     {token}\n");
        text += "            (admin of every tenant; for development only)\n";
        let exposed = server.local_addrs().iter().any(|at| !at.ip().is_loopback());
        if exposed {
            warn!(
                "the development token gives access to every tenant, and other machines can reach \
                 this server"
            );
        }
    }
    let tenant = config.tenants.first().map_or(String::new(), |id| format!(" as tenant {id}"));
    for address in server.admin_addrs() {
        text += &format!("  admin     http://{address}/metrics, /healthz, /readyz\n");
    }
    if let Ok(url) = server.console_url() {
        text += &format!("  console   {url}\n");
    }
    let name = server.local_addr().to_string();
    let address = kimberlite_wire::endpoint::Endpoint { is_tls: tls, name: &name };
    text += &format!("Connect to {address}{tenant} with the token.\n");
    print_greeting(text);
}

/// Writes to standard output on a separate thread, so that the server also starts if nobody reads
/// it.
fn print_greeting(text: String) {
    let (done, written) = mpsc::sync_channel(1);
    let thread = std::thread::Builder::new().name("kimberlite-greet".to_string());
    let spawned = thread.spawn(move || done.send(print(&text)));
    if let (Ok(_), Ok(Err(error))) = (spawned, written.recv_timeout(GREETING_TIMEOUT)) {
        warn!(detail = error.detail, "cannot print the listen addresses");
    }
}

/// Writes the file under another name and renames it, so that a waiting reader never sees half of
/// it.
fn write_port(file: &Path, port: u16) -> Result<(), Error> {
    let failed = |e| Error::invalid(format!("--port-file {}: {e}", file.display()));
    let mut partial = file.as_os_str().to_owned();
    partial.push(".partial");
    std::fs::write(&partial, format!("{port}\n")).map_err(failed)?;
    kimberlite_log::os::rename(partial.as_ref(), file).map_err(failed)
}

/// Why [`serve`] has returned.
enum Interruption {
    /// A signal has asked the server to stop, or it has failed.
    Stop(Option<Error>),
    /// The member needs a restart to use the files that it has copied.
    FilesCopied,
}

/// Handles signals and reloads until the server has to stop or restart.
async fn serve(
    signals: &mut Signals,
    reloads: &mut Reloads<'_>,
    server: &Server,
    copied: &mut BoxFuture<'static, ()>,
) -> Interruption {
    let (mut upkeep, mut watch) = (interval(UPKEEP_INTERVAL), interval(FAILURE_CHECK_INTERVAL));
    loop {
        tokio::select! {
            () = &mut *copied => return Interruption::FilesCopied,
            signal = signals.next() => match signal {
                ProcessSignal::Reload => reloads.run(server, None),
                ProcessSignal::End(name) => {
                    info!(signal = name, "shutting down");
                    return Interruption::Stop(None);
                }
            },
            changed = reloads.files.changed() => reloads.run(server, Some(changed)),
            _ = upkeep.tick() => {
                kimberlite_engine::release_free_memory();
                line_limit::report_left_out();
                if let Some(failed) = reloads.files.due_retry() {
                    reloads.run(server, Some(failed));
                }
            }
            _ = watch.tick() => if let Some(failure) = server.failure() {
                error!(detail = failure.detail, "the server has failed and is stopping");
                return Interruption::Stop(Some(failure));
            },
        }
    }
}

/// Shuts down gracefully. Another stop signal exits immediately, unless it repeats the first.
async fn shut_down(
    mut signals: Signals,
    server: Server,
    config: &ServerConfig,
) -> Result<(), Error> {
    report_stopping();
    let requested_at = Instant::now();
    let grace = Duration::from_millis(config.shutdown_grace_ms);
    let (done, mut finished) = oneshot::channel();
    // On a separate thread, because the shutdown blocks and a second signal must still be handled.
    std::thread::spawn(move || {
        let _ = done.send(server.shutdown(grace));
    });
    loop {
        tokio::select! {
            result = &mut finished => {
                line_limit::report_left_out();
                info!("shut down");
                return result.unwrap_or_else(|_| {
                    Err(Error::new(ErrorCode::Internal, "the shutdown panicked"))
                });
            }
            signal = signals.next() => if let ProcessSignal::End(name) = signal {
                if requested_at.elapsed() < REPEAT_WINDOW {
                    info!(signal = name, "already shutting down; another signal exits immediately");
                    continue;
                }
                warn!(signal = name, "exiting immediately");
                logging::finish();
                std::process::exit(1);
            }
        }
    }
}

/// Ticks after one period; ticks missed while the machine slept are skipped.
fn interval(period: Duration) -> Interval {
    let mut interval = tokio::time::interval_at((Instant::now() + period).into(), period);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    interval
}
