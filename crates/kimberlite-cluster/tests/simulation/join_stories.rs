//! Stories in which a member catches up by copying the files of another.

use kimberlite_log::{Disk, DiskFault, segment_file};

use crate::disk::{Operation, SEGMENT_BYTES, Trap};
use crate::faults::slow_down_all;
use crate::machine::ELECTION_MS;
use crate::network::SlowLink;
use crate::operation_stories::append;
use crate::random::within;
use crate::recovery_stories::hold_down;
use crate::removal::stories::append_segments;
use crate::repair_stories::{damage, engine, flip_event, start, wait_for_repair};
use crate::run::{check_streams, wait_for_append};
use crate::stories::{problem, wait};
use crate::trace::now;
use crate::world::World;

pub fn replace_with_copy(world: &mut World, machine: usize) {
    world.machines[machine].replace_disk();
    world.machines[machine].copies_files = true;
}

fn wait_for_copy(world: &mut World, machine: usize) {
    wait(world, "it votes", |world| world.machines[machine].copies > 0 && world.is_whole());
    assert!(!world.machines[machine].is_receiving());
    assert_eq!(engine(world, machine).damage().places(), []);
}

/// The copy comes from the follower, shows in the status, and makes a member that can lead.
pub fn a_replacement_copies_files(world: &mut World, [leader, source, lost]: [usize; 3]) {
    append_segments(world, leader, 8);
    replace_with_copy(world, lost);
    world.network.state().slow_links.insert(lost, SlowLink::new(2_000));
    wait(world, "the status shows the copy", |world| {
        let members = world.machines[leader].view().unwrap().1.status.members;
        members.iter().any(|member| member.problem.starts_with("it is copying the files of"))
    });
    wait_for_copy(world, lost);
    let content = |machine: usize| world.machines[machine].disk.faulty.content(&segment_file(2));
    assert!(content(source).unwrap().starts_with(&content(lost).unwrap()));
    assert_eq!(problem(world, lost, lost), "");
    hold_down(world, leader);
    wait_for_append(world);
    start(world, &[leader], true);
    wait(world, "all are back", World::is_whole);
    check_streams(world);
}

/// After a crash, only the files that were incomplete are sent again.
pub fn a_copy_resumes(world: &mut World, [leader, _, lost]: [usize; 3]) {
    const SEGMENTS: u64 = 40;
    append_segments(world, leader, SEGMENTS);
    world.run_for(ELECTION_MS * 6);
    replace_with_copy(world, lost);
    world.network.state().slow_links.insert(lost, SlowLink::new(5_000));
    let last_quarter = segment_file(SEGMENTS * 3 / 4);
    wait(world, "most files have arrived", |world| {
        let names = world.machines[lost].disk.faulty.list().unwrap();
        names.iter().any(|name| name.starts_with(".received-") && name.ends_with(&last_quarter))
    });
    world.machines[lost].kill();
    world.network.state().take_received(lost);
    wait_for_copy(world, lost);
    let bytes = world.network.state().take_received(lost) as u64;
    assert!(bytes < SEGMENTS * SEGMENT_BYTES / 2, "it has received {bytes} bytes");
}

/// A voter that was down keeps its id, wherever the power fails while it replaces its log.
pub fn a_voter_survives_a_crash_in_its_copy(world: &mut World, [leader, _, late]: [usize; 3]) {
    let id = world.machines[late].member().unwrap().id();
    world.machines[late].copies_files = true;
    // This log fits in the leader's window, so its entries sometimes arrive before the files.
    for segments in [12, 24, 48, 96] {
        hold_down(world, late);
        append_segments(world, leader, segments);
        world.run_for(ELECTION_MS * 6);
        world.network.state().slow_links.insert(late, SlowLink::new(1_000));
        start(world, &[late], true);
        wait(world, "it catches up", |world| world.machines[late].copies > 0 || world.is_whole());
        if world.machines[late].copies > 0 {
            break;
        }
    }
    for _ in 0..4 {
        let (operations, fault) = (within(0..=20), DiskFault::Crash);
        world.machines[late].disk.state().trap =
            Some(Trap { after: Operation::Any, operations, fault });
        world.run_for(ELECTION_MS * 2);
    }
    world.machines[late].disk.state().trap = None;
    wait_for_copy(world, late);
    let member = world.machines[late].member().unwrap();
    assert!(member.id() == id && !member.is_recovering());
    check_streams(world);
}

/// The source has not noticed the damage. The new member rejects the segment, and reports it.
pub fn damage_is_repaired_first(world: &mut World, [leader, source, lost]: [usize; 3]) {
    append_segments(world, leader, 8);
    world.run_for(ELECTION_MS * 6);
    engine(world, source).scrubber().set_rate(0);
    damage(world, source, 2, |bytes| flip_event(bytes));
    replace_with_copy(world, lost);
    wait_for_repair(world, source);
    wait(world, "the new member votes", World::is_whole);
    assert!(engine(world, lost).scrubber().check(2).unwrap().is_empty());
    assert_eq!(engine(world, lost).scrubber().stats().repairs, 0);
    check_streams(world);
}

/// Asking about each of the leader's messages would take two round trips per entry.
pub fn the_leader_skips_the_copied_entries(world: &mut World, [leader, _, lost]: [usize; 3]) {
    const ENTRIES: u64 = 16;
    const LINK_MS: u64 = 10;
    world.machines.iter().for_each(|machine| machine.disk.state().delay_ms = 0);
    world.network.state().delay_ms = 0;
    replace_with_copy(world, lost);
    world.machines[lost].starts_at = u64::MAX;
    (0..ENTRIES).for_each(|_| append(world, leader, 1 << 20).unwrap());
    wait_for_append(world);
    start(world, &[lost], false);
    wait(world, "it has the files", |world| world.machines[lost].copies > 0);
    slow_down_all(world, 0, LINK_MS);
    let (copied_at, position) = (now(), engine(world, leader).position());
    wait(world, "it catches up", |world| {
        world.machines[lost].member().is_some_and(|it| it.engine().position() >= position)
    });
    let took_ms = now() - copied_at;
    assert!(took_ms < ENTRIES * LINK_MS * 4, "it took {took_ms} ms");
}
