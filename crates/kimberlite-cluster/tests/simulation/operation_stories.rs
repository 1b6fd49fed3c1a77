//! Stories of full disks, clock reports, membership changes and upgrades.

use bytes::Bytes;
use kimberlite_log::{Disk, FaultyDisk};
use kimberlite_wire::{
    AppendRequest, ClusterChange, CreateStreamRequest, CreateTenantRequest, Error, ErrorCode,
    EventBatch, ListReadersRequest, ReadRequest, Request, SetIndexRequest,
};

use crate::clients::{CHARTS, ORDERS, STREAMS};
use crate::connection::{Connection, TENANT};
use crate::machine::{ELECTION_MS, address};
use crate::run::wait_for_append;
use crate::stories::{change, leads, problem, set_clock, wait, write};
use crate::trace::now;
use crate::world::World;

/// Each connection has a new principal, so that each read of PHI needs an audit record.
fn connect(world: &World, machine: usize) -> Connection {
    Connection::new(world.machines[machine].server().unwrap(), &format!("{:0200}", now()))
}

fn call(world: &mut World, machine: usize, request: Request) -> Result<(), Error> {
    world.finish(connect(world, machine).call(request)).map(drop)
}

pub fn append(world: &mut World, machine: usize, bytes: usize) -> Result<(), Error> {
    let (request, payload) = append_request(world, bytes);
    world.finish(connect(world, machine).send(request, payload)).map(drop)
}

pub fn append_request(world: &World, bytes: usize) -> (Request, Bytes) {
    let events = EventBatch::from_events([vec![7; bytes]]).unwrap();
    let request = Request::Append(AppendRequest {
        stream_id: world.clients.stream_id(CHARTS),
        expected_offset: u64::MAX,
        count: 1,
        payload_crc: events.crc(),
        ..AppendRequest::default()
    });
    (request, events.payload().clone())
}

fn read(world: &mut World, machine: usize, stream: usize) -> Result<(), Error> {
    let stream_id = world.clients.stream_id(stream);
    let request = ReadRequest { stream_id, max_events: 1, ..ReadRequest::default() };
    call(world, machine, Request::Read(request))
}

/// Leaves `free` bytes on each disk, and waits until `observer` knows.
fn fill(world: &mut World, observer: usize, machines: &[usize], free: u64) {
    machines.iter().for_each(|at| world.machines[*at].set_free_bytes(Some(free)));
    wait(world, "the full disks are reported", |world| {
        machines.iter().all(|at| problem(world, observer, *at) == "its disk is full")
    });
}

fn assert_rejected_before_the_reserve(world: &World, error: &Error) {
    assert!(error.code == ErrorCode::Storage && error.no_effect, "{error}");
    assert!(world.machines.iter().all(|machine| machine.disk.faulty.open("reserve").is_ok()));
}

fn hold_down(world: &mut World, machine: usize) {
    world.machines[machine].kill();
    world.machines[machine].starts_at = u64::MAX;
}

/// Appends stop before the reserve. Reads, and requests that need no entry, continue.
pub fn full_disks_keep_their_reserve(world: &mut World, [leader, one, other]: [usize; 3]) {
    fill(world, leader, &[one, other], 400 << 10);
    append(world, leader, 30_000).unwrap();
    for bytes in [600_000, 30_000] {
        let error = (0..20).find_map(|_| append(world, leader, bytes).err()).unwrap();
        assert_rejected_before_the_reserve(world, &error);
    }
    [one, other].iter().for_each(|at| world.machines[*at].set_free_bytes(Some(20 << 10)));
    append(world, leader, 600_000).unwrap_err();
    let error = write(world, leader).unwrap_err();
    assert_rejected_before_the_reserve(world, &error);
    let (name, class) = STREAMS[CHARTS];
    let existing = CreateStreamRequest { name: name.into(), data_class: class.number() };
    call(world, leader, Request::CreateStream(existing)).unwrap();
    call(world, leader, Request::CreateTenant(CreateTenantRequest { tenant_id: TENANT })).unwrap();
    call(world, leader, Request::ListReaders(ListReadersRequest {})).unwrap();
    (0..3).for_each(|machine| read(world, machine, CHARTS).unwrap());
    world.machines[one].set_free_bytes(None);
    wait_for_append(world);
}

