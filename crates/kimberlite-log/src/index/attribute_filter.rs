//! What a search by attributes asks for, and what it finds.

use std::ops::{Range, RangeInclusive};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

use kimberlite_wire::Attribute;

use super::fields::IndexedField;
use super::time_search::SearchedList;
use crate::format::attribute_key::{
    NO_SUBJECT_HASH, hash_event_id, hash_field_key, hash_value, key_in, period_of,
};
use crate::format::attribute_list::posting;
use crate::format::block_location::BlockLocation;
use crate::format::run_key::{KeyHasher, NO_SUBJECT};
use crate::format::spelling_key::{fold_subject, second_spelling};
use crate::format::word_key::{BLOB_HASH, required_hashes};

/// The most blocks that one step of a search returns.
pub(super) const MAX_BLOCKS: usize = 1024;
/// How many blocks a step searches for values that more than [`MAX_BLOCKS`] have.
const COMMON_VALUE_BLOCKS: u32 = 8192;
/// Types are looked up together for candidates that are at most this far apart.
const MAX_GAP_BLOCKS: u32 = 64;
/// Fewer blocks of a subject are read without looking up their times.
const FEW_BLOCKS: usize = 16;
/// A search for a long text uses this many pairs of words from each of its ends.
const OUTER_PAIRS: usize = 4;

/// Asks for events with any of some types, any of some subjects and a time in a range. The index
/// has hashes and periods, so a search finds candidates, whose values the reader still compares.
#[derive(Clone, Default)]
pub struct AttributeFilter {
    /// Sorted; empty if every event passes.
    types: Vec<u32>,
    subjects: Vec<u32>,
    pub(super) periods: Option<RangeInclusive<u32>>,
    /// What `subjects` has the hashes of.
    pub(super) searched: Searched,
    /// The types, and then the subjects or event ids. Each log hashes them with its own secret.
    values: Vec<(Attribute, Box<[u8]>)>,
    pub(super) field: Option<WantedField>,
    spellings: WantedSpellings,
}

/// Which keys of [`crate::format::spelling_key`] an event may have instead of a wanted subject.
#[derive(Clone, Default)]
enum WantedSpellings {
    #[default]
    None,
    Folded(Arc<[String]>),
    NoSubject,
}

// A filter never changes its field, so a panic cannot leave it inconsistent.
impl UnwindSafe for AttributeFilter {}
impl RefUnwindSafe for AttributeFilter {}

/// A field and its wanted keys.
type WantedField = (Arc<dyn IndexedField>, Arc<[u64]>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Searched {
    #[default]
    Subjects,
    Words,
    EventIds,
    Field,
}

/// A filter as the major parts of a log's keys.
pub(crate) struct FilterKeys {
    /// Those of the more selective attribute. If there are any, every match has one.
    pub(super) selective: Vec<u64>,
    /// Those of the types, unless they are the selective ones.
    pub(super) types: Vec<u64>,
    pub(super) periods: Option<RangeInclusive<u32>>,
    /// Set if the selective ones belong to a field.
    pub(super) field_id: Option<u64>,
    /// Those of spellings. A match may have one of these instead of a selective one.
    pub(super) spellings: Vec<u64>,
}

impl std::fmt::Debug for AttributeFilter {
    /// Shows no values.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AttributeFilter").field("searched", &self.searched).finish_non_exhaustive()
    }
}

impl AttributeFilter {
    /// An empty list allows every event, also one without that attribute.
    pub fn new(types: &[impl AsRef<[u8]>], subjects: &[impl AsRef<[u8]>]) -> AttributeFilter {
        let (of_type, of_subject) = (Attribute::Type, Attribute::Subject);
        AttributeFilter {
            types: sorted(types.iter().map(|value| hash_value(of_type, value.as_ref()))),
            subjects: sorted(subjects.iter().map(|value| hash_value(of_subject, value.as_ref()))),
            values: copies(of_type, types).chain(copies(of_subject, subjects)).collect(),
            ..AttributeFilter::default()
        }
    }

    /// Asks for events whose subject differs from one of these at most in case and spaces. An empty
    /// list allows every event.
    #[doc(hidden)]
    pub fn for_similar_subjects(subjects: &[String]) -> AttributeFilter {
        let second = subjects.iter().filter_map(|subject| second_spelling(subject.as_bytes()));
        let values = Vec::from_iter(subjects.iter().cloned().chain(second));
        let folded = subjects.iter().map(|subject| fold_subject(subject)).collect();
        let spellings = WantedSpellings::Folded(folded);
        AttributeFilter { spellings, ..AttributeFilter::new(&[""; 0], &values) }
    }

