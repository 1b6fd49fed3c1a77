//! Stories of a leader that cannot read an entry which it must replicate.

use std::sync::Arc;

use kimberlite_log::{ReadOnlyLog, segment_file};
use kimberlite_wire::ErrorCode;

use crate::machine::{ELECTION_MS, address};
use crate::network::Cut;
use crate::recovery_stories::{assert_recovers, hold_down};
use crate::repair_stories::{engine, lose_parity, start, wait_for_repair};
use crate::run::wait_for_append;
use crate::stories::{leads, problem, wait, write};
use crate::world::World;

/// Commits an entry, waits until all running members have it, and returns its index.
fn commit_entry(world: &mut World, leader: usize) -> u64 {
    write(world, leader).unwrap();
    let index = engine(world, leader).position();
    wait(world, "the entry is replicated", |world| {
        world.machines.iter().filter_map(|m| m.member()).all(|m| m.engine().position() >= index)
    });
    index
}

/// Returns the entry's segment.
pub fn damage_entry(world: &World, machine: usize, index: u64) -> u64 {
    let disk = &world.machines[machine].disk.faulty;
    let log = ReadOnlyLog::open(Arc::new(disk.duplicate())).unwrap();
    let (_, at) = log.reader.entries(index..index + 1).unwrap().next().unwrap().unwrap();
    assert!(disk.flip(&segment_file(at.segment), at.position + u64::from(at.entry_len) - 1, 1));
    lose_parity(world, machine, at.segment);
    at.segment
}

/// Replaces the running follower by the stopped one, and restarts the leader with a damaged entry.
/// A checkpoint covers the entry, so the leader keeps the longer log and is elected again.
fn restart_damaged(world: &mut World, [leader, running, stopped]: [usize; 3], index: u64) {
    commit_entry(world, leader);
    world.machines[leader].starts_at = u64::MAX;
    world.machines[leader].stop(false);
    wait(world, "the leader stops", |world| world.machines[leader].is_down());
    hold_down(world, running);
    damage_entry(world, leader, index);
    start(world, &[stopped, leader], false);
    assert!(engine(world, stopped).position() < index && engine(world, leader).position() > index);
}

/// The follower has stored the entry, but can learn of its commit only by receiving it again.
pub fn an_unapplied_copy_is_used(world: &mut World, [leader, absent, holder]: [usize; 3]) {
    let index = commit_entry(world, leader);
    hold_down(world, holder);
    restart_damaged(world, [leader, absent, holder], index);
    wait_for_append(world);
    wait_for_repair(world, leader);
    assert_recovers(world);
}

/// The entry is damaged on every disk.
pub fn a_copy_in_memory_is_used(world: &mut World, [leader, ..]: [usize; 3]) {
    let index = commit_entry(world, leader);
    commit_entry(world, leader);
    (0..3).for_each(|machine| _ = damage_entry(world, machine, index));
    (0..3).for_each(|machine| drop(engine(world, machine).scrubber().check(1)));
    (0..3).for_each(|machine| wait_for_repair(world, machine));
}

/// Leaves the only intact copy of an entry on a stopped member, and returns the entry's index.
fn stall(world: &mut World, [leader, holder, behind]: [usize; 3]) -> u64 {
    hold_down(world, behind);
    let index = commit_entry(world, leader);
    restart_damaged(world, [leader, holder, behind], index);
    wait(world, "it is elected", |world| leads(world, leader));
    world.run_for(ELECTION_MS * 10);
    index
}

/// Both running members report no leader, and name the entry and the member that they need.
pub fn a_stall_is_explained(world: &mut World, [leader, holder, behind]: [usize; 3]) {
    let index = stall(world, [leader, holder, behind]);
    let lacks = format!("entry {index} to {}", address(behind));
    let awaited = format!("waiting for {},", address(holder));
    for machine in [leader, behind].repeat(4) {
        assert_eq!(world.machines[machine].view().unwrap().1.status.leader_id, 0);
        let rejected = write(world, machine).unwrap_err();
        assert_eq!(rejected.code, ErrorCode::ClusterUnavailable, "{rejected}");
        for text in [rejected.detail, problem(world, machine, leader)] {
            assert!(text.contains(&lacks) && text.contains(&awaited), "{text}");
        }
        world.run_for(ELECTION_MS / 2);
    }
    assert_recovers(world);
    wait(world, "the report ends", |world| problem(world, behind, leader).is_empty());
}

/// The member with the intact copy returns, but reaches only the follower.
pub fn a_stalled_leader_is_replaced(world: &mut World, [leader, holder, behind]: [usize; 3]) {
    stall(world, [leader, holder, behind]);
    let cuts = [(leader, holder), (holder, leader)].map(|(from, to)| Cut::Bytes { from, to });
    world.network.state().cuts.extend(cuts);
    start(world, &[holder], false);
    wait_for_append(world);
    world.network.state().cuts.clear();
    wait_for_repair(world, leader);
    assert_recovers(world);
}
