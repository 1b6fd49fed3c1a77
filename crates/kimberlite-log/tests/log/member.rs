//! The log of a cluster's member: what it applies, indexes and refuses.

use std::sync::Arc;

use kimberlite_log::{
    Disk, FaultyDisk, FsDisk, LogEntry, LogIntegrity, LogOptions, LogReader, LogRepair, MemberLog,
    PossibleLoss, ReadOnlyLog, UnsyncedWrites, Vote, check_folder, open_read_only, segment_file,
};
use kimberlite_wire::{Error, ErrorCode};

use crate::common::counting::Counting;
use crate::common::encrypted::{also_encrypted, as_configured, content, frame_after, on_disk};
use crate::common::{append, command, open_log};

const OPTIONS: LogOptions =
    LogOptions { segment_bytes: 4096, reserve_bytes: 0, ..LogOptions::DEFAULT };

fn open(disk: Arc<dyn Disk>) -> Result<(MemberLog, LogReader, Counting), Error> {
    let (mut machine, database) = (Counting::default(), Arc::<Counting>::default());
    let (log, reader) = MemberLog::open(as_configured(disk), OPTIONS, &mut machine, database)?;
    Ok((log, reader, machine))
}

fn create(disk: Arc<dyn Disk>) -> MemberLog {
    drop(MemberLog::adopt(open_log(disk.clone(), OPTIONS).unwrap().writer).unwrap());
    open(disk).unwrap().0
}

fn entry(index: u64, segment: u64) -> LogEntry {
    LogEntry { term: 2, index, segment, draft: Arc::new(append(index, 100)) }
}

fn count_files(disk: &FaultyDisk, prefix: &str) -> usize {
    disk.list().unwrap().iter().filter(|name| name.starts_with(prefix)).count()
}

/// The cluster repeats an append until the member can open files again.
#[test]
fn a_member_outlasts_a_shortage_of_descriptors() {
    for opens in 0..12 {
        let disk = FaultyDisk::new(opens);
        let mut log = create(Arc::new(disk.clone()));
        disk.limit_opens(Some(opens));
        let index = (1..100).find(|index| log.append(&[entry(*index, *index)]).is_err()).unwrap();
        assert_eq!((log.failure(), log.last_index()), (None, index - 1));
        disk.limit_opens(None);
        log.append(&[entry(index, index)]).unwrap();
        drop(log);
        let restarted = open(Arc::new(disk.power_cycle(UnsyncedWrites::Lose))).unwrap().0;
        assert_eq!(restarted.last_index(), index);
    }
}

/// A single node's log becomes a member's as it is, and another member that gets its entries as
/// bytes stores the same bytes in the same segments.
#[test]
fn a_single_node_becomes_the_first_member() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = ["a", "b"].map(|name| Arc::new(FsDisk::new(folder.path().join(name))));
    let mut alone = open_log(first.clone(), OPTIONS).unwrap().writer;
    // The first entry is too long for the first segment, which stays empty.
    for (time, len) in (1..).zip([40_000, 1, 3000, 3000, 5]) {
        alone.commit(&[append(time, len), command(time, 3), command(time, 700)]).unwrap();
    }
    let member_id = MemberLog::adopt(alone).unwrap().member_id();
    let (leader, from, machine) = open(first).unwrap();
    assert_eq!((leader.member_id(), leader.committed(), machine.index), (member_id, 15, 15));

    drop(create(second.clone()));
    let (mut follower, to, _) = open(second).unwrap();
    assert_ne!(follower.member_id(), member_id);
    for index in 1..=15 {
        let (entry, source) = from.entries(index..16).unwrap().next().unwrap().unwrap();
        let mut sent = Vec::new();
        entry.encode(&mut sent);
        let (received, _) = LogEntry::decode(entry.segment, &sent).unwrap();
        let copy = follower.append(&[received]).unwrap()[0];
        assert_eq!((copy.index, copy.segment), (index, source.segment));
        for (reader, location) in [(&from, source), (&to, copy)] {
            let mut stored = vec![0; sent.len()];
            reader.read_at(location.segment, location.position, &mut stored).unwrap();
            assert!(stored == sent);
        }
    }
    follower.cut_after(0).unwrap();
    assert_eq!(follower.append(&[entry(1, 1)]).unwrap()[0].segment, 1);
}

