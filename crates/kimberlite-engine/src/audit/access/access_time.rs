//! The time of an access whose record kept the log's time, because the clock was unproven.

use kimberlite_sql::execution::tables::block_reader::BlockReader;
use kimberlite_wire::Error;

use crate::clock::TOLERANCE_NS;

/// The record's clock, unless a later record shows that the clock was ahead.
pub(super) fn access_ns(
    trail: &mut BlockReader,
    timestamp_ns: u64,
    clock_ns: u64,
) -> Result<u64, Error> {
    if clock_ns <= timestamp_ns {
        return Ok(timestamp_ns);
    }
    let later = trail.table().first_id_at_or_after(timestamp_ns.saturating_add(TOLERANCE_NS))?;
    if later >= trail.table().count() {
        return Ok(clock_ns);
    }
    Ok(clock_ns.min(trail.timestamp_ns(later)?))
}

/// The first record that can describe an access as late as the timestamp of the record `id`.
pub(super) fn first_candidate(trail: &mut BlockReader, id: u64) -> Result<u64, Error> {
    if id <= trail.table().first_id() {
        return Ok(id);
    }
    let last_ns = trail.timestamp_ns(id - 1)?;
    trail.table().first_id_at_or_after(last_ns.saturating_sub(TOLERANCE_NS))
}
