//! Writes segments from entries that exist already: all of them for a restore, single ones for a
//! repair. No log is open meanwhile, so writes are large and a file is synced once.

mod early_index;
mod remains;
pub(crate) mod repair;
pub(crate) mod restore;
mod segment_file;
