//! The experiments, one per file. Each returns its report.

mod base;
mod cluster;
mod compare;
#[cfg(target_os = "linux")]
pub mod everyday;
#[cfg(target_os = "linux")]
mod expiry;
#[cfg(target_os = "linux")]
mod features;
#[cfg(target_os = "linux")]
mod migration;
mod sdks;
mod streams;
#[cfg(target_os = "linux")]
mod years;

use std::fmt;

use crate::Failure;
use crate::context::BenchContext;
use crate::report::Report;

/// An experiment. `cargo xtask bench --help` describes them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Experiment {
    Aged,
    Commands,
    Features,
    Base,
    Cluster,
    Sdks,
    Streams,
    Years,
    Expiry,
    Migration,
    /// This build versus that of --baseline.
    Compare,
}

impl fmt::Display for Experiment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(clap::ValueEnum::to_possible_value(self).ok_or(fmt::Error)?.get_name())
    }
}

impl Experiment {
    /// Runs the experiment.
    pub fn run(self, context: &BenchContext) -> Result<Report, Failure> {
        match self {
            Experiment::Base => base::run(context),
            Experiment::Cluster => cluster::run(context),
            Experiment::Sdks => sdks::run(context),
            Experiment::Streams => streams::run(context),
            Experiment::Compare => compare::run(context),
            #[cfg(target_os = "linux")]
            Experiment::Aged => everyday::aged::run(context),
            #[cfg(target_os = "linux")]
            Experiment::Commands => everyday::commands::run(context),
            #[cfg(target_os = "linux")]
            Experiment::Features => features::run(context),
            #[cfg(target_os = "linux")]
            Experiment::Years => years::run(context),
            #[cfg(target_os = "linux")]
            Experiment::Expiry => expiry::run(context),
            #[cfg(target_os = "linux")]
            Experiment::Migration => migration::run(context),
            #[cfg(not(target_os = "linux"))]
            Experiment::Aged
            | Experiment::Commands
            | Experiment::Features
            | Experiment::Years
            | Experiment::Expiry
            | Experiment::Migration => Err("measuring CPU time requires Linux".into()),
        }
    }
}
