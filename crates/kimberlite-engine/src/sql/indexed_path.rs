//! The declared indexes on JSON fields, for the log, which builds them, and for queries.

use std::sync::{Arc, Weak};

use kimberlite_log::{FieldSource, IndexedField};
use kimberlite_sql::execution::field_keys::{FieldPath, KEYS_VERSION, PathIndex};

use crate::state::{AppliedState, FieldIndex};

/// A declared index, as the log and queries use it.
#[derive(Debug)]
pub(crate) struct IndexedPath {
    pub(crate) declared: Arc<FieldIndex>,
    tenant_id: u64,
    path: FieldPath,
    applied: Weak<AppliedState>,
}

impl IndexedPath {
    pub(crate) fn new(
        applied: Weak<AppliedState>,
        tenant_id: u64,
        declared: &Arc<FieldIndex>,
    ) -> Arc<IndexedPath> {
        let path = FieldPath::new(&declared.path);
        Arc::new(IndexedPath { declared: declared.clone(), tenant_id, path, applied })
    }
}

impl PathIndex for IndexedPath {
    fn path(&self) -> &FieldPath {
        &self.path
    }

    fn includes(&self, stream: &str) -> bool {
        self.declared.includes(stream)
    }

    fn prefix(&self) -> Option<&str> {
        self.declared.prefix()
    }
}

impl IndexedField for IndexedPath {
    fn id(&self) -> u64 {
        self.declared.id.wrapping_add(KEYS_VERSION)
    }

    fn covers(&self, tenant_id: u64, stream_id: u64) -> Option<bool> {
        if tenant_id != self.tenant_id {
            return Some(false);
        }
        let applied = self.applied.upgrade()?;
        let catalogue = applied.catalogue();
        let stream = catalogue.knows_stream(stream_id).then(|| catalogue.stream(stream_id))?;
        Some(stream.is_some_and(|stream| self.declared.includes(&stream.identity.name)))
    }

    fn has_lost(&self, tenant_id: u64, stream_id: u64) -> bool {
        let is_gone = |applied: Arc<AppliedState>| applied.catalogue().stream(stream_id).is_none();
        tenant_id == self.tenant_id && self.applied.upgrade().is_none_or(is_gone)
    }

    fn visit_keys(&self, data: &[u8], take: &mut dyn FnMut(u64)) {
        self.path.visit_keys(data, take);
    }
}

/// Tells the log about the indexes of all tenants.
#[derive(Debug)]
pub(crate) struct DeclaredIndexes(pub(crate) Weak<AppliedState>);

impl FieldSource for DeclaredIndexes {
    fn fields(&self) -> Option<(u64, Vec<Arc<dyn IndexedField>>)> {
        let applied = self.0.upgrade()?;
        let (position, catalogue) = (applied.position(), applied.catalogue());
        let field = |(tenant_id, index)| IndexedPath::new(self.0.clone(), tenant_id, index) as _;
        Some((position, catalogue.indexes().map(field).collect()))
    }
}
