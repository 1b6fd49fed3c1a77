//! Wrong clocks, their correction, suspensions, and programs that run only briefly.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::SeqCst};

use kimberlite_engine::{AdminAct, Clock, Engine, EngineOptions, RemovalSettings};
use kimberlite_log::FaultyDisk;
use kimberlite_wire::*;

use super::site::*;
use crate::state::{on, segments_only};
use crate::support::*;

const DAY: i64 = 24;
const YEAR: i64 = 365 * DAY;

fn at(hours: i64) -> u64 {
    START_NS.wrapping_add_signed(hours * 3_600_000_000_000)
}

/// The true time and the wall clock's error, in hours.
#[derive(Debug, Default)]
struct FaultyClock {
    now: AtomicI64,
    error: AtomicI64,
    /// If positive, the error disappears at this reading.
    corrected_at: AtomicI64,
}

impl Clock for FaultyClock {
    fn wall_ns(&self) -> u64 {
        if self.corrected_at.fetch_sub(1, SeqCst) == 1 {
            self.error.store(0, SeqCst);
        }
        at(self.now.load(SeqCst) + self.error.load(SeqCst))
    }

    fn monotonic_ns(&self) -> u64 {
        at(self.now.load(SeqCst))
    }
}

struct Machine {
    disk: FaultyDisk,
    clock: Arc<FaultyClock>,
    officer: Client,
}

impl Deref for Machine {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.officer
    }
}

impl Machine {
    /// A database with this policy, and an event of the subject `a` in the stream `s`.
    fn new(policy: SetPolicyRequest) -> Machine {
        let machine = Machine::open(FaultyDisk::new(1), Arc::default());
        machine.visit(machine.stream("s"), "a");
        machine.policy(policy);
        machine
    }

    fn open(disk: FaultyDisk, clock: Arc<FaultyClock>) -> Machine {
        let engine = Engine::open(EngineOptions { clock: clock.clone(), ..on(&disk) }).unwrap();
        engine.ensure_tenant(1).unwrap();
        Machine { disk, clock, officer: officer(engine) }
    }

    fn pass(&self, hours: i64, error: i64) {
        self.clock.now.fetch_add(hours, SeqCst);
        self.clock.error.store(error, SeqCst);
    }

    fn restart(&mut self, hours: i64, error: i64) {
        self.engine.close();
        self.pass(hours, error);
        *self = Machine::open(self.disk.restart(), self.clock.clone());
    }

    fn stamp(&self) -> Result<u64, Error> {
        self.append(self.id_of("s").unwrap(), &[b"x"]).map(|done| done.timestamp_ns)
    }

    fn status(&self) -> ClockStatusResponse {
        call!(self, ClockStatus, ClockStatusRequest {}).unwrap()
    }

    /// Confirms the clock with the true date.
    fn confirm(&self) -> Result<ConfirmClockResponse, Error> {
        let now = chrono::DateTime::from_timestamp_nanos(self.clock.monotonic_ns() as i64);
        call!(self, ConfirmClock, ConfirmClockRequest { date: now.date_naive().to_string() })
    }

    fn daily_pass(&self) {
        block_on(self.engine.run_expiry()).unwrap();
    }

    /// Tries every way to remove the subject's event.
    fn assert_kept(&self, subject: &str) {
        self.daily_pass();
        if let Err(error) = self.expire() {
            assert_eq!(error.code, ErrorCode::Retained, "{error}");
        }
        assert_eq!(code(self.delete_tenant(1)), ErrorCode::Retained);
        assert_eq!(self.erase(of_subject(subject)).unwrap().kept, 1);
        self.engine.finish_maintenance().unwrap();
        assert!(self.texts("s").contains(subject));
    }
}

fn locked(hours: i64) -> SetPolicyRequest {
    let keep_for_ms = hours as u64 * HOUR_MS;
    SetPolicyRequest { keep_for_ms, locked: true, ..expiring("", hours as u64) }
}

