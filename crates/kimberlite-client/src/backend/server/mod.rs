//! Databases behind sockets: the driver of the protocol session.
//!
//! The driver is tokio's, or the host's in a WebAssembly module. Every input locks the session,
//! takes its actions and unlocks. Sockets are written and waiting tasks woken only after that,
//! because a woken task may come back here.

#[cfg(not(target_family = "wasm"))]
mod connection;
#[cfg(not(target_family = "wasm"))]
mod dial;
#[cfg_attr(target_family = "wasm", path = "../../host/driver.rs")]
mod driver;
#[cfg(not(target_family = "wasm"))]
mod foreign_server;
#[cfg(not(target_family = "wasm"))]
mod receive_buffer;
mod response_buffer;
mod session_calls;
#[cfg(not(target_family = "wasm"))]
#[cfg_attr(not(target_os = "linux"), path = "socket_portable.rs")]
mod socket;
#[cfg(not(target_family = "wasm"))]
mod tcp;
#[cfg(not(target_family = "wasm"))]
mod tls;
#[cfg(not(target_family = "wasm"))]
mod token_file;

use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use kimberlite_wire::session::{Call, CallId, CallKind, NamedStream, SessionConfig};
use kimberlite_wire::{Actor, Error, ErrorCode, Request, Response, Role, Tagged};

pub(crate) use self::driver::SessionDriver;
use self::response_buffer::ResponseBuffer;
use self::session_calls::SessionCalls;
use super::UNKNOWN_LOG_ID;
use crate::address::ServerAddress;
use crate::answer::Answer;
use crate::cancellation::Stop;
use crate::config::Config;
use crate::connect_options::ConnectOptions;
use crate::process::Process;
use crate::wait::timer::Timer;

/// One client of a database behind sockets. Dropping it closes it.
pub(crate) struct ServerBackend {
    driver: Arc<SessionDriver>,
    process: Process,
}

impl ServerBackend {
    /// Reaches a server, unless that is left to the first call. The session limits the time of
    /// each attempt, the option `connect_timeout_ms` that of all together.
    pub(crate) async fn connect(
        config: Config,
        extra: &ConnectOptions,
        servers: Vec<ServerAddress>,
    ) -> Result<ServerBackend, Error> {
        let timeout = Duration::from_millis(config.options.connect_timeout_ms);
        let driver = SessionDriver::start(config, extra.token_file.as_deref(), &servers)?;
        let server = ServerBackend { driver, process: Process::current() };
        if !extra.on_first_use {
            let connect = server.begin(|calls, response, now_ms| {
                calls.connect(response, deadline_ms(now_ms, timeout), now_ms)
            });
            connect.result(None).await?;
        }
        Ok(server)
    }

    /// Waits for a connection as a call does: unlike `connect`, it tries again until the deadline.
    pub(crate) async fn await_connection(&self, timeout: Duration) -> Result<(), Error> {
        let now_ms = || self.driver.drive(|_, now_ms| now_ms);
        let until_ms = deadline_ms(now_ms(), timeout);
        loop {
            let connect =
                self.begin(|calls, response, now_ms| calls.connect(response, until_ms, now_ms));
            match connect.result(None).await {
                Err(e) if e.code == ErrorCode::ConnectionFailed && now_ms() < until_ms => {}
                result => return result.map(drop),
            }
        }
    }

    /// Returns the principal and role once a server has accepted the token.
    pub(crate) async fn set_token(
        &self,
        token: &str,
        timeout: Duration,
    ) -> Result<(String, Role), Error> {
        let connect = self.begin(|calls, response, now_ms| {
            calls.try_token(response, token, deadline_ms(now_ms, timeout), now_ms)
        });
        let Some(Answer { body: Response::Hello(hello), .. }) = connect.result(None).await? else {
            return Err(Error::protocol("the handshake ended without a response"));
        };
        Ok((hello.principal, Role::from_number(hello.role).unwrap_or(Role::None)))
    }

    pub(crate) fn log_id(&self) -> [u8; 16] {
        // In a forked child, the session's lock may be held forever.
        if self.process.is_ancestor() {
            return UNKNOWN_LOG_ID;
        }
        self.driver.log_id()
    }

