//! The command `kimberlite removals`.

use std::path::PathBuf;

use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;
use kimberlite::{Client, RemovalStatus, Value};
use kimberlite_backup::{Source, register};
use kimberlite_proof::inspect_proof;

use super::attestations::{attest, unsearchable_events};
use super::clock::print_warnings;
use super::erase::{ResolveArgs, resolve};
use super::holds::ListArgs;
use super::removal_progress::{
    Blockers, OWN_WORK_SQL, check_kept, describe, is_table_unavailable, print_blockers,
    print_unnotified, query_request, status, wait_while,
};
use crate::backup_keys::{BackupKeyOptions, encryption};
use crate::connect::{ConnectionOptions, DatabaseMode};
use crate::failure::{CliResult, Failure, exit};
use crate::output::Output;
use crate::rows::RowFormat;
use crate::signals::Signals;
use crate::stores::{BucketOptions, failure, with_source};

fn list_sql(format: RowFormat) -> String {
    format!(
        "SELECT position, {} AS removed, kind, stream, first_offset, end_offset FROM _removals",
        format.time_sql("timestamp")
    )
}

fn open_sql(format: RowFormat) -> String {
    format!(
        "SELECT reference, {} AS requested, blocker, name, stream, events, {} AS until \
         FROM _erasures WHERE state = 'open'",
        format.time_sql("requested"),
        format.time_sql("until")
    )
}

/// A worker that has lost its lease blocks a request for one request timeout at most.
const WORKERS_SQL: &str = "SELECT name FROM _erasures WHERE reference = ? AND blocker = 'worker'";

const UNNOTIFIED_SQL: &str = "SELECT unnotified FROM _erasures WHERE reference = ? LIMIT 1";

const STATE_SQL: &str = "SELECT DISTINCT state FROM _erasures WHERE reference = ?";

/// Lists erased and expired events, or shows whether they have left the disks
#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Examples:
  kimberlite removals
  kimberlite removals open
  kimberlite removals status request-81
  kimberlite removals status --now
  kimberlite removals resolve request-81 --erase-kept
  kimberlite removals statement request-81 --output request-81.statement"
)]
pub(crate) struct Args {
    #[command(subcommand)]
    action: Option<Action>,

    #[command(flatten)]
    list: ListArgs,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Lists the tenant's erased and expired ranges; the default
    List(ListArgs),
    /// Lists the erasure requests that are not complete, with what blocks each
    Open(ListArgs),
    /// Shows which members have compacted their files; exits with code 5 until all have
    ///
    /// The exit code is 6 if a hold or retention period kept some of an erasure's events, or if the
    /// request waits for a decision. It is 5 while the database is still working on the request, or
    /// the request waits for a reader or a worker group. With a reference, the last line says
    /// whether the request is open, complete or unknown; a backup keeps it open even with exit code
    /// 0.
    Status(StatusArgs),
    /// Makes the decisions that an erasure request waits for
    ///
    /// Shows a dry run and asks first. Needs allow_removal. The exit code is 6 if events are still
    /// protected, or if the request waits for another decision.
    Resolve(ResolveArgs),
    /// Writes the database's signed statement that an erasure request is complete
    ///
    /// `kimberlite verify --proof` checks it without a database. Needs the admin or auditor role,
    /// and a signing key in the database. The exit code is 6 while the request is open.
    Statement(StatementArgs),
    /// States that a request's calls have been repeated, where the database cannot tell
    ///
    /// A request can need it after a restore, or if an earlier version started it. It clears the
    /// blockers `interrupted` and `unknown`, so repeat those calls first. It erases nothing, needs
    /// allow_removal, and is audited. The exit code is 6 if events are still kept.
    Settle(SettleArgs),
    /// Makes requests wait for a backup that could not report itself
    ///
    /// Use it for a backup of a read-only source or a snapshot, and for a copy of a backup. Repeat
    /// it after deleting generations. Needs the admin role on all tenants, and the backup's keys.
    AddBackup(AddBackupArgs),
    /// Stops listing the generations of a backup that you have deleted
    ///
    /// Needs the admin role on all tenants. It fails if this machine can still see the backup, in a
    /// directory or, with credentials in the environment, in a bucket.
    ForgetBackup {
        /// The destination of `kimberlite backup`, or the location as `kimberlite removals open`
        /// shows it
        location: String,
        #[command(flatten)]
        bucket: BucketOptions,
        #[command(flatten)]
        connection: ConnectionOptions,
    },
}

