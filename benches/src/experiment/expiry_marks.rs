//! What it costs to mark the survivors of an expiry among a million subjects.

use std::path::Path;
use std::time::{Duration, Instant};

use kimberlite_client::blocking::Client;
use kimberlite_client::{EventBatch, NewEvent, SetPolicyOptions, StreamId};

use super::removal::{CALL, start_server};
use crate::context::{BenchContext, remove};
use crate::cpu::{CpuTimer, cpu_time, wait_until_idle};
use crate::report::Report;
use crate::server::Server;
use crate::table::Table;
use crate::{Failure, work};

const BATCH_EVENTS: usize = 5_000;
/// The time between two rounds of events. An expiry must start within half of it after its policy.
const PAUSE: Duration = Duration::from_secs(6);
/// A prime that divides no number of subjects, so that its multiples permute them.
const STRIDE: usize = 7_919;

/// Measures once.
pub fn run(context: &BenchContext) -> Result<Report, Failure> {
    let directory = context.path("expiry-marks");
    remove(&directory)?;
    std::fs::create_dir_all(&directory)?;
    let subjects = context.amount(1_000_000, 20_000);
    let mut table = Table::default();
    let (server, client) = start_server(context, &directory, "")?;
    let stream = work::stream(&client, "accounts")?;
    let first_end = append_round(&client, stream, subjects, |n| n)?;
    let second_end = append_round(&client, stream, subjects, |n| n * STRIDE % subjects)?;
    append_round(&client, stream, subjects, |n| subjects + n)?;
    wait_until_idle(server.pid())?;
    let mut running = restart(context, &directory, server, "before any expiry", &mut table)?;
    for (case, cutoff) in [("every subject survives", first_end), ("none survives", second_end)] {
        let (server, client) = running;
        wait_until_idle(server.pid())?;
        let mut policy = SetPolicyOptions::default();
        policy.stream = Some(stream);
        policy.expire_after = Some(cutoff.elapsed());
        client.set_policy(&policy, CALL)?;
        let timer = CpuTimer::start(server.pid())?;
        let read_before = timer.io("rchar");
        let expired = client.expire(&Default::default(), CALL)?.expired;
        table.add(format!("expiry, {case}: CPU"), milliseconds(timer.elapsed()), "ms");
        let read_mb = (timer.io("rchar") - read_before) as f64 / 1e6;
        table.add(format!("expiry, {case}: read"), read_mb, "MB");
        if expired != subjects as u64 {
            return Err(format!("{expired} events have expired instead of {subjects}").into());
        }
        running = restart(context, &directory, server, case, &mut table)?;
    }
    running.0.stop()?;
    remove(&directory)?;
    let mut report = Report::default();
    report.table(&table);
    Ok(report)
}

fn milliseconds(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e3
}

/// Appends one event for each of `count` subjects. Returns a time between this round and the next.
fn append_round(
    client: &Client,
    stream: StreamId,
    count: usize,
    subject_of: impl Fn(usize) -> usize,
) -> Result<Instant, Failure> {
    let event = |n| NewEvent::new("{}").subject(format!("account/{}", subject_of(n)));
    for first in (0..count).step_by(BATCH_EVENTS) {
        let events = (first..count.min(first + BATCH_EVENTS)).map(event);
        work::append(client, stream, &EventBatch::from_events(events)?)?;
    }
    std::thread::sleep(PAUSE / 2);
    let between = Instant::now();
    std::thread::sleep(PAUSE / 2);
    Ok(between)
}

/// A server writes a checkpoint when it stops, and loads it when it starts.
fn restart(
    context: &BenchContext,
    directory: &Path,
    server: Server,
    case: &str,
    table: &mut Table,
) -> Result<(Server, Client), Failure> {
    let data = server.data.clone();
    let stopping = Instant::now();
    server.stop()?;
    table.add(format!("checkpoint, {case}: stop"), milliseconds(stopping.elapsed()), "ms");
    table.add(format!("checkpoint, {case}: size"), newest_checkpoint_bytes(&data)?, "bytes");
    let (server, client) = start_server(context, directory, "")?;
    let cpu = cpu_time(server.pid()).ok_or("the server has exited")?;
    table.add(format!("checkpoint, {case}: CPU of a start"), milliseconds(cpu), "ms");
    Ok((server, client))
}

fn newest_checkpoint_bytes(data: &Path) -> Result<f64, Failure> {
    let mut checkpoints = Vec::new();
    for entry in std::fs::read_dir(data)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with("state-") {
            checkpoints.push((entry.file_name(), entry.metadata()?.len()));
        }
    }
    let (_, bytes) = checkpoints.into_iter().max().ok_or("the server has written no checkpoint")?;
    Ok(bytes as f64)
}