/// A start applies what frames call committed and keeps the rest; a checkpoint waits for all of it.
#[test]
fn a_start_applies_committed_entries() {
    let disk = Arc::new(FaultyDisk::new(1));
    let mut log = create(disk.clone());
    log.append(&[entry(1, 1), entry(2, 1)]).unwrap();
    log.commit_upto(1).unwrap();
    log.append(&[entry(3, 1)]).unwrap();
    drop(log);
    for committed in [1, 2] {
        let (mut log, _, machine) = open(disk.clone()).unwrap();
        assert_eq!((machine.applied, log.last_index()), (committed, 3));
        assert_eq!(count_files(&disk, "state"), 0);
        log.commit_upto(committed + 1).unwrap();
        log.close(Some(&Counting { index: committed + 1, applied: 0 })).unwrap();
    }
    let (log, _, machine) = open(disk).unwrap();
    assert_eq!((log.committed(), machine.index, machine.applied), (3, 3, 0));
}

/// That all entries of a segment are committed is not enough for its footer: a new leader may add
/// to it until an entry of the next segment is committed.
#[test]
fn a_footer_waits_for_the_next_segment() {
    let disk = Arc::new(FaultyDisk::new(1));
    let mut log = create(disk.clone());
    log.append(&[entry(1, 1), entry(2, 2)]).unwrap();
    log.commit_upto(1).unwrap();
    log.cut_after(1).unwrap();
    log.append(&[entry(2, 1), entry(3, 2)]).unwrap();
    log.commit_upto(2).unwrap();
    assert_eq!((count_files(&disk, "footer"), count_files(&disk, "state")), (0, 0));
    log.commit_upto(3).unwrap();
    assert_eq!((count_files(&disk, "footer"), count_files(&disk, "state")), (1, 1));
}

/// One damaged copy of the vote is repaired from the other; two are CORRUPTION, except to those
/// who only read.
#[test]
fn damage_never_brings_an_older_vote_back() {
    let disk = Arc::new(FaultyDisk::new(1));
    let vote = Vote { term: 3, candidate: 9, is_elected: true };
    create(disk.clone()).save_vote(vote).unwrap();
    let log_id = ReadOnlyLog::open(as_configured(disk.clone())).unwrap().log_id;
    for byte in (0..64).flat_map(|byte| [byte, 4096 + byte]) {
        assert!(disk.flip("vote", byte, 1));
        assert_eq!(open(disk.clone()).unwrap().0.vote(), vote);
    }
    assert!(disk.flip("vote", 50, 1) && disk.flip("vote", 4096 + 50, 1));
    assert_eq!(open(disk.clone()).err().unwrap().code, ErrorCode::Corruption);
    assert_eq!(ReadOnlyLog::open(as_configured(disk)).unwrap().log_id, log_id);
}

/// A member's folder does not open alone, with the vote of another database, or without segments.
#[test]
fn wrong_folders_are_refused() {
    let [disk, other] = [1, 2].map(|seed| Arc::new(FaultyDisk::new(seed)));
    drop((create(disk.clone()), create(other.clone())));
    let refusal = open_log(disk.clone(), OPTIONS).err().unwrap();
    assert!(refusal.code == ErrorCode::Storage && refusal.detail.contains("cluster member"));
    assert_eq!(check_folder(&*disk, &OPTIONS), Err(refusal));
    other.set_content("vote", &disk.content("vote").unwrap());
    assert!(open(other).err().unwrap().detail.contains("different databases"));
    assert!(
        open(Arc::new(FaultyDisk::new(3))).err().unwrap().detail.contains("lacks the vote file")
    );
    // Before its first vote, a member without a segment is one that joins.
    open(disk.clone()).unwrap().0.save_vote(Vote { term: 1, ..Vote::default() }).unwrap();
    disk.remove(&segment_file(1)).unwrap();
    assert!(open(disk).err().unwrap().detail.contains("the file vote proves"));
}

