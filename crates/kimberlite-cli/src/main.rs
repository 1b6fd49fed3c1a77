//! The command `kimberlite`: a development server, a SQL shell, and every task that an event
//! database needs from a terminal or a script.
#![deny(unsafe_code)]

mod args;
mod backup_keys;
mod commands;
mod connect;
mod consistency;
mod delivery;
mod event_writer;
mod failure;
mod key_options;
mod mcp;
mod output;
mod proof_files;
mod reports;
mod rows;
mod shell;
mod signals;
mod statements;
mod stores;
mod time;
mod transfer;
mod view_proposal;
mod witnesses;

use std::process::ExitCode;
use std::time::Duration;

use clap::{CommandFactory, FromArgMatches};
use kimberlite_server::{LogOutput, log_panics, register_commit};
use tokio::runtime::Runtime;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use crate::args::{Arguments, Command};
use crate::commands::{
    append, audit, backup, bench, clock, cluster, compress, dev, erase, expire, export, follow,
    give_up, holds, import, indexes, key, migrate, pages, policies, prove, query, quotas, read,
    readers, removals, repair, restore, rules, sign, streams, subject_request, tail, tenants,
    transact, verify, views,
};
use crate::failure::{CliResult, Failure};
use crate::output::print_error;
use crate::signals::Signals;

/// How long the command waits at exit for its last log lines to be written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

fn main() -> ExitCode {
    let command_line = args::command_line();
    if let Some(failure) = args::correct_guess(&command_line) {
        return finish(None, Err(failure));
    }
    let command = Arguments::command().long_version(register_commit(kimberlite_commit::commit!()));
    let matches = command.try_get_matches_from(command_line);
    let arguments = match matches.and_then(|matches| Arguments::from_arg_matches(&matches)) {
        Ok(arguments) => arguments,
        Err(error) => return print_clap_error(&error),
    };
    let log = match start_log(&arguments) {
        Ok(log) => log,
        Err(failure) => return finish(None, Err(failure)),
    };
    finish(log, run(arguments))
}

/// Flushes the log, then prints the error, if any, and returns the exit code.
fn finish(log: Option<LogOutput>, outcome: CliResult<()>) -> ExitCode {
    if let Some(log) = log {
        log.finish(FLUSH_TIMEOUT);
    }
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            print_error(&failure);
            ExitCode::from(failure.code())
        }
    }
}

/// Prints help, the version, or an error about the arguments. A closed pipe is not an error.
fn print_clap_error(error: &clap::Error) -> ExitCode {
    let text = error.to_string();
    // The parser quotes an argument that it rejects, which may be a key or a token.
    if error.use_stderr() && kimberlite_wire::secrets::may_be_secret(&text) {
        output::note(kimberlite_wire::secrets::mask(&text).trim_end());
    } else {
        let _ = error.print();
    }
    ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(failure::exit::USAGE))
}

fn run(arguments: Arguments) -> CliResult<()> {
    let signals = Signals::listen()?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|e| Failure::failed(format!("cannot start the runtime: {e}")))?;
    let is_mcp = matches!(arguments.command, Command::Mcp(_));
    let outcome = run_command(arguments.command, &runtime, &signals);
    if is_mcp {
        // After a signal, dropping the runtime would wait for its read of standard input.
        runtime.shutdown_background();
    }
    outcome
}

