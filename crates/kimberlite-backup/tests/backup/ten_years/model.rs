//! What the shared stream must contain, derived only from the documented rules.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde::{Deserialize, Serialize};

pub const STREAM: &str = "accounts";
pub const PERIOD_DAYS: u64 = 400;
/// There are fewer values than accounts, so that they conflict.
pub const EMAILS: [&str; 4] = ["a@example.com", "b@example.com", "c@example.com", "d@example.com"];

/// The aggregate's state. The count reveals lost events whose amounts cancel each other.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Account {
    pub balance: i64,
    pub movements: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Change {
    Moved { amount: i64 },
    EmailChanged { email: Option<String> },
    Summarized { balance: i64, movements: u64 },
}

pub fn evolve(account: &mut Account, change: Change) {
    match change {
        Change::Moved { amount } => {
            account.balance += amount;
            account.movements += 1;
        }
        Change::EmailChanged { .. } => {}
        Change::Summarized { balance, movements } => *account = Account { balance, movements },
    }
}

pub fn subject(account: u64) -> String {
    format!("account/{account}")
}

/// One command, with the events of each account.
#[derive(Clone, Debug)]
pub struct Request {
    pub id: String,
    pub parts: Vec<(u64, Vec<Change>)>,
}

#[derive(Clone, Debug)]
pub struct Event {
    pub account: u64,
    pub change: Change,
    pub day: u64,
    /// The offsets of its block.
    pub block: Range<usize>,
    pub is_erased: bool,
    /// Once it has expired, the number of calls of `erase` before that.
    pub expiry: Option<u64>,
}

impl Event {
    pub fn is_readable(&self) -> bool {
        !self.is_erased && self.expiry.is_none()
    }

    pub fn is_claim(&self) -> bool {
        matches!(self.change, Change::EmailChanged { .. })
    }

    pub fn email(&self) -> Option<&str> {
        match &self.change {
            Change::EmailChanged { email } => email.as_deref(),
            Change::Moved { .. } | Change::Summarized { .. } => None,
        }
    }

    fn is_summary(&self) -> bool {
        matches!(self.change, Change::Summarized { .. })
    }
}

/// How far an account was erased. Such an account gets no further events.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Erasure {
    OneEvent,
    /// A hold has kept its events.
    Waiting,
    Complete,
}

#[derive(Clone, Copy)]
enum Protection {
    Hold,
    Summary,
    UniqueValue,
}

/// The due events of one expiry.
#[derive(Debug, Default, PartialEq)]
pub struct ExpiryCounts {
    pub expired: u64,
    pub hold: u64,
    pub summary: u64,
    pub unique_value: u64,
    pub shared_block: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Model {
    /// By offset.
    pub events: Vec<Event>,
    /// The number of events that the migration has written.
    pub imported: usize,
    /// The committed requests, with their offsets.
    pub requests: Vec<(Request, Range<usize>)>,
    pub dormant: BTreeSet<u64>,
    pub holds: BTreeSet<u64>,
    pub erasures: BTreeMap<u64, Erasure>,
    pub erase_calls: u64,
    /// The newest signed checkpoint.
    pub checkpoint: Option<String>,
}

impl Model {
    pub fn accounts(&self) -> BTreeSet<u64> {
        self.events.iter().map(|event| event.account).collect()
    }

    /// Whether no erasure has concerned an account.
    pub fn is_intact(&self, account: u64) -> bool {
        !self.erasures.contains_key(&account)
    }

    pub fn active(&self) -> Vec<u64> {
        let is_active = |account: &u64| self.is_intact(*account) && !self.dormant.contains(account);
        self.accounts().into_iter().filter(is_active).collect()
    }

    pub fn events_of(&self, account: u64) -> impl DoubleEndedIterator<Item = &Event> {
        self.events.iter().filter(move |event| event.account == account)
    }

    /// The state according to all movements, including removed ones. It ignores summaries.
    pub fn true_state(&self, account: u64) -> Account {
        let mut state = Account::default();
        for event in self.events_of(account) {
            if let Change::Moved { amount } = event.change {
                state.balance += amount;
                state.movements += 1;
            }
        }
        state
    }

    pub fn newest_claim(&self, account: u64) -> Option<&Event> {
        self.events_of(account).rfind(|event| event.is_claim())
    }

