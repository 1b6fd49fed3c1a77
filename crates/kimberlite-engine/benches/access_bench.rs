//! Measures `_access` over an audit trail that real reads and queries have written, and what
//! the trail costs a reader.
//!
//! `cargo bench --profile fast -p kimberlite-engine --bench access_bench -- [RECORDS [CALLERS]]`

#[path = "../tests/engine/support/mod.rs"]
mod support;

use std::future::poll_fn;
use std::task::Poll;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kimberlite_engine::{Engine, EngineOptions};
use kimberlite_wire::*;
use support::{ANY, NO_KEY, block_on, client, open, writer};

const SUBJECTS: u64 = 20_000;
const STREAMS: u64 = 4;
const BLOCK_EVENTS: u64 = 20;
const READ_EVENTS: u32 = 5_000;
const TIMEOUT_MS: u64 = 3_600_000;
const ROUNDS: usize = 3;

/// Creates a stream with one event per subject.
fn create_stream(engine: &Engine, number: u64, class: DataClass) -> u64 {
    let writer = writer(engine);
    let stream = writer.create_stream(&format!("s{number}"), class).unwrap().stream_id;
    for first in (0..SUBJECTS).step_by(BLOCK_EVENTS as usize) {
        let event = |n| NewEvent::new("{}").subject(format!("patient/{n}"));
        let batch =
            EventBatch::from_events(Vec::from_iter((first..first + BLOCK_EVENTS).map(event)));
        writer.append_with(stream, ANY, &batch.unwrap(), NO_KEY).unwrap();
    }
    stream
}

/// Makes one access, which writes one audit record.
async fn access(engine: &Engine, streams: &[u64], number: u64) {
    let mixed = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 24;
    let (from_offset, stream) = (mixed % SUBJECTS, mixed / SUBJECTS % STREAMS);
    let (stream_id, max_events) = (streams[stream as usize], 1);
    let request = match number % 100 {
        0 => Request::Query(QueryRequest {
            sql: format!("SELECT data FROM s{stream} LIMIT 1"),
            ..Default::default()
        }),
        1..20 => {
            let filter = EventFilter {
                subjects: vec![format!("patient/{from_offset}")],
                ..Default::default()
            };
            Request::ReadFiltered(ReadFilteredRequest {
                stream_id,
                filter,
                max_events,
                ..Default::default()
            })
        }
        _ => {
            Request::Read(ReadRequest { stream_id, from_offset, max_events, ..Default::default() })
        }
    };
    let actor = Actor { user: format!("nurse-{}", number % 500), purpose: "treatment".into() };
    let caller = engine.caller("portal", 1, Role::Reader, false).acting_for(actor.into()).unwrap();
    let mut payload = engine
        .execute(&caller, request.into(), Bytes::new(), None, false)
        .await
        .unwrap()
        .payload
        .unwrap();
    while let Some(chunk) = poll_fn(|cx| payload.poll_chunk(cx, 1 << 18)).await {
        chunk.unwrap();
    }
}

/// The records of concurrent callers share blocks.
fn write_trail(engine: &Engine, records: u64, callers: u64) {
    let streams = Vec::from_iter((0..STREAMS).map(|n| create_stream(engine, n, DataClass::Phi)));
    for first in (0..records).step_by(callers as usize) {
        let numbers = first..records.min(first + callers);
        let mut calls = Vec::from_iter(numbers.map(|n| Box::pin(access(engine, &streams, n))));
        block_on(poll_fn(|cx| {
            calls.retain_mut(|call| call.as_mut().poll(cx).is_pending());
            if calls.is_empty() { Poll::Ready(()) } else { Poll::Pending }
        }));
    }
    engine.close();
}

/// The CPU time of all threads; zero where it is not measured.
fn cpu_time() -> Duration {
    #[cfg(unix)]
    return rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime).try_into().unwrap();
    #[cfg(not(unix))]
    Duration::ZERO
}

