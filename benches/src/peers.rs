//! Measures other databases with the same work: the Go program `peers` drives their servers, SQLite
//! runs in this process.

use std::path::Path;
use std::process::Command;

use crate::context::BenchContext;
use crate::coprocess::Coprocess;
use crate::stats::Latencies;
use crate::table::Table;
use crate::{Failure, context, sqlite};

/// Starts PostgreSQL with an empty database, if other databases are to be measured.
pub fn postgres(context: &BenchContext) -> Result<Option<Coprocess>, Failure> {
    let Some(program) = &context.arguments.peers else { return Ok(None) };
    let folder = context.path("postgres");
    context::remove(&folder)?;
    let words = format!("{} -serve postgres -folder {}", program.display(), folder.display());
    Coprocess::start(&words).map(Some)
}

/// Lets this many clients append single events to it; returns events per second and their
/// latencies.
pub fn appends(
    peer: &mut Coprocess,
    clients: usize,
    seconds: f64,
) -> Result<(f64, Latencies), Failure> {
    let figures = peer.request(&format!("{clients} {seconds}"))?;
    let (rate, latencies) = figures.split_first().ok_or("peers answered without figures")?;
    Ok((*rate, Latencies::from_micros(latencies)))
}

/// Measures each server once, and compares Kimberlite's figures of the same round.
pub fn measure(context: &BenchContext, table: &mut Table, program: &Path) -> Result<(), Failure> {
    let flags = ["-events", context.amount("300000", "20000")];
    for (peer, work, figure) in figures(context, program, &flags)? {
        // Single appends to PostgreSQL were measured in turn with ours.
        if peer != "PostgreSQL" || !work.starts_with("one append") {
            add_comparison(table, "server", &peer, &work, figure);
        }
    }
    Ok(())
}

/// Measures SQLite once, and compares the embedded database's figures of the same round.
pub fn measure_sqlite(
    context: &BenchContext,
    table: &mut Table,
    round: usize,
) -> Result<(), Failure> {
    let events = context.amount(200_000, 20_000);
    let sqlite = sqlite::measure(&context.path(&format!("sqlite-{round}.db")), events)?;
    for (work, figure) in [
        ("16 batches of 1,000 in flight", sqlite.batches),
        ("sequential read", sqlite.read),
        ("SQL count", sqlite.count),
        ("SQL over the last 10 % by time", sqlite.filter),
    ] {
        add_comparison(table, "embedded", "SQLite", work, figure);
    }
    Ok(())
}

/// Measures clusters of three of NATS JetStream and etcd once, beside ours of the same round.
pub fn measure_clusters(
    context: &BenchContext,
    table: &mut Table,
    program: &Path,
) -> Result<(), Failure> {
    for (peer, work, figure) in
        figures(context, program, &["-peers", "nats,etcd", "-members", "3"])?
    {
        add_comparison(table, "cluster", &peer, &work, figure);
    }
    Ok(())
}

/// Runs the program `peers`; returns the peer, the work and the figure of each line.
fn figures(
    context: &BenchContext,
    program: &Path,
    flags: &[&str],
) -> Result<Vec<(String, String, f64)>, Failure> {
    let mut command = Command::new(program);
    command.arg("-folder").arg(context.path("peers"));
    command.args(["-seconds", context.amount("3", "0.5")]).args(flags);
    let output = command.output().map_err(|error| format!("{command:?}: {error}"))?;
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        return Err(format!("{command:?}: {errors}").into());
    }
    let parse = |line: &str| match line.split('\t').collect::<Vec<_>>()[..] {
        [peer, work, figure] => Ok((peer.to_string(), work.to_string(), figure.parse()?)),
        _ => Err(format!("peers printed {line:?}").into()),
    };
    String::from_utf8(output.stdout)?.lines().map(parse).collect()
}

/// Adds a peer's figure, and how Kimberlite's figure of the same round compares.
pub fn add_comparison(table: &mut Table, backend: &str, peer: &str, work: &str, figure: f64) {
    let is_latency = work.ends_with("p50") || work.ends_with("p99");
    let unit = match work {
        _ if is_latency => "µs",
        _ if work.starts_with("SQL") => "rows/s",
        _ => "events/s",
    };
    table.add(format!("{peer}: {work}"), figure, unit);
    if let Some(ours) = table.latest(&format!("{backend}: {work}")) {
        let times = if is_latency { figure / ours } else { ours / figure };
        table.add(format!("{backend} versus {peer}: {work}"), times, "× better");
    }
}