    /// The owner of each value that has one. Panics if a value has two.
    pub fn owners(&self) -> BTreeMap<&str, u64> {
        let mut owners = BTreeMap::new();
        for account in self.accounts() {
            let claim = self.newest_claim(account).filter(|claim| claim.is_readable());
            if let Some(email) = claim.and_then(Event::email) {
                assert_eq!(owners.insert(email, account), None, "{email} has two owners");
            }
        }
        owners
    }

    /// Whether a request claims a value that another account owns.
    pub fn has_conflict(&self, request: &Request) -> bool {
        let owners = self.owners();
        for (account, changes) in &request.parts {
            for change in changes {
                if let Change::EmailChanged { email: Some(email) } = change
                    && owners.get(email.as_str()).is_some_and(|owner| owner != account)
                {
                    return true;
                }
            }
        }
        false
    }

    /// A command's events for one account share a block.
    pub fn commit(&mut self, request: Request, day: u64) {
        let start = self.events.len();
        for (account, changes) in &request.parts {
            let block = self.events.len()..self.events.len() + changes.len();
            for change in changes {
                self.events.push(Event {
                    account: *account,
                    change: change.clone(),
                    day,
                    block: block.clone(),
                    is_erased: false,
                    expiry: None,
                });
            }
        }
        self.requests.push((request, start..self.events.len()));
    }

    /// Declares all events so far as imported. A migration gives each its own block.
    pub fn seal(&mut self) {
        self.imported = self.events.len();
        for (offset, event) in self.events.iter_mut().enumerate() {
            event.block = offset..offset + 1;
        }
    }

    pub fn erase(&mut self, account: u64) {
        self.erase_calls += 1;
        if self.holds.contains(&account) {
            self.erasures.insert(account, Erasure::Waiting);
            return;
        }
        self.erasures.insert(account, Erasure::Complete);
        for event in &mut self.events {
            event.is_erased |= event.account == account && event.expiry.is_none();
        }
    }

    pub fn erase_event(&mut self, offset: usize) {
        self.erase_calls += 1;
        self.events[offset].is_erased = true;
        self.erasures.insert(self.events[offset].account, Erasure::OneEvent);
    }

    /// Expires the blocks that are due at the end of a day, and have no protected event.
    pub fn expire(&mut self, today: u64) -> ExpiryCounts {
        let mut counts = ExpiryCounts::default();
        let mut expiring = Vec::new();
        for (offset, event) in self.events.iter().enumerate() {
            if event.expiry.is_some() || event.day + PERIOD_DAYS > today {
                continue;
            }
            match self.protection(offset) {
                Some(Protection::Hold) => counts.hold += 1,
                Some(Protection::Summary) => counts.summary += 1,
                Some(Protection::UniqueValue) => counts.unique_value += 1,
                None if event.block.clone().any(|other| self.protection(other).is_some()) => {
                    counts.shared_block += 1;
                }
                None => expiring.push(offset),
            }
        }
        counts.expired = expiring.len() as u64;
        for offset in expiring {
            self.events[offset].expiry = Some(self.erase_calls);
        }
        counts
    }

    fn protection(&self, offset: usize) -> Option<Protection> {
        let event = &self.events[offset];
        let later = || self.events[offset + 1..].iter().filter(|it| it.account == event.account);
        if event.is_erased {
            None
        } else if self.holds.contains(&event.account) {
            Some(Protection::Hold)
        } else if !later().any(|it| it.is_summary() && it.is_readable()) {
            Some(Protection::Summary)
        } else if event.email().is_some() && !later().any(Event::is_claim) {
            // The later summary stays, so the subject never expires as a whole.
            Some(Protection::UniqueValue)
        } else {
            None
        }
    }

    /// The offsets of the events that match.
    pub fn offsets(&self, matches: impl Fn(&Event) -> bool) -> BTreeSet<u64> {
        let all = (0..).zip(&self.events);
        all.filter(|(_, event)| matches(event)).map(|(offset, _)| offset).collect()
    }

    /// The offset after the expired events at the stream's start.
    pub fn first_offset(&self) -> u64 {
        self.events.iter().take_while(|event| event.expiry.is_some()).count() as u64
    }
}
