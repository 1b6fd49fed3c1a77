//! Daily expiry among a million subjects, of which a tenth are dormant. The retained events are
//! constant after the first period, so whatever grows after that follows the expired ones.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use kimberlite_engine::{Clock, Engine, EngineOptions, SystemClock};
use kimberlite_wire::{
    DataClass, EventBatch, ExpireRequest, NewEvent, Request, SetPolicyRequest, Tagged, tag,
};

use crate::Failure;
use crate::context::{BenchContext, remove};
use crate::cpu::{CpuTimer, wait_until_idle};
use crate::figures::count;
use crate::report::Report;
use crate::session::{Session, TENANT, body};
use crate::simulated_clock::SimulatedClock;
use crate::sweep::Sweep;
use crate::table::Table;

/// The retention period. Each active subject gets a new summary once in this time.
const PERIOD_DAYS: u64 = 5;
/// One subject in so many is dormant.
const DORMANT_ONE_IN: u64 = 10;
const SUMMARY_TYPE: &str = "Summarized";
const BATCH_EVENTS: usize = 5_000;
/// A prime that divides no number of subjects, so that its multiples permute them.
const STRIDE: u64 = 7_919;
/// A checkpoint lists the blocks of the active segment. With the default size, these would hide the
/// state of the expiry.
const SEGMENT_BYTES: u64 = 8 << 20;
const DAY_MS: u64 = 24 * 3_600_000;
const DAY_NS: u64 = DAY_MS * 1_000_000;

/// A name, a unit and a value.
type Figure = (&'static str, &'static str, f64);

struct Bank {
    directory: PathBuf,
    clock: Arc<SimulatedClock>,
    start_ns: u64,
    session: Session,
    stream_id: u64,
    /// The number of subjects whose turn it is on one day, including the dormant ones.
    daily_subjects: u64,
    /// The total of all expiries so far.
    expired: u64,
}

/// Simulates once.
pub fn run(context: &BenchContext) -> Result<Report, Failure> {
    let subjects: u64 = context.amount(1_000_000, 20_000);
    let days: u64 = context.amount(12, 6);
    let mut bank = Bank::create(context.path("expiry"), subjects / PERIOD_DAYS)?;
    let daily_dormant = bank.daily_subjects / DORMANT_ONE_IN;
    let daily_active = bank.daily_subjects - daily_dormant;
    let mut table = Table::default();
    let mut sweep = Sweep::new("day", count);

    (0..PERIOD_DAYS).try_for_each(|day| bank.append(day))?;
    for (name, unit, figure) in bank.restart()? {
        table.add(format!("before any expiry: {name}"), figure, unit);
    }

    for number in 1..=days {
        eprintln!("  day {number} of {days}, load {}", crate::stats::load());
        let day = PERIOD_DAYS - 1 + number;
        bank.append(day)?;
        let kept = daily_dormant * number.min(PERIOD_DAYS);
        for (name, unit, figure) in bank.expire(day, daily_active, kept)? {
            sweep.add(name, unit, number as f64, figure);
        }
    }

    // Only the last day's events stay, and none of them has an expiring subject.
    bank.set_policy(Summaries::Expire)?;
    let last_day = PERIOD_DAYS - 1 + days;
    let expiring = subjects - daily_active;
    for (name, unit, figure) in bank.expire(last_day + PERIOD_DAYS - 1, expiring, 0)? {
        table.add(format!("none survives: {name}"), figure, unit);
    }

    bank.session.engine.close();
    remove(&bank.directory)?;
    let mut report = Report::default();
    report.text(&sweep.markdown());
    report.begin_details();
    report.table(&table);
    Ok(report)
}

/// What the policy says about summaries.
enum Summaries {
    Protect,
    Expire,
}

fn open(directory: &Path, clock: &Arc<SimulatedClock>) -> Result<Engine, Failure> {
    let engine = Engine::open(EngineOptions {
        clock: clock.clone(),
        segment_bytes: SEGMENT_BYTES,
        ..EngineOptions::folder(directory)
    })?;
    engine.ensure_tenant(TENANT)?;
    engine.enable_removal();
    Ok(engine)
}

impl Bank {
    fn create(directory: PathBuf, daily_subjects: u64) -> Result<Bank, Failure> {
        remove(&directory)?;
        let start_ns = SystemClock.wall_ns();
        let clock = Arc::new(SimulatedClock::new(start_ns));
        let session = Session::new(open(&directory, &clock)?);
        let names = std::iter::once("accounts".to_string());
        let stream_id = session.create_streams(names, DataClass::NonPhi)?[0];
        let bank =
            Bank { directory, clock, start_ns, session, stream_id, daily_subjects, expired: 0 };
        bank.set_policy(Summaries::Protect)?;
        Ok(bank)
    }

