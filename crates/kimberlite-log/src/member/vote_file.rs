//! Keeps a member's vote on the disk.
//!
//! Every vote is written to both slots, the first one first. A damaged slot therefore never brings
//! back a vote older than the last one that was saved, with which the member could vote twice.

use std::io;
use std::sync::Arc;

use kimberlite_wire::{Error, ErrorCode};

use crate::disk::atomic_write::{unthrottled, write_atomically};
use crate::disk::{Disk, DiskFile};
use crate::errors::storage;
use crate::format::file_names::VOTE;
use crate::format::vote::{VOTE_RECORD_BYTES, VOTE_SLOT_BYTES, Vote, VoteRecord};
use crate::space::repairs::refresh;

const SLOTS: [u64; 2] = [0, VOTE_SLOT_BYTES as u64];

#[derive(Debug)]
pub(super) struct VoteFile {
    file: Arc<dyn DiskFile>,
    pub(super) record: VoteRecord,
}

impl VoteFile {
    pub(super) fn create(disk: &dyn Disk, record: VoteRecord) -> Result<VoteFile, Error> {
        let mut slot = record.encode().to_vec();
        slot.resize(VOTE_SLOT_BYTES, 0);
        let written = write_atomically(disk, VOTE, &slot.repeat(2), &mut unthrottled);
        let file = written.and_then(|_| disk.open(VOTE));
        Ok(VoteFile { file: file.map_err(|e| storage("create the vote file", &e))?, record })
    }

    /// Reads the vote, and repairs a slot that lacks it.
    pub(super) fn open(disk: &dyn Disk) -> Result<VoteFile, Error> {
        let folder = disk.description();
        let failed = |e| storage(format_args!("open the vote file in {folder}"), &e);
        let file = disk.open(VOTE).map_err(failed)?;
        refresh(&*file).map_err(failed)?;
        let (record, copies) = read_slots(&*file, &folder)?;
        if let Some(stale) = copies.iter().position(|copy| *copy != Some(record)) {
            write_slot(&*file, SLOTS[stale], &record).map_err(failed)?;
        }
        Ok(VoteFile { file, record })
    }

    pub(super) fn save(&mut self, vote: Vote) -> Result<(), Error> {
        self.replace(VoteRecord { vote, ..self.record })
    }

    pub(super) fn replace(&mut self, record: VoteRecord) -> Result<(), Error> {
        for slot in SLOTS {
            write_slot(&*self.file, slot, &record).map_err(|e| storage("save the vote", &e))?;
        }
        self.record = record;
        Ok(())
    }
}

/// Reads the vote without repairing anything.
pub(crate) fn read(disk: &dyn Disk) -> Result<VoteRecord, Error> {
    let folder = disk.description();
    let file = disk.open(VOTE);
    let file = file.map_err(|e| storage(format_args!("open the vote file in {folder}"), &e))?;
    Ok(read_slots(&*file, &folder)?.0)
}

/// Like [`read`], for those who cast no vote: a damaged file must not keep them from the entries.
pub(crate) fn read_if_intact(disk: &dyn Disk) -> Result<VoteRecord, Error> {
    match read(disk) {
        Err(error) if error.code == ErrorCode::Corruption => Ok(VoteRecord::UNKNOWN),
        other => other,
    }
}

/// The vote, and what each slot has.
fn read_slots(
    file: &dyn DiskFile,
    folder: &str,
) -> Result<(VoteRecord, [Option<VoteRecord>; 2]), Error> {
    let failed = |e| storage(format_args!("read the vote file in {folder}"), &e);
    let mut copies = [None; 2];
    for (copy, slot) in copies.iter_mut().zip(SLOTS) {
        let mut bytes = [0; VOTE_RECORD_BYTES];
        file.read_at(slot, &mut bytes).map_err(failed)?;
        *copy = VoteRecord::decode(&bytes).map_err(|version| {
            let detail = format!(
                "the vote file in {folder} has format {version}, which this version does not \
                     support; open it with the version that wrote it or a newer one"
            );
            Error::new(ErrorCode::VersionMismatch, detail)
        })?;
    }
    let record = copies[0].or(copies[1]).ok_or_else(|| {
        let detail = format!(
            "the vote file in {folder} is damaged, and with an older vote this member could vote \
             twice; if a majority of other members is intact, replace it with a new one"
        );
        Error::new(ErrorCode::Corruption, detail)
    })?;
    Ok((record, copies))
}

fn write_slot(file: &dyn DiskFile, slot: u64, record: &VoteRecord) -> io::Result<()> {
    file.write_at(slot, &record.encode())?;
    file.sync_data()
}
