//! The command `kimberlite policies`: lists and sets retention policies.

use std::time::Duration;

use clap::{ArgGroup, Subcommand};
use kimberlite::{Client, SetPolicyOptions};

use super::holds::ListArgs;
use crate::connect::{ConnectionOptions, DatabaseMode, find_stream};
use crate::failure::CliResult;
use crate::output::Output;
use crate::output::confirm::confirm;
use crate::signals::Signals;
use crate::time::parse_duration;

const LIST: &str =
    "SELECT stream, prefix, keep_for_ms / 86400000.0 AS keep_for_days, locked FROM _policies";

/// Lists or sets retention policies
#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Examples:
  kimberlite policies set --stream trades --keep-for 6y --locked
  kimberlite policies set --prefix cart- --keep-for 90d
  kimberlite policies"
)]
pub(crate) struct Args {
    #[command(subcommand)]
    action: Option<Action>,

    #[command(flatten)]
    list: ListArgs,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Lists the tenant's policies; the default
    List(ListArgs),
    /// Replaces the policy of a stream, a prefix or the tenant; needs allow_removal
    Set(SetArgs),
}

#[derive(Debug, clap::Args)]
#[command(group(ArgGroup::new("scope").required(true)))]
struct SetArgs {
    /// Applies to this stream
    #[arg(long, group = "scope", value_name = "NAME")]
    stream: Option<String>,

    /// Applies to existing and future streams whose names start with this; not a pattern
    #[arg(long, group = "scope")]
    prefix: Option<String>,

    /// Applies to all of the tenant's streams
    #[arg(long, group = "scope")]
    all: bool,

    /// The minimum time to keep events, such as 90d or 6y; 0 removes the policy
    #[arg(long, value_name = "PERIOD", value_parser = parse_period)]
    keep_for: Duration,

    /// Permanently forbids shortening the period or removing the policy
    #[arg(long)]
    locked: bool,

    /// Validates the policy and counts its streams without changing anything
    #[arg(long)]
    dry_run: bool,

    /// Locks the policy without asking
    #[arg(long)]
    yes: bool,

    #[command(flatten)]
    connection: ConnectionOptions,
}

/// In a retention period, `6m` is more likely to mean months than minutes.
fn parse_period(text: &str) -> Result<Duration, String> {
    if text == "0" {
        return Ok(Duration::ZERO);
    }
    let period = parse_duration(text).ok().filter(|_| !text.ends_with('m'));
    period.ok_or_else(|| "use seconds, hours, days or years, such as 184d or 6y".to_string())
}

/// Runs the action.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    match &args.action {
        None => args.list.print(LIST, signals).await,
        Some(Action::List(list)) => list.print(LIST, signals).await,
        Some(Action::Set(args)) => {
            let work = async |client: Client| signals.interruptible(set(&client, args)).await;
            args.connection.with_client(DatabaseMode::MustExist, signals, work).await
        }
    }
}

async fn set(client: &Client, args: &SetArgs) -> CliResult<()> {
    let mut options = SetPolicyOptions::default();
    options.prefix.clone_from(&args.prefix);
    if let Some(name) = &args.stream {
        options.stream = Some(find_stream(client, name).await?.stream_id.into());
    }
    (options.keep_for, options.locked) = (Some(args.keep_for), args.locked);
    options.dry_run = true;
    let mut streams = client.set_policy(&options).await?.streams;
    if !args.dry_run {
        if args.locked {
            let scope = describe(args, streams);
            confirm(&format!("{scope}. A lock cannot be undone. Lock?"), args.yes).await?;
        }
        options.dry_run = false;
        streams = client.set_policy(&options).await?.streams;
    }
    let (mut out, state) = (Output::stdout(), if args.dry_run { "dry run" } else { "policy set" });
    out.line(&format!("{state}: {}", describe(args, streams)))?;
    out.flush()
}

fn describe(args: &SetArgs, streams: u64) -> String {
    let period = match args.keep_for.as_secs() {
        0 => "no minimum period".to_string(),
        seconds if seconds.is_multiple_of(86_400) => format!("keep for {}d", seconds / 86_400),
        seconds => format!("keep for {seconds}s"),
    };
    let locked = if args.locked { ", locked" } else { "" };
    format!("{period}{locked}; matching streams: {streams}")
}