/// Reading by index ends at a damaged entry, and names its byte.
#[test]
fn damaged_entries_are_not_passed_on() {
    let disk = Arc::new(FaultyDisk::new(1));
    let locations = create(disk.clone()).append(&[1, 2, 3].map(|index| entry(index, 1))).unwrap();
    let (reader, second) = (open(disk.clone()).unwrap().1, locations[1]);
    for byte in second.position..second.position + u64::from(second.entry_len) {
        disk.flip(&segment_file(1), on_disk(byte), 4);
        let found: Vec<_> = reader.entries(1..4).unwrap().collect();
        let [Ok(_), Err(error)] = &found[..] else { panic!("byte {byte} was not noticed") };
        assert_eq!(error.code, ErrorCode::Corruption);
        // A damaged sector may also hold the entry's frame.
        let frame = locations[0].position + u64::from(locations[0].entry_len);
        assert!([frame, second.position].contains(&error.value), "{error}");
        disk.flip(&segment_file(1), on_disk(byte), 4);
    }
}

/// A member that has acknowledged four entries in term 2 and was killed, and the end of its log.
fn killed_member() -> (FaultyDisk, usize) {
    let disk = FaultyDisk::new(1);
    let mut log = create(Arc::new(disk.clone()));
    log.save_vote(Vote { term: 2, candidate: 9, is_elected: true }).unwrap();
    let last = [1, 2, 3, 4].map(|index| log.append(&[entry(index, 1)]).unwrap()[0])[3];
    (disk.restart(), on_disk(last.position + u64::from(last.entry_len)) as usize)
}

/// Wherever a log is truncated, zeroed or flipped, the member opens and remembers the loss.
#[test] // slow
fn lost_entries_are_recorded() {
    let (intact, end) = killed_member();
    assert_eq!(open(Arc::new(intact.duplicate())).unwrap().0.integrity().loss, None);
    let faults: [fn(&mut Vec<u8>, usize); 3] =
        [Vec::truncate, |bytes, at| bytes[at..].fill(0), |bytes, at| bytes[at] ^= 1];
    let start = on_disk(frame_after(64)) as usize;
    for (at, fault) in (start..end - 8).step_by(8).flat_map(|at| faults.map(|fault| (at, fault))) {
        let disk = Arc::new(intact.duplicate());
        let mut bytes = disk.content(&segment_file(1)).unwrap();
        fault(&mut bytes, at);
        disk.set_content(&segment_file(1), &bytes);
        if open(disk.clone()).is_err() {
            let read = |name: &str| content(&*as_configured(disk.clone()), name);
            let (damaged, after) = (read(&segment_file(1)), at - start + 1024);
            assert!(MemberLog::truncate_at_damage(as_configured(disk.clone())).unwrap());
            let kept = read(&format!("set-aside-1-{}", segment_file(1)));
            assert!(kept.len() == damaged.len() && kept[after..] == damaged[after..]);
            open(disk.clone()).unwrap();
        }
        let log = open(Arc::new(disk.power_cycle(UnsyncedWrites::Lose))).unwrap().0;
        let loss = PossibleLoss { term: 2, proven_index: 4, is_accepted: false };
        assert_eq!(log.integrity().loss, Some(loss), "byte {at}");
    }
}

/// A damaged last entry counts as a possible loss even if the watermark was not synced, and so does
/// a damaged watermark. Entries that a leader removes do not.
#[test]
fn a_loss_needs_no_proof() {
    let loss = |disk| open(Arc::new(disk)).unwrap().0.integrity().loss.map(|l| l.proven_index);
    let (intact, end) = killed_member();
    for (file, at) in [(segment_file(1), end as u64 - 1), ("integrity".into(), 13)] {
        let disk = intact.duplicate().power_cycle(UnsyncedWrites::Lose);
        assert!(disk.flip(&file, at, 1));
        assert_eq!(loss(disk), Some(0), "{file}");
    }
    open(Arc::new(intact.clone())).unwrap().0.cut_after(1).unwrap();
    assert_eq!(loss(intact.power_cycle(UnsyncedWrites::Lose)), None);
}

