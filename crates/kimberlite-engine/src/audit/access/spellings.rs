//! Finds the stored subjects that differ from some given ones at most in case and spaces.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use kimberlite_log::{AttributeFilter, fold_subject};
use kimberlite_sql::execution::running::QueryState;
use kimberlite_sql::execution::snapshot::StreamDirectory;
use kimberlite_wire::Error;

use super::memory::ChargedMemory;
use super::subject_events::{ENTRY_BYTES, streams_with, visit_events};

/// The subjects in a condition on `similar_to`.
pub(super) struct Spellings {
    by_folded: HashMap<String, String>,
}

impl Spellings {
    pub(super) fn new(subjects: Vec<String>) -> Spellings {
        let named = subjects.into_iter().filter(|subject| !subject.is_empty());
        Spellings { by_folded: named.map(|subject| (fold_subject(&subject), subject)).collect() }
    }

    /// Returns a given subject that equals a stored one, except for case and spaces.
    pub(super) fn given(&self, stored: &str) -> Option<&str> {
        self.by_folded.get(&fold_subject(stored)).map(String::as_str)
    }

    /// Searches streams, whose ids ascend. `check` fails once the query must stop.
    pub(super) fn find_stored(
        &self,
        (directory, stream_ids): (&dyn StreamDirectory, &[u64]),
        state: &Arc<QueryState>,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<Vec<String>, Error> {
        // A filter without subjects would allow every event.
        if self.by_folded.is_empty() {
            return Ok(Vec::new());
        }
        let given = Vec::from_iter(self.by_folded.values().cloned());
        let filter = AttributeFilter::for_similar_subjects(&given);
        let mut memory = ChargedMemory::new(state);
        let mut stored = HashSet::<String>::new();
        for stream_id in streams_with(&filter, (directory, stream_ids), check) {
            let Some(table) = directory.open(stream_id)? else { continue };
            table.search(&filter, check, &mut |block, view| {
                visit_events(&*table, block, &view, &mut |subject, _, _| {
                    let subject = String::from_utf8_lossy(subject);
                    if !stored.contains(&*subject) && self.given(&subject).is_some() {
                        memory.grow(ENTRY_BYTES + subject.len())?;
                        stored.insert(subject.into_owned());
                    }
                    Ok(())
                })
            })?;
        }
        Ok(Vec::from_iter(stored))
    }
}
