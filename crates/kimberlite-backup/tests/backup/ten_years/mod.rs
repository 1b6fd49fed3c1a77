//! A seeded model of a ledger that moves in and stays: ten simulated years of one shared stream.
//!
//! A migration imports the first two years. The public client and its aggregates then work on a
//! real engine, which is a single node or a cluster, and which is restored from real backups.

mod checks;
mod cluster;
mod commands;
mod engine;
mod model;
mod node;
mod recovery;
mod removals;
mod workload;
mod world;

use std::collections::BTreeMap;

use kimberlite_testbed::{seeds, test_size};

use self::world::{EXPIRY_HOUR, IMPORTED_DAYS, WORK_HOUR, World};

const LIVE_YEARS: u64 = 8;
const WEEKS: usize = 52;
const WEEKS_PER_BACKUP: usize = 13;

type Step = fn(&mut World);

/// How many weeks of a year have each step. One more has a restore.
const STEPS: [(usize, Step); 13] = [
    (18, World::transfer),
    (8, World::summarize),
    (8, World::change_email),
    (3, World::retry),
    (1, World::fall_dormant),
    (1, World::wake_up),
    (2, World::place_hold),
    (2, World::release_hold),
    (2, World::erase_account),
    (1, World::erase_movement),
    (2, World::restart),
    (2, World::compact),
    (1, World::verify),
];

/// What the seeds must reach together, or they would pass for the wrong reason.
const REACHED: [&str; 33] = [
    "accounts that wake up",
    "automatic expiries",
    "backups",
    "claimed values",
    "compactions",
    "crashes",
    "dormant accounts",
    "erasures",
    "erasures of one event",
    "erasures under a hold",
    "events kept by a hold",
    "events kept for a summary",
    "events kept for a unique value",
    "events kept in a shared block",
    "events that a restore expires again",
    "expired events that a restore brings back",
    "expiries behind kept events",
    "expiries that advance the prefix",
    "explicit expiries",
    "failovers",
    "holds",
    "loads of erased accounts that are REMOVED",
    "nulls",
    "rejected values",
    "releases",
    "restarts",
    "restores",
    "restores to before an erasure",
    "retries",
    "retries of imported requests",
    "summaries",
    "transfers",
    "verifications",
];

/// The same for outcomes that a single seed may miss.
const REACHED_BY_MANY_SEEDS: [&str; 1] = ["expired events that a restore spares"];

impl World {
    fn run_year(&mut self, year: u64) {
        let mut steps = Vec::<Step>::new();
        for (weeks, step) in STEPS {
            steps.extend(std::iter::repeat_n(step, weeks));
        }
        self.workload.random.shuffle(&mut steps);
        // A cluster takes real time, and a restore ends it.
        let has_cluster = year % test_size(LIVE_YEARS, 2) == 1;
        let restore_week =
            if has_cluster { steps.len() } else { self.workload.random.usize(..=steps.len()) };
        steps.insert(restore_week, World::restore);
        assert_eq!(steps.len(), WEEKS);
        if has_cluster {
            self.found_cluster();
        }
        for (week, step) in steps.into_iter().enumerate() {
            let first_day = IMPORTED_DAYS + 7 * (year * WEEKS as u64 + week as u64);
            self.day = first_day;
            self.clock.advance_to(first_day, WORK_HOUR);
            if week.is_multiple_of(WEEKS_PER_BACKUP) {
                self.back_up();
            }
            step(self);
            self.open_accounts();
            self.check();
            // Daily expiry would take most of a quick run's time, and mostly find nothing.
            for day in first_day..first_day + test_size(1, 7) {
                self.day = day;
                self.clock.advance_to(day, EXPIRY_HOUR);
                self.expire();
            }
        }
    }
}

/// Every balance is right, and REMOVED or empty only after an erasure. No value has two owners.
/// Nothing that is due and unprotected stays, and nothing protected goes. The history verifies.
#[test] // slow
fn a_ledger_stays_right_for_ten_years() {
    let mut totals = BTreeMap::<String, u64>::new();
    let seeds = seeds(1, 12);
    let has_many_seeds = seeds.end - seeds.start >= 12;
    for seed in seeds {
        println!("KIMBERLITE_SEED={seed}");
        let mut world = World::new(seed);
        world.check();
        world.verify();
        world.retry();
        // Without types in the policy, an expiry before the first command would take summaries.
        world.transfer();
        (0..LIVE_YEARS).for_each(|year| world.run_year(year));
        world.verify();
        for (what, times) in &world.counts {
            *totals.entry(what.clone()).or_default() += times;
        }
    }
    for (what, times) in &totals {
        println!("{times:>10} {what}");
    }
    let mut missed = REACHED.to_vec();
    if has_many_seeds {
        missed.extend(REACHED_BY_MANY_SEEDS);
    }
    missed.retain(|what| totals.get(*what).is_none_or(|times| *times == 0));
    assert!(missed.is_empty(), "no seed had {missed:?}");
}
