//! Holds and policies that a group has changed.

use std::collections::HashMap;
use std::sync::Arc;

use kimberlite_wire::{Error, limit};

use crate::state::{Hold, Policy, PolicyScope, Retention};

/// One tenant's rules as the current group has left them. The applied rules are not copied.
#[derive(Debug)]
pub(super) struct StagedRetention {
    pub(super) applied: Arc<Retention>,
    pub(super) holds: HashMap<String, Option<Hold>>,
    pub(super) policies: HashMap<PolicyScope, Policy>,
    /// The number of holds and policies in force.
    pub(super) rules: u64,
}

impl StagedRetention {
    pub(super) fn new(applied: Arc<Retention>) -> StagedRetention {
        let rules = (applied.holds.len() + applied.policies.len()) as u64;
        StagedRetention { applied, holds: HashMap::new(), policies: HashMap::new(), rules }
    }

    pub(super) fn hold(&self, name: &str) -> Option<&Hold> {
        self.holds.get(name).map_or_else(|| self.applied.holds.get(name), Option::as_ref)
    }

    pub(super) fn policy(&self, scope: &PolicyScope) -> Policy {
        self.policies.get(scope).or(self.applied.policies.get(scope)).copied().unwrap_or_default()
    }

    pub(super) fn check_room(&self) -> Result<(), Error> {
        if self.rules < limit::RETENTION_RULES {
            return Ok(());
        }
        let what = "the number of the tenant's holds and policies";
        Err(Error::limit(what, self.rules + 1, limit::RETENTION_RULES))
    }
}
