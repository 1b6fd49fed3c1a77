//! Sends the labels of parameters, such as the names of an enum's value.
//!
//! They follow the statement's values, and a comment says whose they are.

use kimberlite_client::bind_params;
use kimberlite_value::{duration_notations, parse_duration, time_of_day_notations};
use kimberlite_wire::{Error, Value, limit};

use crate::generated::{KMB_PARAM_DURATION, KMB_PARAM_NANOSECONDS, KMB_PARAM_TIME_OF_DAY};
use crate::numbers::KmbParamType;

/// Its start ends a comment of either kind that the statement has left open.
const COMMENT: &str = "\n/**/; -- param_labels:";

/// A value of the caller's, and its labels.
pub(super) struct Labeled {
    value: Value,
    pub(super) labels: Vec<Value>,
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
        let labels = notations.into_iter().map(Value::String).collect();
        Ok(Labeled { value, labels })
    }
}

/// A statement and its values, as they are sent.
pub(super) struct Bound {
    pub(super) sql: String,
    pub(super) params: Vec<Value>,
}

impl Bound {
    pub(super) fn new(sql: &str, names: &[String], given: Vec<Labeled>) -> Result<Bound, Error> {
        let mut sql = sql.to_string();
        if given.iter().all(|it| it.labels.is_empty()) {
            let params = bind_params(&sql, names, given.into_iter().map(|it| it.value).collect())?;
            return Ok(Bound { sql, params });
        }
        let indexes = (0..).take(given.len()).map(Value::Int64).collect();
        let (mut params, mut all_labels) = (Vec::new(), Vec::new());
        let order = bind_params(&sql, names, indexes)?;
        sql.push_str(COMMENT);
        for index in order {
            let Value::Int64(index) = index else { unreachable!("binding only reorders values") };
            let Labeled { value, labels } = &given[index as usize];
            params.push(value.clone());
            if !labels.is_empty() {
                sql.push_str(&format!(" {}={}", params.len(), labels.len()));
                all_labels.extend_from_slice(labels);
            }
        }
        params.append(&mut all_labels);
        match params.len() as u64 {
            ..=limit::QUERY_PARAMS => Ok(Bound { sql, params }),
            count => {
                Err(Error::limit("the number of params and labels", count, limit::QUERY_PARAMS))
            }
        }
    }
}
