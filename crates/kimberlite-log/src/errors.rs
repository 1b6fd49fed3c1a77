//! Errors of the disk, and how callers see them.

use std::fmt::Display;
use std::io;

use kimberlite_wire::{Error, ErrorCode, ErrorReason};

use crate::damage::SegmentDamage;

/// Why something could not be written.
#[derive(Debug)]
pub(crate) enum WriteError {
    /// The disk is full; nothing was changed, and a later attempt may succeed.
    DiskFull(Error),
    /// The same, and there is not even space to overwrite existing data.
    CannotOverwrite(Error),
    /// No file can be opened for now; nothing was changed, and the reserve would not help.
    NoDescriptors(Error),
    /// The disk has failed; the log takes no more writes until it is opened again.
    Fatal(Error),
}

impl WriteError {
    /// A failed attempt to do `what`, before anything of a group was written.
    pub(crate) fn new(what: impl Display, error: &io::Error) -> WriteError {
        if is_disk_full(error) {
            WriteError::DiskFull(disk_full(what, error))
        } else if lacks_descriptors(error) {
            let detail = format!(
                "cannot {what}: {error}; none of this group was written, acknowledged data is \
                 safe, and appends resume once the process can open files again"
            );
            WriteError::NoDescriptors(Error::new(ErrorCode::Storage, detail))
        } else {
            WriteError::Fatal(storage(what, error))
        }
    }

    pub(crate) fn into_error(self) -> Error {
        match self {
            WriteError::DiskFull(e)
            | WriteError::CannotOverwrite(e)
            | WriteError::NoDescriptors(e)
            | WriteError::Fatal(e) => e,
        }
    }
}

/// Whether the disk is full, rather than broken.
pub(crate) fn is_disk_full(error: &io::Error) -> bool {
    use io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded | FileTooLarge)
}

/// EMFILE and ENFILE, which have the same numbers on Linux and macOS, or ERROR_TOO_MANY_OPEN_FILES.
pub(crate) const TOO_MANY_OPEN_FILES: &[i32] = if cfg!(windows) { &[4] } else { &[24, 23] };

fn lacks_descriptors(error: &io::Error) -> bool {
    error.raw_os_error().is_some_and(|code| TOO_MANY_OPEN_FILES.contains(&code))
}

/// STORAGE: what was tried and what the system said. The error of an encrypted disk keeps its code.
pub(crate) fn storage(what: impl Display, error: &io::Error) -> Error {
    if let Some(Error { code, detail, .. }) = error.get_ref().and_then(|e| e.downcast_ref()) {
        return Error::new(*code, format!("cannot {what}: {detail}"));
    }
    Error::new(ErrorCode::Storage, format!("cannot {what}: {error}"))
}

/// STORAGE: the disk is full, and nothing was written.
pub(crate) fn disk_full(what: impl Display, error: &io::Error) -> Error {
    let detail = format!(
        "cannot {what}: {error}; none of this group was written, acknowledged data is safe, and \
         appends resume once there is space"
    );
    Error::new(ErrorCode::Storage, detail)
}

/// STORAGE: the disk is too full even to undo what was written.
pub(crate) fn in_doubt(what: impl Display, error: &io::Error) -> Error {
    let detail = format!(
        "cannot {what}: {error}; the disk is too full even to undo this, so the group may reappear \
         if the database is restarted before there is space; acknowledged data is safe, and \
         appends resume once there is space"
    );
    Error::new(ErrorCode::Storage, detail)
}

/// PERMISSION_DENIED: the log was opened read-only.
pub(crate) fn read_only() -> Error {
    let detail = "the database is open read-only, so nothing was written; open it without \
                  `--read-only` or `read_only` to change it";
    Error::new(ErrorCode::PermissionDenied, detail)
        .with_reason(ErrorReason::ReadOnly)
        .without_effect()
}

/// CORRUPTION at a byte of a segment; the error's value is that position.
pub(crate) fn corruption(segment: u64, position: u64, why: impl Display) -> Error {
    SegmentDamage::new(segment, position, why).error()
}

/// STORAGE: the folder or a segment could not be locked. `folder` describes the folder.
pub(crate) fn lock_failed(folder: &str, error: &io::Error) -> Error {
    if error.kind() == io::ErrorKind::WouldBlock {
        let owner = match error.get_ref() {
            Some(owner) => owner.to_string(),
            None => "in this process or another one".to_owned(),
        };
        let detail = format!(
            "another database has this directory open: {folder}, {owner}; close it, or use another \
             directory"
        );
        return Error::new(ErrorCode::Storage, detail);
    }
    let mut failed = storage("lock the log directory", error);
    if matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem) {
        failed.detail += "; to read the database without changing it, open it read-only \
                          (`--read-only`, or `embedded:DIRECTORY?read_only=true`)";
    }
    failed
}

/// Whether a failed read says nothing about the file.
pub(crate) fn is_temporary(error: &io::Error) -> bool {
    use io::ErrorKind::{OutOfMemory, WouldBlock};
    lacks_descriptors(error) || matches!(error.kind(), OutOfMemory | WouldBlock)
}
