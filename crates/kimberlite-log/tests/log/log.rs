//! The log in real folders and in memory: committed entries survive, at their locations and in
//! order.

use std::sync::Arc;
use std::time::Duration;

use kimberlite_log::{Disk, EntryKind, FsDisk, LogOptions, MemoryDisk};
use kimberlite_testbed::wait_until;
use kimberlite_wire::{Error, ErrorCode};

use crate::common::{EntryContent, append, bare, command, open_log};

const SMALL: LogOptions = LogOptions {
    segment_bytes: 16 << 10,
    reserve_bytes: 0,
    index_cache_bytes: 1 << 20,
    ..LogOptions::DEFAULT
};

/// Every kind of entry survives a close, across many segments and groups of many sizes, and the
/// reader finds each at its location.
fn round_trip(disk: Arc<dyn Disk>, options: LogOptions) -> Result<(), Error> {
    let mut expected: Vec<EntryContent> = Vec::new();
    let mut ordinal = 0;
    let mut log_id = None;
    for round in 0..4 {
        let mut log = open_log(Arc::clone(&disk), options)?;
        let entries: Vec<_> = log.entries.iter().map(|(content, _)| content.clone()).collect();
        assert_eq!(entries, expected, "round {round}");
        assert_eq!(*log_id.get_or_insert(log.writer.log_id()), log.writer.log_id());
        for group in 1..40 {
            let mut drafts = vec![bare(EntryKind::Begin, ordinal)];
            for number in 0..group % 7 {
                ordinal += 1;
                drafts.push(append(ordinal, (group * 97 * (number + 1)) % 9000));
                drafts.push(command(ordinal, (group * 13) % 50));
            }
            drafts.push(bare(EntryKind::Time, ordinal));
            let locations = log.writer.commit(&drafts)?;
            assert_eq!(locations.len(), drafts.len());
            expected.extend(drafts.iter().map(EntryContent::from));
            assert_eq!(log.writer.next_index(), expected.len() as u64 + 1);
            assert_eq!(log.writer.last_timestamp_ns(), ordinal);
            for (location, draft) in locations.iter().zip(&drafts) {
                let mut bytes = vec![0; location.entry_len as usize];
                log.reader.read_at(location.segment, location.position, &mut bytes)?;
                assert!(bytes.starts_with(b"KMBE"));
                assert!(bytes.ends_with(&draft.blocks) && bytes.ends_with(&draft.command));
            }
        }
        if round % 2 == 0 {
            log.writer.close()?;
        }
    }
    Ok(())
}

#[test]
fn what_is_committed_comes_back_in_memory() -> Result<(), Error> {
    round_trip(Arc::new(MemoryDisk::new()), SMALL)?;
    round_trip(Arc::new(MemoryDisk::new()), LogOptions::default())
}

#[test]
fn what_is_committed_comes_back_from_a_folder() -> Result<(), Error> {
    let folder = tempfile::tempdir().expect("a folder for the test");
    round_trip(Arc::new(FsDisk::new(folder.path().join("a/b/c"))), SMALL)?;
    round_trip(Arc::new(FsDisk::new(folder.path().join("large"))), LogOptions::default())
}

/// A folder can be opened only once at a time, even within a process, and again after the log was
/// closed or dropped.
#[test]
fn two_openings_of_a_folder_conflict() -> Result<(), Error> {
    let folder = tempfile::tempdir().expect("a folder for the test");
    let path = folder.path().join("data");
    let memory = MemoryDisk::new();
    let open = |in_memory: bool| match in_memory {
        true => open_log(Arc::new(memory.clone()), SMALL),
        false => open_log(Arc::new(FsDisk::new(&path)), SMALL),
    };
    for in_memory in [false, true] {
        let first = open(in_memory)?;
        let Err(e) = open(in_memory) else { panic!("the folder was opened twice") };
        assert_eq!(e.code, ErrorCode::Storage);
        assert!(e.detail.contains("another database has this directory open"), "{e}");
        first.writer.close()?;
        let second = open(in_memory)?;
        drop(second.writer);
        open(in_memory)?.writer.close()?;
        // A remaining reader does not keep the folder locked.
        second.reader.read_at(1, 0, &mut [0; 4])?;
    }
    Ok(())
}

