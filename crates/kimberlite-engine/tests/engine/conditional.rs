//! Idempotent appends and subject conditions.

use std::sync::Arc;

use kimberlite_engine::{Engine, EngineOptions, Storage, member};
use kimberlite_log::FaultyDisk;
use kimberlite_testbed::wait_until;
use kimberlite_wire::ErrorCode::{EventIdConflict, InvalidArgument, OffsetMismatch};
use kimberlite_wire::*;

use crate::damage::{flip, on};
use crate::gated_disk::GatedDisk;
use crate::support::*;

pub type Outcome = Result<AppendIfResponse, Error>;

#[derive(Clone, Debug, Default)]
pub struct Write {
    pub request: AppendIfRequest,
    pub events: Vec<Vec<NewEvent>>,
}

impl Write {
    pub fn to(mut self, stream_id: u64, events: &[NewEvent]) -> Write {
        let count = events.len() as u32;
        self.request.is_transaction = !self.events.is_empty();
        self.request.appends.push(StreamAppend { stream_id, expected_offset: ANY, count });
        self.events.push(events.to_vec());
        self
    }

    pub fn unless(mut self, stream_id: u64, subject: &str, since: u64) -> Write {
        self.request.conditions.push(SubjectCondition::new(subject, since).in_stream(stream_id));
        self
    }

    pub fn start(&self, client: &Client) -> impl Future<Output = Outcome> + use<> {
        let batch = EventBatch::from_events(self.events.concat()).unwrap();
        let (count, payload_crc) = (batch.count(), batch.crc());
        let request = AppendIfRequest { count, payload_crc, ..self.request.clone() };
        let response = client.start(Request::AppendIf(request), batch.payload().clone());
        async move {
            let Response::AppendIf(body) = response.await?.body else { panic!("another response") };
            Ok(body)
        }
    }

    pub fn run(&self, client: &Client) -> Outcome {
        block_on(self.start(client))
    }
}

fn event(id: &str) -> NewEvent {
    NewEvent::new("data").event_id(id).subject(id)
}

fn plain(stream_id: u64, id: &str) -> Write {
    Write::default().to(stream_id, &[event(id)])
}

pub fn once(stream_id: u64, events: &[NewEvent]) -> Write {
    let mut write = Write::default().to(stream_id, events);
    write.request.idempotent = true;
    write
}

/// Appends events without attributes.
fn fill(client: &Client, stream_id: u64, count: u64) {
    for batch in vec![&b""[..]; count as usize].chunks(30_000) {
        client.append(stream_id, batch).unwrap();
    }
}

