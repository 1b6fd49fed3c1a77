//! The SDKs' overhead over the Rust client: latency, throughput and native memory. Also the
//! library's cold start, which affects all of them.

use std::process::Command;

use crate::context::BenchContext;
use crate::coprocess::Coprocess;
use crate::figures::median;
use crate::report::Report;
use crate::server::{Server, TOKEN};
use crate::table::Table;
use crate::{Failure, context};

/// An SDK: its name, the budget for the latency that it adds, and its throughput measurements.
struct Sdk {
    name: &'static str,
    added_p50: &'static str,
    works: &'static [(&'static str, &'static str, &'static str, &'static str)],
}

const APPEND: &str = "append BATCHES";

/// Each measurement: its title, the SDK's command, the Rust client's command, and the budget.
const SDKS: [Sdk; 10] = [
    Sdk {
        name: "c",
        added_p50: "≤ 1 µs",
        works: &[
            ("pages of 10,000", "pages", "pages", "≥ 90 %"),
            ("SQL rows", "query", "query", ""),
            ("batches of 1,000", APPEND, APPEND, "≥ 90 %"),
        ],
    },
    Sdk {
        name: "cpp",
        added_p50: "≤ 1 µs",
        works: &[
            ("pages of 10,000", "pages", "pages", "≥ 95 %"),
            ("SQL rows", "query", "query", ""),
            ("batches of 1,000", APPEND, APPEND, "≥ 95 %"),
        ],
    },
    Sdk {
        name: "python",
        added_p50: "≤ 25 µs",
        works: &[
            ("pages of 10,000, as columns", "pages", "pages", "≥ 90 %"),
            ("pages of 10,000, a view of each event", "views", "pages", ""),
            ("pages of 10,000, as Arrow batches", "arrow", "pages", "≥ 90 %"),
            ("pages of 10,000, cut into `bytes`", "payloads", "pages", "≥ 60 %"),
            ("SQL rows", "query", "query", ""),
            ("batches of 1,000", APPEND, APPEND, "≥ 90 %"),
        ],
    },
    Sdk {
        name: "typescript",
        added_p50: "≤ 15 µs",
        works: &[
            ("pages of 10,000, lent to the loop's body", "borrowed", "pages", "≥ 90 %"),
            ("pages of 10,000, as columns", "pages", "pages", "≥ 90 %"),
            ("pages of 10,000, an object with a `Buffer` for each event", "events", "pages", ""),
            ("SQL rows", "query", "query", ""),
            ("batches of 1,000", APPEND, APPEND, "≥ 90 %"),
        ],
    },
    Sdk {
        name: "python-asyncio",
        added_p50: "≤ 40 µs",
        works: &[
            ("pages of 10,000, as columns", "pages", "pages", "≥ 90 %"),
            ("batches of 1,000", APPEND, APPEND, "≥ 90 %"),
        ],
    },
    Sdk {
        name: "go",
        added_p50: "≤ 5 µs",
        works: &[
            ("pages of 10,000, as columns", "pages", "pages", "≥ 90 %"),
            ("pages of 10,000, an event at a time", "events", "pages", ""),
            ("SQL rows", "query", "query", ""),
            ("batches of 1,000", APPEND, APPEND, "≥ 90 %"),
        ],
    },
    Sdk {
        name: "java",
        added_p50: "≤ 5 µs",
        works: &[
            ("pages of 10,000, lent", "views", "pages", "≥ 90 %"),
            ("pages of 10,000, copied", "pages", "pages", ""),
            ("pages of 10,000, an object and a copy for each event", "events", "pages", ""),
            ("SQL rows", "query", "query", ""),
            ("batches of 1,000", APPEND, APPEND, "≥ 90 %"),
        ],
    },
    Sdk {
        name: "csharp",
        added_p50: "≤ 5 µs",
        works: &[
            ("pages of 10,000, lent", "views", "pages", "≥ 90 %"),
            ("pages of 10,000, copied", "pages", "pages", ""),
            ("pages of 10,000, a copy of each event", "events", "pages", ""),
            ("SQL rows", "query", "query", ""),
            ("batches of 1,000", APPEND, APPEND, "≥ 90 %"),
        ],
    },
    Sdk {
        name: "wasm",
        added_p50: "",
        works: &[
            ("pages of 10,000, as columns", "pages", "pages", ""),
            ("pages of 10,000, an object with its bytes for each event", "events", "pages", ""),
            ("SQL rows", "query", "query", ""),
            ("batches of 1,000", APPEND, APPEND, ""),
        ],
    },
    // Joining a future wakes two threads; its advantage is in many concurrent calls.
    Sdk { name: "java-async", added_p50: "", works: &[] },
];

