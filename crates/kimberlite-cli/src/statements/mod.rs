//! Running SQL statements and writing their rows, for the command `query` and the shell.

mod fields;
mod split;

use std::time::{SystemTime, UNIX_EPOCH};

use kimberlite::core::{bind_params, param_names};
use kimberlite::{At, CallOptions, Client, ErrorCode, Value, ValueRef};
use kimberlite_value::ArrowType;

use crate::failure::{CliResult, Failure};
use crate::output::{self, Output};
use crate::rows::{self, Provenance, RowFormat};

pub(crate) use fields::{STREAM_COLUMNS, field_hint, json_fields, quoted};
pub(crate) use split::{is_complete, split};

/// How statements are run and their rows written.
#[derive(Clone, Debug)]
pub(crate) struct QueryStyle {
    pub(crate) at: At,
    pub(crate) format: RowFormat,
    pub(crate) raw: bool,
    pub(crate) params: Vec<Value>,
    /// Shared by all statements, each of which takes those that it names.
    pub(crate) named_params: Vec<(String, Value)>,
}

impl QueryStyle {
    /// The parameter values of one statement, in order.
    fn values_for(&self, statement: &str) -> CliResult<Vec<Value>> {
        let wanted = param_names(statement);
        let named = self.named_params.iter().filter(|(name, _)| wanted.contains(name.as_str()));
        let (names, mut values): (Vec<String>, Vec<Value>) = named.cloned().unzip();
        values.extend_from_slice(&self.params);
        bind_params(statement, &names, values)
            .map_err(|e| Failure::from(e).hint("use --bind NAME=VALUE for :NAME, or --param for ?"))
    }
}

/// Runs one statement and writes its rows as they arrive.
pub(crate) async fn statement_rows(
    client: &Client,
    statement: &str,
    style: &QueryStyle,
    out: &mut Output,
) -> CliResult<()> {
    inspect_statement_rows(client, statement, style, out, |_| {}).await
}

/// [`statement_rows`], which also passes each batch to `inspect`.
pub(crate) async fn inspect_statement_rows(
    client: &Client,
    statement: &str,
    style: &QueryStyle,
    out: &mut Output,
    mut inspect: impl FnMut(&kimberlite::QueryResult),
) -> CliResult<()> {
    let (core, options) = (client.as_core(), CallOptions::default());
    let params = style.values_for(statement)?;
    let explained = |e| explain(e, statement, style.at);
    let described = match style.format {
        RowFormat::Parquet => {
            describe(client, statement, &params, style.at).await.map_err(explained)?
        }
        _ => Vec::new(),
    };
    let mut cursor = match core.query_cursor(statement, &params, style.at, &options).await {
        Ok(cursor) => cursor,
        Err(error) => {
            let hint = field_hint(client, statement, &params, &error).await;
            return Err(hint.iter().fold(explained(error), |it, hint| output::add_hint(it, hint)));
        }
    };
    let provenance = Provenance::at(client, cursor.position());
    let mut writer =
        rows::writer(style.format, style.raw, cursor.columns(), &described, provenance);
    while let Some(batch) = cursor.next_batch().await.map_err(explained)? {
        inspect(&batch);
        writer.rows(out, &batch)?;
    }
    writer.finish(out)
}

/// The column types that the database knows before it runs a query.
async fn describe(
    client: &Client,
    statement: &str,
    params: &[Value],
    at: At,
) -> Result<Vec<Option<ArrowType>>, kimberlite::Error> {
    let (sql, options) = (format!("DESCRIBE {statement}"), CallOptions::default());
    let mut types = Vec::new();
    let mut cursor = match client.as_core().query_cursor(&sql, params, at, &options).await {
        // If the statement is invalid, running it reports the error at the right position.
        Err(error) if error.code == ErrorCode::QuerySyntax => {
            if client.query("DESCRIBE SELECT 1", ()).await.is_err_and(|e| e.code == error.code) {
                let detail = "the server lacks DESCRIBE, which Parquet needs for the column types. \
                              Upgrade the server, or choose another format";
                return Err(kimberlite::Error::new(ErrorCode::VersionMismatch, detail));
            }
            return Ok(types);
        }
        other => other?,
    };
    while let Some(batch) = cursor.next_batch().await? {
        types.extend(batch.rows().map(|row| match row.value(1) {
            Ok(ValueRef::String(name)) => rows::described(name),
            _ => None,
        }));
    }
    Ok(types)
}

/// Adds a hint; for a syntax error, its position in the statement.
fn explain(error: kimberlite::Error, statement: &str, moment: At) -> Failure {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_nanos());
    if error.code == ErrorCode::InvalidArgument
        && matches!(moment, At::TimestampNs(ns) if u128::from(ns) > now)
    {
        return Failure::from(error)
            .hint("that time is in the future; omit it to see the current data");
    }
    if error.code == ErrorCode::StreamNotFound && !matches!(moment, At::Now) {
        return Failure::from(error).hint("use a later time");
    }
    let at = usize::try_from(error.value).unwrap_or(usize::MAX);
    let is_syntax = error.code == ErrorCode::QuerySyntax;
    let failure = Failure::from(error);
    match place(statement, at) {
        Some(place) if is_syntax => failure.hint(place),
        _ => failure,
    }
}

/// The line of the statement with this byte, and a mark below the byte.
fn place(statement: &str, at: usize) -> Option<String> {
    let before = statement.get(..at)?;
    let start = before.rfind('\n').map_or(0, |end| end + 1);
    let line = statement[start..].lines().next()?;
    let indent = before[start..].chars().map(|c| if c == '\t' { '\t' } else { ' ' });
    Some(format!("{line}\n  {}^", indent.collect::<String>()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The mark is below the byte, in its line.
    #[test]
    fn shows_the_place() {
        assert_eq!(place("SELECT\n é x", 11).as_deref(), Some(" é x\n     ^"));
        assert_eq!(place("SELECT", 99), None);
    }
}
