//! The reports that backups leave in a data directory.

use kimberlite_engine::leave_backup_report;
use kimberlite_log::{DiskFault, UnsyncedWrites};
use kimberlite_wire::*;

use super::requests::{as_r, blockers, status};
use super::site::*;
use crate::state::names;
use crate::support::*;

/// The backup `b`, with each generation's number and `clean_through`.
fn backup(site: &Site, generations: &[(u64, u64)]) -> BackupState {
    let convert =
        |&(number, clean_through): &_| BackupGeneration { number, position: ANY, clean_through };
    let generations = generations.iter().map(convert).collect();
    BackupState { location: "b".into(), last_removal: site.engine.last_removal(), generations }
}

pub fn leave(site: &Site, generations: &[(u64, u64)]) {
    leave_backup_report(&site.disk, site.engine.log_id(), backup(site, generations)).unwrap();
}

/// A database whose request `r` is complete, and the position of its last removal.
fn erased() -> (Site, u64) {
    let site = Site::new(1);
    site.visit(site.stream("s"), "a");
    site.erase(as_r(of_subject("a"))).unwrap();
    site.compact();
    let last = site.engine.last_removal();
    (site, last)
}

/// A file takes effect at once, and stays in effect when it moves to the log. An outdated one
/// cannot hide a later generation.
#[test]
fn files_and_the_log_agree() {
    let (site, last) = erased();
    for (generations, expected) in [
        (&[(1, 0), (2, last)][..], "backup generation 1 of b"),
        (&[(2, 0)], "complete"),
        (&[(2, 0), (3, 0)], "backup generation 3 of b"),
        (&[(2, 0)], "backup generation 3 of b"),
    ] {
        leave(&site, generations);
        for files in [1, 0] {
            assert_eq!((&*blockers(&site), names(&site.disk, ".backup-").len()), (expected, files));
            assert!(status(&site).unwrap().is_backed_up);
            site.engine.resume_maintenance().unwrap();
        }
    }
}

/// A request finds nothing if another one has erased its subject, but the backup still has it.
#[test]
fn a_second_request_waits_for_the_same_backup() {
    let site = Site::new(1);
    site.visit(site.stream("s"), "a");
    leave(&site, &[(1, 0)]);
    site.erase(of_subject("a")).unwrap();
    assert_eq!(site.erase(as_r(of_subject("a"))).unwrap().erased, 0);
    assert_eq!(blockers(&site), "unmatched, member, backup generation 1 of b");
}

/// A crash while a report is replaced or logged never loses it.
#[test]
fn a_report_survives_crashes() {
    let (prepared, last) = erased();
    leave(&prepared, &[(1, 0)]);
    prepared.engine.close();
    for operation in 0.. {
        let before = prepared.on(prepared.disk.duplicate());
        let failing = before.disk.operations() + operation;
        before.disk.fail_at(failing, DiskFault::Crash);
        let renewed = backup(&before, &[(1, 0), (2, last)]);
        drop(leave_backup_report(&before.disk, before.engine.log_id(), renewed));
        drop(before.engine.resume_maintenance());
        if before.disk.operations() <= failing {
            return assert!(operation > 5 && names(&before.disk, ".backup-").is_empty());
        }
        let after = before.on(before.disk.power_cycle(UnsyncedWrites::Random));
        assert_eq!(blockers(&after), "backup generation 1 of b", "{operation}");
    }
}

/// A file of another history proves nothing, and a damaged one blocks until it is forgotten.
#[test]
fn doubtful_files_keep_requests_open() {
    let (site, last) = erased();
    leave_backup_report(&site.disk, [7; 16], backup(&site, &[(1, last)])).unwrap();
    assert_eq!(blockers(&site), "backup generation 1 of b");
    let location = names(&site.disk, ".backup-").remove(0);
    let mut bytes = site.disk.content(&location).unwrap();
    bytes[1] ^= 1;
    site.disk.set_content(&location, &bytes);
    site.engine.resume_maintenance().unwrap();
    assert_eq!(blockers(&site), format!("backup generation 0 of {location}"));
    let backup = BackupState { location, ..Default::default() };
    assert!(call!(site, ReportBackup, ReportBackupRequest { backup }).unwrap().was_known);
    assert_eq!(blockers(&site), "complete");
    assert_eq!(site.count("SELECT count(*) FROM _audit WHERE event = 'backup_reported'"), 1);
}

/// A file from before a renewal does not revive a deleted generation, even if it is read last.
#[test]
fn a_renewal_orders_files() {
    let (site, last) = erased();
    leave(&site, &[(1, 0)]);
    let outdated = site.disk.content(&names(&site.disk, ".backup-")[0]).unwrap();
    leave(&site, &[(2, last)]);
    site.disk.set_content(".backup-9", &outdated);
    assert_eq!(blockers(&site), "complete");
}