/// A diverged member never learns whether its last entries committed, so an inspection shows them.
/// A backup still gets only committed ones.
#[test]
fn a_diverged_directory_is_shown_whole() {
    let disk = Arc::new(FaultyDisk::new(1));
    let mut log = create(disk.clone());
    log.append(&[entry(1, 1)]).unwrap();
    log.commit_upto(1).unwrap();
    log.append(&[entry(2, 1), entry(3, 2)]).unwrap();
    for (is_diverged, shown) in [(false, 1), (true, 3)] {
        log.save_integrity(LogIntegrity { is_diverged, ..LogIntegrity::default() }).unwrap();
        let mut machine = Counting::default();
        let (writer, _) =
            open_read_only(as_configured(disk.clone()), OPTIONS, &mut machine).unwrap();
        assert_eq!((machine.index, writer.next_index()), (shown, shown + 1));
        assert_eq!(ReadOnlyLog::open(as_configured(disk.clone())).unwrap().last_index, 1);
    }
}

/// Without a readable segment, errors do not advise a repair that would be rejected.
#[test]
fn a_lost_only_segment_gets_usable_advice() {
    let faults: [fn(&FaultyDisk); 2] = [
        |disk| disk.set_content(&segment_file(1), &[]),
        |disk| disk.remove(&segment_file(1)).unwrap(),
    ];
    for fault in faults {
        let disk = Arc::new(killed_member().0);
        fault(&disk);
        let truncation = MemberLog::truncate_at_damage(as_configured(disk.clone())).unwrap_err();
        for Error { code, detail, .. } in [open(disk).err().unwrap(), truncation] {
            assert_eq!(code, ErrorCode::Corruption);
            assert!(detail.contains("with an empty one") && !detail.contains("repair"), "{detail}");
        }
    }
    let alone = Arc::new(FaultyDisk::new(2));
    open_log(alone.clone(), OPTIONS).unwrap().writer.commit(&[append(1, 9)]).unwrap();
    faults[0](&alone);
    assert!(LogRepair::open(as_configured(alone.clone())).is_err());
    let detail = open_log(alone, OPTIONS).err().unwrap().detail;
    assert!(detail.contains("kimberlite restore") && !detail.contains("repair"), "{detail}");
}

/// A member exits when its active segment is deleted, so only a single node is told to export.
#[cfg(unix)]
#[test]
fn a_deleted_active_segment_gets_usable_advice() {
    use kimberlite_testbed::wait_for;
    let folder = tempfile::tempdir().unwrap();
    let disks = ["a", "b"].map(|name| Arc::new(FsDisk::new(folder.path().join(name))));
    let mut member = create(disks[0].clone());
    let mut alone = open_log(disks[1].clone(), LogOptions::DEFAULT).unwrap().writer;
    disks.iter().for_each(|disk| disk.remove(&segment_file(1)).unwrap());
    let detail = wait_for("the member's failure", || member.commit_upto(0).err()).detail;
    assert!(detail.contains("restart this member") && !detail.contains("export"), "{detail}");
    let detail = wait_for("the node's failure", || alone.commit(&[append(1, 9)]).err()).detail;
    assert!(detail.contains("export it first"), "{detail}");
}

also_encrypted!(
    a_single_node_becomes_the_first_member,
    a_start_applies_committed_entries,
    a_member_outlasts_a_shortage_of_descriptors,
    a_footer_waits_for_the_next_segment,
    damage_never_brings_an_older_vote_back,
    wrong_folders_are_refused,
    damaged_entries_are_not_passed_on,
    lost_entries_are_recorded,
    a_loss_needs_no_proof,
    a_diverged_directory_is_shown_whole,
    a_lost_only_segment_gets_usable_advice,
);

/// A leader that compacts daily has many short segments. A member that copies them allocates for
/// their content, not for the size that they could have reached.
#[test]
fn short_segments_take_little_space() {
    let disk = FaultyDisk::new(1);
    let options = LogOptions { segment_bytes: LogOptions::DEFAULT.segment_bytes, ..OPTIONS };
    let mut log =
        MemberLog::adopt(open_log(Arc::new(disk.clone()), options).unwrap().writer).unwrap();
    log.append(&Vec::from_iter((1..=10).map(|number| entry(number, number)))).unwrap();
    assert_eq!(count_files(&disk, "segment-"), 10);
    assert!(disk.used() < 4 << 20, "{} bytes", disk.used());
}
