//! Tests the client against embedded databases, real servers and faulty networks.

mod aggregate;
mod backwards;
mod cluster;
mod cluster_audit;
mod cluster_recovery;
mod common;
mod conditional;
mod consumers;
mod credentials;
mod embedded;
mod expired_ranges;
mod first_use;
mod following;
mod forked;
mod lying;
mod network;
mod oidc;
mod operations;
mod process;
mod reader_scopes;
mod renewal;
mod revocation;
mod rollback;
mod signing;
mod stream_names;
#[cfg(target_os = "linux")]
mod threads;
mod tls;
mod tombstones;
mod waiting;
#[cfg(unix)]
mod worker_faults;
mod worker_order;
mod worker_pages;
mod workers;
