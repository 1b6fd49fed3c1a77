//! Encryption at rest, as a disk that wraps a disk. The rest of the log sees the same bytes at the
//! same positions with or without it.

pub(crate) mod converter;
mod directory;
pub(crate) mod disk;
mod file;
mod file_copy;
pub(crate) mod probe;
mod sectors;
pub(crate) mod status;
pub(crate) mod temporary;