/// The ceilings: an SDK's added p99 in µs, native memory relative to the Rust client, and a cold
/// start in ms.
const CEILINGS: (f64, f64, f64) = (10_000.0, 1.05, 100.0);

/// Measures each SDK in turn with the Rust client, round by round.
pub fn run(context: &BenchContext) -> Result<Report, Failure> {
    let (mut latency, mut rate) = (Table::default(), Table::default());
    let (mut memory, mut library) = (Table::default(), Table::default());
    let (mut lag, mut page) = (Table::default(), Table::default());
    let server = context.server()?;
    for round in context.rounds() {
        for (name, program) in parse_programs(&context.arguments.sdk)? {
            if name != "rust" {
                let sdk = SDKS.iter().find(|sdk| sdk.name == name);
                let sdk = sdk.ok_or_else(|| format!("{name} is not in the list of SDKs"))?;
                let rust = find(&context.arguments.sdk, "rust")?;
                let mut rust = Coprocess::start(rust)?;
                let mut other = Coprocess::start(program)?;
                if name == "wasm" {
                    // WebAssembly has no embedded database, so both use the server.
                    for (language, process) in [("rust", &mut rust), ("wasm", &mut other)] {
                        let stream = format!("wasm_{language}_{round}");
                        process.request(&format!("open {} {TOKEN} {stream}", server.address))?;
                    }
                }
                latencies(context, &mut latency, sdk, &mut rust, &mut other)?;
                rates(context, &mut rate, sdk, &mut rust, &mut other)?;
            }
            if name == "typescript" {
                lags(context, &mut lag, program, &server, round)?;
            }
        }
        if let Some(program) = &context.arguments.page {
            frames(context, &mut page, program)?;
        }
        memories(context, &mut memory, &server, round)?;
        cold_start(context, &mut library)?;
    }
    server.stop()?;
    let mut report = Report::default();
    report.text("One call at a time on a `memory:` database (WebAssembly: on a server, as Rust beside it), and what the SDK adds:");
    report.table(&latency);
    report
        .text("Throughput on a `memory:` database, one call at a time, beside the Rust client's:");
    report.table(&rate);
    report.text("How late a timer of Node's event loop fires while 64 appends are in flight:");
    report.table(&lag);
    report
        .text("A page in Chromium that appends 100,000 events to a server and follows them live:");
    report.table(&page);
    report.text(
        "Anonymous memory of a process after the same work on a server, less that of an \
         empty program of its runtime; managed heaps are listed separately:",
    );
    report.table(&memory);
    report.text("The library:");
    report.table(&library);
    Ok(report)
}

/// Splits the texts NAME=PROGRAM.
fn parse_programs(all: &[String]) -> Result<Vec<(&str, &str)>, Failure> {
    let programs = all.iter().map(|text| {
        text.split_once('=').ok_or_else(|| format!("{text:?} is not NAME=PROGRAM").into())
    });
    programs.collect()
}

fn find<'a>(all: &'a [String], name: &str) -> Result<&'a str, Failure> {
    let found = parse_programs(all)?.into_iter().find(|(found, _)| *found == name);
    Ok(found.ok_or_else(|| format!("no program was given for {name}"))?.1)
}

