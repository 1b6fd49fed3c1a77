//! The command line of `kimberlite-server`. Only `main` is called from outside.

#[path = "../args.rs"]
mod args;
mod file_watch;
mod line_limit;
mod logging;
mod process_signal;
mod reloads;
mod run;
#[cfg(windows)]
mod service;
#[cfg(windows)]
mod service_manager;
mod signals;
mod startup;
#[cfg(unix)]
mod systemd;
mod token;

use std::io::{ErrorKind, Write};
use std::path::Path;
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches};
use kimberlite_server::{Purpose, ServerConfig, TEMPLATE, register_commit};
use kimberlite_wire::secrets::{mask, may_be_secret};
use kimberlite_wire::{Error, ErrorCode};

use args::{Command, CommandLine};

const COMMIT: &str = kimberlite_commit::commit!();

/// Runs the command that the arguments name. Errors go to standard error, with exit code 1.
pub(crate) fn main() -> ExitCode {
    let command = CommandLine::command().long_version(register_commit(COMMIT));
    let matches = command.try_get_matches().unwrap_or_else(|error| exit_without_secrets(&error));
    let CommandLine { command, args, print_config } =
        CommandLine::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let result = match &command {
        _ if print_config => print(TEMPLATE),
        Some(Command::Init(args)) => run::init(args),
        Some(Command::Config { check: None }) => print(TEMPLATE),
        Some(Command::Config { check: Some(file) }) => check(file),
        Some(Command::Token(args)) => token::create(args),
        Some(Command::ExplainToken { config, tenant }) => token::explain(config, *tenant),
        #[cfg(windows)]
        None if args.service => service::run(&args),
        None => run::run(&args),
    };
    finish(result)
}

/// The parser quotes an argument that it rejects, which may be a key or a token.
fn exit_without_secrets(error: &clap::Error) -> ! {
    let text = error.to_string();
    if error.use_stderr() && may_be_secret(&text) {
        clap::Error::raw(error.kind(), mask(text.trim_start_matches("error: "))).exit();
    }
    error.exit()
}

/// Reports an error, and waits for the log to be written.
fn finish(result: Result<(), Error>) -> ExitCode {
    let code = match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            logging::print_error(&format!("kimberlite-server: {}\n", error.detail));
            ExitCode::FAILURE
        }
    };
    logging::finish();
    code
}

/// Checks a configuration file and reports everything that is wrong with it.
fn check(file: &Path) -> Result<(), Error> {
    let level = |config: &mut ServerConfig| logging::check(&config.log).err().into_iter().collect();
    let config = ServerConfig::assemble(Some(file), Purpose::Check, level)?;
    print_warnings(&config);
    let notes: String = config.notes.iter().map(|note| format!("  - {note}\n")).collect();
    print(&format!("The configuration is valid.\n{notes}"))
}

fn print_warnings(config: &ServerConfig) {
    for warning in config.access_warnings() {
        logging::print_error(&format!("warning: {warning}\n"));
    }
}

/// Writes to standard output. STORAGE if that fails, unless the reader closed the pipe, which is
/// its own choice.
fn print(text: &str) -> Result<(), Error> {
    let mut out = std::io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            let detail = format!("cannot write to standard output: {error}");
            Err(Error::new(ErrorCode::Storage, detail))
        }
        _ => Ok(()),
    }
}
