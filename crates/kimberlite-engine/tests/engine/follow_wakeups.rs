//! An append wakes only the subscriptions that it matches.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use kimberlite_engine::PayloadStream;
use kimberlite_testbed::wait_until;
use kimberlite_wire::runs::RawRun;
use kimberlite_wire::*;

use crate::follow_small_blocks::runs_in;
use crate::removal::site::{Site, expiring};
use crate::support::*;

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Woken>) {
        self.0.store(true, Ordering::SeqCst);
    }
}

pub struct Sleeper {
    payload: Box<dyn PayloadStream>,
    woken: Arc<Woken>,
    place: Place,
}

impl Sleeper {
    fn new(client: &Client, stream_id: u64, filter: EventFilter) -> Sleeper {
        let request = Request::Follow(FollowRequest { stream_id, filter, ..Default::default() });
        let mut sleeper = Sleeper::open(client, request);
        sleeper.drain().unwrap();
        sleeper
    }

    pub fn open(client: &Client, request: impl Into<Tagged<Request>>) -> Sleeper {
        let payload = client.call(request).unwrap().payload.unwrap();
        Sleeper { payload, woken: Arc::default(), place: Place::default() }
    }

    pub fn is_woken(&self) -> bool {
        self.woken.0.load(Ordering::SeqCst)
    }

    /// Counts the events until it sleeps again.
    fn drain(&mut self) -> Result<u32, ErrorCode> {
        let mut events = 0;
        self.visit_runs(|run| events += run.events.count())?;
        Ok(events)
    }

    pub fn visit_runs(&mut self, mut visit: impl FnMut(&RawRun<'_>)) -> Result<(), ErrorCode> {
        let waker = Waker::from(self.woken.clone());
        loop {
            self.woken.0.store(false, Ordering::SeqCst);
            match self.payload.poll_chunk(&mut Context::from_waker(&waker), usize::MAX) {
                Poll::Pending if self.is_woken() => {}
                Poll::Pending => return Ok(()),
                Poll::Ready(chunk) => {
                    for run in runs_in(&chunk.unwrap().map_err(|error| error.code)?) {
                        self.place = run.place;
                        visit(&run);
                    }
                }
            }
        }
    }
}

fn all() -> EventFilter {
    EventFilter::default()
}

fn event(event_type: &str, subject: &str) -> NewEvent {
    NewEvent::new("x").event_type(event_type).subject(subject)
}

/// Each kind of filter is woken by a match before the append returns, and receives it. The others
/// sleep, unless a progress report happens to be due.
#[test]
fn only_matching_subscriptions_are_woken() {
    let client = writer(&memory());
    let (vitals, other) = (client.stream("Vitals"), client.stream("other"));
    let cases = [
        (vitals, all(), 2),
        (other, all(), 0),
        (vitals, all().subject("b").subject("z"), 1),
        (vitals, all().subject("z"), 0),
        (other, all().subject("a"), 0),
        (0, all(), 2),
        (0, all().stream_prefix("vIT"), 2),
        (0, all().stream_prefix("vitals").event_type("pulse"), 1),
        (0, all().stream_prefix("vitals-"), 0),
        (0, all().stream_prefix("oth"), 0),
        (0, all().data_class(DataClass::NonPhi), 2),
        (0, all().data_class(DataClass::Phi), 0),
        (0, all().event_type("a"), 0),
        (0, all().event_type("weight").subject("b"), 1),
        (0, all().event_type("weight").subject("a"), 0),
    ];
    let mut sleepers =
        cases.map(|(id, filter, events)| (Sleeper::new(&client, id, filter), events));
    let mut exact_rounds = 0;
    wait_until("three appends wake nobody in vain", || {
        client.write(vitals, &[event("pulse", "a"), event("weight", "b")]);
        let woken = sleepers.each_ref().map(|(sleeper, _)| sleeper.is_woken());
        exact_rounds += u32::from(woken == sleepers.each_ref().map(|(_, events)| *events > 0));
        for (case, (sleeper, events)) in sleepers.iter_mut().enumerate() {
            assert_eq!(sleeper.drain(), Ok(*events), "case {case}");
        }
        exact_rounds == 3
    });
}

/// Unmatched subscriptions still report progress, again and again, and end with their tenant.
#[test]
fn unmatched_subscriptions_report_progress() {
    let client = writer(&memory());
    let stream_id = client.stream("s");
    let mut sleepers = [stream_id, 0].map(|id| Sleeper::new(&client, id, all().subject("z")));
    for offset in 1..4 {
        client.write(stream_id, &[event("pulse", "a")]);
        let ends =
            [Place { position: 0, stream_id, offset }, Place::before(client.engine.position() + 1)];
        for (sleeper, end) in sleepers.iter_mut().zip(ends) {
            wait_until("progress is reported", || sleeper.is_woken());
            assert_eq!((sleeper.drain(), sleeper.place), (Ok(0), end));
        }
    }
    root(&client.engine).delete_tenant(1).unwrap();
    for sleeper in &mut sleepers {
        assert!(sleeper.is_woken());
        assert_eq!(sleeper.drain(), Err(ErrorCode::TenantNotFound));
    }
}

/// Events that expire while a subscription sleeps are an error only if they matched.
#[test]
fn a_sleeping_subscription_is_not_overtaken_by_expiry() {
    let site = Site::new(1);
    let stream_id = site.stream("s");
    let sleepers =
        [stream_id, 0].map(|id| ["a", "z"].map(|s| Sleeper::new(&site, id, all().subject(s))));
    site.visit(stream_id, "a");
    site.policy(expiring("s", 1));
    site.pass_hours(1);
    site.expire().unwrap();
    site.visit(stream_id, "z");
    for pair in sleepers {
        assert_eq!(pair.map(|mut sleeper| sleeper.drain()), [Err(ErrorCode::Removed), Ok(1)]);
    }
}
