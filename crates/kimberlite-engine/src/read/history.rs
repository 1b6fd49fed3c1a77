//! The checks by which a subscriber notices that an older copy of the data directory has replaced
//! the database.
//!
//! The copy reuses positions and offsets, but at other commit times. Those are equal on all
//! members, and the index keeps them through erasure, expiry and compaction.

use std::ops::Range;

use kimberlite_wire::{
    CheckHistoryRequest, CheckHistoryResponse, Error, ErrorCode, Operation, Place, Response,
};

use super::read_path::ReadPath;
use super::removal_records::visit_removals;
use crate::caller::Caller;
use crate::response::{OperationResult, TaggedResponse};
use crate::state::{Stream, check_position};

/// JavaScript's largest safe integer. In a place, it and all larger numbers mean "after all".
const UNBOUNDED: u64 = (1 << 53) - 1;

/// OFFSET_OUT_OF_RANGE if a place in a tenant's events cannot come from the log up to `newest`.
pub(super) fn check_place(
    reads: &ReadPath,
    caller: &Caller,
    place: Place,
    newest: u64,
) -> Result<(), Error> {
    let Place { position, stream_id, offset } = place;
    check_position("the position to follow from", position, newest)?;
    // Programs also construct places before or after a whole position or stream.
    if ![position, stream_id, offset].iter().all(|number| (1..UNBOUNDED).contains(number)) {
        return Ok(());
    }
    let is_possible = match reads.stream(caller, stream_id) {
        _ if position > newest => reads.applied.may_lag,
        // The grant may have been withdrawn, which must look the same as a missing stream.
        Err(_) => caller.grants().is_some() || reads.applied.catalogue().is_deleted(stream_id),
        Ok(stream) => {
            match [position - 1, position].map(|p| stream.end_at(reads.loader.index(), p)) {
                [Ok(first), Ok(end)] if first < end => (first..=end).contains(&offset),
                // These places are before and after a removal notice.
                [Ok(_), Ok(end)] => {
                    [offset, offset + 1].contains(&end)
                        && has_removal(reads, &stream, position..position + 1)?
                }
                // The subscription reports a lost segment if it needs it.
                _ => true,
            }
        }
    };
    if is_possible {
        return Ok(());
    }
    let detail = format!(
        "offset {offset} of stream {stream_id} is not at position {position}, so the place is wrong \
         or the database was restored from an older backup or copy; subscribe from an earlier position"
    );
    Err(Error::new(ErrorCode::OffsetOutOfRange, detail).with_value(position))
}

/// Whether events of the stream were removed at any of these positions.
fn has_removal(reads: &ReadPath, stream: &Stream, positions: Range<u64>) -> Result<bool, Error> {
    let (identity, mut found) = (&stream.identity, false);
    let ledger = reads.applied.catalogue().ledger(identity.tenant_id).cloned();
    if let Some(ledger) = ledger.filter(|_| stream.has_removals()) {
        visit_removals(&reads.loader, &ledger, positions, None, |removal| {
            found = removal.ranges().first().is_some_and(|(id, _)| *id == identity.stream_id);
            !found
        })?;
    }
    Ok(found)
}

pub(crate) fn check_history(
    reads: &ReadPath,
    caller: &Caller,
    request: &CheckHistoryRequest,
) -> OperationResult {
    reads.check(caller, Operation::CheckHistory)?;
    let place = request.place;
    let is_in_stream = place.position == 0 && place.stream_id != 0;
    let stream = is_in_stream.then(|| reads.stream(caller, place.stream_id)).transpose()?;
    let timestamp_ns = time_before(reads, stream.as_deref(), place)?;
    if [0, timestamp_ns].contains(&request.timestamp_ns) {
        let after_last = match request.last_timestamp_ns {
            0 => Place::default(),
            last_ns => place_after_commit(reads, stream.as_deref(), last_ns)?,
        };
        let body = CheckHistoryResponse { timestamp_ns, after_last };
        return Ok(TaggedResponse::new(Response::CheckHistory(body)));
    }
    let (unit, value) =
        if is_in_stream { ("offset", place.offset) } else { ("position", place.position) };
    Err(changed_history(unit, value))
}

