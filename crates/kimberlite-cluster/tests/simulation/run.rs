//! One run: a cluster forms, suffers, heals and is examined.

use std::future::poll_fn;
use std::pin::pin;

use futures_util::FutureExt;
use kimberlite_engine::{Engine, EngineOptions, Storage};
use kimberlite_log::{LogEntry, ReadOnlyLog};
use kimberlite_wire::{
    AppendRequest, CreateStreamRequest, QueryRequest, ReadRequest, Request, Response, Role, Value,
};
use tracing::info;

use crate::clients::STREAMS;
use crate::connection::{Connection, TENANT, only_cell};
use crate::encryption::decrypting;
use crate::faults::{Fault, Faults, add_removed, disturb_copying};
use crate::machine::{ELECTION_MS, Machine, true_time_ns};
use crate::random::{index, one_in};
use crate::trace::{self, count, now};
use crate::world::World;

const FAULTS_MS: u64 = ELECTION_MS * 8;
/// How soon a healed cluster must take an append. A member that was killed starts within one
/// election timeout, a connection that is lost is given up after four, and an election follows.
const RECOVERY_MS: u64 = ELECTION_MS * 10;
/// How soon every member must have caught up and vote.
pub const SETTLING_MS: u64 = ELECTION_MS * 40;

pub fn simulate() {
    let mut world = World::new(if one_in(4) { 5 } else { 3 });
    count(&format!("clusters of {}", world.machines.len()));
    world.machines.iter_mut().for_each(|machine| machine.copies_files = !one_in(4));
    if one_in(4) {
        fill_single_node(&world);
    }
    let must_corrupt = std::env::var_os("KIMBERLITE_CORRUPT").is_some();
    let is_formed = must_corrupt || !one_in(6);
    let mut faults = Faults::choose(is_formed);
    info!("the faults are {:?}", faults.kinds);
    world.clients.state().clocks_may_jump = faults.kinds.contains(&Fault::ClockJump);
    world.clients.state().disks_may_fill = faults.kinds.contains(&Fault::FullDisk);
    let clients = world.spawn(world.clients.clone().run());
    if is_formed {
        world.run_until("the cluster forms", SETTLING_MS, World::is_whole);
        // The members show as voters before the change is complete.
        wait_for_append(&mut world);
    }
    if must_corrupt {
        faults.add_corruption(&mut world);
    }
    faults.run_with(&mut world, FAULTS_MS, &mut |world| {
        world.machines.iter_mut().for_each(disturb_copying)
    });
    faults.heal(&mut world);
    let waited_ms = wait_for_append(&mut world);
    count(&format!("served again within {:2} election timeouts", waited_ms / ELECTION_MS + 1));
    world.clients.state().is_ending = true;
    let deadline = now() + SETTLING_MS;
    world.run_until("the clients end", deadline, |_| clients.is_finished());
    bring_all_back(&mut world, deadline);
    wait_for_repairs(&mut world);
    check_streams(&mut world);
    check_logs(&mut world);
    check_audit(&world);
    let last_ns = world.clients.state().history.last_timestamp_ns;
    let ahead_ms = last_ns.saturating_sub(true_time_ns()) / 1_000_000;
    assert!(ahead_ms <= 1_000, "a wrong clock has put the log {ahead_ms} ms ahead");
    trace::add("terms with a leader", world.terms_with_a_leader());
    trace::add("simulated ms", now());
    // The process ends, and closing engines would only take time.
    std::mem::forget(world);
}

/// Waits for an engine that is not part of the simulation, and runs on its own threads.
fn in_real_time<F: Future>(future: F) -> F::Output {
    let mut future = pin!(future);
    loop {
        match future.as_mut().now_or_never() {
            Some(output) => return output,
            None => std::thread::sleep(std::time::Duration::from_micros(50)),
        }
    }
}

/// Gives one machine the folder of a single node with some events.
fn fill_single_node(world: &World) {
    count("clusters from a single node");
    let engine =
        Engine::open(world.machines[index(world.machines.len())].engine_options()).unwrap();
    engine.ensure_tenant(TENANT).unwrap();
    let caller = engine.caller("writer", TENANT, Role::Writer, false);
    let call = |request: Request, payload| {
        in_real_time(engine.execute(&caller, request.into(), payload, None, false)).unwrap().body
    };
    let (name, class) = STREAMS[0];
    let create = CreateStreamRequest { name: name.to_string(), data_class: class.number() };
    let created = call(Request::CreateStream(create), Default::default());
    let Response::CreateStream(created) = created else { panic!("{created:?}") };
    let history = &mut world.clients.state().history;
    for _ in 0..index(12) {
        let append = history.new_append(0, 24 << 10);
        let events = history.appends[append].events.clone();
        let request = AppendRequest {
            stream_id: created.stream_id,
            expected_offset: u64::MAX,
            count: events.count(),
            payload_crc: events.crc(),
            ..AppendRequest::default()
        };
        let response = call(Request::Append(request), events.payload().clone());
        let Response::Append(response) = response else { panic!("{response:?}") };
        history.acknowledge(append, response);
    }
    engine.close();
}

/// Offers appends to the last leader until one is acknowledged; returns how long that took.
pub fn wait_for_append(world: &mut World) -> u64 {
    let (began, mut attempts) = (now(), Vec::new());
    // A cluster that has yet to form, with tenant and streams, takes longer.
    let has_streams = |world: &World| world.clients.stream_ids.get().is_some();
    world.run_until("the streams are created", began + RECOVERY_MS * 2, has_streams);
    let deadline = now() + RECOVERY_MS;
    loop {
        let leader = world.last_leader().and_then(|leader| world.machines[leader].server());
        attempts.extend(leader.map(|at| world.spawn(world.clients.clone().append_once(at, 8))));
        world.run_for(ELECTION_MS / 8);
        let mut ended = attempts.extract_if(.., |attempt| attempt.is_finished());
        if ended.any(|attempt| attempt.now_or_never().unwrap().unwrap()) {
            return now() - began;
        }
        assert!(now() < deadline, "the healed cluster does not serve\n{}", world.describe());
    }
}

