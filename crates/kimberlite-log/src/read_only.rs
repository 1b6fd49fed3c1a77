//! Opens a log without changing or locking anything.

use std::sync::Arc;

use kimberlite_wire::Error;

use crate::disk::Disk;
use crate::disk::open_files::OpenFiles;
use crate::disk::read_only::{NoLock, ReadOnlyDisk};
use crate::encryption::probe::check_decrypted;
use crate::index::state_machine::{NoState, StateMachine};
use crate::member::vote_file;
use crate::options::LogOptions;
use crate::reader::LogReader;
use crate::recovery;
use crate::recovery::read_only::ReadPurpose;
use crate::watch::LogWatch;
use crate::writer::LogWriter;

/// Opens a log like [`crate::open_database`], but takes no lock and writes nothing: the folder may
/// be on read-only media, or open in another process. The log stays as it was found, with at least
/// everything that was acknowledged before this call, and the writer refuses every commit.
///
/// A member's log ends with the last entry that its frames call committed, and a warning is logged
/// if more follow. A diverged member's log is shown whole. A log that could not be opened for
/// writing ends before its damage, which [`LogReader::early_end`] returns.
pub fn open_read_only(
    disk: Arc<dyn Disk>,
    options: LogOptions,
    machine: &mut dyn StateMachine,
) -> Result<(LogWriter, LogReader), Error> {
    open(disk, options, machine, ReadPurpose::Inspect)
}

fn open(
    disk: Arc<dyn Disk>,
    options: LogOptions,
    machine: &mut dyn StateMachine,
    purpose: ReadPurpose,
) -> Result<(LogWriter, LogReader), Error> {
    options.validate()?;
    let files = Arc::new(OpenFiles::new(Arc::new(ReadOnlyDisk(disk))));
    let listed = recovery::folder::list_existing(files.disk())?;
    check_decrypted(files.disk())?;
    let is_member = recovery::folder::has_vote(&listed);
    let member = is_member.then(|| vote_file::read_if_intact(files.disk())).transpose()?;
    let (recovered, early_end, end) =
        recovery::read_only::recover(&files, &options, &listed, member.as_ref(), machine, purpose)?;
    let mut reader = LogReader::new(files.clone(), recovered.index.clone()).ending_early(early_end);
    let (shown, end) =
        (recovered.cursor.next_index - 1, reader.early_end().is_none().then_some(end));
    reader.watch = Some(Arc::new(LogWatch::new(files.clone(), recovered.identity, shown, end)));
    Ok((LogWriter::new(files, options, Box::new(NoLock), recovered)?, reader))
}

/// The committed entries of a log, opened like [`open_read_only`] but without its state. Opening
/// it reads only what follows the newest checkpoint; open it again to see later entries.
#[derive(Clone, Debug)]
pub struct ReadOnlyLog {
    /// The log's id.
    pub log_id: [u8; 16],
    /// The last entry that is durable and committed; 0 without entries.
    pub last_index: u64,
    /// Its timestamp, in nanoseconds.
    pub last_timestamp_ns: u64,
    /// Reads the entries up to `last_index`. Check its [`LogReader::early_end`].
    pub reader: LogReader,
}

impl ReadOnlyLog {
    /// STORAGE if the folder has no log or cannot be read; CORRUPTION if not even the log's
    /// beginning can be.
    pub fn open(disk: Arc<dyn Disk>) -> Result<ReadOnlyLog, Error> {
        let (writer, reader) = open(disk, LogOptions::DEFAULT, &mut NoState, ReadPurpose::Copy)?;
        Ok(ReadOnlyLog {
            log_id: writer.log_id(),
            last_index: writer.next_index() - 1,
            last_timestamp_ns: writer.last_timestamp_ns(),
            reader,
        })
    }
}
