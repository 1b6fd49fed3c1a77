//! A seeded model of signed erasure statements. It mixes overlapping requests with several subjects
//! and spellings, chains of workers that derive events and lose their leases, a reader with
//! notices, holds, periods, expiry, crashes, backups, restores, and stale or foreign index files.
//!
//! Its one invariant: whenever a statement is issued, no known copy has an event in its scope, and
//! neither the request nor the record of a query's findings still identifies the subject.

mod applications;
mod copies;
mod invariant;
mod officer;
mod workers;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fastrand::Rng;
use kimberlite_log::{DiskFault, FaultyDisk, UnsyncedWrites};
use kimberlite_wire::*;

use self::copies::{Backup, Snapshot};
use self::officer::Call;
use self::workers::{LateAppend, Worker};
use super::model::{DAY_NS, Model, Stream};
use super::node::{Node, call};

const STEPS: usize = 24;
const PERSONS: u8 = 3;

/// `trades` has a locked period, and `orders` expire.
const STREAM_NAMES: [&str; 5] = ["charts", "trades", "orders", "letters", "mails"];
const CHARTS: usize = 0;
const ORDERS: usize = 2;
const LETTERS: usize = 3;
const MAILS: usize = 4;

/// Every reason why a request can be open. `busy` is the blocker `reader` for a running worker, and
/// `unlisted` is the blocker `backup` after a restore. The blocker `unknown` is missing because it
/// never occurs alone here: a restore that loses a call's entries also makes it `interrupted`.
const BLOCKERS: [&str; 16] = [
    "backup",
    "busy",
    "erasing",
    "hold",
    "interrupted",
    "member",
    "new_events",
    "period",
    "reader",
    "repeat",
    "search",
    "similar",
    "suspension",
    "unlisted",
    "unmatched",
    "worker",
];

/// An event as SQL shows it.
#[derive(Clone, Debug)]
struct Row {
    serial: u64,
    stream_id: u64,
    offset: u64,
    position: u64,
    subject: String,
}

struct World {
    random: Rng,
    node: Node,
    now_ns: u64,
    /// The ids of `STREAM_NAMES`.
    streams: [u64; 5],
    /// The events of the current history, including removed ones.
    events: BTreeMap<u64, Row>,
    /// Numbers events and calls. A restore does not reset it.
    serial: u64,
    /// The subject of every event in any history.
    subjects: BTreeMap<u64, String>,
    /// By the text of a key, the findings that it decrypts.
    findings: BTreeMap<String, String>,
    /// The calls that the database has accepted, in order.
    calls: Vec<Call>,
    /// The events that the reader with notices has copied; `None` without that reader.
    read_model: Option<BTreeSet<u64>>,
    workers: Vec<Worker>,
    late: Vec<LateAppend>,
    /// False once the applications only catch up.
    is_writing: bool,
    backups: Vec<Backup>,
    snapshot: Option<Snapshot>,
    /// The position after each step that a restore can return to.
    past: Vec<u64>,
    /// The blockers that have been the only thing between a request and a false statement.
    needed: BTreeSet<String>,
}

impl World {
    fn new(seed: u64, needed: BTreeSet<String>) -> World {
        let (mut random, Model { now_ns, streams, .. }) = (Rng::with_seed(seed), Model::new());
        let keys = if random.u8(..4) == 0 { "1" } else { "" };
        let node = Node::open(FaultyDisk::new(seed).with_torn_sectors(), now_ns, keys).unwrap();
        let [charts, trades, orders] = streams;
        let [letters, mails] =
            ["letters", "mails"].map(|name| Stream { name, ..Stream::default() });
        let streams = [charts, trades, orders, letters, mails].map(|mut stream| {
            node.create(&mut stream).unwrap();
            stream.id
        });
        let (name, path) = ("charts".into(), "$.flag".into());
        call!(node, SetIndex, SetIndexRequest { streams: name, path, is_dropped: false }).unwrap();
        let mut world = World {
            read_model: (random.u8(..3) == 0).then(BTreeSet::new),
            workers: Worker::chain([0, 1, 2, 2][random.usize(..4)], random.u8(..3) == 0),
            random,
            node,
            now_ns,
            streams,
            events: BTreeMap::new(),
            serial: 0,
            subjects: BTreeMap::new(),
            findings: BTreeMap::new(),
            calls: Vec::new(),
            late: Vec::new(),
            is_writing: true,
            backups: Vec::new(),
            snapshot: None,
            past: Vec::new(),
            needed,
        };
        (0..3).for_each(|_| world.append());
        world.update_read_model();
        world.work();
        world.past.push(world.node.engine.position());
        world
    }

