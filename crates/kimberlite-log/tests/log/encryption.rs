//! Wrong keys, and damaged or substituted files, never make an encrypted log lose data silently.

use std::collections::BTreeMap;
use std::io::{Seek, SeekFrom, Write};
use std::sync::Arc;

use kimberlite_log::{
    Disk, EncryptedDisk, EncryptedTemporaryFile, FaultyDisk, FsDisk, KeyStatus, LogOptions,
    LogRepair, MemberLog, ReadOnlyLog, Scrubber, check_folder, salvage, segment_file,
};
use kimberlite_wire::{Error, ErrorCode};

use crate::common::counting::Counting;
use crate::common::encrypted::{content, keys, stored_at};
use crate::common::{Opened, command, open_log};

const OPTIONS: LogOptions =
    LogOptions { segment_bytes: 4096, reserve_bytes: 0, ..LogOptions::DEFAULT };

fn encrypted(disk: &FaultyDisk, names: &str) -> Result<Arc<dyn Disk>, Error> {
    Ok(Arc::new(EncryptedDisk::new(Arc::new(disk.clone()), keys(names))?))
}

fn open(disk: &FaultyDisk, names: &str) -> Result<Opened, Error> {
    open_log(encrypted(disk, names)?, OPTIONS)
}

/// Two segments that were converted after a crash, and so have four groups to a sector.
fn written() -> FaultyDisk {
    let disk = FaultyDisk::new(1);
    let mut log = open_log(Arc::new(disk.clone()), OPTIONS).unwrap();
    (1..=42).for_each(|n| drop(log.writer.commit(&[command(n, 8)]).unwrap()));
    drop(log);
    assert_eq!(disk.list().unwrap(), [".compress".into(), segment_file(1), segment_file(2)]);
    convert(&disk, "1p");
    disk
}

fn convert(disk: &FaultyDisk, names: &str) {
    let disk = EncryptedDisk::new(Arc::new(disk.clone()), keys(names)).unwrap();
    let _lock = disk.lock().unwrap();
    while disk.convert_step().unwrap().is_some() {}
}

fn files(disk: &FaultyDisk) -> BTreeMap<String, Vec<u8>> {
    disk.list().unwrap().into_iter().map(|name| (name.clone(), content(disk, &name))).collect()
}

fn changed(disk: &FaultyDisk, segment: u64, change: impl FnOnce(&mut Vec<u8>)) -> FaultyDisk {
    let (copy, mut bytes) = (disk.duplicate(), content(disk, &segment_file(segment)));
    change(&mut bytes);
    copy.set_content(&segment_file(segment), &bytes);
    copy
}

fn code<T>(result: Result<T, Error>) -> Option<ErrorCode> {
    result.err().map(|error| error.code)
}

/// Every way to open a directory fails without the key, before it writes anything.
#[test]
fn a_missing_or_wrong_key_changes_nothing() {
    let (alone, member) = (written(), written());
    drop(MemberLog::adopt(open(&member, "1").unwrap().writer).unwrap());
    let (raw, raw_member) = (Arc::new(alone.clone()), Arc::new(member.clone()));
    let (before, database) = (alone.operations() + member.operations(), Arc::<Counting>::default());
    let codes = [
        code(open(&alone, "2")),
        code(open(&alone, "2p")),
        code(open_log(raw.clone(), OPTIONS)),
        code(check_folder(&alone, &OPTIONS)),
        code(ReadOnlyLog::open(raw.clone())),
        code(salvage(raw.clone(), Default::default())),
        code(LogRepair::open(raw)),
        code(MemberLog::truncate_at_damage(raw_member.clone())),
        code(MemberLog::open(raw_member, OPTIONS, &mut Counting::default(), database)),
    ];
    assert_eq!(codes, [Some(ErrorCode::KeyUnavailable); 9]);
    assert_eq!(alone.operations() + member.operations(), before);
}

/// Even a plaintext copy of the right segment is rejected, at startup and while the log is open.
#[test]
fn a_substituted_plaintext_file_is_rejected() {
    let (disk, name) = (written(), segment_file(1));
    let log = open(&disk, "1").unwrap();
    disk.set_content(&name, &content(&*encrypted(&disk, "1").unwrap(), &name));
    assert_eq!(code(Scrubber::from(&log.reader).check(1)), Some(ErrorCode::KeyUnavailable));
    drop(log);
    let error = encrypted(&disk, "1").unwrap_err();
    assert!(error.code == ErrorCode::KeyUnavailable && error.detail.contains(&name), "{error}");
    assert_eq!(open(&disk, "1p").unwrap().entries.len(), 42);
}

