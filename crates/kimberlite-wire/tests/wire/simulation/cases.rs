//! Single situations, each with what the session must say.

use bytes::Bytes;
use kimberlite_wire::session::*;
use kimberlite_wire::*;

use super::world::{Faults, World, append, read, session};

/// The time of calls whose owners mind it by themselves.
const MONTH_MS: u64 = 30 * 86_400_000;

fn error_of(world: &World, id: CallId) -> Error {
    match &world.calls[&id].result {
        Some(Err(e)) => e.clone(),
        _ => panic!("the call did not fail"),
    }
}

/// Shows that connecting fails with CONNECTION_FAILED, naming each address, once each was tried.
#[test]
fn nobody_is_there() {
    let mut world = World::new(1, 3, Faults { dial_fails: 1000, ..Faults::default() });
    let started_ms = world.now_ms;
    let id = world.connect(10_000);
    world.run();
    let error = error_of(&world, id);
    assert_eq!(error.code, ErrorCode::ConnectionFailed);
    for address in ["server0:5432", "server1:5432", "server2:5432", "connection refused"] {
        assert!(error.detail.contains(address), "{}", error.detail);
    }
    assert!(world.now_ms - started_ms < 1000, "it does not wait for the deadline");
}

/// Shows that addresses that do not answer are tried beside each other, and that the deadline
/// holds.
#[test]
fn nobody_answers() {
    let mut world = World::new(1, 3, Faults { dial_hangs: 1000, ..Faults::default() });
    let started_ms = world.now_ms;
    let id = world.connect(2_000);
    world.run();
    assert_eq!(error_of(&world, id).code, ErrorCode::ConnectionFailed);
    assert_eq!((world.dials, world.now_ms - started_ms), (3, 2_000));
}

/// Shows that connecting fails as soon as every address has rejected the token, tenant or version.
#[test]
fn refused_at_hello() {
    for code in [
        ErrorCode::AuthFailed,
        ErrorCode::PermissionDenied,
        ErrorCode::TenantNotFound,
        ErrorCode::VersionMismatch,
    ] {
        let mut world = World::new(1, 2, Faults::default());
        world.reject = Some(code);
        let deadline_ms = world.now_ms + 30_000;
        let ids = [world.connect(30_000), world.start(append(1, b"x", deadline_ms))];
        world.run();
        assert!(ids.iter().all(|id| error_of(&world, *id).code == code));
        assert!(world.now_ms < 1200, "at once");
        assert_eq!(world.dials, 2, "each address is dialled once");
    }
}

/// Shows that after a server was reached, calls that cannot be sent end with CLUSTER_UNAVAILABLE at
/// their deadline, and that a later server is found again.
#[test]
fn the_cluster_goes_and_comes_back() {
    let mut world = World::new(5, 2, Faults::default());
    world.connect(1_000);
    world.run();
    world.faults.dial_fails = 1000;
    world.cut_all();
    let deadline_ms = world.now_ms + 500;
    let ids = [append(1, b"x", deadline_ms), read(1, CallKind::Stream, deadline_ms)]
        .map(|call| world.start(call));
    world.run();
    assert_eq!(world.now_ms, deadline_ms);
    for id in ids {
        let error = error_of(&world, id);
        assert_eq!((error.code, error.outcome_unknown), (ErrorCode::ClusterUnavailable, None));
    }
    world.faults = Faults::default();
    let found = world.start(append(1, b"found", world.now_ms + 10_000));
    world.run();
    assert!(matches!(world.calls[&found].result, Some(Ok(_))));
}

/// Shows that an address that serves another database is refused, and that the error names both.
#[test]
fn another_database() {
    let mut world = World::new(9, 2, Faults::default());
    world.connect(1_000);
    world.run();
    // The server is lost, and whoever answers at the addresses afterwards has other data.
    world.log_ids.extend([(0, [9; 16]), (1, [9; 16])]);
    world.faults.cut = 1000;
    world.start(read(10, CallKind::Collect, world.now_ms + 100));
    world.run();
    world.faults.cut = 0;
    let refused = world.start(read(10, CallKind::Collect, world.now_ms + 1_000));
    world.run();
    let error = error_of(&world, refused);
    assert_eq!(error.code, ErrorCode::ClusterUnavailable);
    let (ours, theirs) = ("07".repeat(16), "09".repeat(16));
    assert!(error.detail.contains(&ours) && error.detail.contains(&theirs), "{}", error.detail);
}

