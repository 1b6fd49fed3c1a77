//! Scripted runs with a removal.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures_util::FutureExt;
use kimberlite_log::{Disk, DiskFault, LogRepair, ReadOnlyLog, segment_file};
use kimberlite_wire::constant::ACCEPT_LOSS;
use kimberlite_wire::*;

use super::clients::ready_payload;
use super::files::{is_compacted, packed_segments};
use crate::clients::CHARTS;
use crate::connection::{Connection, TENANT};
use crate::disk::{Operation as DiskOperation, Trap};
use crate::join_stories::replace_with_copy;
use crate::machine::{ELECTION_MS, Machine, address};
use crate::network::SlowLink;
use crate::operation_stories::append;
use crate::random::{one_in, within};
use crate::recovery_stories::hold_down;
use crate::repair_stories::{
    damage, engine, fill_and_stop, flip_event, is_damaged, start, wait_for_repair,
};
use crate::run::wait_for_append;
use crate::stories::{leads, problem, wait, write};
use crate::world::World;

fn call(world: &mut World, machine: usize, request: Request) -> Response {
    let connection = Connection::new(world.machines[machine].server().unwrap(), "officer");
    world.finish(connection.call(request)).unwrap().0
}

fn enable_removal(world: &World, leader: usize) {
    super::IS_ENABLED.store(true, Ordering::Relaxed);
    engine(world, leader).enable_removal();
    engine(world, leader).set_signing_keys(Vec::new());
}

/// Appends to the first stream until the leader has this many segments.
pub fn append_segments(world: &mut World, leader: usize, count: u64) {
    while world.machines[leader].disk.faulty.open(&segment_file(count)).is_err() {
        let server = world.machines[leader].server().unwrap();
        world.finish(world.clients.clone().append_once(server, 12 << 10));
    }
}

fn compact_all(world: &mut World, position: u64) {
    wait(world, "all compact", |world| world.machines.iter().all(|m| is_compacted(m, position)));
}

/// Deletes the selected files of a machine that is down.
fn lose_files(machine: &Machine, is_lost: impl Fn(&str) -> bool) {
    let disk = &machine.disk.faulty;
    disk.list()
        .unwrap()
        .iter()
        .filter(|name| is_lost(name))
        .for_each(|name| disk.remove(name).unwrap());
    disk.sync_names().unwrap();
    machine.disk.state().was_corrupted = true;
}

