//! Describes the content of a database with several tenants as lines of text, which are the same
//! for every version that reads the folder correctly.
#![allow(dead_code)] // Each program uses a part of it.

use std::fmt::Write as _;
use std::path::Path;

use kimberlite_engine::{Engine, EngineOptions};
use kimberlite_wire::*;

use crate::support::*;

/// The smallest segment size, so that a small folder has many segments.
pub const SEGMENT_BYTES: u64 = 1 << 16;
/// The repeated append: its events and its sequence.
pub const REPEATED: ([&str; 2], u64) = (["{\"bed\": 4}", "{\"bed\": 5}"], 2);

/// Opens the folder of a released version, or creates one.
pub fn open_released(folder: &Path) -> Engine {
    let options = EngineOptions { segment_bytes: SEGMENT_BYTES, ..EngineOptions::folder(folder) };
    Engine::open(options).expect("the folder opens")
}

/// The contents, followed by the stored outcome of an append.
pub fn describe(engine: &Engine) -> String {
    let mut out = describe_contents(engine);
    let (again, sequence) = REPEATED;
    let writer = client(engine, "writer", 1, Role::Writer);
    let admin = client(engine, "admin", 1, Role::Admin);
    let visits = admin.list(0, 0).expect("the streams").streams[0].stream_id;
    let repeat = writer.append_with(visits, ANY, &events(again), key(1, sequence, 1));
    writeln!(out, "the append {sequence} again: {:?}", repeat.expect("a repeat")).expect("memory");
    out
}

/// Everything that users can read, tenant by tenant.
pub fn describe_contents(engine: &Engine) -> String {
    let mut out = format!("position {}, tenants 1 and 2\n", engine.position());
    let admins = [1, 2].map(|tenant| (tenant, client(engine, "admin", tenant, Role::Admin)));
    // The audit streams come first, because reading health data adds records to them.
    for (tenant, admin) in &admins {
        // So does reading the records.
        let mut summary = String::new();
        let request = StreamInfoRequest { stream_id: 0, name: "_audit".to_string() };
        match admin.call(Request::StreamInfo(request)).expect("the audit's end").body {
            Response::StreamInfo(info) => {
                describe_stream(&mut summary, *tenant, admin, &info.stream)
            }
            other => panic!("{other:?}"),
        }
        let sql = "SELECT id, timestamp_ns, text FROM _audit ORDER BY id";
        for row in admin.query(sql).expect("the audit") {
            writeln!(out, "tenant {tenant} _audit {row:?}").expect("memory");
        }
        out += &summary;
    }
    for (tenant, admin) in &admins {
        for info in admin.list(0, 0).expect("the streams").streams {
            describe_stream(&mut out, *tenant, admin, &info);
            for event in admin.read_all(info.stream_id, 0).expect("a read") {
                let (offset, time, data) = (event.offset, event.timestamp_ns, &event.data);
                let crc = crc32c::crc32c(data);
                let beginning = String::from_utf8_lossy(&data[..data.len().min(40)]);
                let len = data.len();
                writeln!(out, "  {offset} {time} {len} bytes {crc:08x} {beginning:?}")
                    .expect("memory");
            }
        }
    }
    out
}

fn describe_stream(out: &mut String, tenant: u64, admin: &Client, info: &StreamInfo) {
    let StreamInfo { stream_id, name, data_class, next_offset, .. } = info;
    let times = (info.created_ns, info.last_timestamp_ns);
    let head: String = info.head.iter().map(|byte| format!("{byte:02x}")).collect();
    writeln!(
        out,
        "tenant {tenant} stream {stream_id} {name} class {data_class}, {next_offset} events, {} \
         bytes, {times:?}, {head}",
        info.data_bytes
    )
    .expect("memory");
    let verified = admin.verify(*stream_id).expect("a verification");
    assert!(verified.valid && verified.head == info.head, "{name}: {verified:?}");
}
