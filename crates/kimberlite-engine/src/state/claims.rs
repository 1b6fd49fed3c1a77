//! What events say about the values of a unique field, as the committer compares them.
//!
//! Values and subjects are hashed with the process's random key, and never stored.

use std::collections::HashMap;

use kimberlite_sql::execution::field_keys::{FieldPath, FieldValue};
use kimberlite_wire::block::BlockView;
use kimberlite_wire::stored_block::StoredBlock;
use kimberlite_wire::{Attribute, Error, ErrorCode, ErrorReason, EventBatch};

use super::field_index::FieldIndex;
use super::value_window::{ValueHash, column_values};

/// The most offsets that an error lists.
const LISTED_OFFSETS: usize = 32;

/// An event that has the field. It replaces the value that its subject had before.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Claim {
    /// Before the event is accepted, this is its index in its append.
    pub(crate) offset: u64,
    pub(crate) subject: ValueHash,
    pub(crate) value: ClaimedValue,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum ClaimedValue {
    Null,
    /// The value, and its key in the log's index.
    Value(ValueHash, u64),
    /// Only an event from before the index can be stored with this.
    Invalid(ClaimDefect),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClaimDefect {
    NoSubject,
    Compound,
    Unreadable,
}

impl ClaimDefect {
    /// Completes a sentence about the event.
    pub(crate) fn describe(self) -> &'static str {
        match self {
            ClaimDefect::NoSubject => "has the field but no subject",
            ClaimDefect::Compound => "has an array or object in the field",
            ClaimDefect::Unreadable => "is malformed JSON, or nested too deeply",
        }
    }
}

/// The errors of an index that cannot be made unique.
impl FieldIndex {
    pub(crate) fn invalid_event(&self, offset: u64, defect: ClaimDefect) -> Error {
        let remedy = match defect {
            ClaimDefect::NoSubject => "erase it",
            _ => "append a valid value or null for its subject",
        };
        Error::invalid(format!(
            "the index on {} of {:?} cannot be unique: the event at offset {offset} {}; {remedy}",
            self.path,
            self.streams,
            defect.describe()
        ))
    }

    /// `offsets` are those of the subjects' newest claims, in ascending order.
    pub(crate) fn doubtful_values(&self, offsets: &[u64]) -> Error {
        let listed = Vec::from_iter(offsets.iter().take(LISTED_OFFSETS).map(u64::to_string));
        let mut listed = listed.join(", ");
        if let Some(last) = offsets.last().filter(|_| offsets.len() > LISTED_OFFSETS) {
            listed += &format!(", and {} more up to {last}", offsets.len() - LISTED_OFFSETS);
        }
        Error::invalid(format!(
            "the index on {} of {:?} cannot be unique, because erased or expired events may have \
             replaced some values. Append the current value or null for the subjects of the events \
             at these offsets: {listed}",
            self.path, self.streams
        ))
    }

    /// The error has a query instead of an example, because a query is audited.
    pub(crate) fn duplicate_values(&self) -> Error {
        let path = self.path.replace('\'', "''");
        let table = self.streams.replace('"', "\"\"");
        let detail = format!(
            "the index on {} of {:?} cannot be unique, because subjects share a value. Append \
             another value or null for all but one of them. This query finds them: SELECT value, \
             group_concat(subject) AS subjects FROM (SELECT subject, data ->> '{path}' AS value, \
             row_number() OVER (PARTITION BY subject ORDER BY id DESC) AS age FROM \"{table}\" \
             WHERE data -> '{path}' IS NOT NULL) WHERE age = 1 AND value IS NOT NULL GROUP BY \
             value HAVING count(*) > 1",
            self.path, self.streams
        );
        Error::invalid(detail).with_reason(ErrorReason::DuplicateValues)
    }
}

impl Claim {
    /// `None` if the event neither takes nor frees a value.
    pub(crate) fn of(path: &FieldPath, offset: u64, subject: &[u8], data: &[u8]) -> Option<Claim> {
        let value = match path.value(data) {
            FieldValue::Absent => return None,
            FieldValue::Null if subject.is_empty() => return None,
            FieldValue::Null => ClaimedValue::Null,
            FieldValue::Unreadable => ClaimedValue::Invalid(ClaimDefect::Unreadable),
            _ if subject.is_empty() => ClaimedValue::Invalid(ClaimDefect::NoSubject),
            FieldValue::Compound => ClaimedValue::Invalid(ClaimDefect::Compound),
            FieldValue::Scalar { exact, key } => ClaimedValue::Value(ValueHash::of(&exact), key),
        };
        Some(Claim { offset, subject: ValueHash::of(subject), value })
    }

