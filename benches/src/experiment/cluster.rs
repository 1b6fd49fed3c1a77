//! Three members beside a single node, etcd and NATS JetStream, and what distance does to them.

use std::time::Duration;

use kimberlite_client::{CallOptions, blocking};

use crate::cluster::Cluster;
use crate::context::BenchContext;
use crate::device::{self, SyncedFile};
use crate::report::Report;
use crate::single::{self, Contender};
use crate::table::Table;
use crate::{Failure, peers, work};

const ONE: &str = "one append at a time";
/// The name of the work, calls in flight, and events in each.
const RATES: [(&str, usize, usize); 2] =
    [("64 appends in flight", 64, 1), ("16 batches of 1,000 in flight", 16, 1000)];
/// The columns and rows of the summary.
const SYSTEMS: [&str; 6] = [
    "cluster",
    "NATS JetStream",
    "etcd",
    "single node",
    "members 1 ms apart",
    "members 30 ms apart",
];
const WORKLOADS: [&str; 4] =
    ["one append at a time, p50", "one append at a time, p99", RATES[0].0, RATES[1].0];

/// Measures everything once per round.
pub fn run(context: &BenchContext) -> Result<Report, Failure> {
    let mut table = Table::default();
    let (alone, cluster) = (context.server()?, Cluster::start(context, Duration::ZERO)?);
    let clients = [context.client(&alone)?, cluster.client()?];
    for _ in context.rounds() {
        measure_single(context, &mut table, &clients)?;
        for (name, in_flight, events) in RATES {
            let [single, three] = [0, 1].map(|at| rate(context, &clients[at], in_flight, events));
            let (single, three) = (single?, three?);
            table.add(format!("single node: {name}"), single, "events/s");
            table.add(format!("cluster: {name}"), three, "events/s");
            table.add(format!("cluster versus single node: {name}"), three / single, "×");
        }
        if let Some(program) = &context.arguments.peers {
            peers::measure_clusters(context, &mut table, program)?;
        }
    }
    alone.stop()?;
    cluster.remove()?;
    for round_trip_ms in [1, 30] {
        measure_far(context, &mut table, round_trip_ms)?;
    }
    let mut report = Report::default();
    report.text(&table.grid(&SYSTEMS, &WORKLOADS));
    report.begin_details();
    report.table(&table);
    Ok(report)
}

fn measure_single(
    context: &BenchContext,
    table: &mut Table,
    [alone, cluster]: &[blocking::Client; 2],
) -> Result<(), Failure> {
    let trip = device::round_trip(5000)?.micros(50.0);
    let (mut file, one) = (SyncedFile::create(&context.path("device-4k"))?, work::batch(1)?);
    let (in_alone, in_cluster) = (work::stream(alone, "one")?, work::stream(cluster, "one")?);
    let contenders = vec![
        Contender::calling(|| file.write_4k()),
        Contender::calling(|| work::append(alone, in_alone, &one)),
        Contender::calling(|| work::append(cluster, in_cluster, &one)),
        Contender::calling(|| cluster.read(in_cluster, 0, 1, 0, &CallOptions::default()).map(drop)),
    ];
    device::flush_disk();
    let measured = single::take_turns(contenders, context.amount(15, 2), 0.1)?;
    let [device, alone, cluster, read] = &measured[..] else {
        return Err("a contender has no latencies".into());
    };
    let (sync, p50) = (device.micros(50.0), cluster.micros(50.0));
    table.add("device: TCP round trip, p50", trip, "µs");
    table.add("device: fdatasync of 4 KiB, p50", sync, "µs");
    table.add(format!("single node: {ONE}, p50"), alone.micros(50.0), "µs");
    table.add(format!("cluster: {ONE}, p50"), p50, "µs");
    table.add(format!("cluster: {ONE}, p99"), cluster.micros(99.0), "µs");
    table.add("cluster: one read at a time, p50", read.micros(50.0), "µs");
    Ok(())
}

fn rate(
    context: &BenchContext,
    client: &blocking::Client,
    in_flight: usize,
    events: usize,
) -> Result<f64, Failure> {
    let time = Duration::from_secs_f64(context.amount(1.5, 0.3));
    Ok(work::append_for(client, work::stream(client, "many")?, in_flight, events, time)?)
}

/// The client stays beside the leader.
fn measure_far(
    context: &BenchContext,
    table: &mut Table,
    round_trip_ms: u64,
) -> Result<(), Failure> {
    let cluster = Cluster::start(context, Duration::from_millis(round_trip_ms))?;
    let (client, place) = (cluster.client()?, format!("members {round_trip_ms} ms apart"));
    let (stream, one) = (work::stream(&client, "one")?, work::batch(1)?);
    let mut file = SyncedFile::create(&context.path("device-4k"))?;
    for _ in context.rounds() {
        let contenders = vec![
            Contender::calling(|| file.write_4k()),
            Contender::calling(|| work::append(&client, stream, &one)),
        ];
        let measured = single::take_turns(contenders, context.amount(5, 1), 0.2)?;
        let (sync, p50) = (measured[0].micros(50.0), measured[1].micros(50.0));
        table.add(format!("{place}: {ONE}, p50"), p50, "µs");
        let ratio = p50 / (sync + round_trip_ms as f64 * 1e3);
        table.add(format!("{place}: the same p50 versus the device"), ratio, "×");
        for (name, in_flight, events) in RATES {
            let rate = rate(context, &client, in_flight, events)?;
            table.add(format!("{place}: {name}"), rate, "events/s");
        }
    }
    cluster.remove()
}