/// Whatever the error, the engine's own entries and dry runs leave the log's time alone.
#[test]
fn starting_does_not_move_the_time() {
    for error in [1, 5 * DAY, 10 * YEAR] {
        let mut db = Machine::new(locked(2 * DAY));
        db.restart(0, error);
        db.engine.ensure_tenant(2).unwrap();
        block_on(db.engine.record_act(1, None, "", &AdminAct::Reloaded)).unwrap();
        block_on(db.engine.probe()).unwrap();
        drop(call!(db, Expire, ExpireRequest { dry_run: true, deleted_tenant: 0 }));
        db.daily_pass();
        db.engine.finish_maintenance().unwrap();
        db.restart(0, 0);
        assert_eq!((db.stamp(), db.texts("s")), (Ok(at(0)), "<a>x".into()));
        let sql = "SELECT data ->> '$.clock_ns' FROM _audit WHERE event = 'config_reloaded'";
        assert_eq!(db.count(sql) as u64, at(error));
    }
}

/// A locked event survives a wrong clock that has reached the log, its correction, and its return.
#[test]
fn a_clock_that_is_ahead_removes_nothing() {
    for error in [40 * DAY, 10 * YEAR] {
        let mut db = Machine::new(locked(30 * DAY));
        for wait in [0, 0, 8 * DAY, 0] {
            db.restart(1, error);
            db.assert_kept("a");
            assert_eq!(code(db.confirm()), ErrorCode::InvalidArgument);
            let expected = if error > YEAR { Err(db.status().suspension) } else { Ok(1) };
            assert_eq!(db.expire().map(|done| done.kept).map_err(|e| e.detail), expected);
            db.restart(wait, 0);
            assert!(db.status().warning.contains("the log is ahead"));
            assert!(!db.confirm().unwrap().resumed);
            assert_eq!(db.status().suspension, "");
            db.assert_kept("a");
        }
        db.restart(22 * DAY, 0);
        assert!(db.confirm().unwrap().resumed);
        assert_eq!(db.expire().unwrap().expired, 1);
    }
}

/// Whenever the clock is corrected during a call, no removal commits after that.
#[test]
fn the_committer_checks_the_clock_again() {
    for reading in 1.. {
        let mut db = Machine::new(locked(2 * DAY));
        db.restart(0, 5 * DAY);
        db.clock.corrected_at.store(reading, SeqCst);
        let expired = db.expire().unwrap().expired;
        let is_still_wrong = db.clock.error.load(SeqCst) > 0;
        assert_eq!(expired > 0, is_still_wrong, "corrected at reading {reading}");
        if is_still_wrong {
            break;
        }
    }
}

/// An event that gets too early a timestamp is still kept for its whole period.
#[test]
fn a_clock_that_is_behind_shortens_no_period() {
    for copy in [segments_only, |disk: &_| FaultyDisk::restart(disk)] {
        let mut db = Machine::new(locked(3 * DAY));
        db.restart(2 * DAY, -YEAR);
        db.visit(db.id_of("s").unwrap(), "b");
        db.pass(0, 0);
        assert_eq!(db.stamp(), Ok(at(2 * DAY)));
        db.engine.close();
        let db = Machine::open(copy(&db.disk), db.clock.clone());
        db.pass(3 * DAY - 1, 0);
        db.assert_kept("b");
        assert_eq!(db.texts("s"), "<b>x");
        db.pass(1, 0);
        assert_eq!(db.expire().unwrap().expired, 2);
    }
}

/// The random step of each restart neither hides a stall nor ends it, even after the engine's own
/// entries have begun the epoch.
#[test]
fn a_stall_continues_across_restarts() {
    let mut db = Machine::new(locked(3 * DAY));
    for subject in ["b", "c"] {
        db.restart(DAY, -YEAR);
        block_on(db.engine.record_act(1, None, "", &AdminAct::Reloaded)).unwrap();
        db.visit(db.id_of("s").unwrap(), subject);
    }
    db.pass(0, 0);
    db.stamp().unwrap();
    db.pass(3 * DAY - 1, 0);
    db.assert_kept("b");
    assert_eq!(db.texts("s"), "<b><c>x");
}

/// Writes fail only while the clock is ahead, and get the right time as soon as it is corrected.
#[test]
fn a_correction_needs_no_confirmation() {
    let db = Machine::new(locked(YEAR));
    for (error, hour) in [-2, 2, -YEAR, YEAR].into_iter().zip(1..) {
        db.pass(1, error);
        assert_eq!(
            (db.stamp().is_err(), db.engine.clock_stats().has_jumped),
            (error > 0, error > 0)
        );
        db.pass(0, 0);
        assert_eq!((db.stamp(), db.engine.clock_stats().warning), (Ok(at(hour)), None));
    }
}

