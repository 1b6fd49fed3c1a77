//! Erasure and expiry.

mod access_report;
mod clocks;
mod compression;
mod costs;
mod crashes;
mod deletion;
mod expiry;
mod filings;
mod findings;
mod full_disk;
pub mod mentions;
mod model;
mod notices;
mod quotas;
mod reads;
mod report_files;
mod requests;
mod resent;
pub mod residue;
mod selection;
pub mod site;
mod stale_writes;
mod stalled;
mod stored;
mod tampering;
mod young_streams;
