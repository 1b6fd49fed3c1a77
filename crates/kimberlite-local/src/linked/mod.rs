//! The engine in this binary. All clients of the same database share one engine.

mod key_file;
mod registry;
mod signing;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kimberlite_engine::{
    BoxFuture, Caller, CompressionSettings, Engine, KeySource, LOCAL_PRINCIPAL, RemovalSettings,
    TaggedResponse,
};
use kimberlite_wire::{Error, ErrorCode, Role};

use self::registry::Lease;
use crate::options::{Call, DatabaseIdentity, EmbeddedAddress, KeySources, OpenOptions};

pub(crate) struct LinkedDatabase {
    /// `None` after the close.
    lease: Mutex<Option<Lease>>,
    engine: Engine,
    caller: Arc<Caller>,
    is_removal_lazy: bool,
}

impl LinkedDatabase {
    pub(crate) fn open(
        options: OpenOptions,
        keys: KeySources,
    ) -> Result<(LinkedDatabase, DatabaseIdentity), Error> {
        let OpenOptions { address, parameters, tenant_id, must_exist, timeout } = options;
        let deadline = Instant::now() + timeout;
        // A private database is always new, and has no name that could be mistyped.
        let must_exist = must_exist && address != EmbeddedAddress::PrivateMemory;
        let data_keys = keys.data.or(parameters.key_file.map(KeySource::File));
        let signing = keys.signing.or(parameters.signing_key_file.map(KeySource::File));
        let signing_keys = signing::load_keys(&address, signing)?;
        let directory = match &address {
            EmbeddedAddress::Folder(directory) => Some(directory.clone()),
            _ => None,
        };
        let lease = Lease::acquire(address, data_keys.as_ref(), must_exist, deadline)?;
        let engine = lease.engine().clone();
        engine.check_not_moved(tenant_id)?;
        if must_exist && !engine.tenant_exists(tenant_id) {
            let detail = format!("the database has no tenant {tenant_id}; check the tenant id");
            return Err(Error::new(ErrorCode::TenantNotFound, detail));
        }
        engine.ensure_tenant(tenant_id).map_err(|e| as_missing_tenant(tenant_id, e))?;
        if let Some(keys) = signing_keys {
            engine.set_signing_keys(keys);
        }
        // Whoever opens the directory is its operator.
        engine.set_successors(None);
        configure_removal(&engine, parameters.allow_removal && !parameters.is_removal_lazy)?;
        if let Some(directory) = directory {
            engine.record_embedded_options(&directory);
            let mut compression = CompressionSettings::default();
            compression.enabled = parameters.compression;
            engine.configure_compression(compression)?;
            engine.configure_index_copies(parameters.index_copies)?;
        }
        if let Err(error) = engine.resume_maintenance() {
            tracing::warn!(%error, "due events could not be expired after opening");
        }
        let caller = engine.caller(LOCAL_PRINCIPAL, tenant_id, Role::Admin, true);
        let identity =
            DatabaseIdentity { log_id: engine.log_id(), principal: LOCAL_PRINCIPAL.into() };
        let database = LinkedDatabase {
            lease: Mutex::new(Some(lease)),
            engine,
            caller: Arc::new(caller.allowing_removal(parameters.allow_removal)),
            is_removal_lazy: parameters.is_removal_lazy,
        };
        Ok((database, identity))
    }

    pub(crate) fn handle(
        &self,
        call: Call<'_>,
        payload: Bytes,
    ) -> BoxFuture<'static, Result<TaggedResponse, Error>> {
        self.start(call, payload).unwrap_or_else(|e| Box::pin(std::future::ready(Err(e))))
    }

    fn start(
        &self,
        Call { actor, request, timeout, may_block }: Call<'_>,
        payload: Bytes,
    ) -> Result<BoxFuture<'static, Result<TaggedResponse, Error>>, Error> {
        let acting = actor.map(|actor| self.caller.acting_for(actor)).transpose()?;
        let removes = request.body.operation().removes();
        if self.is_removal_lazy && removes && !self.engine.is_removal_enabled() {
            configure_removal(&self.engine, true)?;
        }
        let caller = acting.as_ref().unwrap_or(&self.caller);
        Ok(self.engine.execute(caller, request.into_owned(), payload, Some(timeout), may_block))
    }

    pub(crate) fn close(&self) {
        let lease = self.lease.lock().unwrap_or_else(PoisonError::into_inner).take();
        drop(lease);
    }
}

/// Removal stays enabled until the database closes. A compaction that a crash has interrupted
/// continues even without `allow_removal`.
fn configure_removal(engine: &Engine, allow_removal: bool) -> Result<(), Error> {
    // Otherwise, a client that connects concurrently could undo this one's setting.
    static CONFIGURING: Mutex<()> = Mutex::new(());
    let _configuring = CONFIGURING.lock().unwrap_or_else(PoisonError::into_inner);
    let enabled = allow_removal || engine.is_removal_enabled();
    if !enabled && engine.compacted_through() >= engine.last_removal() {
        return Ok(());
    }
    engine.configure_removal(RemovalSettings {
        enabled,
        within: Duration::ZERO,
        compacts_in_call: true,
        ..RemovalSettings::default()
    })
}

/// To create a tenant with the id of a deleted one is an invalid argument. To a client that
/// connects, that tenant does not exist, as a server says too. (Id 0 was refused before.)
fn as_missing_tenant(tenant_id: u64, error: Error) -> Error {
    match error.code {
        ErrorCode::InvalidArgument => Error::new(ErrorCode::TenantNotFound, error.detail),
        ErrorCode::PermissionDenied => {
            let detail = format!(
                "the database has no tenant {tenant_id}, and is read-only; use an existing one"
            );
            Error::new(ErrorCode::TenantNotFound, detail)
        }
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// No kind of embedded database caps queries below the longest timeout that a call can have.
    #[test]
    fn embedded_queries_may_run_for_a_day() {
        let directory = tempfile::tempdir().unwrap();
        for address in [
            EmbeddedAddress::PrivateMemory,
            EmbeddedAddress::SharedMemory("long-queries".to_string()),
            EmbeddedAddress::Folder(directory.path().join("db")),
            EmbeddedAddress::ReadOnlyFolder(directory.path().join("db")),
        ] {
            let lease = Lease::acquire(address, None, false, Instant::now()).unwrap();
            // Only the debug output shows the limit without waiting for it.
            let engine = format!("{:?}", lease.engine());
            assert!(engine.contains("QueryLimits { timeout_ms: 86400000,"), "{engine}");
        }
    }
}
