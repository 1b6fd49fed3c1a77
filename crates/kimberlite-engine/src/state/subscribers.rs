//! A tenant's `follow` subscriptions, indexed by what they match, so that an append costs nothing
//! for the others.
//!
//! The committer looks up each block's stream, name prefixes, types and subjects. A key that matches
//! is removed until its subscriber has begun to read, so a slow subscriber costs nothing either.
//! Keys are hashes and ignore grants: a subscriber can be woken in vain, but is never missed.
//! Unmatched subscribers are woken after a delay, only to report their progress.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::task::{Wake, Waker};
use std::time::{Duration, Instant};

use kimberlite_log::AttributeFilter;
use kimberlite_wire::attributes::ERASED_TYPE;
use kimberlite_wire::block::{BlockHeader, BlockView};
use kimberlite_wire::{Attribute, DataClass, EventFilter};

use super::stream::Stream;
use crate::sync::{AtomicBool, Mutex, Ordering, lock};

#[cfg(all(test, shuttle))]
#[path = "subscriber_schedules.rs"]
mod schedules;

/// The delay of progress reports grows with the number of subscribers, which bounds their rate.
const PROGRESS_MS_EACH: u64 = 5;
const MIN_PROGRESS_MS: u64 = 50;
const MAX_PROGRESS_MS: u64 = 10_000;

/// The value in a key that matches every event.
const ANY_VALUE: u64 = 0;

/// The scope of subscribers to removal notices. No stream has this id.
const REMOVALS: u64 = 0;

/// Calls a waker at a given time.
pub(crate) type Timer = Arc<dyn Fn(Instant, &Waker) + Send + Sync>;

/// A scope (a stream id, or the hash of a class and a prefix), a value's hash and a subscriber's id.
type Key = (u64, u64, u64);

#[derive(Default)]
pub(crate) struct Subscribers {
    has_any: AtomicBool,
    registry: Mutex<Registry>,
}

#[derive(Default)]
struct Registry {
    last_id: u64,
    entries: BTreeMap<u64, Entry>,
    keys: BTreeSet<Key>,
    /// The number of subscribers to all streams, by the length of their prefix.
    prefix_lengths: BTreeMap<usize, usize>,
    /// The subscribers to wake once the applied entries are visible.
    matched: Vec<u64>,
    is_progress_scheduled: bool,
}

struct Entry {
    /// The sorted hashes of the filter's types, if its keys are subjects.
    types: Vec<u64>,
    removed_keys: Vec<Key>,
    /// Nothing has matched between the last call of `take_matches` and this position.
    first_match: u64,
    is_listed: bool,
    waker: Option<Waker>,
    timer: Timer,
}

/// One subscription's registration, which ends when it is dropped.
pub(crate) struct Subscriber {
    all: Arc<Subscribers>,
    id: u64,
    keys: Vec<Key>,
    prefix_length: Option<usize>,
}

impl Subscribers {
    /// Registers a subscription to one stream or, for the id 0, to all.
    pub(crate) fn add(
        self: &Arc<Self>,
        stream_id: u64,
        filter: &EventFilter,
        timer: Timer,
    ) -> Subscriber {
        let prefix = &filter.stream_prefix;
        let classes = DataClass::ALL.iter().filter(|class| filter.passes_stream(prefix, **class));
        let scopes: Vec<u64> = match stream_id {
            0 => classes.map(|class| prefix_scope(*class, prefix.as_bytes())).collect(),
            _ => vec![stream_id],
        };
        let types = hashes(Attribute::Type, &filter.types);
        // Any event can become a tombstone before it is read.
        let allows_all = types.is_empty() || filter.types.iter().any(|name| name == ERASED_TYPE);
        let (values, types) = match filter.subjects.is_empty() {
            true if allows_all => (vec![ANY_VALUE], Vec::new()),
            true => (types, Vec::new()),
            false => (hashes(Attribute::Subject, &filter.subjects), types),
        };
        let mut registry = lock(&self.registry);
        registry.last_id += 1;
        let (id, prefix_length) = (registry.last_id, (stream_id == 0).then_some(prefix.len()));
        let keys_in = |scope| values.iter().map(move |value| (scope, *value, id));
        let keys: Vec<Key> = scopes.into_iter().flat_map(keys_in).collect();
        let removed_keys = keys.clone();
        let entry =
            Entry { types, removed_keys, first_match: 0, is_listed: false, waker: None, timer };
        registry.entries.insert(id, entry);
        if let Some(length) = prefix_length {
            *registry.prefix_lengths.entry(length).or_default() += 1;
        }
        self.has_any.store(true, Ordering::SeqCst);
        Subscriber { all: self.clone(), id, keys, prefix_length }
    }