/// The error names the folder and the process that has locked it. Removing the file `lock` does not
/// help, because the segments are locked, too.
#[test]
fn a_locked_folder_names_its_owner() -> Result<(), Error> {
    let folder = tempfile::tempdir().expect("a folder for the test");
    let open = || open_log(Arc::new(FsDisk::new(folder.path())), SMALL);
    let first = open()?;
    let Err(e) = open() else { panic!("the folder was opened twice") };
    let process = format!("in this process ({})", std::process::id());
    for words in [&process[..], &folder.path().display().to_string()] {
        assert!(e.detail.contains(words), "{e} lacks {words}");
    }
    std::fs::remove_file(folder.path().join("lock")).expect("the lock's file");
    let Err(e) = open() else { panic!("the folder was opened twice") };
    assert!(e.detail.contains("another database has this directory open"), "{e}");
    first.writer.close()?;
    open()?.writer.close()
}

/// A database is not created among unrelated files, nor if the options forbid it, and the folder
/// stays unchanged. An existing database opens whatever other files the folder has.
#[test]
fn only_a_folder_of_its_own_becomes_a_database() -> Result<(), Error> {
    let outer = tempfile::tempdir().expect("a folder for the test");
    let path = |name: &str| outer.path().join(name);
    let forbidden = LogOptions { create: false, ..SMALL };
    let open = |name: &str, options| open_log(Arc::new(FsDisk::new(path(name))), options);
    let files = |name: &str| std::fs::read_dir(path(name)).map_or(0, Iterator::count);

    let Err(e) = open("missing", forbidden) else { panic!("a database was made") };
    assert!(e.code == ErrorCode::Storage && e.detail.contains("create = false"), "{e}");
    assert!(!path("missing").exists());

    std::fs::create_dir(path("taken")).expect("a folder");
    // Windows allows no line feed in a name.
    let (odd, escaped) =
        if cfg!(windows) { ("c\u{85}.csv", r"c\u{85}.csv") } else { ("c\n.csv", r"c\n.csv") };
    for name in ["b.csv", "a.csv", ".hidden", "d.csv", odd] {
        std::fs::write(path("taken").join(name), "x").expect("a file");
    }
    let Err(e) = open("taken", SMALL) else { panic!("a database was made") };
    let words = &format!(r#"other files ("a.csv", "b.csv", "{escaped}" and 1 more)"#);
    assert!(e.code == ErrorCode::Storage && e.detail.contains(words), "{e}");
    assert_eq!(files("taken"), 5);

    std::fs::create_dir_all(path("new/lost+found")).expect("a folder");
    std::fs::write(path("new/.gitignore"), "*").expect("a file");
    let made = open("new", SMALL)?;
    assert!(made.writer.is_new());
    made.writer.close()?;
    std::fs::write(path("new/a.csv"), "x").expect("a file");
    let there = open("new", forbidden)?;
    assert!(!there.writer.is_new());
    there.writer.close()
}

/// No database is created beside a file that only a database leaves, but an interrupted creation
/// can be repeated.
#[test]
fn no_database_is_created_among_remains() {
    let open_among = |names: &[&str]| {
        let folder = tempfile::tempdir().expect("a folder for the test");
        for name in names {
            std::fs::write(folder.path().join(name), "x").expect("a file");
        }
        open_log(Arc::new(FsDisk::new(folder.path())), SMALL).and_then(|log| log.writer.close())
    };
    let index = "index-0000000001-0000000002";
    let checkpoint = "state-00000000000000000007.unfinished";
    for name in ["reserve", ".compress", ".scrub", ".audited-tokens", index, checkpoint] {
        let e = open_among(&["lock", name]).expect_err(name);
        let words = format!("remains of a database ({name:?})");
        assert!(e.code == ErrorCode::Storage && e.detail.contains(&words), "{e}");
    }
    assert_eq!(open_among(&["lock", "spare", ".DS_Store"]), Ok(()));
}

/// Only their owner may access folders and files, and other programs do not inherit descriptors.
#[cfg(target_os = "linux")]
#[test]
fn files_are_private() -> Result<(), Error> {
    use std::os::unix::fs::PermissionsExt;
    let outer = tempfile::tempdir().expect("a folder for the test");
    let folder = outer.path().join("data");
    let mut log = open_log(Arc::new(FsDisk::new(&folder)), LogOptions::default())?;
    log.writer.commit(&[append(1, 100)])?;
    let mode = |path: &std::path::Path| {
        std::fs::metadata(path).map(|found| found.permissions().mode() & 0o777).ok()
    };
    assert_eq!(mode(&folder), Some(0o700));
    let mut seen = 0;
    for entry in std::fs::read_dir(&folder).expect("the folder is there").flatten() {
        assert_eq!(mode(&entry.path()), Some(0o600), "{:?}", entry.path());
        seen += 1;
    }
    assert_eq!(seen, 4, ".compress, lock, reserve and one segment");
    let mut descriptors = 0;
    for entry in std::fs::read_dir("/proc/self/fd").expect("Linux has it").flatten() {
        let target = std::fs::read_link(entry.path()).unwrap_or_default();
        if !target.starts_with(&folder) {
            continue;
        }
        let info = std::path::Path::new("/proc/self/fdinfo").join(entry.file_name());
        let info = std::fs::read_to_string(info).expect("the descriptor is open");
        let flags = info.lines().find_map(|line| line.strip_prefix("flags:")).unwrap_or("0");
        let flags = u32::from_str_radix(flags.trim(), 8).unwrap_or(0);
        assert_ne!(flags & 0o2_000_000, 0, "{target:?} stays open in child programs");
        descriptors += 1;
    }
    assert_eq!(descriptors, 4, "the three files and their directory");
    Ok(())
}

/// A new log allocates only one small segment before its first commit. It prepares more in the
/// background, in step with the writer.
#[test]
fn new_logs_are_quick_and_small() -> Result<(), Error> {
    let outer = tempfile::tempdir().expect("a folder for the test");
    let folder = outer.path().join("data");
    let len = |name: &str| std::fs::metadata(folder.join(name)).map_or(0, |found| found.len());
    let mut log = open_log(Arc::new(FsDisk::new(&folder)), LogOptions::default())?;
    log.writer.commit(&[append(1, 100)])?;
    assert_eq!(len("segment-00000000000000000001"), 1 << 20);
    assert_eq!(len("spare"), 0, "a small log prepares nothing");

    for ordinal in 2..8 {
        log.writer.commit(&[append(ordinal, 100_000)])?;
    }
    wait_until("the next segment is prepared", || len("spare") >= 2 << 20);
    for ordinal in 8..40 {
        log.writer.commit(&[append(ordinal, 200_000)])?;
    }
    assert_eq!(len("segment-00000000000000000002"), 2 << 20);
    log.writer.close()?;
    let log = open_log(Arc::new(FsDisk::new(&folder)), LogOptions::default())?;
    assert_eq!(log.entries.len(), 39);
    Ok(())
}

/// A log whose folder was moved away stores nothing more, because nobody would find it.
#[test]
fn a_folder_that_is_gone_is_noticed() -> Result<(), Error> {
    let folder = tempfile::tempdir().unwrap();
    let (path, moved) = (folder.path().join("clinic"), folder.path().join("moved"));
    let mut log = open_log(Arc::new(FsDisk::new(&path)), SMALL)?;
    // The writer checks its directory at most once a second; a longer pause has the same effect.
    std::thread::sleep(Duration::from_millis(1_100));
    log.writer.commit(&[command(1, 10)])?;
    std::fs::rename(&path, &moved).unwrap();
    std::thread::sleep(Duration::from_millis(1_100));
    let error = log.writer.commit(&[command(2, 10)]).unwrap_err();
    assert_eq!((error.code, error.no_effect), (ErrorCode::Storage, true), "{error}");
    assert_eq!(log.writer.failure(), Some(&error));
    drop(log);
    assert_eq!(open_log(Arc::new(FsDisk::new(&moved)), SMALL)?.entries.len(), 1);
    Ok(())
}
