//! Requests between members, many at a time over one connection.
//!
//! [`client::Link`] sends them; `node::serve` answers. Invariant: every format is ours, and only
//! gains fields at its end, so that releases can mix.

pub(crate) mod client;
mod entries;
pub(crate) mod files;
pub(crate) mod frame;
pub(crate) mod greeting;
pub(crate) mod log_report;
pub(crate) mod relay;
mod relay_0_1;
pub(crate) mod repair;
pub(crate) mod reply;
pub(crate) mod request;
#[cfg(test)]
mod tests;
