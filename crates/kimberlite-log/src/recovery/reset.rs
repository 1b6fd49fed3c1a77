//! Sets a member's whole log aside if its start is lost, so that no prefix can be kept.

use std::sync::Arc;

use kimberlite_wire::{Error, ErrorCode};

use super::Recovery;
use super::salvage::read_member_log;
use crate::disk::Disk;
use crate::disk::open_files::OpenFiles;
use crate::disk::read_only::ReadOnlyDisk;
use crate::errors::storage;
use crate::format::file_names::{self, SET_ASIDE};
use crate::format::vote::VoteRecord;
use crate::integrity::{self, IntegrityFile};
use crate::options::LogOptions;

/// Returns whether the log is such a one. After an interruption, the next call finishes the work.
pub(crate) fn set_aside(
    disk: &Arc<dyn Disk>,
    options: &LogOptions,
    member: &VoteRecord,
) -> Result<bool, Error> {
    let mut listed = disk.list().map_err(|e| storage("list the data directory", &e))?;
    // The first segment goes last, because the log must stay damaged until it is empty.
    listed.sort_by_key(|name| *name == file_names::segment(1));
    let files = Arc::new(OpenFiles::new(Arc::new(ReadOnlyDisk(disk.clone()))));
    let recovery = Recovery::new(&files, options, &listed, Some(member));
    // Until its first election, the founder has sent its entries to nobody.
    if member.vote.term <= 1 || integrity::is_diverged(&**disk) || !recovery.lacks_start(member)? {
        return Ok(false);
    }
    let prefix = recovery.unused_prefix();
    drop(files);
    tracing::error!(
        prefix,
        "the first segment is damaged; setting the log aside to copy it from other members"
    );
    IntegrityFile::open(&**disk, member.vote.term)?
        .record_loss(member.vote.term, member.joined_at + 1)?;
    for name in listed.iter().filter(|name| file_names::is_data(name)) {
        let renamed = disk.rename(name, &format!("{prefix}{name}"));
        renamed
            .and_then(|()| disk.sync_names())
            .map_err(|e| storage(format_args!("set {name} aside"), &e))?;
    }
    Ok(true)
}

impl Recovery<'_> {
    /// Whether neither a checkpoint nor a truncation gets past damage in the first segment.
    fn lacks_start(&self, member: &VoteRecord) -> Result<bool, Error> {
        // Files of another database, or none at all, suggest a mistake rather than damage.
        let is_part = |name: &String| file_names::is_data(name) || name.starts_with(SET_ASIDE);
        if !self.listed.iter().any(is_part)
            || self.identity().is_ok_and(|identity| identity.log_id != member.log_id)
        {
            return Ok(false);
        }
        match read_member_log(self.files, self.listed, member) {
            Ok(log) => Ok(log.cursor.next_index <= member.joined_at
                && log.early_end.is_some_and(|damage| damage.segment == 1)),
            Err(error) if error.code == ErrorCode::Corruption => {
                Ok(!self.numbers.contains(&1) || self.header(1)?.is_err())
            }
            Err(error) => Err(error),
        }
    }
}
