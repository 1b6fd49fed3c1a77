//! Stories in which members find damage in committed data and repair it from each other.

use kimberlite_engine::Engine;
use kimberlite_log::{Disk, segment_file};
use kimberlite_wire::{Error, ErrorCode, Request, Response, VerifyRequest};

use crate::connection::Connection;
use crate::machine::{ELECTION_MS, Machine, address};
use crate::run::{check_streams, wait_for_append};
use crate::stories::wait;
use crate::world::World;

fn footer_file(segment: u64) -> String {
    format!("footer-0-{segment:020}")
}

pub fn engine(world: &World, machine: usize) -> &Engine {
    world.machines[machine].member().unwrap().engine()
}

pub fn is_damaged(world: &World, machine: usize) -> bool {
    !engine(world, machine).damage().places().is_empty()
}

pub fn wait_for_repair(world: &mut World, machine: usize) {
    wait(world, "the damage is repaired", |world| {
        engine(world, machine).scrubber().stats().repairs > 0 && !is_damaged(world, machine)
    });
}

/// Completes three segments and begins a fourth. Then stops all members, so that they no longer
/// have the entries in memory.
pub fn fill_and_stop(world: &mut World) {
    while world.machines.iter().any(|m| m.disk.faulty.content(&footer_file(3)).is_none()) {
        let leader = world.machines[world.last_leader().unwrap()].server().unwrap();
        world.finish(world.clients.clone().append_once(leader, 12 << 10));
    }
    wait_for_append(world);
    world.run_for(ELECTION_MS);
    for machine in &mut world.machines {
        machine.starts_at = u64::MAX;
        machine.stop(false);
    }
    wait(world, "the members stop", |world| world.machines.iter().all(Machine::is_down));
}

pub fn start(world: &mut World, machines: &[usize], scrubs: bool) {
    for &machine in machines {
        world.machines[machine].starts_at = 0;
        wait(world, "it starts", |world| world.machines[machine].member().is_some());
        if !scrubs {
            engine(world, machine).scrubber().set_rate(0);
        }
    }
}

/// Leaves the other members as the only source for a segment's repair.
pub fn lose_parity(world: &World, machine: usize, segment: u64) {
    let (disk, name) = (&world.machines[machine].disk.faulty, format!("parity-{segment:020}"));
    if disk.content(&name).is_some() {
        disk.remove(&name).and_then(|()| disk.sync_names()).unwrap();
    }
}

pub fn damage(world: &World, machine: usize, segment: u64, change: impl FnOnce(&mut Vec<u8>)) {
    let (disk, name) = (&world.machines[machine].disk, segment_file(segment));
    let mut bytes = disk.faulty.content(&name).unwrap();
    change(&mut bytes);
    lose_parity(world, machine, segment);
    disk.faulty.set_content(&name, &bytes);
    disk.state().was_corrupted = true;
}

/// Changes the same event on any member.
pub fn flip_event(bytes: &mut [u8]) {
    let at = bytes.windows(16).position(|window| window == [b'.'; 16]).unwrap();
    bytes[at] ^= 1;
}

/// All members have lost the same event, and one of them still has the segment's parity file.
pub fn parity_repairs_what_no_member_has(world: &mut World, [last, ..]: [usize; 3]) {
    // Like a server, this lets the leader exclude earlier releases.
    (0..3).for_each(|machine| engine(world, machine).configure_index_copies(None).unwrap());
    fill_and_stop(world);
    let name = format!("parity-{:020}", 2);
    let parity = world.machines[last].disk.faulty.content(&name).unwrap();
    (0..3).for_each(|machine| damage(world, machine, 2, |bytes| flip_event(bytes)));
    world.machines[last].disk.faulty.set_content(&name, &parity);
    start(world, &[0, 1, 2], true);
    (0..3).for_each(|machine| wait_for_repair(world, machine));
    wait_for_append(world);
    check_streams(world);
}