    fn set_policy(&self, summaries: Summaries) -> Result<(), Failure> {
        let request = Tagged::from(Request::SetPolicy(SetPolicyRequest {
            stream_id: self.stream_id,
            expire_after_ms: PERIOD_DAYS * DAY_MS,
            ..Default::default()
        }));
        let request = match summaries {
            Summaries::Protect => request.with(tag::SUMMARY_TYPES, vec![SUMMARY_TYPE.to_string()]),
            Summaries::Expire => request.with(tag::EXPIRE_SUMMARIES, true),
        };
        self.session.call(request).map(drop)
    }

    /// Appends a summary for each of a day's subjects. Dormant ones get only their first.
    fn append(&mut self, day: u64) -> Result<(), Failure> {
        self.clock.advance_to(self.start_ns + day * DAY_NS);
        self.session.connect()?;
        let first = day % PERIOD_DAYS * self.daily_subjects;
        // Survivors in the order of the expiring events would be too easy to find.
        let is_permuted = (day / PERIOD_DAYS) % 2 == 1;
        let stride = if is_permuted { STRIDE } else { 1 };
        let mut subjects = Vec::new();
        for turn in 0..self.daily_subjects {
            let subject = first + turn * stride % self.daily_subjects;
            if day < PERIOD_DAYS || !subject.is_multiple_of(DORMANT_ONE_IN) {
                subjects.push(subject);
            }
        }
        for chunk in subjects.chunks(BATCH_EVENTS) {
            let events = chunk.iter().map(|subject| {
                let summary = NewEvent::new(r#"{"balance":70}"#).event_type(SUMMARY_TYPE);
                summary.subject(format!("account/{subject}"))
            });
            self.session.append(&[(self.stream_id, EventBatch::from_events(events)?)])?;
        }
        Ok(())
    }

    /// Expires, compacts and restarts, half a day after a day's appends. The figures would be
    /// meaningless unless exactly so many events expire and stay.
    fn expire(&mut self, day: u64, expiring: u64, kept: u64) -> Result<Vec<Figure>, Failure> {
        self.clock.advance_to(self.start_ns + day * DAY_NS + DAY_NS / 2);
        // The appends leave work for the indexer, whose CPU time would count too.
        wait_until_idle(std::process::id())?;
        let timer = CpuTimer::start(std::process::id())?;
        let read_before = timer.io("rchar");
        let done = body!(self.session.call(Request::Expire(ExpireRequest::default()))?, Expire);
        let expiry_cpu = timer.elapsed();
        let read_bytes = timer.io("rchar") - read_before;
        if (done.expired, done.kept) != (expiring, kept) {
            return Err(format!(
                "{} events have expired and {} stay, instead of {expiring} and {kept}",
                done.expired, done.kept
            )
            .into());
        }
        self.expired += done.expired;
        self.session.engine.compact_now()?;
        let compaction_cpu = timer.elapsed() - expiry_cpu;
        let mut figures = vec![
            ("expired", "events", done.expired as f64),
            ("kept", "events", done.kept as f64),
            ("expired so far", "events", self.expired as f64),
            ("expiry CPU", "ms", milliseconds(expiry_cpu)),
            ("expiry read", "MB", read_bytes as f64 / 1e6),
            ("compaction CPU", "ms", milliseconds(compaction_cpu)),
        ];
        figures.extend(self.restart()?);
        Ok(figures)
    }

    /// The database writes a checkpoint when it closes, and loads it when it opens.
    fn restart(&mut self) -> Result<Vec<Figure>, Failure> {
        wait_until_idle(std::process::id())?;
        let stopping = Instant::now();
        self.session.engine.close();
        let stop = stopping.elapsed();
        let files = file_sizes(&self.directory)?;
        // The numbers in the names have a fixed width.
        let newest = files.iter().filter(|(name, _)| name.starts_with("state-")).max();
        let (_, checkpoint_bytes) = newest.ok_or("the database has written no checkpoint")?;
        let disk_bytes: u64 = files.iter().map(|(_, bytes)| bytes).sum();

        let timer = CpuTimer::start(std::process::id())?;
        let starting = Instant::now();
        let engine = open(&self.directory, &self.clock)?;
        let start = starting.elapsed();
        let start_cpu = timer.elapsed();
        self.session.engine = engine;
        Ok(vec![
            ("checkpoint", "kB", *checkpoint_bytes as f64 / 1e3),
            ("stop", "ms", milliseconds(stop)),
            ("start", "ms", milliseconds(start)),
            ("start CPU", "ms", milliseconds(start_cpu)),
            ("directory", "MB", disk_bytes as f64 / 1e6),
        ])
    }
}

fn milliseconds(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e3
}

/// The name and the length of each file.
fn file_sizes(directory: &Path) -> Result<Vec<(String, u64)>, Failure> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        files.push((entry.file_name().to_string_lossy().into_owned(), entry.metadata()?.len()));
    }
    Ok(files)
}
