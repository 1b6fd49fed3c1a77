//! Seven years of expiry, erasure and key rotation on a simulated clock. The live data is constant
//! from the end of the first year, so whatever grows after that follows the history.

mod database;
mod probes;
mod remains;
mod workload;

use std::path::PathBuf;

use self::database::Database;
use self::probes::{Contents, DiskUse, ServerCopy, Stopwatch, Timing};
use self::workload::{DailyWork, Retention, Workload};
use crate::Failure;
use crate::context::BenchContext;
use crate::figures::count;
use crate::plot::Axis;
use crate::report::Report;
use crate::sweep::Sweep;

const YEARS: u64 = 7;
const DAYS: u64 = 2557;
/// Erasures and starts are measured this many times a year.
const REPEATS: u64 = 3;
const PATIENTS_PER_DAY: u64 = 5;

/// The file, title and unit of each plot, and its lines.
const PLOTS: [(&str, &str, &str, &[&str]); 2] = [
    ("disk", "Disk use", "MB", &["segments", "footers", "checkpoint"]),
    ("start", "Startup time", "ms", &["start", "start CPU"]),
];

struct Simulation {
    workload: Workload,
    days: u64,
    work: DailyWork,
    retention: Retention,
    sizes: Sweep,
    operations: Sweep,
    maintenance: Sweep,
}

fn add_timing(sweep: &mut Sweep, name: &str, year: u64, timing: Timing) {
    sweep.add(name, "ms", year as f64, timing.wall_ms);
    sweep.add(format!("{name} CPU"), "ms", year as f64, timing.cpu_ms);
}

/// Simulates once.
pub fn run(context: &BenchContext) -> Result<Report, Failure> {
    let days = context.arguments.days.unwrap_or(context.amount(DAYS, 70));
    let mut simulation = Simulation::new(context.path("years"), days, context.arguments.scale)?;
    for year in 1..=YEARS {
        eprintln!("  year {year} of {YEARS}, load {}", crate::stats::load());
        simulation.run_year(year)?;
        simulation.measure_servers(context, year)?;
    }
    let (mut report, stopwatch) = (Report::default(), Stopwatch::start());
    let verified = simulation.workload.database.verify()?.events;
    let seconds = stopwatch.read().wall_ms / 1e3;
    let Simulation { workload, retention, sizes, operations, maintenance, .. } = simulation;
    let Workload { database, carts, events, erasures, .. } = workload;
    database.remove()?;
    report.text(&format!(
        "{days} days with {events} events, {carts} carts and {erasures} erasures. PHI expires after \
         {} days, and carts after {}. At the end, the ledger and {verified} retained events and \
         audit records verified in {seconds:.1} s.",
        retention.phi_days, retention.cart_days
    ));
    let sweeps = [sizes, operations, maintenance];
    sweeps.iter().for_each(|sweep| report.text(&sweep.markdown()));
    let remains = remains::measure(&context.path("years"), context.amount(200, 20));
    let remains = remains.map(|table| report.text(&table));
    report.part("the cost of each unit", remains);
    for (name, title, unit, lines) in PLOTS {
        let axis = || Axis { label: unit.into(), log: false, format_value: count, ticks: vec![] };
        let mut plots = sweeps.iter().map(|sweep| sweep.plot(title, lines, axis()));
        let mut plot = plots.find(|plot| !plot.series.is_empty()).ok_or("a plot has no figures")?;
        plot.x.log = false;
        report.plot(&format!("years-{name}"), &plot);
    }
    Ok(report)
}

impl Simulation {
    fn new(folder: PathBuf, days: u64, scale: u64) -> Result<Simulation, Failure> {
        let year = days / YEARS;
        let retention = Retention { phi_days: year * 4 / 5, cart_days: (year / 12).max(1) };
        // Over seven years, there are more carts than the default limit of streams.
        let [carts, single_events, batches, reads] = [80, 20, 2, 10].map(|daily| daily * scale);
        let work = DailyWork { carts, single_events, batches, reads };
        let workload =
            Workload::new(Database::create(folder, scale)?, retention, PATIENTS_PER_DAY * scale)?;
        let [sizes, operations, maintenance] = [(); 3].map(|()| Sweep::new("year", count));
        Ok(Simulation { workload, days, work, retention, sizes, operations, maintenance })
    }

