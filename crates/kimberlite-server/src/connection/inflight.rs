//! The in-flight requests of a connection, each with its own waker, so that only woken requests are
//! polled.
//!
//! Responses are polled inside the connection's task: no task is spawned for a request, and a
//! wake-up only pushes a number onto a list. Slots and their wakers are reused.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Wake, Waker};
use std::time::Instant;

use kimberlite_wire::Operation;

use super::response_stream::ResponseStream;
use crate::budget::RequestReservation;
use crate::state::{Permit, ResponseFuture};

/// The woken slots, and the task to wake for them.
#[derive(Debug, Default)]
struct WakeList {
    state: Mutex<WakeListState>,
}

#[derive(Debug, Default)]
struct WakeListState {
    slots: Vec<u32>,
    task: Option<Waker>,
}

impl WakeList {
    fn lock(&self) -> MutexGuard<'_, WakeListState> {
        // Nothing can panic while it is held, and a poisoned lock would still hold a valid list.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Debug)]
struct SlotWaker {
    slot: u32,
    listed: AtomicBool,
    woken: Arc<WakeList>,
}

impl Wake for SlotWaker {
    fn wake(self: Arc<SlotWaker>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<SlotWaker>) {
        if self.listed.swap(true, Ordering::AcqRel) {
            return;
        }
        let mut state = self.woken.lock();
        state.slots.push(self.slot);
        // The first entry wakes the task, which then takes the whole list.
        let task = if state.slots.len() == 1 { state.task.take() } else { None };
        drop(state);
        if let Some(task) = task {
            task.wake();
        }
    }
}

/// The state of a request.
#[allow(clippy::large_enum_variant, reason = "slots are reused; a box would cost every read")]
pub(super) enum RequestState {
    /// The engine has not responded yet.
    Waiting(ResponseFuture),
    /// The response's payload is being sent.
    Streaming(ResponseStream),
}

/// An in-flight request.
pub(super) struct InflightRequest {
    pub(super) request_id: u64,
    pub(super) operation: Operation,
    /// When it ends with TIMEOUT; a subscription or a copy of the log has none once it has begun.
    pub(super) deadline: Option<Instant>,
    /// When it arrived.
    pub(super) started: Instant,
    /// Counts the request among the server's in-flight requests, and a subscription among those.
    pub(super) _permit: Permit,
    pub(super) subscription: Option<Permit>,
    /// Payload bytes that may still be sent.
    pub(super) credit: u64,
    /// The memory reserved for the request, released when the engine responds.
    pub(super) reservation: Option<RequestReservation>,
    pub(super) state: RequestState,
    /// Whether it is queued among the streams with payload to send.
    pub(super) queued: bool,
}

struct RequestSlot {
    flag: Arc<SlotWaker>,
    waker: Waker,
    entry: Option<InflightRequest>,
}

/// The in-flight requests of one connection.
#[derive(Default)]
pub(super) struct InflightRequests {
    slots: Vec<RequestSlot>,
    free: Vec<u32>,
    by_id: HashMap<u64, u32>,
    woken: Arc<WakeList>,
}

impl InflightRequests {
    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub(super) fn find(&self, request_id: u64) -> Option<u32> {
        self.by_id.get(&request_id).copied()
    }

    /// Adds a request. Its id must not be in use.
    pub(super) fn insert(&mut self, entry: InflightRequest) -> u32 {
        let slot = self.free.pop().unwrap_or_else(|| self.grow());
        self.by_id.insert(entry.request_id, slot);
        self.slots[slot as usize].entry = Some(entry);
        slot
    }

    fn grow(&mut self) -> u32 {
        // There are at most limit::INFLIGHT_REQUESTS, which fits.
        let slot = self.slots.len() as u32;
        let woken = self.woken.clone();
        let flag = Arc::new(SlotWaker { slot, listed: AtomicBool::new(false), woken });
        let waker = Waker::from(flag.clone());
        self.slots.push(RequestSlot { flag, waker, entry: None });
        slot
    }

    /// The request in a slot, if there still is one, with its waker.
    pub(super) fn get_mut(&mut self, slot: u32) -> Option<(&mut InflightRequest, &Waker)> {
        let slot = self.slots.get_mut(slot as usize)?;
        Some((slot.entry.as_mut()?, &slot.waker))
    }

    /// Removes a request.
    pub(super) fn remove(&mut self, slot: u32) -> Option<InflightRequest> {
        let entry = self.slots.get_mut(slot as usize)?.entry.take()?;
        self.by_id.remove(&entry.request_id);
        self.free.push(slot);
        Some(entry)
    }

    /// The slots of all requests that `matches` selects.
    pub(super) fn select(&self, matches: impl Fn(&InflightRequest) -> bool) -> Vec<u32> {
        let live = self.by_id.values().copied();
        live.filter(|slot| self.slots[*slot as usize].entry.as_ref().is_some_and(&matches))
            .collect()
    }

    /// Every in-flight request.
    pub(super) fn iter(&self) -> impl Iterator<Item = &InflightRequest> {
        self.slots.iter().filter_map(|slot| slot.entry.as_ref())
    }

    /// Moves the woken slots to the end of `out` and registers the task for later wake-ups.
    pub(super) fn take_woken(&mut self, cx: &Context<'_>, out: &mut Vec<u32>) {
        let start = out.len();
        let mut state = self.woken.lock();
        out.append(&mut state.slots);
        if !state.task.as_ref().is_some_and(|task| task.will_wake(cx.waker())) {
            state.task = Some(cx.waker().clone());
        }
        drop(state);
        for slot in &out[start..] {
            // Cleared before the slot is polled, so that no later wake-up is lost.
            self.slots[*slot as usize].flag.listed.store(false, Ordering::Release);
        }
    }
}
