//! What each kind of work takes on disk, and what it leaves after its events have expired.
//!
//! Each row is the difference between two short simulations, of which one adds that work.

use std::fmt::Write;
use std::path::Path;

use super::database::Database;
use super::probes::DiskUse;
use super::workload::{BATCH_EVENTS, DailyWork, Retention, Workload};
use crate::Failure;

const EXPIRING: Retention = Retention { phi_days: 1, cart_days: 1 };
const RETAINING: Retention = Retention { phi_days: 10 * DAYS, ..EXPIRING };
/// Sixteen segments get a merged footer.
const WORK_DAYS: u64 = 16;
/// By then, all of the work has expired.
const DAYS: u64 = WORK_DAYS + 4;
/// A cart expires every day, so that every segment is compacted.
const IDLE: DailyWork = DailyWork { carts: 1, single_events: 0, batches: 0, reads: 0 };

fn simulate(
    folder: &Path,
    days: u64,
    retention: Retention,
    work: DailyWork,
    erasures: u64,
) -> Result<DiskUse, Failure> {
    let mut workload = Workload::new(Database::create(folder.into(), 1)?, retention, BATCH_EVENTS)?;
    for day in 0..days {
        let is_working = day < WORK_DAYS;
        workload.run_day(if is_working { work } else { IDLE })?;
        (0..erasures).filter(|_| is_working).try_for_each(|number| workload.erase(0, number))?;
        workload.database.maintain()?;
    }
    let used = workload.database.while_closed(|database| DiskUse::of(&database.directory()))?;
    workload.database.remove().map(|()| used)
}

/// The table in Markdown. `daily` is how much of each kind is done on a day.
pub fn measure(folder: &Path, daily: u64) -> Result<String, Failure> {
    let mut text = "| unit | segments, bytes | footers, bytes | checkpoint, bytes |\n\
                    | --- | --- | --- | --- |\n"
        .to_owned();
    let mut add_row = |name: &str, with: DiskUse, without: DiskUse, count: u64| {
        let each =
            |part: fn(DiskUse) -> f64| ((part(with) - part(without)) / count as f64).max(0.0);
        let (segments, footers) = (each(|used| used.segments), each(|used| used.footers));
        let checkpoint = each(|used| used.checkpoint);
        writeln!(text, "| {name} | {segments:.0} | {footers:.0} | {checkpoint:.0} |")
    };
    let singles = DailyWork { single_events: daily, ..IDLE };
    let batches = DailyWork { batches: daily.div_ceil(10), ..IDLE };
    let run = |work, erasures| simulate(folder, DAYS, EXPIRING, work, erasures);
    let retain = |work| simulate(folder, DAYS, RETAINING, work, 0);
    let (idle, single, batched) = (run(IDLE, 0)?, run(singles, 0)?, run(batches, 0)?);
    let (count, events) = (WORK_DAYS * daily, WORK_DAYS * batches.phi_events());
    add_row("a retained event, appended alone", retain(singles)?, idle, count)?;
    add_row("a retained event, appended in a batch", retain(batches)?, idle, events)?;
    add_row("an expired event, appended alone", single, idle, count)?;
    add_row("an expired event, appended in a batch", batched, idle, events)?;
    add_row("a deleted cart", run(DailyWork { carts: 1 + daily, ..IDLE }, 0)?, idle, count)?;
    add_row("an audited read", run(DailyWork { reads: daily, ..singles }, 0)?, single, count)?;
    add_row("an erasure", run(batches, batches.batches)?, batched, WORK_DAYS * batches.batches)?;
    let longer = simulate(folder, DAYS + WORK_DAYS, EXPIRING, IDLE, 0)?;
    add_row("a day with one cart and a signed checkpoint", longer, idle, WORK_DAYS)?;
    Ok(text)
}
