//! Reads the votes that pass over the network. A vote that is forgotten or given twice seldom leads
//! to two leaders, so it is caught where it happens.

use std::collections::BTreeMap;

/// In a frame: the request's id, then in a request the addressee's id and the kind.
const ID_AT: usize = 4;
const BODY_AT: usize = 12;
const ADDRESSEE_AT: usize = BODY_AT + 20;
const KIND_AT: usize = BODY_AT + 28;
const VOTE_REQUEST: u8 = 3;

#[derive(Debug, Default)]
pub struct Votes {
    /// By connection and id: who was asked, for which term and candidate.
    asked: BTreeMap<(u64, u64), (u64, (u64, u64))>,
    /// The candidate, by voter and term.
    given: BTreeMap<(u64, u64), u64>,
}

fn number(frame: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(*frame[at..].first_chunk().expect("a whole frame"))
}

/// Term and candidate, unless the vote only names who was elected.
fn vote(frame: &[u8], at: usize) -> Option<(u64, u64)> {
    (frame[at + 16] == 0).then(|| (number(frame, at), number(frame, at + 8)))
}

impl Votes {
    /// Looks at whole frames that one end of a connection writes.
    pub fn watch(&mut self, connection: u64, is_request: bool, mut written: &[u8]) {
        while let Some(len) = written.first_chunk().map(|len| u32::from_le_bytes(*len)) {
            let (frame, rest) = written.split_at(BODY_AT + len as usize);
            match is_request {
                true => self.request(connection, frame),
                false => self.reply(connection, frame),
            }
            written = rest;
        }
    }

    fn request(&mut self, connection: u64, frame: &[u8]) {
        if frame[KIND_AT] == VOTE_REQUEST
            && let Some((term, candidate)) = vote(frame, KIND_AT + 1)
        {
            self.give(candidate, term, candidate);
            let voter = number(frame, ADDRESSEE_AT);
            self.asked.insert((connection, number(frame, ID_AT)), (voter, (term, candidate)));
        }
    }

    fn reply(&mut self, connection: u64, frame: &[u8]) {
        if let Some((voter, asked)) = self.asked.remove(&(connection, number(frame, ID_AT)))
            && frame[BODY_AT] == 0
            && vote(frame, BODY_AT + 1) == Some(asked)
        {
            self.give(voter, asked.0, asked.1);
            crate::trace::count("votes granted");
        }
    }

    fn give(&mut self, voter: u64, term: u64, candidate: u64) {
        let first = *self.given.entry((voter, term)).or_insert(candidate);
        assert_eq!(first, candidate, "member {voter:016x} voted twice in term {term}");
    }

    /// The last term in which a member has told another of its vote.
    pub fn last_term(&self, voter: u64) -> u64 {
        let last = self.given.range((voter, 0)..=(voter, u64::MAX)).next_back();
        last.map_or(0, |((_, term), _)| *term)
    }
}
