//! Decides whether a history has lost events that its state would need.
//!
//! A summary replaces the events before it, so their expiry is no gap. Their erasure is one if the
//! summary existed by then, because it may contain what it derived from them.

use std::ops::ControlFlow;

use kimberlite_wire::Error;

use super::counter::Counted;
use super::scan::{History, Order};
use super::version::Expiry;
use crate::read::subject_history::{Expired, expired_before, has_erasure_mark, is_interrupted};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Gap {
    Erased,
    Expired,
}

/// The event at which a load starts.
#[derive(Clone, Copy)]
pub(super) struct Summary {
    pub(super) offset: u64,
    /// The number in its metadata.
    number: Option<u64>,
}

impl History<'_> {
    /// The newest event before `end` that has one of these types.
    pub(super) fn summary(&self, types: &[String], end: u64) -> Result<Option<Summary>, Error> {
        if types.is_empty() {
            return Ok(None);
        }
        self.scan(0..end, Order::NewestFirst { types }, |found| {
            let numbers = if self.is_whole_stream() { Vec::new() } else { self.numbers(found) };
            let number = numbers.last().and_then(|(_, number)| *number);
            Ok(ControlFlow::Break(Summary { offset: found.last_offset(), number }))
        })
    }

    /// The number of the subject's events before the start of a load, if that is known.
    pub(super) fn first_number(
        &self,
        summary: Option<Summary>,
        expiry: Expiry,
    ) -> Result<Option<u64>, Error> {
        match summary {
            _ if self.is_whole_stream() => Ok(None),
            None => Ok(Some(0)),
            Some(Summary { number: Some(number @ 1..), .. }) => Ok(Some(number)),
            Some(Summary { offset, .. }) => self.number_at(offset, expiry.term != 0),
        }
    }

    /// The gap of a whole stream's events before `end`.
    pub(super) fn stream_gap(
        &self,
        summary: Option<Summary>,
        end: u64,
    ) -> Result<Option<Gap>, Error> {
        let start = summary.map_or(0, |summary| summary.offset);
        if self.stream.first_expired(start..end).is_some() {
            return Ok(Some(Gap::Expired));
        }
        let earlier_erasure = |last| self.stream.removed()?.gaps.erasure_up_to(last, 0);
        let is_erased = match start.checked_sub(1).and_then(earlier_erasure) {
            Some(position) if self.end_at(position)? > start => true,
            _ => !self.stream.erased(start..end).is_empty(),
        };
        Ok(is_erased.then_some(Gap::Erased))
    }

    /// The gap of a subject. Call it after reading the events, because a read omits those that are
    /// erased meanwhile. `may_lack_mark` says that an erasure has not searched the first of them.
    pub(super) fn subject_gap(
        &self,
        summary: Option<Summary>,
        expiry: Expiry,
        may_lack_mark: bool,
    ) -> Result<Option<Gap>, Error> {
        let start = summary.map_or(0, |summary| summary.offset);
        if has_erasure_mark(self.reads, self.stream, self.subjects(), start)? {
            return Ok(Some(Gap::Erased));
        }
        if let Some(first) = summary.map(|summary| summary.offset).or(expiry.oldest)
            && is_interrupted(self.reads, self.stream, self.subjects(), first)?
        {
            return Ok(Some(Gap::Expired));
        }
        let expired = match (summary, expiry.oldest) {
            (None, Some(oldest)) => expired_before(self.reads, self.stream, oldest)?,
            _ => Expired::Nothing,
        };
        match expired {
            Expired::Some => return Ok(Some(Gap::Expired)),
            Expired::Nothing if !may_lack_mark => return Ok(None),
            Expired::Nothing | Expired::Unknown => {}
        }
        Ok(match self.count_from(start, self.first_number(summary, expiry)?)? {
            Counted::Unnumbered | Counted::MissingBefore(_) if expired == Expired::Unknown => {
                Some(Gap::Expired)
            }
            Counted::MissingBefore(offset) if self.stream.has_removed(0..offset) => {
                Some(Gap::Erased)
            }
            Counted::Erased => Some(Gap::Erased),
            Counted::Unnumbered | Counted::MissingBefore(_) | Counted::Complete => None,
        })
    }
}
