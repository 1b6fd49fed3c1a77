//! Measures how long the JavaScript SDKs block Node's event loop and a browser's rendering.

use super::catalog::{Program, open};
use crate::Failure;
use crate::context::BenchContext;
use crate::coprocess::Coprocess;
use crate::figures::median;
use crate::server::{Server, TOKEN};
use crate::table::Table;

/// Measures how late a timer fires during concurrent appends.
pub fn event_loop(
    context: &BenchContext,
    table: &mut Table,
    server: &Server,
    program: &Program,
) -> Result<(), Failure> {
    let command = format!("lag {}", context.amount(1000, 100));
    for (backend, server) in [("server", Some(server)), ("`memory:`", None)] {
        let mut process = Coprocess::start(&program.command)?;
        open(&mut process, server, "event_loop")?;
        let runs = (0..3).map(|_| process.figures::<2>(&command)).collect::<Result<Vec<_>, _>>()?;
        for (index, name) in ["p50", "p99"].into_iter().enumerate() {
            let title = format!("TypeScript: event loop delay, {backend}, {name}");
            table.add(title, median(runs.iter().map(|run| run[index])), "µs");
        }
    }
    Ok(())
}

/// Measures the longest time that a web page goes without a new frame. Each run also sees the
/// events of the earlier ones.
pub fn frames(context: &BenchContext, table: &mut Table, program: &str) -> Result<(), Failure> {
    let server = context.server()?;
    let mut page = Coprocess::start(program)?;
    let mut longest = Vec::new();
    for _ in 0..context.amount(3, 1) {
        longest.extend(page.figures::<1>(&format!("{} {TOKEN}", server.address))?);
    }
    table.add("WebAssembly: longest time between frames", median(longest), "ms");
    drop(page);
    server.stop()
}
