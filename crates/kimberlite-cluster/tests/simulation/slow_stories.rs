//! Stories of slow links and slow disks.

use std::time::Duration;

use futures_util::FutureExt;
use kimberlite_wire::{ClusterChange, Role};

use crate::connection::TENANT;
use crate::faults::slow_down_all;
use crate::machine::ELECTION_MS;
use crate::network::SlowLink;
use crate::operation_stories::{append, append_request};
use crate::recovery_stories::hold_down;
use crate::repair_stories::{engine, wait_for_repair};
use crate::run::wait_for_append;
use crate::stall_stories::damage_entry;
use crate::stories::{change, leads, problem, wait, write};
use crate::trace::now;
use crate::world::World;

/// At `BYTES_PER_MS`, it takes twice as long as a link waits for a silent peer.
const ENTRY_BYTES: usize = 400_000;
const BYTES_PER_MS: usize = 200;
const SLOW_DISK_MS: u64 = 70;

fn slow_down_link(world: &World, machine: usize) {
    world.network.state().slow_links.insert(machine, SlowLink::new(BYTES_PER_MS));
}

fn wait_for_position(world: &mut World, machine: usize, position: u64) {
    wait(world, "it catches up", |world| {
        world.machines[machine].member().is_some_and(|m| m.engine().position() >= position)
    });
}

/// The rest is for heartbeats and surveys.
fn assert_received_once(world: &World, machine: usize) {
    let bytes = world.network.state().take_received(machine);
    assert!((ENTRY_BYTES..ENTRY_BYTES * 3 / 2).contains(&bytes), "m{machine} received {bytes}");
}

/// The entry crosses the link once for a member that has missed it, and once more for a repair.
pub fn a_large_entry_crosses_a_slow_link(world: &mut World, [leader, late, _]: [usize; 3]) {
    hold_down(world, late);
    append(world, leader, ENTRY_BYTES).unwrap();
    let (index, terms) = (engine(world, leader).position(), world.terms_with_a_leader());
    slow_down_link(world, late);
    world.network.state().take_received(late);
    world.machines[late].starts_at = 0;
    wait_for_position(world, late, index);
    assert_received_once(world, late);
    assert_eq!(world.terms_with_a_leader(), terms);

    wait_for_append(world);
    wait_for_position(world, late, index + 1);
    let segment = damage_entry(world, late, index);
    engine(world, late).scrubber().check(segment).unwrap();
    wait_for_repair(world, late);
    assert_received_once(world, late);
}

/// The write reaches the leader slowly and is replicated slowly, while every heartbeat is late.
pub fn a_leader_behind_a_slow_link_stays(world: &mut World, [leader, follower, _]: [usize; 3]) {
    let (terms, server) = (world.terms_with_a_leader(), world.machines[follower].server().unwrap());
    slow_down_link(world, leader);
    let (request, payload) = append_request(world, ENTRY_BYTES);
    let caller = server.member.engine().caller("writer", TENANT, Role::Writer, false);
    let relay = server.member.relay().unwrap();
    let written = server.runtime.spawn(async move {
        relay.execute(&caller, request.into(), payload, Duration::from_secs(3_600)).await.map(drop)
    });
    wait(world, "the write ends", |_| written.is_finished());
    written.now_or_never().unwrap().unwrap().unwrap();
    assert_eq!(world.terms_with_a_leader(), terms);
}

/// Neither a long wait for the disk nor a lost reply makes the leader send an entry again.
pub fn an_entry_is_sent_once(world: &mut World, [leader, stalled, _]: [usize; 3]) {
    world.machines[stalled].disk.state().is_stalled = true;
    world.network.state().take_received(stalled);
    append(world, leader, ENTRY_BYTES).unwrap();
    world.run_for(ELECTION_MS * 8);
    (0..16).for_each(|_| world.network.state().reset_connections(stalled));
    world.run_for(ELECTION_MS);
    world.machines[stalled].disk.state().is_stalled = false;
    wait_for_position(world, stalled, engine(world, leader).position());
    wait_for_append(world);
    assert_received_once(world, stalled);
}

/// The lagging member's replacement rejects the entries that are addressed to it.
pub fn a_replacement_receives_an_entry_once(world: &mut World, [leader, lost, _]: [usize; 3]) {
    hold_down(world, lost);
    append(world, leader, ENTRY_BYTES).unwrap();
    world.run_for(ELECTION_MS);
    world.machines[lost].replace_disk();
    world.network.state().take_received(lost);
    world.machines[lost].starts_at = 0;
    wait(world, "the new member votes", World::is_whole);
    assert_received_once(world, lost);
}

