//! The keys of a JSON field that a scan looks for.
//!
//! The front end adds the condition `kimberlite_seek(column, 'PATH,KEY,KEY…')`, which is always
//! true. A table that SQLite offers it to skips the events that have none of the keys.

use std::ffi::c_int;
use std::sync::Arc;

use kimberlite_log::AttributeFilter;
use kimberlite_value::Scalar;
use rusqlite::ffi;

use super::operands::Operands;
use crate::execution::PathIndex;
use crate::execution::field_keys::UNKNOWN;
use crate::execution::running::QueryState;

/// Ends the text of a plan that has the keys of a field, so that EXPLAIN shows it.
pub(super) const FIELD_WORD: &str = " field";
/// Looking up a key takes about as long as scanning this many events.
const EVENTS_PER_KEY: u64 = 32;

pub(super) fn is_seek(operator: u8) -> bool {
    c_int::from(operator) == ffi::SQLITE_INDEX_CONSTRAINT_FUNCTION
}

pub(super) struct FieldProbe {
    /// The indexes on the field, each with the filter for the wanted keys.
    pub(super) indexes: Vec<(Arc<dyn PathIndex>, Arc<AttributeFilter>)>,
    /// How many events could be scanned instead of one step of the search.
    pub(super) step_events: u64,
}

impl FieldProbe {
    /// Reads the operand with this number; `None` if it asks for a scan.
    pub(super) fn new(state: &QueryState, operands: &Operands<'_>, number: usize) -> Option<Self> {
        let Scalar::Text(text) = operands.scalar(number)? else { return None };
        let words = str::from_utf8(text).ok()?.split(',').filter(|word| !word.is_empty());
        let mut keys = words.map(|word| word.parse().ok()).collect::<Option<Vec<u64>>>()?;
        let path = state.paths().get(std::mem::replace(keys.first_mut()?, UNKNOWN) as usize)?;
        keys.sort_unstable();
        keys.dedup();
        let (step_events, keys) = (EVENTS_PER_KEY * keys.len() as u64, Arc::<[u64]>::from(keys));
        let indexes = state.indexes().iter().filter(|index| index.path().has_steps(path.steps()));
        let with_filter = |index: &Arc<dyn PathIndex>| {
            (index.clone(), Arc::new(AttributeFilter::for_field(index.clone(), keys.clone())))
        };
        let indexes = indexes.map(with_filter).collect();
        Some(FieldProbe { indexes, step_events })
    }

    /// The filter for a stream, if an index includes it.
    pub(super) fn filter_for(&self, stream: &str) -> Option<&Arc<AttributeFilter>> {
        let found = self.indexes.iter().find(|(index, _)| index.includes(stream));
        found.map(|(_, filter)| filter)
    }
}
