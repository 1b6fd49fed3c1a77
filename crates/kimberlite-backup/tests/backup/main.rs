//! Backups, restores and repairs of real databases, in folders. The tests of the command kill real
//! processes, and use a real bucket.

mod common;
mod hostile;
mod listing;
mod repair;
mod resume;
mod round_trip;
mod servers;
