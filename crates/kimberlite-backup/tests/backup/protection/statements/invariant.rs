//! Asks for every request's statement, and searches all copies for what it would deny.

use std::collections::BTreeSet;

use serde_json::Value;

use super::super::node::Node;
use super::World;
use super::applications::{marker, readable};
use super::officer::Call;
use super::workers::derived_subject;
use crate::common::contains;

/// The kinds of a request's blockers, as `BLOCKERS` names them.
pub fn blockers(node: &Node, reference: &str) -> BTreeSet<String> {
    let hash = kimberlite_proof::reference_hash(reference).map(|byte| format!("{byte:02x}"));
    let sql = format!(
        "SELECT CASE WHEN name = 'unlisted-backups' THEN 'unlisted' \
         WHEN blocker = 'reader' AND name IN ('letters', 'mails') THEN 'busy' ELSE blocker END \
         FROM _erasures WHERE reference_hash = x'{}' AND blocker IS NOT NULL",
        hash.concat()
    );
    node.column(&sql).unwrap().into_iter().collect()
}

impl World {
    pub(super) fn check(&mut self) {
        self.heartbeats();
        if self.random.u8(..8) == 0 && !self.needed.contains("search") {
            // Like a follower, a database without removal cannot make the last search itself.
            let copy = self.node.without_removal(self.node.disk.duplicate());
            self.check_requests(Some(&copy));
        }
        self.check_requests(None);
    }

    fn check_requests(&mut self, copy: Option<&Node>) {
        let node = copy.unwrap_or(&self.node);
        let references = BTreeSet::from_iter(self.calls.iter().map(|call| &call.request.reference));
        for reference in references {
            let calls =
                Vec::from_iter(self.calls.iter().filter(|c| c.request.reference == *reference));
            let sql = format!("SELECT id FROM _attestations WHERE erasure = '{reference}'");
            let mut blockers = blockers(node, reference);
            if blockers.is_empty() {
                let id = node.column(&sql).unwrap().remove(0);
                let text =
                    node.column(&format!("SELECT text FROM _audit WHERE id = {id}")).unwrap();
                let statement = serde_json::from_str(&text[0]).unwrap();
                assert_eq!(self.find_remains(node, &calls), None, "{statement}");
                check_scope(node, &calls, &statement);
            } else if let Some(only) = blockers.pop_first().filter(|_| blockers.is_empty())
                && !self.needed.contains(&only)
                && self.find_remains(node, &calls).is_some()
            {
                assert!(node.column(&sql).is_err(), "{only} does not prevent a statement");
                self.needed.insert(only);
            }
        }
    }

    /// Describes a copy of an event that the calls cover, or a trace of their subject.
    fn find_remains(&self, node: &Node, calls: &[&Call]) -> Option<String> {
        let covered = calls.iter().flat_map(|call| call.selected.iter().chain(&call.derived));
        let covered = BTreeSet::from_iter(covered.copied());
        let stored = node.stored_text();
        let has = |text: &str| {
            let is_in_backup =
                || self.backups.iter().any(|it| contains(&it.place.path("backup"), text));
            stored.contains(text) || is_in_backup()
        };
        for serial in &covered {
            if has(&marker(*serial)) {
                return Some(format!("event {serial} is in a file"));
            } else if self.read_model.as_ref().is_some_and(|copies| copies.contains(serial)) {
                return Some(format!("the reader has event {serial}"));
            }
        }
        for row in self.events_in_flight() {
            let subject = derived_subject(row);
            let is_source =
                |call: &&Call| call.sources.contains(&row.serial) && call.names(&subject);
            if covered.contains(&row.serial) || calls.iter().any(is_source) {
                return Some(format!("a worker has event {}", row.serial));
            }
        }
        let subjects = calls.iter().flat_map(|call| &call.subjects).map(|subject| subject.trim());
        let is_gone = |subject: &&str| {
            self.subjects.iter().all(|(serial, other)| other != subject || covered.contains(serial))
        };
        // Another request for the same person may still store the subject.
        let is_shared = |subject: &str| {
            let reference = &calls[0].request.reference;
            self.calls.iter().any(|it| it.request.reference != *reference && it.names(subject))
        };
        let subjects = subjects.filter(|subject| !is_shared(subject));
        let mut private = subjects.filter(|subject| subject.starts_with("lab/")).filter(is_gone);
        let is_named = |subject: &&str| {
            has(subject) || self.findings.iter().any(|(key, it)| it.contains(subject) && has(key))
        };
        private.find(is_named).map(|subject| format!("a file names {subject}"))
    }
}

/// Up to the position that the statement names, the subjects have only the events that it counts.
fn check_scope(node: &Node, calls: &[&Call], statement: &Value) {
    let is_whole = |scope: &&Value| scope["by"] == "subject" && scope["streams"] == "*";
    let Some(scope) = statement["scope"].as_array().unwrap().iter().find(is_whole) else { return };
    let whole = calls.iter().filter(|call| call.request.stream_id == 0);
    let subjects = BTreeSet::from_iter(whole.flat_map(|call| &call.subjects));
    let mut left = readable(node);
    left.retain(|row| {
        subjects.contains(&row.subject) && Some(row.position) <= scope["position"].as_u64()
    });
    assert!(left.len() as u64 <= statement["kept"].as_u64().unwrap(), "{left:?} in {statement}");
}
