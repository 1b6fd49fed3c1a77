//! Gives a duration or a time of day its notations as labels.

use kimberlite_client::LabeledParam;
use kimberlite_value::{duration_notations, parse_duration, time_of_day_notations};
use kimberlite_wire::{Error, Value};

use crate::generated::{KMB_PARAM_DURATION, KMB_PARAM_NANOSECONDS, KMB_PARAM_TIME_OF_DAY};
use crate::numbers::KmbParamType;

pub(super) fn labeled(
    index: usize,
    kind: KmbParamType,
    value: Value,
) -> Result<LabeledParam, Error> {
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
    Ok(LabeledParam { value, labels })
}
