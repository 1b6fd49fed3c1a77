//! A subscriber and the committer under every order of their steps.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use kimberlite_wire::EventFilter;
use shuttle::thread;

use super::{ANY_VALUE, Subscribers};
use crate::schedules::explore;
use crate::sync::{AtomicU64, Ordering, lock};
use crate::wait::block_on;

/// A subscriber is told of every matching position, without help from the progress timer.
#[test]
fn a_subscriber_misses_no_match() {
    const MATCHES: [u64; 3] = [1, 3, 4];
    explore(|| {
        let all = Arc::<Subscribers>::default();
        let positions = Arc::new([AtomicU64::new(0), AtomicU64::new(0)]);
        let (subscribers, shared) = (all.clone(), positions.clone());
        let committer = thread::spawn(move || {
            let [visible, applied] = &*shared;
            for position in 1..=4 {
                applied.store(position, Ordering::SeqCst);
                if MATCHES.contains(&position) && subscribers.has_any.load(Ordering::SeqCst) {
                    lock(&subscribers.registry).take_keys(7, [ANY_VALUE; 2], None, position);
                }
                visible.store(position, Ordering::SeqCst);
                subscribers.wake_matched();
            }
        });
        let subscriber = all.add(7, &EventFilter::default(), Arc::new(|_, _| {}));
        let (load, mut seen) = (|at: usize| positions[at].load(Ordering::SeqCst), Vec::new());
        block_on(poll_fn(|cx| {
            subscriber.set_waker(cx.waker());
            let (first, last) = subscriber.take_matches(&|| (load(0), load(1)));
            seen.extend((first..=last).filter(|position| MATCHES.contains(position)));
            if last == 4 { Poll::Ready(()) } else { Poll::Pending }
        }));
        assert_eq!(seen, MATCHES);
        committer.join().unwrap();
    });
}