    /// Simulates the days of a year, and then measures erasures, a key rotation and the files.
    fn run_year(&mut self, year: u64) -> Result<(), Failure> {
        let (workload, days_ago) = (&mut self.workload, self.retention.phi_days / 2);
        while workload.day < self.days * year / YEARS {
            workload.run_day(self.work)?;
            if workload.day.is_multiple_of(7) && workload.day > days_ago {
                workload.erase(days_ago, 0)?;
            }
            let stopwatch = Stopwatch::start();
            workload.database.maintain()?;
            add_timing(&mut self.maintenance, "daily maintenance", year, stopwatch.read());
        }
        for number in 1..=REPEATS {
            let stopwatch = Stopwatch::start();
            workload.erase(days_ago, number)?;
            add_timing(&mut self.operations, "erase", year, stopwatch.read());
            workload.database.compact()?;
            add_timing(&mut self.operations, "compacted", year, stopwatch.read());
        }
        let stopwatch = Stopwatch::start();
        workload.database.rotate_key()?;
        add_timing(&mut self.maintenance, "key rotation", year, stopwatch.read());
        self.measure_sizes(year)
    }

    fn measure_sizes(&mut self, year: u64) -> Result<(), Failure> {
        let (contents, used) = self.workload.database.while_closed(|database| {
            Ok((Contents::of(database)?, DiskUse::of(&database.directory())?))
        })?;
        self.check_live_data(&contents)?;
        let columns = [
            ("live", "events", contents.events as f64),
            ("audit trail", "records", contents.audit_records as f64),
            ("ledger", "records", contents.ledger_records as f64),
            ("segments", "MB", used.segments / 1e6),
            ("footers", "MB", used.footers / 1e6),
            ("checkpoint", "MB", used.checkpoint / 1e6),
            ("directory", "files", used.files),
        ];
        for (name, unit, figure) in columns {
            self.sizes.add(name, unit, year as f64, figure);
        }
        Ok(())
    }

    /// The figures would be meaningless if expiry or deletion fell behind.
    fn check_live_data(&self, Contents { streams, events, .. }: &Contents) -> Result<(), Failure> {
        let carts = self.work.carts * self.retention.cart_days;
        let phi_events = self.work.phi_events() * self.retention.phi_days;
        if *streams > carts + workload::WARDS
            || *events > phi_events + carts * workload::CART_EVENTS
        {
            return Err(
                format!("{events} events in {streams} streams outlast their policies").into()
            );
        }
        Ok(())
    }

    fn measure_servers(&mut self, context: &BenchContext, year: u64) -> Result<(), Failure> {
        let copy =
            self.workload.database.while_closed(|closed| ServerCopy::new(context, closed))?;
        for _ in 0..REPEATS {
            let (timing, resident_mb) = copy.start()?;
            add_timing(&mut self.operations, "start", year, timing);
            self.sizes.add("memory", "MB", year as f64, resident_mb);
        }
        let (timing, bytes) = copy.join()?;
        add_timing(&mut self.operations, "join", year, timing);
        self.operations.add("transferred", "MB", year as f64, bytes as f64 / 1e6);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A few days of the simulation expire events, delete carts, and leave a history that verifies.
    #[test] // slow
    fn short_years_expire_and_verify() {
        let folder = tempfile::tempdir().unwrap();
        let mut simulation = Simulation::new(folder.path().join("years"), 2 * YEARS, 1).unwrap();
        (1..=3).for_each(|year| simulation.run_year(year).unwrap());
        let history = simulation.workload.database.verify().unwrap();
        assert!(!history.expired.is_empty() && !history.erased.is_empty());
    }
}
