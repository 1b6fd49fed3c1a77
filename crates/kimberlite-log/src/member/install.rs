//! Replaces a member's log with the files that it has received.
//!
//! The list of the files is written to `.replacing`, and the old log is deleted. The list is then
//! renamed to `.placing`, and the received files get their final names. Opening the directory
//! repeats the step that a crash has interrupted. The member keeps its id and its vote.

use std::collections::BTreeSet;
use std::io;

use kimberlite_wire::codec::{Field, Reader};
use kimberlite_wire::{Error, ErrorCode};

use super::file_list::FileList;
use super::vote_file::VoteFile;
use crate::disk::Disk;
use crate::disk::atomic_write::{unthrottled, write_atomically};
use crate::errors::storage;
use crate::format::file_names::{
    self, COMPACTED, LAST_REMOVAL, LINEAGE, PLACING, REPLACING, SCRUB,
};
use crate::format::segment::SegmentHeader;
use crate::format::vote::VoteRecord;
use crate::options::LogOptions;
use crate::recovery::create::create_segment;

/// Enough for the files of a million segments.
const MAX_LIST_BYTES: u64 = 256 << 20;

pub(super) fn begin(disk: &dyn Disk, list: &FileList) -> Result<(), Error> {
    let mut bytes = Vec::new();
    list.put(&mut bytes);
    disk.sync_names().map_err(failed)?;
    write_atomically(disk, REPLACING, &bytes, &mut unthrottled).map(drop).map_err(failed)
}

/// STORAGE while the directory may have parts of two logs.
pub(super) fn check_finished(disk: &dyn Disk) -> Result<(), Error> {
    if disk.list().map_err(failed)?.iter().any(|name| name == REPLACING || name == PLACING) {
        let detail = "this member's log is being replaced with a copy; start its server to finish";
        return Err(Error::new(ErrorCode::Storage, detail));
    }
    Ok(())
}

/// Does what remains, if anything. The directory must be locked.
pub(super) fn finish(
    disk: &dyn Disk,
    options: &LogOptions,
    vote_file: &mut VoteFile,
) -> Result<(), Error> {
    let names = BTreeSet::from_iter(disk.list().map_err(failed)?);
    let Some(marker) = [PLACING, REPLACING].into_iter().find(|it| names.contains(*it)) else {
        return Ok(());
    };
    // An earlier process may have ended before its last change was durable.
    disk.sync_names().map_err(failed)?;
    let is_complete = |list: &FileList| {
        marker == PLACING || list.files.iter().all(|it| names.contains(&list.received_name(it)))
    };
    let Some(list) = read_list(disk, marker).map_err(failed)?.filter(is_complete) else {
        // If a part of the log is gone already, the member recovers as from any other loss.
        tracing::warn!("the files from another member are incomplete, and are not used");
        return disk.remove(marker).and_then(|()| disk.sync_names()).map_err(failed);
    };
    if marker == REPLACING {
        delete_log(disk, &names).map_err(failed)?;
    }
    let identity = list.checkpoint.identity;
    vote_file.replace(VoteRecord { log_id: identity.log_id, ..vote_file.record })?;
    place(disk, options, &list, &names).map_err(failed)?;
    tracing::info!(position = list.last_index(), "the log now has the files from another member");
    Ok(())
}

fn read_list(disk: &dyn Disk, marker: &str) -> io::Result<Option<FileList>> {
    let file = disk.open_for_reading(marker)?;
    let mut bytes = vec![0; file.len()?.min(MAX_LIST_BYTES) as usize];
    file.read_at(0, &mut bytes)?;
    Ok(FileList::take(&mut Reader::new(&bytes)).ok())
}

fn delete_log(disk: &dyn Disk, names: &BTreeSet<String>) -> io::Result<()> {
    let is_part = |name: &&String| {
        file_names::is_data(name) || [COMPACTED, LAST_REMOVAL, LINEAGE, SCRUB].contains(&&name[..])
    };
    names.iter().filter(is_part).try_for_each(|name| disk.remove(name))?;
    disk.sync_names()?;
    disk.rename(REPLACING, PLACING)?;
    disk.sync_names()
}

fn place(
    disk: &dyn Disk,
    options: &LogOptions,
    list: &FileList,
    names: &BTreeSet<String>,
) -> io::Result<()> {
    for file in &list.files {
        let received = list.received_name(file);
        if names.contains(&received) {
            disk.rename(&received, &file.name)?;
        }
    }
    // The last seal may prove that the next segment existed.
    let (identity, segment) = (list.checkpoint.identity, list.checkpoint.segment);
    let header = SegmentHeader { identity, segment, first_index: list.last_index() + 1 };
    create_segment(disk, options, &header)?.0.unlock();
    disk.remove(PLACING)?;
    disk.sync_names()
}

fn failed(error: io::Error) -> Error {
    storage("replace the log with the files from another member", &error)
}
