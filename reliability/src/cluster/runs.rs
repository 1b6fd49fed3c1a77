//! Many runs, several at a time, and their summary.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::channel;
use std::time::Duration;

use clap::ValueEnum;

use super::faults::Fault;
use super::one_run::{Counts, Run};
use crate::callers::Programs;

/// The options of a cluster test.
#[derive(clap::Args)]
pub struct ClusterTest {
    #[command(flatten)]
    programs: Programs,
    /// The compiled reliability/faults.c.
    #[arg(long)]
    library: PathBuf,
    /// Gets a folder for each run; those of failed runs stay.
    #[arg(long)]
    folder: PathBuf,
    /// The seed of the first run; the others follow it.
    #[arg(long)]
    seed: u64,
    /// The number of runs.
    #[arg(long)]
    runs: u64,
    /// How long each has faults.
    #[arg(long)]
    seconds: u64,
    /// How many run at a time.
    #[arg(long)]
    parallel: u64,
    /// The kinds of faults; by default the seed chooses.
    #[arg(long, value_delimiter = ',')]
    faults: Vec<Fault>,
}

/// Prints each run as it ends, and fails with the commands that repeat the failed ones.
pub fn run(test: &ClusterTest) -> Result<String, String> {
    let (next, (sender, results)) = (&AtomicU64::new(0), channel());
    let (mut totals, mut passed, mut failed) = (Counts::new(), 0, Vec::new());
    std::thread::scope(|threads| {
        for _ in 0..test.parallel.min(test.runs) {
            let sender = sender.clone();
            let numbers = std::iter::repeat_with(|| next.fetch_add(1, Ordering::SeqCst));
            let seeds = numbers.take_while(|n| *n < test.runs).map(|n| test.seed.wrapping_add(n));
            threads.spawn(move || {
                seeds.map(|seed| (seed, test.run(seed))).try_for_each(|r| sender.send(r))
            });
        }
        drop(sender);
        for (seed, result) in results {
            let faults = names(&test.faults_of(seed));
            match result {
                Ok(counts) => {
                    println!("seed {seed}, {faults}: passed; {}", listed(&counts));
                    counts.into_iter().for_each(|(name, n)| *totals.entry(name).or_default() += n);
                    passed += 1;
                }
                Err(error) => {
                    let options =
                        format!("--seed {seed} --seconds {} --faults {faults}", test.seconds);
                    let again = format!("cargo xtask prove cluster --runs 1 {options}");
                    println!("seed {seed}, {faults}: FAILED: {error}\nto repeat: {again}");
                    failed.push(again);
                }
            }
        }
    });
    let summary = format!("{passed} of {} runs of {} s passed", test.runs, test.seconds);
    let summary = format!("{summary}; in those: {}", listed(&totals));
    if passed == test.runs {
        return Ok(summary);
    }
    let folder = test.folder.display();
    Err(format!("{summary}\nThe others are kept in {folder}. To repeat:\n{}", failed.join("\n")))
}

impl ClusterTest {
    fn faults_of(&self, seed: u64) -> Vec<Fault> {
        if self.faults.is_empty() { Fault::of_seed(seed) } else { self.faults.clone() }
    }

    fn run(&self, seed: u64) -> Result<Counts, String> {
        let (folder, faults) = (&self.folder.join(format!("seed-{seed}")), &self.faults_of(seed));
        let (programs, library) = (&self.programs, &self.library);
        let duration = Duration::from_secs(self.seconds);
        let counts = Run { programs, library, folder, faults, duration }.run(seed)?;
        std::fs::remove_dir_all(folder).map_err(|e| format!("{}: {e}", folder.display()))?;
        Ok(counts)
    }
}

fn names(faults: &[Fault]) -> String {
    let values = faults.iter().filter_map(Fault::to_possible_value);
    values.map(|value| value.get_name().to_string()).collect::<Vec<_>>().join(",")
}

fn listed(counts: &Counts) -> String {
    let counted = counts.iter().filter(|(_, count)| **count > 0);
    counted.map(|(name, count)| format!("{count} {name}")).collect::<Vec<_>>().join(", ")
}
