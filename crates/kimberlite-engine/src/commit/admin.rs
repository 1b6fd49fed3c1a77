//! Administrative commands: creating streams, creating and deleting tenants.

use kimberlite_proof::MoveStep;
use kimberlite_wire::spelling::check_spelling;
use kimberlite_wire::{
    CreateStreamResponse, CreateTenantResponse, DataClass, DeleteTenantResponse, Error, ErrorCode,
    Response,
};
use serde_json::{Value, json};

use super::sequencer::CommitGroup;
use super::staged::{StagedName, StagedStream, StagedTenant};
use crate::audit::records;
use crate::caller::Caller;
use crate::permissions;
use crate::state::{Command, StreamIdentity, TenantState, stream_names, tenant_not_found};

impl CommitGroup<'_> {
    pub(super) fn create_stream(
        &mut self,
        caller: &Caller,
        name: &str,
        data_class: DataClass,
        hashes_writers: bool,
    ) -> Result<Response, Error> {
        let tenant_id = caller.tenant_id();
        self.check_tenant(tenant_id)?;
        let existing = self.stream_named(tenant_id, name);
        let existing_class = existing.as_ref().map(|stream| stream.data_class);
        permissions::check_create_stream(caller, name, data_class, existing_class)?;
        if let Some(existing) = existing {
            check_spelling(name, &existing.name)?;
            if existing.data_class != data_class {
                return Err(stream_exists(name, &existing));
            }
            return Ok(Response::CreateStream(CreateStreamResponse {
                stream_id: existing.stream_id,
                created: false,
                position: existing.position,
            }));
        }
        self.check_no_view(tenant_id, name)?;
        self.check_stream_count(tenant_id)?;
        self.check_space()?;
        let policy = self.former_policy(tenant_id, name)?;
        let summary_rule = self.former_summary_rule(tenant_id, name);
        *self.staged.more_streams.entry(tenant_id).or_default() += 1;
        let stream_id = self.next_stream_id();
        let name = name.to_string();
        let command =
            Command::CreateStream { tenant_id, stream_id, name, data_class, hashes_writers };
        let position = self.push_command(&command);
        if let Command::CreateStream { name, .. } = command {
            self.stage_stream(tenant_id, stream_id, name, data_class, position);
        }
        if let Some(rule) = summary_rule {
            self.log_summary_rule(caller, crate::state::PolicyScope::new(stream_id, ""), rule)?;
        }
        if let Some(policy) = policy {
            self.log_policy(caller, crate::state::PolicyScope::new(stream_id, ""), policy, true)?;
        }
        Ok(Response::CreateStream(CreateStreamResponse { stream_id, created: true, position }))
    }

    /// Bounds the memory that a tenant's writers can take with streams.
    fn check_stream_count(&self, tenant_id: u64) -> Result<(), Error> {
        let more = self.staged.more_streams.get(&tenant_id).copied().unwrap_or(0);
        let tenant = self.catalogue.tenant(tenant_id);
        let count = tenant.map_or(0, |tenant| tenant.stream_count() as u64) + more;
        let limit = self.streams_per_tenant;
        if count < limit {
            return Ok(());
        }
        let detail = format!(
            "tenant {tenant_id} has {count} streams; at most {limit} are allowed \
             (limits.max_streams_per_tenant in a server's configuration)"
        );
        Err(Error::new(ErrorCode::LimitExceeded, detail).with_value(limit))
    }

    /// The stream whose name equals `name` when case is ignored.
    pub(super) fn stream_named(&self, tenant_id: u64, name: &str) -> Option<StagedName> {
        let staged = self.staged.names.get(&(tenant_id, stream_names::fold(name)));
        staged.cloned().or_else(|| {
            let stream = self.catalogue.tenant(tenant_id)?.by_name(name)?;
            (!self.is_deleted(stream.identity.stream_id)).then(|| StagedName {
                name: stream.identity.name.clone(),
                stream_id: stream.identity.stream_id,
                data_class: stream.identity.data_class,
                position: stream.identity.created_at,
            })
        })
    }

    /// STREAM_NOT_FOUND unless `streams` is a prefix followed by `*`, or an existing stream's name.
    pub(super) fn check_pattern_exists(&self, tenant_id: u64, streams: &str) -> Result<(), Error> {
        if streams.ends_with('*') || self.stream_named(tenant_id, streams).is_some() {
            return Ok(());
        }
        let detail = format!("there is no stream named {streams:?}; a prefix ends with *");
        Err(Error::new(ErrorCode::StreamNotFound, detail))
    }

    /// Rejects a pattern that names a stream in another case. The `stored` patterns are accepted,
    /// so that a rule or an index can be removed under the name that its listing shows.
    pub(super) fn check_pattern_spelling<'a>(
        &self,
        tenant_id: u64,
        streams: &str,
        mut stored: impl Iterator<Item = &'a String>,
    ) -> Result<(), Error> {
        if streams.ends_with('*') || stored.any(|pattern| pattern == streams) {
            return Ok(());
        }
        let existing = self.stream_named(tenant_id, streams);
        existing.map_or(Ok(()), |stream| check_spelling(streams, &stream.name))
    }

    pub(super) fn stage_stream(
        &mut self,
        tenant_id: u64,
        stream_id: u64,
        name: String,
        data_class: DataClass,
        position: u64,
    ) {
        let staged = StagedName { name: name.clone(), stream_id, data_class, position };
        self.staged.names.insert((tenant_id, stream_names::fold(&name)), staged);
        let is_internal = stream_names::is_internal(&name);
        // The genesis does not depend on when the stream was created.
        let (created_ns, created_at) = (0, position);
        let identity =
            StreamIdentity { stream_id, tenant_id, name, data_class, created_ns, created_at };
        let stream = StagedStream::new(
            tenant_id,
            stream_id,
            is_internal,
            data_class,
            (0, identity.genesis()),
        );
        self.staged.streams.insert(stream_id, stream);
    }

    pub(super) fn next_stream_id(&mut self) -> u64 {
        self.staged.last_stream_id += 1;
        self.staged.last_stream_id
    }

    pub(super) fn create_tenant(
        &mut self,
        caller: Option<&Caller>,
        tenant_id: u64,
    ) -> Result<Response, Error> {
        let existing = match (self.staged.tenants.get(&tenant_id), self.catalogue.state(tenant_id))
        {
            (Some(StagedTenant::Created { position, .. }), _) => Some(*position),
            (Some(StagedTenant::Deleted { .. }), _) | (None, Some(TenantState::Deleted { .. })) => {
                let detail = format!(
                    "tenant_id {tenant_id} was deleted, and ids are never reused; use another"
                );
                return Err(Error::invalid(detail));
            }
            (None, Some(TenantState::Live(tenant))) => Some(tenant.created_at),
            (None, None) => None,
        };
        if let Some(position) = existing {
            let response = CreateTenantResponse { created: false, position };
            return Ok(Response::CreateTenant(response));
        }
        self.check_space()?;
        let audit_stream_id = self.next_stream_id();
        let position = self.push_command(&Command::CreateTenant { tenant_id, audit_stream_id });
        self.staged.tenants.insert(tenant_id, StagedTenant::Created { audit_stream_id, position });
        let audit = stream_names::AUDIT_STREAM.to_string();
        self.stage_stream(tenant_id, audit_stream_id, audit, DataClass::NonPhi, position);
        if let Some(caller) = caller {
            self.audit_command("tenant_created", caller, tenant_id, json!({}))?;
        }
        Ok(Response::CreateTenant(CreateTenantResponse { created: true, position }))
    }

    pub(super) fn delete_tenant(
        &mut self,
        caller: &Caller,
        tenant_id: u64,
    ) -> Result<Response, Error> {
        let deleted = match (self.staged.tenants.get(&tenant_id), self.catalogue.state(tenant_id)) {
            (Some(StagedTenant::Deleted { position }), _)
            | (None, Some(TenantState::Deleted { position, .. })) => Some(*position),
            (Some(StagedTenant::Created { .. }), _) | (None, Some(TenantState::Live(_))) => None,
            (None, None) => return Err(tenant_not_found(tenant_id)),
        };
        if let Some(position) = deleted {
            return Ok(Response::DeleteTenant(DeleteTenantResponse { position }));
        }
        if self.catalogue.moves.step(tenant_id) == Some(MoveStep::Released) {
            let detail = format!(
                "tenant {tenant_id} was not deleted: its move has not ended. Start its successor, \
                 and run `kimberlite tenants finish-move`"
            );
            return Err(Error::new(ErrorCode::Retained, detail));
        }
        self.catalogue.check_not_frozen(tenant_id)?;
        self.check_deletable(tenant_id)?;
        let position = self.log_deletion(caller, tenant_id)?;
        Ok(Response::DeleteTenant(DeleteTenantResponse { position }))
    }

    /// Deletes a live tenant without any check, and returns the position.
    pub(super) fn log_deletion(&mut self, caller: &Caller, tenant_id: u64) -> Result<u64, Error> {
        // Recorded first: nothing can be added to the audit stream of a deleted tenant.
        self.audit_command("tenant_deleted", caller, tenant_id, json!({}))?;
        tracing::warn!(
            tenant = tenant_id,
            by = caller.principal(),
            by_tenant = caller.tenant_id(),
            "deleted a tenant; its audit trail is kept"
        );
        let position = self.push_command(&Command::DeleteTenant { tenant_id });
        self.staged.tenants.insert(tenant_id, StagedTenant::Deleted { position });
        // The tenant has no erasure requests anymore, and a successor lists the copies itself.
        self.keep_copies(tenant_id, &[]);
        Ok(position)
    }

    /// Records a command in the audit of the tenant that it is about, and in that of the caller's.
    pub(super) fn audit_command(
        &mut self,
        event: &str,
        caller: &Caller,
        tenant_id: u64,
        fields: Value,
    ) -> Result<(), Error> {
        let (by, callers_tenant) = (caller.requester(), caller.tenant_id());
        let record = records::tenant_command(event, by, callers_tenant, tenant_id, fields)?;
        self.audit(tenant_id, &record)?;
        if callers_tenant != tenant_id && self.check_tenant(callers_tenant).is_ok() {
            self.audit(callers_tenant, &record)?;
        }
        Ok(())
    }
}

fn stream_exists(name: &str, existing: &StagedName) -> Error {
    let detail = format!(
        "stream {name:?} exists with the data class {} ({})",
        existing.data_class.name(),
        existing.data_class.number()
    );
    Error::new(ErrorCode::StreamExists, detail).with_value(existing.stream_id)
}
