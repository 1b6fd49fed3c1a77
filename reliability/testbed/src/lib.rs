//! Shared test utilities: waiting for a condition, process isolation, and a cluster of three real
//! servers for tests that inject faults.

mod cluster;
mod isolation;
mod member;
mod output;
mod ports;
mod relay;
mod residue;
pub mod secrets;
mod signal;
mod size;
mod wait;

pub use cluster::{Cluster, MEMBERS};
pub use isolation::in_own_process;
pub use member::Member;
pub use output::OutputLines;
pub use ports::{reserve_address, wait_until_free};
pub use relay::{Direction, Filter, Relay};
pub use residue::with_decompressed;
pub use signal::send_signal;
pub use size::{seeds, test_size};
pub use wait::{TIMEOUT, poll, wait_for, wait_until};