/// Measures the latency that the SDK adds: medians of several turns, because the machine's speed
/// may change between two of them.
fn latencies(
    context: &BenchContext,
    table: &mut Table,
    sdk: &Sdk,
    rust: &mut Coprocess,
    other: &mut Coprocess,
) -> Result<(), Failure> {
    for work in ["append", "read"] {
        let line = format!("latency {work} 1000");
        let (mut alone, mut added) = ([Vec::new(), Vec::new()], [Vec::new(), Vec::new()]);
        for _ in 0..context.amount(25, 1) {
            let (base, figures) = (rust.request(&line)?, other.request(&line)?);
            if base.len() != 2 || figures.len() != 2 {
                return Err(format!(
                    "{line}: expected two figures each, got {base:?} and {figures:?}"
                )
                .into());
            }
            for index in 0..2 {
                alone[index].push(base[index]);
                added[index].push(figures[index] - base[index]);
            }
        }
        let [p50, p99] = alone.map(median);
        let rust = format!("rust beside {}: one {work}", sdk.name);
        table.add(format!("{rust}, p50"), p50, "µs", "");
        table.add(format!("{rust}, p99"), p99, "µs", "");
        let [p50, p99] = added.map(median);
        let name = format!("{} over rust: {work}", sdk.name);
        table.add(format!("{name}, p50 added"), p50, "µs", sdk.added_p50);
        // For WebAssembly, the latency includes a server and the network.
        let budget = if sdk.name == "wasm" { "" } else { "≤ 100 µs" };
        table.add_with_ceiling(format!("{name}, p99 added"), p99, "µs", budget, Some(CEILINGS.0));
    }
    Ok(())
}

/// Measures throughput relative to the Rust client, in pairs of consecutive runs.
fn rates(
    context: &BenchContext,
    table: &mut Table,
    sdk: &Sdk,
    rust: &mut Coprocess,
    other: &mut Coprocess,
) -> Result<(), Failure> {
    let batches = context.amount("100", "50");
    // Both streams have the same length when they are read; appends come last to keep it so.
    let filled = APPEND.replace("BATCHES", batches);
    for program in [&mut *rust, &mut *other] {
        program.request(&filled)?;
    }
    for (title, mine, theirs, budget) in sdk.works {
        let (mine, theirs) = (mine.replace("BATCHES", batches), theirs.replace("BATCHES", batches));
        // The first run of each warms up the caches.
        let mut shares = Vec::new();
        let mut rates = Vec::new();
        for turn in 0..context.amount(46, 3) {
            let (base, rate) = (rust.figure(&theirs)?, other.figure(&mine)?);
            if turn > 0 {
                shares.push(100.0 * rate / base);
                rates.push(rate);
            }
        }
        let name = format!("{}: {title}", sdk.name);
        let unit = if mine == "query" { "rows/s" } else { "events/s" };
        table.add(&name, median(rates), unit, "");
        table.add(format!("{name}, of Rust's"), median(shares), "%", budget);
    }
    Ok(())
}

/// Measures how long the SDK blocks Node's event loop, with a server and with a database in the
/// same process; medians of several runs.
fn lags(
    context: &BenchContext,
    table: &mut Table,
    program: &str,
    server: &Server,
    round: usize,
) -> Result<(), Failure> {
    let (mut remote, mut local) = (Coprocess::start(program)?, Coprocess::start(program)?);
    remote.request(&format!("remote {} {TOKEN} lag_{round}", server.address))?;
    for (database, process) in [("a server", &mut remote), ("`memory:`", &mut local)] {
        let (mut p50s, mut p99s) = (Vec::new(), Vec::new());
        for _ in 0..5 {
            let figures = process.request(&format!("lag {}", context.amount(1000, 100)))?;
            let [p50, p99] = figures[..] else {
                return Err(format!("lag: expected two figures, got {figures:?}").into());
            };
            p50s.push(p50);
            p99s.push(p99);
        }
        table.add(format!("typescript: {database}, p50"), median(p50s), "µs", "");
        table.add(format!("typescript: {database}, p99"), median(p99s), "µs", "");
    }
    Ok(())
}

