//! The types, subjects, times and fields that a scan looks for.
//!
//! SQLite rechecks these conditions, so a match may be too loose but never too strict.

use std::ops::RangeInclusive;
use std::sync::Arc;

use kimberlite_log::AttributeFilter;

use super::bounds::EventTimeBounds;
use super::field_probe::FieldProbe;
use super::operands::Operands;

/// The values of `=` and IN conditions. An empty list allows every event.
#[derive(Default)]
pub(super) struct WantedValues {
    pub(super) types: Vec<Vec<u8>>,
    pub(super) subjects: Vec<Vec<u8>>,
    /// If there are any, the index is searched for them instead of the other values.
    event_ids: Vec<Vec<u8>>,
    times: Option<RangeInclusive<i64>>,
    pub(super) field: Option<Arc<FieldProbe>>,
}

impl WantedValues {
    /// Reads the operands with these numbers, for the type and the subject. `None` if no event can
    /// match.
    pub(super) fn new(
        operands: &Operands<'_>,
        numbers: [Option<usize>; 2],
        times: EventTimeBounds,
        field: Option<FieldProbe>,
    ) -> Option<Self> {
        let [types, subjects] =
            numbers.map(|number| match number.and_then(|number| operands.texts(number)) {
                Some(texts) if texts.is_empty() => None,
                texts => Some(texts.unwrap_or_default()),
            });
        let times = times.range();
        let is_possible = times.as_ref().is_none_or(|times| !times.is_empty());
        let (types, subjects) = (types?, subjects?);
        let field = field.filter(|_| subjects.is_empty()).map(Arc::new);
        is_possible.then_some(WantedValues { types, subjects, event_ids: Vec::new(), times, field })
    }

    /// Keeps the subjects that may also equal another operand. A join may otherwise look up
    /// subjects that the caller's own list excludes, and be audited as a scan.
    pub(super) fn and_subject(
        mut self,
        operands: &Operands<'_>,
        other: Option<usize>,
    ) -> Option<Self> {
        let Some(others) = other.and_then(|number| operands.texts(number)) else {
            return Some(self);
        };
        if self.subjects.is_empty() {
            (self.subjects, self.field) = (others, None);
        } else {
            let matcher = SubjectMatcher::new(&others)?;
            self.subjects.retain(|subject| matcher.may_match(subject));
        }
        (!self.subjects.is_empty()).then_some(self)
    }

    /// The index compares ids byte by byte, so it cannot find those that SQLite may compare as
    /// numbers.
    pub(super) fn and_event_ids(self, ids: Option<Vec<Vec<u8>>>) -> Self {
        let ids = ids.filter(|ids| !ids.iter().any(|id| may_be_number(id)));
        WantedValues { event_ids: ids.unwrap_or_default(), ..self }
    }

    /// Matches the wanted types, which compare as subjects do; `None` if all are wanted.
    pub(super) fn type_matcher(&self) -> Option<SubjectMatcher> {
        SubjectMatcher::new(&self.types)
    }

    /// `None` if every event is wanted. Without `uses_ids`, event ids do not narrow the search.
    pub(super) fn matcher(&self, uses_ids: bool) -> Option<EventMatcher> {
        let values = (self.types.len() + self.subjects.len()) as u64;
        let mut filter = AttributeFilter::new(&self.types, &self.subjects);
        if let Some(times) = &self.times {
            filter = filter.with_times(times.clone());
        }
        if uses_ids && !self.event_ids.is_empty() {
            filter = AttributeFilter::for_event_ids(&self.event_ids);
        }
        let subjects = SubjectMatcher::new(&self.subjects);
        let field = self.field.clone();
        (!filter.allows_all() || field.is_some()).then_some(EventMatcher {
            filter,
            subjects,
            values,
            field,
        })
    }
}

/// Selects blocks by type, subject and time, and the events in them by subject.
pub(super) struct EventMatcher {
    pub(super) filter: AttributeFilter,
    pub(super) subjects: Option<SubjectMatcher>,
    /// How many values the index has to look up.
    pub(super) values: u64,
    /// It replaces the rest in the streams that have an index on the field.
    pub(super) field: Option<Arc<FieldProbe>>,
}

pub(super) enum SubjectMatcher {
    /// One trimmed subject that is not a number, and its [`ending`]. Comparing is several times
    /// faster than hashing.
    Text(Vec<u8>, u32),
    /// Sorted hashes.
    Hashes(Vec<u32>),
}

/// Whether SQLite may convert a string to a number in a comparison.
pub(super) fn may_be_number(text: &[u8]) -> bool {
    let text = text.trim_ascii();
    text.first().is_some_and(|first| *first <= b'9')
        && str::from_utf8(text).is_ok_and(|text| text.parse::<f64>().is_ok())
}

/// The last four bytes without their case; 0 for a shorter string.
#[inline(always)]
fn ending(text: &[u8]) -> u32 {
    text.last_chunk().map_or(0, |end| u32::from_be_bytes(*end) | 0x2020_2020)
}

impl SubjectMatcher {
    fn new(subjects: &[Vec<u8>]) -> Option<SubjectMatcher> {
        match subjects {
            [] => None,
            [only] if !may_be_number(only) && only.trim_ascii().len() >= 4 => {
                let text = only.trim_ascii();
                Some(SubjectMatcher::Text(text.into(), ending(text)))
            }
            _ => {
                let hashes = subjects.iter().map(|subject| AttributeFilter::hash_subject(subject));
                let mut hashes: Vec<u32> = hashes.collect();
                hashes.sort_unstable();
                Some(SubjectMatcher::Hashes(hashes))
            }
        }
    }

    #[inline(always)]
    pub(super) fn may_match(&self, subject: &[u8]) -> bool {
        // Subjects tend to share a prefix, so their endings reject nearly all of them. Stored
        // subjects have no control characters, which leaves the space as the only padding.
        let found = ending(subject);
        match self {
            SubjectMatcher::Text(_, wanted) if found != *wanted && found as u8 != b' ' => false,
            _ => self.compare(subject),
        }
    }

    fn compare(&self, subject: &[u8]) -> bool {
        match self {
            SubjectMatcher::Text(wanted, _) => subject.trim_ascii().eq_ignore_ascii_case(wanted),
            SubjectMatcher::Hashes(hashes) => {
                hashes.binary_search(&AttributeFilter::hash_subject(subject)).is_ok()
            }
        }
    }
}
