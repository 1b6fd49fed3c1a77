//! Repairs complete segments from their parity files. The result has the original bytes, so
//! footers, runs and checkpoints stay valid.

use std::io;
use std::sync::Arc;

use kimberlite_wire::{Error, ErrorCode};

use crate::disk::packing::PackingDisk;
use crate::disk::parity_file::{self, Reconstruction};
use crate::disk::{Disk, DiskFile};
use crate::errors::storage;
use crate::format::file_names;
use crate::format::segment::{SEGMENT_HEADER_BYTES, SegmentHeader};
use crate::format::segment_summary::LogCursor;
use crate::scan::SegmentScanner;

/// Returns whether the segment is damaged, and its parity file repairs all of the damage.
pub(crate) fn repair(disk: &PackingDisk, segment: u64, dry_run: bool) -> Result<bool, Error> {
    let failed = |e| storage(format_args!("repair segment {segment} from its parity file"), &e);
    let Some(parity) = parity_file::load(disk, segment) else { return Ok(false) };
    let header = parity.header;
    let reconstruction = match Reconstruction::new(disk, parity) {
        Ok(Some(reconstruction)) => reconstruction,
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed(error)),
        _ => return Ok(false),
    };
    // An operator may have put another version in the segment's place, which must stay.
    let file = disk.open_for_reading(&file_names::segment(segment)).map_err(failed)?;
    if !is_damaged_version(file, header)? {
        return Ok(false);
    }
    if !dry_run {
        reconstruction.commit(disk).map_err(failed)?;
        tracing::warn!(segment, "repaired a damaged segment from its parity file");
    }
    Ok(true)
}

/// Whether a file is neither an intact, complete segment, nor a part of another log.
fn is_damaged_version(file: Arc<dyn DiskFile>, expected: SegmentHeader) -> Result<bool, Error> {
    let mut bytes = [0; SEGMENT_HEADER_BYTES as usize];
    match file.read_at(0, &mut bytes).map(|_| SegmentHeader::decode(&bytes)) {
        Ok(Ok(header)) if header != expected => return Ok(false),
        Ok(Ok(_)) => {}
        Ok(Err(_)) | Err(_) => return Ok(true),
    }
    let cursor = &mut LogCursor { next_index: expected.first_index, ..LogCursor::START };
    let identity = expected.identity;
    let mut scanner = SegmentScanner { identity, cursor, visit: &mut |_, _| Ok(()) };
    match scanner.scan(expected.segment, &file, SEGMENT_HEADER_BYTES) {
        Ok(end) => Ok(!end.sealed),
        // A bad sector is damage, too.
        Err(error) if matches!(error.code, ErrorCode::Corruption | ErrorCode::Storage) => Ok(true),
        Err(error) => Err(error),
    }
}
