//! Creates a new log.

use std::io;
use std::sync::Arc;

use kimberlite_wire::{Error, ErrorCode};

use super::{Recovered, segment_indexer};
use crate::disk::open_files::OpenFiles;
use crate::disk::{Disk, DiskFile, Preallocation};
use crate::errors::storage;
use crate::format::file_names;
use crate::format::segment::{LogIdentity, SEGMENT_HEADER_BYTES, SegmentHeader};
use crate::format::segment_summary::LogCursor;
use crate::index::LogIndex;
use crate::index::segment_index::SegmentIndex;
use crate::index::state_machine::Database;
use crate::options::LogOptions;
use crate::space::segment::WritableSegment;
use crate::space::{PreparedFiles, first_segment_size};
use crate::uncommitted::UncommittedTail;

pub(super) fn create(
    files: &Arc<OpenFiles>,
    options: &LogOptions,
    database: Option<Arc<dyn Database>>,
) -> Result<Recovered, Error> {
    let identity = random_identity()?;
    let header = SegmentHeader { identity, segment: 1, first_index: 1 };
    let created = create_segment(files.disk(), options, &header);
    let (file, len) = created.map_err(|e| storage("create the first segment of a log", &e))?;
    let mut active = WritableSegment::existing(files, options, 1, file, len);
    active.end = SEGMENT_HEADER_BYTES;
    active.first_index = 1;
    let cache_bytes = options.index_cache_bytes;
    let segments = SegmentIndex::new(files.clone(), identity, cache_bytes, Vec::new(), 0, &[]);
    let index = LogIndex { segments: Arc::new(segments) };
    Ok(Recovered {
        tail: UncommittedTail::ALONE,
        identity,
        cursor: LogCursor::START,
        active,
        indexer: segment_indexer(options, &index, database, Vec::new(), 0),
        index,
        ends_cleanly: true,
        prepared: PreparedFiles::default(),
        is_new: true,
    })
}

/// Creates the first segment of a member that joins the database with this id.
pub(crate) fn create_empty(
    files: &OpenFiles,
    options: &LogOptions,
    log_id: [u8; 16],
) -> Result<(), Error> {
    let identity = LogIdentity { log_id, ..random_identity()? };
    let header = SegmentHeader { identity, segment: 1, first_index: 1 };
    let created = create_segment(files.disk(), options, &header);
    created.map(drop).map_err(|e| storage("create the first segment of a log", &e))
}

pub(crate) fn random_identity() -> Result<LogIdentity, Error> {
    let mut random = [0; 20];
    getrandom::fill(&mut random).map_err(|e| {
        Error::new(ErrorCode::Storage, format!("cannot get random bytes for a log id: {e}"))
    })?;
    let (mut log_id, mut salt) = ([0; 16], [0; 4]);
    log_id.copy_from_slice(&random[..16]);
    salt.copy_from_slice(&random[16..]);
    Ok(LogIdentity { log_id, salt: u32::from_le_bytes(salt) })
}

/// Writes a segment without entries completely before it gets its name.
pub(crate) fn create_segment(
    disk: &dyn Disk,
    options: &LogOptions,
    header: &SegmentHeader,
) -> io::Result<(Arc<dyn DiskFile>, u64)> {
    let len = match disk.preallocation() {
        Preallocation::None => SEGMENT_HEADER_BYTES,
        Preallocation::Foreground | Preallocation::Background => first_segment_size(options),
    };
    let file = disk.create(file_names::SPARE)?;
    file.lock()?;
    file.clear(0..len)?;
    file.write_at(0, &header.encode())?;
    file.sync_data()?;
    disk.rename(file_names::SPARE, &file_names::segment(header.segment))?;
    disk.sync_names()?;
    // Only now, because without a segment this file counts as the remains of a database.
    if header.segment == 1 && disk.preallocation() != Preallocation::None {
        disk.create(file_names::COMPRESS)?;
        disk.sync_names()?;
    }
    Ok((file, len))
}
