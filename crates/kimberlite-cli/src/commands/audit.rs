//! The command `kimberlite audit`: reports who accessed a subject's events, or whose events a
//! caller accessed.

use std::path::PathBuf;

use clap::ArgGroup;
use clap::builder::NonEmptyStringValueParser;
use kimberlite::{At, Client, QueryResult, Value};

use super::query::{check_destination, output_format};
use crate::connect::{ConnectionOptions, DatabaseMode};
use crate::failure::{CliResult, Failure};
use crate::output::confirm::ask;
use crate::output::{Output, escape, note};
use crate::reports::inventory::Inventory;
use crate::reports::unmatched::{is_known_caller, unmatched_subjects};
use crate::reports::{GAP_WARNING, SUBJECTS_SQL, bind_subjects, distinct, is_gap};
use crate::rows::{RowFormat, integer};
use crate::signals::Signals;
use crate::statements::{QueryStyle, inspect_statement_rows};
use crate::time;

const UNMATCHED_QUESTION: &str = "Report on a name that matches nothing, and may be misspelled?";

/// Reports who accessed a subject's events, or whose events someone accessed
///
/// Covers all PHI streams and requires the auditor or admin role. The column seen is certain if the
/// events were requested and delivered, possible if the audit trail cannot rule that out (as for
/// SQL), and same_block if they were only sent together with other requested events. A row with
/// seen = incomplete means that an erasure, expiry, migration, restore or repair may hide accesses
/// up to its time. A caller's report also lists its writes, as written or, because events do not
/// store a fingerprint, as possibly_written for all writes under the token's name.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite audit --subject patient/7
  kimberlite audit --subject patient/7 --since 30d --output report.csv
  kimberlite audit --principal billing --since 2026-03-01 --until 2026-03-31
  kimberlite audit --person dr-lee --details")]
#[command(group(ArgGroup::new("about").required(true)))]
pub(crate) struct Args {
    /// Lists the accesses to this exact subject, oldest first; repeat to report several
    #[arg(long, group = "about", value_parser = NonEmptyStringValueParser::new())]
    subject: Vec<String>,

    /// Lists the subjects accessed under this token name or single sign-on name
    #[arg(long, group = "about", value_name = "NAME")]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    principal: Option<String>,

    /// Lists the subjects accessed with the token that has this fingerprint in _audit
    #[arg(long, group = "about", value_parser = NonEmptyStringValueParser::new())]
    fingerprint: Option<String>,

    /// Lists the subjects accessed on behalf of this person, with any token
    #[arg(long, group = "about", value_parser = NonEmptyStringValueParser::new())]
    person: Option<String>,

    /// Lists each access with its token and address
    #[arg(long)]
    details: bool,

    /// Omits a caller's writes, whose search reads all PHI events of the period
    #[arg(long, conflicts_with_all = ["subject", "details"])]
    reads_only: bool,

    /// Reports accesses that may have happened since this time: RFC 3339, Unix seconds, or an age
    /// such as 30d
    #[arg(long, value_name = "TIME", value_parser = time::parse_since)]
    since: Option<u64>,

    /// Reports accesses up to this time; a date includes its whole day, in UTC
    #[arg(long, value_name = "TIME", value_parser = time::parse_until)]
    until: Option<u64>,

    /// Reports on a subject or caller that matches no event and no access, without asking
    #[arg(long)]
    accept_unmatched: bool,

    /// The output format [default: inferred from the --output extension, otherwise table]
    #[arg(short, long, value_enum)]
    format: Option<RowFormat>,

    /// Writes to this file, which must not exist yet and appears only when complete
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,

    #[command(flatten)]
    connection: ConnectionOptions,
}

impl Args {
    /// The column of `_access` that selects the caller, and its value.
    fn caller(&self) -> Option<(&'static str, &String)> {
        let columns = ["principal", "fingerprint", "acting_for"];
        let values = [&self.principal, &self.fingerprint, &self.person];
        columns.into_iter().zip(values).find_map(|(column, value)| Some((column, value.as_ref()?)))
    }

    /// The report's statement and its parameters.
    fn statement(&self, subjects: &[&str], format: RowFormat) -> (String, Vec<Value>) {
        let period = [self.since.unwrap_or(0), self.until.unwrap_or(u64::MAX)].map(integer);
        let (condition, mut params) = match self.caller() {
            Some((column, value)) => (format!("{column} = ?"), vec![Value::String(value.clone())]),
            None => bind_subjects("subject IN ({subjects})", subjects),
        };
        params.extend(period);
        if let Some((column, _)) = self.caller().filter(|_| !self.details) {
            params.push(Value::Bool(!self.reads_only));
            return (SUBJECTS_SQL.replace("{caller}", column), params);
        }
        // A record also covers the repeats until `until_ns`.
        let sql = format!(
            "SELECT {} AS recorded, subject, seen, principal, acting_for, purpose, operation, \
             stream, events, id AS audit_id{} FROM _access WHERE {condition} AND until_ns >= ? \
             AND (timestamp_ns <= ? OR seen = 'incomplete') ORDER BY id, subject, stream",
            format.time_sql("timestamp"),
            if self.details { ", fingerprint, peer, \"rows\"" } else { "" },
        );
        (sql, params)
    }
}

