//! Databases that a migration has built: crashes, retention, and their stored format.

use std::sync::Arc;

use kimberlite_engine::{Engine, EngineOptions, MigrationOptions, MigrationWriter, member};
use kimberlite_log::{DiskFault, FaultyDisk, UnsyncedWrites};
use kimberlite_proof::MIGRATION_WRITER;
use kimberlite_wire::*;

use super::site::*;
use super::stored::{fixture, open_directory, save};
use crate::state::on;
use crate::support::*;

const YEAR_HOURS: u64 = 365 * 24;
const YEAR_NS: u64 = YEAR_HOURS * HOUR_MS * 1_000_000;

fn options(disk: &FaultyDisk) -> EngineOptions {
    EngineOptions { clock: Arc::new(ManualClock(START_NS.into())), ..on(disk) }
}

fn open_migration(disk: &FaultyDisk) -> Result<MigrationWriter, Error> {
    MigrationWriter::open(MigrationOptions { engine: options(disk), ..Default::default() }, None)
}

/// Adds the missing events, in groups of three, and seals. Each has its index as data.
fn migrate(disk: &FaultyDisk, times_ns: &[u64], padding: usize) -> Result<(), Error> {
    let mut writer = open_migration(disk)?;
    for (index, time_ns) in times_ns.iter().enumerate().skip(writer.status().events as usize) {
        let event = event("a", &format!("{index}{}", " ".repeat(padding)));
        writer.add("s", DataClass::NonPhi, *time_ns, &event)?;
        if index % 3 == 2 {
            writer.write()?;
        }
    }
    writer.seal()?;
    writer.close()
}

/// After a failure at any disk operation, the database is either sealed or refused, and the
/// migration continues where its status says.
#[test] // slow
fn a_migration_survives_failures() {
    let times_ns = [1, 1, 2, 3, 3, 3, 4].map(|year| year * YEAR_NS);
    for fault in [DiskFault::Crash, DiskFault::Full] {
        for operation in 0.. {
            let disk = FaultyDisk::new(operation);
            disk.fail_at(operation, fault);
            // Groups of these events span segments, so a crash can leave a part of one.
            let result = migrate(&disk, &times_ns, 25_000);
            if disk.operations() <= operation {
                assert!(result.is_ok() && operation > 20);
                break;
            }
            let disk = disk.power_cycle(UnsyncedWrites::Random);
            let status = open_migration(&disk).unwrap().status();
            if status.events > 0 {
                let opened = Engine::open(options(&disk.duplicate()));
                assert_eq!(opened.is_ok(), status.is_sealed, "{fault:?} {operation}");
            }
            migrate(&disk, &times_ns, 25_000).unwrap();
            let site = Site::open(disk, START_NS, None);
            assert_eq!(site.texts("s").replace(' ', ""), "0123456", "{fault:?} {operation}");
        }
    }
}

/// Neither a long gap nor the step that marks a stalled clock delays expiry, whether the state
/// comes from a checkpoint or from the log.
#[test]
fn supplied_times_raise_no_doubt_about_the_clock() {
    let start_ns = START_NS - 10 * YEAR_NS;
    let times_ns = [start_ns, start_ns + 2, START_NS - YEAR_NS];
    for has_checkpoint in [true, false] {
        let disk = FaultyDisk::new(1);
        migrate(&disk, &times_ns, 0).unwrap();
        for name in crate::state::names(&disk, "state-").iter().filter(|_| !has_checkpoint) {
            kimberlite_log::Disk::remove(&disk, name).unwrap();
        }
        let site = Site::open(disk, START_NS, None);
        let keep_for_ms = 5 * YEAR_HOURS * HOUR_MS;
        let policy = SetPolicyRequest { keep_for_ms, ..expiring("s", 5 * YEAR_HOURS) };
        super::summaries::set_policy(&site, policy, &[], true).unwrap();
        site.expire().unwrap();
        assert_eq!(site.texts("s"), "2");
    }
}

