//! The workloads and their targets.

use super::service::Kind;

/// The initial number of events per aggregate.
pub const EVENTS: usize = 20;

pub struct Workload {
    pub title: &'static str,
    /// The kind of its commands; `None` for the catch-up.
    pub kind: Option<Kind>,
    /// The highest acceptable ratios to PostgreSQL of the time and the server's CPU time.
    pub targets: [f64; 2],
}

pub static WORKLOADS: [Workload; 5] = [
    Workload { title: "command, stream by id", kind: Some(Kind::Id), targets: [0.8, 0.7] },
    Workload { title: "command, stream by name", kind: Some(Kind::Name), targets: [0.8, 0.7] },
    Workload { title: "command, by subject", kind: Some(Kind::Subject), targets: [0.9, 0.8] },
    Workload { title: "command, by subject, PHI", kind: Some(Kind::Phi), targets: [0.9, 0.9] },
    Workload { title: "catch-up", kind: None, targets: [0.8, 0.8] },
];
