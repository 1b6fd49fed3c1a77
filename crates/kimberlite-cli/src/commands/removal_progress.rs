//! Reports and awaits the progress of a removal, for `erase`, `expire` and `removals`.

use std::time::Duration;

use kimberlite::{
    Client, Error, ErrorCode, MemberRemoval, RemovalStatus, RemovalStatusOptions, Value,
};

use crate::failure::{CliResult, Failure, exit};
use crate::output::{Output, escape, note, progress};

const POLL_PAUSE: Duration = Duration::from_millis(250);

/// Members are omitted, because `removal_status` reports on them.
const BLOCKERS_SQL: &str = "SELECT coalesce(CASE blocker WHEN 'new_events' THEN 'new events' \
    WHEN 'similar' THEN 'events with a similar spelling' \
    ELSE 'kept in ' || stream END || ': ' || events || '; ', '') || detail \
    FROM _erasures WHERE reference = ? AND blocker <> 'member'";

/// The database's own work counts as `damaged` while damage stops it.
const BLOCKER_NAMES_SQL: &str = "SELECT DISTINCT CASE WHEN blocker IN ('erasing', 'search') \
    AND name = 'damaged' THEN name ELSE blocker END \
    FROM _erasures WHERE reference = ? AND blocker IS NOT NULL";

/// The work that the database does without anyone's help. It lists `search` only when nothing else
/// delays that search, and it has a name while removal is disabled or damage stops it.
pub(super) const OWN_WORK_SQL: &str = "SELECT blocker FROM _erasures WHERE reference = ? \
    AND blocker IN ('erasing', 'search') AND name IS NULL";

/// How a removal proceeds after its dry run.
#[derive(Debug, clap::Args)]
pub(super) struct RemovalOptions {
    /// Only shows what would be removed
    #[arg(long, conflicts_with = "now")]
    pub dry_run: bool,

    /// Proceeds without asking
    #[arg(long)]
    pub yes: bool,

    /// Waits for the database's remaining work, compacts immediately, and waits until the events
    /// have left every member's files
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

/// One column of a request's rows in `_erasures`, escaped for the terminal.
pub(super) async fn query_request(
    client: &Client,
    sql: &str,
    reference: &str,
) -> Result<Vec<String>, Error> {
    let rows = client.query_as::<(String,)>(sql, (reference,)).await?;
    Ok(rows.iter().map(|(value,)| escape::text(value)).collect())
}

/// A token may need an actor for queries, and its grants may hide a table.
pub(super) fn is_table_unavailable(error: &Error) -> bool {
    matches!(
        error.code,
        ErrorCode::QuerySyntax | ErrorCode::StreamNotFound | ErrorCode::PermissionDenied
    )
}

/// Fails if an erasure has left protected events.
pub(super) fn check_kept(kept: u64) -> CliResult<()> {
    if kept == 0 {
        return Ok(());
    }
    Err(Failure::new(exit::CONFLICT, format!("protected events were not erased: {kept}")).hint(
        "`kimberlite removals open` shows why; when that ends, run `kimberlite removals \
             resolve` with --erase-kept",
    ))
}

/// The kinds of blockers that keep a request open; none if the database does not list them.
pub(super) struct Blockers(Vec<String>);

impl Blockers {
    pub(super) async fn load(client: &Client, reference: &str) -> CliResult<Blockers> {
        listed(client, BLOCKER_NAMES_SQL, reference).await.map(Blockers)
    }

    pub(super) fn has_any(&self, names: &[&str]) -> bool {
        self.0.iter().any(|name| names.contains(&name.as_str()))
    }

    /// Fails if the database has yet to erase or to search.
    pub(super) fn check_searched(&self) -> CliResult<()> {
        if self.has_any(&["damaged"]) {
            return Err(Failure::new(exit::UNAVAILABLE, "damaged data has stopped the request")
                .hint(
                    "`kimberlite verify` names it; run `kimberlite repair`, or as a last resort \
                 `kimberlite give-up`",
                ));
        }
        if !self.has_any(&["erasing", "search"]) {
            return Ok(());
        }
        Err(Failure::new(exit::UNAVAILABLE, "the database has not finished the request")
            .hint("it continues while removal is enabled, and --now waits for it"))
    }

    /// Fails if the request waits for a person's decision.
    pub(super) fn check_decided(&self) -> CliResult<()> {
        let decisions = [
            ("repeat", "--erase-kept"),
            ("new_events", "--erase-new or --keep-new"),
            ("unmatched", "--accept-unmatched"),
            ("similar", "--accept-similar (or erase the similar spelling under this reference)"),
        ];
        let open = decisions.iter().filter(|(blocker, _)| self.has_any(&[blocker]));
        let flags = Vec::from_iter(open.map(|(_, flags)| *flags)).join(", and ");
        if flags.is_empty() {
            return Ok(());
        }
        Err(Failure::new(exit::CONFLICT, "the request waits for a decision")
            .hint(format!("run `kimberlite removals resolve` with {flags}")))
    }
}

/// Waits for as long as a query about a request has rows. Returns whether it had any.
pub(super) async fn wait_while(client: &Client, sql: &str, reference: &str) -> CliResult<bool> {
    let mut has_waited = false;
    while !listed(client, sql, reference).await?.is_empty() {
        has_waited = true;
        tokio::time::sleep(POLL_PAUSE).await;
    }
    Ok(has_waited)
}

/// Like [`query_request`], but a table that is unavailable has no rows.
async fn listed(client: &Client, sql: &str, reference: &str) -> CliResult<Vec<String>> {
    match query_request(client, sql, reference).await {
        Err(error) if is_table_unavailable(&error) => Ok(Vec::new()),
        rows => Ok(rows?),
    }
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
pub(super) async fn status(
    client: &Client,
    reference: Option<&str>,
    now: bool,
) -> CliResult<RemovalStatus> {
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

pub(super) fn describe(member: &MemberRemoval) -> String {
    let name = if member.name.is_empty() { "the database" } else { &member.name };
    escape::text(&match (member.is_removed, member.obstacle.as_str()) {
        (true, _) => format!("{name}: removed"),
        (false, "") => format!("{name}: pending"),
        (false, obstacle) => format!("{name}: pending; {obstacle}"),
    })
}

/// Shows the elapsed time while a call runs.
pub(super) async fn with_spinner<T, E: Into<Failure>>(
    what: &'static str,
    call: impl Future<Output = Result<T, E>>,
) -> CliResult<T> {
    let spinner = progress::spinner(what);
    let result = call.await;
    spinner.finish_and_clear();
    result.map_err(Into::into)
}