#[derive(Debug, clap::Args)]
struct StatusArgs {
    /// An erasure's reference [default: all removals]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    reference: Option<String>,

    /// Waits for the database's remaining work on the request, compacts immediately, and waits for
    /// every member; needs allow_removal
    #[arg(long)]
    now: bool,

    #[command(flatten)]
    connection: ConnectionOptions,
}

#[derive(Debug, clap::Args)]
struct StatementArgs {
    /// The erasure's reference
    reference: String,

    /// Writes to this new file
    #[arg(short, long, value_name = "FILE")]
    output: PathBuf,

    #[command(flatten)]
    connection: ConnectionOptions,
}

#[derive(Debug, clap::Args)]
struct AddBackupArgs {
    /// The backup's directory or bucket
    location: String,

    #[command(flatten)]
    bucket: BucketOptions,

    #[command(flatten)]
    keys: BackupKeyOptions,

    #[command(flatten)]
    connection: ConnectionOptions,
}

#[derive(Debug, clap::Args)]
struct SettleArgs {
    /// The erasure's reference
    reference: String,

    /// How you know that no work is left. It is kept in _audit, so do not name the subject
    #[arg(long, value_name = "TEXT")]
    reason: String,

    #[command(flatten)]
    connection: ConnectionOptions,
}

/// Runs the action.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    match &args.action {
        None => args.list.print(list_sql, signals).await,
        Some(Action::List(list)) => list.print(list_sql, signals).await,
        Some(Action::Open(list)) => list.print(open_sql, signals).await,
        Some(Action::AddBackup(args)) => add_backup(args, signals).await,
        Some(Action::ForgetBackup { location, bucket, connection }) => {
            let work = async |client: Client| {
                signals.interruptible(forget(&client, location, bucket)).await
            };
            connection.with_client(DatabaseMode::MustExist, signals, work).await
        }
        Some(Action::Resolve(args)) => resolve(args, signals).await,
        Some(Action::Settle(args)) => {
            let work = async |client: Client| signals.interruptible(settle(&client, args)).await;
            args.connection.with_client(DatabaseMode::MustExist, signals, work).await
        }
        Some(Action::Statement(args)) => {
            let work = async |client: Client| signals.interruptible(state(&client, args)).await;
            args.connection.with_client(DatabaseMode::MustExist, signals, work).await
        }
        Some(Action::Status(args)) => {
            let work = async |client: Client| signals.interruptible(show(&client, args)).await;
            args.connection.with_client(DatabaseMode::MustExist, signals, work).await
        }
    }
}

async fn state(client: &Client, args: &StatementArgs) -> CliResult<()> {
    let mut file = Output::create(&args.output)?;
    // Without a signing key, this fails before the statement is recorded.
    client.signed_checkpoint(&Default::default()).await?;
    let statement = attest(client, "erasure", &args.reference).await?;
    file.text(&statement)?;
    file.finish()?;
    let mut out = Output::stdout();
    out.line("request: complete")?;
    if let Some(line) = unsearchable_events(&inspect_proof(&statement)?.data) {
        out.line(&format!("  {line}"))?;
    }
    print_request_readers(&mut out, client, &args.reference).await?;
    out.finish()
}

async fn settle(client: &Client, args: &SettleArgs) -> CliResult<()> {
    let settled = client.settle_erasure(&args.reference, &args.reason).await?;
    let mut out = Output::stdout();
    out.line(&format!("settled calls: {}, kept: {}", settled.calls, settled.kept))?;
    print_blockers(&mut out, client, &args.reference).await?;
    out.flush()?;
    check_kept(settled.kept)
}

async fn add_backup(args: &AddBackupArgs, signals: &Signals) -> CliResult<()> {
    let (keys, data_keys) = (args.keys.backup_keys(None)?, args.connection.data_keys.load()?);
    let store = args.bucket.open(&args.location)?.with_encryption(encryption(keys, false));
    let is_read_only = args.connection.config()?.is_read_only();
    let work = async |database: Source| {
        let mut database = database.read_only(is_read_only);
        register(&mut database, &store).await.map_err(failure)
    };
    with_source(&args.connection, data_keys.as_ref(), signals, work).await
}

