//! Runs the tools. Each consists only of queries.

use std::time::Duration;

use kimberlite::{At, CallOptions, Client, Value};
use serde_json::{Value as Json, json};

use super::catalog::{Call, notice};
use super::table::{MAX_VALUE_BYTES, Table, parameter};
use crate::failure::{CliResult, Failure, exit};
use crate::reports::inventory::Inventory;
use crate::reports::unmatched::unmatched_subjects;
use crate::reports::{ACCESSES_SQL, GAP_WARNING, bind_subjects, is_gap};
use crate::statements::{field_hint, json_fields, quoted};
use crate::time;

const MAX_LISTED_FIELDS: usize = 40;

const STREAMS_SQL: &str = "SELECT name, data_class, next_offset - expired_events AS events, \
    strftime('%Y-%m-%dT%H:%M:%SZ', nullif(last_timestamp, 0), 'unixepoch') AS last_event \
    FROM _streams ORDER BY name";

const VIEWS_SQL: &str = "SELECT name FROM _views ORDER BY name";

const TIMELINE_SQL: &str = "SELECT stream, id, position, \
    strftime('%Y-%m-%dT%H:%M:%SZ', timestamp, 'unixepoch') AS recorded, \
    strftime('%Y-%m-%dT%H:%M:%SZ', time, 'unixepoch') AS occurred, type, data \
    FROM _events WHERE subject IN ({subjects}) ORDER BY position, stream, id";

const PHI_STREAMS_SQL: &str =
    "SELECT 1 FROM _streams WHERE data_class NOT IN ('NonPHI', 'Deidentified') LIMIT 1";

pub(super) struct Tools {
    /// It acts for the person, with the purpose. Each of its queries is audited.
    pub(super) client: Client,
    /// The same without the audit, for queries that only check permissions or describe columns.
    pub(super) unaudited: Client,
    pub(super) allow_phi: bool,
    pub(super) timeout: Duration,
}

impl Tools {
    /// Without `--allow-phi`, fails unless the token's grants hide all PHI and the audit trail. The
    /// database then enforces that for every statement, so that none needs to be inspected here.
    pub(super) async fn check_token(&self) -> CliResult<()> {
        if self.allow_phi {
            return Ok(());
        }
        let allowed = self.client.as_core().describe_permissions().await?;
        if allowed.has_grants
            && !allowed.may_read_audit
            && self.unaudited.query(PHI_STREAMS_SQL, ()).await?.row_count() == 0
        {
            return Ok(());
        }
        Err(Failure::new(exit::REFUSED, "this connection's permissions do not exclude PHI").hint(
            "use a server and a token from `kimberlite-server token --role reader --grant \
             'read@NonPHI,Deidentified:*'`, or start with --allow-phi and --purpose",
        ))
    }

    /// Returns the text of the result or of the error.
    pub(super) async fn call(&self, name: &str, arguments: &Json) -> Result<String, String> {
        let call = serde_json::from_value(json!({"name": name, "arguments": arguments}));
        let checked = async {
            let call = call.map_err(|e| Failure::usage(format!("invalid arguments: {e}")))?;
            self.check_token().await?;
            let outcome = self.run(call).await;
            // A stream or a grant may have been added meanwhile. An error can reveal data too.
            self.check_token().await?;
            outcome
        };
        match tokio::time::timeout(self.timeout, checked).await {
            Ok(Ok(table)) => Ok(table.finish(&notice(self.allow_phi))),
            Ok(Err(Failure::Error { message, hint, .. })) => {
                let text = hint.iter().fold(message, |text, hint| format!("{text}\n{hint}"));
                Err(text.chars().take(MAX_VALUE_BYTES).collect())
            }
            Ok(Err(Failure::OutputClosed | Failure::Signal(_))) => Err("interrupted".to_string()),
            Err(_) => Err(format!("the call took longer than {} ms", self.timeout.as_millis())),
        }
    }

