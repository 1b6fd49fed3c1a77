//! The workloads.

use super::service::Kind;

/// The initial number of events per aggregate.
pub const EVENTS: usize = 20;

pub struct Workload {
    pub title: &'static str,
    /// The kind of its commands; `None` for the catch-up.
    pub kind: Option<Kind>,
}

pub static WORKLOADS: [Workload; 5] = [
    Workload { title: "command, stream by id", kind: Some(Kind::Id) },
    Workload { title: "command, stream by name", kind: Some(Kind::Name) },
    Workload { title: "command, by subject", kind: Some(Kind::Subject) },
    Workload { title: "command, by subject, PHI", kind: Some(Kind::Phi) },
    Workload { title: "catch-up", kind: None },
];
