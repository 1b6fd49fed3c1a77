//! Numbers a subject's events in their metadata.
//!
//! The aggregates of release 0.1.1 detect removed events by these numbers. This release reads them
//! only for removals that have set no marks, and in [imported streams](super::imported).

use std::ops::ControlFlow;

use kimberlite_wire::block::content_hash;
use kimberlite_wire::{Attribute, Error};

use super::metadata::{CHECK_FIELD, CommandMembers, SEQUENCE_FIELD};
use super::scan::{History, Matches, Order};

/// The check includes this much data, so that a copy of it cannot confirm a guessed subject.
const CHECKED_BYTES: usize = 256;
/// How many events before a summary are searched for a number. A load must not read the history
/// that its summary replaces.
const MAX_EVENTS_BEFORE_SUMMARY: u64 = 64;

/// Ties a number to its stream, subject and data, because programs copy metadata. The result fits a
/// CloudEvents integer.
fn check_value(stream: &str, subject: &str, data: &[u8]) -> u32 {
    let stream = stream.to_ascii_lowercase();
    let parts = [stream.as_bytes(), subject.as_bytes(), &data[..data.len().min(CHECKED_BYTES)]];
    u32::from_be_bytes(content_hash(&parts.join(&0)).as_chunks().0[0]) >> 1
}

/// The members of the metadata of an event that has `number` earlier ones.
pub(super) fn members(stream: &str, subject: &str, data: &[u8], number: u64) -> Vec<String> {
    let mut members = vec![format!("\"{SEQUENCE_FIELD}\":{number}")];
    // A copy of 0 cannot suggest a gap.
    if number > 0 {
        members.push(format!("\"{CHECK_FIELD}\":{}", check_value(stream, subject, data)));
    }
    members
}

/// The number of an event at this offset that has no numbered one nearby. Too low a number suggests
/// no gap, and too high a number hides none, so the estimate depends on whether there is one.
pub(super) fn estimate_at(offset: u64, has_expired: bool) -> u64 {
    if has_expired { offset } else { MAX_EVENTS_BEFORE_SUMMARY }
}

/// What the numbers of a subject's events say about removed ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Counted {
    Unnumbered,
    Complete,
    /// Events are missing before the first numbered one, which is at this offset.
    MissingBefore(u64),
    Erased,
}

impl History<'_> {
    /// The offset of each event, and its number if it has one of its own.
    pub(super) fn numbers(&self, found: &Matches<'_>) -> Vec<(u64, Option<u64>)> {
        let identity = &self.stream.identity;
        let number = |(index, metadata): (u32, &[u8])| {
            let members = CommandMembers::of(metadata);
            let data = found.view.event(index as usize).unwrap_or_default();
            // Release 0.1.1 used the stream's id if the caller had no name.
            let is_own = |check: u32| {
                check == check_value(&identity.name, self.subject, data)
                    || check == check_value(&identity.stream_id.to_string(), self.subject, data)
            };
            let number =
                members.subjectsequence.filter(|_| members.subjectcheck.is_none_or(is_own));
            (found.offset(index), number)
        };
        found.values(Attribute::Metadata).map(number).collect()
    }

    /// The number of events before one that has no number itself, if that is known nearby.
    /// `has_expired` keeps the numbers above the count of the remaining events.
    pub(super) fn number_at(&self, offset: u64, has_expired: bool) -> Result<Option<u64>, Error> {
        let mut distance = 0;
        let order = Order::NewestFirst { types: &[] };
        let found = self.scan(0..offset, order, |found| {
            for (_, number) in self.numbers(found).into_iter().rev() {
                distance += 1;
                // A 0 has no check, so it may be a copy.
                let number = number.filter(|number| *number > 0);
                if number.is_some() || distance > MAX_EVENTS_BEFORE_SUMMARY {
                    return Ok(ControlFlow::Break(number.map(|it| it.saturating_add(distance))));
                }
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(found.unwrap_or(Some(distance + u64::from(has_expired))))
    }

    /// Compares the numbers of all events from an offset on. The first should have `first_number`.
    pub(super) fn count_from(
        &self,
        start: u64,
        first_number: Option<u64>,
    ) -> Result<Counted, Error> {
        let mut expected = first_number;
        let mut previous = None;
        let gap = self.scan(start..self.stream.head().0, Order::OldestFirst, |found| {
            for (offset, number) in self.numbers(found) {
                let Some(number) = number.filter(|it| *it > 0 || expected == Some(0)) else {
                    expected = expected.map(|it| it.saturating_add(1));
                    continue;
                };
                // Numbers also jump where release 0.1.1 restarted them at a plain summary, so a
                // jump counts only across an erased offset.
                if expected.is_some_and(|expected| number > expected) {
                    match previous {
                        None if start == 0 => {
                            return Ok(ControlFlow::Break(Counted::MissingBefore(offset)));
                        }
                        _ if self.stream.erased(previous.unwrap_or(start)..offset).is_empty() => {}
                        _ => return Ok(ControlFlow::Break(Counted::Erased)),
                    }
                }
                expected = Some(number.saturating_add(1));
                previous = Some(offset);
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(gap.unwrap_or(if previous.is_some() { Counted::Complete } else { Counted::Unnumbered }))
    }
}