/// Measures the longest time that a web page went without a new frame: the median of five runs, the
/// first on an empty database, the others on what earlier runs have appended.
fn frames(context: &BenchContext, table: &mut Table, program: &str) -> Result<(), Failure> {
    let server = context.server_in("frames", true)?;
    let mut page = Coprocess::start(program)?;
    let mut longest = Vec::new();
    for _ in 0..context.amount(5, 1) {
        longest.push(page.figure(&format!("{} {TOKEN}", server.address))?);
    }
    table.add("the longest time between two frames", median(longest), "ms", "≤ 50 ms");
    drop(page);
    server.stop()
}

/// Measures each process's memory after the same work, minus that of an empty program of its
/// runtime; medians of several processes, because it depends on the timing of threads.
fn memories(
    context: &BenchContext,
    table: &mut Table,
    server: &Server,
    round: usize,
) -> Result<(), Failure> {
    let mut empties = Vec::new();
    for (name, _) in parse_programs(&context.arguments.sdk)? {
        empties.push(footprint(find(&context.arguments.empty, name)?, "nothing")?);
    }
    let mut taken = vec![(Vec::new(), Vec::new()); empties.len()];
    for turn in 0..context.amount(5, 2) {
        for ((name, program), (natives, heaps)) in
            parse_programs(&context.arguments.sdk)?.into_iter().zip(&mut taken)
        {
            let stream = format!("memory_{}_{round}_{turn}", name.replace('-', "_"));
            let line = format!("remote {} {TOKEN} {stream}", server.address);
            let (native, heap) = footprint(program, &line)?;
            natives.push(native);
            heaps.push(heap);
        }
    }
    let mut base = None;
    let names = parse_programs(&context.arguments.sdk)?.into_iter().map(|(name, _)| name);
    for ((name, empty), (natives, heaps)) in names.zip(empties).zip(taken) {
        let (native, heap) = (median(natives) - empty.0, median(heaps) - empty.1);
        table.add(format!("{name}: native memory"), native / 1e6, "MB", "");
        if heap > 0.0 {
            table.add(format!("{name}: managed heap"), heap / 1e6, "MB", "");
        }
        match base {
            None => base = Some(native),
            Some(base) => {
                // Other runtimes also use native memory for the same work, which the SDK cannot
                // avoid, so their figures have no ceiling.
                let ceiling = (name == "c").then_some(CEILINGS.1);
                let title = format!("{name}: native memory beside Rust's");
                table.add_with_ceiling(title, native / base, "×", "≤ 1.05 ×", ceiling);
            }
        }
    }
    Ok(())
}

/// Returns a process's native memory and managed heap after some work.
fn footprint(program: &str, line: &str) -> Result<(f64, f64), Failure> {
    // With a fixed threshold, glibc returns large blocks to the system when they are freed.
    // Otherwise it adapts the threshold, and chance decides how much it keeps.
    let mut process = Coprocess::start_with(program, &[("MALLOC_MMAP_THRESHOLD_", "131072")])?;
    process.request(line)?;
    let all = process.anonymous_bytes()?;
    let small = process.figure("small")?;
    if small == 0.0 {
        return Ok((all, 0.0));
    }
    // Only a process that traces its allocations knows its large objects, but tracing itself takes
    // memory.
    let mut traced = Coprocess::start_with(program, &[("PYTHONTRACEMALLOC", "1")])?;
    traced.request(&line.replace("memory_", "traced_"))?;
    let heap = small + traced.figure("large")?;
    Ok((all - heap, heap))
}

/// Measures the time to load the library, connect over TLS and get an answer, in new processes.
fn cold_start(context: &BenchContext, table: &mut Table) -> Result<(), Failure> {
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
    let name = "C: load the library, connect over TLS, first answer";
    table.add_with_ceiling(name, median(millis), "ms", "≤ 15 ms", Some(CEILINGS.2));
    server.stop()
}
