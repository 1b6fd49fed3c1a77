//! Compares this build of the embedded database with another, to find small regressions.

use std::path::Path;

use crate::Failure;
use crate::context::{BenchContext, remove};
use crate::coprocess::Coprocess;
use crate::figures::median;
use crate::report::Report;
use crate::table::Table;

/// The name of each workload, and its command for the `throughput` program.
const WORKLOADS: [(&str, &str); 4] = [
    ("batch appends", "append 20"),
    ("batch appends with type and subject", "typed 20"),
    ("page reads", "pages"),
    ("single appends, p50", "latency append 200"),
];

/// Gives the same work to both builds in turn.
pub fn run(context: &BenchContext) -> Result<Report, Failure> {
    let baseline = context.arguments.baseline.as_ref().ok_or("--baseline is required")?;
    let (current, mut table) = (&context.arguments.built.join("throughput"), Table::default());
    for _ in context.rounds() {
        for (backend, is_durable) in [("memory", false), ("data directory", true)] {
            // On disk, the two databases can differ for a whole run even with the same build, so
            // each build takes both directories and both positions in the order.
            let forward = time_ratios(context, [baseline, current], is_durable)?;
            let reverse = time_ratios(context, [current, baseline], is_durable)?;
            for (index, (name, _)) in WORKLOADS.iter().enumerate() {
                let ratio = (forward[index] / reverse[index]).sqrt();
                table.add(format!("{backend}: {name}, time versus baseline"), ratio, "×");
            }
        }
    }
    let mut report = Report::default();
    report.table(&table);
    Ok(report)
}

/// The second program's time divided by the first one's, for each workload.
fn time_ratios(
    context: &BenchContext,
    paths: [&Path; 2],
    is_durable: bool,
) -> Result<Vec<f64>, Failure> {
    let directory = context.path("compare");
    let start = |side: usize| {
        let mut program = Coprocess::start(&paths[side].to_string_lossy())?;
        let address = match is_durable {
            true => format!("embedded:{}/{side}", directory.display()),
            false => "memory:".to_owned(),
        };
        program.request(&format!("open {address} - events")).map(|_| program)
    };
    let (mut programs, mut ratios) = ([start(0)?, start(1)?], Vec::new());
    for (_, command) in WORKLOADS {
        ratios.push(time_ratio(context.amount(11, 1), |side| {
            let figure = programs[side].request(command)?[0];
            Ok(if command.starts_with("latency") { figure } else { figure.recip() })
        })?);
    }
    drop(programs);
    remove(&directory).map(|()| ratios)
}

/// The median ratio of groups of four turns. A program's speed can depend on whether it also had
/// the previous turn, so every group has both cases for both programs.
fn time_ratio(
    groups: usize,
    mut time: impl FnMut(usize) -> Result<f64, Failure>,
) -> Result<f64, Failure> {
    let mut ratios = Vec::new();
    for _ in 0..groups {
        let mut times = [0.0; 2];
        for side in [0, 1, 1, 0] {
            times[side] += time(side)?;
        }
        ratios.push(times[1] / times[0]);
    }
    Ok(median(ratios))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The advantage of two consecutive turns neither creates nor hides a difference.
    #[test]
    fn the_order_of_turns_cancels_out() {
        for expected in [1.0, 1.25] {
            let mut previous = 1;
            let ratio = time_ratio(11, |side| {
                let is_warm = std::mem::replace(&mut previous, side) == side;
                Ok([1.0, expected][side] * if is_warm { 3.0 } else { 4.0 })
            });
            assert_eq!(ratio.unwrap(), expected);
        }
    }
}
