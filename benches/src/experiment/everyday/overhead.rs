//! What the aggregate helper adds to a hand-written command.

use kimberlite_client::block_on;

use super::dataset::{load_streams, start_server};
use super::service::{Kind, MAX_CALLERS};
use super::side::Side;
use super::tables::format_ratio;
use super::turns::Turns;
use super::workload::WORKLOADS;
use crate::Failure;
use crate::context::{BenchContext, remove};
use crate::cpu::wait_until_idle;
use crate::figures::Figures;
use crate::report::Report;

/// Many short turns keep a change in the machine's speed from favoring one side.
const TURNS_PER_ROUND: usize = 3;

pub fn measure(context: &BenchContext, report: &mut Report) -> Result<(), Failure> {
    let (aggregates, folder) = (context.amount(10_000, 100), context.path("everyday"));
    remove(&folder)?;
    std::fs::create_dir_all(&folder)?;
    let server = start_server(context, &folder, false)?;
    block_on(load_streams(&context.client(&server)?.to_async(), aggregates))?;
    wait_until_idle(server.pid())?;
    // Each side has its own aggregates, so that only the helper reads the metadata that it writes.
    let mut turns = [0..aggregates / 2, aggregates / 2..aggregates].map(Turns::new);
    let mut text = String::from(
        "## The aggregate helper, relative to hand-written commands\n\n\
         | language | workload | callers | time | client CPU | server CPU |\n\
         | --- | --- | --- | --- | --- | --- |\n",
    );
    for [language, program, _] in context.arguments.service.as_chunks::<3>().0 {
        let open = |program: &str| Side::open(program, &server.address, server.pid());
        let mut sides = [open(program)?, open(&format!("{program} --helper"))?];
        // A JIT compiler needs thousands of commands, which would distort the first rows.
        compare(context, &mut sides, &mut turns, Kind::Subject, MAX_CALLERS)?;
        for callers in [1, MAX_CALLERS] {
            for workload in &WORKLOADS {
                let Some(kind) = workload.kind else { continue };
                let cells = compare(context, &mut sides, &mut turns, kind, callers)?.join(" | ");
                text += &format!("| {language} | {} | {callers} | {cells} |\n", workload.title);
            }
        }
    }
    report.text(&text);
    Ok(())
}

/// The median ratios of adjacent turns, after a round of warm-up.
fn compare(
    context: &BenchContext,
    sides: &mut [Side; 2],
    turns: &mut [Turns; 2],
    kind: Kind,
    callers: usize,
) -> Result<[String; 3], Failure> {
    let commands = if callers == 1 { context.amount(100, 10) } else { context.amount(224, 40) };
    let mut ratios: [Figures; 3] = Default::default();
    for turn in 0..TURNS_PER_ROUND * (1 + context.arguments.rounds) {
        let mut spent = [[0.0; 3]; 2];
        for side in [turn % 2, 1 - turn % 2] {
            spent[side] = sides[side].measure(&turns[side].commands(kind, callers, commands))?;
        }
        if turn >= TURNS_PER_ROUND {
            for (column, figures) in ratios.iter_mut().enumerate() {
                figures.push(spent[1][column] / spent[0][column]);
            }
        }
    }
    Ok(ratios.map(|figures| format_ratio(figures.median())))
}