/// Appends to the first stream and erases all of it. Returns the erasure's position.
fn erase(world: &mut World, leader: usize) -> u64 {
    enable_removal(world, leader);
    while !world.machines.iter().filter(|m| m.starts_at != u64::MAX).all(has_events) {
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

/// The leader and its client fail once the followers have a request's subject. The next leader
/// erases the event and then the stored subject, and no member keeps either.
pub fn a_new_leader_finishes_a_request(world: &mut World, [leader, one, other]: [usize; 3]) {
    const SUBJECT: &str = "patient/of-the-story";
    let copies = |machine: &Machine| {
        let (disk, mut count) = (&machine.disk.faulty, 0);
        for name in disk.list().unwrap() {
            let bytes = kimberlite_testbed::with_decompressed(&disk.content(&name).unwrap());
            count += bytes.windows(SUBJECT.len()).filter(|it| *it == SUBJECT.as_bytes()).count();
        }
        count
    };
    [leader, one, other].into_iter().for_each(|machine| enable_removal(world, machine));
    let events = EventBatch::from_events([NewEvent::new("x").subject(SUBJECT)]).unwrap();
    let append = AppendRequest {
        stream_id: world.clients.stream_id(CHARTS),
        expected_offset: u64::MAX,
        count: 1,
        payload_crc: events.crc(),
        ..Default::default()
    };
    let connection = Connection::new(world.machines[leader].server().unwrap(), "officer");
    world.finish(connection.send(Request::Append(append), events.payload().clone())).unwrap();
    let (reference, subject) = ("request".into(), SUBJECT.into());
    drop(connection.call(Request::Erase(EraseRequest {
        reference,
        subject,
        ..Default::default()
    })));
    wait(world, "it is filed", |world| {
        [one, other].iter().all(|m| copies(&world.machines[*m]) == 2)
    });
    world.machines[leader].cut_power();
    world.machines[leader].starts_at = u64::MAX;
    wait(world, "another leads", |world| leads(world, one) || leads(world, other));
    let next = if leads(world, one) { one } else { other };
    wait_for_append(world);
    let server = world.machines[next].server().unwrap();
    let before = engine(world, next).last_removal();
    let finished = server.runtime.spawn(engine(world, next).run_erasures());
    world.finish(finished).unwrap().unwrap();
    assert!(engine(world, next).last_removal() > before, "the old leader had finished");
    world.machines[leader].starts_at = 0;
    wait(world, "all are up", World::is_whole);
    compact_all(world, engine(world, next).last_removal());
    assert!(status(world, next, false).iter().all(|member| member.is_removed));
    assert!(world.machines.iter().all(|machine| copies(machine) == 0));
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

/// No member has compacted. A lagging member catches up from the leader's memory, and then a
/// replacement from its files.
pub fn catching_up_copies_no_erased_event(world: &mut World, [leader, other, late]: [usize; 3]) {
    hold_down(world, late);
    let position = erase(world, leader);
    // A message from before the erasure may still be waiting for its next attempt.
    world.run_for(ELECTION_MS);
    for is_replaced in [false, true] {
        if is_replaced {
            (0..3).for_each(|machine| hold_down(world, machine));
            world.machines[late].replace_disk();
        }
        world.machines.iter_mut().for_each(|machine| machine.starts_at = 0);
        wait(world, "it catches up", |world| {
            world.is_whole() && engine(world, late).last_removal() == position
        });
        let stored = [leader, other, late].map(|machine| has_events(&world.machines[machine]));
        assert_eq!(stored, [true, true, false], "replaced: {is_replaced}");
    }
    wait(world, "all announce the removal", |world| {
        world.machines.iter().all(|machine| machine.disk.faulty.open(".last-removal").is_ok())
    });
    compact_all(world, position);
}

/// No member has compacted. The source does so first, and the replacement never stores the events.
pub fn a_copy_has_no_erased_event(world: &mut World, [leader, _, lost]: [usize; 3]) {
    append_segments(world, leader, 6);
    let position = erase(world, leader);
    world.run_for(ELECTION_MS);
    assert!(world.machines.iter().all(has_events));
    replace_with_copy(world, lost);
    wait(world, "the new member votes", |world| {
        let disk = &world.machines[lost].disk.faulty;
        for name in disk.list().unwrap() {
            let bytes = disk.content(&name).unwrap();
            assert!(!bytes.chunks(32).any(|part| part == [b'.'; 32]), "{name} has an event");
        }
        world.is_whole()
    });
    assert_eq!((world.machines[lost].copies, engine(world, lost).last_removal()), (1, position));
    compact_all(world, position);
}

/// The others rewrite every segment several times during one copy, so the new member replays the log.
pub fn a_join_outlasts_compactions(world: &mut World, [leader, source, lost]: [usize; 3]) {
    const ROUNDS: u64 = 30;
    const EVENTS: u64 = ROUNDS * 8;
    let stream_id = world.clients.stream_id(CHARTS);
    (0..EVENTS).for_each(|_| append(world, leader, 2_000).unwrap());
    enable_removal(world, leader);
    engine(world, source).enable_removal();
    world.run_for(ELECTION_MS * 6);
    replace_with_copy(world, lost);
    world.network.state().slow_links.insert(lost, SlowLink::new(500));
    wait(world, "it copies", |world| world.machines[lost].is_receiving());
    for round in 0.. {
        if world.is_whole() {
            break;
        }
        assert!(round < ROUNDS, "the new member is still catching up");
        let offsets = (round..EVENTS).step_by(ROUNDS as usize).collect();
        let reference = format!("request-{round}");
        let request = EraseRequest { reference, stream_id, offsets, ..Default::default() };
        call(world, leader, Request::Erase(request));
        let position = engine(world, leader).last_removal();
        wait(world, "the others compact", |world| {
            [leader, source].iter().all(|m| is_compacted(&world.machines[*m], position))
        });
        world.run_for(ELECTION_MS);
    }
    assert!(world.machines[lost].copies == 0 && !world.machines[lost].is_receiving());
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

/// Each member in turn, including the founder, loses its first segment and its checkpoints. It
/// keeps its identity, and counts as recovering until it has the log again.
pub fn a_log_without_its_start_is_copied(world: &mut World, [leader, ..]: [usize; 3]) {
    let position = erase(world, leader);
    compact_all(world, position);
    for damaged in 0..3 {
        let id = world.machines[damaged].member().unwrap().id();
        hold_down(world, damaged);
        let (machine, first, deletes) = (&mut world.machines[damaged], segment_file(1), one_in(2));
        machine
            .disk
            .faulty
            .set_content(&first, &machine.disk.faulty.content(&first).unwrap()[..100]);
        lose_files(machine, |name| name.starts_with("state-") || (deletes && name == first));
        let (operations, fault) = (within(0..=20), DiskFault::Crash);
        machine.disk.state().trap = Some(Trap { after: DiskOperation::Rename, operations, fault });
        start(world, &[damaged], true);
        let member = world.machines[damaged].member().unwrap();
        assert!(member.id() == id && member.is_recovering());
        world.machines[damaged].disk.state().trap = None;
        wait(world, "it recovers", |world| {
            let member = world.machines[damaged].member();
            world.is_whole() && member.is_some_and(|member| !member.is_recovering())
        });
        assert_eq!(engine(world, damaged).last_removal(), position);
        assert!(!has_events(&world.machines[damaged]));
    }
    wait_for_append(world);
}

/// A repair from an uncompacted peer brings the bytes back. The member never serves them, does not
/// report them as removed, and compacts again without a request.
pub fn an_offline_repair_resurrects_nothing(world: &mut World, [leader, damaged, _]: [usize; 3]) {
    let position = erase(world, leader);
    wait(world, "it compacts", |world| is_compacted(&world.machines[damaged], position));
    hold_down(world, damaged);
    lose_files(&world.machines[damaged], |name| name == segment_file(1));
    let copy = ReadOnlyLog::open(Arc::new(world.machines[leader].disk.faulty.duplicate())).unwrap();
    let entries = copy.reader.entries(1..copy.last_index + 1).unwrap().map(|e| e.unwrap().0);
    let mut repair =
        LogRepair::open(Arc::new(world.machines[damaged].disk.faulty.clone())).unwrap();
    repair.rewrite(&Vec::from_iter(entries)).unwrap();
    repair.finish().unwrap();
    start(world, &[damaged], false);
    assert!(has_events(&world.machines[damaged]));
    let (stream_id, repaired) = (world.clients.stream_id(0), engine(world, damaged));
    assert!(!repaired.compaction_status(None, position, false).is_removed);
    let read = Request::Read(ReadRequest { stream_id, max_events: 99, ..Default::default() });
    let caller = repaired.caller("examiner", TENANT, Role::Admin, true);
    let response =
        repaired.execute(&caller, read.into(), Bytes::new(), None, false).now_or_never().unwrap();
    let payload = ready_payload(&mut response.unwrap()).unwrap();
    let text = String::from_utf8_lossy(&payload);
    assert!(text.contains("kimberlite.erased") && !text.contains("........"));
    wait(world, "it compacts again", |world| {
        engine(world, damaged).compacted_through() >= position
    });
    assert!(!has_events(&world.machines[damaged]));
}

/// The same block is damaged on every member. That delays no other tenant's erasure. The block can
/// be given up only once all members have confirmed the damage, and they then repair each other.
pub fn a_block_without_a_copy_is_given_up(world: &mut World, _: [usize; 3]) {
    fill_and_stop(world);
    let [header, repairable] = [2, 3].map(|segment| {
        let bytes = world.machines[0].disk.faulty.content(&segment_file(segment)).unwrap();
        let data = bytes.windows(16).position(|window| window == [b'.'; 16]).unwrap();
        (0..data).rev().find_map(|at| block::BlockHeader::decode(&bytes[at..]).ok()).unwrap()
    });
    let stream_id = header.stream_id;
    (0..3).for_each(|machine| damage(world, machine, 2, |bytes| flip_event(bytes)));
    start(world, &[0, 1, 2], false);
    wait_for_append(world);
    let leader = world.last_leader().unwrap();
    let follower = (leader + 1) % 3;
    enable_removal(world, leader);
    let give_up = |world: &mut World, block: block::BlockHeader| {
        let connection = Connection::new(world.machines[leader].server().unwrap(), "officer");
        let (stream_id, offset) = (block.stream_id, block.first_offset);
        let request = GiveUpBlockRequest { stream_id, offset, dry_run: false };
        world.finish(connection.call(Request::GiveUpBlock(request))).map(drop)
    };

    let offsets = vec![header.end_offset()];
    let erase =
        EraseRequest { reference: "request".into(), stream_id, offsets, ..Default::default() };
    call(world, leader, Request::Erase(erase));
    let position = engine(world, leader).last_removal();
    status(world, follower, true);
    wait(world, "all members pass the segment", |world| {
        let of_others = |m| engine(world, m).compaction_status(Some(TENANT + 1), position, false);
        (0..3).all(|machine| of_others(machine).is_removed)
    });
    for member in status(world, follower, false) {
        assert!(!member.is_removed && member.obstacle.contains("give-up"), "{member:?}");
    }

    hold_down(world, follower);
    assert_eq!(give_up(world, header).unwrap_err().code, ErrorCode::ClusterUnavailable);
    start(world, &[follower], false);
    wait(world, "it is back", World::is_whole);
    wait_for_append(world);
    damage(world, leader, 3, |bytes| flip_event(bytes));
    assert!(give_up(world, repairable).unwrap_err().detail.contains("has it intact"));

    give_up(world, header).unwrap();
    let position = engine(world, leader).last_removal();
    compact_all(world, position);
    wait(world, "all are repaired", |world| (0..3).all(|machine| !is_damaged(world, machine)));
    assert!(status(world, follower, false).iter().all(|member| member.is_removed));
    let verified = call(world, follower, Request::Verify(VerifyRequest { stream_id }));
    assert!(matches!(verified, Response::Verify(VerifyResponse { valid: true, .. })));
}

/// All members keep compacted blocks, but lose their record. The loss cannot be accepted, and a
/// leader that knows of no loss does not continue the log.
pub fn no_log_ends_before_a_removal_record(world: &mut World, [leader, ..]: [usize; 3]) {
    append_segments(world, leader, 3);
    let position = erase(world, leader);
    compact_all(world, position);
    let restart_without = |world: &mut World, is_lost: fn(&str) -> bool| {
        (0..3).for_each(|machine| hold_down(world, machine));
        world.machines.iter().for_each(|machine| lose_files(machine, is_lost));
        start(world, &[0, 1, 2], false);
        world.run_for(ELECTION_MS * 2);
    };
    restart_without(world, |name| name.starts_with("segment-") && name >= segment_file(3).as_str());
    let accept = ChangeClusterRequest { action: ACCEPT_LOSS, member: String::new() };
    let connection = Connection::new(world.machines[leader].server().unwrap(), "operator");
    let error = world.finish(connection.call(Request::ChangeCluster(accept))).unwrap_err();
    assert!(error.detail.contains("before the record of a removal"), "{error}");

    restart_without(world, |name| name == "integrity");
    wait(world, "a member leads", |world| (0..3).any(|machine| leads(world, machine)));
    world.run_for(ELECTION_MS);
    let error = write(world, world.last_leader().unwrap()).unwrap_err();
    assert!(
        error.code == ErrorCode::Corruption && error.detail.contains("lost the record"),
        "{error}"
    );
}

/// A replacement, and then a repair, receive a fraction of what has expired.
pub fn expired_events_are_not_transferred(world: &mut World, [leader, late, _]: [usize; 3]) {
    const EVENT_BYTES: usize = 500_000;
    (0..4).for_each(|_| append(world, leader, EVENT_BYTES).unwrap());
    enable_removal(world, leader);
    let policy = SetPolicyRequest { expire_after_ms: 1, ..Default::default() };
    call(world, leader, Request::SetPolicy(policy));
    call(world, leader, Request::Expire(ExpireRequest::default()));
    let position = engine(world, leader).last_removal();
    compact_all(world, position);
    let assert_small = |world: &World| {
        let bytes = world.network.state().take_received(late);
        assert!(bytes < EVENT_BYTES / 2, "it has received {bytes} bytes");
    };
    let old_id = world.machines[late].member().unwrap().id();
    world.machines[late].replace_disk();
    world.network.state().take_received(late);
    wait(world, "the new member votes", World::is_whole);
    assert_ne!(world.machines[late].member().unwrap().id(), old_id);
    compact_all(world, position);
    assert_small(world);

    hold_down(world, late);
    lose_files(&world.machines[late], |name| name == segment_file(3));
    start(world, &[late], true);
    wait_for_repair(world, late);
    assert_small(world);
}

/// No member has a byte left when the policy is set.
pub fn expiry_frees_full_disks(world: &mut World, [leader, ..]: [usize; 3]) {
    append_segments(world, leader, 8);
    world.run_for(ELECTION_MS);
    world.machines.iter_mut().for_each(|machine| machine.set_free_bytes(Some(0)));
    wait(world, "all are full", |w| (0..3).all(|m| problem(w, leader, m) == "its disk is full"));
    // A transfer to a member whose disk has just filled up takes two timeouts to fail.
    world.run_for(ELECTION_MS * 4);
    let leader = world.last_leader().unwrap();
    assert_eq!(write(world, leader).unwrap_err().code, ErrorCode::Storage);
    enable_removal(world, leader);
    let policy = SetPolicyRequest { expire_after_ms: 1, ..Default::default() };
    call(world, leader, Request::SetPolicy(policy));
    call(world, leader, Request::Expire(ExpireRequest::default()));
    compact_all(world, engine(world, leader).last_removal());
    wait_for_append(world);
}