    /// Finds the subscribers of a block that is being applied.
    pub(super) fn note(&self, stream: &Stream, block: (&BlockHeader, &[u8]), position: u64) {
        if !self.has_any.load(Ordering::SeqCst) {
            return;
        }
        let (identity, mut registry) = (&stream.identity, lock(&self.registry));
        registry.note(identity.stream_id, block, position);
        let mut shortest = 0;
        while !stream.is_internal()
            && let Some((&length, _)) = registry.prefix_lengths.range(shortest..).next()
            && let Some(prefix) = identity.name.as_bytes().get(..length)
        {
            registry.note(prefix_scope(identity.data_class, prefix), block, position);
            shortest = length + 1;
        }
    }

    /// Finds the subscribers to removal notices, for a removal that is being applied.
    pub(super) fn note_removal(&self, position: u64) {
        lock(&self.registry).take_keys(REMOVALS, [ANY_VALUE; 2], None, position);
    }

    /// Finds the subscribers of a stream whose deletion is being applied.
    pub(super) fn note_deletion(&self, stream_id: u64, position: u64) {
        lock(&self.registry).take_keys(stream_id, [0, u64::MAX], None, position);
    }

    /// Wakes the subscribers of the blocks that have become visible, and the others later.
    pub(super) fn wake_matched(self: &Arc<Self>) {
        if !self.has_any.load(Ordering::SeqCst) {
            return;
        }
        let (mut registry, mut wakers) = (lock(&self.registry), Vec::new());
        let Registry { entries, matched, is_progress_scheduled, .. } = &mut *registry;
        let schedules = matched.len() < entries.len() && !*is_progress_scheduled;
        *is_progress_scheduled |= schedules;
        for id in matched.drain(..) {
            if let Some(entry) = entries.get_mut(&id) {
                entry.is_listed = false;
                wakers.extend(entry.waker.take());
            }
        }
        let timer = entries.values().next().filter(|_| schedules).map(|entry| entry.timer.clone());
        let delay_ms = entries.len() as u64 * PROGRESS_MS_EACH;
        drop(registry);
        wakers.into_iter().for_each(Waker::wake);
        if let Some(timer) = timer {
            let delay = Duration::from_millis(delay_ms.clamp(MIN_PROGRESS_MS, MAX_PROGRESS_MS));
            timer(Instant::now() + delay, &Arc::new(ProgressDue(Arc::downgrade(self))).into());
        }
    }

    pub(super) fn wake_all(&self) {
        let mut registry = lock(&self.registry);
        registry.is_progress_scheduled = false;
        let wakers: Vec<_> = registry.entries.values_mut().filter_map(|e| e.waker.take()).collect();
        drop(registry);
        wakers.into_iter().for_each(Waker::wake);
    }
}

impl std::fmt::Debug for Subscribers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Subscribers").finish_non_exhaustive()
    }
}

struct ProgressDue(Weak<Subscribers>);

impl Wake for ProgressDue {
    fn wake(self: Arc<ProgressDue>) {
        self.0.upgrade().inspect(|subscribers| subscribers.wake_all());
    }
}

/// Wakes the subscriber with this id, if it still exists.
struct SubscriberDue(Weak<Subscribers>, u64);

impl Wake for SubscriberDue {
    fn wake(self: Arc<SubscriberDue>) {
        let Some(subscribers) = self.0.upgrade() else { return };
        let mut registry = lock(&subscribers.registry);
        let waker = registry.entries.get_mut(&self.1).and_then(|entry| entry.waker.take());
        drop(registry);
        waker.into_iter().for_each(Waker::wake);
    }
}

impl Registry {
    fn note(&mut self, scope: u64, (header, bytes): (&BlockHeader, &[u8]), position: u64) {
        self.take_keys(scope, [ANY_VALUE; 2], None, position);
        if self.has_keys(scope)
            && header.has_attributes()
            && !header.view(bytes).is_ok_and(|view| self.note_events(scope, &view, position))
        {
            // The subscribers find out for themselves what a compacted block contains.
            self.take_keys(scope, [0, u64::MAX], None, position);
        }
    }

    fn has_keys(&self, scope: u64) -> bool {
        self.keys.range((scope, 0, 0)..).next().is_some_and(|key| key.0 == scope)
    }

    /// Returns whether the attributes could be read.
    fn note_events(&mut self, scope: u64, view: &BlockView<'_>, position: u64) -> bool {
        let mut columns =
            [Attribute::Type, Attribute::Subject].map(|a| view.attributes().column(a));
        let (mut previous, mut type_hash) = (None::<[&[u8]; 2]>, ANY_VALUE);
        for _ in 0..view.header.count {
            let values = columns.each_mut().map(|c| c.as_mut().map_or(Some(&[][..]), |c| c.next()));
            let [Some(event_type), Some(subject)] = values else { return false };
            if previous.is_none_or(|[previous, _]| previous != event_type) {
                type_hash = hash(Attribute::Type, event_type);
                self.take_keys(scope, [type_hash; 2], None, position);
                if !self.has_keys(scope) {
                    break;
                }
            }
            if previous.replace([event_type, subject]) != previous {
                let subject_hash = hash(Attribute::Subject, subject);
                self.take_keys(scope, [subject_hash; 2], Some(type_hash), position);
            }
        }
        true
    }