/// Shows that a read whose server goes away as it starts reports the outage, and not a timeout.
#[test]
fn a_lost_read_reports_the_outage() {
    let mut world = World::new(9, 1, Faults::default());
    world.connect(1_000);
    world.run();
    // The session has not noticed the loss when it sends the read, and cannot connect again.
    world.log_ids.insert(0, [9; 16]);
    world.faults.cut = 1000;
    let lost = world.start(read(10, CallKind::Collect, world.now_ms + 1_000));
    world.run();
    assert_eq!(error_of(&world, lost).code, ErrorCode::ClusterUnavailable);
}

/// Shows that an unanswered append ends at its deadline with a key, which settles it.
#[test]
fn a_key_settles_an_unknown_outcome() {
    let mut world = World::new(3, 1, Faults::default());
    let first = world.start(append(1, b"first", world.now_ms + 1_000));
    world.run();
    assert!(matches!(world.calls[&first].result, Some(Ok(_))));
    world.faults.silent = 1000;
    let call = append(1, b"second", world.now_ms + 300);
    let unknown = world.start(call.clone());
    world.run();
    let error = error_of(&world, unknown);
    assert_eq!(error.code, ErrorCode::Timeout);
    let key = error.outcome_unknown.expect("an append that was sent carries its key");
    world.faults = Faults::default();
    // Later appends go on meanwhile and do not make the server forget the outcome.
    for number in 0..20u8 {
        world.start(append(1, &[number], world.now_ms + 5_000));
    }
    world.run();
    let mut again = Call { deadline_ms: world.now_ms + 5_000, ..call };
    if let Request::Append(append) = &mut again.request {
        (append.producer_id, append.sequence) = (key.producer_id, key.sequence);
    }
    let settled = world.start(again);
    world.run();
    let Some(Ok(Some(Answer { body: Response::Append(answer), .. }))) =
        &world.calls[&settled].result
    else {
        panic!("the key settles it")
    };
    assert_eq!(answer.first_offset, 1);
}

/// Shows that unknown outcomes that nobody settles make the session open a new producer rather
/// than wait, and that appends go on.
#[test]
fn unsettled_outcomes_do_not_block() {
    let mut world = World::new(4, 1, Faults::default());
    world.start(append(1, b"first", world.now_ms + 1_000));
    world.run();
    world.faults.silent = 1000;
    world.start(append(1, b"second", world.now_ms + 100));
    world.run();
    world.faults.silent = 0;
    for number in 0..3000u32 {
        world.start(append(1, &number.to_le_bytes(), world.now_ms + 60_000));
    }
    world.run();
    let failed = world.calls.values().filter(|c| matches!(c.result, Some(Err(_)))).count();
    assert_eq!((failed, world.database.producers_opened), (1, 2));
}

/// Shows that closing ends every call with CLOSED, an append in flight with its key, and later
/// calls too.
#[test]
fn close_ends_everything() {
    let mut world = World::new(6, 1, Faults::default());
    world.start(append(1, b"first", world.now_ms + 1_000));
    world.run();
    world.faults.silent = 1000;
    let sent = world.start(append(1, b"sent", world.now_ms + 60_000));
    let reading = world.start(read(100_000, CallKind::Stream, world.now_ms + 60_000));
    world.run_for(50);
    world.session.close(world.now_ms);
    let late = world.start(read(1, CallKind::Collect, world.now_ms + 60_000));
    world.run();
    for id in [sent, reading, late] {
        assert_eq!(error_of(&world, id).code, ErrorCode::Closed);
    }
    assert!(error_of(&world, sent).outcome_unknown.is_some());
    assert_eq!(error_of(&world, late).outcome_unknown, None);
    assert_eq!((world.session.next_wake_ms(), world.session.pending_calls()), (None, 0));
}

/// A world whose session has every option at its default, and connections.
fn ordinary(addresses: usize, connections: usize) -> World {
    let mut world = World::new(7, addresses, Faults::default());
    world.session = session(addresses, ClientOptions::default(), 7);
    world.start(append(1, b"first", world.now_ms + 1_000));
    world.run();
    for _ in 0..9 * (connections - 1) {
        world.start(read(10, CallKind::Collect, world.now_ms + 1_000));
    }
    world.run();
    assert_eq!(world.dials as usize, connections);
    world
}

