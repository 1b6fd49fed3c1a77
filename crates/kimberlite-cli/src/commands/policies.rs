//! The command `kimberlite policies`: lists and sets retention policies.

use std::time::Duration;

use clap::{ArgGroup, Subcommand};
use kimberlite::{Client, ErrorCode, SetPolicyOptions, SetPolicyResult};

use super::holds::ListArgs;
use crate::connect::{AUDIT_STREAM, ConnectionOptions, DatabaseMode, find_stream};
use crate::failure::{CliResult, Failure};
use crate::output::confirm::confirm;
use crate::output::{Output, note};
use crate::rows::RowFormat;
use crate::signals::Signals;
use crate::time::parse_duration;

/// Lists or sets retention policies
#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Examples:
  kimberlite policies set --stream trades --keep-for 6y --locked
  kimberlite policies set --prefix cart- --expire-after 90d --whole-stream
  kimberlite policies set --prefix session- --expire-after 7d --delete-empty
  kimberlite policies set --stream accounts --summary-types BalanceClosed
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
    /// Sets the policy of a stream, a prefix or the tenant
    ///
    /// Omitted settings stay unchanged, unless --replace is given. A change of anything other than
    /// --pack-blocks needs allow_removal.
    Set(SetArgs),
}

#[derive(Debug, clap::Args)]
#[command(group(ArgGroup::new("scope").required(true)))]
#[command(group(ArgGroup::new("settings").required(true).multiple(true)))]
struct SetArgs {
    /// Applies to this stream
    #[arg(long, group = "scope", value_name = "NAME")]
    stream: Option<String>,

    /// Applies to existing and future streams whose names start with this; not a pattern
    #[arg(long, group = "scope")]
    prefix: Option<String>,

    /// Confirms that a --prefix such as ward/1 is also meant for ward/10
    #[arg(long, requires = "prefix")]
    longer_numbers: bool,

    /// Applies to all of the tenant's streams
    #[arg(long, group = "scope")]
    all: bool,

    /// The minimum time to keep events, such as 90d or 6y; 0 for none
    #[arg(long, group = "settings", value_name = "PERIOD", value_parser = parse_period)]
    keep_for: Option<Duration>,

    /// Permanently forbids shortening the period or removing the policy
    #[arg(long, requires = "keep_for")]
    locked: bool,

    /// Permanently removes events at this age; 0 clears the period
    #[arg(long, group = "settings", value_name = "PERIOD", value_parser = parse_period)]
    expire_after: Option<Duration>,

    /// Expires a stream's events only when all of them are due
    #[arg(long, requires = "expire_after")]
    whole_stream: bool,

    /// Deletes a stream once all of its events have expired
    #[arg(long, requires = "expire_after")]
    delete_empty: bool,

    /// Keeps a subject's events until it has a later one of these comma-separated types
    #[arg(long, group = "settings", value_name = "TYPES")]
    summary_types: Option<String>,

    /// Expires summaries and dormant histories too, which then load as empty
    #[arg(long, requires = "expire_after", conflicts_with = "summary_types")]
    expire_summaries: bool,

    /// Lets subjects share blocks, which saves space but puts them in each other's proofs
    #[arg(long, group = "settings")]
    pack_blocks: bool,

    /// Clears the omitted settings; without others, removes the policy
    #[arg(long, group = "settings")]
    replace: bool,

    /// Validates the policy and counts its streams without changing anything
    #[arg(long)]
    dry_run: bool,

    /// Locks the policy, enables expiry or shortens retention without asking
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
        None => print_list(&args.list, signals).await,
        Some(Action::List(list)) => print_list(list, signals).await,
        Some(Action::Set(args)) => {
            let work = async |client: Client| signals.interruptible(set(&client, args)).await;
            args.connection.with_client(DatabaseMode::MustExist, signals, work).await
        }
    }
}

async fn print_list(list: &ListArgs, signals: &Signals) -> CliResult<()> {
    list.print_chosen(async |client: &Client| list_query(client, list.format).await, signals).await
}

/// A period's column. A table shows less than a day in seconds; other formats keep the number.
fn days_sql(period: &str, format: RowFormat) -> String {
    let days = format!("{period}_ms / 86400000.0");
    match format {
        RowFormat::Table => format!(
            "CASE WHEN {period}_ms BETWEEN 1 AND 86399999 THEN printf('%gs', {period}_ms / 1000.0) \
             ELSE {days} END AS {period}_days"
        ),
        _ => format!("{days} AS {period}_days"),
    }
}

