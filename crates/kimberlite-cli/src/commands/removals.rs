//! The command `kimberlite removals`, and what `erase` and `expire` have in common.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;
use kimberlite::{
    Client, Error, ErrorCode, MemberRemoval, RemovalStatus, RemovalStatusOptions, Value,
};
use kimberlite_backup::{Source, register};

use super::attestations::attest;
use super::clock::print_warnings;
use super::holds::ListArgs;
use crate::backup_keys::{BackupKeyOptions, encryption};
use crate::connect::{ConnectionOptions, DatabaseMode};
use crate::failure::{CliResult, Failure, exit};
use crate::output::{Output, escape, note, progress};
use crate::rows::RowFormat;
use crate::signals::Signals;
use crate::stores::{BucketOptions, failure, with_source};

const POLL_PAUSE: Duration = Duration::from_millis(250);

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

/// Members are omitted, because `removal_status` reports on them.
const BLOCKERS_SQL: &str = "SELECT coalesce('kept in ' || stream || ': ' || events || '; ', '') || \
    detail FROM _erasures WHERE reference = ? AND blocker <> 'member'";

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
    /// The exit code is 6 if a hold or retention period kept some of an erasure's events, and 5
    /// while a reader has not committed its removal notices. With a reference, the last line says
    /// whether the request is open, complete or unknown; a backup keeps it open even with exit
    /// code 0.
    Status(StatusArgs),
    /// Writes the database's signed statement that an erasure request is complete
    ///
    /// `kimberlite verify --proof` checks it without a database. Needs the admin or auditor role,
    /// and a signing key in the database. The exit code is 6 while the request is open.
    Statement(StatementArgs),
    /// States that a request's calls have been repeated, where the database cannot tell
    ///
    /// Clears the blockers `interrupted` and `unknown`, so repeat those calls first. It erases
    /// nothing, needs allow_removal, and is audited. The exit code is 6 if events are still kept.
    Settle(SettleArgs),
    /// Makes requests wait for a backup that could not report itself
    ///
    /// Use it for a backup of a read-only source or a snapshot, and for a copy of a backup. Repeat
    /// it after deleting generations. Needs the admin role on all tenants, and the backup's keys.
    AddBackup(AddBackupArgs),
    /// Stops listing the generations of a backup that you have deleted
    ///
    /// Needs the admin role on all tenants. It does not change the backup.
    ForgetBackup {
        /// The destination of `kimberlite backup`, or the location as `kimberlite removals open`
        /// shows it
        location: String,
        #[command(flatten)]
        connection: ConnectionOptions,
    },
}

#[derive(Debug, clap::Args)]
struct StatusArgs {
    /// An erasure's reference [default: all removals]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    reference: Option<String>,

    /// Compacts immediately and waits for every member; needs allow_removal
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

/// How `erase` and `expire` proceed after their dry run.
#[derive(Debug, clap::Args)]
pub(super) struct RemovalOptions {
    /// Only shows what would be removed
    #[arg(long, conflicts_with = "now")]
    pub dry_run: bool,

    /// Proceeds without asking
    #[arg(long)]
    pub yes: bool,

    /// Compacts immediately and waits until the events have left every member's files
    #[arg(long)]
    pub now: bool,
}

impl RemovalOptions {
    /// A closed pipe usually counts as success, but here it may have prevented the removal.
    pub(super) fn unfinished(&self, failure: Failure) -> Failure {
        match failure {
            Failure::OutputClosed if !self.dry_run => {
                Failure::failed("standard output was closed, so the removal may be incomplete")
            }
            other => other,
        }
    }
}

/// Runs the action.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    match &args.action {
        None => args.list.print(list_sql, signals).await,
        Some(Action::List(list)) => list.print(list_sql, signals).await,
        Some(Action::Open(list)) => list.print(open_sql, signals).await,
        Some(Action::AddBackup(args)) => add_backup(args, signals).await,
        Some(Action::ForgetBackup { location, connection }) => {
            let work =
                async |client: Client| signals.interruptible(forget(&client, location)).await;
            connection.with_client(DatabaseMode::MustExist, signals, work).await
        }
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
    let mut file = Output::create(&args.output, true)?;
    // Without a signing key, this fails before the statement is recorded.
    client.signed_checkpoint(&Default::default()).await?;
    file.text(&attest(client, "erasure", &args.reference).await?)?;
    file.finish()?;
    let mut out = Output::stdout();
    out.line("request: complete")?;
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
        let mut database = database.read_only(is_read_only).on_unreported(|_| {});
        register(&mut database, &store).await.map_err(failure)
    };
    with_source(&args.connection, data_keys.as_ref(), signals, work).await
}

async fn forget(client: &Client, location: &str) -> CliResult<()> {
    if kimberlite_backup::forget(client, location).await? {
        if Path::new(location).read_dir().is_ok_and(|mut entries| entries.next().is_some()) {
            note(&format!("warning: {location:?} still exists, and may contain erased events"));
            note("  delete it, or undo this with `kimberlite removals add-backup`");
        }
        return Ok(());
    }
    Err(Failure::failed(format!("no backup has reported the location {location:?}"))
        .hint("`kimberlite removals open` shows the full location"))
}

/// Prints what keeps a request open, apart from compaction.
pub(super) async fn print_blockers(
    out: &mut Output,
    client: &Client,
    reference: &str,
) -> CliResult<()> {
    match query_request(client, BLOCKERS_SQL, reference).await {
        Err(error) if is_table_unavailable(&error) => {
            note(&format!("warning: cannot list the blockers: {}", escape::text(&error.detail)));
            Ok(())
        }
        blockers => blockers?.iter().try_for_each(|line| out.line(&format!("  {line}"))),
    }
}

