//! Measures cold starts and resident memory, each in new processes.

use std::process::Command;
use std::time::Instant;

use super::catalog::{Program, open};
use super::requirements::COLD_START;
use super::results::Results;
use crate::Failure;
use crate::context::{self, BenchContext};
use crate::coprocess::Coprocess;
use crate::figures::median;
use crate::server::{Server, TOKEN};
use crate::table::Table;

/// The name of the filled server's directory and of its stream.
pub const FILLED: &str = "filled";

/// 256 MB in batches of 1,000 events of 100 bytes. `--quick` holds as much, because the memory
/// requirement is defined for this size.
const BATCHES: u32 = 2560;

/// A process at its first response.
struct Start {
    ms: f64,
    mb: f64,
}

/// Starts a server with the stream that every program reads and holds.
pub fn filled_server(context: &BenchContext, rust: &Program) -> Result<Server, Failure> {
    let server = context.server_in(FILLED, true)?;
    let mut writer = Coprocess::start(&rust.command)?;
    open(&mut writer, Some(&server), FILLED)?;
    writer.request(&format!("append {BATCHES}"))?;
    Ok(server)
}

/// Runs one round for an SDK.
pub fn measure(
    context: &BenchContext,
    server: &Server,
    results: &mut Results,
) -> Result<(), Failure> {
    let Results { program, footprint, .. } = results;
    // A package that embeds its library may extract it into the user's cache directory.
    let cache = context.path("cache");
    context::remove(&cache)?;
    std::fs::create_dir(&cache)?;
    let cache = std::path::absolute(cache)?.display().to_string();
    let start = |command: &str| -> Result<(Start, Coprocess), Failure> {
        let clock = Instant::now();
        let mut process = Coprocess::start_with(command, &[("XDG_CACHE_HOME", &cache)])?;
        open(&mut process, Some(server), FILLED)?;
        let ms = clock.elapsed().as_secs_f64() * 1e3;
        Ok((Start { ms, mb: process.resident_mb()? }, process))
    };
    let first = start(&program.command)?.0;
    let mut pairs = Vec::new();
    for _ in 0..context.amount(7, 1) {
        let empty = start(&program.empty)?.0;
        pairs.push((empty, start(&program.command)?.0));
    }
    let empty_mb = median(pairs.iter().map(|(empty, _)| empty.mb));
    footprint.empty_mb.push(empty_mb);
    footprint.connected_mb.push(median(pairs.iter().map(|(_, sdk)| sdk.mb)) - empty_mb);
    footprint.cold_start_ms.push(median(pairs.iter().map(|(empty, sdk)| sdk.ms - empty.ms)));
    footprint.first_start_ms.push(first.ms - median(pairs.iter().map(|(empty, _)| empty.ms)));
    footprint.total_start_ms.push(median(pairs.iter().map(|(_, sdk)| sdk.ms)));

    let mut holder = start(&program.command)?.1;
    let ([held], written) = (holder.figures("hold")?, f64::from(BATCHES * 1000));
    if held != written {
        return Err(format!("{} holds {held} of {written} events", program.sdk.name).into());
    }
    footprint.holding_mb.push(holder.resident_mb()? - empty_mb);
    Ok(())
}

/// Measures the time to load the C library, connect over TLS and get a response.
pub fn tls_cold_start(context: &BenchContext, table: &mut Table) -> Result<(), Failure> {
    let (Some(program), [certificate, key]) =
        (&context.arguments.cold_start, &context.arguments.tls[..])
    else {
        return Ok(());
    };
    let folder = context.path("tls");
    context::remove(&folder)?;
    let flags = ["--tls-cert", &certificate.to_string_lossy(), "--tls-key", &key.to_string_lossy()];
    let server = Server::start(&context.arguments.built, &folder, &flags)?;
    let address = format!("tls://{}", server.address.replace("127.0.0.1", "localhost"));
    let mut millis = Vec::new();
    for _ in 0..context.amount(15, 5) {
        let mut words = program.split(' ');
        let mut command = Command::new(words.next().unwrap_or_default());
        // The certificate is self-signed.
        command.args(words).args([&address, TOKEN]).arg(certificate);
        let output = command.output()?;
        if !output.status.success() {
            let errors = String::from_utf8_lossy(&output.stderr);
            return Err(format!("{command:?}: {errors}").into());
        }
        millis.push(String::from_utf8(output.stdout)?.trim().parse::<f64>()? / 1e3);
    }
    let name = "C: load the library, connect over TLS, first response";
    table.add_with_ceiling(name, median(millis), "ms", Some(COLD_START.limit));
    server.stop()
}
