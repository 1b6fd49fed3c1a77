//! Sequences the creation and removal of indexes on JSON fields.

use kimberlite_wire::codec::Field;
use kimberlite_wire::sha256::Sha256;
use kimberlite_wire::{Error, Response, SetIndexResponse, limit};
use serde_json::json;

use super::sequencer::CommitGroup;
use crate::audit::records::encode_record;
use crate::caller::Caller;
use crate::queue::{CheckedStream, CommitResult};
use crate::state::{Command, FieldIndex, Uniqueness};
use crate::sync::lock;

impl CommitGroup<'_> {
    /// Returns no response if the group has already changed the tenant's indexes, or if a unique
    /// index needs a new check of its stream.
    pub(super) fn set_index(
        &mut self,
        caller: &Caller,
        index: &FieldIndex,
        is_dropped: bool,
        checked: Option<&CheckedStream>,
    ) -> CommitResult {
        let tenant_id = caller.tenant_id();
        self.check_tenant(tenant_id)?;
        if self.staged.indexed_tenants.contains(&tenant_id) {
            return Ok(None);
        }
        let existing = &self.catalogue.live(tenant_id)?.indexes;
        let patterns = existing.iter().map(|other| &other.streams);
        self.check_pattern_spelling(tenant_id, &index.streams, patterns)?;
        let old = existing.iter().find(|other| other.has_definition(index)).cloned();
        let changed = match &old {
            Some(old) => is_dropped || (index.unique.is_some() && old.unique.is_none()),
            None => !is_dropped,
        };
        if changed {
            if old.is_none() {
                self.check_new_index(tenant_id, index, existing.len() as u64)?;
            }
            let mut unique_from = None;
            if index.unique.is_some() {
                self.check_pattern_exists(tenant_id, &index.streams)?;
                let Some(checked) = checked else { return Ok(None) };
                let Some(end) = self.complete_check(index, checked)? else { return Ok(None) };
                self.require_format_6("a unique index")?;
                unique_from = Some((checked, end));
            }
            let event = if is_dropped { "index_dropped" } else { "index_created" };
            let mut fields = json!({ "event": event, "index": index.streams, "path": index.path });
            if unique_from.is_some() || old.as_ref().is_some_and(|old| old.unique.is_some()) {
                fields["unique"] = json!(true);
            }
            // The record comes first, so that a crash cannot leave an unaudited change.
            self.audit(tenant_id, &encode_record(caller.requester(), fields)?)?;
            self.staged.indexed_tenants.push(tenant_id);
            let id = self.decided_position();
            let mut index = FieldIndex { id, created_ns: self.timestamp_ns(), ..index.clone() };
            // An index that becomes unique keeps its id, and with it its entries.
            index.id = old.map_or_else(|| unique_id(&index), |old| old.id);
            if let Some((CheckedStream { pin, owners, .. }, end)) = unique_from {
                let stream_id = pin.stream.identity.stream_id;
                index.unique = Some(Uniqueness::new(self.decided_position() + 1, stream_id, end));
                let claims = &mut lock(&self.applied.tails).claims;
                claims.install_first_owners(stream_id, &index, pin.start, owners.clone());
            }
            self.push_command(&Command::SetIndex { tenant_id, index, is_dropped });
        }
        let position = self.decided_position();
        Ok(Some(Response::SetIndex(SetIndexResponse { position, changed })))
    }

    fn check_new_index(&self, tenant_id: u64, index: &FieldIndex, count: u64) -> Result<(), Error> {
        let (name, most) = (&index.streams, limit::INDEXES_PER_TENANT);
        if count >= most {
            Err(Error::limit("the number of the tenant's indexes", count + 1, most))
        } else {
            self.check_pattern_exists(tenant_id, name)
        }
    }
}

/// A position alone could recur after a repair has truncated the log, while older runs remain.
fn unique_id(index: &FieldIndex) -> u64 {
    let (mut bytes, mut digest) = (Vec::new(), Sha256::new());
    index.put(&mut bytes);
    digest.update(&bytes);
    digest.finish()[..8].iter().fold(0, |id, byte| id << 8 | u64::from(*byte))
}

#[cfg(test)]
mod tests {
    use kimberlite_log::StateMachine;

    use super::*;
    use crate::commit::tests::{TestLog, caller};
    use crate::queue::WriteOperation;

    fn create(path: &str) -> WriteOperation {
        let index = FieldIndex { streams: "*".into(), path: path.into(), ..FieldIndex::default() };
        WriteOperation::SetIndex {
            caller: caller(),
            index: Box::new(index),
            is_dropped: false,
            checked: None,
        }
    }

    #[test]
    fn indexes_survive_checkpoints() {
        let (mut log, mut restored) = (TestLog::new(), TestLog::new());
        log.commit(vec![create("$.a")]).remove(0).unwrap();
        assert!(matches!(
            log.commit(vec![create("$.b"), create("$.b")])[..],
            [Ok(Some(_)), Ok(None)]
        ));
        restored.machine.restore(&log.machine.encode(1)).unwrap();
        let all = |log: &TestLog| log.machine.applied.catalogue().live(1).unwrap().indexes.clone();
        assert_eq!((all(&restored).len(), all(&restored)), (2, all(&log)));
        assert!(restored.machine.applied.catalogue().has_indexes);
    }
}
