//! Databases in this process.
//!
//! An [`EmbeddedBackend`] is one client of an engine that all clients of the same database share.
//! It has the limits, deadlines and retries of a client of a server.

mod appends;
mod key_file;
mod pending_calls;
mod registry;
mod signing;
mod stream_names;

use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use kimberlite_engine::{
    Caller, CompressionSettings, Engine, KeySource, LOCAL_PRINCIPAL, PayloadStream, RemovalSettings,
};
use kimberlite_wire::session::{CollectedPayload, NameCache, NamedStream};
use kimberlite_wire::{Actor, Error, ErrorCode, Request, Response, Role, Tagged};

use self::appends::{AppendNumbers, release_when_queued};
use self::pending_calls::{CallDeadline, PendingCall, PendingCalls};
use self::registry::Lease;
use self::stream_names::CreationQueue;
use crate::address::{EmbeddedAddress, EmbeddedParameters};
use crate::answer::Answer;
use crate::cancellation::{ClosedFlag, Stop, client_closed};
use crate::config::Config;
use crate::connect_options::ConnectOptions;
use crate::process;
use crate::sync::lock;
use crate::wait::block_on::in_blocking_wait;
use crate::wait::spawn_blocking::spawn_blocking;
use crate::wait::timer::sleep;

/// The largest chunk of a response that the engine is asked for: it stays in a core's cache between
/// the engine's copy and the reader's.
const CHUNK_BYTES: usize = 256 << 10;
/// The shortest pause before a request is repeated that the engine had no room for.
const RETRY_MS: u64 = 10;
/// A cursor may run at least as long as on a server with the default configuration.
const MIN_CURSOR_TIME: Duration = Duration::from_secs(30);

/// One client of a database in this process.
pub(crate) struct EmbeddedBackend {
    log_id: [u8; 16],
    caller: Arc<Caller>,
    max_response_bytes: u64,
    pending: Arc<PendingCalls>,
    numbers: AppendNumbers,
    creations: CreationQueue,
    names: Mutex<NameCache>,
    is_removal_lazy: bool,
    /// `None` once the client is closed.
    lease: Mutex<Option<Lease>>,
}

impl EmbeddedBackend {
    /// Opens the database on a thread of its own. `closed` is set when the client is closed.
    pub(crate) async fn open(
        config: &Config,
        options: &ConnectOptions,
        address: EmbeddedAddress,
        parameters: EmbeddedParameters,
        closed: ClosedFlag,
    ) -> Result<Arc<EmbeddedBackend>, Error> {
        let timeout = Duration::from_millis(config.options.connect_timeout_ms);
        let deadline = CallDeadline::new("opening the database", timeout, None);
        let (tenant_id, max_response_bytes) = (config.tenant_id, config.options.max_response_bytes);
        let open_until = deadline.at;
        // A private database is always new, and has no name that could be mistyped.
        let must_exist = options.must_exist && address != EmbeddedAddress::PrivateMemory;
        let data_keys = options.data_keys.clone().or(parameters.key_file.map(KeySource::File));
        let signing =
            options.signing_keys.clone().or(parameters.signing_key_file.map(KeySource::File));
        let opened = spawn_blocking("kimberlite-open", move || -> Result<_, Error> {
            let signing_keys = signing::load_keys(&address, signing)?;
            let directory = match &address {
                EmbeddedAddress::Folder(directory) => Some(directory.clone()),
                _ => None,
            };
            let lease = Lease::acquire(address, data_keys.as_ref(), must_exist, open_until)?;
            let engine = lease.engine();
            if must_exist && !engine.tenant_exists(tenant_id) {
                let detail = format!("the database has no tenant {tenant_id}; check the tenant id");
                return Err(Error::new(ErrorCode::TenantNotFound, detail));
            }
            engine.ensure_tenant(tenant_id).map_err(|e| as_missing_tenant(tenant_id, e))?;
            if let Some(keys) = signing_keys {
                engine.set_signing_keys(keys);
            }
            configure_removal(engine, parameters.allow_removal && !parameters.is_removal_lazy)?;
            if let Some(directory) = directory {
                engine.record_embedded_options(&directory);
                let mut compression = CompressionSettings::default();
                compression.enabled = parameters.compression;
                engine.configure_compression(compression)?;
            }
            if let Err(error) = engine.resume_maintenance() {
                tracing::warn!(%error, "due events could not be expired after opening");
            }
            let caller = engine.caller(LOCAL_PRINCIPAL, tenant_id, Role::Admin, true);
            let caller = caller.speaking(kimberlite_wire::PROTOCOL_VERSION);
            Ok(Arc::new(EmbeddedBackend {
                log_id: engine.log_id(),
                caller: Arc::new(caller.allowing_removal(parameters.allow_removal)),
                max_response_bytes,
                pending: Arc::new(PendingCalls::new(closed)),
                numbers: AppendNumbers::default(),
                creations: CreationQueue::default(),
                names: Mutex::default(),
                is_removal_lazy: parameters.is_removal_lazy,
                lease: Mutex::new(Some(lease)),
            }))
        })?;
        // If the caller has given up by then, the new client is dropped, which releases its lease.
        let opened = Arc::new(PendingCalls::default()).bounded(opened, &deadline).await?;
        opened.unwrap_or_else(|_| {
            Err(Error::new(ErrorCode::Panic, "opening the database panicked; see the log"))
        })
    }

