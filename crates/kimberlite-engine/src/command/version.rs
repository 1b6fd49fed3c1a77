//! Computes the version of a history.
//!
//! A version is the sum of the offset after the last event, that event's commit time in
//! microseconds, and a term for each kind of removal. Offsets repeat after a restore, but not with
//! the same time. The terms are 0 until the history loses an event.

use kimberlite_wire::{Error, HistoryVersion};

use super::scan::History;
use crate::read::subject_history::{expiry_stamp_of, oldest_event};

/// JavaScript represents the integers up to this one exactly.
const MAX_VERSION: u64 = (1 << 53) - 1;

/// The version of a history whose last event has this offset and commit time.
pub(super) fn version(last_offset: u64, timestamp_ns: u64, removal_terms: u64) -> u64 {
    let sum = last_offset.wrapping_add(1 + timestamp_ns / 1_000).wrapping_add(removal_terms);
    (sum & MAX_VERSION).max(1)
}

/// The sum of the removal terms in a version.
pub(super) fn removal_terms(known: &HistoryVersion) -> u64 {
    known.version.wrapping_sub(version(known.last_offset, known.last_timestamp_ns, 0)) & MAX_VERSION
}

/// The term for a subject's erasures, or for all removals of a whole stream.
pub(super) fn erasure_term(stamp: u64) -> u64 {
    scatter(stamp, 0x9e37_79b9_7f4a_7c15)
}

/// Spreads consecutive stamps apart, so that their terms cannot cancel an offset or each other.
fn scatter(stamp: u64, odd_factor: u64) -> u64 {
    stamp.wrapping_mul(odd_factor) >> 11
}

/// What a subject has lost to expiry.
#[derive(Clone, Copy, Default)]
pub(super) struct Expiry {
    pub(super) term: u64,
    /// The subject's oldest event, if it was looked up.
    pub(super) oldest: Option<u64>,
}

impl History<'_> {
    /// Changes with each erasure that affects the history, if its last event is at this offset.
    pub(super) fn erasure_stamp(&self, last_offset: u64) -> u64 {
        match self.is_whole_stream() {
            true => self.stream.removal_stamp(),
            false => self.stream.erasure_stamp(last_offset),
        }
    }

    /// `oldest` is the subject's oldest event, if the caller has seen it.
    pub(super) fn expiry(&self, oldest: Option<u64>) -> Result<Expiry, Error> {
        if self.is_whole_stream() || !self.stream.has_expiries() {
            return Ok(Expiry { term: 0, oldest });
        }
        let oldest = match oldest {
            None => oldest_event(self.reads, self.stream, self.subject.as_bytes())?,
            seen => seen,
        };
        let Some(offset) = oldest else { return Ok(Expiry::default()) };
        let stamp = expiry_stamp_of(self.reads, self.stream, offset)?;
        Ok(Expiry { term: scatter(stamp, 0xd6e8_feb8_6659_fd93), oldest })
    }

    /// The version that the history has now, if its last event has this offset and commit time.
    pub(super) fn version(&self, last_offset: u64, timestamp_ns: u64, expiry: Expiry) -> u64 {
        let terms = erasure_term(self.erasure_stamp(last_offset)).wrapping_add(expiry.term);
        version(last_offset, timestamp_ns, terms)
    }
}
