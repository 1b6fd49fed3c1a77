//! The files that a migration has read.
//!
//! The progress is saved before each write, and the number of events in the database then tells how
//! much of that write has survived.

use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::failure::{CliResult, Failure, exit};
use crate::transfer::progress_file;

pub(super) const START_AGAIN: &str = "to start again, delete the contents of the data directory";

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct MigrationProgress {
    /// The last one was read most recently.
    pub(super) files: Vec<FileProgress>,
}

/// A file is recognized by its content, because names are often changed or reused. Digests are in
/// hexadecimal.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct FileProgress {
    /// For messages.
    pub(super) name: String,
    /// The digest of the file up to the end of its first row.
    pub(super) start_digest: String,
    /// The digest of that row's event, which depends on the options.
    pub(super) first_event: String,
    /// The number of its rows in the database. For the last file, the database decides.
    pub(super) stored_rows: u64,
    /// A row that is not after the first missing one, and with which a request begins.
    pub(super) restart: RowStart,
    /// The part that includes every stored row.
    pub(super) submitted: FilePrefix,
    /// Whether the last run has stored all rows.
    pub(super) is_finished: bool,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct RowStart {
    pub(super) position: u64,
    pub(super) rows_before: u64,
    pub(super) lines_before: Option<u64>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct FilePrefix {
    pub(super) rows: u64,
    /// The position after its last row.
    pub(super) end: u64,
    pub(super) digest: String,
    /// The digest of its last row's event.
    pub(super) last_event: String,
}

impl MigrationProgress {
    /// Loads the progress of a database that has this many events.
    pub(super) fn load(path: &Path, events: u64) -> CliResult<MigrationProgress> {
        let mut progress: MigrationProgress =
            progress_file::load(path, START_AGAIN)?.unwrap_or_default();
        let matches = match progress.files.split_last_mut() {
            None => events == 0,
            Some((last, earlier)) => {
                let others: u64 = earlier.iter().map(|file| file.stored_rows).sum();
                let possible = others + last.stored_rows..=others + last.submitted.rows;
                last.stored_rows = events.saturating_sub(others);
                possible.contains(&events)
            }
        };
        if !matches {
            let message = format!("{path:?} does not match the {events} migrated events");
            return Err(Failure::new(exit::CONFLICT, message).hint(START_AGAIN));
        }
        Ok(progress)
    }

    /// The file whose import has stopped before its end.
    pub(super) fn unfinished(&self) -> Option<&FileProgress> {
        self.files.last().filter(|file| !file.is_finished)
    }
}
