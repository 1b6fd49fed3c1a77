//! Commands on an embedded database that was last used days ago.

use std::sync::Arc;

use kimberlite_engine::{Clock, Engine, EngineOptions, SystemClock};
use kimberlite_wire::{
    AppendRequest, CreateStreamRequest, DataClass, EventBatch, Request, Response, Role,
    SetPolicyRequest,
};

use crate::common::Home;

const DAY_MS: u64 = 86_400_000;

#[derive(Debug)]
struct DaysAgo(u64);

impl Clock for DaysAgo {
    fn wall_ns(&self) -> u64 {
        SystemClock.wall_ns() - self.0 * DAY_MS * 1_000_000
    }

    fn monotonic_ns(&self) -> u64 {
        SystemClock.monotonic_ns()
    }
}

/// A database with one event in the stream `s`, which is locked for two days and then expires.
fn written(clock: DaysAgo) -> Home {
    let home = Home { address: "embedded:db?allow_removal=true".into(), ..Home::new() };
    let options =
        EngineOptions { clock: Arc::new(clock), ..EngineOptions::folder(home.path("db")) };
    let engine = Engine::open(options).unwrap();
    engine.ensure_tenant(1).unwrap();
    engine.enable_removal();
    let caller = Arc::new(engine.caller("ann", 1, Role::Admin, true).allowing_removal(true));
    let events = EventBatch::from_events(["old"]).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let call = |request| {
        runtime
            .block_on(engine.execute(
                &caller,
                request.into(),
                events.payload().clone(),
                None,
                false,
            ))
            .unwrap()
    };
    let create = CreateStreamRequest { name: "s".into(), data_class: DataClass::NonPhi.number() };
    let Response::CreateStream(created) = call(Request::CreateStream(create)).body else {
        panic!("another response")
    };
    let (stream_id, payload_crc) = (created.stream_id, events.crc());
    call(Request::Append(AppendRequest { stream_id, count: 1, payload_crc, ..Default::default() }));
    call(Request::SetPolicy(SetPolicyRequest {
        keep_for_ms: 2 * DAY_MS,
        expire_after_ms: 2 * DAY_MS,
        locked: true,
        ..Default::default()
    }));
    engine.close();
    home
}

fn due(home: &Home, events: u64) -> bool {
    home.ok(&["expire", "--dry-run"]).contains(&format!("to expire: {events} "))
}

/// An append expires and compacts the due events as it exits. A dry run does not.
#[test]
fn a_short_command_expires_due_events() {
    let home = written(DaysAgo(3));
    (0..2).for_each(|_| assert!(due(&home, 1)));
    home.ok(&["append", "s", "new"]);
    assert!(home.ok(&["removals", "status"]).contains("the database: removed") && due(&home, 0));
}

/// Without `allow_removal`, nothing expires. The log says so once, and so do the status commands.
#[test]
fn disabled_removal_is_named() {
    let mut home = written(DaysAgo(3));
    let warnings = |home: &Home| {
        let outputs = [home.run(&["-v", "append", "s", "new"]).err, home.ok(&["clock"])];
        let status = home.ok(&["removals", "status"]);
        [&outputs[0], &outputs[1], &status].map(|text| text.matches("removal is disabled").count())
    };
    let enabled = std::mem::replace(&mut home.address, "embedded:db".into());
    assert_eq!(warnings(&home), [1; 3]);
    home.address = enabled;
    assert_eq!(warnings(&home), [0; 3]);
}

/// `--yes` does not confirm a long gap. Today's date does, and removes nothing.
#[test]
fn a_long_gap_needs_the_date() {
    let home = written(DaysAgo(3_650));
    let ran = home.run(&["expire", "--yes"]);
    assert!(ran.code != 0 && ran.err.contains("3650 days after"), "{ran:?}");
    assert!(home.ok(&["removals", "status"]).contains("clock confirm"));
    assert_eq!(home.run(&["clock", "confirm", "2001-02-03"]).code, 2);
    let today = chrono::DateTime::from_timestamp_nanos(SystemClock.wall_ns() as i64).date_naive();
    assert!(home.ok(&["clock", "confirm", &today.to_string()]).contains("expiry is resumed"));
    assert!(due(&home, 1));
}

/// A monthly job succeeds, and says why it keeps a locked event.
#[test]
fn a_plausible_gap_is_named() {
    let home = written(DaysAgo(30));
    let ran = home.run(&["append", "s", "new"]);
    assert!(ran.code == 0 && ran.err.contains("clock confirm"), "{ran:?}");
    let out = home.ok(&["expire", "--yes"]);
    assert!(out.contains("kept: 1") && out.contains("30 days after"), "{out}");
}
