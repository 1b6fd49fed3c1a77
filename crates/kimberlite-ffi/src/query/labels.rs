//! Sends the labels of parameters, such as the names of an enum's value.
//!
//! They follow the statement's values, and a comment says whose they are. A server that ignores the
//! comment therefore rejects the number of values.

use kimberlite_client::{At, CallOptions, Client, bind_params};
use kimberlite_value::{duration_notations, parse_duration, time_of_day_notations};
use kimberlite_wire::{Error, ErrorCode, Value, limit};

use crate::generated::{KMB_PARAM_DURATION, KMB_PARAM_NANOSECONDS, KMB_PARAM_TIME_OF_DAY};
use crate::numbers::KmbParamType;

/// Its start ends a comment of either kind that the statement has left open.
const COMMENT: &str = "\n/**/; -- param_labels:";

/// A value of the caller's, and its labels.
pub(super) struct Labeled {
    value: Value,
    pub(super) labels: Vec<Value>,
    /// Whether the value is only one of several notations, and so must not be sent alone.
    needs_labels: bool,
}

impl Labeled {
    /// Gives a duration or a time of day its notations as labels.
    pub(super) fn new(index: usize, kind: KmbParamType, value: Value) -> Result<Labeled, Error> {
        let invalid = |what| Error::invalid(format!("params[{index}] is not {what}"));
        let notations = match (kind, &value) {
            (KMB_PARAM_NANOSECONDS, Value::Int64(nanos)) => duration_notations((*nanos).into()),
            (KMB_PARAM_DURATION, Value::String(text)) => duration_notations(
                parse_duration(text).ok_or_else(|| invalid("a duration such as P1DT2H30M"))?,
            ),
            (KMB_PARAM_TIME_OF_DAY, Value::String(text)) => {
                time_of_day_notations(text).ok_or_else(|| invalid("a time such as 08:30:00"))?
            }
            _ => Vec::new(),
        };
        let needs_labels = matches!(kind, KMB_PARAM_DURATION | KMB_PARAM_TIME_OF_DAY);
        let labels = notations.into_iter().map(Value::String).collect();
        Ok(Labeled { value, labels, needs_labels })
    }
}

/// A statement and its values, as they are sent.
pub(super) struct Bound {
    pub(super) sql: String,
    pub(super) params: Vec<Value>,
    /// The lengths of both without the labels.
    own_lengths: (usize, usize),
    needs_labels: bool,
}

impl Bound {
    pub(super) fn new(sql: &str, names: &[String], given: Vec<Labeled>) -> Result<Bound, Error> {
        let (own_length, mut sql) = (sql.len(), sql.to_string());
        let needs_labels = given.iter().any(|it| it.needs_labels);
        if given.iter().all(|it| it.labels.is_empty()) {
            let params = bind_params(&sql, names, given.into_iter().map(|it| it.value).collect())?;
            return Ok(Bound {
                own_lengths: (own_length, params.len()),
                sql,
                params,
                needs_labels,
            });
        }
        let indexes = (0..).take(given.len()).map(Value::Int64).collect();
        let (mut params, mut all_labels) = (Vec::new(), Vec::new());
        let order = bind_params(&sql, names, indexes)?;
        sql.push_str(COMMENT);
        for index in order {
            let Value::Int64(index) = index else { unreachable!("binding only reorders values") };
            let Labeled { value, labels, .. } = &given[index as usize];
            params.push(value.clone());
            if !labels.is_empty() {
                sql.push_str(&format!(" {}={}", params.len(), labels.len()));
                all_labels.extend_from_slice(labels);
            }
        }
        let own_lengths = (own_length, params.len());
        params.append(&mut all_labels);
        match params.len() as u64 {
            ..=limit::QUERY_PARAMS => Ok(Bound { sql, params, own_lengths, needs_labels }),
            count => {
                Err(Error::limit("the number of params and labels", count, limit::QUERY_PARAMS))
            }
        }
    }

    /// Returns the statement without its labels if it failed on a server that predates them.
    /// Programs that compare an enum with stored numbers then keep working.
    pub(super) async fn for_older_server(
        &self,
        error: Error,
        client: &Client,
        options: &CallOptions,
    ) -> Result<(&str, &[Value]), Error> {
        let is_rejection = |error: &Error| error.code == ErrorCode::InvalidArgument;
        if self.own_lengths.1 == self.params.len() || !is_rejection(&error) {
            return Err(error);
        }
        // Both kinds of server have the same protocol version, but only older ones reject this.
        let (probe, values) = (format!("SELECT ?{COMMENT} 1=1"), [Value::Null, Value::Null]);
        match Box::pin(client.query(&probe, &values, At::Now, options)).await {
            Ok(_) => Err(error),
            Err(other) if is_rejection(&other) => self.without_labels(),
            Err(other) => Err(other),
        }
    }

    fn without_labels(&self) -> Result<(&str, &[Value]), Error> {
        if self.needs_labels {
            let detail = "the server is too old to compare a duration or a time of day in all its \
                          notations; upgrade it, or pass the stored string";
            return Err(Error::new(ErrorCode::VersionMismatch, detail));
        }
        let (sql_length, count) = self.own_lengths;
        tracing::warn!(
            "the server is too old to match a parameter such as an enum in all its stored forms, \
             so the query matches only the parameter's own value; upgrade the server"
        );
        Ok((&self.sql[..sql_length], &self.params[..count]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An older server gets a number alone, but never one of several notations.
    #[test]
    fn only_numbers_are_sent_without_their_notations() {
        let bound = |kind, value| {
            let given = vec![Labeled::new(0, kind, value).unwrap()];
            Bound::new("SELECT ?", &[], given).unwrap()
        };
        let number = bound(KMB_PARAM_NANOSECONDS, Value::Int64(2));
        assert_eq!(number.without_labels(), Ok(("SELECT ?", &[Value::Int64(2)][..])));
        for (kind, text) in [(KMB_PARAM_DURATION, "-PT2H"), (KMB_PARAM_TIME_OF_DAY, "02:00:00")] {
            let error = bound(kind, Value::String(text.into())).without_labels().unwrap_err();
            assert_eq!(error.code, ErrorCode::VersionMismatch);
        }
    }
}
