//! Events as the rows of a Parquet file.

use kimberlite::{Attributes, Event, ValueRef};
use kimberlite_value::ArrowType;

use crate::failure::{CliResult, Failure};
use crate::rows::{ColumnarFile, ParquetFile, Provenance};

/// The unit of an export's timestamps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum TimeUnit {
    /// Nanoseconds, as stored
    #[default]
    Ns,
    /// Microseconds, rounded down; Spark needs them
    Us,
}

pub(crate) fn create(unit: TimeUnit, provenance: &Provenance) -> CliResult<ParquetFile> {
    let time = if unit == TimeUnit::Ns { ArrowType::TimestampNs } else { ArrowType::Timestamp };
    let columns = [
        ("offset", ArrowType::Int64),
        ("timestamp", time),
        ("data", ArrowType::Binary),
        ("type", ArrowType::Utf8),
        ("subject", ArrowType::Utf8),
        ("event_id", ArrowType::Utf8),
        ("time", time),
        ("metadata", ArrowType::Utf8),
        // The JSON functions of DuckDB find nothing in a binary column.
        ("text", ArrowType::Utf8),
    ];
    ParquetFile::create(
        &columns.map(|(name, column_type)| (name.to_string(), column_type)),
        provenance,
    )
}

pub(crate) fn row<'a>(
    event: &Event<'a>,
    attributes: &Attributes<'a>,
    unit: TimeUnit,
) -> CliResult<[ValueRef<'a>; 9]> {
    let text = |value: Option<&'a str>| value.map_or(ValueRef::Null, ValueRef::String);
    let integer = |name: &str, value: u64| {
        let too_large = |_| Failure::failed(format!("the {name} {value} is too large for Parquet"));
        i64::try_from(value).map_err(too_large)
    };
    let time =
        |ns: i64| ValueRef::Int64(if unit == TimeUnit::Ns { ns } else { ns.div_euclid(1_000) });
    Ok([
        ValueRef::Int64(integer("offset", event.offset)?),
        time(integer("timestamp", event.timestamp_ns)?),
        ValueRef::Bytes(event.data),
        text(attributes.event_type),
        text(attributes.subject),
        text(attributes.event_id),
        attributes.time_ns.map_or(ValueRef::Null, time),
        text(attributes.metadata),
        // An erased event is empty, which would be malformed JSON.
        text(std::str::from_utf8(event.data).ok().filter(|data| !data.is_empty())),
    ])
}
