//! Injects faults into real servers and networks under load, and checks that no event is lost or
//! duplicated. `cargo xtask prove` builds and runs it; docs/RELIABILITY.md lists the promises.

mod callers;
mod cluster;
mod history;
mod history_client;
mod leak_client;
mod leaks;
mod ledger;
mod memory;
mod proxy;
mod random;
mod server;
mod storm;
mod workers;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

use cluster::failover::FailoverTest;
use cluster::join::JoinTest;
use cluster::runs::ClusterTest;
use cluster::upgrade::UpgradeTest;
use history::HistoryTest;
use history_client::HistoryClient;
use leak_client::LeakClient;
use leaks::LeakTest;
use storm::StormOptions;

/// Injects faults into real servers under load and checks that no event is lost or duplicated.
#[derive(Parser)]
struct Command {
    #[command(subcommand)]
    task: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Runs rounds of mixed load with a fault in the middle of each, and checks everything
    /// afterwards.
    Storm(StormOptions),
    /// Lets clients append to and read one stream under faults, and records their calls.
    History(HistoryTest),
    /// Runs clusters of three servers under load and faults, and checks everything afterwards.
    Cluster(ClusterTest),
    /// Upgrades clusters of the last release, one member at a time.
    Upgrade(UpgradeTest),
    /// Replaces members under load, with a kill or an erasure at each step of their copy.
    Join(JoinTest),
    /// Measures how long appends wait after the leader is killed.
    Failover(FailoverTest),
    /// Lets client programs make many calls and connects, and checks that their resources do not
    /// grow.
    Leaks(LeakTest),
    /// Runs the Rust client of the leak test.
    Caller(LeakClient),
    /// Runs the Rust client of a history.
    Client(HistoryClient),
}

fn run(task: Task) -> Result<String, String> {
    match task {
        Task::Storm(options) => storm::run(&options),
        Task::History(test) => history::run(&test),
        Task::Cluster(test) => cluster::runs::run(&test),
        Task::Upgrade(test) => cluster::upgrade::run(&test),
        Task::Join(test) => cluster::join::run(&test),
        Task::Failover(test) => cluster::failover::run(&test),
        Task::Leaks(test) => leaks::run(&test),
        Task::Caller(client) => leak_client::run(&client).map(|()| String::new()),
        Task::Client(client) => history_client::run(&client).map(|()| String::new()),
    }
}

fn main() -> ExitCode {
    match run(Command::parse().task) {
        Ok(summary) => {
            if !summary.is_empty() {
                println!("{summary}");
            }
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}
