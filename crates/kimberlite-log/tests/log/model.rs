//! Compares a log with a plain list of entries through random steps: groups of any shape, crashes,
//! failures, full disks and restarts in any order. A failing case prints its steps and seed.

use std::sync::Arc;

use kimberlite_log::{DiskFault, EntryDraft, EntryKind, FaultyDisk, LogOptions, UnsyncedWrites};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use crate::common::encrypted::also_encrypted;
use crate::common::{
    EntryContent, Opened, append, bare, check_recovered, command, open_log, rounds,
};

#[derive(Clone, Debug)]
enum Step {
    /// A group of entries with these lengths. The flag selects commands, which may use the reserve.
    Commit(Vec<usize>, bool),
    /// A clean shutdown and a restart.
    Close,
    /// The process is killed and restarted.
    Restart,
    /// The power fails now.
    PowerCycle(UnsyncedWrites),
    /// A fault occurs after this many more operations.
    Arm(u64, DiskFault),
    /// Only this many bytes are free; `None` removes the limit.
    Space(Option<u64>),
}

fn unsynced_writes() -> impl Strategy<Value = UnsyncedWrites> {
    use UnsyncedWrites::{Keep, Lose, Random};
    prop_oneof![1 => Just(Lose), 1 => Just(Keep), 3 => Just(Random)]
}

fn faults() -> impl Strategy<Value = DiskFault> {
    prop_oneof![Just(DiskFault::Crash), Just(DiskFault::Error), Just(DiskFault::Full)]
}

fn steps() -> impl Strategy<Value = Step> {
    let len = prop_oneof![4 => 0..600usize, 2 => 600..5000usize, 1 => 5000..40_000usize];
    prop_oneof![
        12 => (vec(len, 1..8), prop::bool::weighted(0.2)).prop_map(|(l, r)| Step::Commit(l, r)),
        1 => Just(Step::Close),
        1 => Just(Step::Restart),
        2 => unsynced_writes().prop_map(Step::PowerCycle),
        3 => (0..12u64, faults())
            .prop_map(|(ahead, fault)| Step::Arm(ahead, fault)),
        1 => prop_oneof![Just(None), (0..40_000u64).prop_map(Some)].prop_map(Step::Space),
    ]
}

struct Life {
    disk: FaultyDisk,
    options: LogOptions,
    log: Option<Opened>,
    acknowledged: Vec<EntryContent>,
    unfinished: Vec<EntryContent>,
}

impl Life {
    /// Opens the log, with as many attempts as it takes, and compares it with the model.
    fn open(&mut self) {
        self.log = None;
        for _ in 0..20 {
            if self.disk.crashed() {
                self.disk = self.disk.power_cycle(UnsyncedWrites::Random);
            }
            match open_log(Arc::new(self.disk.clone()), self.options) {
                Ok(log) => {
                    check_recovered(&log, &self.acknowledged, &self.unfinished, "reopened");
                    self.acknowledged =
                        log.entries.iter().map(|(content, _)| content.clone()).collect();
                    self.unfinished.clear();
                    self.log = Some(log);
                    return;
                }
                Err(e) => {
                    assert_eq!(e.code, kimberlite_wire::ErrorCode::Storage, "{e}");
                    self.disk.set_capacity(None);
                }
            }
        }
        panic!("the log cannot be opened");
    }

    fn commit(&mut self, lens: &[usize], control: bool) {
        if self.log.as_ref().is_none_or(|log| log.writer.failure().is_some()) {
            self.open();
        }
        let Some(log) = &mut self.log else { return };
        let first = 1 + self.acknowledged.len() as u64;
        let draft = |(number, len): (usize, &usize)| match (control, *len) {
            (true, len) => command(first + number as u64, len),
            (false, 0) => bare(EntryKind::Time, first + number as u64),
            (false, len) => append(first + number as u64, len),
        };
        let group: Vec<EntryDraft> = lens.iter().enumerate().map(draft).collect();
        let result = match control {
            true => log.writer.commit_reserved(&group),
            false => log.writer.commit(&group),
        };
        let mut group = group.iter().map(EntryContent::from);
        match result {
            Ok(locations) => {
                assert_eq!(locations.len(), lens.len());
                self.acknowledged.extend(group);
                self.unfinished.clear();
            }
            Err(e) => {
                let is_final = log.writer.failure().is_some();
                assert!(is_final || e.detail.contains("once there is space"), "{e}");
                let durable = log.writer.durable_prefix().len();
                if durable > 0 || is_final || log.writer.is_in_doubt() {
                    self.acknowledged.extend(group.by_ref().take(durable));
                    self.unfinished.clear();
                }
                if is_final || log.writer.is_in_doubt() {
                    self.unfinished.extend(group);
                }
            }
        }
    }

