//! Measures the time from SIGKILL of the leader to the next acknowledged append. Servers and client
//! have their default settings, and no relay stands between them.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use kimberlite_client::blocking::Client;
use kimberlite_client::{CallOptions, Config, DataClass, EventBatch, ExpectedOffset};
use kimberlite_testbed::Cluster;

use super::faults::sleep_ms;
use crate::random::Random;
use crate::server::TOKEN;
use crate::workers::create;

/// The options of the measurement.
#[derive(clap::Args)]
pub struct FailoverTest {
    /// The program `kimberlite-server`.
    #[arg(long)]
    server: PathBuf,
    /// The folder for the members' data.
    #[arg(long)]
    folder: PathBuf,
    /// How many leaders are killed.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    kills: u64,
}

/// Returns the figures. Fails if an append fails or does not get the next offset.
pub fn run(test: &FailoverTest) -> Result<String, String> {
    let mut cluster = Cluster::new(&test.server, &test.folder)?;
    cluster.arguments = vec!["--dev-token".into(), TOKEN.into()];
    cluster.start_all()?;
    let addresses = cluster.members.each_ref().map(|member| member.clients.to_string());
    let client = Client::connect(Config::new(addresses).tenant(1).token(TOKEN));
    let client = client.map_err(|e| e.to_string())?;
    let stream = create(&client, "failover", DataClass::NonPhi).map_err(|e| e.to_string())?;
    let append = |offset| {
        let (events, options) = (EventBatch::from_events([[7; 100]])?, CallOptions::default());
        client.append(stream, ExpectedOffset::Exact(offset), events, &options)
    };
    let (mut random, mut times) = (Random::new(1), Vec::new());
    for kill in 0..test.kills {
        let failed = |error| format!("kill {}: {error}", kill + 1);
        cluster.start_all()?;
        sleep_ms(500);
        append(kill * 2).map_err(failed)?;
        // The kill comes at any point between two heartbeats.
        sleep_ms(random.between(0, 200));
        let leader = cluster.wait_for("a leader", Cluster::leader)?;
        let start = Instant::now();
        cluster.members[leader].kill()?;
        append(kill * 2 + 1).map_err(failed)?;
        times.push(start.elapsed());
    }
    times.sort();
    let [min, median, p99, max] = [0, 50, 99, 100].map(|p| percentile(&times, p).as_millis());
    Ok(format!(
        "from SIGKILL of the leader to the next acknowledged append, {} kills: median {median} ms, \
         p99 {p99} ms (least {min}, most {max})",
        test.kills
    ))
}

/// By nearest rank, of sorted times of which there is at least one.
fn percentile(times: &[Duration], percent: usize) -> Duration {
    times[(times.len() * percent).div_ceil(100).max(1) - 1]
}