/// Prints the readers without removal notices, which a statement returns as one JSON array.
pub(super) async fn print_unnotified(
    out: &mut Output,
    client: &Client,
    sql: &str,
    params: Vec<Value>,
) -> CliResult<()> {
    let listed = match client.query_as::<(Option<String>,)>(sql, params).await {
        Err(error) if is_table_unavailable(&error) => None,
        rows => rows?.pop().and_then(|(names,)| serde_json::from_str::<Vec<String>>(&names?).ok()),
    };
    if listed.is_none() {
        note("warning: cannot list the readers that take no removal notices");
    }
    listed.iter().flatten().try_for_each(|name| {
        out.line(&format!("  reader {name:?} takes no removal notices; delete its copies yourself"))
    })
}

async fn print_request_readers(
    out: &mut Output,
    client: &Client,
    reference: &str,
) -> CliResult<()> {
    print_unnotified(out, client, UNNOTIFIED_SQL, vec![Value::String(reference.into())]).await
}

/// One column of a request's rows in `_erasures`, escaped for the terminal.
async fn query_request(client: &Client, sql: &str, reference: &str) -> Result<Vec<String>, Error> {
    let rows = client.query_as::<(String,)>(sql, (reference,)).await?;
    Ok(rows.iter().map(|(value,)| escape::text(value)).collect())
}

/// An older server lacks `_erasures`, and a token may need an actor for queries.
fn is_table_unavailable(error: &Error) -> bool {
    matches!(
        error.code,
        ErrorCode::QuerySyntax | ErrorCode::StreamNotFound | ErrorCode::PermissionDenied
    )
}

async fn show(client: &Client, args: &StatusArgs) -> CliResult<()> {
    let status = status(client, args.reference.as_deref(), args.now).await?;
    // Workers discard what they have prefetched within seconds, and need nobody's help.
    while let Some(reference) = args.reference.as_ref().filter(|_| args.now)
        && query_request(client, WORKERS_SQL, reference).await.is_ok_and(|names| !names.is_empty())
    {
        tokio::time::sleep(POLL_PAUSE).await;
    }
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
    if print_warnings(&mut out, client).await?.is_none() && status.is_expiry_suspended {
        out.line("automatic expiry is suspended; check the clock, then run `kimberlite expire`")?;
    }
    if let Some(reference) = &args.reference {
        let states = match query_request(client, STATE_SQL, reference).await {
            Err(error) if is_table_unavailable(&error) => vec!["unknown".to_owned()],
            states => states?,
        };
        states.iter().try_for_each(|state| out.line(&format!("request: {state}")))?;
    }
    out.flush()?;
    if status.is_removed || status.position == 0 {
        check_kept(status.kept)?;
        let Some(reference) = &args.reference else { return Ok(()) };
        return match client.pending_readers(reference).await?.readers.len() {
            0 => Ok(()),
            count => Err(Failure::new(exit::UNAVAILABLE, format!("pending readers: {count}"))),
        };
    }
    Err(Failure::new(exit::UNAVAILABLE, "compaction is pending").hint("--now starts it and waits"))
}

/// Fails if an erasure has left protected events.
pub(super) fn check_kept(kept: u64) -> CliResult<()> {
    if kept == 0 {
        return Ok(());
    }
    Err(Failure::new(exit::CONFLICT, format!("protected events were not erased: {kept}"))
        .hint("`kimberlite removals open` shows why; repeat the erasure when that ends"))
}

/// Reports whether the events of a committed removal have left the disks.
pub(super) async fn conclude(client: &Client, reference: Option<&str>, now: bool) -> CliResult<()> {
    let status = status(client, reference, now).await;
    let status =
        status.map_err(|e| e.during("the removal is committed, but its status is unknown"))?;
    let mut out = Output::stdout();
    out.line(match status.is_removed {
        true => "compaction is complete",
        false => "compaction is pending; `kimberlite removals status` shows its progress",
    })?;
    out.flush()
}

/// With `now`, returns only once every member has compacted.
async fn status(client: &Client, reference: Option<&str>, now: bool) -> CliResult<RemovalStatus> {
    let mut options = RemovalStatusOptions::default();
    (options.reference, options.compact) = (reference.map(str::to_string), now);
    let bar = progress::bytes_bar("compacting", Some(0));
    let mut reported = Vec::new();
    let result = loop {
        // Every poll repeats the request, which a restarted member has forgotten.
        let members = match client.removal_status(&options).await {
            Ok(status) if now && !status.is_removed => status.members,
            result => break result,
        };
        let pending = members.iter().filter(|member| !member.is_removed);
        bar.set_length(pending.clone().map(|member| member.total_bytes).sum());
        bar.set_position(pending.clone().map(|member| member.done_bytes).sum());
        let lines = Vec::from_iter(pending.map(describe));
        for line in lines.iter().filter(|line| !reported.contains(*line)) {
            bar.suspend(|| note(&format!("waiting for {line}")));
        }
        reported = lines;
        tokio::time::sleep(POLL_PAUSE).await;
    };
    bar.finish_and_clear();
    Ok(result?)
}

fn describe(member: &MemberRemoval) -> String {
    let name = if member.name.is_empty() { "the database" } else { &member.name };
    escape::text(&match (member.is_removed, member.obstacle.as_str()) {
        (true, _) => format!("{name}: removed"),
        (false, "") => format!("{name}: pending"),
        (false, obstacle) => format!("{name}: pending; {obstacle}"),
    })
}

/// Shows the elapsed time while a call runs.
pub(super) async fn with_spinner<T>(
    what: &'static str,
    call: impl Future<Output = Result<T, Error>>,
) -> CliResult<T> {
    let spinner = progress::spinner(what);
    let result = call.await;
    spinner.finish_and_clear();
    Ok(result?)
}
