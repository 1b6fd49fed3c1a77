//! The usual work on the hardware, the server and the embedded database, compared with other
//! databases.

use kimberlite_client::{Config, Value, blocking};

use crate::context::{BenchContext, config};
use crate::device::{self, SyncedFile};
use crate::peers::{self, add_comparison};
use crate::report::Report;
use crate::single::{self, Contender};
use crate::table::Table;
use crate::{Failure, context, sqlite, work};

const ONE: &str = "one append at a time";
/// The columns and rows of the summary.
const SYSTEMS: [&str; 6] = ["server", "PostgreSQL", "NATS JetStream", "etcd", "embedded", "SQLite"];
const WORKLOADS: [&str; 6] = [
    "one append at a time, p50",
    "one append at a time, p99",
    "64 appends in flight",
    "16 batches of 1,000 in flight",
    "sequential read",
    "SQL over the last 10 % by time",
];

/// Measures everything once per round.
pub fn run(context: &BenchContext) -> Result<Report, Failure> {
    let server = context.server()?;
    let mut table = Table::default();
    for round in context.rounds() {
        let memory = "server: resident memory";
        let idle = format!("{memory} before any work");
        if round == 0 {
            table.add(idle, server.resident_mb()?, "MB");
        }
        let trip = device::round_trip(5000)?.micros(50.0);
        table.add("device: TCP round trip, p50", trip, "µs");
        let rate = device::write_8m(&context.arguments.folder, context.amount(32, 8))?;
        table.add("device: sequential writes of 8 MiB, each synced", rate / 1e6, "MB/s");

        let remote = blocking::Client::connect(config(&server))?;
        let folder = context.path("embedded");
        context::remove(&folder)?;
        let address = format!("embedded:{}", folder.display());
        let embedded = blocking::Client::connect(Config::new([address]).tenant(1))?;
        measure_single(context, &mut table, round, &remote, &embedded, trip)?;

        measure(context, &mut table, "server", &remote, round)?;
        remote.close(5000)?;
        table.add(format!("{memory} afterwards"), server.resident_mb()?, "MB");
        measure(context, &mut table, "embedded", &embedded, round)?;
        embedded.close(60_000)?;

        if let Some(program) = &context.arguments.peers {
            peers::measure(context, &mut table, program)?;
        }
        peers::measure_sqlite(context, &mut table, round)?;
        // Comes last, because a disk is busy for a while after space is freed.
        context::remove(&folder)?;
    }
    server.stop()?;
    let mut report = Report::default();
    report.text(&table.grid(&SYSTEMS, &WORKLOADS));
    report.begin_details();
    report.table(&table);
    Ok(report)
}

/// Measures single appends; runs first, before other work keeps the disk busy.
fn measure_single(
    context: &BenchContext,
    table: &mut Table,
    round: usize,
    remote: &blocking::Client,
    embedded: &blocking::Client,
    trip: f64,
) -> Result<(), Failure> {
    let mut file = SyncedFile::create(&context.path("device-4k"))?;
    let one = work::batch(1)?;
    let stream = format!("single-{round}");
    let (in_server, in_process) =
        (work::stream(remote, &stream)?, work::stream(embedded, &stream)?);
    let sqlite = sqlite::create(&context.path(&format!("sqlite-single-{round}.db")))?;
    let mut postgres = peers::postgres(context)?;
    let mut contenders = vec![
        Contender::calling(|| file.write_4k()),
        Contender::calling(|| work::append(remote, in_server, &one)),
        Contender::calling(|| work::append(embedded, in_process, &one)),
    ];
    if let Some(postgres) = &mut postgres {
        contenders.push(Contender::new(|seconds| Ok(peers::appends(postgres, 1, seconds)?.1)));
        contenders.push(Contender::calling(sqlite::insert_one(&sqlite)?));
    }
    device::flush_disk();
    let measured = single::take_turns(contenders, context.amount(20, 2), 0.1)?;
    let [device, server, embedded, others @ ..] = &measured[..] else {
        return Err("a contender has no latencies".into());
    };
    let sync = device.micros(50.0);
    table.add("device: fdatasync of 4 KiB, p50", sync, "µs");
    for (backend, latencies, limit) in
        [("server", server, sync + trip), ("embedded", embedded, sync)]
    {
        let p50 = latencies.micros(50.0);
        table.add(format!("{backend}: {ONE}, p50"), p50, "µs");
        table.add(format!("{backend}: {ONE}, p99"), latencies.micros(99.0), "µs");
        table.add(format!("{backend}: the same p50 versus the device"), p50 / limit, "×");
    }
    let names = [("server", "PostgreSQL"), ("embedded", "SQLite")];
    for ((backend, peer), latencies) in names.into_iter().zip(others) {
        for percent in [50.0, 99.0] {
            let work = format!("{ONE}, p{percent}");
            add_comparison(table, backend, peer, &work, latencies.micros(percent));
        }
    }
    Ok(())
}

fn measure(
    context: &BenchContext,
    table: &mut Table,
    backend: &str,
    client: &blocking::Client,
    round: usize,
) -> Result<(), Failure> {
    let name = |what: &str| format!("{backend}: {what}");
    let many = work::stream(client, &format!("many-{round}"))?;
    let rate = work::append_rate(client, many, 64, 1, 64 * context.amount(1500, 150))?;
    table.add(name("64 appends in flight"), rate, "events/s");

    let stream = format!("batches{round}");
    let big = work::stream(client, &stream)?;
    let rate = work::append_rate(client, big, 16, 1000, context.amount(1_000_000, 100_000))?;
    table.add(name("16 batches of 1,000 in flight"), rate, "events/s");
    table.add(name("sequential read"), work::read_rate(client, big)?, "events/s");

    let rows = client.stream_info(big, &Default::default())?.next_offset as usize;
    let count = format!("SELECT COUNT(*) FROM {stream}");
    table.add(name("SQL count"), work::query_rate(client, &count, &[], rows)?, "rows/s");
    // The last 10 % of the stream by time begin with the commit time of the event at 90 %.
    let page = client.read(big, rows as u64 * 9 / 10, 1, 0, &Default::default())?;
    let from = page.timestamps().first().copied().unwrap_or(0);
    let filter =
        format!("SELECT COUNT(*), SUM(length(data)) FROM {stream} WHERE timestamp_ns >= ?");
    let params = [Value::Int64(i64::try_from(from)?)];
    let rate = work::query_rate(client, &filter, &params, rows)?;
    table.add(name("SQL over the last 10 % by time"), rate, "rows/s");
    Ok(())
}
