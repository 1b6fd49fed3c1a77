//! The cost of a large log, up to 20 GB: the server's startup, its memory, and uncached reads.

use std::io;
use std::path::Path;
use std::time::Instant;

use kimberlite_client::{CallOptions, EventBatch, ExpectedOffset, StreamId, blocking};

use crate::context::{BenchContext, remove};
use crate::figures::{count, median};
use crate::plot::Axis;
use crate::report::Report;
use crate::server::Server;
use crate::sweep::Sweep;
use crate::{Failure, work};

const OPTIONS: CallOptions = CallOptions { timeout_ms: None, min_position: 0, stale: false };
/// Large batches, like those of bulk writers, and small ones.
const BULK: (&str, usize) = ("bulk", 1000);
const SMALL: (&str, usize) = ("small", 10);

/// Grows one log and measures it at each size.
pub fn run(context: &BenchContext) -> Result<Report, Failure> {
    let sizes: &[f64] = context.amount(&[1.0, 5.0, 10.0, 20.0], &[0.2, 0.5]);
    check_free_space(context, sizes.last().copied().unwrap_or(0.0))?;
    let mut sweep = Sweep::new("log, GB", count);
    let mut server = context.server()?;
    for size in sizes {
        eprintln!("  {size} GB");
        let client = context.client(&server)?;
        let streams = Streams::new(&client)?;
        let start = Instant::now();
        grow(&client, &streams, &server.data, (size * 1e9) as u64)?;
        let seconds = start.elapsed().as_secs_f64();
        eprintln!("  grown in {seconds:.0} s");
        sweep.add("memory after appends", "MB", *size, server.resident_mb()?);
        server = crash(context, &mut sweep, *size, server, &client, &streams)?;
        server = restart(context, &mut sweep, *size, server, &streams)?;
        let client = context.client(&server)?;
        cold_reads(context, &mut sweep, *size, &server, &client, &streams)?;
        sweep.add("memory after reads", "MB", *size, server.resident_mb()?);
        client.close(5000)?;
    }
    server.stop()?;
    remove(&context.path("server"))?;
    report(&sweep)
}

/// Checks the free space, because a full disk would harm other programs, too.
#[cfg(unix)]
pub(super) fn check_free_space(context: &BenchContext, gigabytes: f64) -> Result<(), Failure> {
    let found = rustix::fs::statvfs(&context.arguments.folder)?;
    let free = (found.f_bavail * found.f_frsize) as f64 / 1e9;
    // The crash tests append more, and footers and states are stored beside the log.
    let needed = gigabytes * 1.2 + 2.0;
    if free >= needed {
        return Ok(());
    }
    let folder = context.arguments.folder.display();
    Err(format!("{folder} has {free:.0} GB of free space; the experiment needs {needed:.0} GB")
        .into())
}

/// Other systems have no such check.
#[cfg(not(unix))]
pub(super) fn check_free_space(_context: &BenchContext, _gigabytes: f64) -> Result<(), Failure> {
    Ok(())
}

fn report(sweep: &Sweep) -> Result<Report, Failure> {
    let mut report = Report::default();
    report.text(
        "A growing log of 100-byte events is measured once at each size. Five sevenths are \
         appended in batches of 1,000 (bulk), and the rest in 64 concurrent batches of ten \
         (small). The files are evicted from the page cache before every startup and read.",
    );
    report.text(&sweep.markdown());
    let axis =
        |label: &str, log| Axis { label: label.into(), log, format_value: count, ticks: vec![] };
    let names = ["start after a stop", "start after a kill"];
    let title = "Startup time by log size";
    report.plot("logs-start", &sweep.plot(title, &names, axis("ms", true)));
    let names = ["memory after appends", "memory after startup", "memory after reads"];
    let title = "Resident memory of the server, by the size of the log";
    report.plot("logs-memory", &sweep.plot(title, &names, axis("MB", false)));
    Ok(report)
}

pub(super) struct Streams {
    bulk: StreamId,
    small: StreamId,
}

impl Streams {
    pub(super) fn new(client: &blocking::Client) -> Result<Streams, Failure> {
        Ok(Streams { bulk: work::stream(client, BULK.0)?, small: work::stream(client, SMALL.0)? })
    }
}

/// Appends to both streams until the log's files reach this size.
pub(super) fn grow(
    client: &blocking::Client,
    streams: &Streams,
    data: &Path,
    bytes: u64,
) -> Result<(), Failure> {
    while file_bytes(data, "segment-")? < bytes {
        work::append_rate(client, streams.bulk, 16, BULK.1, 320_000)?;
        work::append_rate(client, streams.small, 64, SMALL.1, 128_000)?;
    }
    Ok(())
}

