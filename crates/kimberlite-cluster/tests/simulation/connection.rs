//! A client's connection to a member. Requests run in the member's process, in the order in which
//! they were sent, and end with it. No cut keeps clients from a member.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use bytes::Bytes;
use kimberlite_cluster::WriteRelay;
use kimberlite_engine::{Caller, Engine};
use kimberlite_wire::rows::RowBatch;
use kimberlite_wire::{Error, ErrorCode, Request, Response, Role, Value};
use tokio::task::coop::unconstrained;
use tokio::time::timeout;

use crate::machine::{ELECTION_MS, Server};
use crate::trace::{self, lock};

pub const TENANT: u64 = 1;
/// Longer than a member waits for a leader.
const TIMEOUT: Duration = Duration::from_millis(ELECTION_MS * 4);

/// A response with all of its payload.
pub type Reply = Result<(Response, Vec<u8>), Error>;

/// The result of a query with one row and one column.
pub fn only_cell(payload: Vec<u8>) -> Value {
    let (rows, _) = RowBatch::parse(&Bytes::from(payload)).unwrap().unwrap();
    rows.cell(0, 0).unwrap().to_value()
}

pub struct Connection {
    pub server: Server,
    caller: Arc<Caller>,
    relay: Option<Arc<WriteRelay>>,
}

impl Connection {
    pub fn new(server: Server, principal: &str) -> Connection {
        let caller = server.member.engine().caller(principal, TENANT, Role::Admin, true);
        Connection { server, caller: Arc::new(caller.allowing_removal(true)), relay: None }
    }

    /// As through a balancer: a follower passes the writes on to the leader.
    pub fn relayed(server: Server, principal: &str) -> Connection {
        let relay = server.member.relay().map(Arc::new);
        Connection { relay, ..Connection::new(server, principal) }
    }

    pub fn call(&self, request: Request) -> impl Future<Output = Reply> + use<> {
        self.send(request, Bytes::new())
    }

    /// Sends a request before it returns. CLOSED if the process ends or does not answer in time.
    pub fn send(&self, request: Request, payload: Bytes) -> impl Future<Output = Reply> + use<> {
        let (member, caller) = (self.server.member.clone(), self.caller.clone());
        // `in_no_time` cannot wait for the threads of another member, so signing is not relayed.
        let is_relayed = WriteRelay::takes(&request) && !matches!(request, Request::SignLedger(_));
        let relay = self.relay.clone().filter(|_| is_relayed);
        let answered = self.server.runtime.spawn(async move {
            let uses_threads = matches!(
                request,
                Request::Query(_)
                    | Request::Verify(_)
                    | Request::SignLedger(_)
                    | Request::Prove(_)
                    | Request::SetIndex(_)
            );
            // The simulated clients append batches of events without a subject.
            let is_proof = matches!(request, Request::Prove(_));
            // They create only unique indexes.
            let is_index = matches!(request, Request::SetIndex(_));
            let mut request = kimberlite_wire::Tagged::from(request);
            request.tags.set_unless_default(kimberlite_wire::tag::UNIQUE, is_index);
            request.tags.set_unless_default(kimberlite_wire::tag::ALLOW_OTHER_SUBJECTS, is_proof);
            let reply = async {
                // The engine would measure a timeout in real time.
                let response = match relay {
                    Some(relay) => {
                        trace::count("relayed writes");
                        relay.execute(&caller, request, payload, Duration::from_secs(3_600)).await?
                    }
                    None => member.execute(&caller, request, payload, None).await?,
                };
                let (mut stream, mut bytes) = (response.payload, Vec::new());
                while let Some(stream) = &mut stream
                    && let Some(chunk) = poll_fn(|cx| stream.poll_chunk(cx, 1 << 20)).await
                {
                    bytes.extend_from_slice(&chunk?);
                }
                Ok((response.body, bytes))
            };
            if uses_threads { in_no_time(member.engine(), reply).await } else { reply.await }
        });
        async move {
            let reply = timeout(TIMEOUT, answered).await.ok().and_then(Result::ok);
            let reply: Reply =
                reply.unwrap_or_else(|| Err(Error::new(ErrorCode::Closed, "no answer came")));
            match &reply {
                Ok((body, _)) => trace::absorb(format!("{body:?}").as_bytes()),
                Err(error) => trace::absorb(error.detail.as_bytes()),
            }
            reply
        }
    }
}

/// Passes wake-ups on only while it has a waker.
#[derive(Default)]
struct Relay {
    is_woken: AtomicBool,
    task: Mutex<Option<Waker>>,
}

impl Wake for Relay {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::SeqCst);
        lock(&self.task).take().into_iter().for_each(Waker::wake);
    }
}

/// Holds the simulation up while the engine's real threads work on a request, so that their speed
/// decides nothing. They must not wait for a commit, as a query of health data does.
async fn in_no_time<T>(engine: &Engine, request: impl Future<Output = T>) -> T {
    let (mut request, relay) = (pin!(unconstrained(request)), Arc::new(Relay::default()));
    let waker = Waker::from(relay.clone());
    let is_busy = || {
        let load = engine.load();
        load.queries_running + load.queries_waiting + load.queries_aside > 0
    };
    poll_fn(|cx| {
        *lock(&relay.task) = None;
        loop {
            relay.is_woken.store(false, Ordering::SeqCst);
            let polled = request.as_mut().poll(&mut Context::from_waker(&waker));
            while is_busy() {
                std::thread::sleep(Duration::from_micros(50));
            }
            if polled.is_ready() || !relay.is_woken.load(Ordering::SeqCst) {
                *lock(&relay.task) = Some(cx.waker().clone());
                return polled;
            }
        }
    })
    .await
}
