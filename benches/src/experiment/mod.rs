//! The experiments, one per file. Each returns its report.

mod attributes;
mod base;
mod clients;
mod cluster;
mod compare;
#[cfg(target_os = "linux")]
mod compression;
mod encryption;
#[cfg(target_os = "linux")]
mod erasure_scaling;
#[cfg(target_os = "linux")]
pub mod everyday;
#[cfg(target_os = "linux")]
mod expiry_marks;
mod follow;
mod grants;
#[cfg(target_os = "linux")]
mod http;
mod index;
mod join;
mod load;
mod logs;
#[cfg(target_os = "linux")]
mod migration;
mod removal;
mod sdks;
mod sizes;
mod sql;
#[cfg(target_os = "linux")]
mod sql_joins;
mod streams;
mod workers;
#[cfg(target_os = "linux")]
mod years;

use std::fmt;

use crate::Failure;
use crate::context::BenchContext;
use crate::report::Report;

/// An experiment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Experiment {
    /// An event-sourced service's commands and catch-up, versus PostgreSQL.
    Everyday,
    /// The same commands on 10 million events in over 1,000 segments, after a restart.
    Aged,
    /// Aggregates' `execute` and `execute_all` on an aged database, compared with their targets.
    Commands,
    /// The usual work on the hardware, the server and the embedded database, compared with other
    /// databases.
    Base,
    /// Latency by load, in an open loop.
    Load,
    /// Throughput by the number of clients, each with one append in flight.
    Clients,
    /// Throughput and latency by event size.
    Sizes,
    /// The cost of many streams.
    Streams,
    /// SQL statements of several kinds.
    Sql,
    /// Joins on JSON fields versus SQLite, with up to 10 million events.
    SqlJoins,
    /// What a type, a subject and a time add to an event.
    Attributes,
    /// A migration's CPU time and memory, versus an import of the same file.
    Migration,
    /// The cost of encryption at rest and of key rotation.
    Encryption,
    /// The cost of erasable blocks and of compaction, and the space that expiry frees.
    Removal,
    /// An erasure and its reports after ten times the erasures, or among ten times the streams.
    ErasureScaling,
    /// Daily expiry among a million subjects, of which a tenth are dormant.
    ExpiryMarks,
    /// The space that compression saves, and what reading compressed segments costs.
    Compression,
    /// Finding events by type and subject among 10 million.
    Index,
    /// The installed SDK packages versus the Rust client.
    Sdks,
    /// Transactions, and following many streams.
    Follow,
    /// Four workers of a group versus one.
    Workers,
    /// Server CPU per command over HTTP versus the native protocol.
    Http,
    /// Startup, memory and cold reads by the size of the log.
    Logs,
    /// Three members beside a single node and other clusters, near each other and far apart.
    Cluster,
    /// A member that joins a busy cluster with a large log.
    Join,
    /// Seven years of expiry, erasure and key rotation on a simulated clock.
    Years,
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
            #[cfg(target_os = "linux")]
            Experiment::Everyday => everyday::run(context),
            #[cfg(target_os = "linux")]
            Experiment::Aged => everyday::aged::run(context),
            #[cfg(target_os = "linux")]
            Experiment::Commands => everyday::commands::run(context),
            #[cfg(not(target_os = "linux"))]
            Experiment::Everyday
            | Experiment::Aged
            | Experiment::Commands
            | Experiment::SqlJoins
            | Experiment::Compression
            | Experiment::ErasureScaling
            | Experiment::ExpiryMarks
            | Experiment::Http
            | Experiment::Migration
            | Experiment::Years => Err("measuring CPU time requires Linux".into()),
            Experiment::Base => base::run(context),
            Experiment::Load => load::run(context),
            Experiment::Clients => clients::run(context),
            Experiment::Sizes => sizes::run(context),
            Experiment::Streams => streams::run(context),
            Experiment::Sql => sql::run(context),
            #[cfg(target_os = "linux")]
            Experiment::SqlJoins => sql_joins::run(context),
            Experiment::Attributes => attributes::run(context),
            #[cfg(target_os = "linux")]
            Experiment::Migration => migration::run(context),
            Experiment::Encryption => encryption::run(context),
            Experiment::Removal => removal::run(context),
            #[cfg(target_os = "linux")]
            Experiment::ErasureScaling => erasure_scaling::run(context),
            #[cfg(target_os = "linux")]
            Experiment::ExpiryMarks => expiry_marks::run(context),
            #[cfg(target_os = "linux")]
            Experiment::Compression => compression::run(context),
            Experiment::Index => index::run(context),
            Experiment::Sdks => sdks::run(context),
            Experiment::Follow => follow::run(context),
            Experiment::Workers => workers::run(context),
            #[cfg(target_os = "linux")]
            Experiment::Http => http::run(context),
            Experiment::Logs => logs::run(context),
            Experiment::Cluster => cluster::run(context),
            Experiment::Join => join::run(context),
            #[cfg(target_os = "linux")]
            Experiment::Years => years::run(context),
            Experiment::Compare => compare::run(context),
        }
    }
}