/// The size of the folder's files whose names begin with `prefix`.
pub(super) fn file_bytes(data: &Path, prefix: &str) -> Result<u64, Failure> {
    let mut bytes = 0;
    for entry in std::fs::read_dir(data)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with(prefix) {
            bytes += if_exists(entry.metadata())?.map_or(0, |metadata| metadata.len());
        }
    }
    Ok(bytes)
}

/// A running server can rename or delete a file after its directory was listed.
fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Kills the server during appends and starts it again.
fn crash(
    context: &BenchContext,
    sweep: &mut Sweep,
    size: f64,
    server: Server,
    client: &blocking::Client,
    streams: &Streams,
) -> Result<Server, Failure> {
    let (writer, bulk) = (client.clone(), streams.bulk);
    // Appends until the server is gone.
    let writing = std::thread::spawn(move || {
        let Ok(batch) = EventBatch::from_events(vec![[b'x'; 100]; BULK.1]) else { return };
        let options = CallOptions { timeout_ms: Some(2000), ..OPTIONS };
        while writer.append(bulk, ExpectedOffset::Any, batch.clone(), &options).is_ok() {}
    });
    std::thread::sleep(std::time::Duration::from_millis(500));
    let data = server.data.clone();
    server.kill()?;
    writing.join().map_err(|_| "the writer panicked")?;
    drop_cache(&data)?;
    let (server, millis) = first_answer(context, streams)?;
    sweep.add("start after a kill", "ms", size, millis);
    Ok(server)
}

/// Stops the server gracefully and starts it again.
fn restart(
    context: &BenchContext,
    sweep: &mut Sweep,
    size: f64,
    server: Server,
    streams: &Streams,
) -> Result<Server, Failure> {
    let data = server.data.clone();
    let start = Instant::now();
    server.stop()?;
    sweep.add("stop", "ms", size, start.elapsed().as_secs_f64() * 1e3);
    drop_cache(&data)?;
    let (server, millis) = first_answer(context, streams)?;
    sweep.add("start after a stop", "ms", size, millis);
    sweep.add("memory after startup", "MB", size, server.resident_mb()?);
    Ok(server)
}

/// Starts the server; returns the milliseconds until the first read was answered.
fn first_answer(context: &BenchContext, streams: &Streams) -> Result<(Server, f64), Failure> {
    let start = Instant::now();
    let server = context.server_in("server", false)?;
    let client = context.client(&server)?;
    client.read(streams.small, 0, 1, 0, &OPTIONS)?;
    let millis = start.elapsed().as_secs_f64() * 1e3;
    client.close(5000)?;
    Ok((server, millis))
}

/// Reads single events far apart, each with cold caches, and then many in order.
fn cold_reads(
    context: &BenchContext,
    sweep: &mut Sweep,
    size: f64,
    server: &Server,
    client: &blocking::Client,
    streams: &Streams,
) -> Result<(), Failure> {
    for (name, stream) in [(BULK.0, streams.bulk), (SMALL.0, streams.small)] {
        let end = client.stream_info(stream, &OPTIONS)?.next_offset;
        let mut millis = Vec::new();
        for number in 0..context.amount(15, 5) {
            // Multiples of the golden ratio spread over the whole stream.
            let offset = (end as f64 * (f64::from(number) * 0.618_034).fract()) as u64;
            drop_cache(&server.data)?;
            let start = Instant::now();
            client.read(stream, offset, 1, 0, &OPTIONS)?;
            millis.push(start.elapsed().as_secs_f64() * 1e3);
        }
        sweep.add(format!("cold read of one, {name}"), "ms", size, median(millis));
        drop_cache(&server.data)?;
        let most = context.amount(500_000_000, 50_000_000);
        let (start, mut bytes) = (Instant::now(), 0);
        for page in client.pages(stream, 0, 10_000) {
            bytes += page?.data().len();
            if bytes > most {
                break;
            }
        }
        let rate = bytes as f64 / 1e6 / start.elapsed().as_secs_f64();
        sweep.add(format!("cold sequential read, {name}"), "MB/s", size, rate);
    }
    Ok(())
}

/// Drops the folder's pages from the system's cache.
#[cfg(target_os = "linux")]
pub(super) fn drop_cache(data: &Path) -> Result<(), Failure> {
    for entry in std::fs::read_dir(data)? {
        let Some(file) = if_exists(std::fs::File::open(entry?.path()))? else { continue };
        // Pages that are not on disk yet cannot be dropped.
        file.sync_all()?;
        rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?;
    }
    Ok(())
}

/// Other systems have no such call, so the figures are those of warm caches.
#[cfg(not(target_os = "linux"))]
pub(super) fn drop_cache(_data: &Path) -> Result<(), Failure> {
    Ok(())
}
