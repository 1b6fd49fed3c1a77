//! The command `kimberlite audit`: reports who accessed a subject's events.

use std::path::PathBuf;

use clap::builder::NonEmptyStringValueParser;
use kimberlite::{At, Client, QueryResult, Value};

use super::query::{check_destination, output_format};
use crate::connect::{ConnectionOptions, DatabaseMode};
use crate::failure::CliResult;
use crate::output::{Output, note};
use crate::rows::{RowFormat, integer};
use crate::signals::Signals;
use crate::statements::{QueryStyle, inspect_statement_rows};
use crate::time;

/// Reports who accessed a subject's events, oldest first
///
/// Covers all PHI streams and requires the auditor or admin role. The column seen is certain if the
/// events were requested and delivered, possible if the audit trail cannot rule that out (as for
/// SQL), and same_block if they were only sent together with other requested events. A row with
/// seen = incomplete means that erasure or expiry may hide accesses up to its time.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite audit --subject patient/7
  kimberlite audit --subject patient/7 --since 30d --output report.csv")]
pub(crate) struct Args {
    /// The exact subject; repeat to report several
    #[arg(long, required = true, value_parser = NonEmptyStringValueParser::new())]
    subject: Vec<String>,

    /// Reports accesses recorded since this time: RFC 3339, Unix seconds, or an age such as 30d
    #[arg(long, value_name = "TIME", value_parser = time::parse_since)]
    since: Option<u64>,

    /// The output format [default: inferred from the --output extension, otherwise table]
    #[arg(short, long, value_enum)]
    format: Option<RowFormat>,

    /// Writes to this file, which must not exist yet and appears only when complete
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,

    #[command(flatten)]
    connection: ConnectionOptions,
}

/// Writes the subjects' rows of `_access`.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    let format = output_format(args.format, args.output.as_deref());
    check_destination(format, args.output.as_deref())?;
    let sql = format!(
        "SELECT {} AS recorded, subject, seen, \
         principal, acting_for, purpose, operation, stream, events, id AS audit_id FROM _access \
         WHERE subject IN ({}) AND timestamp_ns >= ? ORDER BY id, subject, stream",
        format.time_sql("timestamp"),
        vec!["?"; args.subject.len()].join(", ")
    );
    let subjects = args.subject.iter().cloned().map(Value::String);
    let params = subjects.chain([integer(args.since.unwrap_or(0))]).collect();
    let style = QueryStyle { at: At::Now, format, raw: false, params, named_params: Vec::new() };
    let work = async |client: Client| {
        let out = match &args.output {
            None => Output::stdout(),
            Some(path) => Output::create(path, true)?,
        };
        warn_of_gaps(&signals.interruptible(report_rows(&client, &sql, &style, out)).await?);
        Ok(())
    };
    args.connection.with_client(DatabaseMode::MustExist, signals, work).await
}

/// What the rows of a report amount to.
#[derive(Default)]
pub(super) struct ReportTotals {
    /// The number of rows that are not `incomplete`.
    pub(super) accesses: u64,
    has_gaps: bool,
}

/// Writes a report whose rows come from `_access`, and completes the output.
pub(super) async fn report_rows(
    client: &Client,
    sql: &str,
    style: &QueryStyle,
    mut out: Output,
) -> CliResult<ReportTotals> {
    let mut totals = ReportTotals::default();
    let inspect = |batch: &QueryResult| {
        for row in batch.rows() {
            let is_marker = row.get::<String>("seen").is_ok_and(|seen| seen == "incomplete");
            totals.accesses += u64::from(!is_marker);
            totals.has_gaps |= is_marker || row.get::<i64>("events") == Ok(0);
        }
    };
    inspect_statement_rows(client, sql, style, &mut out, inspect).await?;
    out.finish()?;
    Ok(totals)
}

pub(super) fn warn_of_gaps(totals: &ReportTotals) {
    if totals.has_gaps {
        note(
            "warning: the report may be incomplete after an erasure, expiry, restore or repair; \
             see the rows that are incomplete or have 0 events",
        );
    }
}
