//! Stories of members that lose acknowledged entries.

use kimberlite_log::{Disk, UnsyncedWrites};
use kimberlite_wire::ErrorCode;

use crate::corruption::{self, Corruption, corrupt};
use crate::machine::{ELECTION_MS, address};
use crate::run::{check_streams, wait_for_append};
use crate::stories::{leads, problem, wait};
use crate::world::World;

pub fn hold_down(world: &mut World, machine: usize) {
    world.machines[machine].kill();
    world.machines[machine].starts_at = u64::MAX;
}

fn append_some(world: &mut World) {
    (0..4).for_each(|_| _ = wait_for_append(world));
}

fn assert_waits(world: &mut World, machine: usize, reason: &str) {
    world.run_for(ELECTION_MS * 4);
    let problem = problem(world, machine, machine);
    assert!(problem.contains(reason), "{problem}");
    assert!((0..3).all(|machine| !leads(world, machine)));
}

pub fn assert_recovers(world: &mut World) {
    world.machines.iter_mut().for_each(|machine| machine.starts_at = 0);
    wait(world, "all members recover", World::is_whole);
    wait_for_append(world);
    check_streams(world);
}

/// It keeps waiting after another restart, when its log no longer shows any damage.
pub fn the_only_copy_is_awaited(world: &mut World, [leader, damaged, behind]: [usize; 3]) {
    hold_down(world, behind);
    append_some(world);
    hold_down(world, leader);
    corrupt(&mut world.machines[damaged], Corruption::ZeroedTail, 1);
    world.machines[behind].starts_at = 0;
    wait(world, "it starts", |world| world.machines[damaged].member().is_some());
    world.machines[damaged].cut_power();
    assert_waits(world, damaged, &format!("waiting for {},", address(leader)));
    assert_recovers(world);
}

/// The leader sends the entries again, without an election or the third member.
pub fn a_leader_restores_lost_entries(world: &mut World, [_, damaged, absent]: [usize; 3]) {
    hold_down(world, absent);
    append_some(world);
    for kind in corruption::ALL {
        corrupt(&mut world.machines[damaged], kind, 1);
        wait(world, "it is ready", |world| world.machines[damaged].view().is_some_and(|v| v.0));
        wait_for_append(world);
    }
    assert_recovers(world);
}

pub fn torn_writes_everywhere_need_no_operator(world: &mut World, _: [usize; 3]) {
    for machine in &mut world.machines {
        machine.cut_power();
        let disk = &machine.disk.faulty;
        let names = disk.list().unwrap().into_iter();
        let name = names.filter(|name| name.starts_with("segment")).max().unwrap();
        assert!(disk.flip(&name, disk.content(&name).unwrap().len() as u64 - 200, 1));
    }
    wait(world, "all suspect a loss", |world| {
        world.machines.iter().all(|machine| machine.member().is_some_and(|m| m.is_recovering()))
    });
    assert_recovers(world);
}

/// The entries are gone, but the cluster must not reuse their offsets silently.
pub fn a_loss_on_a_majority_is_reported(world: &mut World, [leader, other, behind]: [usize; 3]) {
    hold_down(world, behind);
    append_some(world);
    for machine in [leader, other] {
        corrupt(&mut world.machines[machine], Corruption::TruncatedTail, 1);
    }
    world.machines[behind].starts_at = 0;
    assert_waits(world, leader, "a majority has lost");
}

/// A rollback leaves no trace, so it is detected only when the other history returns.
pub fn a_rollback_is_detected(world: &mut World, [leader, rolled_back, behind]: [usize; 3]) {
    let snapshot = world.machines[rolled_back].disk.faulty.duplicate();
    hold_down(world, behind);
    append_some(world);
    hold_down(world, leader);
    world.machines[rolled_back].kill();
    world.machines[rolled_back].disk.faulty = snapshot.power_cycle(UnsyncedWrites::Keep);
    world.machines[behind].starts_at = 0;
    wait_for_append(world);
    (world.machines[leader].starts_at, world.machines[leader].failures) = (0, Some(Vec::new()));
    while world.machines[leader].starts_at == 0 {
        assert!(!world.machines[leader].view().is_some_and(|view| view.0), "it became ready");
        world.step();
    }
    assert_eq!(world.machines[leader].failures.as_ref().unwrap()[0].code, ErrorCode::Corruption);
    wait(world, "the others report it", |world| {
        problem(world, world.last_leader().unwrap(), leader).contains("contradicts")
    });
}