/// Runs a subcommand.
fn run_command(command: Command, runtime: &Runtime, signals: &Signals) -> CliResult<()> {
    match command {
        Command::Dev(args) => runtime.block_on(dev::run(&args, signals)),
        Command::Append(args) => runtime.block_on(append::run(&args, signals)),
        Command::Transact(args) => runtime.block_on(transact::run(&args, signals)),
        Command::Read(args) => runtime.block_on(read::run(&args, signals)),
        Command::Tail(args) => runtime.block_on(tail::run(&args, signals)),
        Command::Follow(args) => runtime.block_on(follow::run(&args, signals)),
        Command::Readers(args) => runtime.block_on(readers::run(&args, signals)),
        Command::Query(args) if args.is_shell() => {
            shell::run(&args.connection, args.style(), runtime, signals)
        }
        Command::Query(args) => runtime.block_on(query::run(&args, signals)),
        Command::Mcp(args) => runtime.block_on(mcp::run(&args, signals)),
        Command::Indexes(args) => runtime.block_on(indexes::run(&args, signals)),
        Command::Rules(args) => runtime.block_on(rules::run(&args, signals)),
        Command::Views(args) => runtime.block_on(views::run(&args, signals)),
        Command::Streams(args) => runtime.block_on(streams::run(&args, signals)),
        Command::Verify(args) => runtime.block_on(verify::run(&args, signals)),
        Command::Sign(args) => runtime.block_on(sign::run(&args, signals)),
        Command::Prove(args) => runtime.block_on(prove::run(&args, signals)),
        Command::Audit(args) => runtime.block_on(audit::run(&args, signals)),
        Command::SubjectRequest(args) => runtime.block_on(subject_request::run(&args, signals)),
        Command::Quotas(args) => runtime.block_on(quotas::run(&args, signals)),
        Command::Holds(args) => runtime.block_on(holds::run(&args, signals)),
        Command::Policies(args) => runtime.block_on(policies::run(&args, signals)),
        Command::Erase(args) => runtime.block_on(erase::run(&args, signals)),
        Command::Expire(args) => runtime.block_on(expire::run(&args, signals)),
        Command::Removals(args) => runtime.block_on(removals::run(&args, signals)),
        Command::Import(args) => runtime.block_on(import::run(&args, signals)),
        Command::Migrate(args) => migrate::run(&args, signals),
        Command::Export(args) => runtime.block_on(export::run(&args, signals)),
        Command::Clock(args) => runtime.block_on(clock::run(&args, signals)),
        Command::Cluster(args) => runtime.block_on(cluster::run(&args, signals)),
        Command::Tenants(args) => runtime.block_on(tenants::run(&args, signals)),
        Command::Backup(args) => runtime.block_on(backup::run(&args, signals)),
        Command::Restore(args) => runtime.block_on(restore::run(&args, signals)),
        Command::Repair(args) => runtime.block_on(repair::run(&args, signals)),
        Command::GiveUp(args) => runtime.block_on(give_up::run(&args, signals)),
        Command::Compress(args) => compress::run(&args, signals),
        Command::Key(args) => key::run(&args, signals),
        Command::Bench(args) => runtime.block_on(bench::run(&args, signals)),
        Command::Completions(args) => pages::completions(&args, Arguments::command()),
        Command::Man(args) => pages::man(&args, Arguments::command()),
    }
}

/// Logs to standard error if `-v` asks for it. Otherwise the error that ends the command is the
/// only output, except that a development server logs its errors.
fn start_log(arguments: &Arguments) -> CliResult<Option<LogOutput>> {
    let is_server = matches!(arguments.command, Command::Dev(_));
    let level = match arguments.verbose {
        0 if is_server => LevelFilter::ERROR,
        0 => return Ok(None),
        1 => LevelFilter::INFO,
        2 => LevelFilter::DEBUG,
        _ => LevelFilter::TRACE,
    };
    // A hanging or closed reader must not block or end the command or its server.
    let writer = LogOutput::stderr()?;
    if is_server {
        log_panics();
    }
    let lines = writer.clone();
    let silent = ["openraft", "rmcp"].map(|target| (target, LevelFilter::OFF));
    tracing_subscriber::fmt()
        .with_max_level(level)
        .with_writer(move || lines.clone())
        .with_ansi(false)
        // Formatting errors would be written to standard error directly, past the writer.
        .log_internal_errors(false)
        .finish()
        // openraft logs every heartbeat that fails; members log what a user needs to know.
        // rmcp logs whole messages, which contain event data.
        .with(Targets::new().with_default(level).with_targets(silent))
        .try_init()
        .map_err(|e| Failure::failed(format!("cannot start the log: {e}")))?;
    Ok(Some(writer))
}
