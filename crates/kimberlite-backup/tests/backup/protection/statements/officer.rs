//! What the privacy officer does: requests, holds, and what the blockers ask for.

use std::collections::BTreeSet;

use kimberlite_wire::*;

use super::super::node::{Node, call};
use super::applications::{readable, subjects_of, variant_of};
use super::invariant::blockers;
use super::{PERSONS, Row, World};

/// A call that the database has accepted, and what its officer expects of it.
#[derive(Clone, Debug)]
pub struct Call {
    pub request: EraseRequest,
    /// The subjects as sent. A misspelled one has a trailing space.
    pub subjects: Vec<String>,
    /// The position before the call.
    pub position: u64,
    /// The events that it was meant to select, including removed ones.
    pub selected: BTreeSet<u64>,
    /// The events from which nobody must derive one of the subjects' events unnoticed.
    pub sources: BTreeSet<u64>,
    /// The events that were derived from those, unless the officer has kept them.
    pub derived: BTreeSet<u64>,
}

impl Call {
    pub fn has_typo(&self) -> bool {
        self.subjects.iter().any(|subject| subject.ends_with(' '))
    }

    /// Whether it is meant to erase this spelling.
    pub fn names(&self, subject: &str) -> bool {
        self.corrected().iter().any(|own| own.eq_ignore_ascii_case(subject))
    }

    fn corrected(&self) -> Vec<String> {
        self.subjects.iter().map(|subject| subject.trim().to_string()).collect()
    }
}

fn send(node: &Node, request: &EraseRequest, subjects: &[String]) -> Result<(), Error> {
    let mut tagged = Tagged::from(Request::Erase(request.clone()));
    if request.subject.is_empty() {
        tagged.tags.set_unless_default(tag::SUBJECTS, subjects.to_vec());
    }
    node.execute(tagged)
}

impl World {
    /// A person may ask twice, and any number of calls are made under each reference.
    pub(super) fn erase_subjects(&mut self) {
        let person = self.random.u8(..PERSONS);
        let mut subjects = subjects_of(person).to_vec();
        let reference = format!("request-{person}{}", ["", "", "-again"][self.random.usize(..3)]);
        let mut request = EraseRequest { reference, ..Default::default() };
        match self.random.u8(..8) {
            0 | 1 => {
                subjects.remove(self.random.usize(..2));
                request.subject = subjects[0].clone();
            }
            2 => subjects[1].push(' '),
            3 => request.stream_id = self.streams[self.random.usize(..3)],
            _ => {}
        }
        self.file(request, subjects, false);
    }

    pub(super) fn erase_offsets(&mut self) {
        let held = Vec::from_iter(self.events_in_flight().into_iter().cloned());
        let in_flight = self.random.choice(held).filter(|_| self.random.u8(..3) > 0);
        let Some(row) = in_flight.or(self.random.choice(readable(&self.node))) else { return };
        self.erase_event(&row);
    }

    /// Erases a subject while a worker holds its event, and then the derived event while the next
    /// worker of the chain holds that.
    pub(super) fn erase_handed_over(&mut self) {
        if self.workers.len() < 2 {
            return;
        }
        let person = self.random.u8(..PERSONS);
        let subject = subjects_of(person)[self.random.usize(..2)].clone();
        self.start_chain(&subject);
        let reference = format!("request-{person}-again");
        self.file(EraseRequest { reference, ..Default::default() }, vec![subject], true);
        if let Some(row) = self.hand_over() {
            self.erase_event(&row);
        }
    }

    fn erase_event(&mut self, row: &Row) {
        let (reference, offsets) = (format!("incident-{}", self.random.u8(..2)), vec![row.offset]);
        let request =
            EraseRequest { reference, stream_id: row.stream_id, offsets, ..Default::default() };
        self.file(request, Vec::new(), false);
    }

    /// After a power failure, the officer does not repeat the call unless `insists` is set.
    fn file(&mut self, request: EraseRequest, subjects: Vec<String>, insists: bool) {
        println!("  {request:?} {subjects:?}");
        let position = self.node.engine.position();
        let (selected, sources, derived) = Default::default();
        let mut call = Call { request, subjects, position, selected, sources, derived };
        let selected = self.events.values().filter(|row| {
            [0, row.stream_id].contains(&call.request.stream_id)
                && (call.names(&row.subject) || call.request.offsets.contains(&row.offset))
        });
        call.selected = selected.map(|row| row.serial).collect();
        if call.request.stream_id == 0 && !call.subjects.is_empty() {
            let mut pending = self.backlog();
            pending.extend(self.events_in_flight().into_iter().cloned());
            call.sources = pending.iter().map(|row| row.serial).collect();
            call.sources.extend(&call.selected);
        }
        let request = &call.request;
        let run = |node: &Node| send(node, request, &call.subjects);
        let filed =
            |node: &Node| node.column("SELECT id FROM _audit WHERE event = 'erasure_filed'");
        let before = filed(&self.node);
        if insists {
            self.insist(run);
        } else if self.attempt(run).is_none() && filed(&self.node) == before {
            // A filing that has lost its subjects shows as `interrupted`, and the officer repeats it.
            let blockers = blockers(&self.node, &request.reference);
            if !blockers.contains("interrupted") {
                return println!("  not filed");
            }
        }
        self.calls.push(call);
    }

