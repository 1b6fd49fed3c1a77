//! The server's memory does not grow with its log.

use kimberlite_testbed::test_size;
use kimberlite_wire::{EventBatch, Request};

use crate::common::{ANY, RawClient, append};
use crate::process::{ServerProcess, TOKEN};

const MIB: u64 = 1 << 20;
/// The smallest allowed segments, so that few bytes create many.
const SMALL_SEGMENTS: &str = "[storage]\nsegment_bytes = 33554432\n";
/// Small enough to share blocks, so that the index has many entries.
const EVENT_BYTES: usize = 2000;
/// Number of in-flight appends.
const WINDOW: usize = 64;

/// Appends this many bytes of events, each in a separate call.
fn grow(raw: &mut RawClient<std::net::TcpStream>, stream_id: u64, bytes: u64) {
    let batch = EventBatch::from_events([[7; EVENT_BYTES]]).unwrap();
    let (request, payload): (Request, _) = append(stream_id, ANY, &batch);
    let mut left = bytes / EVENT_BYTES as u64;
    while left > 0 {
        let count = left.min(WINDOW as u64);
        let ids: Vec<u64> = (0..count).map(|_| raw.send(&request, &payload)).collect();
        for id in ids {
            raw.appended(id).unwrap();
        }
        left -= count;
    }
}

/// The server stays below 64 MiB, caches included. A log several times larger needs hardly more,
/// even after it was read completely.
#[test] // slow
fn memory_does_not_grow_with_the_log() {
    let server = ServerProcess::start_on_disk(SMALL_SEGMENTS);
    let mut raw = RawClient::open(server.address, 1, TOKEN);
    let stream_id = raw.create_stream("events");
    grow(&mut raw, stream_id, 32 * MIB);
    let small = server.anonymous_bytes();
    let segments = test_size(3, 9);
    for _ in 1..segments {
        grow(&mut raw, stream_id, 32 * MIB);
        assert!(server.anonymous_bytes() < 64 * MIB, "{}", server.anonymous_bytes());
    }
    let grown = server.anonymous_bytes();
    let events = segments * (32 * MIB / EVENT_BYTES as u64);
    let mut next = 0;
    while next < events {
        let (_, blocks) = raw.call(&crate::common::read(stream_id, next, 4_096)).unwrap();
        let page = crate::common::events_of(&blocks, next);
        assert!(page.iter().all(|event| event.len() == EVENT_BYTES) && !page.is_empty());
        next += page.len() as u64;
    }
    let read = server.anonymous_bytes();
    let figures = format!("small {small}, grown {grown}, read {read}");
    assert!(read < 64 * MIB && grown < small + 8 * MIB && read < small + 16 * MIB, "{figures}");
}
