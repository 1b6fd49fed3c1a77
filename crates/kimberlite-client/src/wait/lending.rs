//! Decides who reads a client's sockets: the I/O threads, or the poller that waits for its calls.
//!
//! A poller has the sockets only while nobody else waits for a response, so a stalled event loop
//! delays no other caller. The loan also expires if the poller stops reading, because the session
//! needs input that no call waits for, such as responses to pings.

#[cfg(all(test, shuttle))]
#[path = "lending_schedules.rs"]
mod schedules;

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;

use super::poller::{Poller, Source};
use crate::sync::{Mutex, MutexGuard};

/// Starting or ending a loan wakes an I/O thread, so it must be likely to last. It starts after
/// this many consecutive calls during which nobody else waited.
const UNCONTENDED_CALLS: u32 = 8;
/// A loan expires after a whole period in which the borrower has read nothing.
const LOAN_PERIOD: Duration = Duration::from_millis(20);

/// Identifies who waits for a call: a poller's address, or 0 for tasks without a poller.
type WaiterId = usize;

/// One client's sockets and their borrower.
#[derive(Default)]
pub(crate) struct Lending {
    state: Mutex<LendingState>,
    started: Notify,
}

#[derive(Default)]
struct LendingState {
    sources: Vec<Arc<dyn Source>>,
    borrower: Option<Arc<Poller>>,
    /// The waiters, each with its number of calls.
    waiters: Vec<(WaiterId, usize)>,
    uncontended_calls: u32,
    /// The borrower has read a socket in this period.
    renewed: bool,
}

impl LendingState {
    fn add_call(&mut self, waiter: WaiterId) {
        match self.waiters.iter_mut().find(|(id, _)| *id == waiter) {
            Some((_, calls)) => *calls += 1,
            None => self.waiters.push((waiter, 1)),
        }
    }

    fn remove_call(&mut self, waiter: Option<WaiterId>) {
        if let Some(index) = self.waiters.iter().position(|(id, _)| Some(*id) == waiter) {
            self.waiters[index].1 -= 1;
            if self.waiters[index].1 == 0 {
                self.waiters.swap_remove(index);
            }
        }
    }

    fn set_borrower(&mut self, borrower: Option<Arc<Poller>>) {
        if self.borrower.as_ref().map(Arc::as_ptr) == borrower.as_ref().map(Arc::as_ptr) {
            return;
        }
        for source in &self.sources {
            self.borrower.iter().for_each(|previous| previous.remove(source));
            source.set_lent(borrower.as_ref().is_some_and(|poller| poller.add(source)));
        }
        self.borrower = borrower;
    }

    fn end_loan(&mut self) {
        self.uncontended_calls = 0;
        self.set_borrower(None);
    }
}

impl Lending {
    fn state(&self) -> MutexGuard<'_, LendingState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes a socket available for loans until the result is dropped.
    pub(crate) fn offer(&self, source: Arc<dyn Source>) -> OfferedSource<'_> {
        let mut state = self.state();
        source.set_lent(state.borrower.as_ref().is_some_and(|poller| poller.add(&source)));
        state.sources.push(Arc::clone(&source));
        OfferedSource { lending: self, source }
    }

    /// Records who waits for a pending call. The call keeps `waiter`, which starts as `None`, and
    /// passes it to [`Lending::end_wait`].
    pub(crate) fn wait(&self, waiter: &mut Option<WaiterId>, poller: Option<Arc<Poller>>) {
        let id = poller.as_ref().map_or(0, |poller| Arc::as_ptr(poller).addr());
        let previous = waiter.replace(id);
        if previous == Some(id) {
            return;
        }
        let mut state = self.state();
        state.remove_call(previous);
        state.add_call(id);
        if poller.is_none() || state.waiters.len() > 1 || state.sources.is_empty() {
            state.end_loan();
            return;
        }
        state.uncontended_calls = (state.uncontended_calls + 1).min(2 * UNCONTENDED_CALLS);
        if state.uncontended_calls > UNCONTENDED_CALLS {
            if state.borrower.is_none() {
                state.renewed = true;
                self.started.notify_one();
            }
            state.set_borrower(poller);
        }
    }

    pub(crate) fn end_wait(&self, waiter: Option<WaiterId>) {
        if waiter.is_some() {
            self.state().remove_call(waiter);
        }
    }

    /// Records that the borrower has read a socket.
    pub(crate) fn renew(&self) {
        self.state().renewed = true;
    }

    /// Ends the loan unless it was renewed. Returns whether it continues.
    fn end_period(&self) -> bool {
        let mut state = self.state();
        if state.borrower.is_some() && !std::mem::take(&mut state.renewed) {
            // A loan that has served enough calls has paid for the next, which starts immediately.
            state.uncontended_calls -= UNCONTENDED_CALLS;
            state.set_borrower(None);
        }
        state.borrower.is_some()
    }

    /// Takes the sockets back from idle and stalled borrowers. It never returns.
    pub(crate) async fn expire_loans(&self) {
        loop {
            self.started.notified().await;
            while self.end_period() {
                tokio::time::sleep(LOAN_PERIOD).await;
            }
        }
    }
}

/// Withdraws a socket when it is dropped.
pub(crate) struct OfferedSource<'a> {
    lending: &'a Lending,
    source: Arc<dyn Source>,
}

impl Drop for OfferedSource<'_> {
    fn drop(&mut self) {
        let mut state = self.lending.state();
        state.borrower.iter().for_each(|poller| poller.remove(&self.source));
        state.sources.retain(|other| !Arc::ptr_eq(other, &self.source));
        if state.sources.is_empty() {
            state.end_loan();
        }
    }
}

#[cfg(all(test, not(shuttle), target_os = "linux"))]
mod tests {
    use std::os::fd::AsRawFd;
    use std::os::unix::net::UnixDatagram;

    use super::*;

    impl Source for UnixDatagram {
        fn descriptor(&self) -> i32 {
            self.as_raw_fd()
        }

        fn receive(&self) -> bool {
            true
        }

        fn set_lent(&self, _is_lent: bool) {}
    }

    /// After a pause, a burst borrows from its first call on, but isolated calls rarely borrow.
    #[test]
    fn bursts_resume_their_loan() {
        let (lending, poller) = (Lending::default(), Arc::<Poller>::default());
        let _offered = lending.offer(Arc::new(UnixDatagram::unbound().unwrap()));
        let borrowing_calls = |calls: u32| {
            let mut borrowing = 0;
            for _ in 0..calls {
                let mut waiter = None;
                lending.wait(&mut waiter, Some(Arc::clone(&poller)));
                borrowing += u32::from(poller.has_sockets());
                lending.end_wait(waiter);
            }
            while lending.end_period() {}
            borrowing
        };
        assert_eq!([20, 20, 8, 1, 1, 1].map(borrowing_calls), [12, 20, 8, 1, 0, 0]);
    }
}
