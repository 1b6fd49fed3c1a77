//! Audit windows: the time during which one start record covers what a principal repeats.

use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use kimberlite_wire::{Error, Origin};
use tokio::sync::watch;

use super::deliveries::{Deliveries, Delivery};
use super::records::{AccessTotals, RecordedFilter};
use super::statement_records::AuditedStatement;
use crate::caller::{Caller, CallerSource, Requester};
use crate::grants::Grants;

/// How many start records a window remembers. If one was dropped, a repeat is recorded again.
const MAX_RECORDS: usize = 64;

/// What a window is about.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct WindowKey {
    pub(super) tenant_id: u64,
    principal: String,
    /// The person and the purpose, so that no window joins two of them.
    actor: Option<(String, String)>,
    /// Two tokens can have one name, and a stolen token is used from another address.
    source: Option<Arc<CallerSource>>,
    /// The same statement sees other streams with other grants.
    grants: Option<Grants>,
    pub(super) subject: WindowSubject,
}

impl WindowKey {
    pub(super) fn new(caller: &Caller, subject: WindowSubject) -> WindowKey {
        WindowKey {
            tenant_id: caller.tenant_id(),
            principal: caller.principal().to_string(),
            actor: caller.actor().map(|actor| (actor.user.clone(), actor.purpose.clone())),
            source: caller.source().cloned(),
            grants: caller
                .grants()
                .filter(|_| {
                    matches!(
                        subject,
                        WindowSubject::Statement(_) | WindowSubject::Stream { id: 0, .. }
                    )
                })
                .cloned(),
            subject,
        }
    }

    pub(super) fn requester(&self) -> Requester<'_> {
        let mut origin = Origin::new(&self.principal, None);
        if let Some((user, purpose)) = &self.actor {
            (origin.acting_for, origin.purpose) = (user, purpose);
        }
        Requester::new(origin, self.source.as_deref())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum WindowSubject {
    Stream {
        /// 0 for a search of all streams.
        id: u64,
        operation: &'static str,
        filter: Option<RecordedFilter>,
    },
    Statement(AuditedStatement),
    /// Entries of the log with events of this tenant. Their indexes take the place of offsets.
    Log {
        tenant_id: u64,
    },
}

/// A start record that is durable or being written.
#[derive(Clone, Debug)]
pub(super) struct StartRecord {
    pub(super) id: u64,
    /// The offsets that it allows to be read; empty for a statement.
    pub(super) offsets: Range<u64>,
    /// It covers no event with a later timestamp.
    pub(super) until_ns: u64,
    /// For an open-ended access, its id and everything that was sent under the record.
    pub(super) delivered: Option<(String, Deliveries)>,
    /// The result of writing it.
    pub(super) written: watch::Receiver<Option<Result<(), Error>>>,
}

/// An open window, as a caller sees it that reads under it.
#[derive(Debug)]
pub(super) struct JoinedWindow {
    pub(super) id: u64,
    pub(super) name: Arc<str>,
    /// The records that must be durable first.
    pub(super) records: Vec<StartRecord>,
}

#[derive(Debug)]
pub(super) struct AuditWindow {
    pub(super) id: u64,
    /// Unlike `id`, it also differs from the windows of other processes.
    pub(super) name: Arc<str>,
    pub(super) ends: Instant,
    pub(super) records: VecDeque<StartRecord>,
    /// The stream's name; empty for a statement.
    pub(super) stream: String,
    pub(super) totals: AccessTotals,
    /// How many events, or rows of a statement, the first start record stands for.
    pub(super) recorded_events: u64,
}

impl AuditWindow {
    /// The records that together cover these offsets up to the timestamp `newest_ns`, if they do.
    fn covering(&self, offsets: &Range<u64>, newest_ns: u64) -> Option<Vec<StartRecord>> {
        let mut found = Vec::new();
        let mut next = offsets.start;
        loop {
            let adjacent =
                self.records.iter().filter(|r| r.offsets.start <= next && newest_ns <= r.until_ns);
            let farthest = adjacent.max_by_key(|record| record.offsets.end)?;
            found.push(farthest.clone());
            if farthest.offsets.end >= offsets.end {
                return Some(found);
            }
            if farthest.offsets.end <= next {
                return None;
            }
            next = farthest.offsets.end;
        }
    }