/// Any difference in data, attributes, order or batching is a conflict, in any block of a batch.
#[test]
fn only_identical_events_are_a_repeat() {
    let client = writer(&memory());
    let s = client.stream("s");
    let large = |id: &str| NewEvent::new(vec![7; 200_000]).event_id(id).subject(id);
    let [a, b, c] = ["a", "b", "c"].map(|id| move || large(id));
    let mut write = once(s, &[a(), b()]).unless(0, "a", 0);
    write.request.appends[0].expected_offset = 0;
    let first = write.run(&client).unwrap();
    once(s, &[c()]).run(&client).unwrap();
    for events in [
        [a(), event("b")],
        [a(), b().event_type("x")],
        [a(), NewEvent::new(b().data).event_id("b")],
        [a(), b().time_ns(0)],
        [a(), b().metadata(r#"{"a":1}"#)],
        [a(), large("new")],
        [large("new"), a()],
        [b(), a()],
        [b(), c()],
    ] {
        let error = once(s, &events).run(&client).unwrap_err();
        assert_eq!((error.code, error.stream_id()), (EventIdConflict, Some(s)));
    }
    plain(s, "a").run(&client).unwrap();
    assert_eq!(write.run(&client), Ok(first));
    assert_eq!(once(s, &[b()]).run(&client).unwrap().first_offsets, [1]);
    assert_eq!(client.info(s).unwrap().next_offset, 4);
}

/// With or without a cache, a write is recognized however many events have followed it.
#[test]
fn old_ids_are_found() {
    for index_cache_bytes in [0, 1 << 20] {
        let client =
            writer(&open(EngineOptions { storage: Storage::Memory, index_cache_bytes, ..small() }));
        let (busy, quiet) = (client.stream("busy"), client.stream("quiet"));
        let transaction = once(busy, &[event("t")]).to(quiet, &[event("t")]);
        let append = once(busy, &[event("a"), event("b")]);
        let [transacted, appended] = [&transaction, &append].map(|w| w.run(&client).unwrap());
        for count in [limit::IDEMPOTENCY_WINDOW_EVENTS - 1, 1, 1] {
            fill(&client, busy, count);
            assert_eq!(append.run(&client).as_ref(), Ok(&appended));
            assert_eq!(transaction.run(&client).as_ref(), Ok(&transacted));
        }
        // A large batch is searched in parts, and only its last id is in use.
        let ids = (0..5_000).map(|n| event(&n.to_string())).chain([event("b")]);
        assert_eq!(code(once(busy, &Vec::from_iter(ids)).run(&client)), EventIdConflict);
        // The index ignores case, but conditions do not.
        assert_eq!(code(plain(busy, "x").unless(0, "t", 0).run(&client)), OffsetMismatch);
        plain(busy, "x").unless(0, "t", 1).unless(0, "T", 0).run(&client).unwrap();
    }
}

/// A blocked lookup delays only its own connection's appends to that stream, which keep their
/// order. It still sees a conflicting event that enters and leaves the cached tail meanwhile.
#[test]
fn a_slow_lookup_blocks_nobody_else() {
    let directory = tempfile::tempdir().unwrap();
    let disk = Arc::new(GatedDisk::new(directory.path()));
    let engine = open(EngineOptions { storage: Storage::Disk(disk.clone()), ..small() });
    let (slow, other) = (writer(&engine), writer(&engine));
    let (s, t) = (slow.stream("s"), slow.stream("t"));
    plain(s, "old").run(&other).unwrap();
    let gate = disk.stall_queries();
    let passes = once(s, &[event("ann")]).unless(0, "ann", 0).start(&slow);
    let conflicts = plain(s, "bob").unless(0, "bob", 0).start(&slow);
    let repeats = once(s, &[event("bob")]).start(&slow);
    let filled = limit::IDEMPOTENCY_WINDOW_EVENTS + 1;
    let last = slow.start_append(s, filled + 3, &events(["last"]), NO_KEY);
    wait_until("the lookup blocks", || disk.blocked_reads() > 0);
    plain(t, "x").run(&slow).unwrap();
    let bob = plain(s, "bob").run(&other).unwrap();
    fill(&other, s, filled);
    drop(gate);
    assert_eq!(block_on(passes).unwrap().first_offsets, [filled + 2]);
    assert_eq!(code(block_on(conflicts)), OffsetMismatch);
    assert_eq!(block_on(repeats), Ok(bob));
    block_on(last).unwrap();

    let gate = disk.stall_queries();
    let held = [once(t, &[event("y")]), plain(t, "z")].map(|write| write.start(&slow));
    std::thread::scope(|scope| {
        scope.spawn(|| engine.close());
        wait_until("the engine closes", || !engine.is_open());
        drop(gate);
    });
    assert_eq!(held.map(|write| code(block_on(write))), [ErrorCode::Closed; 2]);
}

/// Writes see the earlier ones of their own group. A member's committer lets the test form one.
#[test]
fn a_group_sees_its_own_events() {
    let directory = tempfile::tempdir().unwrap();
    let options = EngineOptions { storage: Storage::Folder(directory.path().into()), ..small() };
    let s = writer(&open(options.clone())).stream("s");
    member::found(&options).unwrap();
    let mut member = member::open(&options).unwrap();
    let client = writer(&member.engine);
    let _first = plain(s, "a").start(&client);
    let _gap = client.start_append(s, ANY, &events(["x"]), NO_KEY);
    let [second, _repeat, _other_repeat, stale, current] = [
        once(s, &[event("b")]),
        once(s, &[event("b")]),
        once(s, &[event("a")]),
        plain(s, "c").unless(0, "b", 2),
        plain(s, "c").unless(0, "b", 3).unless(0, "a", 1),
    ]
    .map(|write| write.start(&client));
    let group = member.committer.next_group();
    let space = kimberlite_log::LogSpace::UNLIMITED;
    let (_, decided) = member.committer.decide_within(group, space, &Error::invalid("unused"));
    assert_eq!(member.committer.confirm(decided, Default::default()), 7);
    assert_eq!(block_on(second).unwrap().first_offsets, [2]);
    assert_eq!(code(block_on(stale)), OffsetMismatch);
    assert_eq!(block_on(current).unwrap().first_offsets, [3]);
}

/// A retry by key returns the first result, although its own events violate its condition.
#[test]
fn keys_deduplicate_conditional_writes() {
    let client = writer(&memory());
    let (s, t, producer) =
        (client.stream("s"), client.stream("t"), client.open_producer().unwrap());
    let writes =
        [plain(s, "a").unless(0, "a", 0), plain(s, "b").to(t, &[event("b")]).unless(t, "b", 0)];
    for (mut write, sequence) in writes.into_iter().zip(1..) {
        (write.request.producer_id, write.request.sequence) = (producer, sequence);
        let first = write.run(&client).unwrap();
        assert_eq!(write.run(&client), Ok(first));
    }
    let batch = EventBatch::from_events([event("a")]).unwrap();
    assert_eq!(client.append_with(s, ANY, &batch, key(producer, 1, 1)).unwrap().first_offset, 0);
}

/// Unreadable events are an error, not a reason to append.
#[test]
fn damage_is_not_taken_for_absence() {
    let disk = FaultyDisk::new(1);
    let engine = open(on(&disk));
    let client = writer(&engine);
    let s = client.stream("s");
    for id in ["the damaged event", "another"] {
        plain(s, id).run(&client).unwrap();
    }
    flip(&disk, b"the damaged event");
    assert_eq!(code(once(s, &[event("the damaged event")]).run(&client)), ErrorCode::Corruption);
    assert_eq!(engine.damage().places().len(), 1);
    let conditional = plain(s, "x").unless(0, "the damaged event", 0);
    assert_eq!(code(conditional.run(&client)), ErrorCode::Corruption);
    assert_eq!(plain(s, "x").run(&client).unwrap().first_offsets, [2]);
}

/// Invalid requests append nothing, and a condition cannot see another tenant's cached events.
#[test]
fn bad_input_and_limits() {
    let engine = memory();
    let (ours, theirs) = (writer(&engine), client(&engine, "other", 2, Role::Writer));
    let (s, t, foreign) = (ours.stream("s"), ours.stream("t"), theirs.stream("s"));
    once(foreign, &[event("a")]).unless(0, "a", 0).run(&theirs).unwrap();
    let most = (0..limit::SUBJECT_CONDITIONS)
        .fold(plain(s, "a"), |w, n| w.unless(0, &format!("{n:0255}"), 0));
    let transaction = plain(s, "a").to(t, &[event("a")]);
    let mut two_appends = transaction.clone();
    two_appends.request.is_transaction = false;
    for (write, expected) in [
        (once(s, &[event("a"), NewEvent::new("x")]), InvalidArgument),
        (once(s, &[event("a"), event("b"), event("a")]), InvalidArgument),
        (plain(s, "a").unless(0, "", 0), InvalidArgument),
        (transaction.unless(0, "a", 0), InvalidArgument),
        (two_appends, InvalidArgument),
        (plain(s, "a").unless(0, "a", 1), ErrorCode::OffsetOutOfRange),
        (plain(s, "a").unless(0, "a", u64::MAX), ErrorCode::OffsetOutOfRange),
        (plain(s, "a").unless(0, &"a".repeat(256), 0), ErrorCode::LimitExceeded),
        (most.clone().unless(0, "a", 0), ErrorCode::LimitExceeded),
        (plain(s, "a").unless(foreign, "a", 0), ErrorCode::StreamNotFound),
        (plain(s, "a").unless(999, "a", 0), ErrorCode::StreamNotFound),
        (once(foreign, &[event("a")]), ErrorCode::StreamNotFound),
        (once(0, &[event("a")]), ErrorCode::StreamNotFound),
    ] {
        assert_eq!(code(write.run(&ours)), expected, "{write:?}");
    }
    assert_eq!(most.run(&ours).unwrap().first_offsets, [0]);
}

fn accessors(engine: &Engine) -> Vec<Value> {
    let sql = "SELECT principal FROM _access WHERE subject = 'ann' AND operation = 'append_if' \
               ORDER BY id";
    root(engine).query(sql).unwrap().concat()
}

/// Whoever learns from a repeat or a conflict that a PHI event exists appears in the access report.
#[test]
fn matches_in_phi_streams_are_audited() {
    let engine = memory();
    let owner = writer(&engine);
    let phi = owner.create_stream("phi", DataClass::Phi).unwrap().stream_id;
    let write = once(phi, &[event("ann")]).unless(0, "ann", 0);
    write.run(&owner).unwrap();
    let named = |name| client(&engine, name, 1, Role::Writer);
    write.run(&named("repeat")).unwrap();
    once(phi, &[event("ann").time_ns(1)]).run(&named("id")).unwrap_err();
    let error = plain(owner.stream("s"), "x").unless(phi, "ann", 0).run(&named("subject"));
    assert!(!error.unwrap_err().detail.contains("ann"));
    assert_eq!(accessors(&engine), ["repeat", "id", "subject"].map(|n| Value::String(n.into())));
}
