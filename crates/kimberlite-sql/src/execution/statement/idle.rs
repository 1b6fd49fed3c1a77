//! The compiled statements that no query uses. The cache takes them out, and a run that succeeds
//! puts its statement back.

use std::sync::{Mutex, MutexGuard, PoisonError};

use kimberlite_wire::Value;

use super::compiled::CompiledStatement;

/// How many statements are cached. Each takes about 100 KB.
const MAX_IDLE: usize = 32;

/// The idle statements of one database, the most recently used last.
#[derive(Default)]
pub(super) struct IdleStatements(Mutex<Vec<CompiledStatement>>);

impl IdleStatements {
    fn lock(&self) -> MutexGuard<'_, Vec<CompiledStatement>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Removes the most recently used statement that fits a query.
    pub(super) fn take(
        &self,
        (sql, params): (&str, &[Value]),
        is_suitable: impl Fn(&CompiledStatement) -> bool,
    ) -> Option<CompiledStatement> {
        let mut idle = self.lock();
        let fits =
            |compiled: &CompiledStatement| is_suitable(compiled) && compiled.is_for(sql, params);
        let found = idle.iter().rposition(fits)?;
        Some(idle.remove(found))
    }

    /// Adds a statement whose query has ended.
    pub(super) fn insert(&self, compiled: CompiledStatement) {
        let mut idle = self.lock();
        // The least recently used statement is dropped without the lock.
        let oldest = (idle.len() >= MAX_IDLE).then(|| idle.remove(0));
        idle.push(compiled);
        drop(idle);
        drop(oldest);
    }

    pub(super) fn len(&self) -> usize {
        self.lock().len()
    }

    pub(super) fn clear(&self) {
        drop(std::mem::take(&mut *self.lock()));
    }
}
