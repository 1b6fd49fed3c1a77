//! The entries at which replication has stopped. `node::stall` keeps them up to date.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use crate::environment::lock;

/// Members that need an entry which their leader can neither read nor fetch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Stall {
    pub term: u64,
    pub members: BTreeSet<u64>,
    /// The leader's problem, for `cluster status`.
    pub problem: String,
}

#[derive(Debug, Default)]
pub(crate) struct Stalls {
    /// By index; `None` after a single failure, until a second attempt confirms it.
    own: Mutex<BTreeMap<u64, Option<Stall>>>,
    /// The address and problem of another member that reported a stall in the last survey.
    reported: Mutex<Option<(String, String)>>,
}

impl Stalls {
    pub(crate) fn suspect(&self, index: u64) {
        lock(&self.own).entry(index).or_default();
    }

    pub(crate) fn indexes(&self) -> Vec<u64> {
        lock(&self.own).keys().copied().collect()
    }

    /// Confirms or ends a stall, and returns the previous one.
    pub(crate) fn set(&self, index: u64, stall: Option<Stall>) -> Option<Stall> {
        let mut own = lock(&self.own);
        if stall.is_some() { own.insert(index, stall)? } else { own.remove(&index)? }
    }

    pub(crate) fn includes(&self, term: u64, member_id: u64) -> bool {
        let own = lock(&self.own);
        own.values().flatten().any(|stall| stall.term == term && stall.members.contains(&member_id))
    }

    pub(crate) fn own_problem(&self) -> Option<String> {
        lock(&self.own).values().flatten().next().map(|stall| stall.problem.clone())
    }

    pub(crate) fn set_reported(&self, reported: Option<(String, String)>) {
        *lock(&self.reported) = reported;
    }

    /// Describes a stall of this member or another one, for errors.
    pub(crate) fn explanation(&self, own_address: &str) -> Option<String> {
        let own = self.own_problem().map(|problem| (own_address.to_owned(), problem));
        let (address, problem) = own.or_else(|| lock(&self.reported).clone())?;
        Some(format!("{address} has a problem: {problem}"))
    }
}