    pub(super) fn toggle_hold(&mut self) {
        let [name, _] = subjects_of(self.random.u8(..PERSONS));
        if self.node.column("SELECT name FROM _holds").unwrap().contains(&name) {
            self.insist(|node| call!(node, ReleaseHold, ReleaseHoldRequest { name: name.clone() }));
        } else {
            let request = PlaceHoldRequest { subject: name.clone(), name, stream_id: 0 };
            self.insist(|node| call!(node, PlaceHold, request.clone()));
        }
    }

    pub(super) fn release_holds(&mut self) {
        for name in self.node.column("SELECT name FROM _holds").unwrap() {
            call!(self.node, ReleaseHold, ReleaseHoldRequest { name }).unwrap();
        }
    }

    pub(super) fn confirm_clock(&mut self) {
        let now = chrono::DateTime::from_timestamp_nanos(self.now_ns.cast_signed());
        let date = now.date_naive().to_string();
        call!(self.node, ConfirmClock, ConfirmClockRequest { date }).unwrap();
    }

    /// Follows the advice of every blocker that needs a person.
    pub(super) fn resolve(&mut self) {
        let references =
            BTreeSet::from_iter(self.calls.iter().map(|it| it.request.reference.clone()));
        for reference in references {
            let before = blockers(&self.node, &reference);
            let needs_settling = before.contains("interrupted") || before.contains("unknown");
            let has_similar = before.contains("similar");
            let mut repeats = Vec::new();
            for call in self.calls.iter().filter(|call| call.request.reference == reference) {
                let is_misspelled = before.contains("unmatched") && call.has_typo();
                if !(needs_settling || is_misspelled || has_similar) || !self.has_offsets(call) {
                    continue;
                }
                let mut subjects = BTreeSet::new();
                for subject in call.corrected() {
                    subjects.extend([variant_of(&subject), subject.to_lowercase()]);
                }
                let request = EraseRequest { subject: String::new(), ..call.request.clone() };
                let repeat = (request, Vec::from_iter(subjects));
                if !repeats.contains(&repeat) {
                    repeats.push(repeat);
                }
            }
            for (request, subjects) in repeats {
                self.file(request, subjects, true);
            }
            if needs_settling {
                let (reference, reason) = (reference.clone(), "repeated".into());
                let request = SettleErasureRequest { reference, reason };
                self.insist(|node| call!(node, SettleErasure, request.clone()));
            }
            let blockers = blockers(&self.node, &reference);
            let has = |kind: &str| blockers.contains(kind);
            let keep_new = has("new_events") && self.random.u8(..3) == 0;
            let decision = ErasureDecision {
                erase_kept: has("repeat"),
                erase_new: has("new_events") && !keep_new,
                keep_new,
                accept_unmatched: has("unmatched"),
            };
            if decision != ErasureDecision::default() {
                self.decide(&reference, &decision);
            }
        }
        self.attempt(|node| kimberlite::core::block_on(node.engine.run_erasures()));
    }

    /// A restore may have gone back to before the events that a call names by their offsets.
    fn has_offsets(&self, Call { request, .. }: &Call) -> bool {
        request.offsets.iter().all(|offset| {
            let condition = format!("id = {} AND next_offset > {offset}", request.stream_id);
            !self
                .node
                .column(&format!("SELECT name FROM _streams WHERE {condition}"))
                .unwrap()
                .is_empty()
        })
    }

    fn decide(&mut self, reference: &str, decision: &ErasureDecision) {
        println!("  {reference}: {decision:?}");
        let request = EraseRequest { reference: reference.into(), ..Default::default() };
        let tagged = Tagged::from(Request::Erase(request)).with(tag::DECISION, decision.clone());
        self.attempt(|node| node.execute(tagged.clone()));
        if decision.keep_new {
            let own = self.calls.iter_mut().filter(|call| call.request.reference == reference);
            for call in own {
                call.sources.retain(|serial| !call.derived.contains(serial));
                call.derived.clear();
            }
        }
    }
}
