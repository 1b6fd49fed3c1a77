//! A subscription between the source of its pages and the threads that wait for them.

use std::future::poll_fn;

use shuttle::future::block_on;
use shuttle::thread::{self, JoinHandle};

use super::*;
use crate::read::page::schedules::page;
use crate::schedules::explore;

/// How many pages, of one event each, were sent.
#[derive(Default)]
struct Sent {
    pages: u64,
    waker: Option<Waker>,
}

struct TestPages {
    sent: Arc<Mutex<Sent>>,
    next_offset: u64,
}

impl PageSource for TestPages {
    fn poll_page(&mut self, context: &mut Context<'_>) -> Poll<Result<Page, Error>> {
        let mut sent = self.sent.lock().unwrap();
        if self.next_offset == sent.pages {
            sent.waker = Some(context.waker().clone());
            return Poll::Pending;
        }
        self.next_offset += 1;
        Poll::Ready(Ok(page(self.next_offset - 1)))
    }

    fn state(&self) -> SubscriptionState {
        match self.next_offset {
            0 => SubscriptionState::CatchingUp,
            _ => SubscriptionState::CaughtUp,
        }
    }

    fn place(&self) -> Place {
        Place { offset: self.next_offset, ..Place::default() }
    }
}

const PAGES: u64 = 3;

/// A subscription, and a thread that sends it three pages one after the other.
fn subscription() -> (Arc<SharedSubscription<TestPages>>, JoinHandle<()>) {
    let sent = Arc::new(Mutex::new(Sent::default()));
    let pages = TestPages { sent: sent.clone(), next_offset: 0 };
    let sender = thread::spawn(move || {
        for _ in 0..PAGES {
            let waker = {
                let mut sent = sent.lock().unwrap();
                sent.pages += 1;
                sent.waker.take()
            };
            waker.into_iter().for_each(Waker::wake);
        }
    });
    (Arc::new(SharedSubscription::new(Box::new(pages), ClosedFlag::default(), None)), sender)
}

fn next(shared: &Arc<SharedSubscription<TestPages>>) -> Result<Page, Error> {
    let mut waiter = Waiter::new(shared);
    block_on(poll_fn(|context| waiter.poll_page(context))).map(|page| page.expect("no end"))
}

/// While one thread waits for readiness, as the watch of a queue does, another gets every page in
/// order.
#[test]
fn waiting_for_readiness_takes_no_page() {
    explore(|| {
        let (shared, sender) = subscription();
        let watched = shared.clone();
        let watch = thread::spawn(move || {
            for _ in 0..PAGES {
                let mut waiter = Waiter::new(&watched);
                block_on(poll_fn(|context| waiter.poll_ready(context, None)));
            }
        });
        for offset in 0..PAGES {
            assert_eq!(next(&shared).map(|page| page.first_offset()), Ok(offset));
            assert!(shared.progress().place.offset > offset);
        }
        shared.close();
        watch.join().unwrap();
        sender.join().unwrap();
    });
}

/// Two threads that wait for pages get each of them once, miss none, and end with the close.
#[test]
fn two_readers_share_the_pages() {
    explore(|| {
        let (shared, sender) = subscription();
        let taken = Arc::new(Mutex::new(Vec::new()));
        let readers: Vec<_> = (0..2)
            .map(|_| {
                let (shared, taken) = (shared.clone(), taken.clone());
                thread::spawn(move || {
                    while let Ok(page) = next(&shared) {
                        let mut taken = taken.lock().unwrap();
                        taken.push(page.first_offset());
                        if taken.len() as u64 == PAGES {
                            drop(taken);
                            shared.close();
                        }
                    }
                })
            })
            .collect();
        readers.into_iter().for_each(|reader| reader.join().unwrap());
        sender.join().unwrap();
        let mut taken = taken.lock().unwrap().clone();
        taken.sort_unstable();
        assert_eq!(taken, [0, 1, 2]);
        assert_eq!(next(&shared).map(|_| ()).map_err(|e| e.code), Err(ErrorCode::Closed));
    });
}

/// A close ends every wait, whatever is in progress.
#[test]
fn a_close_ends_every_wait() {
    explore(|| {
        let (shared, sender) = subscription();
        let (first, second) = (shared.clone(), shared.clone());
        let reads = thread::spawn(move || while next(&first).is_ok() {});
        let watches = thread::spawn(move || {
            for _ in 0..2 {
                let mut waiter = Waiter::new(&second);
                block_on(poll_fn(|context| waiter.poll_ready(context, None)));
            }
        });
        shared.close();
        reads.join().unwrap();
        // If one close did not end both waits, this would wait forever.
        watches.join().unwrap();
        sender.join().unwrap();
        assert!(shared.progress().source.is_none() && shared.progress().next.is_none());
    });
}

/// Consumers share one buffer, as in the SDKs. Whichever of them takes a page, none keeps waiting
/// while the buffer has an event for it.
#[test]
fn no_consumer_waits_while_events_are_buffered() {
    const EVENTS_IN_A_PAGE: u64 = 2;
    explore(|| {
        let (shared, sender) = subscription();
        let buffered = Arc::new(Mutex::new(0));
        let consume = move || {
            let mut wanted = PAGES * EVENTS_IN_A_PAGE / 2;
            while wanted > 0 {
                let mut buffer = buffered.lock().unwrap();
                let delivery = shared.poll(*buffer > 0).unwrap();
                match delivery.action {
                    DeliveryAction::Page => *buffer = EVENTS_IN_A_PAGE,
                    DeliveryAction::Resume => (*buffer, wanted) = (*buffer - 1, wanted - 1),
                    DeliveryAction::State => assert_eq!(*buffer, 0),
                    DeliveryAction::Wait => {
                        drop(buffer);
                        let mut waiter = Waiter::new(&shared);
                        block_on(poll_fn(|cx| waiter.poll_ready(cx, Some(delivery.ticket))));
                    }
                }
            }
        };
        let other = thread::spawn(consume.clone());
        consume();
        other.join().unwrap();
        sender.join().unwrap();
    });
}
