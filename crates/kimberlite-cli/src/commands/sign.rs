//! The command `kimberlite sign`: obtains signed checkpoints and cosignatures.

use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chrono::DateTime;
use kimberlite::{Client, SignedCheckpointOptions};

use crate::connect::{ConnectionOptions, DatabaseMode};
use crate::failure::{CliResult, Failure, exit};
use crate::output::{Output, print_error};
use crate::proof_files::read_text;
use crate::signals::Signals;
use crate::time;
use crate::witnesses::{Witness, WitnessOptions};

/// Creates a signed checkpoint of the tenant's history
///
/// Store it where the database's operators cannot change it. The database needs a signing key, and
/// the token needs the admin or auditor role. If a witness fails, the checkpoint is written without
/// its cosignature, and the exit code is nonzero.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite sign --output march.checkpoint
  kimberlite sign --since march.checkpoint --output april.checkpoint
  kimberlite sign --every 1h --witness URL --witness-key KEY --output DIRECTORY")]
pub(crate) struct Args {
    /// Writes to this new file, or to a new file in this directory [default: standard output]
    #[arg(short, long, value_name = "PATH")]
    output: Option<PathBuf>,

    /// Fails with exit code 7 unless the new checkpoint extends this earlier one
    #[arg(long, value_name = "FILE")]
    since: Option<PathBuf>,

    /// Signs at this interval, such as 90s, 15m, 1h or 7d, until interrupted. Each checkpoint must
    /// extend the previous one. Outages are reported and retried
    #[arg(long, value_name = "DURATION", value_parser = time::parse_duration)]
    every: Option<Duration>,

    #[command(flatten)]
    witnesses: WitnessOptions,

    #[command(flatten)]
    connection: ConnectionOptions,
}

pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    if args.every.is_some_and(|interval| interval.is_zero()) {
        return Err(Failure::usage("--every must be at least 1s"));
    }
    if args.every.is_some() && args.output.as_ref().is_some_and(|path| !path.is_dir()) {
        return Err(Failure::usage("with --every, --output must be an existing directory"));
    }
    let witnesses = args.witnesses.witnesses(args.connection.timeout_ms)?;
    let mut options = SignedCheckpointOptions::default();
    options.since = args.since.as_deref().map(read_text).transpose()?;
    loop {
        // Each round connects again, so that an embedded database is unlocked in between.
        let round = async |client: Client| {
            signals.interruptible(sign(args, &client, &witnesses, &mut options)).await
        };
        let result = args.connection.with_client(DatabaseMode::MustExist, signals, round).await;
        let Some(interval) = args.every else { return result };
        match result {
            Err(failure) if failure.code() == exit::UNAVAILABLE => print_error(&failure),
            other => other?,
        }
        if let Ok(signal) = tokio::time::timeout(interval, signals.wait()).await {
            return Err(Failure::Signal(signal));
        }
    }
}

async fn sign(
    args: &Args,
    client: &Client,
    witnesses: &[Witness],
    options: &mut SignedCheckpointOptions,
) -> CliResult<()> {
    let mut out = match &args.output {
        Some(directory) if directory.is_dir() => Output::create(&directory.join(file_name()))?,
        Some(file) => Output::create(file)?,
        None => Output::stdout(),
    };
    let signed = client.signed_checkpoint(options).await?;
    let (mut cosigned, mut failures) = (signed.clone(), Vec::new());
    for witness in witnesses {
        match witness.cosign(client, &signed).await {
            Ok(line) => cosigned += &line,
            Err(failure) => failures.push(failure),
        }
    }
    options.since = Some(signed);
    out.text(&cosigned)?;
    out.finish()?;
    // One witness's outage must not hide that another found a contradiction.
    failures.sort_by_key(|f| (f.code() == exit::NOT_VERIFIED, f.code() != exit::UNAVAILABLE));
    let worst = failures.pop();
    failures.iter().for_each(print_error);
    worst.map_or(Ok(()), Err)
}

/// A name that sorts by time and is valid on Windows.
fn file_name() -> String {
    let now =
        DateTime::UNIX_EPOCH + SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    now.format("%Y%m%dT%H%M%S%.3fZ.checkpoint").to_string()
}
