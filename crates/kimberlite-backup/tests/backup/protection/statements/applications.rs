//! What writers, the reader and analysts do.

use std::collections::BTreeSet;

use data_encoding::HEXLOWER;
use kimberlite_crypto::{KeyRing, decrypt_object};
use kimberlite_wire::*;

use super::super::node::{Node, call};
use super::{MAILS, PERSONS, Row, World};

/// A person's subjects. Only the first is ever supplied to a hold, which keeps it permanently.
pub fn subjects_of(person: u8) -> [String; 2] {
    [format!("patient/{person}"), format!("lab/{person}-of-the-model")]
}

/// The other spelling under which some of a person's events are stored.
pub fn variant_of(subject: &str) -> String {
    subject.replace("patient", "Patient")
}

pub fn marker(serial: u64) -> String {
    format!("<secret {serial:05}>")
}

/// The readable events, found without the index.
pub fn readable(node: &Node) -> Vec<Row> {
    let sql = "SELECT concat_ws(' ', data ->> 'n', s.id, e.id, position, subject) \
               FROM _events e JOIN _streams s ON s.name = stream WHERE length(data) > 0";
    let row = |text: &String| {
        let fields = Vec::from_iter(text.split(' '));
        let [serial, stream_id, offset, position] =
            [0, 1, 2, 3].map(|at| fields[at].parse().unwrap());
        Row { serial, stream_id, offset, position, subject: fields[4].into() }
    };
    node.column(sql).unwrap().iter().map(row).collect()
}

impl World {
    pub(super) fn append(&mut self) {
        let stream_id = self.streams[[0, 0, 1, 2, 2][self.random.usize(..5)]];
        let count = self.random.usize(1..4);
        let subject = |_| subjects_of(self.random.u8(..PERSONS))[self.random.usize(..2)].clone();
        let mut subjects = Vec::from_iter((0..count).map(subject));
        if self.random.u8(..12) == 0 {
            subjects[0] = variant_of(&subjects[0]);
        }
        self.write(stream_id, &subjects);
    }

    pub(super) fn write(&mut self, stream_id: u64, subjects: &[String]) {
        let mut events = Vec::new();
        for subject in subjects {
            self.serial += 1;
            self.subjects.insert(self.serial, subject.clone());
            // Large events complete segments, which then get index files.
            let padding = if self.random.u8(..6) == 0 { 30_000 } else { 0 };
            let (n, text, flag) = (self.serial, marker(self.serial), self.random.u8(..2));
            let data = format!(r#"{{"n":{n},"text":"{text}","flag":{flag}}}{:padding$}"#, "");
            events.push(NewEvent::new(data).subject(subject).event_id(text));
        }
        self.insist(|node| node.append_events(stream_id, &events));
        self.events.extend(readable(&self.node).into_iter().map(|row| (row.serial, row)));
    }

    /// The reader handles all events and notices so far. It may first write about an event that it
    /// has copied.
    pub(super) fn update_read_model(&mut self) {
        if let Some(copies) = &self.read_model {
            let copy = self.random.choice(copies).and_then(|serial| self.events.get(serial));
            if let Some(row) = copy.cloned().filter(|_| self.is_writing && self.random.bool()) {
                self.derive(&row, row.subject.clone(), MAILS);
            }
            self.read_model = Some(readable(&self.node).iter().map(|row| row.serial).collect());
            let place = Place::before(self.node.engine.position() + 1);
            self.insist(|node| {
                let (name, owner) = ("search-index".to_string(), 1);
                let claim = ClaimReaderRequest { name: name.clone(), owner, ..Default::default() };
                let claim = Tagged::from(Request::ClaimReader(claim));
                node.execute(claim.with(tag::REMOVAL_NOTICES, true))?;
                call!(node, CommitReader, CommitReaderRequest { name, owner, place, release: true })
            });
        }
    }

    /// Both statements find subjects that their caller has not supplied.
    pub(super) fn query(&mut self) {
        let flagged = "FROM charts WHERE data ->> 'flag' = 1";
        let joined = format!("FROM orders WHERE subject IN (SELECT subject {flagged})");
        for from in [flagged, &joined] {
            self.insist(|node| node.column(&format!("SELECT count(*) {from}")));
        }
    }

    /// Looks up every subject as a found value, and decrypts the trail with each key in the files.
    pub(super) fn join(&mut self) {
        let all = BTreeSet::from_iter(self.subjects.values());
        let list = vec!["?/*found*/"; all.len()];
        let params = Vec::from_iter(all.into_iter().cloned().map(Value::String));
        let sql = format!("SELECT count(*) FROM _events WHERE subject IN ({})", list.join(", "));
        self.insist(|node| node.column_with(&sql, params.clone()));
        let records = "SELECT data ->> 'findings' FROM _audit WHERE event = 'query_found'";
        let records = self.node.column(records).unwrap();
        let stored = self.node.stored_text();
        for key in stored.split('\u{2}').filter_map(|rest| rest.get(..44)) {
            let Ok(ring) = KeyRing::parse(key) else { continue };
            let known = self.findings.entry(key.into()).or_default();
            for object in records.iter().map(|text| HEXLOWER.decode(text.as_bytes()).unwrap()) {
                let text = decrypt_object(&ring, "the field findings", &object).unwrap_or_default();
                known.push_str(str::from_utf8(&text).unwrap().trim());
            }
        }
        for Row { subject, .. } in readable(&self.node) {
            assert!(self.findings.values().any(|text| text.contains(&subject)), "{subject}");
        }
    }

    /// A suspension after a restore stays, so that it can protect events.
    pub(super) fn expire(&mut self) {
        if !self.node.status("").unwrap().is_expiry_suspended {
            self.insist(|node| call!(node, Expire, ExpireRequest::default()));
        }
    }

    pub(super) fn compact(&mut self) {
        self.insist(|node| node.engine.compact_now());
    }
}