/// A server that was down for months just works. After a year, it needs a confirmation.
#[test]
fn an_implausible_start_needs_confirmation() {
    let mut db = Machine::new(expiring("", 1));
    db.restart(330 * DAY, 0);
    db.engine.require_plausible_clock();
    assert_eq!((db.expire().unwrap().expired, db.stamp()), (1, Ok(at(330 * DAY))));
    db.restart(YEAR, 0);
    db.engine.require_plausible_clock();
    assert_eq!([code(db.stamp()), code(db.expire())], [ErrorCode::Internal; 2]);
    let officer = db.officer.caller.clone();
    db.officer.caller = db.engine.caller("tenant-admin", 1, Role::Admin, false);
    assert_eq!(code(db.confirm()), ErrorCode::PermissionDenied);
    db.officer.caller = root(&db.engine).caller;
    assert_eq!(db.confirm(), Ok(ConfirmClockResponse { accepted_jump: true, resumed: false }));
    assert_eq!(code(db.confirm()), ErrorCode::PermissionDenied);
    db.officer.caller = officer;
    assert!(db.confirm().unwrap().resumed && db.stamp().is_ok());
    assert_eq!(db.count("SELECT count(*) FROM _audit WHERE event = 'clock_confirmed'"), 1);
}

/// With removal disabled, a suspension raises no alert, is named where it blocks, and can be ended.
#[test]
fn a_suspension_ends_without_removal() {
    let mut db = Machine::new(locked(DAY));
    db.restart(60 * DAY, 0);
    db.engine.record_restore([9; 16]).unwrap();
    assert_eq!(db.engine.removal_stats().suspended_tenants, 1);
    db.engine.configure_removal(RemovalSettings::default()).unwrap();
    assert_eq!(db.engine.removal_stats().suspended_tenants, 0);
    let detail = db.delete_tenant(1).unwrap_err().detail;
    assert!(
        ["60 days", "restored", "clock confirm"].iter().all(|p| detail.contains(p)),
        "{detail}"
    );
    assert!(db.confirm().unwrap().resumed && db.texts("s") == "<a>");
    db.delete_tenant(1).unwrap();
}

/// After a restart, a database without clients expires once its clock has been steady for an hour.
#[test]
fn an_idle_database_expires() {
    let mut db = Machine::new(locked(2 * DAY));
    db.restart(3 * DAY, 0);
    for (hours, is_removed) in [(0, false), (1, true)] {
        db.pass(hours, 0);
        db.daily_pass();
        assert_eq!(db.engine.last_removal() > 0, is_removed);
    }
}

/// A late weekly job expires and compacts even if it only reads. A second run writes nothing.
#[test]
fn a_weekly_job_expires_when_it_closes() {
    let mut db = Machine::new(locked(20 * DAY));
    for week in 1..=3 {
        for hours in [7 * DAY + 2, 0] {
            db.restart(hours, 0);
            let (_, position) = (db.texts("s"), db.engine.position());
            db.engine.finish_maintenance().unwrap();
            assert_eq!(db.engine.position() == position, hours == 0);
        }
        let is_compacted = db.engine.compacted_through() >= db.engine.last_removal();
        assert_eq!((db.texts("s").is_empty(), is_compacted), (week == 3, true));
    }
}

/// If a job exits without closing, the next one expires what was due.
#[test]
fn a_job_that_never_closes_expires_when_it_opens() {
    for (closes, left) in [(true, "<a>x"), (false, "x")] {
        let mut db = Machine::new(locked(2 * DAY));
        db.restart(3 * DAY, 0);
        db.stamp().unwrap();
        if closes {
            db.engine.close();
        }
        let next = Machine::open(segments_only(&db.disk), db.clock.clone());
        next.engine.resume_maintenance().unwrap();
        assert_eq!(next.texts("s"), left);
    }
}

