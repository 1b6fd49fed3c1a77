//! Lists and reads the files that another member copies instead of replaying the log: a checkpoint
//! at the end of a segment, and the segments, footers and runs before it, as they are stored.
//!
//! The log keeps compacting, compressing and merging during a copy. A list describes a state that
//! a crash could have left, and each file has a version. A receiver that has every file of one list
//! in its version therefore has a valid log, however long it took to get them.

use std::hash::Hasher;
use std::io;
use std::sync::Arc;

use kimberlite_wire::Error;
use kimberlite_wire::codec::{DecodeError, Field, Reader, put_bytes};
use siphasher::sip::SipHasher13;

use crate::compaction::compactor::Compactor;
use crate::disk::DiskFile;
use crate::disk::packed_reader::probe;
use crate::errors::storage;
use crate::format::checkpoint::CheckpointHeader;
use crate::format::encryption_header::CONTENT_BYTES;
use crate::format::file_names::{self, COMPACTED, LINEAGE};
use crate::format::segment::SEGMENT_HEADER_BYTES;
use crate::index::checkpoint_files;
use crate::index::segment_index::SegmentIndex;
use crate::reader::LogReader;

/// How much is read at a time: about 1 MiB, in whole sectors of an encrypted file.
const PART_BYTES: u64 = 2048 * CONTENT_BYTES as u64;
/// Every kind of file starts with a header or checksum that changes when the file is rewritten.
const HEAD_BYTES: usize = 64;

/// One version of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedFile {
    pub(super) name: String,
    pub(super) version: u64,
    /// Its length, without preallocated space and encryption.
    pub len: u64,
}

/// The files of a log up to a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileList {
    /// The id of the member that has them. Positions in files differ between members.
    pub(super) source: u64,
    pub(super) checkpoint: CheckpointHeader,
    /// The checkpoint comes first, because it is the first to be superseded.
    pub(super) files: Vec<ListedFile>,
}

/// The result of [`FileList::of`].
#[derive(Debug)]
pub enum Listing {
    /// The files.
    Files(FileList),
    /// The only checkpoints are inside the active segment, which has to be completed.
    Roll,
    /// The checkpoint of a complete segment is not written yet.
    Waiting,
}

impl FileList {
    /// Lists the files of an open log, which belongs to the member `source`.
    pub fn of(compactor: &Compactor, source: u64) -> Result<Listing, Error> {
        let listed = compactor.between_steps(|index| list(index, source));
        listed.map_err(|e| storage("list the files for another member", &e))
    }

    /// The last entry in the files.
    pub fn last_index(&self) -> u64 {
        self.checkpoint.index
    }

    /// The size of all files.
    pub fn bytes(&self) -> u64 {
        self.files.iter().fold(0, |sum, file| sum.saturating_add(file.len))
    }

    pub(super) fn received_name(&self, file: &ListedFile) -> String {
        file_names::received(self.source, file.version, &file.name)
    }
}

impl ListedFile {
    /// Its number, if it is a segment.
    pub fn segment(&self) -> Option<u64> {
        file_names::segment_number(&self.name)
    }

    /// Reads the next part; nothing if this version of the file no longer exists.
    pub fn read(&self, reader: &LogReader, at: u64) -> Result<Vec<u8>, Error> {
        let read = || {
            let opened = open(&reader.index().segments, &self.name)?;
            let Some((_, file)) = opened.filter(|(current, _)| current == self) else {
                return Ok(Vec::new());
            };
            let mut bytes = vec![0; self.len.saturating_sub(at).min(PART_BYTES) as usize];
            match file.read_at(at, &mut bytes)? == bytes.len() {
                true => Ok(bytes),
                false => Err(io::Error::from(io::ErrorKind::UnexpectedEof)),
            }
        };
        read().map_err(|e| storage(format_args!("read {} for another member", self.name), &e))
    }
}

impl LogReader {
    /// The original length of the complete segments that start after an entry.
    #[doc(hidden)]
    pub fn bytes_after(&self, index: u64) -> u64 {
        let summaries = self.index().segments.summaries(u32::MAX.into());
        summaries.iter().filter(|it| it.first_index > index).map(|it| it.end).sum()
    }
}