    fn engine(&self) -> Result<Engine, Error> {
        lock(&self.lease).as_ref().map(|lease| lease.engine().clone()).ok_or_else(client_closed)
    }

    fn caller_for(&self, actor: Option<Arc<Actor>>) -> Result<Arc<Caller>, Error> {
        actor.map_or_else(|| Ok(Arc::clone(&self.caller)), |actor| self.caller.acting_for(actor))
    }

    pub(crate) fn log_id(&self) -> [u8; 16] {
        self.log_id
    }

    /// Sends a request and returns the whole response.
    pub(crate) async fn call(
        &self,
        actor: Option<Arc<Actor>>,
        stream: Option<&NamedStream>,
        mut request: Tagged<Request>,
        payload: Bytes,
        timeout: Duration,
        stop: Option<&Stop>,
    ) -> Result<Answer, Error> {
        let deadline = CallDeadline::new(request.body.operation().name(), timeout, stop);
        let caller = &self.caller_for(actor)?;
        let turn = self.resolve(caller, stream, &mut request.body, &deadline).await?;
        let sent = pin!(self.send(caller, request, payload, &deadline));
        release_when_queued(turn, sent).await
    }

    /// Sends a request, again if the engine has no room for it.
    async fn send(
        &self,
        caller: &Arc<Caller>,
        request: Tagged<Request>,
        payload: Bytes,
        deadline: &CallDeadline<'_>,
    ) -> Result<Answer, Error> {
        loop {
            let (request, payload) = (request.clone(), payload.clone());
            let result = match request.body.operation().has_events() {
                true => self.append(caller, request, payload, deadline).await,
                false => self.request(caller, request, payload, deadline).await,
            };
            match result {
                Err(e) if e.is_retryable() => self.pause(e, deadline).await?,
                result => return result,
            }
        }
    }

    /// Waits before a refused request is repeated. Returns the refusal if the deadline comes first.
    async fn pause(&self, refusal: Error, deadline: &CallDeadline<'_>) -> Result<(), Error> {
        let pause = Duration::from_millis(u64::from(refusal.retry_after_ms).max(RETRY_MS));
        if pause >= deadline.left() {
            return Err(refusal);
        }
        self.pending.bounded(sleep(pause), deadline).await?
    }

    /// Sends a request once and collects the response.
    async fn request(
        &self,
        caller: &Arc<Caller>,
        request: Tagged<Request>,
        payload: Bytes,
        deadline: &CallDeadline<'_>,
    ) -> Result<Answer, Error> {
        let timeout = Some(deadline.left());
        let (body, stream) = self.begin(caller, request, payload, timeout, deadline).await?;
        let Some(mut stream) = stream else {
            return Ok(body.into());
        };
        let mut collected = CollectedPayload {
            max_bytes: self.max_response_bytes,
            may_be_cut: body.body.operation().returns_blocks(),
            ..CollectedPayload::default()
        };
        let mut cut = false;
        let collect = async {
            while !cut && let Some(chunk) = next_chunk(&mut *stream).await {
                collected.extend([chunk?]);
                cut = collected.is_cut()?;
            }
            Ok::<(), Error>(())
        };
        self.pending.bounded(collect, deadline).await??;
        Ok(Answer { payload: collected.chunks, cut, ..body.into() })
    }

    /// Waits for the body of a response. `timeout` is the engine's, for the whole response.
    async fn begin(
        &self,
        caller: &Arc<Caller>,
        request: Tagged<Request>,
        payload: Bytes,
        timeout: Option<Duration>,
        deadline: &CallDeadline<'_>,
    ) -> Result<(Tagged<Response>, Option<Box<dyn PayloadStream>>), Error> {
        if self.is_removal_lazy && request.body.operation().removes() {
            let engine = &self.engine()?;
            if !engine.is_removal_enabled() {
                configure_removal(engine, true)?;
            }
        }
        let is_single = request.body.operation().has_events() && self.numbers.is_single();
        let may_block = is_single && in_blocking_wait();
        let naming = matches!(
            request.body,
            Request::CreateStream(_) | Request::StreamInfo(_) | Request::ListStreams(_)
        )
        .then(|| request.body.clone());
        let future = self.engine()?.execute(caller, request, payload, timeout, may_block);
        let response = self.pending.bounded(future, deadline).await??;
        if let Some(request) = naming {
            lock(&self.names).learn(&request, &response.body, 0, 0);
        }
        Ok(response.split())
    }

