//! Tests the server over real sockets, in this process and as a child process.

#[cfg(unix)]
mod admin;
mod audit;
#[cfg(unix)]
mod binary;
#[cfg(unix)]
mod certificates;
mod common;
#[cfg(unix)]
mod founding;
#[cfg(target_os = "linux")]
mod hostile;
mod hostile_tls;
mod http_api;
#[cfg(unix)]
mod join;
#[cfg(target_os = "linux")]
mod log;
#[cfg(target_os = "linux")]
mod memory;
mod operations;
#[cfg(target_os = "linux")]
mod packaging;
mod process;
mod providers;
mod read_only;
mod reload;
#[cfg(unix)]
mod removal_disabled;
#[cfg(unix)]
mod revocations;
#[cfg(unix)]
mod rotation;
mod scrub;
mod secrets;
mod signing;
mod slow_links;
#[cfg(unix)]
mod startup;
mod tagged_fields;
