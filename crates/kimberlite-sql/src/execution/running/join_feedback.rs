//! What the runs of a statement have learned about its join keys.
//!
//! The planner assumes that a key matches few rows. A cursor that has returned its table several
//! times over reports its key, and the statement starts again with another plan. The abandoned work
//! is a small multiple of one scan.

use kimberlite_wire::{Error, ErrorCode};

use crate::JoinKey;

/// How often a statement is planned again.
const MAX_FINDINGS: usize = 4;

/// A key that matches many rows.
#[derive(PartialEq)]
pub(crate) enum Crowded {
    /// Those of a lookup.
    Keys(Vec<JoinKey>),
    /// The subjects or types of the table with this name, in lower case.
    Table(String),
    /// Those of every table that is not audited.
    Tables,
}

#[derive(Default)]
pub(crate) struct JoinFeedback {
    /// Whether the current run may be abandoned, because it has passed on no rows.
    pub(crate) may_restart: bool,
    /// See [`crate::Plan::has_avoidable_index`].
    pub(crate) has_avoidable_index: bool,
    findings: Vec<Crowded>,
    has_news: bool,
}

impl JoinFeedback {
    /// Whether `probes` of a table of this `size` have returned far more than a linear number of
    /// `rows`.
    #[inline]
    pub(crate) fn is_excessive(rows: u64, probes: u64, size: u64) -> bool {
        rows > size.saturating_mul(3).saturating_add(16 * probes + 256)
    }

    /// Returns an error that stops the run, if another plan could use the finding.
    pub(crate) fn report(&mut self, finding: Crowded) -> Result<(), Error> {
        // A plan by the other table's index leaves the order to SQLite, which may choose as before.
        let is_repeat = matches!(finding, Crowded::Table(_)) && self.findings.contains(&finding);
        let finding = if is_repeat { Crowded::Tables } else { finding };
        let is_avoidable = match &finding {
            Crowded::Keys(keys) => !keys.is_empty(),
            Crowded::Table(_) | Crowded::Tables => self.has_avoidable_index,
        };
        let is_new = self.findings.len() < MAX_FINDINGS && !self.findings.contains(&finding);
        if !(self.may_restart && is_avoidable && is_new) {
            return Ok(());
        }
        self.findings.push(finding);
        self.has_news = true;
        Err(Error::new(ErrorCode::Internal, "the query needs another plan"))
    }

    /// Whether a finding has stopped the last run.
    pub(crate) fn take_news(&mut self) -> bool {
        std::mem::take(&mut self.has_news)
    }

    pub(crate) fn has_crowded_key(&self, key: JoinKey) -> bool {
        self.findings.iter().any(|it| matches!(it, Crowded::Keys(keys) if keys.contains(&key)))
    }

    pub(crate) fn has_crowded_table(&self, table: &str, is_audited: bool) -> bool {
        self.findings.iter().any(|it| match it {
            Crowded::Table(name) => name == table,
            Crowded::Tables => !is_audited,
            Crowded::Keys(_) => false,
        })
    }
}