/// Waits until all machines have voters that have applied the same entries.
pub fn bring_all_back(world: &mut World, deadline: u64) {
    let is_steady = |world: &World| {
        let position = |machine: &Machine| machine.member().map(|m| m.engine().position());
        let first = position(&world.machines[0]);
        world.machines.iter().all(|machine| !machine.is_stopping() && position(machine) == first)
    };
    while !(world.is_whole() && is_steady(world)) {
        assert!(now() < deadline, "not all members are back\n{}", world.describe());
        add_removed(world);
        world.run_for(ELECTION_MS / 8);
    }
}

/// Completes a scrub of the damaged members without its pauses, and waits for their repairs.
pub fn wait_for_repairs(world: &mut World) {
    for machine in world.machines.iter().filter(|machine| machine.disk.state().was_corrupted) {
        let scrubber = machine.member().unwrap().engine().scrubber();
        let passes = scrubber.stats().passes;
        while scrubber.stats().passes < passes + 2 {
            scrubber.step();
        }
        assert_eq!(scrubber.stats().index_mismatches, 0, "damage was taken for an edited index");
    }
    let is_intact =
        |m: &Machine| m.member().is_some_and(|m| m.engine().damage().places().is_empty());
    let deadline = now() + SETTLING_MS;
    world.run_until("all damage is repaired", deadline, |w| w.machines.iter().all(is_intact));
    world.machines.iter().for_each(crate::compression::count_segments);
}

/// The payload of a request to one member.
fn ask(world: &mut World, machine: usize, request: Request) -> Vec<u8> {
    let connection = Connection::new(world.machines[machine].server().unwrap(), "examiner");
    let deadline = now() + RECOVERY_MS;
    loop {
        match world.finish(connection.call(request.clone())) {
            Ok((_, payload)) => return payload,
            Err(error) => assert!(now() < deadline, "m{machine} does not serve reads: {error}"),
        }
        // A removal that was held up may take effect even now.
        add_removed(world);
        world.run_for(10);
    }
}

fn read_all(world: &mut World, machine: usize, stream_id: u64) -> Vec<u8> {
    let request = ReadRequest { stream_id, max_events: u64::MAX, ..ReadRequest::default() };
    ask(world, machine, Request::Read(request))
}

/// Every member must have the same blocks, and so the same chain, and these must fit the history.
pub fn check_streams(world: &mut World) {
    let clients = world.clients.clone();
    let mut payloads = Vec::new();
    for stream in 0..STREAMS.len() {
        let payload = read_all(world, 0, clients.stream_id(stream));
        for machine in 1..world.machines.len() {
            let is_same = read_all(world, machine, clients.stream_id(stream)) == payload;
            assert!(is_same, "m0 and m{machine} differ in stream {stream}");
        }
        payloads.push(payload);
    }
    let history = &clients.state().history;
    for (stream, payload) in payloads.iter().enumerate() {
        history.check_stream(stream, &history.events(stream, payload));
    }
}

/// Stops all members, and compares their folders entry by entry.
fn check_logs(world: &mut World) {
    let applied = |machine: &Machine| machine.member().unwrap().engine().position();
    let applied: Vec<u64> = world.machines.iter().map(applied).collect();
    for machine in &mut world.machines {
        machine.starts_at = u64::MAX;
        machine.stop(false);
    }
    let are_down = |world: &World| world.machines.iter().all(Machine::is_down);
    world.run_until("the members stop", now() + SETTLING_MS, are_down);
    let mut longest: Vec<LogEntry> = Vec::new();
    for (machine, applied) in world.machines.iter_mut().zip(applied) {
        machine.cut_power();
        let log = ReadOnlyLog::open(decrypting(machine.disk.faulty.clone())).unwrap();
        assert!(log.last_index >= applied, "m{} has lost applied entries", machine.number);
        for (at, read) in log.reader.entries(1..log.last_index + 1).unwrap().enumerate() {
            let (entry, _) = read.unwrap();
            match longest.get(at) {
                Some(known) => assert!(*known == entry, "the logs differ at {}", entry.index),
                None => longest.push(entry),
            }
        }
    }
    trace::add("entries", longest.len() as u64);
}

/// Reads the trail of a stopped member. On a running one, that query would wait for the commit of
/// its own record, while the simulation waits for the query.
fn check_audit(world: &World) {
    let machine = &world.machines[0];
    let storage = Storage::Disk(decrypting(machine.disk.faulty.clone()));
    let options = EngineOptions { storage, read_only: true, ..machine.engine_options() };
    let engine = Engine::open(options).unwrap();
    let caller = engine.caller("examiner", TENANT, Role::Admin, true);
    let sql = "SELECT group_concat(text) FROM _audit".to_string();
    let request = Request::Query(QueryRequest { sql, ..QueryRequest::default() });
    let response =
        in_real_time(engine.execute(&caller, request.into(), Default::default(), None, false));
    let (mut rows, mut payload) = (response.unwrap().payload.unwrap(), Vec::new());
    while let Some(chunk) = in_real_time(poll_fn(|cx| rows.poll_chunk(cx, 1 << 20))) {
        payload.extend_from_slice(&chunk.unwrap());
    }
    let records = if let Value::String(all) = only_cell(payload) { all } else { String::new() };
    world.clients.state().history.check_audit(&records);
}