    /// Asks for events that have no subject.
    #[doc(hidden)]
    pub fn without_subject() -> AttributeFilter {
        AttributeFilter {
            subjects: vec![NO_SUBJECT_HASH],
            spellings: WantedSpellings::NoSubject,
            ..AttributeFilter::default()
        }
    }

    /// Asks for events with any of these ids. An empty list allows every event.
    pub fn for_event_ids(ids: &[impl AsRef<[u8]>]) -> AttributeFilter {
        AttributeFilter {
            subjects: sorted(ids.iter().map(|id| hash_event_id(id.as_ref()))),
            searched: Searched::EventIds,
            values: copies(Attribute::EventId, ids).collect(),
            ..AttributeFilter::default()
        }
    }

    /// Asks for the events that have any of these keys in a field which includes their stream. The
    /// candidates are then ranges of events, of which only the first offset and the count are set.
    #[doc(hidden)]
    pub fn for_field(field: Arc<dyn IndexedField>, keys: Arc<[u64]>) -> AttributeFilter {
        AttributeFilter {
            subjects: sorted(keys.iter().map(|key| hash_field_key(*key))),
            searched: Searched::Field,
            field: Some((field, keys)),
            ..AttributeFilter::default()
        }
    }

    /// Which of a recent segment's lists has its keys.
    pub(super) fn list_id(&self) -> u64 {
        let of_attributes = u64::from(self.searched == Searched::EventIds);
        self.field.as_ref().map_or(of_attributes, |(field, _)| field.id())
    }

    pub(super) fn keys(&self, hasher: KeyHasher) -> FilterKeys {
        let keys = |of_types: bool| {
            let values = self.values.iter().filter(|(of, _)| (*of == Attribute::Type) == of_types);
            sorted(values.map(|(attribute, value)| hasher.value(*attribute, value)))
        };
        let field_id = self.field.as_ref().map(|(field, _)| field.id());
        let (selective, types) = match self.searched {
            Searched::Field => {
                let keys = self.field.iter().flat_map(|(_, keys)| keys.iter());
                (sorted(keys.map(|key| hasher.field(self.list_id(), *key))), Vec::new())
            }
            Searched::Words => {
                (sorted(self.subjects.iter().map(|it| hasher.word(*it))), Vec::new())
            }
            _ if self.subjects.is_empty() => (keys(true), Vec::new()),
            _ => (keys(false), keys(true)),
        };
        let spellings = match &self.spellings {
            WantedSpellings::None => Vec::new(),
            WantedSpellings::Folded(all) => sorted(all.iter().map(|it| hasher.spelling(it))),
            WantedSpellings::NoSubject => vec![NO_SUBJECT],
        };
        FilterKeys { selective, types, periods: self.periods.clone(), field_id, spellings }
    }

    /// At least one filter, all of which a block of audit records passes if a string value has a
    /// blob literal, or the words of a text in one of its [`crate::unquoted_layers`].
    pub fn for_words(text: &str) -> Vec<AttributeFilter> {
        let mut required = required_hashes(text);
        if required.len() > 2 * OUTER_PAIRS {
            required.drain(OUTER_PAIRS..required.len() - OUTER_PAIRS);
        }
        let filter = |hash: u32| AttributeFilter {
            subjects: vec![hash.min(BLOB_HASH), hash.max(BLOB_HASH)],
            searched: Searched::Words,
            ..AttributeFilter::default()
        };
        match required.is_empty() {
            true => vec![AttributeFilter::default()],
            false => required.into_iter().map(filter).collect(),
        }
    }

    /// Also requires the attribute `time` to be in a range of nanoseconds.
    #[must_use]
    pub fn with_times(self, times: RangeInclusive<i64>) -> AttributeFilter {
        let (first, last) = (period_of(*times.start()), period_of(*times.end()));
        AttributeFilter { periods: Some(first..=last.max(first)), ..self }
    }

    /// Whether the range of times is its most selective part.
    pub(super) fn needs_times(&self) -> bool {
        self.periods.is_some() && self.subjects.is_empty()
    }

    /// Whether every event passes.
    pub fn allows_all(&self) -> bool {
        self.types.is_empty() && self.subjects.is_empty() && self.periods.is_none()
    }

    /// Whether the list of types may contain this one.
    pub fn has_type(&self, event_type: &[u8]) -> bool {
        self.types.binary_search(&hash_value(Attribute::Type, event_type)).is_ok()
    }

    /// The hash under which a subject is indexed. Values that SQL can consider equal, under any
    /// collation or affinity, have the same hash.
    pub fn hash_subject(subject: &[u8]) -> u32 {
        hash_value(Attribute::Subject, subject)
    }

    /// The hashes of the more selective attribute. If there are any, every match has one.
    pub(super) fn selective_hashes(&self) -> &[u32] {
        if self.subjects.is_empty() { &self.types } else { &self.subjects }
    }