/// Shows that a call on a connection from which nothing comes any more is carried on over a fresh
/// one well within its deadline, however long the client was idle, whatever the call, and however
/// many connections are dead; and that nothing happens twice.
#[test]
fn dead_connections_are_left() {
    for (connections, idle_ms, timeout_ms) in
        [(1, 0, 30_000), (1, 400_000, 30_000), (2, 10, 30_000), (2, 14_000, 5_000), (1, 10, 1_000)]
    {
        let mut world = ordinary(1, connections);
        world.run_for(idle_ms);
        world.stall();
        let (started_ms, deadline_ms) = (world.now_ms, world.now_ms + timeout_ms);
        let mut large = append(1, &vec![7; 4 << 20], deadline_ms);
        if idle_ms < 1000 {
            large = append(1, b"small", deadline_ms);
        }
        let calls = [
            append(1, b"second", deadline_ms),
            large,
            append(2, b"third", deadline_ms),
            read(1000, CallKind::Stream, world.now_ms + MONTH_MS),
            read(1000, CallKind::Collect, deadline_ms),
        ];
        calls.into_iter().for_each(|call| {
            world.start(call);
        });
        world.run();
        assert!(all_succeeded(&world));
        let took_ms = world.now_ms - started_ms;
        assert!(took_ms < timeout_ms.min(10_000) / 2, "{took_ms} of {timeout_ms} ms");
        assert_eq!(world.database.streams.values().map(Vec::len).sum::<usize>(), 4);
        assert_eq!(lengths(&world, 1)[..2], [5, 6]);
    }
}

/// The lengths of a stream's events.
fn lengths(world: &World, stream_id: u64) -> Vec<usize> {
    world.database.streams[&stream_id].iter().map(Bytes::len).collect()
}

/// Shows that a server that takes its time, and answers pings, keeps its clients.
#[test]
fn a_slow_server_is_not_left() {
    let mut world = ordinary(2, 1);
    world.slow_ms = 25_000;
    let deadline_ms = world.now_ms + 30_000;
    world.start(append(1, b"second", deadline_ms));
    world.start(read(1000, CallKind::Collect, deadline_ms));
    world.run();
    assert!(all_succeeded(&world));
    assert_eq!(world.dials, 1);
}

/// Shows that a client whose servers are all silent for a while goes on with the connection that it
/// has, and keeps none of those that it tried meanwhile.
#[test]
fn silence_that_ends() {
    let mut world = ordinary(1, 1);
    world.silence(8_000);
    world.faults.dial_hangs = 1000;
    let id = world.start(append(1, b"second", world.now_ms + 30_000));
    let started_ms = world.now_ms;
    world.run();
    assert!(matches!(world.calls[&id].result, Some(Ok(_))));
    assert!((8_000..9_000).contains(&(world.now_ms - started_ms)));
    let dials = world.dials;
    world.run_for(100_000);
    assert_eq!(world.dials, dials);
    let connect = world.connect(1_000);
    world.run();
    assert!(matches!(world.calls[&connect].result, Some(Ok(_))));
}

/// Shows that an idle client's subscription costs a ping now and then, and no more.
#[test]
fn a_quiet_subscription_is_left_alone() {
    let mut world = ordinary(1, 1);
    let request =
        Request::Subscribe(SubscribeRequest { stream_id: 1, from_offset: 0, credit_bytes: 0 });
    let (payload, kind) = (Bytes::new(), CallKind::Stream);
    let deadline_ms = world.now_ms + MONTH_MS;
    world.start(Call { request, payload, deadline_ms, kind });
    world.run_for(1_000);
    let before = world.sends;
    world.run_for(150_000);
    assert!((9..=10).contains(&(world.sends - before)), "{}", world.sends - before);
}

/// Shows that an answer larger than the option allows ends with LIMIT_EXCEEDED, that a read is cut
/// there instead, and that the connection lives on.
#[test]
fn an_answer_that_is_too_large() {
    let mut world = World::new(8, 1, Faults::default());
    let query = Request::Query(QueryRequest { at: 3 << 20, ..Default::default() });
    let (kind, deadline_ms) = (CallKind::Collect, world.now_ms + 60_000_000);
    let large = world.start(Call { request: query, payload: Bytes::new(), deadline_ms, kind });
    world.run();
    assert_eq!(error_of(&world, large).code, ErrorCode::LimitExceeded);
    let cut = world.start(read(3 << 20, CallKind::Collect, world.now_ms + 60_000_000));
    world.run();
    let Some(Ok(Some(answer))) = &world.calls[&cut].result else { panic!("a read is cut") };
    let bytes: usize = answer.payload.iter().map(Bytes::len).sum();
    assert!(answer.cut && (2 << 20..3 << 20).contains(&bytes), "{bytes}");
    let small = world.start(read(1000, CallKind::Collect, world.now_ms + 1_000));
    world.run();
    assert!(matches!(world.calls[&small].result, Some(Ok(_))));
    assert_eq!(world.dials, 1);
}