/// No client reads the damage, and no member has an intact log.
pub fn the_scrub_heals_every_member(world: &mut World, _: [usize; 3]) {
    fill_and_stop(world);
    world.machines[0].disk.faulty.remove(&segment_file(1)).unwrap();
    damage(world, 1, 1, |bytes| bytes.truncate(100));
    damage(world, 1, 2, |bytes| bytes[..20_000].fill(0));
    damage(world, 2, 2, |bytes| flip_event(bytes));
    damage(world, 2, 4, |bytes| bytes[64..300].fill(0));
    start(world, &[0, 1, 2], true);
    wait(world, "all are scrubbed", |world| {
        (0..3).all(|machine| engine(world, machine).scrubber().stats().passes > 0)
    });
    (0..3).for_each(|machine| wait_for_repair(world, machine));
    wait_for_append(world);
    check_streams(world);
}

/// The two remaining members have different damage in the same segment.
fn replace_between_damaged_members(world: &mut World, has_footers: bool) {
    fill_and_stop(world);
    damage(world, 0, 2, |bytes| bytes[..15_000].fill(0));
    damage(world, 1, 2, |bytes| bytes[30_000..50_000].fill(0));
    for machine in world.machines.iter().filter(|_| !has_footers) {
        let disk = &machine.disk.faulty;
        let runs = disk.list().unwrap().into_iter().filter(|name| name.starts_with("index-"));
        runs.chain([footer_file(2)]).for_each(|name| disk.remove(&name).unwrap());
    }
    world.machines[2].replace_disk();
    start(world, &[0, 1, 2], false);
    wait(world, "the new member votes", World::is_whole);
}

pub fn a_member_joins_two_damaged_ones(world: &mut World, _: [usize; 3]) {
    replace_between_damaged_members(world, true);
    (0..2).for_each(|machine| drop(engine(world, machine).scrubber().check(2)));
    (0..2).for_each(|machine| wait_for_repair(world, machine));
    check_streams(world);
}

/// Without footers and runs, neither can repair its segment.
pub fn a_member_joins_two_unrepairable_ones(world: &mut World, _: [usize; 3]) {
    replace_between_damaged_members(world, false);
    assert_eq!([0, 1, 2].map(|machine| is_damaged(world, machine)), [true, true, false]);
}

/// The only intact copy is on a member that is down.
pub fn damage_stays_known_until_a_copy_returns(world: &mut World, _: [usize; 3]) {
    fill_and_stop(world);
    (0..2).for_each(|machine| damage(world, machine, 2, |bytes| flip_event(bytes)));
    start(world, &[0, 1], true);
    wait(world, "the scrub finds it", |world| is_damaged(world, 0));
    let is_known_after_restart = |world: &mut World| {
        world.run_for(ELECTION_MS);
        world.machines[0].cut_power();
        start(world, &[0], false);
        is_damaged(world, 0)
    };
    assert!(is_known_after_restart(world));
    start(world, &[2], false);
    (0..2).for_each(|machine| wait_for_repair(world, machine));
    assert!(!is_known_after_restart(world));
}

fn verify(world: &mut World, machine: usize) -> Result<bool, Error> {
    let connection = Connection::new(world.machines[machine].server().unwrap(), "auditor");
    let request = Request::Verify(VerifyRequest { stream_id: world.clients.stream_id(0) });
    let (response, _) = world.finish(connection.call(request))?;
    Ok(matches!(response, Response::Verify(found) if found.valid))
}

/// It names the damaged member, starts the repair, and still works with a member down.
pub fn verify_covers_every_member(world: &mut World, _: [usize; 3]) {
    fill_and_stop(world);
    start(world, &[0, 1, 2], false);
    wait(world, "all are ready", World::is_whole);
    let leader = world.last_leader().unwrap();
    let follower = (leader + 1) % 3;
    damage(world, follower, 2, |bytes| flip_event(bytes));
    let error = verify(world, leader).unwrap_err();
    let named = format!("the member at {} has a damaged block", address(follower));
    assert!(error.code == ErrorCode::Corruption && error.detail.contains(&named), "{error}");
    wait_for_repair(world, follower);
    assert_eq!(verify(world, follower), Ok(true));
    world.machines[follower].kill();
    world.machines[follower].starts_at = u64::MAX;
    assert_eq!(verify(world, leader), Ok(true));
}
