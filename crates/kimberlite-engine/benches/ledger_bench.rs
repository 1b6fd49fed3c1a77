//! Measures signing, proofs and erasure, and prints the rows of docs/benchmarks/ledger.md.
//!
//! `cargo bench --profile fast -p kimberlite-engine --bench ledger_bench -- [STREAMS]`

#[path = "../tests/engine/support/mod.rs"]
mod support;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kimberlite_engine::EngineOptions;
use kimberlite_proof::verify_proof;
use kimberlite_wire::block::block_len;
use kimberlite_wire::*;
use support::ledger::{public_key, signing};
use support::{ANY, Client, NO_KEY, block_on, events, open, root};

const EVENT: [u8; 100] = [b'x'; 100];
const CONCURRENT_CALLS: usize = 1_000;
const PROOFS: usize = 101;

fn create_streams(admin: &Client, count: usize) -> Vec<u64> {
    let create = |number| {
        let (name, data_class) = (format!("s{number}"), DataClass::NonPhi.number());
        admin.start(Request::CreateStream(CreateStreamRequest { name, data_class }), Bytes::new())
    };
    let mut streams = Vec::new();
    for first in (0..count).step_by(CONCURRENT_CALLS) {
        for call in Vec::from_iter((first..count.min(first + CONCURRENT_CALLS)).map(create)) {
            let Response::CreateStream(new) = block_on(call).unwrap().body else { unreachable!() };
            streams.push(new.stream_id);
        }
    }
    streams
}

fn append_to_each(admin: &Client, streams: &[u64]) {
    append_batch_to_each(admin, streams, events([EVENT]));
}

fn append_batch_to_each(admin: &Client, streams: &[u64], batch: EventBatch) {
    for chunk in streams.chunks(CONCURRENT_CALLS) {
        let calls = chunk.iter().map(|stream| admin.start_append(*stream, ANY, &batch, NO_KEY));
        Vec::from_iter(calls).into_iter().for_each(|call| drop(block_on(call).unwrap()));
    }
}

fn timed<T>(work: impl FnOnce() -> T) -> (Duration, T) {
    let (started, result) = (Instant::now(), work());
    (started.elapsed(), result)
}

fn measure_signing(admin: &Client, case: &str, target: &str) {
    let request = Request::SignLedger(SignLedgerRequest::default());
    let call = admin.engine.execute(&admin.caller, request.into(), Bytes::new(), None, false);
    let (elapsed, _) = timed(|| block_on(call).unwrap());
    println!("| signing, {case} | {elapsed:.1?} | {target} |");
}

/// The first event of each stream is as far from its head as possible.
fn measure_proofs(admin: &Client, streams: &[u64]) {
    let (key, origin) = (public_key(1), admin.origin());
    let (mut proving, mut verifying, mut bytes) = (Vec::new(), Vec::new(), 0);
    for stream in streams {
        let (elapsed, proof) = timed(|| admin.proof(*stream, 0, 0).unwrap());
        proving.push(elapsed);
        verifying.push(timed(|| verify_proof(&proof, &key, &origin).unwrap()).0);
        bytes = bytes.max(proof.len() - block_len(EVENT.len() + 4) * 4 / 3);
    }
    println!("| largest proof, without its block | {:.1} KiB | 24 KiB |", bytes as f64 / 1024.0);
    for (case, mut times, target) in [("proving", proving, "20 ms"), ("verifying", verifying, "")] {
        times.sort();
        let (median, slowest) = (times[times.len() / 2], times[times.len() - 1]);
        println!("| {case}, median (slowest) | {median:.1?} ({slowest:.1?}) | {target} |");
    }
}

fn about(subjects: impl IntoIterator<Item = usize>) -> EventBatch {
    let event = |subject| NewEvent::new(EVENT).subject(format!("patient/{subject}"));
    EventBatch::from_events(subjects.into_iter().map(event)).unwrap()
}

/// Every stream has a subject, and a few also have the erased one.
fn measure_erasure(admin: &Client, streams: &[u64], affected: &[u64]) {
    append_batch_to_each(admin, affected, about([7]));
    append_batch_to_each(admin, streams, about([8]));
    let request =
        EraseRequest { reference: "1".into(), subject: "patient/7".into(), ..Default::default() };
    let officer = Arc::new(admin.caller.allowing_removal(true));
    let call =
        admin.engine.execute(&officer, Request::Erase(request).into(), Bytes::new(), None, false);
    let (elapsed, response) = timed(|| block_on(call).unwrap().body);
    assert!(matches!(response, Response::Erase(done) if done.erased == affected.len() as u64));
    println!("| subject search, {} streams | {elapsed:.1?} | 60 s per million |", streams.len());
}

fn main() {
    let count = std::env::args().skip(1).find(|argument| argument != "--bench");
    let count = count.map_or(1_000_000, |text| text.parse().expect("a number")).max(PROOFS);
    let directory = tempfile::tempdir().unwrap();
    let options = || EngineOptions {
        streams_per_tenant: u64::MAX,
        ..EngineOptions::folder(directory.path())
    };
    let admin = root(&signing(open(options())));
    let streams = create_streams(&admin, count);
    let long = Vec::from_iter((0..PROOFS).map(|number| streams[number * count / PROOFS]));
    (0..255).for_each(|_| append_to_each(&admin, &long));
    append_to_each(&admin, &streams);

    println!("| case | result | target |\n| --- | --- | --- |");
    let written = || admin.engine.commit_stats().block_bytes.load(Ordering::Relaxed);
    let before = written();
    measure_signing(&admin, &format!("{count} changed streams"), "60 s per million");
    let bytes = (written() - before) as f64 / admin.sign().unwrap().size as f64;
    append_to_each(&admin, &streams[..1]);
    measure_signing(&admin, "one changed stream", "");
    measure_signing(&admin, "no changes", "");
    drop(admin);
    let admin = root(&signing(open(options())));
    measure_signing(&admin, "no changes, after a restart", "");
    println!("| log space per head | {bytes:.1} bytes | 100 bytes |");
    measure_proofs(&admin, &long);
    admin.engine.enable_removal();
    measure_erasure(&admin, &streams, &long);
}
