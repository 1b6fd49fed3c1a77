//! Compares the state on which a command has decided with its history, as far as that needs the log
//! or the index. The committer checks the rest, in memory.

use std::ops::ControlFlow;

use kimberlite_wire::{CommandPart, Error, HistoryVersion};

use super::scan::{History, Order};
use super::version::{Expiry, erasure_term, removal_terms};
use crate::queue::VersionGuard;
use crate::state::Stream;

/// An offset at which no event exists yet.
const FUTURE_OFFSET: u64 = u64::MAX - 1;
/// If an outdated request was committed before, these terms make its new version invalid too.
const INVALID_TERMS: u64 = 1;

pub(super) struct CheckedVersion {
    pub(super) guard: VersionGuard,
    /// The offset from which the subject's newest event remains to be searched.
    pub(super) since_offset: u64,
    /// The removal terms of the version after the commit.
    pub(super) next_terms: u64,
}

/// The offset up to which the command's own load has searched this stream, if it has.
pub(super) fn searched_end(part: &CommandPart, stream: &Stream) -> Option<u64> {
    let is_loaded = !part.is_append_only && !part.is_snapshot;
    // A later stream may have replaced the one that was loaded.
    (is_loaded && stream.identity.created_at <= part.known.position)
        .then_some(part.known.resume_offset)
}

/// Compares a part's version with that of its history, except for newer events, which the committer
/// finds.
pub(super) fn check_version(
    history: History<'_>,
    part: &CommandPart,
    index: usize,
) -> Result<CheckedVersion, Error> {
    let stream = history.stream;
    let known = &part.known;
    // These come first, so that the committer notices any removal during the lookups.
    let first_offset = stream.first_offset();
    let ranges_expired_at = stream.ranges_expired_at();
    let erasure_stamp = history.erasure_stamp(known.last_offset);
    let mut guard = VersionGuard {
        part: index,
        stream_id: stream.identity.stream_id,
        condition: None,
        last: known.last(),
        must_find_last: false,
        erasure_stamp,
        retained_from: first_offset,
        ranges_expired_at,
        is_outdated: true,
    };
    let is_usable = (known.is_whole || part.skips_removed) && is_possible(history, known);
    let located = if is_usable { locate(history, part)? } else { None };
    let Some(since_offset) = located else {
        return Ok(CheckedVersion {
            guard,
            since_offset: stream.head().0,
            next_terms: INVALID_TERMS,
        });
    };
    guard.must_find_last = since_offset <= known.last().unwrap_or(0);
    let next_erasure_term = erasure_term(history.erasure_stamp(FUTURE_OFFSET));
    let Some(last) = known.last() else {
        guard.is_outdated = known.version != 0;
        let was_empty = history.is_whole_stream() && known.resume_offset == 0;
        let next_terms = if was_empty { 0 } else { next_erasure_term };
        return Ok(CheckedVersion { guard, since_offset, next_terms });
    };
    // The command's own load needs no second lookup. Its member may also have other stamps for
    // removals from before an upgrade, and the command would then conflict forever.
    let is_just_computed =
        !part.is_snapshot && (1..=known.position).contains(&stream.removal_stamp());
    let expiry = if is_just_computed {
        Expiry {
            term: removal_terms(known).wrapping_sub(erasure_term(erasure_stamp)),
            oldest: None,
        }
    } else {
        history.expiry(None)?
    };
    guard.retained_from = expiry.oldest.unwrap_or(first_offset);
    guard.is_outdated = history.version(last, known.last_timestamp_ns, expiry) != known.version;
    let terms = next_erasure_term.wrapping_add(expiry.term);
    let next_terms = if guard.is_outdated { INVALID_TERMS } else { terms };
    Ok(CheckedVersion { guard, since_offset, next_terms })
}

/// Whether the stream has the state's offsets.
fn is_possible(history: History<'_>, known: &HistoryVersion) -> bool {
    let stream = history.stream;
    let next_offset = stream.head().0;
    let is_missing = |last: u64| last >= next_offset || stream.has_removed(last..last + 1);
    if known.resume_offset > next_offset || known.last().is_some_and(is_missing) {
        return false;
    }
    // The committer compares a whole stream's end with the offset that the state has reached.
    let later = known.last().map_or(stream.first_offset(), |last| last + 1)..known.resume_offset;
    !history.is_whole_stream() || later.is_empty() || stream.readable(later).is_empty()
}

/// Returns the offset from which the search for the subject's newest event must continue. `None` if
/// the state's last event is not in the stream, as after a restore.
fn locate(history: History<'_>, part: &CommandPart) -> Result<Option<u64>, Error> {
    let known = &part.known;
    let loaded_end = searched_end(part, history.stream);
    let Some(last) = known.last() else { return Ok(Some(loaded_end.unwrap_or(0))) };
    // For an old snapshot, one search of the index's copies finds both its event and any newer one.
    let indexed = last..history.stream.recent_start();
    if loaded_end.is_none() && !history.is_whole_stream() && !indexed.is_empty() {
        let newest = history.scan(indexed.clone(), Order::NewestFirst { types: &[] }, |found| {
            Ok(ControlFlow::Break((found.last_offset(), found.block.timestamp_ns)))
        })?;
        if newest == Some((last, known.last_timestamp_ns)) {
            return Ok(Some(indexed.end));
        }
    }
    // A snapshot's search starts at its last event, which may have another subject by now.
    let is_same = history.commit_time(last)? == Some(known.last_timestamp_ns);
    Ok(is_same.then(|| loaded_end.unwrap_or(last)))
}
