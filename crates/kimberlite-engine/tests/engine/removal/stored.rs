//! Removal in released and restored databases, and the stored format of its results.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::write::GzEncoder;
use kimberlite_engine::{Clock, Engine, EngineOptions, SystemClock};
use kimberlite_wire::*;

use super::site::*;
use super::stale_writes::{message, write};
use crate::state::names;
use crate::support::*;

pub fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../test-fixtures").join(name)
}

pub fn open_directory(directory: &Path, only_segments: bool) -> Client {
    for file in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        if only_segments && !file.file_name().to_string_lossy().starts_with("segment") {
            fs::remove_file(file.path()).unwrap();
        }
    }
    officer(
        Engine::open(EngineOptions { segment_bytes: 1 << 16, ..EngineOptions::folder(directory) })
            .unwrap(),
    )
}

#[test]
fn released_data_can_be_removed() {
    for version in crate::released::versions() {
        for state in ["closed", "running"] {
            let directory = tempfile::tempdir().unwrap();
            unpack(&version.join(state), directory.path());
            let stores = |data: &Vec<u8>| {
                fs::read_dir(directory.path())
                    .unwrap()
                    .any(|file| contains(&fs::read(file.unwrap().path()).unwrap_or_default(), data))
            };
            let admin = open_directory(directory.path(), false);
            let [visits, trades] = ["visits", "Trades"].map(|name| admin.id_of(name).unwrap());
            let (before, visited) = (admin.list(0, 0).unwrap().streams, admin.data(visits));
            let longest = admin.data(trades).into_iter().max_by_key(Vec::len).unwrap();
            let removed = [visited[3].clone(), longest];
            assert!(removed.iter().all(stores));
            assert_eq!(
                admin.erase(at_offsets(visits, &[3])).map(|r| (r.erased, r.unsalted)),
                Ok((1, 1))
            );
            admin.policy(expiring("trades", 1));
            let now = chrono::DateTime::from_timestamp_nanos(SystemClock.wall_ns() as i64);
            let date = now.date_naive().to_string();
            call!(admin, ConfirmClock, ConfirmClockRequest { date }).unwrap();
            assert_eq!(admin.expire().unwrap().expired, 72);
            let purge = ExpireRequest { deleted_tenant: 3, dry_run: false };
            assert!(call!(admin, Expire, purge).unwrap().expired > 0);
            admin.compact();
            admin.engine.close();
            assert!(!removed.iter().any(stores));
            for only_segments in [false, true] {
                let admin = open_directory(directory.path(), only_segments);
                assert_eq!(admin.list(0, 0).unwrap().streams, before);
                assert!(before.iter().all(|stream| admin.verify(stream.stream_id).unwrap().valid));
                assert_eq!(admin.texts("visits"), lossy(&visited[..3].concat()) + "-");
            }
        }
    }
}

/// Erasures are clipped to the restored events. An expiry is repeated only before an erasure.
#[test]
fn a_restore_reapplies_erasures() {
    let prepare = |subjects| {
        let site = Site::new(1);
        for name in ["s", "t", "u"] {
            site.visit(site.packed_stream(name), subjects);
        }
        site
    };
    let site = prepare("b a");
    let restored = site.on(site.disk.duplicate());
    ["s", "t", "later"].into_iter().for_each(|name| site.visit(site.stream(name), "a"));
    site.pass_hours(1);
    site.policy(expiring("t", 1));
    site.expire().unwrap();
    site.erase(of_subject("a")).unwrap();
    site.policy(expiring("u", 1));
    site.expire().unwrap();
    let records = site.engine.removal_records(restored.engine.position()).unwrap();
    restored.hold(0, "");
    assert_eq!(
        restored.engine.reapply_erasures(&records, &Default::default(), &[]).unwrap().events,
        [2, 1, 1, 0, 0, 0, 0]
    );
    let position = restored.engine.position();
    assert_eq!(
        restored.engine.reapply_erasures(&records, &Default::default(), &[]).unwrap().events,
        [0; 7]
    );
    assert_eq!(restored.engine.position(), position);
    restored.compact();
    assert_eq!((restored.texts("_events"), restored.stores("<a>")), ("<b>-<b>-".into(), false));
    assert_eq!(
        code(prepare("c a").engine.reapply_erasures(&records, &Default::default(), &[])),
        ErrorCode::Corruption
    );
}