    pub(crate) fn cached_stream_id(&self, name: &str) -> Option<u64> {
        self.driver.drive(|calls, _| calls.session.cached_stream_id(name))
    }

    pub(crate) fn is_cluster(&self) -> bool {
        self.driver.drive(|calls, _| calls.session.is_cluster())
    }

    /// Sends a request and returns the whole response.
    pub(crate) async fn call(
        &self,
        actor: Option<Arc<Actor>>,
        stream: Option<Arc<NamedStream>>,
        Tagged { body: request, tags }: Tagged<Request>,
        payload: Bytes,
        timeout: Duration,
        stop: Option<&Stop>,
    ) -> Result<Answer, Error> {
        let call = self.begin(|calls, response, now_ms| {
            let (deadline_ms, kind) = (deadline_ms(now_ms, timeout), CallKind::Collect);
            calls.call(
                response,
                actor,
                stream,
                Tagged { body: Call { request, payload, deadline_ms, kind }, tags },
                now_ms,
            )
        });
        let answer = call.result(stop).await?;
        answer.ok_or_else(|| Error::protocol("the response ended without a body"))
    }

    /// Sends a request and returns its payload as it arrives. The timeout bounds the wait for the
    /// body. The session gets no deadline, because it would apply to the whole response.
    pub(crate) async fn stream(
        &self,
        actor: Option<Arc<Actor>>,
        stream: Option<Arc<NamedStream>>,
        Tagged { body: request, tags }: Tagged<Request>,
        timeout: Duration,
    ) -> Result<(Tagged<Response>, ServerResponseStream), Error> {
        let (operation, is_endless) =
            (request.operation().name(), request.operation().is_endless());
        let mut call = self.begin(|calls, response, now_ms| {
            let (payload, kind) = (Bytes::new(), CallKind::Stream);
            calls.call(
                response,
                actor,
                stream,
                Tagged { body: Call { request, payload, deadline_ms: u64::MAX, kind }, tags },
                now_ms,
            )
        });
        let response = Arc::clone(&call.response);
        let mut timer = Timer::after(timeout);
        let body = std::future::poll_fn(|context| {
            if let Poll::Ready(body) = response.poll_body(context) {
                return Poll::Ready(Some(body));
            }
            self.driver.await_response(&mut call.waiter, is_endless);
            timer.poll(context).map(|fired| fired.err().map(Err))
        });
        match body.await {
            Some(Ok(body)) => Ok((body, ServerResponseStream { call, is_endless })),
            Some(Err(e)) => {
                call.ended = true;
                Err(e)
            }
            None => Err(self.stream_timeout(operation, timeout).await),
        }
    }

    /// Why a stream did not begin in time: its cluster has no leader, no server can be reached, or
    /// it does not respond.
    async fn stream_timeout(&self, operation: &str, timeout: Duration) -> Error {
        if let Some(outage) = self.driver.drive(|calls, _| calls.session.outage()) {
            return outage;
        }
        let connect = self.begin(|calls, response, now_ms| calls.connect(response, now_ms, now_ms));
        match connect.result(None).await {
            Err(e) => e,
            Ok(_) => {
                let timeout_ms = timeout.as_millis() as u64;
                let detail = format!("{operation} got no response within {timeout_ms} ms");
                Error::new(ErrorCode::Timeout, detail)
            }
        }
    }

    fn begin(
        &self,
        begin: impl FnOnce(&mut SessionCalls, Arc<ResponseBuffer>, u64) -> CallId,
    ) -> InFlightCall {
        let response = Arc::new(ResponseBuffer::default());
        let filled = Arc::clone(&response);
        let id = self.driver.drive(|calls, now_ms| begin(calls, filled, now_ms));
        let (driver, process) = (Arc::clone(&self.driver), self.process);
        InFlightCall { driver, id, response, ended: false, waiter: None, process }
    }