    fn step(&mut self, step: &Step) {
        match step {
            Step::Commit(lens, control) => self.commit(lens, *control),
            Step::Close => {
                // A failed close is equivalent to a crash.
                let _ = self.log.take().map(|log| log.writer.close());
                self.open();
            }
            Step::Restart => {
                self.disk = self.disk.restart();
                self.open();
            }
            Step::PowerCycle(unsynced) => {
                self.disk = self.disk.power_cycle(*unsynced);
                self.open();
            }
            Step::Arm(ahead, fault) => self.disk.fail_at(self.disk.operations() + ahead, *fault),
            Step::Space(left) => {
                self.disk.set_capacity(left.map(|left| self.disk.used() + left));
            }
        }
    }
}

fn live(disk: FaultyDisk, segment_bytes: u64, reserve_bytes: u64, steps: &[Step]) {
    let options = LogOptions {
        segment_bytes,
        reserve_bytes,
        index_cache_bytes: 1 << 20,
        ..LogOptions::DEFAULT
    };
    let (log, acknowledged, unfinished) = (None, Vec::new(), Vec::new());
    let mut life = Life { disk, options, log, acknowledged, unfinished };
    life.open();
    for step in steps {
        life.step(step);
    }
    life.disk = life.disk.power_cycle(UnsyncedWrites::Random);
    life.disk.set_capacity(None);
    life.open();
}

/// After a failed sync, a full disk that copies on write has no space to write the last group
/// again: opening the log must not show a group that only the system's cache has.
#[test]
fn a_group_that_the_disk_lost_is_not_recovered() {
    let steps = [
        Step::Arm(3, DiskFault::Error),
        Step::Commit(vec![0], false),
        Step::Commit(vec![1893, 9141], false),
        Step::Space(Some(0)),
        Step::Commit(vec![0], false),
    ];
    for seed in 506_956_594_703_989_273..506_956_594_703_989_373 {
        live(FaultyDisk::new(seed).with_copies(), 17320, 0, &steps);
    }
}

/// KIMBERLITE_ROUNDS sets the number of cases, and KIMBERLITE_SEED the seed that they follow from.
fn config() -> ProptestConfig {
    let seeds = rounds(60, 400);
    let rng_seed = match std::env::var("KIMBERLITE_SEED") {
        Ok(_) => RngSeed::Fixed(seeds.start),
        Err(_) => ProptestConfig::default().rng_seed,
    };
    let cases = (seeds.end - seeds.start) as u32;
    ProptestConfig { cases, rng_seed, ..ProptestConfig::default() }
}

proptest! {
    #![proptest_config(config())]

    /// Whatever happens, the log is a list of the acknowledged entries, in order, followed at most
    /// by complete entries of the unfinished group.
    #[test] // slow
    fn a_log_is_a_list(
        seed in any::<u64>(),
        segment_bytes in prop_oneof![Just(4096u64), 4096..40_000u64],
        reserve_bytes in prop_oneof![Just(0u64), Just(8192)],
        background in prop::bool::weighted(0.3),
        copies in prop::bool::weighted(0.5),
        steps in vec(steps(), 1..40),
    ) {
        let disk = FaultyDisk::new(seed).with_torn_sectors();
        let disk = if background { disk.with_background() } else { disk };
        let disk = if copies { disk.with_copies() } else { disk };
        live(disk, segment_bytes, reserve_bytes, &steps);
    }
}

also_encrypted!(a_group_that_the_disk_lost_is_not_recovered, a_log_is_a_list,);