fn slow_down_disk(world: &World, machine: usize, added_ms: u64) {
    world.machines[machine].disk.state().added_ms = added_ms;
}

fn is_named_slow(world: &World, asked: usize) -> [bool; 3] {
    [0, 1, 2].map(|machine| problem(world, asked, machine).starts_with("its disk is slow"))
}

fn write_some(world: &mut World, leader: usize, count: usize) {
    (0..count).for_each(|_| write(world, leader).unwrap());
}

/// The slow member is named, and does not get the lead back, because that would slow the cluster.
pub fn a_slow_leader_hands_over(world: &mut World, [slow, one, other]: [usize; 3]) {
    slow_down_disk(world, slow, SLOW_DISK_MS);
    let terms = world.terms_with_a_leader();
    assert!((0..60).any(|_| write(world, slow).is_err()), "the slow member still leads");
    wait(world, "a fast member leads", |world| leads(world, one) || leads(world, other));
    let leader = world.last_leader().unwrap();
    for _ in 0..20 {
        write(world, leader).unwrap();
        world.run_for(SLOW_DISK_MS);
    }
    assert_eq!(world.terms_with_a_leader(), terms + 1);
    for asked in 0..3 {
        assert_eq!(is_named_slow(world, asked), [0, 1, 2].map(|machine| machine == slow));
    }
    let refused = change(world, leader, ClusterChange::Transfer, slow).unwrap_err();
    assert!(refused.detail.contains("cannot lead: its disk is slow"), "{refused}");
    let set_problem = |world: &World, machine: usize| {
        world.machines[machine].member().unwrap().set_client_problem(Some("it has no certificate"))
    };
    set_problem(world, leader);
    let next = one + other - leader;
    wait(world, "the other fast member leads", |world| leads(world, next));
    assert_eq!(world.terms_with_a_leader(), terms + 2);
    set_problem(world, next);
    world.run_for(ELECTION_MS * 5);
    assert!(leads(world, next) && world.terms_with_a_leader() == terms + 2);
}

/// The leader stays after a few slow writes, while all disks are slow, and while only a minority is
/// much faster.
pub fn a_futile_handover_is_avoided(world: &mut World, [leader, one, other]: [usize; 3]) {
    let terms = world.terms_with_a_leader();
    write_some(world, leader, 10);
    slow_down_disk(world, leader, SLOW_DISK_MS);
    write_some(world, leader, 2);
    slow_down_disk(world, leader, 0);
    world.run_for(ELECTION_MS * 5);
    slow_down_disk(world, leader, SLOW_DISK_MS);
    [one, other].iter().for_each(|machine| slow_down_disk(world, *machine, SLOW_DISK_MS / 3));
    write_some(world, leader, 25);
    assert_eq!(is_named_slow(world, leader), [false; 3]);
    slow_down_disk(world, one, 0);
    write_some(world, leader, 25);
    assert!(is_named_slow(world, leader)[leader]);
    assert_eq!(world.terms_with_a_leader(), terms);
}

/// A vote takes longer than openraft waits for it. The status says so until a leader is elected.
fn fail_over_slowly(
    world: &mut World,
    [leader, one, other]: [usize; 3],
    disk_ms: u64,
    link_ms: u64,
) {
    slow_down_all(world, disk_ms, link_ms);
    world.run_for(ELECTION_MS * 3);
    write(world, leader).unwrap();
    hold_down(world, leader);
    let (deadline, mut is_explained) = (now() + ELECTION_MS * 15, false);
    while !(leads(world, one) || leads(world, other)) {
        assert!(now() < deadline, "no leader is elected\n{}", world.describe());
        is_explained |= problem(world, one, one).contains("elections are slow");
        world.run_for(5);
    }
    assert!(is_explained);
    let (next, terms) = (world.last_leader().unwrap(), world.terms_with_a_leader());
    write_some(world, next, 3);
    world.run_for(ELECTION_MS * 3);
    assert_eq!(world.terms_with_a_leader(), terms);
}

/// With the default election timeout, saving a vote would take 400 ms on every member.
pub fn slow_disks_elect_a_leader(world: &mut World, machines: [usize; 3]) {
    fail_over_slowly(world, machines, ELECTION_MS * 2 / 5, 0);
}

/// With the default election timeout, a round trip would take 300 ms.
pub fn slow_links_elect_a_leader(world: &mut World, machines: [usize; 3]) {
    fail_over_slowly(world, machines, 0, ELECTION_MS * 3 / 20);
}