/// A directory with redacted blocks and packed segments keeps its events and its proof. With
/// KIMBERLITE_WRITE_FIXTURE set, a missing fixture is created.
#[test]
fn the_stored_format_does_not_change() {
    let fixture = fixture("removal");
    if std::env::var_os("KIMBERLITE_WRITE_FIXTURE").is_some() && !fixture.exists() {
        write_fixture(&fixture);
    }
    for only_segments in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        unpack(&fixture.join("database"), directory.path());
        let admin = open_directory(directory.path(), only_segments);
        assert_eq!(admin.texts("_events"), "-<b>--<b>-<new>");
        assert_eq!(admin.text("SELECT group_concat(first_offset) FROM _streams"), "0,0,4");
        assert_eq!(admin.count("SELECT max(expire_after_ms) FROM _policies"), HOUR_MS as i64);
        assert_eq!(admin.engine.compacted_through() < admin.engine.last_removal(), only_segments);
        assert!(
            admin
                .list(0, 0)
                .unwrap()
                .streams
                .iter()
                .all(|s| admin.verify(s.stream_id).unwrap().valid)
        );
        let proof = admin.proof(admin.id_of("packed").unwrap(), 1, 0).unwrap();
        assert!(proof.lines().eq(fs::read_to_string(fixture.join("proof.txt")).unwrap().lines()));
        assert_eq!(admin.text("SELECT reference FROM _erasures"), of_subject("a").reference);
        assert_eq!(admin.erase(of_subject("a")).unwrap().erased_earlier, 4);
    }
}

fn write_fixture(fixture: &Path) {
    let site = Site::new(1);
    let [separate, packed, old] =
        [site.stream("separate"), site.packed_stream("packed"), site.stream("old")];
    [separate, packed].into_iter().for_each(|stream| site.visit(stream, "a b a"));
    (0..4).for_each(|_| site.write(old, &[NewEvent::new([b'x'; 25_000])]));
    site.policy(expiring("old", 1));
    site.pass_hours(1);
    site.visit(old, "new");
    site.expire().unwrap();
    site.erase(of_subject("a")).unwrap();
    site.compact();
    assert!(site.stores("PACK"));
    fs::create_dir_all(fixture).unwrap();
    fs::write(fixture.join("proof.txt"), site.proof(packed, 1, 0).unwrap()).unwrap();
    save(&site, fixture);
}

/// Erasure notes and backup reports are read from a stored checkpoint and log.
#[test]
fn the_format_of_notes_does_not_change() {
    let fixture = fixture("erasure-notes");
    if std::env::var_os("KIMBERLITE_WRITE_FIXTURE").is_some() && !fixture.exists() {
        let site = Site::new(1);
        let streams = ["free", "held"].map(|name| site.stream(name));
        streams.iter().for_each(|stream| site.write(*stream, &[message("a")]));
        site.hold(streams[1], "a");
        let generations = vec![BackupGeneration { number: 1, position: ANY, clean_through: 0 }];
        let backup = BackupState { location: "b".into(), last_removal: 0, generations };
        call!(site, ReportBackup, ReportBackupRequest { backup }).unwrap();
        site.erase(of_subject("a")).unwrap();
        site.compact();
        save(&site, &fixture);
    }
    for only_segments in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        unpack(&fixture.join("database"), directory.path());
        let admin = open_directory(directory.path(), only_segments);
        assert_eq!(
            admin.text("SELECT group_concat(name) FROM _erasures"),
            "case,generation 1 of b"
        );
        let free = admin.id_of("free").unwrap();
        assert_eq!(write(&admin, &[free], &[message("a")], None), Err(ErrorCode::EventIdConflict));
    }
}

pub fn save(site: &Site, fixture: &Path) {
    fs::create_dir_all(fixture.join("database")).unwrap();
    site.engine.close();
    for name in ["segment-", "footer-", "index-", "state-", ".compacted"]
        .iter()
        .flat_map(|k| names(&site.disk, k))
    {
        let file = fs::File::create(fixture.join(format!("database/{name}.gz"))).unwrap();
        let mut packed = GzEncoder::new(file, Compression::best());
        packed.write_all(&site.disk.content(&name).unwrap()).unwrap();
        packed.finish().unwrap();
    }
}

/// Release 792be703 locked an event for six years in 2026, and appended again with a clock in 2036.
/// Its checkpoint has only a flag for that gap.
#[test]
fn a_gap_before_a_released_checkpoint_is_found() {
    let directory = tempfile::tempdir().unwrap();
    unpack(&fixture("clock-gap"), directory.path());
    let clock = std::sync::Arc::new(ManualClock(2_082_844_800_000_000_000.into()));
    let options = EngineOptions { clock, ..EngineOptions::folder(directory.path()) };
    let admin = officer(Engine::open(options).unwrap());
    let detail = admin.expire().unwrap_err().detail;
    assert!(detail.contains("3652 days") && !detail.contains("restored"), "{detail}");
    call!(admin, ConfirmClock, ConfirmClockRequest { date: "2036-01-02".into() }).unwrap();
    assert_eq!(admin.expire().unwrap().expired, 1);
}
