//! Databases in this process.
//!
//! An [`EmbeddedBackend`] is one client of an engine that all clients of the same database share.
//! It has the limits, deadlines and retries of a client of a server.

mod appends;
mod pending_calls;
mod stream_names;

use std::borrow::Cow;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use kimberlite_local::{Call, Database, DatabaseIdentity, OpenOptions, Payload, Reply};
use kimberlite_wire::session::{CollectedPayload, NameCache, NamedStream};
use kimberlite_wire::{Actor, Error, ErrorCode, Request, Response, Tagged};

use self::appends::{AppendNumbers, release_when_queued};
use self::pending_calls::{CallDeadline, PendingCall, PendingCalls};
use self::stream_names::CreationQueue;
use crate::address::{EmbeddedAddress, EmbeddedParameters};
use crate::answer::Answer;
use crate::cancellation::{ClosedFlag, Stop, client_closed};
use crate::config::Config;
use crate::connect_options::ConnectOptions;
use crate::process::{OpenDatabase, Process};
use crate::sync::lock;
use crate::wait::block_on::in_blocking_wait;
use crate::wait::spawn_blocking::spawn_blocking;
use crate::wait::timer::sleep;

/// The shortest pause before a request is repeated that the engine had no room for.
const RETRY_MS: u64 = 10;
/// A cursor may run at least as long as on a server with the default configuration.
const MIN_CURSOR_TIME: Duration = Duration::from_secs(30);

