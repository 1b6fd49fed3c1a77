//! The streams that conditions on their names leave, in `_events` and `_streams`.
//!
//! SQLite rechecks these conditions, and a table cannot always determine their collation or
//! affinity. A name is therefore kept if it can match under any of them.

use std::cmp::Ordering;
use std::ffi::c_int;

use kimberlite_log::AttributeFilter;
use kimberlite_wire::Error;
use rusqlite::ffi;

use super::wanted::may_be_number;
use crate::execution::running::QueryState;
use crate::execution::{NameRange, Snapshot, StreamAccess};

/// The wildcards of SQLite's operator, if it is LIKE or GLOB.
pub(super) fn wildcards_of(operator: u8) -> Option<&'static [char]> {
    match c_int::from(operator) {
        ffi::SQLITE_INDEX_CONSTRAINT_LIKE => Some(&['%', '_']),
        ffi::SQLITE_INDEX_CONSTRAINT_GLOB => Some(&['*', '?', '[']),
        _ => None,
    }
}

/// Conditions that are joined by AND.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct NameConditions {
    /// The values of an `=` or IN.
    pub(super) listed: Option<Vec<Vec<u8>>>,
    /// In lower case.
    prefix: String,
    /// Each bound with the side of it on which names are excluded.
    pub(super) bounds: Vec<(String, Ordering)>,
}

impl NameConditions {
    /// Adds a LIKE or GLOB pattern, of which the part before the first wildcard is used.
    pub(super) fn add_pattern(&mut self, pattern: &str, wildcards: &[char]) {
        // SQLite's patterns do not distinguish U+FFFD, U+FFFE and U+FFFF.
        let is_special = |c: char| wildcards.contains(&c) || ('\u{fffd}'..='\u{ffff}').contains(&c);
        let prefix = pattern.split(is_special).next().unwrap_or_default();
        if prefix.len() > self.prefix.len() {
            self.prefix = prefix.to_ascii_lowercase();
        }
    }

    /// Whether every name that fulfils them begins like this, whatever its case.
    pub(super) fn implies_prefix(&self, prefix: &str) -> bool {
        self.prefix.starts_with(&prefix.to_ascii_lowercase())
    }

    /// Whether a name may fulfil the conditions other than the list.
    pub(super) fn may_match(&self, name: &str) -> bool {
        let start = name.as_bytes().get(..self.prefix.len());
        start.is_some_and(|start| start.eq_ignore_ascii_case(self.prefix.as_bytes()))
            && self.is_within_bounds(name)
    }

    fn is_within_bounds(&self, name: &str) -> bool {
        let excludes = |(bound, side): &(String, Ordering)| {
            let lower = |byte: u8| byte.to_ascii_lowercase();
            name.cmp(bound) == *side
                && name.bytes().map(lower).cmp(bound.bytes().map(lower)) == *side
                && name.trim_end_matches(' ').cmp(bound.trim_end_matches(' ')) == *side
        };
        !self.bounds.iter().any(excludes) || may_be_number(name.as_bytes())
    }
}

/// Looks up streams by name for one cursor.
pub(super) struct NameFinder {
    access: StreamAccess,
    /// The sorted hashes and ids of streams with numeric names. `'7'` can equal `'07'`, which is
    /// elsewhere in the order of names.
    numeric: Option<Vec<(u32, u64)>>,
}

impl NameFinder {
    pub(super) fn new(access: StreamAccess) -> NameFinder {
        NameFinder { access, numeric: None }
    }

    /// The ids of the streams that may fulfil the conditions, in order. `None` if the conditions
    /// list no names, and more than `max_streams` would have to be examined.
    pub(super) fn find(
        &mut self,
        state: &QueryState,
        conditions: &NameConditions,
        max_streams: usize,
    ) -> Result<Option<Vec<u64>>, Error> {
        let snapshot = state.snapshot()?;
        let mut ids = Vec::new();
        if let Some(names) = &conditions.listed {
            for name in names {
                if may_be_number(name) && state.has_numeric_affinity() {
                    self.find_numeric(&*snapshot, name, &mut ids)?;
                } else {
                    self.find_text(&*snapshot, name, &mut ids)?;
                }
            }
        } else {
            let names = NameRange::with_prefix(&conditions.prefix);
            let is_complete =
                snapshot.visit_names(&names, self.access, max_streams, &mut |name, id| {
                    ids.extend(conditions.is_within_bounds(name).then_some(id));
                })?;
            if !is_complete {
                return Ok(None);
            }
        }
        ids.sort_unstable();
        ids.dedup();
        Ok(Some(ids))
    }

    fn find_text(
        &self,
        snapshot: &dyn Snapshot,
        name: &[u8],
        ids: &mut Vec<u64>,
    ) -> Result<(), Error> {
        let Ok(name) = str::from_utf8(name) else { return Ok(()) };
        let name = name.trim_end_matches(' ').to_ascii_lowercase();
        let names = NameRange::below(&name, b' ' + 1);
        snapshot.visit_names(&names, self.access, usize::MAX, &mut |found, id| {
            ids.extend((found.trim_end_matches(' ').len() == name.len()).then_some(id));
        })?;
        Ok(())
    }

    fn find_numeric(
        &mut self,
        snapshot: &dyn Snapshot,
        name: &[u8],
        ids: &mut Vec<u64>,
    ) -> Result<(), Error> {
        if self.numeric.is_none() {
            let mut numeric = Vec::new();
            let names = NameRange::below("", b'9' + 1);
            snapshot.visit_names(&names, self.access, usize::MAX, &mut |name, id| {
                if may_be_number(name.as_bytes()) {
                    numeric.push((AttributeFilter::hash_subject(name.as_bytes()), id));
                }
            })?;
            numeric.sort_unstable();
            self.numeric = Some(numeric);
        }
        let numeric = self.numeric.as_deref().unwrap_or_default();
        let hash = AttributeFilter::hash_subject(name);
        let from = &numeric[numeric.partition_point(|(other, _)| *other < hash)..];
        ids.extend(from.iter().take_while(|(other, _)| *other == hash).map(|(_, id)| id));
        Ok(())
    }

    /// The memory that it holds.
    pub(super) fn bytes(&self) -> usize {
        self.numeric.as_deref().map_or(0, size_of_val)
    }
}
