//! Writes segments from entries that exist already: all of them for a restore, single ones for a
//! repair. No log is open meanwhile, so writes are large and a file is synced once. Entries that
//! leave the database for such a copy are redacted first.

mod early_index;
pub(crate) mod redaction;
mod remains;
pub(crate) mod repair;
pub(crate) mod restore;
mod segment_file;
mod segment_output;
