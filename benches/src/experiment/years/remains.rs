//! What each kind of work leaves on disk after its events have expired.
//!
//! Each row is the difference between two short simulations, of which one adds that work.

use std::fmt::Write;
use std::path::Path;

use super::database::Database;
use super::probes::DiskUse;
use super::workload::{BATCH_EVENTS, DailyWork, Retention, Workload};
use crate::Failure;

const RETENTION: Retention = Retention { phi_days: 1, cart_days: 1 };
/// Sixteen segments get a merged footer.
const WORK_DAYS: u64 = 16;
/// By then, all of the work has expired.
const DAYS: u64 = WORK_DAYS + 4;
/// One event expires every day, so that every segment is compacted.
const IDLE: DailyWork = DailyWork { carts: 0, single_events: 1, batches: 0, reads: 0 };

fn simulate(folder: &Path, days: u64, work: DailyWork, erasures: u64) -> Result<DiskUse, Failure> {
    let mut workload = Workload::new(Database::create(folder.into(), 1)?, RETENTION, BATCH_EVENTS)?;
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
    let mut text = "| what remains of | segments, bytes | footers, bytes | checkpoint, bytes |\n\
                    | --- | --- | --- | --- |\n"
        .to_owned();
    let mut add_row = |name: &str, with: DiskUse, without: DiskUse, count: u64| {
        let each =
            |part: fn(DiskUse) -> f64| ((part(with) - part(without)) / count as f64).max(0.0);
        let (segments, footers) = (each(|used| used.segments), each(|used| used.footers));
        let checkpoint = each(|used| used.checkpoint);
        writeln!(text, "| {name} | {segments:.0} | {footers:.0} | {checkpoint:.0} |")
    };
    let run = |work, erasures| simulate(folder, DAYS, work, erasures);
    let (idle, count) = (run(IDLE, 0)?, WORK_DAYS * daily);
    let singles = DailyWork { single_events: 1 + daily, ..IDLE };
    add_row("an expired event, appended alone", run(singles, 0)?, idle, count)?;
    let batches = DailyWork { batches: daily.div_ceil(10), ..IDLE };
    let (batched, events) = (run(batches, 0)?, WORK_DAYS * batches.batches * BATCH_EVENTS);
    add_row("an expired event, appended in a batch", batched, idle, events)?;
    add_row("a deleted cart", run(DailyWork { carts: daily, ..IDLE }, 0)?, idle, count)?;
    add_row("an audited read", run(DailyWork { reads: daily, ..IDLE }, 0)?, idle, count)?;
    add_row("an erasure", run(batches, batches.batches)?, batched, WORK_DAYS * batches.batches)?;
    let longer = simulate(folder, DAYS + WORK_DAYS, IDLE, 0)?;
    add_row("a day with an expiry and a signed checkpoint", longer, idle, WORK_DAYS)?;
    Ok(text)
}