    /// Removes the keys in an inclusive range of values, and marks their subscribers as matched.
    fn take_keys(
        &mut self,
        scope: u64,
        [low, high]: [u64; 2],
        type_hash: Option<u64>,
        position: u64,
    ) {
        let (mut from, last) = ((scope, low, 0), (scope, high, u64::MAX));
        while let Some(&key) = self.keys.range(from..).next().filter(|key| **key <= last) {
            from = (scope, key.1, key.2 + 1);
            let Some(entry) = self.entries.get_mut(&key.2) else { continue };
            if entry.types.is_empty()
                || type_hash.is_none_or(|t| entry.types.binary_search(&t).is_ok())
            {
                self.keys.remove(&key);
                entry.removed_keys.push(key);
                entry.mark(key.2, position, &mut self.matched);
            }
        }
    }
}

impl Entry {
    fn mark(&mut self, id: u64, position: u64, matched: &mut Vec<u64>) {
        self.first_match = self.first_match.min(position);
        if !std::mem::replace(&mut self.is_listed, true) {
            matched.push(id);
        }
    }
}

impl Subscriber {
    /// Also matches each of the tenant's removals. Call it before [`Subscriber::take_matches`].
    pub(crate) fn match_removals(&mut self) {
        let key = (REMOVALS, ANY_VALUE, self.id);
        self.keys.push(key);
        if let Some(entry) = lock(&self.all.registry).entries.get_mut(&self.id) {
            entry.removed_keys.push(key);
        }
    }

    /// Call this before checking for new entries, so that none is missed.
    pub(crate) fn set_waker(&self, waker: &Waker) {
        if let Some(entry) = lock(&self.all.registry).entries.get_mut(&self.id) {
            entry.waker.get_or_insert_with(|| waker.clone()).clone_from(waker);
        }
    }

    /// Wakes it at a time, also if the log has not changed by then.
    pub(crate) fn wake_at(&self, time: Instant) {
        let timer = lock(&self.all.registry).entries.get(&self.id).map(|entry| entry.timer.clone());
        if let Some(timer) = timer {
            timer(time, &Arc::new(SubscriberDue(Arc::downgrade(&self.all), self.id)).into());
        }
    }

    /// The first and last position that the subscriber must read, in addition to those of earlier
    /// calls. The last is the newest visible one, and the first follows it if nothing has matched.
    /// `positions` returns the newest visible position, and the newest that is being applied.
    pub(crate) fn take_matches(&self, positions: &dyn Fn() -> (u64, u64)) -> (u64, u64) {
        let mut registry = lock(&self.all.registry);
        let Registry { entries, keys, matched, .. } = &mut *registry;
        let (visible, applied) = positions();
        let entry = entries.get_mut(&self.id).filter(|entry| entry.first_match <= visible);
        let Some(entry) = entry else { return (visible + 1, visible) };
        let first_match = std::mem::replace(&mut entry.first_match, u64::MAX);
        keys.extend(entry.removed_keys.drain(..));
        // The committer may have passed these entries while the keys were removed.
        if applied > visible {
            entry.mark(self.id, visible + 1, matched);
        }
        (first_match, visible)
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        let mut registry = lock(&self.all.registry);
        let entry = registry.entries.remove(&self.id);
        for key in &self.keys {
            registry.keys.remove(key);
        }
        registry.matched.retain(|id| *id != self.id);
        registry.prefix_lengths.retain(|length, count| {
            *count -= usize::from(Some(*length) == self.prefix_length);
            *count > 0
        });
        self.all.has_any.store(!registry.entries.is_empty(), Ordering::SeqCst);
        // Dropping a waker can run the executor's code.
        drop((registry, entry));
    }
}

/// Prefixes ignore the case of ASCII letters, and so does the hash.
fn prefix_scope(class: DataClass, prefix: &[u8]) -> u64 {
    !(u64::from(class.number()) << 32 | u64::from(AttributeFilter::hash_subject(prefix)))
}

fn hash(attribute: Attribute, value: &[u8]) -> u64 {
    u64::from(attribute.bit()) << 32 | u64::from(AttributeFilter::hash_subject(value))
}

fn hashes(attribute: Attribute, values: &[String]) -> Vec<u64> {
    let mut hashes: Vec<u64> =
        values.iter().map(|value| hash(attribute, value.as_bytes())).collect();
    hashes.sort_unstable();
    hashes
}