/// Fails unless the entry at a position has this commit time, or the time is 0. Committing a place
/// from a lost history would make a reader's next owner skip events.
pub(crate) fn check_seen(
    reads: &ReadPath,
    seen_position: u64,
    seen_timestamp_ns: u64,
) -> Result<(), Error> {
    if let Some(earlier_ns) = seen_timestamp_ns.checked_sub(1) {
        let position_at = |time| reads.applied.position_at(reads.loader.index(), time);
        match position_at(earlier_ns)
            .and_then(|before| Ok(before + 1..=position_at(seen_timestamp_ns)?))
        {
            Ok(positions) if !positions.contains(&seen_position) => {
                return Err(changed_history("position", seen_position.saturating_add(1)));
            }
            Err(error) if error.code != ErrorCode::Corruption => return Err(error),
            // A lost segment must not stop a reader that has passed it.
            _ => {}
        }
    }
    Ok(())
}

fn changed_history(unit: &str, value: u64) -> Error {
    let detail = format!(
        "the history before {unit} {value} is not the one that this subscription has seen, so the \
         database was restored from an older backup or copy; subscribe again from an earlier {unit}"
    );
    Error::new(ErrorCode::OffsetOutOfRange, detail).with_value(value)
}

/// The place after the stream's events, or else the log entries, with exactly this commit time.
fn place_after_commit(
    reads: &ReadPath,
    stream: Option<&Stream>,
    timestamp_ns: u64,
) -> Result<Place, Error> {
    let index = reads.loader.index();
    let position = reads.applied.position_at(index, timestamp_ns)?;
    let (place, scope, value) = match stream {
        Some(stream) => {
            let (stream_id, offset) = (stream.identity.stream_id, stream.end_at(index, position)?);
            (Place { position: 0, stream_id, offset }, "stream", offset)
        }
        None => (Place::before(position + 1), "database", position + 1),
    };
    if time_before(reads, stream, place)? == timestamp_ns {
        return Ok(place);
    }
    // The last event may have been a removal notice.
    if let Some(stream) = stream {
        let before = reads.applied.position_at(index, timestamp_ns - 1)?;
        if has_removal(reads, stream, before + 1..position + 1)? {
            return Ok(place);
        }
    }
    let detail = format!(
        "last_timestamp_ns is {timestamp_ns}, but the {scope} has no commit at that time, so the \
         value is wrong, the stream was recreated, or the database was restored from an older \
         backup or copy; rebuild what was derived from the lost events"
    );
    Err(Error::new(ErrorCode::OffsetOutOfRange, detail).with_value(value))
}

/// The commit time of the stream's event, or else of the log entry, that precedes a place; 0 if
/// there is none. A stream's creation precedes its first event.
pub(super) fn time_before(
    reads: &ReadPath,
    stream: Option<&Stream>,
    place: Place,
) -> Result<u64, Error> {
    let (index, mut timestamp_ns) = (reads.loader.index(), 0);
    // A place with a stream lies within its position's entry.
    let position = place.position.saturating_sub(u64::from(place.stream_id == 0));
    match stream {
        // After a rollback, another stream can have this id.
        Some(stream) if place.offset == 0 => timestamp_ns = stream.identity.created_ns,
        Some(stream) if (1..=stream.head().0).contains(&place.offset) => {
            stream.walk(index, &mut None, place.offset - 1, place.offset, |block| {
                timestamp_ns = block.timestamp_ns;
                false
            })?;
        }
        None if (1..=reads.applied.position()).contains(&position) => {
            timestamp_ns = reads.applied.timestamp_at(index, position)?;
        }
        _ => {}
    }
    Ok(timestamp_ns)
}