/// Another program fills the disks after their last report.
pub fn a_large_append_notices_a_full_disk(world: &mut World, [leader, one, other]: [usize; 3]) {
    [one, other].iter().for_each(|at| world.machines[*at].set_free_bytes(Some(1 << 20)));
    let error = append(world, leader, 4 << 20).unwrap_err();
    assert_rejected_before_the_reserve(world, &error);
    append(world, leader, 100).unwrap();
}

/// Audit records stop early enough for elections and unaudited reads to continue.
pub fn a_spent_reserve_leaves_a_leader(world: &mut World, [leader, ..]: [usize; 3]) {
    append(world, leader, 100).unwrap();
    // Preallocation guarantees nothing on the copy-on-write disks that some seeds choose.
    for machine in &mut world.machines {
        machine.kill();
        let old = std::mem::replace(&mut machine.disk.faulty, FaultyDisk::new(1));
        for name in old.list().unwrap() {
            machine.disk.faulty.set_content(&name, &old.content(&name).unwrap());
        }
        machine.disk.state().delay_ms = 0;
    }
    world.network.state().delay_ms = 0;
    wait(world, "the members are back", World::is_whole);
    fill(world, leader, &[0, 1, 2], 0);
    world.run_for(ELECTION_MS);
    let leader = world.last_leader().unwrap();
    let error = (0..1_000).find_map(|_| read(world, leader, CHARTS).err()).unwrap();
    assert_eq!(error.code, ErrorCode::Storage, "{error}");
    assert!(world.machines[leader].disk.faulty.open("reserve").is_err(), "the reserve is unused");
    hold_down(world, leader);
    wait(world, "another member leads", |world| (0..3).any(|machine| leads(world, machine)));
    read(world, (leader + 1) % 3, ORDERS).unwrap();
}

/// A correct clock is not blamed while it is alone, or alone with a wrong one.
pub fn only_an_outvoted_clock_is_blamed(world: &mut World, [right, wrong, third]: [usize; 3]) {
    (0..3).for_each(|machine| hold_down(world, machine));
    set_clock(world, wrong, -5_000);
    for started in [right, wrong, third] {
        world.machines[started].starts_at = 0;
        wait(world, "it starts", |world| world.machines[started].member().is_some());
        world.run_for(ELECTION_MS * 2);
        let problem = problem(world, right, right);
        assert!(!problem.contains("clock"), "{problem}");
    }
    wait(world, "the wrong one is blamed", |world| problem(world, right, wrong).contains("clock"));
}

/// The last survey still lists the crashed member, without which no quorum would remain.
pub fn a_removal_notices_a_crash(world: &mut World, [leader, crashed, healthy]: [usize; 3]) {
    world.machines[crashed].cut_power();
    world.machines[crashed].starts_at = u64::MAX;
    let error = change(world, leader, ClusterChange::Remove, healthy).unwrap_err();
    assert!(error.detail.contains("1 of the 2 other voters"), "{error}");
    wait_for_append(world);
    change(world, leader, ClusterChange::Remove, crashed).unwrap();
}