/// A gap precedes the first policy, and only the index of an old segment still shows it.
#[test]
fn a_gap_is_found_in_the_log() {
    for (error, filler) in [(8 * DAY, 0), (8 * DAY, 20), (10 * YEAR, 20)] {
        let mut db = Machine::open(FaultyDisk::new(1), Arc::default());
        db.visit(db.stream("s"), "a");
        db.restart(0, error);
        let other = db.stream("other");
        (0..filler).for_each(|_| _ = db.append(other, &[&[b'x'; 30_000]]).unwrap());
        db.restart(0, error);
        db.policy(SetPolicyRequest { prefix: "s".into(), ..locked(2 * DAY) });
        db.assert_kept("a");
        db.restart(2 * DAY - 1, error);
        db.assert_kept("a");
        // The period has now elapsed even without the gap.
        db.restart(1, error);
        assert_eq!((db.status().suspension, db.expire().unwrap().expired), (String::new(), 1));
    }
}

/// Locked or not, `keep_for` excludes gaps until they are confirmed, and `expire` confirms none.
#[test]
fn only_a_confirmed_gap_counts() {
    for is_locked in [false, true] {
        let mut db = Machine::new(SetPolicyRequest { locked: is_locked, ..locked(10 * DAY) });
        db.restart(6 * DAY, 0);
        db.visit(db.id_of("s").unwrap(), "b");
        db.engine.record_restore([9; 16]).unwrap();
        for (days, counts) in [(30, (0, 2)), (30, (0, 2)), (4, (1, 1))] {
            db.restart(days * DAY, 0);
            assert_eq!(db.expire().map(|done| (done.expired, done.kept)), Ok(counts));
            assert!(db.status().suspension.starts_with("expiry is delayed"));
            db.assert_kept("b");
        }
        assert!(db.confirm().unwrap().resumed);
        db.restart(0, 0);
        db.delete_tenant(1).unwrap();
    }
}

/// Automatic expiry crosses a monthly gap. A longer one is reported, unless nothing can be due.
#[test]
fn a_monthly_job_expires() {
    for (days, period, left) in [(14, 10, ""), (35, 10, ""), (36, 10, "<a>"), (36, 99, "<a>")] {
        let mut db = Machine::new(expiring("", period * 24));
        db.restart(days * DAY, 0);
        db.texts("s");
        db.engine.finish_maintenance().unwrap();
        assert_eq!(db.texts("s"), left);
        assert_eq!(db.status().suspension.is_empty(), (days, period) != (36, 10));
    }
}

/// A refusal is recorded during a jump and after downtime, and never moves the log.
#[test]
fn a_refusal_keeps_the_time() {
    for restarts in [false, true] {
        let mut db = Machine::new(locked(YEAR));
        if restarts {
            db.restart(0, 2)
        } else {
            db.pass(0, 2)
        }
        let reader = client(&db.engine, "eve", 1, Role::Reader);
        let denied = call!(reader, ClockStatus, ClockStatusRequest {}).unwrap_err();
        assert!(denied.detail.contains("Admin or Auditor"), "{denied}");
        db.pass(0, 0);
        let sql = "SELECT data ->> '$.clock_ns' FROM _audit WHERE principal = 'eve'";
        assert_eq!((db.count(sql) as u64, db.stamp()), (at(2), Ok(at(0))));
    }
}

/// After a long gap, the start and a read are recorded at the log's time. Reports use the clock's.
#[test]
fn a_read_does_not_adopt_a_long_gap() {
    let mut db = Machine::new(locked(YEAR));
    db.visit(db.create_stream("phi", DataClass::Phi).unwrap().stream_id, "p");
    db.restart(300 * DAY, 0);
    db.engine.require_plausible_clock();
    assert_eq!((db.texts("phi"), db.status().log_ns), ("<p>".into(), at(0)));
    assert_eq!(db.count("SELECT count(*) FROM _audit WHERE event = 'clock_gap_accepted'"), 1);
    let since = format!("subject = 'p' AND timestamp_ns >= {}", at(299 * DAY));
    for name in ["later", "latest"] {
        let first_ns = db.count(&format!("SELECT min(timestamp_ns) FROM _access WHERE {since}"));
        assert_eq!(first_ns as u64, at(300 * DAY));
        db.pass(1, 0);
        db.stream(name);
    }
}

/// While the log is ahead, a confirmation covers only the time that the clock showed.
#[test]
fn a_confirmation_ends_at_the_clock() {
    let mut db = Machine::new(locked(6 * YEAR));
    db.restart(0, 10 * YEAR);
    db.stamp().unwrap();
    db.restart(8 * DAY, 0);
    db.confirm().unwrap();
    db.restart(0, 7 * YEAR);
    db.assert_kept("a");
}
