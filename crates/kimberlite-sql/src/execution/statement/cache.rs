//! Caches compiled statements for later queries with the same text.
//!
//! Between two queries a statement holds its text and its plan, but nothing of a query: each brings
//! its own snapshot, parameters and limits. If a name stands for another stream in the new
//! snapshot, or for none, the statement is compiled again.

use std::fmt;
use std::sync::Arc;

use kimberlite_wire::{Error, Value};

use super::compiled::CompiledStatement;
use super::compiler::SystemTables;
use super::idle::IdleStatements;
use super::prepared::PreparedStatement;
use crate::execution::{QueryLimits, Snapshot};

/// The cached statements of one database.
pub struct StatementCache {
    idle: Arc<IdleStatements>,
    system_tables: SystemTables,
}

impl fmt::Debug for StatementCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StatementCache").field("idle", &self.idle.len()).finish()
    }
}

impl StatementCache {
    pub fn new(system_tables: SystemTables) -> StatementCache {
        StatementCache { idle: Arc::default(), system_tables }
    }

    /// As [`super::prepared::prepare`], but without compiling a statement that is cached.
    pub fn prepare(
        &self,
        snapshot: Arc<dyn Snapshot>,
        sql: &str,
        params: &[Value],
        limits: &QueryLimits,
    ) -> Result<PreparedStatement, Error> {
        let idle = self
            .idle
            .take((sql, params), |_| true)
            .filter(|compiled| compiled.begin(&snapshot, limits));
        let compiled = match idle {
            Some(compiled) => compiled,
            None => CompiledStatement::new(snapshot, self.system_tables, sql, params, limits)?,
        };
        PreparedStatement::new(compiled, params, limits, Some(Arc::clone(&self.idle)))
    }

    /// A cached statement whose last run was short, if there is one for this query.
    pub fn prepare_short(
        &self,
        snapshot: &Arc<dyn Snapshot>,
        sql: &str,
        params: &[Value],
        limits: &QueryLimits,
    ) -> Option<PreparedStatement> {
        let compiled = self.idle.take((sql, params), |compiled| compiled.is_short)?;
        if !compiled.begin(snapshot, limits) {
            return None;
        }
        PreparedStatement::new(compiled, params, limits, Some(Arc::clone(&self.idle))).ok()
    }

    /// Drops every cached statement.
    pub fn clear(&self) {
        self.idle.clear();
    }
}
