//! A member joins a cluster with a large log: an idle one, and one that a client keeps busy.

use std::fs::File;
use std::path::Path;
use std::time::{Duration, Instant};

use kimberlite_client::{CallOptions, ClusterChange};

use super::logs::{Streams, check_free_space, grow};
use crate::cluster::{Cluster, ClusterSetup, voters};
use crate::context::{BenchContext, remove};
use crate::figures::median;
use crate::report::Report;
use crate::table::Table;
use crate::{Failure, work};

const SAMPLE: Duration = Duration::from_secs(2);
/// The time limit for the fourth member to catch up.
const JOIN_TIMEOUT: Duration = Duration::from_secs(1_200);

/// Measures once.
pub fn run(context: &BenchContext) -> Result<Report, Failure> {
    let gigabytes: f64 = context.amount(10.0, 0.5);
    check_free_space(context, gigabytes * 4.0)?;
    let (server, mut table) = (context.server()?, Table::default());
    let (client, data) = (context.client(&server)?, server.data.clone());
    grow(&client, &Streams::new(&client)?, &data, (gigabytes * 1e9) as u64)?;
    server.stop()?;

    compare_with_copy(context, &data, &mut table)?;

    let started = Instant::now();
    let mut cluster = Cluster::start(context, Duration::ZERO, Some(&data))?;
    let name = format!("a single node with {gigabytes} GB becomes three members");
    table.add(name, started.elapsed().as_secs_f64(), "s");

    let client = cluster.client()?;
    let stream = work::stream(&client, "busy")?;
    let sample = || work::append_for(&client, stream, 64, 1, SAMPLE);
    let usual = median((0..5).map(|_| sample()).collect::<Result<Vec<_>, _>>()?);
    let (spare, started) = (cluster.start_spare()?, Instant::now());
    client.change_cluster(ClusterChange::Add, &spare, &CallOptions::default())?;
    let mut rates = Vec::new();
    while rates.is_empty() || voters(&client) < 4 {
        if started.elapsed() > JOIN_TIMEOUT {
            return Err("the fourth member does not catch up".into());
        }
        rates.push(sample()?);
    }
    let meanwhile = rates.iter().sum::<f64>() / rates.len() as f64;
    table.add("a fourth member joins and votes", started.elapsed().as_secs_f64(), "s");
    table.add("64 appends in flight, before", usual, "events/s");
    table.add("64 appends in flight, during the join", meanwhile, "events/s");
    table.add("throughput during the join versus before", meanwhile / usual, "×");
    table.add("resident memory of the fourth member", cluster.members[3].resident_mb()?, "MB");
    cluster.remove()?;
    let mut report = Report::default();
    report.table(&table);
    Ok(report)
}

/// Copies and syncs the files of a database, and then lets a member join a cluster of that copy.
fn compare_with_copy(
    context: &BenchContext,
    data: &Path,
    table: &mut Table,
) -> Result<(), Failure> {
    let (copy, started) = (context.path("join-copy"), Instant::now());
    std::fs::create_dir_all(&copy)?;
    for entry in std::fs::read_dir(data)? {
        let entry = entry?;
        let target = copy.join(entry.file_name());
        std::fs::copy(entry.path(), &target)?;
        File::options().write(true).open(target)?.sync_data()?;
    }
    let copy_seconds = started.elapsed().as_secs_f64();

    let setup = ClusterSetup { members: 1, database: Some(&copy), ..Default::default() };
    let mut cluster = Cluster::start_with(context, setup)?;
    let (client, spare) = (cluster.client()?, cluster.start_spare()?);
    let started = Instant::now();
    client.change_cluster(ClusterChange::Add, &spare, &CallOptions::default())?;
    cluster.wait_for_voters(2)?;
    let join_seconds = started.elapsed().as_secs_f64();
    table.add("copying and syncing the files on one disk", copy_seconds, "s");
    table.add("a member joins an idle cluster and votes", join_seconds, "s");
    table.add("the join versus the copy", join_seconds / copy_seconds, "×");
    cluster.remove()?;
    remove(&copy)
}
