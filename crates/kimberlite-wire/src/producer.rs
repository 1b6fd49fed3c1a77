//! The sequence numbers of a producer, by which appends happen exactly once. The session uses them,
//! and so does a client of an embedded database.

use std::collections::VecDeque;

use crate::error::AppendKey;
use crate::generated_contract::limit;
use crate::generated_messages::Request;

/// An unknown outcome keeps those of all later numbers in the server's memory. After this many
/// numbers, a new producer costs less than that.
const MAX_SPAN_OVER_UNRESOLVED: usize = 64;

impl Request {
    /// The key of an append or a transaction; `None` without a producer, and for other requests.
    pub const fn append_key(&self) -> Option<AppendKey> {
        let (producer_id, sequence) = match self {
            Request::Append(append) => (append.producer_id, append.sequence),
            Request::Transact(transact) => (transact.producer_id, transact.sequence),
            Request::AppendIf(append) => (append.producer_id, append.sequence),
            Request::CommitCommand(command) => (command.producer_id, command.sequence),
            _ => return None,
        };
        if producer_id == 0 { None } else { Some(AppendKey { producer_id, sequence }) }
    }

    /// Numbers an append or a transaction. Other requests have no numbers.
    pub const fn set_append_key(&mut self, key: AppendKey, acked_below: u64) {
        let numbers = (key.producer_id, key.sequence, acked_below);
        match self {
            Request::Append(r) => (r.producer_id, r.sequence, r.acked_below) = numbers,
            Request::Transact(r) => (r.producer_id, r.sequence, r.acked_below) = numbers,
            Request::AppendIf(r) => (r.producer_id, r.sequence, r.acked_below) = numbers,
            Request::CommitCommand(r) => (r.producer_id, r.sequence, r.acked_below) = numbers,
            _ => {}
        }
    }
}

/// The state of a number that was taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NumberState {
    /// Its append is in progress.
    Pending,
    /// The outcome of its append is unknown; the caller has the key.
    Unresolved,
    /// The outcome is known.
    Settled,
}

/// The result of [`ProducerTable::take`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Take {
    /// A new number for an append, and the `acked_below` to send with it.
    Number {
        /// The producer and the number.
        key: AppendKey,
        /// The outcome of every number below this one is known.
        acked_below: u64,
    },
    /// The limit of appends in progress is reached: wait until the outcome of one is known.
    Wait,
    /// Open a producer first and pass its id to [`ProducerTable::opened`].
    Open,
}

/// The numbers of the producer in use. A producer that has expired, or whose window is blocked by
/// unknown outcomes, is replaced by a new one. Its appends in progress keep their keys.
#[derive(Debug, Default)]
pub struct ProducerTable {
    producer_id: Option<u64>,
    /// The oldest number whose outcome is not known. `states[0]` belongs to it.
    acked_below: u64,
    states: VecDeque<NumberState>,
    unresolved: usize,
    /// A producer is being opened.
    opening: bool,
}

impl ProducerTable {
    /// A table without a producer.
    pub fn new() -> ProducerTable {
        ProducerTable::default()
    }

    /// The producer in use.
    pub const fn producer_id(&self) -> Option<u64> {
        self.producer_id
    }

    /// Starts to use a producer that was just opened.
    pub fn opened(&mut self, producer_id: u64) {
        *self = ProducerTable { producer_id: Some(producer_id), acked_below: 1, ..Self::default() };
    }

    /// Whether the caller must open a producer now. Returns `false` if none is needed or another
    /// caller is opening one; otherwise nobody else is asked to until
    /// [`ProducerTable::opening_ended`].
    pub fn start_opening(&mut self) -> bool {
        let starts = !self.opening && self.needs_producer();
        self.opening |= starts;
        starts
    }

    /// Notes that the attempt to open a producer has ended, successfully or not.
    pub fn opening_ended(&mut self) {
        self.opening = false;
    }

    /// Stops using a producer that has expired. Returns whether it was in use.
    pub fn expired(&mut self, producer_id: u64) -> bool {
        let in_use = self.producer_id == Some(producer_id);
        if in_use {
            *self = ProducerTable { opening: self.opening, ..ProducerTable::default() };
        }
        in_use
    }

    /// Whether [`ProducerTable::take`] would return a number.
    pub fn has_number(&self) -> bool {
        self.producer_id.is_some() && !self.is_blocked() && !self.is_full()
    }

    /// Whether [`ProducerTable::take`] would ask for a producer.
    pub fn needs_producer(&self) -> bool {
        self.producer_id.is_none() || self.is_blocked()
    }

    /// Whether unknown outcomes block the window, so that a new producer is needed.
    fn is_blocked(&self) -> bool {
        self.unresolved > 0 && self.states.len() >= MAX_SPAN_OVER_UNRESOLVED
    }

    fn is_full(&self) -> bool {
        self.states.len() as u64 >= limit::OUTSTANDING_APPENDS
    }

    /// Takes a number for a new append.
    pub fn take(&mut self) -> Take {
        let Some(producer_id) = self.producer_id.filter(|_| !self.is_blocked()) else {
            return Take::Open;
        };
        if self.is_full() {
            return Take::Wait;
        }
        let sequence = self.acked_below + self.states.len() as u64;
        self.states.push_back(NumberState::Pending);
        let key = AppendKey { producer_id, sequence };
        Take::Number { key, acked_below: self.acked_below }
    }

    /// The `acked_below` to send with an existing key. It never includes the key itself, because a
    /// repeat asks for that outcome.
    ///
    /// Of another producer, or one that is no longer in use, only the window is known: whoever uses
    /// number n knows the outcome of n minus [`limit::OUTSTANDING_APPENDS`]. With that, the server
    /// need not keep every outcome, but keeps those that may still be requested.
    pub fn acked_below(&self, key: AppendKey) -> u64 {
        if self.producer_id == Some(key.producer_id) {
            return self.acked_below.min(key.sequence);
        }
        key.sequence.saturating_sub(limit::OUTSTANDING_APPENDS - 1).max(1)
    }

    /// Notes that the outcome is known, or that the append was not and will not be sent. Repeated
    /// calls have no effect.
    pub fn settled(&mut self, key: AppendKey) {
        let Some(state) = self.state_mut(key) else {
            return;
        };
        let before = std::mem::replace(state, NumberState::Settled);
        self.unresolved -= usize::from(before == NumberState::Unresolved);
        while self.states.front() == Some(&NumberState::Settled) {
            self.states.pop_front();
            self.acked_below += 1;
        }
    }

    /// Notes that the append was sent but its outcome is unknown. The number is kept until it is
    /// settled.
    pub fn unresolved(&mut self, key: AppendKey) {
        if let Some(state @ NumberState::Pending) = self.state_mut(key) {
            *state = NumberState::Unresolved;
            self.unresolved += 1;
        }
    }

    fn state_mut(&mut self, key: AppendKey) -> Option<&mut NumberState> {
        if self.producer_id != Some(key.producer_id) {
            return None;
        }
        let index = key.sequence.checked_sub(self.acked_below)?;
        self.states.get_mut(usize::try_from(index).ok()?)
    }
}
