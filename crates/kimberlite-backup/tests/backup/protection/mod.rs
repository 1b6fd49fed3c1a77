//! One seeded model of protected records. It mixes appends, removals, holds, key rotation, clock
//! faults, disk faults, crashes and repeated restores, and checks reads, receipts and reports.

mod checks;
mod faults;
mod model;
mod node;
mod operations;
mod restores;
mod statements;

use fastrand::Rng;
use kimberlite_log::FaultyDisk;

use self::model::{DAY_NS, Model};
use self::node::Node;
use crate::common::Place;

const STEPS: usize = 60;

struct World {
    random: Rng,
    node: Node,
    model: Model,
    /// Has the backup of the current history.
    place: Place,
    /// The position and the model after each step that a restore can still return to.
    past: Vec<(u64, Model)>,
    /// Signed checkpoints, with the position at which each was complete.
    checkpoints: Vec<(u64, String)>,
    /// Numbers events and actors. A restore does not reset it.
    serial: u64,
}

impl World {
    fn new(seed: u64) -> World {
        let (mut random, mut model) = (Rng::with_seed(seed), Model::new());
        let keys = if random.bool() { "1" } else { "" };
        let node = Node::open(FaultyDisk::new(seed).with_torn_sectors(), model.now_ns, keys);
        let node = node.unwrap();
        model.streams.iter_mut().for_each(|stream| node.create(stream).unwrap());
        let past = vec![(node.engine.position(), model.clone())];
        World { random, node, model, place: Place::new(), past, checkpoints: Vec::new(), serial: 0 }
    }

    fn step(&mut self) {
        // The odd minute keeps every age away from the exact end of a period.
        let elapsed_ns = self.random.u64(..=4) * DAY_NS / 4 + 60_000_000_000;
        self.model.now_ns += elapsed_ns;
        self.node.pass(elapsed_ns);
        let (name, action): (_, fn(&mut World)) = match self.random.u8(..34) {
            0..10 => ("append", World::append),
            10..12 => ("redeliver", World::redeliver),
            12..17 => ("erase", World::erase),
            17..19 => ("expire", World::expire),
            19..22 => ("hold", World::toggle_hold),
            22..24 => ("access", World::access),
            24 => ("sign", World::sign),
            25 => ("compact", World::compact),
            26 => ("rotate", World::rotate_key),
            27 => ("restart", World::restart),
            28 => ("clock ahead", World::start_with_clock_ahead),
            29 => ("clock behind", World::set_clock_back),
            30..32 => ("back up", World::back_up),
            _ => ("restore", World::restore),
        };
        println!("{name} at position {}", self.node.engine.position());
        action(self);
        self.check();
        self.past.push((self.node.engine.position(), self.model.clone()));
    }
}

/// Protected events are never removed, erased ones never return, and every report is true.
#[test] // slow
fn records_stay_protected_and_reports_true() {
    for seed in kimberlite_testbed::seeds(3, 100) {
        println!("KIMBERLITE_SEED={seed}");
        let mut world = World::new(seed);
        (0..STEPS).for_each(|_| world.step());
    }
}