    pub(super) fn remember(&mut self, record: StartRecord) {
        self.records.push_back(record);
        if self.records.len() > MAX_RECORDS {
            self.records.pop_front();
        }
    }

    /// Notes a delivery under a start record. False if the closing record could not list it.
    #[must_use]
    pub(super) fn deliver(&mut self, record_id: u64, delivery: &Delivery) -> bool {
        let record = self.records.iter_mut().rfind(|record| record.id == record_id);
        record.is_some_and(|r| r.delivered.as_mut().is_none_or(|(_, list)| list.add(delivery)))
    }

    /// The deliveries of its open-ended accesses by their ids, if it has any.
    pub(super) fn deliveries(&self) -> Option<serde_json::Value> {
        let lists = self.records.iter().filter_map(|record| record.delivered.as_ref());
        let by_id: serde_json::Map<_, _> =
            lists.map(|(id, list)| (id.clone(), list.to_json())).collect();
        (!by_id.is_empty()).then(|| by_id.into())
    }

    /// Whether any of its start records is durable.
    pub(super) fn is_recorded(&self) -> bool {
        self.records.iter().any(|record| matches!(*record.written.borrow(), Some(Ok(()))))
    }

    /// Adds events that were sent.
    pub(super) fn add(&mut self, first_offset: u64, end_offset: u64) {
        let totals = &mut self.totals;
        if totals.events == 0 {
            totals.first_offset = first_offset;
        }
        totals.first_offset = totals.first_offset.min(first_offset);
        totals.end_offset = totals.end_offset.max(end_offset);
        totals.events += end_offset - first_offset;
    }
}

#[derive(Debug, Default)]
pub(super) struct AuditWindows {
    pub(super) open: HashMap<WindowKey, AuditWindow>,
    /// Every window in the order of its end, including those that were replaced since.
    order: VecDeque<(Instant, u64, WindowKey)>,
    last_id: u64,
}

impl AuditWindows {
    pub(super) fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// The window that is open for this key, if it has not ended.
    pub(super) fn current(&mut self, key: &WindowKey) -> Option<&mut AuditWindow> {
        self.open.get_mut(key).filter(|window| Instant::now() < window.ends)
    }

    /// The window with this id, if it is still open.
    pub(super) fn with_id(&mut self, key: &WindowKey, id: u64) -> Option<&mut AuditWindow> {
        self.open.get_mut(key).filter(|window| window.id == id)
    }

    /// Counts a call under the open window, if there is one whose records cover these offsets.
    pub(super) fn join(
        &mut self,
        key: &WindowKey,
        offsets: &Range<u64>,
        delivery: &Delivery,
        newest_ns: u64,
    ) -> Option<JoinedWindow> {
        let window = self.current(key)?;
        let records = window.covering(offsets, newest_ns)?;
        // An open-ended access is always covered by a single record.
        window.deliver(records.first()?.id, delivery).then_some(())?;
        window.totals.calls += 1;
        Some(JoinedWindow { id: window.id, name: window.name.clone(), records })
    }

    /// Opens a window; returns the one that it replaces, which has ended.
    pub(super) fn insert(&mut self, key: &WindowKey, window: AuditWindow) -> Option<AuditWindow> {
        self.order.push_back((window.ends, window.id, key.clone()));
        self.open.insert(key.clone(), window)
    }

    /// When the next window ends.
    pub(super) fn next_end(&self) -> Option<Instant> {
        self.order.front().map(|(ends, _, _)| *ends)
    }

    /// Removes the next window that has ended by now, or any if `all` is set.
    pub(super) fn take_ended(
        &mut self,
        now: Instant,
        all: bool,
    ) -> Option<(WindowKey, AuditWindow)> {
        while self.next_end().is_some_and(|ends| all || ends <= now) {
            let (_, id, key) = self.order.pop_front()?;
            if self.with_id(&key, id).is_some() {
                let window = self.open.remove(&key)?;
                return Some((key, window));
            }
        }
        None
    }
}