/// Has the last three columns only if they are used, to keep the table narrow.
async fn list_query(client: &Client, format: RowFormat) -> CliResult<String> {
    let mut more = String::new();
    for (column, is_used) in [
        ("delete_empty", "delete_empty"),
        ("summary_types", "summary_types IS NOT NULL"),
        ("expire_summaries", "expire_summaries"),
    ] {
        match client.query(&format!("SELECT 1 FROM _policies WHERE {is_used} LIMIT 1"), ()).await {
            Ok(rows) if rows.row_count() > 0 => more += &format!(", {column}"),
            // A server of the last release lacks the columns for summaries.
            Err(error) if error.code != ErrorCode::QuerySyntax => return Err(error.into()),
            _ => {}
        }
    }
    let (keep, expire) = (days_sql("keep_for", format), days_sql("expire_after", format));
    Ok(format!(
        "SELECT stream, prefix, {keep}, locked, {expire}, whole_stream, pack_blocks{more} \
         FROM _policies"
    ))
}

async fn set(client: &Client, args: &SetArgs) -> CliResult<()> {
    let mut options = SetPolicyOptions::default();
    options.prefix.clone_from(&args.prefix);
    if let Some(name) = &args.stream {
        let info = match name.as_str() {
            AUDIT_STREAM => client.stream_by_name(name).await?,
            name => find_stream(client, name).await?,
        };
        options.stream = Some(info.stream_id.into());
    }
    (options.keep_for, options.locked) = (args.keep_for, args.locked);
    (options.expire_after, options.whole_stream) = (args.expire_after, args.whole_stream);
    (options.pack_blocks, options.replace) = (args.pack_blocks, args.replace);
    (options.delete_empty, options.dry_run) = (args.delete_empty, true);
    options.summary_types.clone_from(&args.summary_types);
    options.expire_summaries = args.expire_summaries;
    let preview = client.set_policy(&options).await?;
    let summary = describe(args, &preview);
    if let Some(prefix) = &args.prefix
        && prefix.ends_with(|c: char| c.is_ascii_digit())
        && !args.longer_numbers
    {
        check_longer_numbers(args, client, prefix).await?;
    }
    if !args.dry_run {
        let question = match (args.locked, args.expires() || preview.expiring > 0) {
            (true, true) => Some("Neither a lock nor expiry can be undone. Continue?"),
            (true, false) => Some("A lock cannot be undone. Lock?"),
            (false, true) => Some("Expired events are removed permanently. Continue?"),
            (false, false) => preview.shortens_retention.then_some("Continue?"),
        };
        if let Some(question) = question {
            confirm(&format!("{summary}. {question}"), args.yes).await?;
        }
        options.dry_run = false;
        client.set_policy(&options).await?;
    }
    let (mut out, state) = (Output::stdout(), if args.dry_run { "dry run" } else { "policy set" });
    out.line(&format!("{state}: {summary}"))?;
    out.flush()
}

/// A prefix such as `ward/1` also matches `ward/10`, whose expiry or lock could not be undone.
async fn check_longer_numbers(args: &SetArgs, client: &Client, prefix: &str) -> CliResult<()> {
    let continues_number = |name: &str| {
        name.split_at_checked(prefix.len()).is_some_and(|(start, rest)| {
            start.eq_ignore_ascii_case(prefix) && rest.starts_with(|c: char| c.is_ascii_digit())
        })
    };
    if args.locked || args.expires() {
        let streams = client.list_streams().await?;
        if let Some(info) = streams.iter().find(|info| continues_number(&info.name)) {
            let message = format!("the prefix {prefix:?} also matches the stream {:?}", info.name);
            return Err(Failure::usage(message)
                .hint("end it with a separator, use --stream, or confirm with --longer-numbers"));
        }
    }
    note("warning: this --prefix also matches longer numbers; end it with a separator");
    Ok(())
}

impl SetArgs {
    fn expires(&self) -> bool {
        self.expire_after.is_some_and(|period| !period.is_zero())
    }
}

fn describe(args: &SetArgs, preview: &SetPolicyResult) -> String {
    let period = |label: &str, none: &str, period: Duration| match period.as_secs() {
        0 => none.to_string(),
        seconds if seconds.is_multiple_of(86_400) => format!("{label} {}d", seconds / 86_400),
        seconds => format!("{label} {seconds}s"),
    };
    let settings = [
        args.keep_for.map(|value| period("keep for", "no minimum period", value)),
        args.locked.then(|| "locked".into()),
        args.expire_after.map(|value| period("expire after", "no expiry", value)),
        args.whole_stream.then(|| "whole streams".into()),
        args.delete_empty.then(|| "empty streams deleted".into()),
        args.summary_types.as_ref().map(|types| format!("summary types {types}")),
        args.expire_summaries.then(|| "summaries expire too".into()),
        args.pack_blocks.then(|| "packed blocks".into()),
        args.replace.then(|| "omitted settings cleared".into()),
    ];
    let settings = Vec::from_iter(settings.into_iter().flatten()).join(", ");
    let mut summary = format!("{settings}; matching streams: {}", preview.streams);
    if args.expires() || preview.expiring > 0 {
        summary += &format!("; events already due: {}", preview.expiring);
    }
    if preview.shortens_retention {
        summary += "; this shortens the minimum period";
    }
    summary
}
