//! The session against the model of a cluster.

use bytes::Bytes;
use kimberlite_wire::session::*;
use kimberlite_wire::*;

use super::cluster_world::ClusterWorld;
use super::members::Health;
use super::seeds;
use super::world::read;

const FAILURES: [Health; 3] = [Health::Dead, Health::Paused, Health::CutOff];

/// A client that knows one of three members, and has appended once.
fn connected(seed: u64) -> ClusterWorld {
    let mut world = ClusterWorld::new(seed, 3, &[&format!("server{}:5432", seed % 3)]);
    world.cluster.notices_early = seed.is_multiple_of(2);
    let first = world.append(1000);
    world.finish(first).unwrap();
    world
}

/// Appends every few milliseconds for a while, without waiting for responses.
fn keep_appending(world: &mut ClusterWorld, span_ms: u64, timeout_ms: u64) {
    let end_ms = world.now_ms + span_ms;
    while world.now_ms < end_ms {
        world.append(timeout_ms);
        let pause_ms = world.random.below(20);
        world.run_for(pause_ms);
    }
}

/// The numbers in a stream.
fn numbers(world: &ClusterWorld, stream_id: u64) -> Vec<u64> {
    let events = world.cluster.database.streams.get(&stream_id).into_iter().flatten();
    events.map(|data| u64::from_le_bytes(data[..].try_into().unwrap())).collect()
}

/// Waits for all appends. Each must succeed and be there once, where its response says. Returns
/// whether they are in the order of their calls.
fn all_appended(world: &mut ClusterWorld, seed: u64) -> bool {
    let results: Vec<_> = world.appends.clone().into_iter().map(|id| world.finish(id)).collect();
    let streams = [numbers(world, 0), numbers(world, 1)];
    for (number, result) in results.iter().enumerate() {
        let Ok(Some(Response::Append(body))) = result else { panic!("seed {seed}: {result:?}") };
        assert_eq!(streams[number % 2][body.first_offset as usize], number as u64, "seed {seed}");
    }
    assert_eq!(streams[0].len() + streams[1].len(), results.len(), "seed {seed}");
    streams.iter().all(|numbers| numbers.is_sorted())
}

fn subscribe(world: &mut ClusterWorld) -> CallId {
    let request = Request::Subscribe(SubscribeRequest::default());
    let (payload, kind) = (Bytes::new(), CallKind::Stream);
    world.start(Call { request, payload, deadline_ms: u64::MAX, kind })
}

fn start_read(world: &mut ClusterWorld, timeout_ms: u64) -> CallId {
    world.start(read(0, CallKind::Collect, world.now_ms + timeout_ms))
}

/// Shows that a client that knows one address has no error, duplicate or changed order when the
/// leader dies, pauses or is cut off, and appends again within tens of milliseconds of the election.
#[test]
fn appends_go_on_soon_after_the_election() {
    for failure in FAILURES {
        let (mut added, mut most_dials) = (Vec::new(), 0);
        for seed in seeds(0) {
            let mut world = connected(seed);
            keep_appending(&mut world, 100, 2000);
            world.set(0, failure);
            let next = world.append(2000);
            keep_appending(&mut world, 1500, 2000);
            assert!(all_appended(&mut world, seed), "seed {seed}: the order changed");
            added.push(world.ended[&next].at_ms - world.cluster.elected_ms);
            most_dials = most_dials.max(world.dialled.len());
            world.run_for(4000);
            assert!(world.open_connections() <= 2, "seed {seed}: only the pool is left");
        }
        added.sort_unstable();
        let (median_ms, most_ms) = (added[added.len() / 2], added[added.len() - 1]);
        println!("{failure:?}: median {median_ms} ms, at most {most_ms} ms and {most_dials} dials");
        assert!(median_ms <= 50 && most_ms <= 90 && most_dials <= 120);
    }
}

/// Shows that a leader that hands over costs its clients a few round trips.
#[test]
fn a_handover_is_quick() {
    for seed in seeds(0) {
        let mut world = connected(seed);
        keep_appending(&mut world, 100, 60);
        world.hand_over(1 + seed as usize % 2);
        keep_appending(&mut world, 100, 60);
        assert!(all_appended(&mut world, seed), "seed {seed}: the order changed");
    }
}

