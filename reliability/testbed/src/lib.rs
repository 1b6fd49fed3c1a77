//! Runs three real servers as a cluster on one machine, for tests that break it: the failover
//! scenarios, the quickstart, and `cargo xtask prove`.

mod cluster;
mod member;
mod ports;
mod relay;

pub use cluster::{Cluster, MEMBERS};
pub use member::Member;
pub use ports::{reserve_address, wait_until_free};
pub use relay::{Direction, Filter, Relay};
