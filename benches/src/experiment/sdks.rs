//! Compares each SDK with the Rust client, and with the five performance requirements.

mod catalog;
mod footprint;
mod pairs;
mod requirements;
mod responsiveness;
mod results;
mod tables;

use self::results::Results;
use crate::Failure;
use crate::context::{BenchContext, remove};
use crate::report::Report;
use crate::table::Table;

/// Measures every SDK once per round.
pub fn run(context: &BenchContext) -> Result<Report, Failure> {
    let programs = catalog::programs(&context.arguments.sdk)?;
    let mut all: Vec<Results> = programs.into_iter().map(Results::new).collect();
    let [rust, sdks @ ..] = &mut all[..] else { return Err("no programs were given".into()) };
    let mut other = Table::default();
    let filled = footprint::filled_server(context, &rust.program)?;
    for _ in context.rounds() {
        footprint::measure(context, &filled, rust)?;
        for results in &mut *sdks {
            eprintln!("    {}", results.program.sdk.name);
            if !results.program.sdk.latency_only {
                footprint::measure(context, &filled, results)?;
            }
            let server = pairs::start_server(context)?;
            pairs::measure(context, &server, &rust.program, results)?;
            if results.program.sdk.name == "typescript" {
                responsiveness::event_loop(context, &mut other, &server, &results.program)?;
            }
        }
        if let Some(program) = &context.arguments.page {
            responsiveness::frames(context, &mut other, program)?;
        }
        footprint::tls_cold_start(context, &mut other)?;
    }
    filled.stop()?;
    remove(&context.path("server"))?;
    remove(&context.path(footprint::FILLED))?;

    let mut report = Report::default();
    report.text(&requirements::table(rust, sdks));
    report.add_exceeded(requirements::exceeded(rust, sdks));
    report.text(&tables::footprints(&all));
    all.iter().skip(1).for_each(|results| report.text(&tables::comparisons(results)));
    report.text("## Event loop, browser and TLS");
    report.table(&other);
    Ok(report)
}