/// Members fail and return at random, at times a majority of them, while a client appends and
/// reads. Returns whether the appends kept their order.
fn storm(seed: u64, fences: bool) -> bool {
    let size = if seed.is_multiple_of(4) { 5 } else { 3 };
    let mut world = ClusterWorld::new(seed, size, &["alias1"]);
    (world.cluster.fences, world.cluster.notices_early) = (fences, seed.is_multiple_of(3));
    let mut reads = Vec::new();
    for _ in 0..8 {
        let span_ms = 100 + world.random.below(2500);
        keep_appending(&mut world, span_ms, 60_000);
        let any = world.random.below(size as u64) as usize;
        match (world.random.below(6), world.cluster.leader) {
            (kind @ 0..3, leader) => world.set(leader.unwrap_or(any), FAILURES[kind as usize]),
            (3, Some(_)) if world.cluster.members[any].health == Health::Up => world.hand_over(any),
            _ => (0..size).for_each(|member| world.set(member, Health::Up)),
        }
        reads.push(start_read(&mut world, 60_000));
    }
    (0..size).for_each(|member| world.set(member, Health::Up));
    for id in reads {
        world.finish(id).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    }
    all_appended(&mut world, seed)
}

/// Shows that calls with enough time get through any sequence of failures, once and in order.
#[test] // slow
fn storms() {
    for seed in seeds(0) {
        assert!(storm(seed, true), "seed {seed}: the order changed");
    }
}

/// Shows that the order rests on the members' rule that no write of a connection follows a refused
/// one: here a member refuses the first append, and is elected while it keeps the second.
#[test]
fn no_append_overtakes_a_refused_one() {
    for fences in [true, false] {
        let mut world = connected(1);
        world.cluster.fences = fences;
        world.set(1, Health::Dead);
        world.set(2, Health::Dead);
        world.run_for(2000);
        for _ in 0..2 {
            world.append(30_000);
            world.append(30_000);
            world.run_for(1600);
        }
        world.set(1, Health::Up);
        world.cluster.leader = Some(0);
        assert_eq!(all_appended(&mut world, 1), fences);
    }
}

/// Shows that without a majority every call ends by its deadline with CLUSTER_UNAVAILABLE and
/// without effect, whichever member is left, and that calls succeed when the majority is back.
#[test]
fn no_majority() {
    for seed in seeds(0) {
        let mut world = connected(seed);
        let (left, failure) = (seed as usize / 3 % 3, FAILURES[seed as usize % 2 * 2]);
        (0..3).filter(|member| *member != left).for_each(|member| world.set(member, failure));
        world.run_for(1100);
        for timeout_ms in [100, 700, 2000, 3050, 10_000] {
            let deadline_ms = world.now_ms + timeout_ms;
            for id in [world.append(timeout_ms), start_read(&mut world, timeout_ms)] {
                let error = world.finish(id).unwrap_err();
                let found = (error.code, error.outcome_unknown);
                assert_eq!(found, (ErrorCode::ClusterUnavailable, None), "seed {seed}: {error}");
                assert!(world.ended[&id].at_ms <= deadline_ms);
            }
        }
        (0..3).for_each(|member| world.set(member, Health::Up));
        let next = world.append(4000);
        world.finish(next).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        assert_eq!(numbers(&world, 0).len() + numbers(&world, 1).len(), 2);
    }
}

/// Shows that the first append of a client, which waits for a producer, ends in the same way.
#[test]
fn no_majority_from_the_start() {
    let mut world = ClusterWorld::new(1, 3, &["server0:5432"]);
    world.set(1, Health::Dead);
    world.set(2, Health::Dead);
    world.run_for(1100);
    let id = world.append(2500);
    let error = world.finish(id).unwrap_err();
    assert_eq!(error.code, ErrorCode::ClusterUnavailable);
    assert!(error.detail.contains("majority"), "{error}");
}

/// Shows that an append that a leader took before it lost its majority is not called refused.
#[test]
fn an_open_fate_is_no_refusal() {
    let mut world = connected(0);
    world.set(1, Health::Dead);
    world.set(2, Health::Dead);
    let id = world.append(8000);
    let error = world.finish(id).unwrap_err();
    assert!(error.code == ErrorCode::Timeout && error.outcome_unknown.is_some(), "{error}");
}