fn list(index: &SegmentIndex, source: u64) -> io::Result<Listing> {
    let disk = index.files.disk();
    let mut names = disk.list()?;
    let mut otherwise = Listing::Waiting;
    for position in checkpoint_files::indexes(&names).into_iter().rev() {
        let bytes = checkpoint_files::read(disk, position).unwrap_or_default();
        let Some((checkpoint, _)) = CheckpointHeader::decode(&bytes) else { continue };
        let last = checkpoint.segment - 1;
        if (checkpoint.identity, checkpoint.index) != (index.identity, position) {
            continue;
        }
        if checkpoint.position > SEGMENT_HEADER_BYTES || checkpoint.indexed_segments < last {
            if last >= index.complete_count() {
                otherwise = Listing::Roll;
            }
            continue;
        }
        names.retain(|name| is_copied(name, last));
        names.sort_unstable();
        let mut files = Vec::new();
        for name in [checkpoint.file_name()].iter().chain(&names) {
            files.extend(open(index, name)?.map(|(file, _)| file));
        }
        let is_whole = files.first().is_some_and(|first| first.name == checkpoint.file_name())
            && files.iter().filter_map(ListedFile::segment).eq(1..=last);
        let list = FileList { source, checkpoint, files };
        return Ok(if is_whole { Listing::Files(list) } else { Listing::Waiting });
    }
    Ok(otherwise)
}

/// Whether a file belongs to a log of this many segments.
fn is_copied(name: &str, segments: u64) -> bool {
    let last = file_names::segment_number(name)
        .or(file_names::footer_number(name))
        .or(file_names::run_id(name).map(|run| run.last));
    last.is_some_and(|last| (1..=segments).contains(&last)) || [COMPACTED, LINEAGE].contains(&name)
}

/// Opens the current version of a file; `None` if there is none.
fn open(index: &SegmentIndex, name: &str) -> io::Result<Option<(ListedFile, Arc<dyn DiskFile>)>> {
    let file = match index.files.packing().stored().open_for_reading(name) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    let len = match file_names::segment_number(name) {
        Some(segment) => match (probe(&*file)?, index.summary(segment)) {
            (Some(packed), _) => packed.stored_len,
            (None, Some(summary)) => summary.end,
            (None, None) => return Ok(None),
        },
        None => file.len()?,
    };
    let (mut head, mut hasher) = ([0; HEAD_BYTES], SipHasher13::new_with_keys(len, 0));
    file.read_at(0, &mut head)?;
    hasher.write(&head);
    Ok(Some((ListedFile { name: name.to_owned(), version: hasher.finish(), len }, file)))
}

impl Field for ListedFile {
    fn put(&self, out: &mut Vec<u8>) {
        self.name.put(out);
        self.version.put(out);
        self.len.put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<ListedFile, DecodeError> {
        let name = String::take(reader)?;
        if !is_copied(&name, u64::MAX) && file_names::checkpoint_index(&name).is_none() {
            return Err(DecodeError::new("names a file that is not part of a log"));
        }
        Ok(ListedFile { name, version: u64::take(reader)?, len: u64::take(reader)? })
    }
}

impl Field for FileList {
    fn put(&self, out: &mut Vec<u8>) {
        self.source.put(out);
        put_bytes(out, &self.checkpoint.encode_for(&[]));
        // There may be more of them than a list field permits.
        (self.files.len() as u64).put(out);
        self.files.iter().for_each(|file| file.put(out));
    }

    fn take(reader: &mut Reader<'_>) -> Result<FileList, DecodeError> {
        let source = u64::take(reader)?;
        let (checkpoint, _) = CheckpointHeader::decode(reader.take_bytes()?)
            .ok_or_else(|| DecodeError::new("has an invalid checkpoint"))?;
        let files = (0..u64::take(reader)?).map(|_| ListedFile::take(reader));
        Ok(FileList { source, checkpoint, files: files.collect::<Result<_, _>>()? })
    }
}