/// Shows that the session moves to the leader that a server names, and that nothing is lost on the
/// way.
#[test]
fn the_leader_is_followed() {
    let mut world = World::new(10, 3, Faults::default());
    world.leader = "server2:5432".to_string();
    for number in 0..200u32 {
        let at_ms = world.now_ms + u64::from(number);
        world.start_at(at_ms, append(1, &number.to_le_bytes(), at_ms + 5_000));
    }
    world.run();
    assert!(world.calls.values().all(|call| matches!(call.result, Some(Ok(_)))));
    assert_eq!(world.addresses_dialled.last(), Some(&2));
    assert!(world.dials <= 4, "two servers, and no circles: {}", world.dials);
}

/// Shows that a subscription that loses its connection ends with a retryable error, so that its
/// owner resumes where it was.
#[test]
fn a_cut_subscription_is_retryable() {
    let mut world = World::new(11, 1, Faults::default());
    let request = Request::Subscribe(SubscribeRequest {
        stream_id: 1,
        from_offset: 100_000,
        credit_bytes: 0,
    });
    let deadline_ms = world.now_ms + 60_000;
    let kind = CallKind::Stream;
    let id = world.start(Call { request, payload: Default::default(), deadline_ms, kind });
    world.run_for(1000);
    assert_eq!(world.calls[&id].chunks.concat().len(), 100_000);
    world.faults.cut = 1000;
    world.start(read(1, CallKind::Collect, world.now_ms + 100));
    world.run_for(100);
    let error = error_of(&world, id);
    assert!(error.is_retryable(), "{error}");
}

fn all_succeeded(world: &World) -> bool {
    world.calls.values().all(|call| matches!(call.result, Some(Ok(_))))
}

/// Events of a stream as the numbers that the test gave them.
fn numbers(world: &World, stream_id: u64) -> Vec<u32> {
    let number = |data: &bytes::Bytes| u32::from_le_bytes(data[..].try_into().unwrap());
    world.database.streams[&stream_id].iter().map(number).collect()
}

/// Shows that appends move to another connection in order when a server sends its clients away,
/// and without waiting for anything but those in flight.
#[test]
fn goaway_moves_appends_in_order() {
    let mut world = World::new(12, 2, Faults::default());
    world.start(append(2, b"the producer is open", world.now_ms + 1_000));
    world.run();
    let started_ms = world.now_ms;
    // Each time some are in flight when the goaway comes, and some are called after it.
    for round in 0..6u32 {
        for number in 0..20 {
            world.start(append(1, &(20 * round + number).to_le_bytes(), started_ms + 5_000));
        }
        if round % 2 == 0 {
            world.send_away();
            world.run_for(8);
        } else {
            world.run();
        }
    }
    assert!(all_succeeded(&world));
    assert_eq!(numbers(&world, 1), (0..120).collect::<Vec<u32>>());
    assert!(world.dials >= 4 && world.now_ms - started_ms < 1_000);
}

/// Shows that a full window of appends without answers gets through after its connection is lost,
/// with more waiting behind it, in order.
#[test]
fn a_full_window_is_sent_again() {
    let mut world = World::new(13, 1, Faults::default());
    world.start(append(1, &0u32.to_le_bytes(), world.now_ms + 1_000));
    world.run();
    world.faults.silent = 1000;
    for number in 1..3000u32 {
        let stream_id = 1 + u64::from(number % 2);
        world.start(append(stream_id, &number.to_le_bytes(), world.now_ms + 60_000));
    }
    world.run_for(100);
    assert_eq!(world.database.streams.values().map(Vec::len).sum::<usize>(), 1025);
    world.faults.silent = 0;
    world.cut_all();
    world.run();
    assert!(all_succeeded(&world));
    for stream_id in [1, 2] {
        assert!(numbers(&world, stream_id).is_sorted());
    }
}

/// Shows that an append that was refused for want of room is not overtaken by those called after
/// the refusal.
#[test]
fn a_refused_append_keeps_its_place() {
    let mut world = World::new(14, 1, Faults::default());
    world.connect(1_000);
    world.run();
    world.start(append(1, &0u32.to_le_bytes(), world.now_ms + 5_000));
    world.run();
    world.faults.overloaded = 1000;
    world.start(append(1, &1u32.to_le_bytes(), world.now_ms + 5_000));
    while world.database.refused.is_empty() {
        world.run_for(1);
    }
    world.run_for(50);
    world.faults.overloaded = 0;
    for number in 2..20u32 {
        world.start(append(1, &number.to_le_bytes(), world.now_ms + 5_000));
    }
    world.run();
    assert!(all_succeeded(&world));
    assert_eq!(numbers(&world, 1), (0..20).collect::<Vec<u32>>());
}