/// Writes the selected rows of `_access`.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    let format = output_format(args.format, args.output.as_deref());
    check_destination(format, args.output.as_deref())?;
    if args.since.zip(args.until).is_some_and(|(since, until)| until < since) {
        return Err(Failure::usage("--until is earlier than --since"));
    }
    let subjects = distinct(&args.subject);
    let report = async |client: Client| {
        let (sql, params) = args.statement(&subjects, format);
        let style =
            QueryStyle { at: At::Now, format, raw: false, params, named_params: Vec::new() };
        let mut out = match &args.output {
            None => Output::stdout(),
            Some(path) => Output::create(path)?,
        };
        if !args.accept_unmatched {
            confirm_subjects(&client, &subjects, At::Now, UNMATCHED_QUESTION).await?;
        }
        let totals = report_rows(&client, &sql, &style, &mut out).await?;
        // Most reports have an access, which saves the search for the caller.
        if let Some((column, name)) = args.caller()
            && totals.accesses == 0
            && !args.accept_unmatched
            && !is_known_caller(&client, column, name).await?
        {
            out.flush()?;
            note(&format!("no access or write has the {column} {name:?}"));
            ask(UNMATCHED_QUESTION, "--accept-unmatched").await?;
        }
        out.finish()?;
        warn_of_gaps(&totals);
        if args.caller().is_none() {
            warn_of_omissions(&client, &subjects).await;
        }
        Ok(())
    };
    let work = async |client: Client| signals.interruptible(report(client)).await;
    args.connection.with_client(DatabaseMode::MustExist, signals, work).await
}

/// Asks before a report states that a subject has neither events nor accesses, because a misspelled
/// subject has the same result.
pub(super) async fn confirm_subjects(
    client: &Client,
    subjects: &[&str],
    at: At,
    question: &str,
) -> CliResult<()> {
    let unmatched = unmatched_subjects(client, subjects, at).await?;
    if unmatched.is_empty() {
        return Ok(());
    }
    let inventory = Inventory::of(client, &unmatched).await?;
    let spellings = inventory.other_spellings(&unmatched);
    for subject in &unmatched {
        note(&format!("the subject {subject:?} has no event and no access"));
        for (other, _) in spellings.iter().filter(|(_, resembled)| resembled == subject) {
            note(&format!("  did you mean {other:?}?"));
        }
    }
    ask(question, "--accept-unmatched").await
}

/// Warns of each subject that has no events, has some whose reads are not audited, or has some
/// under another spelling.
pub(super) async fn warn_of_omissions(client: &Client, subjects: &[&str]) {
    let inventory = match Inventory::of(client, subjects).await {
        Ok(inventory) => inventory,
        Err(error) => {
            let why = escape::text(&error.detail);
            return note(&format!("warning: cannot check whether the subjects have events: {why}"));
        }
    };
    for warning in inventory.omissions(subjects, "add it with --subject") {
        note(&format!("warning: {warning}"));
    }
}

/// What the rows of a report amount to.
#[derive(Default)]
pub(super) struct ReportTotals {
    /// The number of rows that are not `incomplete`.
    pub(super) accesses: u64,
    has_gaps: bool,
}

/// Writes a report whose rows come from `_access`.
pub(super) async fn report_rows(
    client: &Client,
    sql: &str,
    style: &QueryStyle,
    out: &mut Output,
) -> CliResult<ReportTotals> {
    let mut totals = ReportTotals::default();
    let inspect = |batch: &QueryResult| {
        for row in batch.rows() {
            let seen = row.get::<String>("seen").ok();
            let stream = row.get::<String>("stream").ok();
            totals.accesses += u64::from(seen.as_deref() != Some("incomplete"));
            totals.has_gaps |= is_gap(seen.as_deref(), stream.as_deref(), row.get("events").ok());
        }
    };
    inspect_statement_rows(client, sql, style, out, inspect).await?;
    Ok(totals)
}

pub(super) fn warn_of_gaps(totals: &ReportTotals) {
    if totals.has_gaps {
        note(&format!("warning: {GAP_WARNING}"));
    }
}