/// A member that has applied only old entries sees no jump of its clock. It does if the whole log
/// turns out to end there.
#[test]
fn a_member_judges_its_clock_after_catching_up() {
    let disk = FaultyDisk::new(1);
    migrate(&disk, &[START_NS - YEAR_NS], 0).unwrap();
    let clock = Arc::new(ManualClock((START_NS + 2 * YEAR_NS).into()));
    let options = EngineOptions { clock, ..on(&disk) };
    member::found(&options).unwrap();
    let member = member::open(&options).unwrap();
    assert_eq!(member.engine.clock_stats().warning, None);
    assert!(member.committer.accepts_clock());
    member.engine.note_caught_up();
    assert!(member.engine.clock_stats().has_jumped && !member.committer.accepts_clock());
}

/// A time must be after 1970 and not in the future, and a stream needs a valid name.
#[test]
fn bad_rows_are_rejected() {
    let mut writer = open_migration(&FaultyDisk::new(1)).unwrap();
    for (stream, time_ns, word) in [("s", u64::MAX, "future"), ("s", 0, "1970"), ("_s", 1, "name")]
    {
        let error = writer.add(stream, DataClass::NonPhi, time_ns, &event("a", "x")).unwrap_err();
        assert!(error.code == ErrorCode::InvalidArgument && error.detail.contains(word), "{error}");
    }
}

/// A live database takes no supplied time, and no caller can pass for a migration.
#[test]
fn a_live_database_is_not_migrated() {
    let site = Site::new(1);
    let stream = site.stream("s");
    let impostor = client(&site.engine, MIGRATION_WRITER, 1, Role::Writer);
    assert_eq!(impostor.append(stream, &[b"x"]).unwrap_err().code, ErrorCode::PermissionDenied);
    site.engine.close();
    assert!(open_migration(&site.disk.duplicate()).unwrap_err().detail.contains("is live"));

    let disk = FaultyDisk::new(1);
    migrate(&disk, &[YEAR_NS], 0).unwrap();
    let mut sealed = open_migration(&disk).unwrap();
    let added = sealed.add("s", DataClass::NonPhi, START_NS, &event("a", "x"));
    assert_eq!(added.unwrap_err().code, ErrorCode::PermissionDenied);
}

/// The migration is read from a stored checkpoint and log. With KIMBERLITE_WRITE_FIXTURE set, a
/// missing fixture is created.
#[test]
fn the_format_of_a_migration_does_not_change() {
    let fixture = fixture("migration");
    if std::env::var_os("KIMBERLITE_WRITE_FIXTURE").is_some() && !fixture.exists() {
        let disk = FaultyDisk::new(1);
        migrate(&disk, &[45 * YEAR_NS, 50 * YEAR_NS], 0).unwrap();
        let site = Site::open(disk, START_NS, None);
        site.visit(site.stream("s"), "b");
        save(&site, &fixture);
    }
    for only_segments in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        unpack(&fixture.join("database"), directory.path());
        let admin = open_directory(directory.path(), only_segments);
        assert_eq!(admin.engine.rejected_checkpoints(), 0);
        let request = VerifyRequest { stream_id: admin.stream("s") };
        let verified = admin.call(Request::Verify(request)).unwrap();
        assert_eq!(verified.tags.get(tag::SUPPLIED_TIMES), Some(2));
        assert_eq!(admin.texts("s"), "01<b>");
    }
}

/// A migrated stream loses nothing until a command or a policy states its summaries. A stream that
/// is created after the seal expires by age.
#[test]
fn migrated_events_wait_for_summary_types() {
    use super::summaries::{expire, set_policy};

    for is_stated_by_command in [true, false] {
        let disk = FaultyDisk::new(1);
        migrate(&disk, &[START_NS - 9 * YEAR_NS, START_NS - 8 * YEAR_NS], 0).unwrap();
        let site = Site::open(disk, START_NS, None);
        site.visit(site.stream("later"), "b");
        site.policy(expiring("later", 1));
        site.policy(expiring("s", 5 * YEAR_HOURS));
        site.pass_hours(2);
        assert_eq!(expire(&site, false), (1, KeptEvents { summary: 2, ..KeptEvents::default() }));
        assert_eq!([site.texts("s"), site.texts("later")], ["01", ""]);
        if is_stated_by_command {
            crate::commands::emit(&site, "a", "S");
        } else {
            set_policy(&site, expiring("s", 5 * YEAR_HOURS), &[], true).unwrap();
        }
        assert_eq!(expire(&site, false), (2, KeptEvents::default()));
    }
}
