//! Queries and reads of the past: finds the position of the log that they see.
//!
//! Invariant: that position is never 0. Callers pass it on as an option, where 0 means "now".

use std::time::Duration;

use kimberlite_wire::constant::FIRST_POSITION;
use kimberlite_wire::{AtKind, Error, QueryRequest, Tags, tag};

use super::query_path::QueryPath;
use crate::clock::format_utc;
use crate::queue::{Deadline, WriteOperation};
use crate::read::AsOf;

/// How far a requested time may lie ahead of the database's clock: the clocks of two machines
/// differ a little, and a time that was truncated to milliseconds includes all of its last one.
/// Such a time is waited for, because the result for a time must never change: no later entry may
/// have it.
const MAX_CLOCK_LEAD: Duration = Duration::from_secs(10);

/// What the request asks for. INVALID_ARGUMENT for an unknown kind.
pub(super) fn requested(request: &QueryRequest) -> Result<AsOf, Error> {
    match AtKind::from_number(request.at_kind) {
        Some(AtKind::Now) => Ok(AsOf::Now),
        Some(AtKind::Position) => Ok(AsOf::Position(request.at)),
        Some(AtKind::Timestamp) => Ok(AsOf::Time(request.at)),
        None => {
            let kind = request.at_kind;
            Err(Error::invalid(format!("at_kind is {kind}; use 0, 1 or 2")))
        }
    }
}

/// The position that the query reads. It is applied when this returns.
pub(super) async fn resolve(
    queries: &QueryPath,
    as_of: AsOf,
    deadline: &mut Deadline,
) -> Result<u64, Error> {
    let applied = queries.reads.applied.position();
    match as_of {
        AsOf::Now => Ok(applied),
        AsOf::Position(position) if position <= applied => Ok(position.max(FIRST_POSITION)),
        AsOf::Position(position) => {
            let detail = format!(
                "the query asks for position {position}, but the newest one is {applied}; omit the \
                 position to query current data"
            );
            Err(Error::invalid(detail).with_value(applied))
        }
        AsOf::Time(timestamp_ns) => position_at(queries, timestamp_ns, deadline).await,
    }
}

/// Gives a read that has the field `as_of_time` the field `as_of`. The caller must be authorized,
/// because this may log the time.
pub(crate) async fn resolve_tags(
    queries: &QueryPath,
    tags: &mut Tags,
    deadline: &mut Deadline,
) -> Result<(), Error> {
    let Some(timestamp_ns) = tags.get(tag::AS_OF_TIME) else { return Ok(()) };
    if tags.get(tag::AS_OF).is_some() {
        return Err(Error::invalid("as_of has both a position and a time; pass only one of them"));
    }
    tags.set(tag::AS_OF, position_at(queries, timestamp_ns, deadline).await?);
    Ok(())
}

/// The last position whose timestamp is at most this one. If a later entry could still get such a
/// timestamp, the log passes the time first, so that the position stays the last.
async fn position_at(
    queries: &QueryPath,
    timestamp_ns: u64,
    deadline: &mut Deadline,
) -> Result<u64, Error> {
    let last_ns = queries.reads.applied.last_timestamp_ns();
    let now_ns = queries.clock.now_ns(last_ns);
    if timestamp_ns > now_ns {
        wait_for_clock(queries, timestamp_ns, now_ns, deadline).await?;
    }
    if last_ns <= timestamp_ns && !queries.is_read_only {
        let pass = WriteOperation::PassTime { timestamp_ns };
        let passed = queries.writes.run_on_commit_thread(pass, deadline.at());
        let passed = async { passed.await?.map(drop) };
        deadline.bound("passing the time of the query", passed).await?;
    }
    let position = queries.reads.applied.position_at(queries.reads.loader.index(), timestamp_ns)?;
    Ok(position.max(FIRST_POSITION))
}

/// Waits until the database's clock has reached a time that lies a little ahead.
async fn wait_for_clock(
    queries: &QueryPath,
    timestamp_ns: u64,
    now_ns: u64,
    deadline: &Deadline,
) -> Result<(), Error> {
    let lead = Duration::from_nanos(timestamp_ns - now_ns);
    if lead > deadline.remaining(MAX_CLOCK_LEAD) {
        let (at, now) = (format_utc(timestamp_ns), format_utc(now_ns));
        let detail = format!(
            "the call asks for {at}, but the database's clock is at {now}; omit the time to query \
             current data"
        );
        return Err(Error::invalid(detail).with_value(now_ns));
    }
    Deadline::after(Some(lead), &queries.writes.queue).passed().await;
    Ok(())
}
