//! The command `kimberlite expire`: removes the events that are due.

use indicatif::HumanBytes;
use kimberlite::{Client, ExpireOptions, ExpireResult, ExpireWithReasonsOptions};

use super::clock::print_warnings;
use super::ranges::print_first_ranges;
use super::removal_progress::{RemovalOptions, conclude, with_spinner};
use crate::connect::{ConnectionOptions, DatabaseMode};
use crate::failure::CliResult;
use crate::output::confirm::confirm;
use crate::output::{Output, escape};
use crate::signals::Signals;

/// Permanently removes the events that are due under the tenant's policies
///
/// Shows a dry run and asks first. Needs allow_removal. Also resumes daily expiry after a restore.
/// A gap in the log counts toward keep_for only after `kimberlite clock confirm`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite expire --dry-run
  kimberlite expire --now
  kimberlite expire --deleted-tenant 7")]
pub(crate) struct Args {
    /// Removes all events of this deleted tenant instead, except its audit trail
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..))]
    deleted_tenant: Option<u64>,

    #[command(flatten)]
    removal: RemovalOptions,

    #[command(flatten)]
    connection: ConnectionOptions,
}

pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    let work = async |client: Client| signals.interruptible(expire(args, &client)).await;
    let result = args.connection.with_client(DatabaseMode::MustExist, signals, work).await;
    result.map_err(|failure| args.removal.unfinished(failure))
}

async fn expire(args: &Args, client: &Client) -> CliResult<()> {
    let mut out = Output::stdout();
    let (preview, reasons) = with_spinner("searching", call(args, client, true)).await?;
    out.line(&format!("dry run: events to expire: {}", describe(args, &preview)))?;
    print_first_ranges(&mut out, client, "  expire", &preview.ranges).await?;
    reasons.iter().try_for_each(|line| out.line(line))?;
    if preview.deleted_streams > 0 {
        out.line(&format!("  empty streams to delete: {}", preview.deleted_streams))?;
    }
    for reader in &preview.readers {
        out.line(&format!("  reader {} has not read all of them", escape::text(reader)))?;
    }
    print_warnings(&mut out, client).await?;
    out.flush()?;
    if args.removal.dry_run {
        return Ok(());
    }
    confirm("This cannot be undone. Expire?", args.removal.yes).await?;
    let (result, reasons) = with_spinner("expiring", call(args, client, false)).await?;
    out.line(&format!("expired: {}", describe(args, &result)))?;
    reasons.iter().try_for_each(|line| out.line(line))?;
    if result.deleted_streams > 0 {
        out.line(&format!("deleted streams: {}", result.deleted_streams))?;
    }
    out.flush()?;
    conclude(client, None, args.removal.now).await
}

/// Returns the result, and a line for each reason why due events stay.
async fn call(
    args: &Args,
    client: &Client,
    dry_run: bool,
) -> Result<(ExpireResult, Vec<String>), kimberlite::Error> {
    if let Some(tenant) = args.deleted_tenant {
        let options = ExpireOptions::default().deleted_tenant(tenant).dry_run(dry_run);
        return Ok((client.expire(&options).await?, Vec::new()));
    }
    let options = ExpireWithReasonsOptions::default().dry_run(dry_run);
    let report = client.expire_with_reasons(&options).await?;
    let reasons = [
        ("by a retention period", report.kept_by_period),
        ("by a legal hold", report.kept_by_hold),
        ("until a later summary", report.kept_for_summary),
        ("for a unique value", report.kept_for_unique_value),
        ("in blocks with protected events", report.kept_in_shared_blocks),
        ("until every member is upgraded", report.kept_until_upgrade),
    ];
    let reasons = reasons.into_iter().filter(|(_, events)| *events > 0);
    Ok((report.expiry, reasons.map(|(why, events)| format!("  kept {why}: {events}")).collect()))
}

fn describe(args: &Args, result: &ExpireResult) -> String {
    match args.deleted_tenant {
        Some(tenant) => format!("{} of deleted tenant {tenant}", result.expired),
        None => format!("{} ({}), kept: {}", result.expired, HumanBytes(result.bytes), result.kept),
    }
}