    /// The claims among the events of one append.
    pub(crate) fn of_append<'a>(
        path: &FieldPath,
        batches: impl Iterator<Item = &'a EventBatch>,
    ) -> Result<Vec<Claim>, Error> {
        let mut claims = Vec::new();
        let mut index = 0;
        for batch in batches {
            let subjects = column_values(batch.attributes(), Attribute::Subject, batch.count())?;
            for (data, subject) in batch.iter().zip(subjects) {
                claims.extend(Claim::of(path, index, subject, data));
                index += 1;
            }
        }
        Ok(claims)
    }

    /// The value that it takes, if any.
    pub(crate) fn hash(&self) -> Option<ValueHash> {
        match self.value {
            ClaimedValue::Value(hash, _) => Some(hash),
            ClaimedValue::Null | ClaimedValue::Invalid(_) => None,
        }
    }

    pub(crate) fn owner(&self) -> Owner {
        Owner { offset: self.offset, subject: self.subject }
    }
}

/// The event with which a subject has taken a value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Owner {
    pub(crate) offset: u64,
    pub(crate) subject: ValueHash,
}

/// The owners of values at some offset of a stream.
pub(crate) type Owners = HashMap<ValueHash, Owner>;

/// The newest claims among consecutive events. Its owners are right only if each claim has passed
/// the index's check.
#[derive(Debug, Default)]
pub(crate) struct RecentClaims {
    by_value: Owners,
    by_subject: HashMap<ValueHash, u64>,
}

impl RecentClaims {
    pub(crate) fn add(&mut self, claim: &Claim) {
        self.by_subject.insert(claim.subject, claim.offset);
        self.by_value.extend(claim.hash().map(|hash| (hash, claim.owner())));
    }

    /// Adds the claims of the next events.
    pub(crate) fn append(&mut self, later: RecentClaims) {
        self.by_value.extend(later.by_value);
        self.by_subject.extend(later.by_subject);
    }

    /// Whether a claim is its subject's newest.
    pub(super) fn is_newest(&self, claim: &Claim) -> bool {
        self.by_subject.get(&claim.subject) == Some(&claim.offset)
    }

    /// Forgets the oldest claim.
    pub(super) fn remove(&mut self, claim: &Claim) {
        if self.is_newest(claim) {
            self.by_subject.remove(&claim.subject);
        }
        if let Some(hash) = claim.hash()
            && self.by_value.get(&hash).is_some_and(|owner| owner.offset == claim.offset)
        {
            self.by_value.remove(&hash);
        }
    }
}

/// The owner of a value, given the `earlier` owners at the offset `start`, and `recent` claims that
/// cover all events from there on, the newest first.
///
/// A checked event proves that nobody else owned its value then, so only the newest one matters.
pub(crate) fn current_owner(
    value: ValueHash,
    recent: &[&RecentClaims],
    start: u64,
    earlier: &Owners,
) -> Option<Owner> {
    let newest = recent.iter().find_map(|claims| claims.by_value.get(&value));
    let owner = *newest.filter(|owner| owner.offset >= start).or_else(|| earlier.get(&value))?;
    let is_replaced = |claims: &&RecentClaims| {
        claims.by_subject.get(&owner.subject).is_some_and(|offset| *offset > owner.offset)
    };
    if recent.iter().any(is_replaced) { None } else { Some(owner) }
}

/// Passes the offset, subject and data of each event in a block to `visit`. Those that compaction
/// has erased are empty, and an expired block has none.
pub(crate) fn visit_stored_events(
    block: &StoredBlock<'_>,
    mut visit: impl FnMut(u64, &[u8], &[u8]),
) -> Result<(), Error> {
    if block.header.is_expired() {
        return Ok(());
    }
    let tombstone;
    let view = match block.original() {
        Some(view) => view,
        None => {
            tombstone = block.tombstone(&[])?;
            let truncated = || Error::new(ErrorCode::Corruption, "a block is truncated");
            BlockView::parse(&tombstone)?.ok_or_else(truncated)?.0
        }
    };
    let subjects = column_values(view.attributes(), Attribute::Subject, block.header.count)?;
    for ((offset, subject), data) in (block.header.first_offset..).zip(subjects).zip(view.events())
    {
        visit(offset, subject, data);
    }
    Ok(())
}
