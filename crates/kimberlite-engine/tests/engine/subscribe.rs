//! Subscriptions deliver stored events, then new ones, without loss and at the reader's pace.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use kimberlite_wire::*;

use crate::support::*;

/// A subscription delivers the stored events from any offset and then new ones, in order and
/// without gaps.
#[test]
fn stored_then_new_events() {
    let engine = memory();
    let writer = writer(&engine);
    let stream = writer.stream("events");
    for number in 0..10u8 {
        writer.append(stream, &[&[number]]).unwrap();
    }
    let mut all = writer.subscribe(stream, 0).unwrap();
    let mut late = writer.subscribe(stream, 7).unwrap();
    let mut live = writer.subscribe(stream, 10).unwrap();
    assert_eq!(take(&mut *all, 10).len(), 10);
    assert_eq!(take(&mut *late, 3)[0].offset, 7);
    assert!(is_pending(&mut *all) && is_pending(&mut *live));
    writer.append(stream, &[b"new"]).unwrap();
    for subscription in [&mut all, &mut late, &mut live] {
        let events = take(&mut **subscription, 1);
        assert_eq!((events[0].offset, &events[0].data[..]), (10, &b"new"[..]));
    }
    let beyond = writer.subscribe(stream, 12).map(|_| ()).unwrap_err();
    assert_eq!((beyond.code, beyond.value), (ErrorCode::OffsetOutOfRange, 11));
}

/// Many subscriptions on several streams get every event once while many threads append.
#[test]
fn nothing_is_lost_under_load() {
    const EVENTS: usize = 1000;
    let engine = memory();
    let main = writer(&engine);
    let streams: Vec<u64> = (0..3).map(|n| main.stream(&format!("s{n}"))).collect();
    std::thread::scope(|scope| {
        for number in 0..9 {
            let (writer, stream) = (writer(&engine), streams[number % 3]);
            scope.spawn(move || {
                let mut subscription = writer.subscribe(stream, 0).unwrap();
                let events = take(&mut *subscription, EVENTS);
                assert_eq!(events.len(), EVENTS);
                assert!(events.iter().map(|event| event.offset).eq(0..EVENTS as u64));
            });
        }
        for number in 0..6 {
            let (writer, stream) = (writer(&engine), streams[number % 3]);
            scope.spawn(move || {
                for _ in 0..EVENTS / 2 {
                    writer.append(stream, &[b"x"]).unwrap();
                }
            });
        }
    });
}

struct Counter(AtomicUsize);

impl Wake for Counter {
    fn wake(self: Arc<Counter>) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}

/// Only an append to its stream wakes a pending subscription, so that nobody has to poll.
#[test]
fn only_new_events_wake() {
    let engine = memory();
    let writer = writer(&engine);
    let (stream, other) = (writer.stream("events"), writer.stream("other"));
    let mut subscription = writer.subscribe(stream, 0).unwrap();
    let counter = Arc::new(Counter(AtomicUsize::new(0)));
    let waker = Waker::from(counter.clone());
    let mut cx = Context::from_waker(&waker);
    assert!(subscription.poll_chunk(&mut cx, 1000).is_pending());
    writer.append(other, &[b"x"]).unwrap();
    writer.append(other, &[b"x"]).unwrap();
    assert_eq!(counter.0.load(Ordering::SeqCst), 0);
    assert!(subscription.poll_chunk(&mut cx, 1000).is_pending());
    writer.append(stream, &[b"x"]).unwrap();
    assert_eq!(counter.0.load(Ordering::SeqCst), 1);
    assert!(matches!(subscription.poll_chunk(&mut cx, 1000), Poll::Ready(Some(Ok(_)))));
}

/// Chunks respect the requested size, also within a block, and live blocks continue where the last
/// chunk ended.
#[test]
fn chunks_respect_their_limit() {
    let engine = memory();
    let writer = writer(&engine);
    let stream = writer.stream("events");
    writer.append(stream, &[&[1; 1000]]).unwrap();
    let mut subscription = writer.subscribe(stream, 0).unwrap();
    let mut bytes = Vec::new();
    while bytes.len() < 1000 {
        bytes.extend(next_chunk(&mut *subscription, 100).unwrap().unwrap());
    }
    writer.append(stream, &[&[2; 1000]]).unwrap();
    while !is_pending_after(&mut bytes, &mut *subscription) {}
    let events = parse(&bytes);
    assert_eq!(events.len(), 2);
    assert_eq!(events[1].data, [2; 1000]);
}

fn is_pending_after(
    bytes: &mut Vec<u8>,
    stream: &mut dyn kimberlite_engine::PayloadStream,
) -> bool {
    let mut cx = Context::from_waker(Waker::noop());
    match stream.poll_chunk(&mut cx, 77) {
        Poll::Ready(chunk) => {
            bytes.extend(chunk.unwrap().unwrap());
            false
        }
        Poll::Pending => true,
    }
}

/// Closing the engine ends each subscription immediately with an error, whether it is waiting or
/// not.
#[test]
fn closing_ends_subscriptions() {
    let engine = memory();
    let writer = writer(&engine);
    let stream = writer.stream("events");
    writer.append(stream, &[b"x"]).unwrap();
    let mut waiting = writer.subscribe(stream, 1).unwrap();
    let mut busy = writer.subscribe(stream, 0).unwrap();
    let ended = next_chunk_after(&mut *waiting, || engine.close());
    assert_eq!(code(ended.unwrap()), ErrorCode::Closed);
    assert_eq!(next_chunk(&mut *busy, 1000).unwrap().unwrap_err().code, ErrorCode::Closed);
    assert!(next_chunk(&mut *busy, 1000).is_none());
}
