//! Backup reports that wait in the data directory, because their author could not write to the log.
//!
//! A file is never changed, and is deleted only after a newer file or the log has its content, so
//! processes need no lock. The files contain
//! no event data, and are not encrypted.

use std::io;

use kimberlite_log::Disk;
use kimberlite_wire::codec::{Field, Reader};
use kimberlite_wire::{BackupGeneration, BackupState, Error, ErrorCode, limit};

use crate::state::Backups;

const PREFIX: &str = ".backup-";
const UNFINISHED: &str = ".unfinished";
const VERSION: u8 = 1;
const MAX_FILE_BYTES: u64 = 1 << 20;
/// How often reading starts again because the files have changed.
const READ_ATTEMPTS: usize = 16;

/// A backup report in a data directory.
#[derive(Debug)]
pub struct ReportFile {
    /// The file's name, which is unique in a cluster.
    pub name: String,
    /// An unreadable file stands for a backup with the file's name that may contain anything.
    pub report: BackupState,
}

impl ReportFile {
    pub(crate) fn is_readable(&self) -> bool {
        self.name != self.report.location
    }
}

/// Makes the erasure requests of the database on a disk wait for a backup, even while another
/// process has it open. It blocks until the report is durable.
pub fn leave_backup_report(
    disk: &dyn Disk,
    log_id: [u8; 16],
    report: BackupState,
) -> Result<(), Error> {
    if report.generations.is_empty() {
        return Err(Error::invalid("generations is empty; only the database can forget a backup"));
    }
    let (files, mut known) = (read_all(disk, log_id, u64::MAX)?, Backups::default());
    files.iter().for_each(|file| known.add_unordered(file.report.clone()));
    check(&report, &known, u64::MAX)?;
    let report = known.merged(report);
    if known.get(&report.location) == Some(&report) {
        return Ok(());
    }
    let number = |file: &ReportFile| file.name.split('-').nth(1)?.parse::<u64>().ok();
    let next = files.iter().filter_map(number).max().unwrap_or(0).saturating_add(1);
    let unique = getrandom::u64().map_err(|e| failed(disk, &io::Error::other(e.to_string())))?;
    let name = format!("{PREFIX}{next:010}-{unique:016x}");
    write(disk, &name, &encode(log_id, &report)).map_err(|e| failed(disk, &e))?;
    remove(disk, &names_of(&files, &report.location))
}

/// Validates a report for a database that is at a position.
pub(crate) fn check(report: &BackupState, known: &Backups, position: u64) -> Result<(), Error> {
    let (length, max) = (report.location.len() as u64, limit::BACKUP_LOCATION_BYTES);
    let others = known.all().filter(|other| other.location != report.location);
    let count = others.chain([report]).map(|backup| backup.generations.len() as u64).sum();
    let newest = newest_removal(report);
    Err(if length == 0 {
        Error::invalid("location is empty; name the backup's directory or bucket")
    } else if length > max {
        Error::limit("the length of location in bytes", length, max)
    } else if count > limit::BACKUP_GENERATIONS && !report.generations.is_empty() {
        Error::limit("the number of reported generations", count, limit::BACKUP_GENERATIONS)
    } else if newest > position {
        Error::invalid(format!(
            "the report names a removal at position {newest}, but the database is at {position}"
        ))
    } else {
        return Ok(());
    })
}

fn newest_removal(report: &BackupState) -> u64 {
    let cleaned = report.generations.iter().map(|generation| generation.clean_through);
    cleaned.fold(report.last_removal, u64::max)
}

/// The files, oldest first, as they apply to a log that is at a position.
pub(crate) fn read_all(
    disk: &dyn Disk,
    log_id: [u8; 16],
    position: u64,
) -> Result<Vec<ReportFile>, Error> {
    let load = |name: &String| {
        let report = match read(disk, name) {
            Some((id, report)) if id == log_id && newest_removal(&report) <= position => report,
            // Its positions belong to another history, such as the one before a truncation.
            Some((_, report)) => unbounded(
                report.location,
                &Vec::from_iter(report.generations.iter().map(|g| g.number)),
            ),
            None => unbounded(name.clone(), &[0]),
        };
        ReportFile { name: name.clone(), report }
    };
    for _ in 0..READ_ATTEMPTS {
        let before = names(disk)?;
        let files = before.iter().map(load).collect();
        if names(disk)? == before {
            return Ok(files);
        }
    }
    Err(Error::new(ErrorCode::Overloaded, "the backup reports keep changing; try again"))
}

