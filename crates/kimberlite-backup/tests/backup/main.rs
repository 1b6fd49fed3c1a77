//! Backups, restores and repairs of real databases, in folders. The tests of the command kill real
//! processes, and use a real bucket.

mod common;
mod hostile;
mod repair;
mod round_trip;
mod servers;