    /// Sends a request and returns its payload as it arrives. The timeout bounds the wait for the
    /// body, and [`stream_timeout`] the whole response.
    pub(crate) async fn stream(
        &self,
        actor: Option<Arc<Actor>>,
        request: Tagged<Request>,
        timeout: Duration,
    ) -> Result<(Tagged<Response>, EmbeddedResponseStream), Error> {
        let deadline = CallDeadline::new(request.body.operation().name(), timeout, None);
        let caller = &self.caller_for(actor)?;
        loop {
            let timeout = Some(stream_timeout(&request.body, deadline.left()));
            match self.begin(caller, request.clone(), Bytes::new(), timeout, &deadline).await {
                Err(e) if e.is_retryable() => self.pause(e, &deadline).await?,
                result => {
                    let (body, payload) = result?;
                    let call = PendingCall::new(Arc::clone(&self.pending));
                    return Ok((body, EmbeddedResponseStream { payload, call }));
                }
            }
        }
    }

    /// Ends every pending call with CLOSED, releases the lease, and waits for that. The client's
    /// [`ClosedFlag`] must be set before.
    pub(crate) async fn close(&self, timeout: Duration) -> Result<(), Error> {
        self.pending.wake_all();
        let Some(lease) = lock(&self.lease).take() else {
            return Ok(());
        };
        let deadline = CallDeadline::new("closing the database", timeout, None);
        let released = spawn_blocking("kimberlite-close", move || drop(lease))?;
        Arc::new(PendingCalls::default())
            .bounded(released, &deadline)
            .await?
            .map_err(|_| Error::new(ErrorCode::Panic, "closing the database panicked; see the log"))
    }
}

impl Drop for EmbeddedBackend {
    fn drop(&mut self) {
        let lease = lock(&self.lease).take();
        if process::is_forked() {
            // The engine's threads and files belong to the parent process.
            return std::mem::forget(lease);
        }
        if let Some(lease) = lease {
            // If the thread cannot be started, the lease is released on this one.
            if let Err(e) = spawn_blocking("kimberlite-close", move || drop(lease)) {
                tracing::debug!(error = %e, "an embedded database was closed without a thread");
            }
        }
    }
}

/// Removal stays enabled until the database closes. A compaction that a crash has interrupted
/// continues even without `allow_removal`.
fn configure_removal(engine: &Engine, allow_removal: bool) -> Result<(), Error> {
    // Otherwise, a client that connects concurrently could undo this one's setting.
    static CONFIGURING: Mutex<()> = Mutex::new(());
    let _configuring = lock(&CONFIGURING);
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

/// The engine's timeout for a streamed response. A cursor's timeout applies to each batch, so a
/// short one must not end the whole query, but an abandoned cursor must still release its thread.
fn stream_timeout(request: &Request, left: Duration) -> Duration {
    if matches!(request, Request::Query(_)) { left.max(MIN_CURSOR_TIME) } else { left }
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

async fn next_chunk(stream: &mut dyn PayloadStream) -> Option<Result<Bytes, Error>> {
    std::future::poll_fn(|context| stream.poll_chunk(context, CHUNK_BYTES)).await
}

/// The payload of a response as the engine produces it.
pub(crate) struct EmbeddedResponseStream {
    payload: Option<Box<dyn PayloadStream>>,
    call: PendingCall,
}

impl EmbeddedResponseStream {
    pub(crate) fn poll_chunk(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Bytes, Error>>> {
        if let Err(e) = self.call.register(context) {
            self.payload = None;
            return Poll::Ready(Some(Err(e)));
        }
        match &mut self.payload {
            Some(payload) => payload.poll_chunk(context, CHUNK_BYTES),
            None => Poll::Ready(None),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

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

    /// A long timeout extends a cursor's run time, and a short one does not reduce it.
    #[test]
    fn embedded_cursors_get_the_longer_timeout() {
        let query = Request::Query(Default::default());
        for (call_s, engine_s) in [(1, 30), (35, 35), (86_400, 86_400)] {
            assert_eq!(stream_timeout(&query, Duration::from_secs(call_s)).as_secs(), engine_s);
        }
    }
}
