//! Sends the labels of parameters, such as the names of an enum's value.
//!
//! They follow the statement's values, and a comment says whose they are.

use kimberlite_wire::{Error, Value, limit};

use super::params::bind_params;

/// Its start ends a comment of either kind that the statement has left open.
const COMMENT: &str = "\n/**/; -- param_labels:";

/// A value of the caller's, and the strings that stand for it.
#[doc(hidden)]
#[derive(Debug)]
pub struct LabeledParam {
    pub value: Value,
    pub labels: Vec<Value>,
}

/// A statement and its values, as they are sent.
#[doc(hidden)]
#[derive(Debug)]
pub struct BoundStatement {
    pub sql: String,
    pub params: Vec<Value>,
}

/// Like [`bind_params`], for values with labels.
#[doc(hidden)]
pub fn bind_labeled(
    sql: &str,
    names: &[String],
    given: Vec<LabeledParam>,
) -> Result<BoundStatement, Error> {
    let mut sql = sql.to_string();
    if given.iter().all(|it| it.labels.is_empty()) {
        let params = bind_params(&sql, names, given.into_iter().map(|it| it.value).collect())?;
        return Ok(BoundStatement { sql, params });
    }
    let indexes = (0..).take(given.len()).map(Value::Int64).collect();
    let order = bind_params(&sql, names, indexes)?;
    let mut params = Vec::new();
    let mut all_labels = Vec::new();
    sql.push_str(COMMENT);
    for index in order {
        let Value::Int64(index) = index else { unreachable!("binding only reorders values") };
        let LabeledParam { value, labels } = &given[index as usize];
        params.push(value.clone());
        if !labels.is_empty() {
            sql.push_str(&format!(" {}={}", params.len(), labels.len()));
            all_labels.extend_from_slice(labels);
        }
    }
    params.append(&mut all_labels);
    match params.len() as u64 {
        ..=limit::QUERY_PARAMS => Ok(BoundStatement { sql, params }),
        count => Err(Error::limit("the number of params and labels", count, limit::QUERY_PARAMS)),
    }
}
