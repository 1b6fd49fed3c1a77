//! The state of one run, from the migration on.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kimberlite::blocking::Client;
use kimberlite::typed::{Aggregate, EventCodec};
use kimberlite::{CreateIndexOptions, DataClass, SetPolicyOptions, StreamId};
use kimberlite_engine::{MigrationOptions, MigrationWriter, RequestEventIds};
use kimberlite_log::FaultyDisk;

use super::cluster::Cluster;
use super::engine::{SimulatedClock, engine_options, time_ns};
use super::model::{Account, Change, Model, PERIOD_DAYS, STREAM, evolve, subject};
use super::node::Node;
use super::workload::Workload;
use crate::common::Place;

/// With eight live years of 52 weeks, the history has 3,653 days.
pub const IMPORTED_DAYS: u64 = 741;
pub const ACTIVE_ACCOUNTS: usize = 4;
/// Events commit at this hour, and expiry runs later, so no age is close to the period.
pub const WORK_HOUR: u64 = 12;
pub const EXPIRY_HOUR: u64 = 23;

const SUMMARY_TYPE: &str = "Summarized";
/// How many steps a failure prints.
const PRINTED_STEPS: usize = 60;

pub enum Host {
    Single(Node),
    Cluster(Cluster),
}

pub struct World {
    seed: u64,
    pub day: u64,
    pub clock: Arc<SimulatedClock>,
    pub workload: Workload,
    pub model: Model,
    pub accounts: Aggregate<Account, Change>,
    pub stream: StreamId,
    pub client: Client,
    pub host: Host,
    /// Has the backup of the current history.
    pub place: Place,
    /// The position and the model at each run of that backup.
    pub restore_points: Vec<(u64, Model)>,
    /// How often each step and outcome has occurred.
    pub counts: BTreeMap<String, u64>,
    journal: Vec<String>,
}

impl World {
    /// Imports the old history, and sets up expiry and the unique index.
    pub fn new(seed: u64) -> World {
        let mut workload = Workload::new(seed);
        let model = workload.old_history(ACTIVE_ACCOUNTS, IMPORTED_DAYS);
        let clock = Arc::new(SimulatedClock::default());
        clock.advance_to(IMPORTED_DAYS, WORK_HOUR);
        let node = Node::open(migrate(&model, seed, &clock), &clock);
        let client = node.client();
        let stream = StreamId(client.stream_by_name(STREAM).unwrap().stream_id);
        let unique = CreateIndexOptions::default().unique(true);
        client.create_index_with(STREAM, "email", &unique).unwrap();
        let period = Duration::from_secs(PERIOD_DAYS * 24 * 3_600);
        let mut policy = SetPolicyOptions::default().stream(stream).expire_after(period);
        // Otherwise only the first command registers the type.
        if seed.is_multiple_of(2) {
            policy = policy.summary_types(SUMMARY_TYPE);
        }
        client.set_policy(&policy).unwrap();
        let accounts = Aggregate::new(EventCodec::new().unwrap(), Account::default, evolve);
        World {
            seed,
            day: IMPORTED_DAYS,
            clock,
            workload,
            model,
            accounts: accounts.summary_type(SUMMARY_TYPE).unwrap(),
            stream,
            client,
            host: Host::Single(node),
            place: Place::new(),
            restore_points: Vec::new(),
            counts: BTreeMap::new(),
            journal: Vec::new(),
        }
    }

    pub fn continue_on(&mut self, host: Host) {
        self.client = match &host {
            Host::Single(node) => node.client(),
            Host::Cluster(cluster) => cluster.client(),
        };
        self.host = host;
    }

    /// Adds a line to the steps that a failure prints.
    pub fn note(&mut self, what: String) {
        let offset = self.model.events.len();
        self.journal.push(format!("day {}, next offset {offset}: {what}", self.day));
    }

    pub fn count(&mut self, what: &str, times: u64) {
        *self.counts.entry(what.to_string()).or_default() += times;
    }
}

impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let recent = &self.journal[self.journal.len().saturating_sub(PRINTED_STEPS)..];
            println!("{}", recent.join("\n"));
            println!("to repeat: KIMBERLITE_SEED={} KIMBERLITE_ROUNDS=1", self.seed);
        }
    }
}

/// Builds a sealed database from the model's requests.
fn migrate(model: &Model, seed: u64, clock: &Arc<SimulatedClock>) -> FaultyDisk {
    let disk = FaultyDisk::new(seed);
    let engine = engine_options(&disk, clock);
    let options = MigrationOptions { engine, signs: true, ..MigrationOptions::default() };
    let mut writer = MigrationWriter::open(options, None).unwrap();
    let codec = EventCodec::<Change>::new().unwrap();
    let mut ids = RequestEventIds::default();
    for (request, offsets) in &model.requests {
        for event in &model.events[offsets.clone()] {
            let subject = subject(event.account);
            let id = ids.next(&request.id, STREAM, &subject).unwrap();
            let new = codec.encode(&event.change).unwrap().subject(subject).event_id(id);
            writer.add(STREAM, DataClass::NonPhi, time_ns(event.day, WORK_HOUR), &new).unwrap();
        }
    }
    writer.seal().unwrap();
    writer.close().unwrap();
    disk.restart()
}
