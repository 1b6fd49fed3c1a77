//! Runs in which events are erased and expire, and each member compacts at its own times.

mod clients;
mod files;
mod model;
pub mod stories;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kimberlite_log::{Disk, segment_file};
use tracing::info;

use crate::encryption;
use crate::faults::{Fault, Faults, disturb_copying};
use crate::machine::{ELECTION_MS, Machine};
use crate::random::{index, one_in, pick, within};
use crate::run::{SETTLING_MS, bring_all_back, wait_for_repairs};
use crate::trace::{self, count, now};
use crate::world::World;
use clients::RemovalClients;
pub use files::{damage_packed, packed_segments};

/// In place of a story's name, selects these runs.
pub const REMOVAL: &str = "removal";
/// Selects those in which a member always catches up by copying files.
pub const JOIN: &str = "join";

/// Each run has its own process.
static IS_ENABLED: AtomicBool = AtomicBool::new(false);

pub fn is_enabled() -> bool {
    IS_ENABLED.load(Ordering::Relaxed)
}

pub fn simulate(must_join: bool) {
    IS_ENABLED.store(true, Ordering::Relaxed);
    if one_in(4) {
        count("encrypted clusters");
        encryption::enable();
    }
    crate::compression::choose();
    let mut world = World::new(if one_in(8) { 5 } else { 3 });
    count(&format!("clusters of {}", world.machines.len()));
    world.machines.iter_mut().for_each(|machine| machine.copies_files = must_join || one_in(2));
    // Every removal takes several round trips, so long delays would leave time for few.
    world.network.state().delay_ms = pick(&[0, 0, 1, 2]);
    world.machines.iter().for_each(|machine| machine.disk.state().delay_ms = pick(&[0, 0, 1, 3]));
    let setup = world.spawn(RemovalClients::create(world.clients.clone()));
    world.run_until("the cluster forms", SETTLING_MS, |w| w.is_whole() && setup.is_finished());
    let clients = world.finish(setup).unwrap();
    let working = world.spawn(clients.clone().run());
    suffer(&mut world, &clients, must_join);
    world.clients.state().is_ending = true;
    run_until(&mut world, "the clients end", |_| working.is_finished());
    bring_all_back(&mut world, now() + SETTLING_MS);
    wait_for_repairs(&mut world);
    let removed = world.spawn(clients.clone().wait_until_removed());
    run_until(&mut world, "all members compact", |world| {
        let engines = world.machines.iter().filter_map(|m| Some(m.member()?.engine()));
        let last = engines.map(|engine| engine.last_removal()).max().unwrap_or(0);
        removed.is_finished() && world.machines.iter().all(|m| files::is_compacted(m, last))
    });
    files::check_members(&world, &mut clients.model());
    trace::add("terms with a leader", world.terms_with_a_leader());
    trace::add("simulated ms", now());
    // The process ends, and closing engines would only take time.
    std::mem::forget(world);
}

/// Random faults, and one that matters only after some compaction.
fn suffer(world: &mut World, clients: &Arc<RemovalClients>, must_join: bool) {
    let mut faults = Faults::choose(true);
    info!("the faults are {:?}", faults.kinds);
    let intervals_ms = Vec::from_iter(world.machines.iter().map(|_| pick(&[50, 150, 150, 5_000])));
    let mut operate = |world: &mut World| {
        for machine in &mut world.machines {
            if let Some(member) = machine.member().filter(|_| one_in(intervals_ms[machine.number]))
            {
                member.engine().compactor().request(member.engine().last_removal());
            }
            if one_in(2_000) && machine.member().is_some() && !machine.disk.faulty.crashed() {
                clients.model().residues.push(files::residue(machine));
            }
            disturb_catching_up(machine);
            disturb_copying(machine);
        }
    };
    // A copy needs a log of several segments.
    let is_long = |machine: &Machine| machine.disk.faulty.open(&segment_file(5)).is_ok();
    let start = now();
    while now() < start + ELECTION_MS || (must_join && !world.machines.iter().any(is_long)) {
        assert!(now() < start + SETTLING_MS, "the log does not grow");
        world.step();
        operate(world);
    }
    faults.run_with(world, ELECTION_MS * 2, &mut operate);
    let fault = if must_join || one_in(3) { Fault::Wipe } else { Fault::Corrupt };
    // Prefers a member that compacts often.
    let candidates = [(); 2].map(|()| index(world.machines.len()));
    let target = candidates.into_iter().min_by_key(|machine| intervals_ms[*machine]).unwrap();
    count(&format!("faults: {fault:?}"));
    faults.replace(world, fault, target, now() + within(1..=50));
    faults.run_with(world, ELECTION_MS * 3, &mut operate);
    faults.heal(world);
}

/// Sometimes crashes a member that has applied compacted blocks but not yet their records.
fn disturb_catching_up(machine: &mut Machine) {
    if machine.member().is_some_and(|member| !member.engine().is_complete()) && one_in(8) {
        count("crashes before a removal's record was applied");
        if one_in(2) {
            machine.kill()
        } else {
            machine.cut_power()
        }
        machine.starts_at = now() + within(1..=20);
    }
}

/// Waits like an operator who deletes the files that recovery has set aside.
fn run_until(world: &mut World, what: &str, holds: impl Fn(&World) -> bool) {
    let deadline = now() + SETTLING_MS * 2;
    while !holds(world) {
        let compactors = world.machines.iter().map(|m| Some(m.member()?.engine().compactor()));
        let compactors = Vec::from_iter(compactors);
        assert!(now() < deadline, "not in time: {what}\n{}{compactors:#?}", world.describe());
        for disk in world.machines.iter().map(|machine| &machine.disk.faulty) {
            for name in disk.list().iter().flatten().filter(|name| name.starts_with("set-aside-")) {
                count("set-aside files deleted");
                disk.remove(name).and_then(|()| disk.sync_names()).unwrap();
            }
        }
        if one_in(10) {
            crate::faults::add_removed(world);
        }
        world.run_for(5);
    }
}
