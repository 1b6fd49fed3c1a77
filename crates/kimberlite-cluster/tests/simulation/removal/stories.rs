//! Scripted runs with an erasure.

use std::sync::atomic::Ordering;

use kimberlite_log::{Disk, segment_file};
use kimberlite_wire::{EraseRequest, MemberCompaction, RemovalStatusRequest, Request, Response};

use super::files::{is_compacted, packed_segments};
use crate::connection::Connection;
use crate::machine::{Machine, address};
use crate::repair_stories::{engine, start, wait_for_repair};
use crate::stories::wait;
use crate::world::World;

fn call(world: &mut World, machine: usize, request: Request) -> Response {
    let connection = Connection::new(world.machines[machine].server().unwrap(), "officer");
    world.finish(connection.call(request)).unwrap().0
}

/// Appends to the first stream and erases all of it. Returns the erasure's position.
fn erase(world: &mut World, leader: usize) -> u64 {
    super::IS_ENABLED.store(true, Ordering::Relaxed);
    engine(world, leader).enable_removal();
    engine(world, leader).set_signing_keys(Vec::new());
    while !world.machines.iter().all(has_events) {
        let server = world.machines[leader].server().unwrap();
        world.finish(world.clients.clone().append_once(server, 4 << 10));
    }
    let (reference, stream_id) = ("request".into(), world.clients.stream_id(0));
    call(
        world,
        leader,
        Request::Erase(EraseRequest { reference, stream_id, ..Default::default() }),
    );
    engine(world, leader).last_removal()
}

fn has_events(machine: &Machine) -> bool {
    let bytes = machine.disk.faulty.content(&segment_file(1)).unwrap_or_default();
    bytes.windows(32).any(|window| window == [b'.'; 32])
}

fn status(world: &mut World, machine: usize, compact: bool) -> Vec<MemberCompaction> {
    let request = RemovalStatusRequest { reference: "request".into(), compact };
    match call(world, machine, Request::RemovalStatus(request)) {
        Response::RemovalStatus(status) => status.members,
        other => panic!("{other:?}"),
    }
}

/// Nothing is compacted early, a member that is down is named, and its replacement never receives
/// the events, although the leader had them in memory.
pub fn the_status_covers_every_member(world: &mut World, [leader, follower, down]: [usize; 3]) {
    erase(world, leader);
    world.machines[down].replace_disk();
    world.machines[down].starts_at = u64::MAX;
    assert!((0..2).flat_map(|_| status(world, follower, false)).all(|member| !member.is_removed));
    let members = (0..200)
        .map(|_| status(world, follower, true))
        .find(|members| members.iter().filter(|member| member.is_removed).count() == 2)
        .expect("the running members compact");
    assert_eq!(members.len(), 3);
    for (machine, member) in members.into_iter().enumerate() {
        assert_eq!(member.name, address(machine));
        assert_eq!([member.is_removed, member.obstacle.is_empty()], [machine != down; 2]);
    }
    world.machines[down].starts_at = 0;
    wait(world, "the new member votes", World::is_whole);
    assert!(!world.machines.iter().any(has_events));
}

/// Only one member has compacted. It starts without its first segment or with a part of it, and
/// the repair from uncompacted peers restores no erased event.
pub fn a_packed_first_segment_heals(world: &mut World, [leader, damaged, _]: [usize; 3]) {
    let (position, name) = (erase(world, leader), segment_file(1));
    for kept in [Some(0), Some(300), None] {
        wait(world, "it compacts", |world| is_compacted(&world.machines[damaged], position));
        let machine = &mut world.machines[damaged];
        assert!(packed_segments(machine).contains(&name));
        machine.cut_power();
        let disk = &machine.disk.faulty;
        match kept {
            Some(len) => disk.set_content(&name, &disk.content(&name).unwrap()[..len]),
            None => disk.remove(&name).unwrap(),
        }
        machine.disk.state().was_corrupted = true;
        start(world, &[damaged], true);
        wait_for_repair(world, damaged);
        assert_eq!([leader, damaged].map(|m| has_events(&world.machines[m])), [true, false]);
    }
}