/// Shows that a client whose appends have less time than an election still finds the new leader.
#[test]
fn short_deadlines_find_the_leader() {
    for (seed, failure) in seeds(0).zip(FAILURES.into_iter().cycle()) {
        let mut world = connected(seed);
        world.set(0, failure);
        let failed_ms = world.now_ms;
        while {
            let id = world.append(50);
            world.finish(id).is_err()
        } {
            assert!(world.now_ms < failed_ms + 1200, "seed {seed}");
        }
    }
}

/// Shows that reads go on at another member, and that a subscription notices a failed member and
/// ends with an error after which its owner resumes.
#[test]
fn readers_move_too() {
    for (seed, failure) in seeds(0).zip(FAILURES.into_iter().cycle()) {
        let mut world = connected(seed);
        world.set(0, failure);
        let id = start_read(&mut world, if failure == Health::CutOff { 5000 } else { 2000 });
        world.finish(id).unwrap_or_else(|error| panic!("seed {seed}: {error}"));

        let mut world = connected(seed);
        let id = subscribe(&mut world);
        world.run_for(5000);
        assert!(!world.ended.contains_key(&id));
        world.set(0, failure);
        world.run_for(3500);
        assert!(world.ended[&id].result.as_ref().is_err_and(Error::is_retryable), "seed {seed}");
    }
}

/// Shows that members are dialled with the TLS of the address that named them, whatever they are
/// called, and that one that is no longer named is forgotten.
#[test]
fn members_are_learned_and_forgotten() {
    let mut world = ClusterWorld::new(1, 3, &["tls://alias0"]);
    world.cluster.names[1] = "tcp://server1:5432".into();
    world.cluster.names.push("gone:5432".into());
    let id = world.append(1000);
    world.finish(id).unwrap();
    world.cluster.names.pop();
    world.set(0, Health::Dead);
    let id = world.append(2000);
    world.finish(id).unwrap();
    assert!(world.dialled.iter().all(|address| address.starts_with("tls://")));
    (0..3).for_each(|member| world.set(member, Health::Dead));
    world.run_for(100);
    let id = world.append(2000);
    let detail = world.finish(id).unwrap_err().detail;
    assert!(detail.contains("tls://server1:5432") && detail.contains("tls://alias0"), "{detail}");
    assert!(!detail.contains("gone"), "{detail}");
}

/// Shows that a cluster that names ever new members does not fill the list of addresses.
#[test]
fn the_list_of_members_is_bounded() {
    let mut world = connected(0);
    for round in 0..20 {
        world.cluster.names = (0..500).map(|i| format!("round{round}-{i}:5432")).collect();
        world.hand_over((round + 1) % 3);
        let id = world.append(100);
        world.finish(id).unwrap();
    }
    assert_eq!(world.session.address(2 * limit::ADDRESSES as usize), "");
}

/// Shows that the token does not leave the machine without TLS because a local member says so, that
/// this member still serves reads, and that writes say why they fail.
#[test]
fn an_unsafe_leader_is_not_dialled() {
    let mut world = ClusterWorld::new(1, 3, &["localhost:5432"]);
    world.cluster.names =
        ["tcp://server0:5432", "localhost:5432", "tcp://server2:5432"].map(String::from).into();
    let (write, read) = (world.append(1000), start_read(&mut world, 1000));
    world.finish(read).unwrap();
    let error = world.finish(write).unwrap_err();
    assert_eq!(error.code, ErrorCode::ClusterUnavailable);
    assert!(
        error.detail.contains("\"tcp://server0:5432\"") && error.detail.contains("TLS"),
        "{error}"
    );
    assert!(world.dialled.iter().all(|address| address == "localhost:5432"));
}

/// A leader that is named without a scheme is dialled with TLS, unless it is configured without.
#[test]
fn a_redirect_without_a_scheme_uses_tls() {
    for (addresses, leader) in [
        (&["tcp://server1:5432"][..], "tls://server0:5432"),
        (&["tcp://server1:5432", "tcp://server0:5432"], "tcp://server0:5432"),
    ] {
        let mut world = ClusterWorld::new(1, 3, addresses);
        let id = world.append(1000);
        world.finish(id).unwrap();
        let mut to_leader = world.dialled.iter().filter(|address| address.contains("server0"));
        assert_eq!(to_leader.next().map(String::as_str), Some(leader));
        assert!(to_leader.all(|address| address == leader));
    }
}