/// One client of a database in this process.
pub(crate) struct EmbeddedBackend {
    pub(crate) identity: DatabaseIdentity,
    max_response_bytes: u64,
    pending: Arc<PendingCalls>,
    numbers: AppendNumbers,
    creations: CreationQueue,
    names: Mutex<NameCache>,
    /// `None` once the client is closed.
    database: Mutex<Option<(Arc<Database>, OpenDatabase)>>,
    process: Process,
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
        let (must_exist, keys) = (options.must_exist, options.keys.clone());
        let options = OpenOptions { address, parameters, tenant_id, must_exist, timeout };
        let (counted, process) = (OpenDatabase::new()?, closed.process);
        let opened = spawn_blocking("kimberlite-open", move || -> Result<_, Error> {
            let (database, identity) = Database::open(options, keys)?;
            Ok(Arc::new(EmbeddedBackend {
                identity,
                max_response_bytes,
                pending: Arc::new(PendingCalls::new(closed)),
                numbers: AppendNumbers::default(),
                creations: CreationQueue::default(),
                names: Mutex::default(),
                database: Mutex::new(Some((Arc::new(database), counted))),
                process,
            }))
        })?;
        // If the caller has given up by then, the new client is dropped, which closes it.
        let opened = Arc::new(PendingCalls::default()).bounded(opened, &deadline).await?;
        opened.unwrap_or_else(|_| {
            Err(Error::new(ErrorCode::Panic, "opening the database panicked; see the log"))
        })
    }

    /// Sends a request and returns the whole response.
    pub(crate) async fn call(
        &self,
        actor: Option<Arc<Actor>>,
        stream: Option<&NamedStream>,
        request: &mut Tagged<Request>,
        payload: Bytes,
        timeout: Duration,
        stop: Option<&Stop>,
    ) -> Result<Answer, Error> {
        let deadline = CallDeadline::new(request.body.operation().name(), timeout, stop);
        let actor = actor.as_ref();
        // An open database never reassigns an id, so a guard has nothing to confirm.
        let is_guarded = stream.is_some_and(NamedStream::is_guard);
        let turn = self.resolve(actor, stream.filter(|_| !is_guarded), request, &deadline).await?;
        let sent = pin!(self.send(actor, request, payload, &deadline));
        let answer = release_when_queued(turn, sent).await?;
        if !is_guarded {
            self.learn_names(&request.body, &answer.body);
        }
        Ok(answer)
    }

    /// Sends a request, again if the engine has no room for it.
    async fn send(
        &self,
        actor: Option<&Arc<Actor>>,
        request: &Tagged<Request>,
        payload: Bytes,
        deadline: &CallDeadline<'_>,
    ) -> Result<Answer, Error> {
        loop {
            let payload = payload.clone();
            let result = match request.body.operation().has_events() {
                true => self.append(actor, request, payload, deadline).await,
                false => self.request(actor, request, payload, deadline).await,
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
        actor: Option<&Arc<Actor>>,
        request: &Tagged<Request>,
        payload: Bytes,
        deadline: &CallDeadline<'_>,
    ) -> Result<Answer, Error> {
        let timeout = deadline.left();
        let Reply { response, payload: stream } =
            self.begin(actor, request, payload, timeout, deadline).await?;
        let Some(mut stream) = stream else {
            return Ok(response.into());
        };
        let mut collected = CollectedPayload {
            max_bytes: self.max_response_bytes,
            may_be_cut: response.body.operation().returns_blocks(),
            ..CollectedPayload::default()
        };
        let mut cut = false;
        let collect = async {
            while !cut && let Some(chunk) = poll_fn(|cx| stream.poll_chunk(cx)).await {
                collected.extend([chunk?]);
                cut = collected.is_cut()?;
            }
            Ok::<(), Error>(())
        };
        self.pending.bounded(collect, deadline).await??;
        Ok(Answer { payload: collected.chunks, cut, ..response.into() })
    }

    /// Waits for the body of a response. `timeout` is the engine's, for the whole response.
    async fn begin(
        &self,
        actor: Option<&Arc<Actor>>,
        request: &Tagged<Request>,
        payload: Bytes,
        timeout: Duration,
        deadline: &CallDeadline<'_>,
    ) -> Result<Reply, Error> {
        let is_single = request.body.operation().has_events() && self.numbers.is_single();
        let may_block = is_single && in_blocking_wait();
        let call =
            Call { actor: actor.cloned(), request: Cow::Borrowed(request), timeout, may_block };
        let database = lock(&self.database).as_ref().map(|(database, _)| Arc::clone(database));
        let database = database.ok_or_else(client_closed)?;
        let reply = database.handle(call, payload);
        // A waiting call must not keep the memory of a closed database.
        drop(database);
        self.pending.bounded(reply, deadline).await?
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
        let actor = actor.as_ref();
        loop {
            let timeout = stream_timeout(&request.body, deadline.left());
            match self.begin(actor, &request, Bytes::new(), timeout, &deadline).await {
                Err(e) if e.is_retryable() => self.pause(e, &deadline).await?,
                result => {
                    let Reply { response, payload } = result?;
                    let call = PendingCall::new(Arc::clone(&self.pending));
                    return Ok((response, EmbeddedResponseStream { payload, call }));
                }
            }
        }
    }

    /// Ends every pending call with CLOSED, closes the database, and waits for that. The client's
    /// [`ClosedFlag`] must be set before.
    pub(crate) async fn close(&self, timeout: Duration) -> Result<(), Error> {
        self.pending.wake_all();
        let Some((database, counted)) = lock(&self.database).take() else {
            return Ok(());
        };
        let deadline = CallDeadline::new("closing the database", timeout, None);
        let released = spawn_blocking("kimberlite-close", move || {
            let _counted = counted;
            database.close()
        })?;
        Arc::new(PendingCalls::default()).bounded(released, &deadline).await?.map_err(|_| {
            Error::new(ErrorCode::Panic, "closing the database panicked; see the log")
        })?
    }
}

impl Drop for EmbeddedBackend {
    fn drop(&mut self) {
        let database = self.database.get_mut().unwrap_or_else(PoisonError::into_inner).take();
        if self.process.is_ancestor() {
            // The engine's threads and files belong to the parent process.
            return std::mem::forget(database);
        }
        if let Some(database) = database {
            // If the thread cannot be started, the database is closed on this one.
            if let Err(e) = spawn_blocking("kimberlite-close", move || drop(database)) {
                tracing::debug!(error = %e, "an embedded database was closed without a thread");
            }
        }
    }
}

/// The engine's timeout for a streamed response. A cursor's timeout applies to each batch, so a
/// short one must not end the whole query, but an abandoned cursor must still release its thread.
fn stream_timeout(request: &Request, left: Duration) -> Duration {
    if matches!(request, Request::Query(_)) { left.max(MIN_CURSOR_TIME) } else { left }
}

/// The payload of a response as the engine produces it.
pub(crate) struct EmbeddedResponseStream {
    payload: Option<Payload>,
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
            Some(payload) => payload.poll_chunk(context),
            None => Poll::Ready(None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A long timeout extends a cursor's run time, and a short one does not reduce it.
    #[test]
    fn embedded_cursors_get_the_longer_timeout() {
        let query = Request::Query(Default::default());
        for (call_s, engine_s) in [(1, 30), (35, 35), (86_400, 86_400)] {
            assert_eq!(stream_timeout(&query, Duration::from_secs(call_s)).as_secs(), engine_s);
        }
    }
}