/// Sectors with equal content are not interchangeable, within a file or between files.
#[test]
fn a_moved_sector_is_invalid() {
    let (disk, [first, second]) = (FaultyDisk::new(1), [1, 2].map(segment_file));
    for name in [&first, &second] {
        encrypted(&disk, "1").unwrap().create(name).unwrap().write_at(0, &[7; 1440]).unwrap();
    }
    for (source, position, is_moved) in
        [(&first, 480, false), (&first, 0, true), (&second, 480, true)]
    {
        let sector = &content(&disk, source)[stored_at(position)..][..512];
        let moved =
            changed(&disk, 1, |bytes| bytes[stored_at(480)..][..512].copy_from_slice(sector));
        let read = content(&*encrypted(&moved, "1").unwrap(), &first);
        let is_intact: Vec<bool> = read.chunks(480).map(|sector| sector == [7; 480]).collect();
        assert_eq!(is_intact, [true, !is_moved, true]);
    }
}

/// One bit invalidates a whole sector, including the frames that prove earlier groups durable. That
/// is reported, not truncated; in a header copy or unused space it is harmless.
#[test] // slow
fn no_flipped_bit_loses_entries_silently() {
    let disk = written();
    let last = open(&disk.duplicate(), "1").unwrap().entries[41].1;
    let used =
        8192..stored_at(last.position as usize + last.entry_len as usize).next_multiple_of(512);
    for at in (0..64).chain(4096..4160).chain(8192..used.end + 1024).step_by(7) {
        let damaged = changed(&disk, 2, |bytes| bytes[at] ^= 1 << (at % 8));
        let (before, names) = (files(&damaged), ["1", "1p"][at % 2]);
        let opened = open(&damaged, names).map(|log| log.entries.len()).map_err(|e| e.code);
        assert_eq!(opened, if used.contains(&at) { Err(ErrorCode::Corruption) } else { Ok(42) });
        if opened.is_err() {
            assert!(files(&damaged) == before, "byte {at}");
            let report = salvage(encrypted(&damaged, names).unwrap(), Default::default()).unwrap();
            assert!(report.ended_at.is_some() && report.last_index >= 32, "byte {at}");
            assert_eq!(open(&damaged, names).unwrap().entries.len() as u64, report.last_index);
        }
    }
}

/// One copy of the header restores the other. Without both, `.headers` or an open handle restores
/// them; failing that, the file is damaged rather than torn.
#[test]
fn headers_are_redundant() {
    let (disk, name) = (written(), segment_file(2));
    let header = |disk: &FaultyDisk| content(disk, &name)[..8192].to_vec();
    for (names, filler) in [("1", 0), ("1", 9), ("1p", 0), ("1p", 9)] {
        let lost = changed(&disk, 2, |bytes| bytes[..8192].fill(filler));
        assert_eq!(KeyStatus::read(&lost), KeyStatus::read(&disk));
        let restored = lost.duplicate();
        assert_eq!(open(&restored, names).unwrap().entries.len(), 42);
        assert!(header(&restored) == header(&disk));
        lost.remove(".headers").unwrap();
        assert_eq!(code(open(&lost, names)), Some(ErrorCode::Corruption));
        for page in [0..4096, 4096..8192] {
            let damaged = changed(&disk, 2, |bytes| bytes[page].fill(filler));
            let log = open(&damaged, names).unwrap();
            assert!(log.entries.len() == 42 && header(&damaged) == header(&disk));
            damaged.open(&name).unwrap().write_at(0, &[filler; 8192]).unwrap();
            assert!(Scrubber::from(&log.reader).check(2).unwrap().is_empty());
            assert!(header(&damaged) == header(&disk));
        }
    }
}