    fn pass(&mut self, elapsed_ns: u64) {
        self.deliver_late_appends(elapsed_ns);
        self.node.engine.age_worker_leases(Duration::from_nanos(elapsed_ns));
        self.now_ns += elapsed_ns;
        self.node.pass(elapsed_ns);
    }

    fn step(&mut self) {
        let mut elapsed_ns = [1_000_000, 60_000_000_000, 2 * DAY_NS][self.random.usize(..3)];
        if !self.late.is_empty() && self.random.u8(..4) > 0 {
            elapsed_ns = 1_000_000;
        }
        self.pass(elapsed_ns);
        let (name, action): (_, fn(&mut World)) = match self.random.u8(..47) {
            0..5 => ("append", World::append),
            5..10 => ("erase subjects", World::erase_subjects),
            10..12 => ("erase offsets", World::erase_offsets),
            12..16 => ("work", World::work),
            16..18 => ("read", World::update_read_model),
            18..20 => ("hold", World::toggle_hold),
            20 => ("query", World::query),
            21 => ("expire", World::expire),
            22..27 => ("compact", World::compact),
            27..30 => ("resolve", World::resolve),
            30 => ("back up", World::back_up),
            31 => ("restore", World::restore),
            32 => ("snapshot", World::take_snapshot),
            33 => ("restore without notes", World::restore_without_notes),
            34 => ("replace the index", World::replace_index),
            35..38 => ("join", World::join),
            38..40 => ("cut a worker's network", World::cut_network),
            40..43 => ("work", World::work),
            43 => ("erase offsets", World::erase_offsets),
            45 => ("erase a handed-over event", World::erase_handed_over),
            44 => ("expire", World::expire),
            _ => ("delete a backup", World::delete_backup),
        };
        self.run(name, action);
    }

    fn run(&mut self, name: &str, action: fn(&mut World)) {
        println!("{name} at position {}", self.node.engine.position());
        self.heartbeats();
        action(self);
        self.check();
        self.past.push(self.node.engine.position());
    }

    /// Every request completes once people do what its blockers ask for.
    fn finish(&mut self) {
        self.is_writing = false;
        for round in 0..16 {
            if self.node.column("SELECT 1 FROM _erasures WHERE state = 'open'").unwrap().is_empty()
            {
                return;
            }
            self.pass(3 * DAY_NS);
            self.run("resolve", World::resolve);
            self.run("compact", World::compact);
            self.run("catch up", |world| {
                world.update_read_model();
                world.drain_workers();
                world.release_holds();
            });
            // The first rounds leave a suspension in place until the periods have ended.
            if round > 3 || self.random.bool() {
                self.confirm_clock();
            }
            self.run("delete a backup", World::delete_backup);
        }
        panic!("{:?}", self.node.column("SELECT concat(reference, detail) FROM _erasures"));
    }

    /// Runs a call, in one of four cases into a power failure at any of its disk operations.
    fn attempt<T>(&mut self, run: impl Fn(&Node) -> Result<T, Error>) -> Option<T> {
        if self.random.u8(..4) > 0 {
            return Some(run(&self.node).unwrap());
        }
        let (disk, within) = (&self.node.disk, 1 << self.random.u8(2..6));
        disk.fail_at(disk.operations() + self.random.u64(..within), DiskFault::Crash);
        let result = run(&self.node).ok();
        println!("  power failure; acknowledged: {}", result.is_some());
        self.node = self.node.on(self.node.disk.power_cycle(UnsyncedWrites::Random)).unwrap();
        result
    }

    /// Repeats a call that a power failure has interrupted.
    fn insist<T>(&mut self, run: impl Fn(&Node) -> Result<T, Error>) -> T {
        self.attempt(&run).unwrap_or_else(|| run(&self.node).unwrap())
    }
}

/// The long run also shows that each blocker is needed: without it, a statement would be false.
#[test] // slow
fn a_statement_is_true() {
    let (mut needed, mut seeds) = (BTreeSet::new(), 0);
    for seed in kimberlite_testbed::seeds(6, 2_000) {
        println!("KIMBERLITE_SEED={seed}");
        let mut world = World::new(seed, needed);
        (0..STEPS).for_each(|_| world.step());
        world.finish();
        (needed, seeds) = (std::mem::take(&mut world.needed), seeds + 1);
    }
    println!("needed blockers: {needed:?}");
    assert!(seeds < 1_000 || needed.iter().eq(BLOCKERS), "only these are needed: {needed:?}");
}