/// Shows that a call that was to settle an unknown outcome, and could not, says so again.
#[test]
fn a_key_that_could_not_settle_is_given_back() {
    let mut world = World::new(15, 1, Faults::default());
    world.connect(1_000);
    world.run();
    world.faults.overloaded = 1000;
    let key = AppendKey { producer_id: 1, sequence: 5 };
    let mut call = append(1, b"once more", world.now_ms + 500);
    if let Request::Append(append) = &mut call.request {
        (append.producer_id, append.sequence) = (key.producer_id, key.sequence);
    }
    let id = world.start(call);
    world.run();
    let error = error_of(&world, id);
    assert_eq!((error.code, error.outcome_unknown), (ErrorCode::Timeout, Some(key)));
}

/// Shows that an append that was refused to the end, and of which no copy was lost, says that it
/// did not happen.
#[test]
fn a_refusal_to_the_end_is_retryable() {
    let mut world = World::new(16, 1, Faults::default());
    world.start(append(1, b"first", world.now_ms + 1_000));
    world.run();
    world.faults.overloaded = 1000;
    let id = world.start(append(1, b"second", world.now_ms + 500));
    world.run();
    let error = error_of(&world, id);
    assert_eq!((error.code, error.outcome_unknown), (ErrorCode::Overloaded, None));
}

/// Shows that a refused producer is not requested again and again, and that later appends succeed
/// once the server allows them.
#[test]
fn a_refused_producer_is_requested_once() {
    for code in [ErrorCode::PermissionDenied, ErrorCode::TenantNotFound] {
        let mut world = World::new(16, 1, Faults::default());
        world.database.producer_refusal = Some(code);
        let ids = [1, 1, 2].map(|id| world.start(append(id, b"refused", world.now_ms + 1_000)));
        world.run();
        for error in ids.map(|id| error_of(&world, id)) {
            assert_eq!((error.code, error.outcome_unknown), (code, None));
        }
        world.run_for(10_000);
        assert_eq!(world.database.producer_requests, 1);
        world.database.producer_refusal = None;
        world.start(append(1, b"allowed", world.now_ms + 1_000));
        world.run();
        assert_eq!(world.database.streams[&1], ["allowed"]);
    }
}

/// Shows that cancelled calls are let pass one after the other without harm to the connection.
#[test]
fn many_calls_are_cancelled() {
    let mut world = World::new(17, 1, Faults::default());
    for _ in 0..30 {
        let ids: Vec<CallId> = (0..100)
            .map(|_| world.start(read(10_000, CallKind::Stream, world.now_ms + 5_000)))
            .collect();
        world.run_for(10);
        ids.iter().for_each(|id| world.session.cancel(*id, world.now_ms));
        world.run_for(200);
        assert!(ids.iter().all(|id| world.calls[id].result.is_some()));
    }
    assert_eq!(world.dials, 2, "the pool, and no connection in place of another");
}

/// Shows that a call that grants nothing gets its first credit and no more, and that a server that
/// sends on is left and the call told.
#[test]
fn more_than_was_granted() {
    for lies in [false, true] {
        let mut world = World::new(18, 1, Faults::default());
        (world.lies, world.grants_nothing) = (lies, true);
        let id = world.start(read(100_000, CallKind::Stream, world.now_ms + 2_000));
        world.run();
        let received: usize = world.calls[&id].chunks.iter().map(bytes::Bytes::len).sum();
        if lies {
            assert_eq!((error_of(&world, id).code, received), (ErrorCode::Protocol, 32_000));
        } else {
            assert_eq!((error_of(&world, id).code, received), (ErrorCode::Timeout, 40_000));
        }
    }
}

/// Shows that a busy connection makes the pool grow to its size at once, and that a tick leaves
/// nothing due. The fuzz target `session` found a tick that dialled one connection of two.
#[test]
fn a_pool_grows_at_once() {
    let mut world = World::new(4, 1, Faults::default());
    let options = ClientOptions { pool_connections: 4, ..ClientOptions::default() };
    world.session = session(1, options, 4);
    world.connect(1_000);
    world.run();
    for _ in 0..9 {
        world.start(read(10, CallKind::Collect, world.now_ms + 1_000));
    }
    world.session.tick(world.now_ms);
    assert!(world.session.next_wake_ms().is_none_or(|at_ms| at_ms > world.now_ms));
    world.run();
    assert_eq!(world.dials, 4);
}
