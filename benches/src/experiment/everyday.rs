//! An event-sourced service's commands and catch-up, versus PostgreSQL through each language's
//! usual driver. `service` describes the programs that do the work.

pub mod aged;
mod aged_database;
pub mod bare;
pub mod client;
pub mod commands;
mod counters;
mod dataset;
mod postgres;
mod service;
mod side;
mod tables;
mod targets;
mod turns;
mod workload;

use std::path::Path;

use self::dataset::Dataset;
use self::service::MAX_CALLERS;
use self::side::Side;
use self::tables::{BARE, KIMBERLITE, Row, SIDES};
use self::workload::{WORKLOADS, Workload};
use crate::Failure;
use crate::context::{BenchContext, remove};
use crate::coprocess::Coprocess;
use crate::report::Report;

/// Loads each dataset once, and measures every language on it.
pub fn run(context: &BenchContext) -> Result<Report, Failure> {
    let mut report = Report::default();
    measure_dataset(context, &mut report, 1, false)?;
    for (name, scale, is_encrypted) in [("encrypted", 1, true), ("large", 10, false)] {
        let outcome = measure_dataset(context, &mut report, scale, is_encrypted);
        report.part(&format!("the {name} dataset"), outcome);
    }
    report.part("the cleanup", remove(&context.path("everyday")));
    Ok(report)
}

fn measure_dataset(
    context: &BenchContext,
    report: &mut Report,
    scale: usize,
    is_encrypted: bool,
) -> Result<(), Failure> {
    let (aggregates, folder) = (scale * context.amount(10_000, 100), context.path("everyday"));
    let suffix = if is_encrypted { ", Kimberlite encrypted" } else { "" };
    let title = format!("{} aggregates{suffix}", crate::figures::count(aggregates as f64));
    eprintln!("  loading {title}");
    remove(&folder)?;
    let mut dataset = Dataset::load(context, &folder, aggregates, is_encrypted)?;
    let is_headline = scale == 1 && !is_encrypted;
    let bare = is_headline.then(|| start_bare_server(&folder, aggregates)).transpose()?;
    let rounds = context.arguments.rounds.div_ceil(if is_headline { 1 } else { 2 });
    let mut rows = Vec::new();
    for [language, ours, theirs] in context.arguments.service.as_chunks::<3>().0 {
        eprintln!("    {language}");
        let mut sides = vec![
            Side::open(ours, &dataset.server.address, dataset.server.pid())?,
            Side::open(theirs, &dataset.postgres.url, dataset.postgres.pid)?,
        ];
        if let Some((server, address)) = &bare {
            sides.push(Side::open(&format!("{ours} --bare"), address, server.pid())?);
        }
        let catch_ups = rounds.div_ceil(scale);
        let measured =
            measure_language(context, &mut dataset, language, &mut sides, rounds, catch_ups)?;
        // A later failure then loses no figures.
        eprintln!("{}", tables::details(&measured, KIMBERLITE));
        rows.extend(measured);
    }
    dataset.check_appends(context)?;
    let details = format!("## {title}\n\n{}", tables::details(&rows, KIMBERLITE));
    if is_headline {
        let version = dataset.postgres.sql("SHOW server_version")?;
        report.text(&tables::summary(&rows));
        report.text(&format!("Compared with PostgreSQL {version}.\n\n{details}"));
        report.text(&format!("## {title}, bare server\n\n{}", tables::details(&rows, BARE)));
    } else {
        report.text(&details);
    }
    Ok(())
}

/// Returns the process and its address.
fn start_bare_server(folder: &Path, aggregates: usize) -> Result<(Coprocess, String), Failure> {
    let program = std::env::current_exe()?;
    let mut server = Coprocess::start(&format!("{} bare-server", program.display()))?;
    let [port] = server.figures(&format!("{aggregates} {}/bare", folder.display()))?;
    Ok((server, format!("127.0.0.1:{port}")))
}

fn measure_language(
    context: &BenchContext,
    dataset: &mut Dataset,
    language: &str,
    sides: &mut [Side],
    rounds: usize,
    catch_ups: usize,
) -> Result<Vec<Row>, Failure> {
    let mut rows = Vec::new();
    for (callers, commands) in
        [(1, context.amount(300, 10)), (MAX_CALLERS, context.amount(640, 40))]
    {
        for workload @ Workload { kind, .. } in &WORKLOADS {
            // A first turn of commands prepares statements and warms up JIT compilers.
            let (warm_ups, rounds) = match kind {
                Some(_) => (1, rounds),
                None if callers == 1 => (0, catch_ups),
                None => continue,
            };
            let mut row = Row::new(language, workload, callers);
            for round in 0..warm_ups + rounds {
                let turn = match kind {
                    Some(kind) => dataset.turns.commands(*kind, callers, commands),
                    None => dataset.catch_up(),
                };
                for (index, (side, name)) in sides.iter_mut().zip(SIDES).enumerate() {
                    let spent = side.measure(&turn);
                    let spent = spent
                        .map_err(|e| format!("{language}, {name}, {}: {e}", workload.title))?;
                    if round >= warm_ups {
                        row.add(index, spent);
                    }
                }
            }
            rows.push(row);
        }
    }
    Ok(rows)
}
