//! Sends the labels of parameters, such as the names of an enum's value.
//!
//! They follow the statement's values, and a comment says whose they are. A server that ignores the
//! comment therefore rejects the number of values, instead of matching no names.

use kimberlite_client::bind_params;
use kimberlite_wire::{Error, ErrorCode, Value, limit};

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
    sql.push_str("\n; -- param_labels:");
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

/// Explains the error of a server that has counted labels as values.
pub(super) fn explain(error: Error, sql: &str, sent: &[Value]) -> Error {
    let has_labels = sql.lines().next_back().is_some_and(|it| it.starts_with("; -- param_labels:"));
    if !has_labels || !error.detail.starts_with(&format!("params holds {} values;", sent.len())) {
        return error;
    }
    let detail = "the server is too old to match an enum parameter by both number and name. \
        Upgrade it, or pass the number or the name that the events contain";
    Error::new(ErrorCode::VersionMismatch, detail)
}