    /// Those of `numbers` that are listed for a wanted subject, type and time, in ascending
    /// order. If there are many, it shortens `numbers` to the part that it has searched.
    pub(super) fn select(
        &self,
        stream_id: u64,
        (numbers, backwards): (&mut Range<u32>, bool),
        list: &SearchedList<'_>,
    ) -> Vec<u32> {
        let listed = |hashes: &[u32], numbers: &Range<u32>, limit: usize| {
            let mut found = Vec::new();
            for key in hashes.iter().map(|hash| key_in(stream_id, *hash)) {
                let wanted = posting(key, numbers.start)..posting(key, numbers.end);
                list.find(wanted, limit, &mut found);
                if found.len() > limit {
                    return found;
                }
            }
            found.sort_unstable();
            found.dedup();
            found
        };
        let limit =
            if numbers.len() > COMMON_VALUE_BLOCKS as usize { MAX_BLOCKS } else { usize::MAX };
        let mut found = listed(self.selective_hashes(), numbers, limit);
        if found.len() > limit {
            shorten(numbers, COMMON_VALUE_BLOCKS, backwards);
            found = listed(self.selective_hashes(), numbers, usize::MAX);
        }
        if !self.subjects.is_empty() && !self.types.is_empty() {
            for close in std::mem::take(&mut found).chunk_by(|a, b| b - a <= MAX_GAP_BLOCKS) {
                let typed =
                    listed(&self.types, &(close[0]..close[close.len() - 1] + 1), usize::MAX);
                found.extend(close.iter().filter(|number| typed.binary_search(number).is_ok()));
            }
        }
        let is_few = !self.subjects.is_empty() && found.len() < FEW_BLOCKS;
        if let Some(periods) = self.periods.as_ref().filter(|_| !is_few) {
            let times = list.times(stream_id, periods);
            match self.selective_hashes() {
                [] => found = times.among(numbers, MAX_BLOCKS + 1, backwards),
                _ => found.retain(|number| times.contains(*number)),
            }
        }
        if found.len() > MAX_BLOCKS {
            match backwards {
                false => numbers.end = found[MAX_BLOCKS],
                true => numbers.start = found[found.len() - MAX_BLOCKS],
            }
            found.retain(|number| numbers.contains(number));
        }
        found
    }
}

/// The numbers of one step that has no list to consult.
pub(super) fn select_all(numbers: &mut Range<u32>, backwards: bool) -> Vec<u32> {
    shorten(numbers, MAX_BLOCKS as u32, backwards);
    numbers.clone().collect()
}

/// Keeps at most `len` numbers, at the end at which a search begins.
pub(super) fn shorten(numbers: &mut Range<u32>, len: u32, backwards: bool) {
    match backwards {
        false => numbers.end = numbers.end.min(numbers.start.saturating_add(len)),
        true => numbers.start = numbers.start.max(numbers.end.saturating_sub(len)),
    }
}

fn sorted<T: Ord>(keys: impl Iterator<Item = T>) -> Vec<T> {
    let mut keys = Vec::from_iter(keys);
    keys.sort_unstable();
    keys.dedup();
    keys
}

fn copies(
    attribute: Attribute,
    values: &[impl AsRef<[u8]>],
) -> impl Iterator<Item = (Attribute, Box<[u8]>)> {
    values.iter().map(move |value| (attribute, value.as_ref().into()))
}

/// What one step of a search has found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidates {
    /// At most 1,024 blocks that may hold a wanted event, in the order of the search. The first and
    /// the last may reach beyond the offsets that were asked for.
    pub blocks: Vec<BlockLocation>,
    /// The offsets that remain to be searched: always fewer than before, and empty at the end.
    pub rest: Range<u64>,
}

impl Candidates {
    /// The result of a step that began at one end of `offsets` and has looked as far as the other
    /// end of `searched`. `blocks` are in the order of the search; those outside `offsets` are
    /// dropped, and too many end the step earlier.
    pub fn new(
        mut blocks: Vec<BlockLocation>,
        mut searched: Range<u64>,
        offsets: &Range<u64>,
        backwards: bool,
    ) -> Candidates {
        blocks.retain(|b| b.first_offset < offsets.end && offsets.start < b.end_offset());
        if blocks.len() > MAX_BLOCKS {
            blocks.truncate(MAX_BLOCKS);
            searched = blocks[MAX_BLOCKS - 1].first_offset..blocks[MAX_BLOCKS - 1].end_offset();
        }
        let rest = match backwards {
            false => searched.end.min(offsets.end)..offsets.end,
            true => offsets.start..searched.start.max(offsets.start),
        };
        Candidates { blocks, rest }
    }
}
