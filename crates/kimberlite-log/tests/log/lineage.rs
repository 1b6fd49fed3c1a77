//! The id of a log whose history was changed.

use std::sync::Arc;

use kimberlite_log::{
    Ancestor, Disk, DiskFault, EntryKind, FaultyDisk, KeyStatus, LogWriter, MemberLog, ReadOnlyLog,
    UnsyncedWrites, salvage, salvage_with_new_id, segment_file,
};
use kimberlite_wire::{Error, ErrorCode};

use crate::common::counting::Counting;
use crate::common::encrypted::{also_encrypted, as_configured};
use crate::common::removing::SMALL;
use crate::common::{append, bare};

fn shared(disk: &FaultyDisk) -> Arc<dyn Disk> {
    as_configured(Arc::new(disk.clone()))
}

fn open(disk: &FaultyDisk) -> Result<LogWriter, Error> {
    Ok(kimberlite_log::open(shared(disk), SMALL, &mut |_, _| Ok(()))?.0)
}

/// A log with 20 entries in several segments, and its id.
fn written() -> (FaultyDisk, [u8; 16]) {
    let disk = FaultyDisk::new(0);
    let mut writer = open(&disk).unwrap();
    writer.commit(&[bare(EntryKind::Begin, 0)]).unwrap();
    (1..20).for_each(|number| _ = writer.commit(&[append(number, 500)]).unwrap());
    (disk, writer.log_id())
}

/// Wherever a truncation is interrupted, the shorter log never opens with the old id.
#[test]
fn a_truncated_log_never_keeps_its_id() {
    let (damaged, log_id) = written();
    damaged.remove(&segment_file(2)).and_then(|()| damaged.sync_names()).unwrap();
    for step in 0.. {
        let disk = damaged.duplicate();
        let opened = shared(&disk);
        disk.fail_at(disk.operations() + step, DiskFault::Crash);
        let is_done = salvage(opened, Default::default()).is_ok();
        let disk = disk.power_cycle(UnsyncedWrites::Random);
        let position = salvage(shared(&disk), Default::default()).unwrap().last_index;
        let writer = open(&disk).unwrap();
        assert!(position < 20 && writer.log_id() != log_id, "step {step}");
        assert_eq!(writer.ancestors()[0], Ancestor { log_id, position });
        if is_done {
            return assert!(step > 5);
        }
    }
}

/// The file survives damage to one copy. Damage to both is reported, and a new id resolves it.
#[test]
fn damage_never_brings_an_old_id_back() {
    let (disk, first) = written();
    let renew = || salvage_with_new_id(shared(&disk), Default::default()).unwrap();
    renew();
    let second = open(&disk).unwrap().log_id();
    assert!(disk.flip("lineage", 30, 1) && first != second);
    assert_eq!(ReadOnlyLog::open(shared(&disk)).unwrap().log_id, second);
    assert!(disk.flip("lineage", 4096 + 30, 1));
    assert!(open(&disk).unwrap_err().detail.contains("--new-origin"));
    renew();
    assert!(![first, second].contains(&open(&disk).unwrap().log_id()));
}

/// A cluster's founder keeps the new id, and cannot change it again.
#[test]
fn a_member_keeps_the_new_id() {
    let (disk, _) = written();
    let renew = || salvage_with_new_id(shared(&disk), Default::default());
    renew().unwrap();
    let log_id = open(&disk).unwrap().log_id();
    MemberLog::adopt(open(&disk).unwrap()).unwrap();
    assert_eq!(renew().unwrap_err().code, ErrorCode::InvalidArgument);
    let database = Arc::<Counting>::default();
    let (member, _) =
        MemberLog::open(shared(&disk), SMALL, &mut Counting::default(), database).unwrap();
    assert_eq!(member.log_id(), log_id);
}

also_encrypted!(a_truncated_log_never_keeps_its_id, damage_never_brings_an_old_id_back,);

/// The file with the id cannot be rebuilt, so an operator must not be told that it is foreign.
#[test]
fn the_lineage_belongs_to_the_database() {
    let (disk, _) = written();
    ["lineage", "notes.txt"].iter().for_each(|name| drop(disk.create(name).unwrap()));
    assert_eq!(KeyStatus::read(&disk).unwrap().foreign, ["notes.txt"]);
}
