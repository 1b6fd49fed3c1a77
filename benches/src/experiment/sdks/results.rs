//! The measurements of one SDK, with one figure per round.

use super::catalog::Program;
use crate::figures::Figures;

/// Where the database runs. It indexes the cells of a [`Row`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Backend {
    Server,
    Memory,
}

/// What a row compares.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Metric {
    /// A rate to which the throughput requirement applies.
    RequiredRate,
    /// The same with four calls in flight.
    ConcurrentRate,
    OtherRate,
    P50,
    P99,
}

/// One workload on one backend.
#[derive(Default)]
pub struct Comparison {
    /// The SDK's events per second, or its latency in µs.
    pub own: Figures,
    /// The percentage of Rust's rate in every pair of turns, or each round's µs added to Rust's
    /// latency.
    pub versus_rust: Figures,
}

/// One workload on each backend.
pub struct Row {
    pub title: String,
    pub metric: Metric,
    pub cells: [Option<Comparison>; 2],
}

/// Resident memory and startup time. Except where noted, the empty program's are subtracted.
#[derive(Default)]
pub struct Footprint {
    /// The empty program itself.
    pub empty_mb: Figures,
    pub connected_mb: Figures,
    pub holding_mb: Figures,
    pub cold_start_ms: Figures,
    /// A cold start with an empty cache directory.
    pub first_start_ms: Figures,
    /// A cold start including the runtime's own startup.
    pub total_start_ms: Figures,
}

/// Everything that is known about an SDK.
pub struct Results {
    pub program: Program,
    pub footprint: Footprint,
    pub rows: Vec<Row>,
}

impl Results {
    pub fn new(program: Program) -> Results {
        Results { program, footprint: Footprint::default(), rows: Vec::new() }
    }

    /// Records a round's figures.
    pub fn add(&mut self, title: &str, metric: Metric, backend: Backend, own: f64, versus: &[f64]) {
        let index = self.rows.iter().position(|row| row.title == title).unwrap_or_else(|| {
            self.rows.push(Row { title: title.into(), metric, cells: [None, None] });
            self.rows.len() - 1
        });
        let cell = self.rows[index].cells[backend as usize].get_or_insert_default();
        cell.own.push(own);
        versus.iter().for_each(|figure| cell.versus_rust.push(*figure));
    }

    /// The figures versus Rust of each workload that has this metric.
    pub fn versus_rust(&self, metric: Metric, backend: Backend) -> impl Iterator<Item = &Figures> {
        let rows = self.rows.iter().filter(move |row| row.metric == metric);
        rows.filter_map(move |row| Some(&row.cells[backend as usize].as_ref()?.versus_rust))
    }
}