/// Shows that a client finds the leader if it cannot reach the members by their own names: by the
/// addresses that it was given, or by asking a balancer again.
#[test]
fn members_behind_other_addresses() {
    for seed in seeds(0) {
        let addresses = [&["balancer"][..], &["alias2", "alias1", "alias0"]][seed as usize % 2];
        let mut world = ClusterWorld::new(seed, 3, addresses);
        world.cluster.names = (0..3).map(|i| format!("hidden{i}:5432")).collect();
        keep_appending(&mut world, 1000, 20_000);
        world.set(0, FAILURES[seed as usize % 3]);
        keep_appending(&mut world, 1000, 20_000);
        assert!(all_appended(&mut world, seed), "seed {seed}: the order changed");
    }
}

/// Shows that one member that does not know the token fails no call while another serves, and that
/// its refusal ends calls at once when no other is left.
#[test]
fn one_member_refuses_the_token() {
    let mut world = connected(0);
    world.cluster.refuses_token = Some(1);
    world.set(0, Health::Dead);
    let id = world.append(2000);
    world.run_for(400);
    world.cluster.leader = Some(2);
    world.finish(id).unwrap();
    assert!(world.dialled.iter().filter(|address| address.contains("server1")).count() <= 2);
    world.set(2, Health::Dead);
    let id = start_read(&mut world, 30_000);
    let started_ms = world.now_ms;
    assert_eq!(world.finish(id).unwrap_err().code, ErrorCode::AuthFailed);
    assert!(world.now_ms < started_ms + 500);
}

/// Shows that a client of a healthy cluster dials nobody but the leader.
#[test]
fn a_healthy_cluster_is_not_searched() {
    let mut world = connected(0);
    keep_appending(&mut world, 3000, 1000);
    world.run_for(40_000);
    keep_appending(&mut world, 100, 1000);
    assert!(all_appended(&mut world, 0));
    assert_eq!(world.dialled, ["server0:5432"]);
}

/// A subscription leaves a frozen follower in about 3 s, even if the leader's last response arrives
/// in the same millisecond in which the follower is pinged.
#[test]
fn a_subscription_leaves_a_frozen_follower() {
    for read_after_ms in 930..990 {
        let mut world = ClusterWorld::new(1, 3, &["server1:5432"]);
        let id = subscribe(&mut world);
        world.run_for(50);
        world.set(1, Health::Paused);
        world.run_for(read_after_ms);
        start_read(&mut world, 1000);
        world.run_for(3100 - read_after_ms);
        assert!(world.ended.contains_key(&id), "read after {read_after_ms} ms");
    }
}

/// An idle connection in the pool does not keep subscriptions or reads on a frozen member.
#[test]
fn an_idle_connection_does_not_delay_failover() {
    for is_subscription in [true, false] {
        let mut world = connected(0);
        for _ in 0..20 {
            start_read(&mut world, 1000);
        }
        world.run_for(100);
        assert_eq!(world.open_connections(), 2);
        let subscription = is_subscription.then(|| subscribe(&mut world));
        world.run_for(100);
        world.set(0, Health::Paused);
        let id = subscription.unwrap_or_else(|| start_read(&mut world, 30_000));
        world.run_for(if is_subscription { 3500 } else { 2000 });
        assert_eq!(world.ended[&id].result.is_err(), is_subscription);
    }
}

/// A new client tries its other addresses after a rejection, and reports the rejection if none of
/// them responds.
#[test]
fn connecting_continues_after_a_rejection() {
    let rejected = Some(ErrorCode::AuthFailed);
    for (other, expected) in
        [(Health::Up, None), (Health::Dead, rejected), (Health::Paused, rejected)]
    {
        let mut world = ClusterWorld::new(1, 3, &["server1:5432", "server2:5432"]);
        world.cluster.refuses_token = Some(1);
        world.set(2, other);
        let id = world.session.connect(world.now_ms + 30_000, world.now_ms);
        assert_eq!(world.finish(id).err().map(|error| error.code), expected, "{other:?}");
    }
}

/// Writes report a token that the leader rejects, although a follower still accepts it.
#[test]
fn only_the_leader_rejects_the_token() {
    let mut world = ClusterWorld::new(1, 3, &["server1:5432"]);
    world.cluster.refuses_token = Some(0);
    for _ in 0..20 {
        let id = world.append(500);
        assert_eq!(world.finish(id).unwrap_err().code, ErrorCode::AuthFailed);
    }
    world.cluster.refuses_token = None;
    let id = world.append(30_000);
    world.finish(id).unwrap();
}