async fn forget(client: &Client, location: &str, bucket: &BucketOptions) -> CliResult<()> {
    let open = |location: &str| bucket.open(location).ok();
    if kimberlite_backup::forget(client, location, open).await.map_err(failure)? {
        return Ok(());
    }
    Err(Failure::failed(format!("no backup has reported the location {location:?}"))
        .hint("`kimberlite removals open` shows the full location"))
}

async fn print_request_readers(
    out: &mut Output,
    client: &Client,
    reference: &str,
) -> CliResult<()> {
    print_unnotified(out, client, UNNOTIFIED_SQL, vec![Value::String(reference.into())]).await
}

/// With `now`, first waits for everything that needs nobody's help.
async fn request_status(client: &Client, reference: &str, now: bool) -> CliResult<RemovalStatus> {
    if now {
        wait_while(client, WORKERS_SQL, reference).await?;
        wait_while(client, OWN_WORK_SQL, reference).await?;
    }
    loop {
        let result = status(client, Some(reference), now).await;
        if result.is_err()
            && let Ok(blockers) = Blockers::load(client, reference).await
            && blockers.has_any(&["erasing", "damaged"])
        {
            // The database reports no status until it has erased the events.
            blockers.check_searched()?;
        }
        // A last search that became due meanwhile erases the stored subjects, which needs another
        // compaction.
        if result.is_err() || !now || !wait_while(client, OWN_WORK_SQL, reference).await? {
            return result;
        }
    }
}

async fn show(client: &Client, args: &StatusArgs) -> CliResult<()> {
    let status = match &args.reference {
        Some(reference) => request_status(client, reference, args.now).await?,
        None => status(client, None, args.now).await?,
    };
    let mut out = Output::stdout();
    if let Some(reference) = &args.reference {
        out.line(&format!("erased: {}, kept: {}", status.erased, status.kept))?;
        print_blockers(&mut out, client, reference).await?;
        print_request_readers(&mut out, client, reference).await?;
    }
    if status.position > 0 {
        status.members.iter().try_for_each(|member| out.line(&describe(member)))?;
        out.line(match status.is_backed_up {
            true => "backup: has the removal's records",
            false => {
                "backup: none has reported the removal's records, so restoring an earlier copy \
                 could bring the events back"
            }
        })?;
    } else {
        out.line("nothing has been removed")?;
    }
    print_warnings(&mut out, client).await?;
    if let Some(reference) = &args.reference {
        let states = match query_request(client, STATE_SQL, reference).await {
            Err(error) if is_table_unavailable(&error) => vec!["unknown".to_owned()],
            states => states?,
        };
        states.iter().try_for_each(|state| out.line(&format!("request: {state}")))?;
    }
    out.flush()?;
    check_finished(client, args.reference.as_deref(), &status).await
}

/// Determines the exit code of `removals status`.
async fn check_finished(
    client: &Client,
    reference: Option<&str>,
    status: &RemovalStatus,
) -> CliResult<()> {
    let pending = |message: &str| Failure::new(exit::UNAVAILABLE, message);
    let is_blocked = status.members.iter().any(|it| !it.is_removed && !it.obstacle.is_empty());
    let compacted = match status.is_removed || status.position == 0 {
        true => Ok(()),
        false if is_blocked => Err(pending("compaction is pending, and has met an obstacle")
            .hint("resolve the obstacle above, such as a damaged segment; --now then finishes it")),
        false => Err(pending("compaction is pending").hint("--now starts it and waits")),
    };
    let Some(reference) = reference else { return compacted };
    let blockers = Blockers::load(client, reference).await?;
    blockers.check_decided()?;
    blockers.check_searched()?;
    compacted?;
    check_kept(status.kept)?;
    match client.pending_readers(reference).await?.readers.len() {
        // A running group delays the last search even if it takes no notices.
        0 if blockers.has_any(&["reader", "worker"]) => {
            Err(pending("the request waits for a worker group"))
        }
        0 => Ok(()),
        count => Err(pending(&format!("pending readers: {count}"))),
    }
}
