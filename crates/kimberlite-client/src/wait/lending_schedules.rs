//! Loans while threads wait for calls, connections open and close, and periods end.

use std::os::fd::AsRawFd;
use std::os::unix::net::UnixDatagram;

use shuttle::sync::atomic::{AtomicBool, Ordering};
use shuttle::thread;

use super::*;
use crate::schedules::explore;

struct TestSocket(UnixDatagram, AtomicBool);

impl TestSocket {
    fn new() -> Arc<TestSocket> {
        Arc::new(TestSocket(UnixDatagram::unbound().unwrap(), AtomicBool::new(false)))
    }

    fn is_lent(&self) -> bool {
        self.1.load(Ordering::SeqCst)
    }
}

impl Source for TestSocket {
    fn descriptor(&self) -> i32 {
        self.0.as_raw_fd()
    }

    fn receive(&self) -> bool {
        true
    }

    fn set_lent(&self, is_lent: bool) {
        self.1.store(is_lent, Ordering::SeqCst);
    }
}

/// Makes enough calls for a loan.
fn make_calls(lending: &Lending, poller: &Arc<Poller>) {
    for _ in 0..=UNCONTENDED_CALLS {
        let mut waiter = None;
        lending.wait(&mut waiter, Some(poller.clone()));
        lending.end_wait(waiter);
    }
}

/// While a thread or task waits, no other poller has the socket.
#[test]
fn no_waiter_depends_on_another_poller() {
    explore(|| {
        let (lending, socket) = (Arc::new(Lending::default()), TestSocket::new());
        let event_loop = Arc::<Poller>::default();
        let _offered = lending.offer(socket.clone());
        make_calls(&lending, &event_loop);
        let others = [None, Some(Arc::<Poller>::default())].map(|own| {
            let (lending, socket, event_loop) =
                (lending.clone(), socket.clone(), event_loop.clone());
            thread::spawn(move || {
                let mut waiter = None;
                lending.wait(&mut waiter, own.clone());
                let state = lending.state();
                assert!(!event_loop.has_sockets());
                assert_eq!(socket.is_lent(), own.is_some_and(|own| own.has_sockets()));
                drop(state);
                lending.end_wait(waiter);
            })
        });
        make_calls(&lending, &event_loop);
        others.into_iter().for_each(|other| other.join().unwrap());
        make_calls(&lending, &event_loop);
        assert!(socket.is_lent() && event_loop.has_sockets());
    });
}

/// Only reading renews a loan, and an expired one leaves no socket behind, even a new one.
#[test]
fn a_stalled_poller_loses_every_socket() {
    explore(|| {
        let (lending, socket) = (Arc::new(Lending::default()), TestSocket::new());
        let poller = Arc::<Poller>::default();
        let _offered = lending.offer(socket.clone());
        make_calls(&lending, &poller);
        let (timer, stalled) = (lending.clone(), poller.clone());
        let expiry = thread::spawn(move || {
            assert!(timer.end_period());
            timer.renew();
            assert!(timer.end_period());
            make_calls(&timer, &stalled);
            assert!(!timer.end_period());
        });
        let second = TestSocket::new();
        let _second = lending.offer(second.clone());
        drop(lending.offer(TestSocket::new()));
        expiry.join().unwrap();
        assert!(!socket.is_lent() && !second.is_lent() && !poller.has_sockets());
    });
}
