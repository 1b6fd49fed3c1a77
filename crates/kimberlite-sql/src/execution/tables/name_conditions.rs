//! The streams that conditions on the `stream` column of `_events` leave.
//!
//! SQLite rechecks these conditions, and a table cannot always determine their collation or
//! affinity. A name is therefore kept if it can match under any of them.

use std::cmp::Ordering;

use kimberlite_log::AttributeFilter;
use kimberlite_wire::Error;

use super::wanted::may_be_number;
use crate::execution::{NameRange, StreamDirectory};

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
#[derive(Default)]
pub(super) struct NameFinder {
    /// The sorted hashes and ids of streams with numeric names. `'7'` can equal `'07'`, which is
    /// elsewhere in the order of names.
    numeric: Option<Vec<(u32, u64)>>,
}

impl NameFinder {
    /// The ids of the streams that may fulfil the conditions, in order.
    pub(super) fn find(
        &mut self,
        directory: &dyn StreamDirectory,
        conditions: &NameConditions,
    ) -> Result<Vec<u64>, Error> {
        if *conditions == NameConditions::default() {
            return directory.stream_ids();
        }
        let mut ids = Vec::new();
        match &conditions.listed {
            Some(names) => {
                names.iter().try_for_each(|name| self.find_equal(directory, name, &mut ids))?;
            }
            None => directory.visit_names(&range(&conditions.prefix, 0xff), &mut |name, id| {
                ids.extend(conditions.is_within_bounds(name).then_some(id));
            })?,
        }
        ids.sort_unstable();
        ids.dedup();
        Ok(ids)
    }

    fn find_equal(
        &mut self,
        directory: &dyn StreamDirectory,
        name: &[u8],
        ids: &mut Vec<u64>,
    ) -> Result<(), Error> {
        if may_be_number(name) {
            let (numeric, hash) = (self.numeric(directory)?, AttributeFilter::hash_subject(name));
            let from = &numeric[numeric.partition_point(|(other, _)| *other < hash)..];
            ids.extend(from.iter().take_while(|(other, _)| *other == hash).map(|(_, id)| id));
            return Ok(());
        }
        let Ok(name) = str::from_utf8(name) else { return Ok(()) };
        let name = name.trim_end_matches(' ').to_ascii_lowercase();
        directory.visit_names(&range(&name, b' ' + 1), &mut |found, id| {
            ids.extend((found.trim_end_matches(' ').len() == name.len()).then_some(id));
        })
    }

    fn numeric(&mut self, directory: &dyn StreamDirectory) -> Result<&[(u32, u64)], Error> {
        if self.numeric.is_none() {
            let mut numeric = Vec::new();
            directory.visit_names(&range("", b'9' + 1), &mut |name, id| {
                if may_be_number(name.as_bytes()) {
                    numeric.push((AttributeFilter::hash_subject(name.as_bytes()), id));
                }
            })?;
            numeric.sort_unstable();
            self.numeric = Some(numeric);
        }
        Ok(self.numeric.as_deref().unwrap_or_default())
    }

    /// The memory that it holds.
    pub(super) fn bytes(&self) -> usize {
        self.numeric.as_deref().map_or(0, size_of_val)
    }
}

/// The names that begin with `prefix`, and either end there or continue with a byte below `next`.
fn range(prefix: &str, next: u8) -> NameRange {
    NameRange { start: prefix.to_string(), end: [prefix.as_bytes(), &[next]].concat() }
}
