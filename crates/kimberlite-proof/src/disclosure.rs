//! What a proof's block discloses in addition to the proven event.

use std::collections::HashSet;

use kimberlite_wire::block::BlockView;
use kimberlite_wire::{Attribute, Error, ErrorReason};

/// Rejects a proof of the event at `offset` if the block has readable events with another subject
/// or none. The error names no subject.
pub fn check_disclosure(block: &BlockView<'_>, offset: u64) -> Result<(), Error> {
    let (other_events, other_subjects) = count_others(block, offset);
    if other_subjects == 0 {
        return Ok(());
    }
    let noun = if other_events == 1 { "event" } else { "events" };
    let detail = format!(
        "the proof of offset {offset} was not issued: it would disclose {other_events} other \
         {noun} of its block, including at least one with another subject or none. To accept \
         that, set allow_other_subjects (`kimberlite prove --allow-other-subjects`)"
    );
    Err(Error::invalid(detail).with_reason(ErrorReason::OtherSubjects).with_value(other_events))
}

/// Counts the readable events other than the one at `offset`, and their other subjects.
pub(crate) fn count_others(block: &BlockView<'_>, offset: u64) -> (u64, u64) {
    let index = offset.checked_sub(block.header.first_offset).and_then(|it| it.try_into().ok());
    let subject = index.and_then(|index| block.attributes().column(Attribute::Subject)?.nth(index));
    let erased = block.erased();
    let mut erased = erased.iter().flat_map(|erased| erased.offsets()).peekable();
    let mut column = block.attributes().column(Attribute::Subject);
    let (mut events, mut anonymous, mut subjects) = (0, 0, HashSet::new());
    for at in block.header.first_offset..block.end_offset() {
        let other = column.as_mut().and_then(Iterator::next).unwrap_or_default();
        if erased.next_if_eq(&at).is_some() || at == offset {
            continue;
        }
        events += 1;
        if other.is_empty() {
            // An event without a subject can be about anyone.
            anonymous += 1;
        } else if Some(other) != subject {
            subjects.insert(other);
        }
    }
    (events, anonymous + subjects.len() as u64)
}
