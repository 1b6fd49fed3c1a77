//! Sequences changes to views, which `query::views` has validated.

use kimberlite_wire::{Error, Response, SetViewResponse};
use serde_json::{Value, json};

use super::sequencer::CommitGroup;
use crate::audit::records::encode_record;
use crate::caller::Caller;
use crate::queue::CommitResult;
use crate::state::{Command, View};

impl CommitGroup<'_> {
    /// Returns no response if the tenant's views have changed since `view` was validated.
    pub(super) fn set_view(&mut self, caller: &Caller, view: &View) -> CommitResult {
        let tenant_id = caller.tenant_id();
        self.check_tenant(tenant_id)?;
        let views = self.catalogue.live(tenant_id)?.views.clone();
        let is_staged = self.staged.views.iter().any(|(tenant, _)| *tenant == tenant_id);
        if is_staged || view.version != views.version + 1 {
            return Ok(None);
        }
        let (old, is_drop) = (views.get(&view.name), view.sql.is_empty());
        let changed = old.map_or(!is_drop, |old| !old.has_definition(view));
        if changed {
            if self.stream_named(tenant_id, &view.name).is_some() {
                return Err(name_taken("stream", &view.name));
            }
            let mut fields = if is_drop { json!({}) } else { definition(view) };
            fields["event"] = json!(if is_drop { "view_dropped" } else { "view_created" });
            fields["view"] = json!(view.name);
            // The record of its creation may expire before those of the queries that used it.
            if let Some(old) = old {
                fields["previous"] = definition(old);
            }
            // The record comes first, so that a crash cannot leave an unaudited change.
            self.audit(tenant_id, &encode_record(caller.requester(), fields)?)?;
            self.staged.views.push((tenant_id, view.name.clone()));
            let view = View { created_ns: self.timestamp_ns(), ..view.clone() };
            self.push_command(&Command::SetView { tenant_id, view });
        }
        let position = self.decided_position();
        Ok(Some(Response::SetView(SetViewResponse { position, changed })))
    }

    /// Streams and views share one namespace.
    pub(super) fn check_no_view(&self, tenant_id: u64, name: &str) -> Result<(), Error> {
        let mut staged = self.staged.views.iter();
        let exists = staged.any(|(id, view)| *id == tenant_id && view.eq_ignore_ascii_case(name))
            || self.catalogue.tenant(tenant_id).is_some_and(|t| t.views.get(name).is_some());
        if exists { Err(name_taken("view", name)) } else { Ok(()) }
    }
}

fn definition(view: &View) -> Value {
    json!({ "version": view.version, "sql": view.sql, "columns": view.columns })
}

pub(crate) fn name_taken(kind: &str, name: &str) -> Error {
    Error::invalid(format!("a {kind} named {name:?} exists; use another name"))
}

#[cfg(test)]
mod tests {
    use kimberlite_log::StateMachine;

    use super::View;
    use crate::commit::tests::{TestLog, caller, create_stream};
    use crate::queue::WriteOperation;

    fn create(name: &str) -> WriteOperation {
        let (name, sql, reads) = (name.into(), "SELECT * FROM s".into(), vec!["s".into()]);
        let view = Box::new(View { name, sql, reads, version: 1, ..View::default() });
        WriteOperation::SetView { caller: caller(), view }
    }

    /// Of two conflicting changes in a group, only the first takes effect.
    #[test]
    fn a_group_sees_its_own_changes() {
        for group in [[create("EVENTS"), create_stream()], [create_stream(), create("EVENTS")]] {
            assert!(matches!(TestLog::new().commit(group.into())[..], [Ok(Some(_)), Err(_)]));
        }
        let mut log = TestLog::new();
        assert!(matches!(log.commit(vec![create("a"), create("b")])[..], [Ok(Some(_)), Ok(None)]));
        assert!(matches!(log.commit(vec![create("b")])[..], [Ok(None)]));
    }

    #[test]
    fn views_survive_checkpoints() {
        let (mut log, mut restored) = (TestLog::new(), TestLog::new());
        log.commit(vec![create("a")]).remove(0).unwrap();
        restored.machine.restore(&log.machine.encode(1)).unwrap();
        let views = |log: &TestLog| log.machine.applied.catalogue().live(1).unwrap().views.clone();
        assert_eq!((views(&restored).version, &views(&restored).all), (1, &views(&log).all));
        assert!(restored.machine.applied.catalogue().has_views);
    }
}