/// The copy of a header follows a rotation, is rebuilt, and overrules another file's header. It
/// also keeps a directory from being opened without its key.
#[test]
fn header_copies_stay_current() {
    let disk = written();
    convert(&disk, "21");
    for _ in 0..2 {
        let foreign = &content(&disk, &segment_file(1))[..8192];
        let misdirected = changed(&disk, 2, |bytes| bytes[..8192].copy_from_slice(foreign));
        assert_eq!(open(&misdirected, "2").unwrap().entries.len(), 42);
        disk.remove(".headers").unwrap();
        open(&disk, "2").unwrap();
    }
    let lost = (1..=2).fold(disk, |disk, n| changed(&disk, n, |bytes| bytes[..8192].fill(0)));
    assert_eq!(code(open(&lost, "1")), Some(ErrorCode::KeyUnavailable));
    assert_eq!(code(open_log(Arc::new(lost), OPTIONS)), Some(ErrorCode::KeyUnavailable));
}

/// Written zeroes are data and a zeroed sector is not, in both versions and after a rotation.
/// Version 2 stored long runs of zeroes as unwritten sectors, which must stay readable.
#[test]
fn a_zeroed_sector_is_not_data() {
    for (version, sectors, is_data) in
        [(3, 0, true), (3, 1, false), (3, 128, false), (2, 127, false), (2, 128, true)]
    {
        let (disk, name) = (FaultyDisk::new(1), segment_file(1));
        let mut header = content(&written(), &name)[..4096].to_vec();
        header[8] = version;
        let crc = crc32c::crc32c(&header[8..64]);
        header[4..8].copy_from_slice(&crc.to_le_bytes());
        disk.set_content(&name, &header.repeat(2));
        let file = |disk: &FaultyDisk| encrypted(disk, "12").unwrap().open(&name).unwrap();
        file(&disk).write_at(0, &vec![0; 200 * 480]).unwrap();
        assert_eq!(content(&disk, &name)[8], 3, "earlier releases must reject it");
        let disk = changed(&disk, 1, |bytes| bytes[stored_at(480)..][..sectors * 512].fill(0));
        for _ in 0..2 {
            let mut read = [1; 64];
            file(&disk).read_at(500, &mut read).unwrap();
            assert_eq!(read == [0; 64], is_data, "version {version}, {sectors} sectors");
            convert(&disk, "21");
        }
    }
}

/// An unknown version or flag, such as the one reserved for compression, is not taken for damage.
#[test]
fn later_headers_are_rejected() {
    for at in [8, 10] {
        let later = changed(&written(), 2, |bytes| {
            bytes[at] += 1;
            let crc = crc32c::crc32c(&bytes[8..64]);
            bytes[4..8].copy_from_slice(&crc.to_le_bytes());
        });
        assert_eq!(code(open(&later, "1")), Some(ErrorCode::VersionMismatch));
    }
}

/// Handles that write different bytes of one sector disturb neither each other nor a reader.
#[test]
fn handles_share_a_sector() {
    let (directory, name) = (tempfile::tempdir().unwrap(), segment_file(1));
    let disk = EncryptedDisk::new(Arc::new(FsDisk::new(directory.path())), keys("1")).unwrap();
    let _lock = disk.lock().unwrap();
    drop(disk.create(&name).unwrap());
    std::thread::scope(|scope| {
        for position in [0, 100, 476] {
            let file = disk.open(&name).unwrap();
            scope.spawn(move || {
                for number in 0..100u64 {
                    let mut read = [0; 8];
                    file.write_at(position, &number.to_le_bytes()).unwrap();
                    file.read_at(position, &mut read).unwrap();
                    assert_eq!(u64::from_le_bytes(read), number);
                }
            });
        }
    });
}

/// SQLite has no checksums, so a temporary file reports damage itself.
#[test]
fn temporary_files_truncate_and_report_damage() {
    let (mut raw, mut buffer) = (tempfile::tempfile().unwrap(), [1; 3000]);
    let mut file = EncryptedTemporaryFile::new(raw.try_clone().unwrap()).unwrap();
    for len in [0, 1, 480, 1000] {
        file.write_at(0, &[7; 2000]).and_then(|()| file.set_len(len as u64)).unwrap();
        assert_eq!(file.read_at(0, &mut buffer).unwrap(), len);
        file.set_len(2500).unwrap();
        let count = file.read_at(0, &mut buffer).unwrap();
        assert_eq!(buffer[..count], [vec![7; len], vec![0; 2500 - len]].concat());
    }
    file.write_at(1500, &[1]).unwrap();
    for len in [16, 512] {
        raw.seek(SeekFrom::Start(8192)).and_then(|_| raw.write_all(&vec![0; len])).unwrap();
        assert!(file.read_at(0, &mut buffer).is_err() && file.write_at(9, &[1]).is_err());
    }
}
