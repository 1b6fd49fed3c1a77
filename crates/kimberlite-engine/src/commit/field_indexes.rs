//! Sequences the creation and removal of indexes on JSON fields.

use kimberlite_wire::codec::Field;
use kimberlite_wire::sha256::Sha256;
use kimberlite_wire::{Error, Response, SetIndexResponse, limit};
use serde_json::json;

use super::sequencer::CommitGroup;
use crate::audit::records::encode_record;
use crate::caller::Caller;
use crate::queue::CommitResult;
use crate::state::{Command, FieldIndex};

impl CommitGroup<'_> {
    /// Returns no response if the group has already changed the tenant's indexes.
    pub(super) fn set_index(
        &mut self,
        caller: &Caller,
        index: &FieldIndex,
        is_dropped: bool,
    ) -> CommitResult {
        let tenant_id = caller.tenant_id();
        self.check_tenant(tenant_id)?;
        if self.staged.indexed_tenants.contains(&tenant_id) {
            return Ok(None);
        }
        let existing = &self.catalogue.live(tenant_id)?.indexes;
        let patterns = existing.iter().map(|other| &other.streams);
        self.check_pattern_spelling(tenant_id, &index.streams, patterns)?;
        let changed = existing.iter().any(|other| other.has_definition(index)) == is_dropped;
        if changed {
            if !is_dropped {
                self.check_new_index(tenant_id, index, existing.len() as u64)?;
            }
            let event = if is_dropped { "index_dropped" } else { "index_created" };
            let fields = json!({ "event": event, "index": index.streams, "path": index.path });
            // The record comes first, so that a crash cannot leave an unaudited change.
            self.audit(tenant_id, &encode_record(caller.requester(), fields)?)?;
            self.staged.indexed_tenants.push(tenant_id);
            let id = self.decided_position();
            let index = FieldIndex { id, created_ns: self.timestamp_ns(), ..index.clone() };
            let index = FieldIndex { id: unique_id(&index), ..index };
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
        WriteOperation::SetIndex { caller: caller(), index: Box::new(index), is_dropped: false }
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