    /// Ends every pending call with CLOSED, and waits until the sockets are closed.
    pub(crate) async fn close(&self, timeout: Duration) -> Result<(), Error> {
        let tasks = self.driver.close();
        let mut tasks = std::pin::pin!(async {
            for task in tasks {
                // The error of an aborted task only says that it was aborted.
                let _ = task.await;
            }
        });
        let mut timer = Timer::after(timeout);
        std::future::poll_fn(|context| {
            if tasks.as_mut().poll(context).is_ready() {
                return Poll::Ready(Ok(()));
            }
            timer.poll(context).map(|fired| {
                fired?;
                let detail = format!("closing took longer than {} ms", timeout.as_millis());
                Err(Error::new(ErrorCode::Timeout, detail))
            })
        })
        .await
    }
}

impl Drop for ServerBackend {
    fn drop(&mut self) {
        if self.process.is_ancestor() {
            // The sockets belong to the parent, whose threads may hold the locks: nothing is
            // closed.
            return std::mem::forget(Arc::clone(&self.driver));
        }
        drop(self.driver.close());
    }
}

/// The session's part of a client's configuration. `name` is for a client without a name of its
/// own.
fn session_config(
    config: Config,
    servers: &[ServerAddress],
    name: &str,
    seed: u64,
) -> SessionConfig {
    let mut options = config.options;
    if options.client_name.is_empty() {
        options.client_name = name.to_string();
    }
    SessionConfig {
        addresses: servers.iter().map(ToString::to_string).collect(),
        tenant_id: config.tenant_id,
        auth_token: config.auth_token.unwrap_or_default(),
        client_version: env!("CARGO_PKG_VERSION").to_string(),
        options,
        seed,
    }
}

fn deadline_ms(now_ms: u64, timeout: Duration) -> u64 {
    now_ms.saturating_add(u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX))
}

/// A call in flight. Dropping it cancels the call.
struct InFlightCall {
    driver: Arc<SessionDriver>,
    id: CallId,
    response: Arc<ResponseBuffer>,
    /// The session has ended the call, so there is nothing to cancel.
    ended: bool,
    /// Who last waited for the response.
    waiter: Option<usize>,
    process: Process,
}

impl InFlightCall {
    /// Waits for the end of the call. After a cancellation, the session still says how it ended.
    async fn result(mut self, stop: Option<&Stop>) -> Result<Option<Answer>, Error> {
        let response = Arc::clone(&self.response);
        let mut stop = stop;
        let result = std::future::poll_fn(|context| {
            if stop.is_some_and(|stop| stop.poll(context).is_ready()) {
                stop = None;
                self.driver.drive(|calls, now_ms| calls.cancel(self.id, now_ms));
            }
            let result = response.poll_result(context);
            if result.is_pending() {
                self.driver.await_response(&mut self.waiter, false);
            }
            result
        })
        .await;
        self.ended = true;
        result
    }
}

impl Drop for InFlightCall {
    fn drop(&mut self) {
        if self.process.is_ancestor() {
            return;
        }
        self.driver.end_wait(self.waiter);
        if !self.ended {
            self.driver.drive(|calls, now_ms| calls.abandon(self.id, now_ms));
        }
    }
}

/// The payload of a response as a server sends it.
pub(crate) struct ServerResponseStream {
    call: InFlightCall,
    is_endless: bool,
}

impl ServerResponseStream {
    pub(crate) fn poll_chunk(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Bytes, Error>>> {
        let polled = self.call.response.poll_chunk(context);
        if polled.is_pending() {
            self.call.driver.await_response(&mut self.call.waiter, self.is_endless);
        }
        self.call.ended |= matches!(polled, Poll::Ready(None | Some(Err(_))));
        if self.call.ended {
            self.call.driver.end_wait(self.call.waiter.take());
        }
        polled
    }

    pub(crate) fn flow_control(&self) -> ServerFlowControl {
        let InFlightCall { ref driver, id, process, .. } = self.call;
        ServerFlowControl { driver: Arc::downgrade(driver), id, process }
    }
}

/// Lets a server send more of a response's payload.
#[derive(Clone)]
pub(crate) struct ServerFlowControl {
    driver: Weak<SessionDriver>,
    id: CallId,
    process: Process,
}

impl ServerFlowControl {
    pub(crate) fn grant(&self, bytes: u64) {
        if let Some(driver) = self.driver.upgrade()
            && !self.process.is_ancestor()
        {
            driver.drive(|calls, _| calls.grant(self.id, bytes));
        }
    }
}