/// The peak memory since the last call, in MB; zero except on Linux.
fn take_peak_mb() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    kimberlite_engine::release_free_memory();
    let _ = std::fs::write("/proc/self/clear_refs", "5");
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap_or_default();
    line.trim().trim_end_matches(" kB").parse::<u64>().unwrap_or(0) / 1_000
}

fn measure(engine: &Engine, name: &str, source: &str) {
    let auditor = client(engine, "eve", 1, Role::Auditor);
    take_peak_mb();
    let mut rounds = [(); ROUNDS].map(|()| {
        let (cpu, started) = (cpu_time(), Instant::now());
        let sql = format!("SELECT count(acting_for) FROM {source}");
        let request = QueryRequest { sql, ..Default::default() };
        let result = auditor.ask_within(request, Duration::from_millis(TIMEOUT_MS)).unwrap();
        let Value::Int64(rows) = result.rows[0][0] else { panic!("the count is not an integer") };
        (cpu_time() - cpu, started.elapsed(), rows)
    });
    rounds.sort();
    let ((cpu, elapsed, rows), peak) = (rounds[ROUNDS / 2], take_peak_mb());
    println!("{name:<20} {cpu:>9.2?} CPU, {elapsed:>9.2?} elapsed, {peak} MB peak, {rows} rows");
}

/// Reads consecutive events in pages of a given size, with the default audit window.
fn measure_reads(class: DataClass, max_events: u64) {
    let directory = tempfile::tempdir().unwrap();
    let engine = open(EngineOptions::folder(directory.path()));
    let (reader, stream_id) = (writer(&engine), create_stream(&engine, 0, class));
    let auditor = client(&engine, "eve", 1, Role::Auditor);
    let trail = |total: &str| auditor.count(&format!("SELECT {total} FROM _audit"));
    let size = || ["count(*)", "ifnull(sum(length(data)), 0)"].map(trail);
    let (before, cpu, started) = (size(), cpu_time(), Instant::now());
    for from_offset in (0..READ_EVENTS.into()).step_by(max_events as usize) {
        let request = ReadRequest { stream_id, from_offset, max_events, ..Default::default() };
        reader.read(request).unwrap();
    }
    let [cpu, elapsed] = [cpu_time() - cpu, started.elapsed()].map(|time| time / READ_EVENTS);
    let [records, bytes] = [0, 1].map(|at| size()[at] - before[at]);
    println!(
        "{class:?}, pages of {max_events}: {cpu:.1?} CPU and {elapsed:.1?} elapsed per event, \
         {records} records of {bytes} bytes in total"
    );
    engine.close();
}

fn main() {
    measure_reads(DataClass::NonPhi, 1);
    [1, BLOCK_EVENTS, 1_000].into_iter().for_each(|events| measure_reads(DataClass::Phi, events));
    // `cargo bench` appends `--bench`.
    let arguments = std::env::args().skip(1).filter(|argument| argument != "--bench");
    let mut numbers = arguments.map(|argument| argument.parse::<u64>().expect("a number"));
    let (records, callers) = (numbers.next().unwrap_or(1_000_000), numbers.next().unwrap_or(256));
    let directory = tempfile::tempdir().unwrap();
    let options = || EngineOptions {
        audit_window_ms: 0,
        query_timeout_ms: TIMEOUT_MS,
        ..EngineOptions::folder(directory.path())
    };
    write_trail(&open(options()), records, callers.max(1));
    let engine = open(options());
    let list = |count: u64| {
        Vec::from_iter((0..count).map(|n| format!("('patient/{}')", n * 197))).join(",")
    };
    measure(&engine, "one field of _audit", "_audit");
    measure(&engine, "one subject", "_access WHERE subject = 'patient/7'");
    measure(&engine, "IN, 100 subjects", &format!("_access WHERE subject IN ({})", list(100)));
    // The index of a longer trail exceeds the default memory limit.
    if records <= 2_000_000 {
        measure(
            &engine,
            "join, 100 subjects",
            &format!("(VALUES {}) JOIN _access ON subject = column1", list(100)),
        );
    }
}
