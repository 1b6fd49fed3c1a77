//! Sends the labels of parameters, such as the names of an enum's value.
//!
//! They follow the statement's values, and a comment says whose they are. A server that ignores the
//! comment therefore rejects the number of values, which tells the client that it lacks labels.

use kimberlite_client::bind_params;
use kimberlite_wire::{Error, ErrorCode, Value, limit};

/// Its start ends a comment of either kind that the statement has left open.
const COMMENT: &str = "\n/**/; -- param_labels:";

/// A value of the caller's, and its labels.
pub(super) type Labeled = (Value, Vec<Value>);

/// Returns the values to send, and adds the comment to `sql` if any of them are labels.
pub(super) fn bind(
    sql: &mut String,
    names: &[String],
    given: Vec<Labeled>,
) -> Result<Vec<Value>, Error> {
    if given.iter().all(|(_, labels)| labels.is_empty()) {
        return bind_params(sql, names, given.into_iter().map(|(value, _)| value).collect());
    }
    let indexes = (0..).take(given.len()).map(Value::Int64).collect();
    let (mut values, mut all_labels) = (Vec::new(), Vec::new());
    let order = bind_params(sql, names, indexes)?;
    sql.push_str(COMMENT);
    for index in order {
        let Value::Int64(index) = index else { unreachable!("binding only reorders values") };
        let (value, labels) = &given[index as usize];
        values.push(value.clone());
        if !labels.is_empty() {
            sql.push_str(&format!(" {}={}", values.len(), labels.len()));
            all_labels.extend_from_slice(labels);
        }
    }
    values.append(&mut all_labels);
    match values.len() as u64 {
        count if count <= limit::QUERY_PARAMS => Ok(values),
        count => Err(Error::limit("the number of params and labels", count, limit::QUERY_PARAMS)),
    }
}

/// Returns the statement without its labels if the error is from a server that predates them and
/// has counted them as values. Programs that compare an enum with stored numbers then keep working.
pub(super) fn for_older_server<'a>(
    error: Error,
    sql: &'a str,
    sent: &'a [Value],
) -> Result<(&'a str, &'a [Value]), Error> {
    let is_older = error.detail.starts_with(&format!("params holds {} values;", sent.len()));
    let Some((plain, entries)) = sql.rsplit_once(COMMENT).filter(|_| is_older) else {
        return Err(error);
    };
    let mut own = sent;
    for entry in entries.split_ascii_whitespace() {
        let parsed = entry.split_once('=').and_then(|(number, count)| {
            let value = sent.get(number.parse::<usize>().ok()?.checked_sub(1)?)?;
            Some((value, own.get(..own.len().checked_sub(count.parse().ok()?)?)?))
        });
        match parsed {
            None => return Err(error),
            Some((Value::String(text), _)) if is_duration_or_time(text) => {
                let detail = "the server is too old to compare a duration or a time of day in all \
                              its notations; upgrade it, or pass the stored string";
                return Err(Error::new(ErrorCode::VersionMismatch, detail));
            }
            Some((_, shorter)) => own = shorter,
        }
    }
    tracing::warn!(
        "the server is too old to match a parameter such as an enum in all its stored forms, so \
         the query matches only the parameter's own value; upgrade the server"
    );
    Ok((plain, own))
}

/// No released SDK binds these as strings with labels, so no program depends on their old result.
fn is_duration_or_time(text: &str) -> bool {
    let units = text.trim_start_matches('-').strip_prefix("PT").unwrap_or_default();
    text.contains(':') || units.starts_with(|first: char| first == '-' || first.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only a server that has counted the labels gets the caller's own statement and values.
    #[test]
    fn an_older_server_gets_no_labels() {
        let (own, two) = ("SELECT ? = 2, ?", Value::Int64(2));
        let labels = ["gold", "Gold"].map(|label| Value::String(label.into()));
        let mut sql = own.to_string();
        let given = vec![(two.clone(), labels.into()), (Value::Null, Vec::new())];
        let sent = bind(&mut sql, &[], given).unwrap();
        let rejection = |count| Error::invalid(format!("params holds {count} values; the rest"));
        assert_eq!(for_older_server(rejection(4), &sql, &sent), Ok((own, &[two, Value::Null][..])));
        assert_eq!(for_older_server(rejection(2), &sql, &sent), Err(rejection(2)));
        assert_eq!(for_older_server(rejection(4), own, &sent), Err(rejection(4)));

        for (text, is_sent) in [("PTSD", true), ("-PT2H", false), ("02:00:00", false)] {
            let sent = [text, "", "a", "b"].map(|text| Value::String(text.into()));
            assert_eq!(for_older_server(rejection(4), &sql, &sent).is_ok(), is_sent, "{text}");
        }
    }
}
