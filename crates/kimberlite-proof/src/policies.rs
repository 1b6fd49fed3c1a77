//! The locked retention policies at one point of a ledger.
//!
//! Unlocked policies prove nothing: whoever can record an erasure can also lift them first.

use std::collections::HashMap;

use kimberlite_wire::Error;

use crate::record::Policy;
use crate::text::invalid;

/// The locked `keep_for_ms` by stream id and lowercase prefix.
#[derive(Default)]
pub(crate) struct LockedPolicies(HashMap<(u64, Vec<u8>), u64>);

impl LockedPolicies {
    /// Applies the record at `index`, unless it weakens a locked policy.
    pub(crate) fn apply(&mut self, index: u64, policy: &Policy) -> Result<(), Error> {
        let scope = (policy.stream_id, policy.prefix.as_bytes().to_ascii_lowercase());
        if self.0.get(&scope).is_some_and(|ms| !policy.locked || policy.keep_for_ms < *ms) {
            return Err(invalid(format!(
                "ledger record {index} shortens or lifts a locked policy"
            )));
        }
        if policy.locked {
            self.0.insert(scope, policy.keep_for_ms);
        }
        Ok(())
    }

    /// The longest period that applies to a stream.
    pub(crate) fn keep_for_ms(&self, stream_id: u64, name: &str) -> u64 {
        let prefixes = (0..=name.len()).map(|end| (0, name.as_bytes()[..end].to_ascii_lowercase()));
        let scopes = prefixes.chain([(stream_id, Vec::new())]);
        scopes.filter_map(|scope| self.0.get(&scope).copied()).max().unwrap_or(0)
    }
}
