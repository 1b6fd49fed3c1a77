//! Backups, restores and repairs of real databases, in folders. The tests of the command kill real
//! processes, and use a real bucket.

mod carry_over;
mod common;
mod encrypted;
mod expired_ranges;
mod generations;
mod hostile;
mod later_accesses;
mod later_removals;
mod ledger;
mod listing;
mod lost_end;
mod protection;
mod removal;
mod repair;
mod resume;
mod round_trip;
mod servers;
mod ten_years;
mod tenants;
mod truncation;
mod unique;
