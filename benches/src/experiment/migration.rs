//! The CPU time and memory of `kimberlite migrate`, versus `kimberlite import` of the same NDJSON
//! file into an embedded database. Every event has its own commit time.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use crate::Failure;
use crate::context::{BenchContext, remove};
use crate::report::Report;
use crate::table::Table;

const FIELDS: &str = "--subject-from subject --type-from type --event-id-from id --data-from body \
                      --metadata-from meta";
const IMPORT: &str = "import accounts events.ndjson --address embedded:db --progress db.progress";
/// A migration may take this many times the CPU of an import that stores the same attributes.
const MAX_RATIO: f64 = 2.0;

/// What one command has used.
struct Usage {
    cpu_seconds: f64,
    peak_megabytes: f64,
}

pub fn run(context: &BenchContext) -> Result<Report, Failure> {
    let directory = context.path("migration");
    let program = context.arguments.built.join("kimberlite");
    let mut table = Table::default();
    for events in context.amount([1_000_000, 10_000_000], [150_000, 450_000]) {
        remove(&directory)?;
        std::fs::create_dir_all(&directory)?;
        write_events(&directory.join("events.ndjson"), events)?;
        std::fs::write(directory.join("db.toml"), "data_dir = 'db'")?;
        let measure = |command: &str| {
            let usage = measure(&program, &directory, command)?;
            remove(&directory.join("db"))?;
            // A migration has no such file.
            let _ = std::fs::remove_file(directory.join("db.progress"));
            Ok::<Usage, Failure>(usage)
        };
        for _ in context.rounds() {
            let migration = measure(&format!(
                "migrate import events.ndjson --config db.toml --create non-phi --stream-from \
                 stream --commit-time-from at {FIELDS}"
            ))?;
            let mut add = |name: &str, figure, unit, ceiling| {
                table.add_with_ceiling(format!("{events} events: {name}"), figure, unit, ceiling);
            };
            add("CPU per event", migration.cpu_seconds * 1e6 / events as f64, "µs", None);
            add("peak memory", migration.peak_megabytes, "MB", None);
            for (name, options, ceiling) in [
                ("with the same fields, PHI", format!("phi --time-from at {FIELDS}"), true),
                ("with the same fields", format!("non-phi --time-from at {FIELDS}"), true),
                ("of whole lines, without attributes", "non-phi".to_string(), false),
            ] {
                let import = measure(&format!("{IMPORT} --create {options}"))?;
                let ratio = migration.cpu_seconds / import.cpu_seconds;
                let name = format!("CPU versus an import {name}");
                add(&name, ratio, "×", ceiling.then_some(MAX_RATIO));
            }
        }
    }
    remove(&directory)?;
    let mut report = Report::default();
    report.table(&table);
    Ok(report)
}

/// Writes events of 100,000 accounts, ten seconds apart.
fn write_events(path: &Path, count: u64) -> Result<(), Failure> {
    let mut file = BufWriter::new(File::create(path)?);
    for number in 0..count {
        let line = serde_json::json!({
            "stream": "accounts",
            "subject": format!("account/{}", number * 7_919 % 100_000),
            "type": if number % 3 == 0 { "withdrawn" } else { "deposited" },
            "id": format!("{:032x}", u128::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c)),
            "at": 1_420_070_400 + 10 * number,
            "body": { "cents": number % 99_999, "currency": "EUR", "reference": number },
            "meta": { "channel": "card" },
        });
        writeln!(file, "{line}")?;
    }
    Ok(file.flush()?)
}

fn measure(program: &Path, directory: &Path, command: &str) -> Result<Usage, Failure> {
    let mut process = Command::new(program);
    process.args(command.split(' ')).current_dir(directory).stdout(Stdio::null());
    let pid = process.spawn()?.id().cast_signed();
    let mut status = 0;
    // SAFETY: the structure has only integers, for which zero is valid.
    let mut usage: libc::rusage = unsafe { std::mem::zeroed() };
    // SAFETY: both pointers are valid for writing, and nothing else waits for this child.
    let waited = unsafe { libc::wait4(pid, &mut status, 0, &mut usage) };
    if waited != pid || status != 0 {
        return Err(format!("`kimberlite {command}` failed").into());
    }
    let seconds = |time: libc::timeval| time.tv_sec as f64 + time.tv_usec as f64 / 1e6;
    Ok(Usage {
        cpu_seconds: seconds(usage.ru_utime) + seconds(usage.ru_stime),
        peak_megabytes: usage.ru_maxrss as f64 * 1_024.0 / 1e6,
    })
}
