//! Finds the JSON fields of a stream's events, and suggests one for an unknown column.
//!
//! PHI streams are never sampled: access reports would then say that the caller may have seen every
//! subject in the sample.

use std::time::Duration;

use kimberlite::{Client, Error, ErrorCode, ErrorReason, Value};

/// How long a hint may delay its error.
const HINT_TIMEOUT: Duration = Duration::from_secs(5);

/// The columns of every stream.
pub(crate) const STREAM_COLUMNS: &str = "id, timestamp, timestamp_ns, data, text, type, subject, \
    event_id, time, time_ns, metadata, written_by, acting_for, purpose";

/// The streams whose names occur in a statement.
const STREAMS_SQL: &str = "SELECT name, data_class FROM _streams \
    WHERE instr(lower(?), lower(name)) ORDER BY length(name) DESC LIMIT 16";

/// A table's name in SQL.
pub(crate) fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Up to 200 top-level fields of a stream's last 1,000 events, the most common first.
pub(crate) async fn json_fields(client: &Client, stream: &str) -> Result<Vec<String>, Error> {
    let sql = format!(
        "SELECT key FROM (SELECT data FROM {} ORDER BY id DESC LIMIT 1000) AS sample, \
         json_each(sample.data) WHERE typeof(key) = 'text' AND length(key) <= 100 \
         GROUP BY key ORDER BY count(*) DESC, key LIMIT 200",
        quoted(stream)
    );
    let fields: Vec<(Value,)> = client.query_as(&sql, ()).await?;
    // A name with an unpaired surrogate is returned as bytes.
    let name = |(field,)| if let Value::String(name) = field { Some(name) } else { None };
    Ok(fields.into_iter().filter_map(name).collect())
}

/// Says how to read a JSON field, if the statement failed because it used one as a column.
pub(crate) async fn field_hint(
    client: &Client,
    statement: &str,
    params: &[Value],
    error: &Error,
) -> Option<String> {
    if error.code != ErrorCode::QuerySyntax || error.reason() == ErrorReason::UnknownTable {
        return None;
    }
    let hint = find_hint(client, statement, params, usize::try_from(error.value).ok()?);
    tokio::time::timeout(HINT_TIMEOUT, hint).await.ok()?
}

async fn find_hint(client: &Client, sql: &str, params: &[Value], at: usize) -> Option<String> {
    let (before, rest) = sql.split_at_checked(at)?;
    let (first, after_first) = split_name(rest)?;
    let (table, (name, after)) = match after_first.strip_prefix('.') {
        Some(column) => (&rest[..rest.len() - column.len()], split_name(column)?),
        None => ("", (first, after_first)),
    };
    let is_defined = STREAM_COLUMNS.split(", ").any(|column| column.eq_ignore_ascii_case(name))
        || has_words(sql, &format!("AS {name}"));
    // The name is an unknown column if the error remains when it is quoted, but not when `data`
    // replaces it. DESCRIBE reads no events.
    let fails_with = |column: &str| {
        let sql = format!("DESCRIBE {before}{table}{column}{after}");
        let position = ("DESCRIBE ".len() + at) as u64;
        async move { client.query(&sql, params).await.is_err_and(|error| error.value == position) }
    };
    if is_defined || !fails_with(&quoted(name)).await || fails_with("data").await {
        return None;
    }
    let mut streams: Vec<(String, String)> = client.query_as(STREAMS_SQL, (sql,)).await.ok()?;
    streams.retain(|(stream, _)| has_words(sql, stream));
    for (stream, _) in streams.iter().filter(|(_, class)| class != "PHI") {
        let fields = json_fields(client, stream).await.unwrap_or_default();
        let exact = fields.iter().find(|field| *field == name);
        if let Some(field) = exact.or(fields.iter().find(|it| it.eq_ignore_ascii_case(name))) {
            let path = json_path(field);
            return Some(format!("events of {stream} have that field: write {table}{path}"));
        }
    }
    let is_unsampled = streams.is_empty() || streams.iter().any(|(_, class)| class == "PHI");
    is_unsampled.then(|| format!("if it is a JSON field, write {table}{}", json_path(name)))
}

/// Splits off a leading name, without its double quotes.
fn split_name(text: &str) -> Option<(&str, &str)> {
    let split = match text.strip_prefix('"') {
        Some(quoted) => quoted.split_once('"')?,
        None => text.split_at(text.find(|c| !is_in_name(c)).unwrap_or(text.len())),
    };
    let is_number = text.starts_with(|c: char| c.is_ascii_digit());
    (!split.0.is_empty() && !is_number).then_some(split)
}

fn is_in_name(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// Whether the words occur other than as part of a longer name.
fn has_words(sql: &str, words: &str) -> bool {
    let sql = sql.to_ascii_lowercase();
    sql.match_indices(&words.to_ascii_lowercase()).any(|(at, _)| {
        !sql[..at].ends_with(is_in_name) && !sql[at + words.len()..].starts_with(is_in_name)
    })
}

fn json_path(field: &str) -> String {
    match field.chars().all(is_in_name) {
        true => format!("data->>'{field}'"),
        false => format!("data->>'$.\"{}\"'", field.replace('\'', "''")),
    }
}