    async fn run(&self, call: Call) -> CliResult<Table> {
        match call {
            Call::ListStreams { skip } => self.list_streams(skip).await,
            Call::ListViews { skip } => self.list_views(skip).await,
            Call::Query { sql, params, at_time, at_position } => {
                let params = params.iter().flatten().map(parameter);
                let params = params.collect::<CliResult<Vec<_>>>()?;
                self.query(&sql, &params, moment(at_time, at_position)?).await
            }
            Call::SubjectTimeline { subject, skip } => {
                self.page(TIMELINE_SQL, &[&subject], skip).await
            }
            Call::SubjectAccessReport { subject, skip } => self.access_report(&subject, skip).await,
        }
    }

    async fn access_report(&self, subject: &str, skip: Option<u32>) -> CliResult<Table> {
        let is_unmatched = !unmatched_subjects(&self.client, &[subject], At::Now).await?.is_empty();
        let inventory = Inventory::of(&self.client, &[subject]).await?;
        if is_unmatched {
            let hint = match inventory.other_spellings(&[subject]).first() {
                Some((other, _)) => format!("did you mean {other:?}?"),
                None => "check its spelling; if it was erased or has expired, the audit trail \
                         cannot show who accessed it"
                    .to_string(),
            };
            return Err(Failure::usage("the subject has no event and no access").hint(hint));
        }
        let table = self.page(ACCESSES_SQL, &[subject], skip).await?;
        let has_gaps = table
            .values(["seen", "stream", "events"])
            .any(|[seen, stream, events]| is_gap(seen.as_str(), stream.as_str(), events.as_i64()));
        let mut warnings = Vec::from_iter(has_gaps.then(|| GAP_WARNING.to_string()));
        warnings.extend(inventory.omissions(&[subject], "request its report too"));
        table.with_warnings(warnings)
    }

    async fn query(&self, sql: &str, params: &[Value], at: At) -> CliResult<Table> {
        match self.client.as_core().query_cursor(sql, params, at, &CallOptions::default()).await {
            Ok(cursor) => Table::read(cursor).await,
            Err(error) => {
                let hint = field_hint(&self.client, sql, params, &error).await;
                Err(hint.into_iter().fold(Failure::from(error), Failure::hint))
            }
        }
    }

    async fn page(&self, sql: &str, subjects: &[&str], skip: Option<u32>) -> CliResult<Table> {
        let (sql, mut params) = bind_subjects(sql, subjects);
        params.push(Value::Int64(skip.unwrap_or(0).into()));
        self.query(&format!("{sql} LIMIT -1 OFFSET ?"), &params, At::Now).await
    }

    async fn list_streams(&self, skip: Option<u32>) -> CliResult<Table> {
        let may_read = self.client.as_core().describe_permissions().await?.may_read_events;
        let (rows, mut table) = self.page(STREAMS_SQL, &[], skip).await?.widen("json_fields")?;
        for mut row in rows {
            // Without a read grant, a stream has no last event, and a sample would be denied.
            let may_sample = may_read && row[1] != "PHI" && !row[3].is_null();
            let fields = match row[0].as_str().filter(|_| may_sample) {
                Some(stream) => json_fields(&self.client, stream).await.ok(),
                None => None,
            };
            row.push(json!(fields.as_ref().map(|all| &all[..all.len().min(MAX_LISTED_FIELDS)])));
            if !table.push(row)? {
                break;
            }
        }
        Ok(table)
    }

    async fn list_views(&self, skip: Option<u32>) -> CliResult<Table> {
        let (rows, mut table) = self.page(VIEWS_SQL, &[], skip).await?.widen("columns")?;
        for mut row in rows {
            let sql = format!("DESCRIBE SELECT * FROM {}", quoted(row[0].as_str().unwrap_or("")));
            // A view whose stream was deleted has no columns.
            let columns = self.unaudited.query_as::<(String, Option<String>)>(&sql, ()).await;
            row.push(json!(columns.ok()));
            if !table.push(row)? {
                break;
            }
        }
        Ok(table)
    }
}

fn moment(time: Option<String>, position: Option<u64>) -> CliResult<At> {
    match (time, position) {
        (Some(_), Some(_)) => Err(Failure::usage("pass either at_time or at_position")),
        (Some(time), None) => {
            time::parse_inclusive(&time).map(At::TimestampNs).map_err(Failure::usage)
        }
        (None, position) => Ok(position.map_or(At::Now, At::Position)),
    }
}
