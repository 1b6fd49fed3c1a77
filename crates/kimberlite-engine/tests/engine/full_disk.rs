//! Requests that share a group with one that a full disk rejects.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use kimberlite_engine::{Clock, EngineOptions, Storage};
use kimberlite_log::FaultyDisk;
use kimberlite_testbed::wait_until;
use kimberlite_wire::{CreateStreamRequest, CreateTenantRequest, DataClass, ErrorCode, Request};

use crate::support::{ANY, NO_KEY, block_on, events, key, open, root, small};

/// Blocks the committer while its gate is locked, so that later requests form one group.
#[derive(Debug, Default)]
struct GatedClock {
    gate: Mutex<()>,
    has_blocked: AtomicBool,
}

impl Clock for GatedClock {
    fn wall_ns(&self) -> u64 {
        let is_committer = std::thread::current().name() == Some("kimberlite-commit");
        if is_committer && self.gate.try_lock().is_err() {
            self.has_blocked.store(true, Ordering::SeqCst);
            drop(self.gate.lock());
        }
        1
    }

    fn monotonic_ns(&self) -> u64 {
        1
    }
}

/// Only the requests that need a new entry get STORAGE.
#[test]
fn requests_without_entries_get_their_usual_results() {
    let (disk, clock) = (FaultyDisk::new(1), Arc::new(GatedClock::default()));
    let storage = Storage::Disk(Arc::new(disk.clone()));
    let engine = open(EngineOptions { storage, clock: clock.clone(), ..small() });
    let client = root(&engine);
    let (stream, one) = (client.stream("visits"), events([b"x"]));
    let first = key(client.open_producer().unwrap(), 1, 0);
    client.append_with(stream, 0, &one, first).unwrap();
    disk.set_capacity(Some(disk.used()));

    let start = |request| client.start(request, Bytes::new());
    let create = |name: &str, class: DataClass| {
        let request = CreateStreamRequest { name: name.into(), data_class: class.number() };
        start(Request::CreateStream(request))
    };
    let gate = clock.gate.lock().unwrap();
    let alone = create("visits", DataClass::NonPhi);
    wait_until("the committer is blocked", || clock.has_blocked.load(Ordering::SeqCst));
    let (large, full) = (events([vec![7; 2 << 20]]), Some(ErrorCode::Storage));
    let calls = [
        (alone, None),
        (client.start_append(stream, ANY, &large, NO_KEY), full),
        (create("visits", DataClass::NonPhi), None),
        (create("visits", DataClass::Phi), Some(ErrorCode::StreamExists)),
        (create("new", DataClass::NonPhi), full),
        (create("new", DataClass::NonPhi), full),
        (start(Request::CreateTenant(CreateTenantRequest { tenant_id: 1 })), None),
        (start(Request::CreateTenant(CreateTenantRequest { tenant_id: 99 })), full),
        (client.start_append(stream, 0, &one, first), None),
        (client.start_append(stream, 0, &one, NO_KEY), Some(ErrorCode::OffsetMismatch)),
        (client.start_append(stream, 1, &one, NO_KEY), full),
    ];
    drop(gate);
    for (number, (call, expected)) in calls.into_iter().enumerate() {
        assert_eq!(block_on(call).err().map(|error| error.code), expected, "call {number}");
    }
    assert_eq!(client.data(stream), [b"x"]);
}
