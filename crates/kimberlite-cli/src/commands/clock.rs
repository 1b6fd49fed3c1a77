//! The command `kimberlite clock`: compares the database's clock with its log, and confirms it.

use clap::Subcommand;
use kimberlite::{Client, ClockStatus, ErrorCode};

use crate::connect::{ConnectionOptions, DatabaseMode};
use crate::failure::CliResult;
use crate::output::{Output, escape};
use crate::signals::Signals;
use crate::time;

/// Compares the database's clock with its log, or confirms the clock
#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Examples:
  kimberlite clock
  kimberlite clock confirm 2027-03-01"
)]
pub(crate) struct Args {
    #[command(subcommand)]
    action: Option<Action>,

    #[command(flatten)]
    connection: ConnectionOptions,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Accepts a jump of the clock, and ends the tenant's suspension of expiry
    ///
    /// The command removes nothing, but events whose periods have elapsed by this clock can then be
    /// removed, also by daily expiry. Ending a suspension needs allow_removal.
    Confirm {
        /// Today's date as YYYY-MM-DD, from a source other than the database's clock
        date: String,
        #[command(flatten)]
        connection: ConnectionOptions,
    },
}

/// Runs the action.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    let (date, connection) = match &args.action {
        None => (None, &args.connection),
        Some(Action::Confirm { date, connection }) => (Some(date.as_str()), connection),
    };
    let work = async |client: Client| signals.interruptible(show(&client, date)).await;
    connection.with_client(DatabaseMode::MustExist, signals, work).await
}

async fn show(client: &Client, confirmed_date: Option<&str>) -> CliResult<()> {
    let (mut status, mut out) = (client.clock_status().await?, Output::stdout());
    let (clock, log) = (time::short(status.clock_ns), time::short(status.log_ns));
    let confirmation = match confirmed_date {
        Some(date) => Some(client.confirm_clock(date).await?),
        None => None,
    };
    out.line(&format!("clock: {clock}"))?;
    out.line(&format!("log:   {log}"))?;
    if let Some(done) = confirmation {
        out.line(match (done.accepted_jump, done.resumed) {
            (true, true) => "the clock jump is accepted, and expiry is resumed",
            (true, false) => "the clock jump is accepted",
            (false, true) => "expiry is resumed",
            (false, false) => "nothing needed confirmation",
        })?;
        status = client.clock_status().await?;
    }
    write_warnings(&mut out, &status)?;
    out.flush()
}

/// Prints any problem with the clock, and any suspension.
pub(super) async fn print_warnings(out: &mut Output, client: &Client) -> CliResult<()> {
    write_warnings(out, &client.clock_status().await?)
}

fn write_warnings(out: &mut Output, status: &ClockStatus) -> CliResult<()> {
    let mut warnings = [&status.warning, &status.suspension].into_iter().filter(|w| !w.is_empty());
    warnings.try_for_each(|warning| out.line(&format!("warning: {}", escape::text(warning))))
}
