//! Stores and validates the files that a member copies from another one.
//!
//! They wait next to the member's own log, under names that include their source and version, so a
//! copy resumes without a record of its progress. They are written through the member's own disk,
//! which encrypts them with its own keys. Compaction deletes them like any other leftover.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use kimberlite_wire::{Error, ErrorCode};

use super::file_list::{FileList, ListedFile};
use super::install;
use crate::disk::packed_reader::{is_proven_intact, probe};
use crate::disk::packing::PackingDisk;
use crate::disk::replacement::remove_if_present;
use crate::disk::{Disk, DiskFile};
use crate::errors::storage;
use crate::format::checkpoint::CheckpointHeader;
use crate::format::file_names::{self, RECEIVED};
use crate::format::segment::SegmentHeader;
use crate::index::segment_index::CommittedExtent;
use crate::reader::LogReader;
use crate::scrub::walk::find_damage;

/// The received files in the directory of an open log.
#[derive(Clone, Debug)]
pub struct ReceivedFiles(Arc<dyn Disk>);

/// A file that is being received.
#[derive(Debug)]
pub struct IncomingFile {
    disk: Arc<dyn Disk>,
    list: Arc<FileList>,
    listed: ListedFile,
    file: Arc<dyn DiskFile>,
    written: u64,
}

impl From<&LogReader> for ReceivedFiles {
    fn from(reader: &LogReader) -> ReceivedFiles {
        ReceivedFiles(reader.index().segments.files.packing().stored().clone())
    }
}

impl ReceivedFiles {
    /// The member from which files were received, if there are any.
    pub fn source(&self) -> Option<u64> {
        self.0.list().ok()?.iter().find_map(|name| file_names::received_source(name))
    }

    /// Deletes all of them.
    pub fn discard(&self) -> Result<(), Error> {
        self.retain(&BTreeSet::new()).map(drop)
    }

    /// Deletes the files that a list does not have, and returns those that are missing. STORAGE
    /// unless they fit on the disk and leave `spare_bytes`.
    pub fn compare(&self, list: &FileList, spare_bytes: u64) -> Result<Vec<ListedFile>, Error> {
        let kept = self.retain(&list.files.iter().map(|it| list.received_name(it)).collect())?;
        let is_missing = |file: &&ListedFile| !kept.contains(&list.received_name(file));
        let missing = Vec::from_iter(list.files.iter().filter(is_missing).cloned());
        let needed = missing.iter().fold(spare_bytes, |sum, file| sum.saturating_add(file.len));
        if let Some(free) = self.0.free_bytes().filter(|free| *free < needed) {
            self.discard()?;
            let detail = format!("the files need {needed} bytes, but the disk has {free} free");
            return Err(Error::new(ErrorCode::Storage, detail));
        }
        Ok(missing)
    }

    fn retain(&self, wanted: &BTreeSet<String>) -> Result<BTreeSet<String>, Error> {
        let failed = |e| storage("delete outdated copies of another member's files", &e);
        let names = self.0.list().map_err(failed)?.into_iter();
        let (kept, outdated): (BTreeSet<String>, _) =
            names.filter(|name| name.starts_with(RECEIVED)).partition(|it| wanted.contains(it));
        outdated.iter().try_for_each(|name| remove_if_present(&*self.0, name)).map_err(failed)?;
        Ok(kept)
    }

    /// Starts receiving a file of the list.
    pub fn create(&self, list: Arc<FileList>, listed: ListedFile) -> Result<IncomingFile, Error> {
        let file = self.0.create(&file_names::unfinished(&list.received_name(&listed)));
        let file = file.map_err(|e| failed(&listed, &e))?;
        Ok(IncomingFile { disk: self.0.clone(), list, listed, file, written: 0 })
    }

    /// Makes the files of a list replace the log when it is next opened. The log must have no entry
    /// after [`FileList::last_index`], and get none until then.
    pub fn commit(&self, list: &FileList) -> Result<(), Error> {
        install::begin(&*self.0, list)
    }
}

impl IncomingFile {
    /// Where the next part starts; `None` once the file is complete.
    pub fn next_position(&self) -> Option<u64> {
        (self.written < self.listed.len).then_some(self.written)
    }

    /// Adds the next part.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.file.write_at(self.written, bytes).map_err(|e| failed(&self.listed, &e))?;
        self.written += bytes.len() as u64;
        Ok(())
    }

    /// Validates the file and makes it durable. CORRUPTION if it is damaged.
    pub fn finish(self) -> Result<(), Error> {
        if let Some(why) = self.find_damage()? {
            let detail = format!("the received copy of {} is invalid: {why}", self.listed.name);
            return Err(Error::new(ErrorCode::Corruption, detail));
        }
        let IncomingFile { disk, list, listed, file, .. } = self;
        file.sync_data().map_err(|e| failed(&listed, &e))?;
        drop(file);
        let name = list.received_name(&listed);
        disk.rename(&file_names::unfinished(&name), &name).map_err(|e| failed(&listed, &e))
    }

    /// Footers and runs are validated whenever they are read, and rebuilt if they are damaged.
    fn find_damage(&self) -> Result<Option<&'static str>, Error> {
        let (file, failed) = (&*self.file, |e| failed(&self.listed, &e));
        if self.written != self.listed.len {
            return Ok(Some("it has the wrong length"));
        }
        if self.listed.name == self.list.checkpoint.file_name() {
            let mut bytes = vec![0; self.written as usize];
            file.read_at(0, &mut bytes).map_err(failed)?;
            let is_intact =
                CheckpointHeader::decode(&bytes).is_some_and(|(it, _)| it == self.list.checkpoint);
            return Ok((!is_intact).then_some("it does not match its checksum"));
        }
        let Some(segment) = self.listed.segment() else { return Ok(None) };
        let Some(extent) = extent(&self.list.checkpoint, segment) else {
            return Ok(Some("the checkpoint does not cover it"));
        };
        if let Some(packed) = probe(file).map_err(failed)?
            && (packed.segment, packed.len) == (extent.header, extent.end)
            && is_proven_intact(file, &packed).map_err(failed)?
        {
            return Ok(None);
        }
        find_damage(extent, PackingDisk::read_as_segment(self.disk.clone(), self.file.clone()))
    }
}

fn extent(checkpoint: &CheckpointHeader, segment: u64) -> Option<CommittedExtent> {
    let summary = *checkpoint.complete.get(usize::try_from(segment.checked_sub(1)?).ok()?)?;
    let (identity, first_index) = (checkpoint.identity, summary.first_index);
    Some(CommittedExtent {
        header: SegmentHeader { identity, segment, first_index },
        end: summary.end,
        next_index: summary.last_index.checked_add(1)?,
        summary: Some(summary),
    })
}

fn failed(file: &ListedFile, error: &io::Error) -> Error {
    storage(format_args!("store another member's {}", file.name), error)
}