/// A backup whose generations may contain any event.
fn unbounded(location: String, numbers: &[u64]) -> BackupState {
    let generation =
        |&number: &u64| BackupGeneration { number, position: u64::MAX, clean_through: 0 };
    BackupState { location, last_removal: 0, generations: numbers.iter().map(generation).collect() }
}

/// The names of the files that describe a location.
pub(crate) fn names_of(files: &[ReportFile], location: &str) -> Vec<String> {
    let matching = files.iter().filter(|file| file.report.location == location);
    matching.map(|file| file.name.clone()).collect()
}

/// Deletes the report files with these names, and ignores any other name.
pub(crate) fn remove(disk: &dyn Disk, obsolete: &[String]) -> Result<(), Error> {
    for name in names(disk)?.iter().filter(|name| obsolete.contains(name)) {
        match disk.remove(name).and_then(|()| disk.sync_names()) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(failed(disk, &e)),
            _ => {}
        }
    }
    Ok(())
}

fn names(disk: &dyn Disk) -> Result<Vec<String>, Error> {
    let mut names = disk.list().map_err(|e| failed(disk, &e))?;
    names.retain(|name| name.starts_with(PREFIX) && !name.ends_with(UNFINISHED));
    names.sort_unstable();
    Ok(names)
}

fn encode(log_id: [u8; 16], report: &BackupState) -> Vec<u8> {
    let mut bytes = vec![VERSION];
    log_id.put(&mut bytes);
    report.put(&mut bytes);
    bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
    bytes
}

fn read(disk: &dyn Disk, name: &str) -> Option<([u8; 16], BackupState)> {
    let file = disk.open_for_reading(name).ok()?;
    let mut bytes = vec![0; file.len().ok()?.min(MAX_FILE_BYTES) as usize];
    file.read_at(0, &mut bytes).ok()?;
    let (body, _) =
        bytes.split_last_chunk().filter(|(b, crc)| crc32c::crc32c(b).to_le_bytes() == **crc)?;
    let reader = &mut Reader::new(body.strip_prefix(&[VERSION])?);
    Some((Field::take(reader).ok()?, Field::take(reader).ok()?))
}

fn write(disk: &dyn Disk, name: &str, bytes: &[u8]) -> io::Result<()> {
    let unfinished = format!("{name}{UNFINISHED}");
    let file = disk.create(&unfinished)?;
    #[cfg(unix)]
    share(disk, &unfinished);
    let written = file.write_at(0, bytes).and_then(|()| file.sync_data());
    written.and_then(|()| disk.rename(&unfinished, name)).inspect_err(|_| {
        _ = disk.remove(&unfinished);
    })?;
    disk.sync_names()
}

/// Gives a file to the directory's owner, because backups often run as root. After a failure, the
/// file may be unreadable, which still keeps requests open.
#[cfg(unix)]
fn share(disk: &dyn Disk, name: &str) {
    use std::os::unix::fs::{MetadataExt, lchown};

    use kimberlite_log::{EncryptedDisk, FsDisk};

    let plain = disk.as_any().and_then(|disk| disk.downcast_ref()).map(FsDisk::folder);
    if let Some(directory) = plain.or_else(|| EncryptedDisk::of(disk)?.path())
        && let Ok(metadata) = directory.metadata()
    {
        _ = lchown(directory.join(name), Some(metadata.uid()), Some(metadata.gid()));
    }
}

fn failed(disk: &dyn Disk, error: &io::Error) -> Error {
    let detail = format!("cannot access the backup reports in {}: {error}", disk.description());
    Error::new(ErrorCode::Storage, detail)
}
