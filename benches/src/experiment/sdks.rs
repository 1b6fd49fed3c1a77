//! Compares each SDK with the Rust client, and with the five performance requirements.

mod catalog;
mod footprint;
mod pairs;
mod requirements;
mod responsiveness;
mod results;
mod tables;

use self::catalog::Program;
use self::results::Results;
use crate::Failure;
use crate::context::{BenchContext, remove};
use crate::report::Report;
use crate::server::Server;
use crate::table::Table;

/// Measures every SDK once per round. An SDK that fails is left out.
pub fn run(context: &BenchContext) -> Result<Report, Failure> {
    let mut all = catalog::programs(&context.arguments.sdk)?.into_iter().map(Results::new);
    let mut rust = all.next().ok_or("no programs were given")?;
    let mut sdks: Vec<Results> = all.collect();
    let (mut report, mut other) = (Report::default(), Table::default());
    let filled = footprint::filled_server(context, &rust.program)?;
    let mut page = context.arguments.page.as_ref();
    for _ in context.rounds() {
        footprint::measure(context, &filled, &mut rust)?;
        // The control compares the Rust client with itself, which shows the method's own error.
        let command = rust.program.command.clone();
        pairs::measure(context, &pairs::start_server(context)?, &command, &mut rust)?;
        sdks.retain_mut(|results| {
            let outcome = measure(context, &filled, &rust.program, results, &mut other);
            report.part(results.program.sdk.title, outcome)
        });
        page = page.filter(|program| {
            report.part("the browser", responsiveness::frames(context, &mut other, program))
        });
        report.part("the cold start with TLS", footprint::tls_cold_start(context, &mut other));
        // An interrupted run then still shows its completed rounds.
        eprintln!("{}", requirements::table(&rust, &sdks));
    }
    drop(filled);
    remove(&context.path("server"))?;
    remove(&context.path(footprint::FILLED))?;

    report.text(&requirements::table(&rust, &sdks));
    report.add_exceeded(requirements::exceeded(&rust, &sdks));
    sdks.insert(0, rust);
    report.text(&tables::footprints(&sdks));
    sdks.iter().for_each(|results| report.text(&tables::comparisons(results)));
    report.text("## Event loop, browser and TLS");
    report.table(&other);
    Ok(report)
}

/// Runs one round for an SDK.
fn measure(
    context: &BenchContext,
    filled: &Server,
    rust: &Program,
    results: &mut Results,
    other: &mut Table,
) -> Result<(), Failure> {
    eprintln!("    {}", results.program.sdk.name);
    if !results.program.sdk.latency_only {
        footprint::measure(context, filled, results)?;
    }
    let server = pairs::start_server(context)?;
    pairs::measure(context, &server, &rust.command, results)?;
    if results.program.sdk.name == "typescript" {
        responsiveness::event_loop(context, other, &server, &results.program)?;
    }
    Ok(())
}