/// The only voter must not promote a learner that has crashed since the last survey.
pub fn a_promotion_notices_a_crash(world: &mut World, [leader, learner, other]: [usize; 3]) {
    for removed in [other, learner] {
        change(world, leader, ClusterChange::Remove, removed).unwrap();
    }
    world.run_for(ELECTION_MS);
    change(world, leader, ClusterChange::Add, learner).unwrap();
    let is_surveyed = |world: &World| {
        let members = world.machines[leader].view().unwrap().1.status.members;
        members.iter().any(|member| member.address == address(learner) && member.is_reachable)
    };
    let deadline = now() + ELECTION_MS * 5;
    while !is_surveyed(world) {
        assert!(now() < deadline, "the learner is not surveyed");
        world.step();
    }
    world.machines[learner].cut_power();
    world.machines[learner].starts_at = u64::MAX;
    world.run_for(ELECTION_MS * 2);
    wait_for_append(world);
}

fn restart_all(world: &mut World, format: u16) {
    for machine in &mut world.machines {
        machine.kill();
        machine.format = format;
    }
}

/// Runs all members until the stored membership names an earlier format for each.
fn run_old_release(world: &mut World, format: u16) {
    restart_all(world, format);
    wait(world, "the old release runs", World::is_whole);
    world.run_for(ELECTION_MS * 3);
}

/// Upgrades all members but one, which stays down. Returns the leader, which rejects writes.
fn upgrade_without(world: &mut World, absent: usize) -> usize {
    restart_all(world, 6);
    world.machines[absent].starts_at = u64::MAX;
    wait(world, "a member leads", |world| (0..3).any(|machine| leads(world, machine)));
    world.run_for(ELECTION_MS * 3);
    let leader = world.last_leader().unwrap();
    for error in [write(world, leader).unwrap_err(), append(world, leader, 10).unwrap_err()] {
        assert_eq!(error.code, ErrorCode::VersionMismatch, "{error}");
        assert!(error.detail.contains(&address(absent)), "{error}");
    }
    leader
}

/// After all members were stopped, writes wait for the last one, but audited reads continue. If all
/// start together, no write is rejected.
pub fn an_old_cluster_upgrades(world: &mut World, [_, _, late]: [usize; 3]) {
    for format in [1, 3] {
        run_old_release(world, format);
        let leader = upgrade_without(world, late);
        read(world, leader, CHARTS).unwrap();
        world.machines[late].starts_at = now();
        wait(world, "the last member starts", World::is_whole);
        world.run_for(ELECTION_MS);
        write(world, leader).unwrap();
    }
    for format in [2, 4] {
        run_old_release(world, format);
        restart_all(world, 6);
        wait(world, "a member leads", |world| (0..3).any(|machine| leads(world, machine)));
        let leader = (0..3).find(|machine| leads(world, *machine)).unwrap();
        write(world, leader).unwrap();
    }
}

/// With a member of the last release, ordinary writes continue, and only new features wait.
pub fn new_features_wait(world: &mut World, [_, _, late]: [usize; 3]) {
    let create_unique_index = |world: &mut World| {
        let (streams, path) = (STREAMS[ORDERS].0.into(), "email".into());
        let request = Request::SetIndex(SetIndexRequest { streams, path, is_dropped: false });
        call(world, world.last_leader().unwrap(), request)
    };
    run_old_release(world, 5);
    restart_all(world, 6);
    world.machines[late].format = 5;
    wait(world, "the members run two releases", World::is_whole);
    world.run_for(ELECTION_MS * 3);
    write(world, world.last_leader().unwrap()).unwrap();
    let error = create_unique_index(world).unwrap_err();
    assert!(error.code == ErrorCode::VersionMismatch && error.detail.contains(&address(late)));

    world.machines[late].kill();
    world.machines[late].format = 6;
    wait(world, "the last member is upgraded", World::is_whole);
    world.run_for(ELECTION_MS * 3);
    create_unique_index(world).unwrap();
}

/// The member that blocks writes can be removed, although the removal is audited.
pub fn a_dead_old_member_is_removed(world: &mut World, [_, _, dead]: [usize; 3]) {
    run_old_release(world, 4);
    let leader = upgrade_without(world, dead);
    change(world, leader, ClusterChange::Remove, dead).unwrap();
    write(world, leader).unwrap();
}
