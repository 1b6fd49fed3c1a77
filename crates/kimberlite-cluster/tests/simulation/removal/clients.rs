//! Clients that append, erase, expire, hold, read, follow and verify at the same time.

use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use futures_util::FutureExt;
use kimberlite_engine::TaggedResponse;
use kimberlite_wire::run_batch::RunBatch;
use kimberlite_wire::runs::{RawRun, RunView};
use kimberlite_wire::*;
use tokio::task::JoinSet;
use tokio::time::{Duration, timeout};

use super::model::{Model, keys, sightings};
use crate::clients::{Clients, pause};
use crate::connection::{Connection, Reply, TENANT};
use crate::corruption;
use crate::machine::{ELECTION_MS, Server};
use crate::random::{one_in, pick, within};
use crate::trace::{count, lock};

/// Sends a request until it succeeds, and returns its response.
macro_rules! insist {
    ($clients:expr, $operation:ident, $request:expr) => {
        match insist($clients, Request::$operation($request), Bytes::new()).await {
            Response::$operation(response) => response,
            other => panic!("{other:?}"),
        }
    };
}

pub struct RemovalClients {
    base: Arc<Clients>,
    stream_ids: Vec<u64>,
    model: Mutex<Model>,
}

/// A call that a removal overtakes asks to be repeated.
fn check_read_error(error: &Error) {
    match error.code {
        ErrorCode::Overloaded => count("calls overtaken by a removal"),
        // An expiry is planned by the member's own clock, before the others can outvote that.
        ErrorCode::Internal if error.detail.contains("the system clock jumped 7200 s") => {}
        _ => crate::clients::check_read_error(error),
    }
}

/// Gives up early, so that repeated requests race with their first attempts.
async fn call(clients: &Clients, request: Request, payload: Bytes) -> Reply {
    let reply = clients.connect().await.send(request, payload);
    let patience = Duration::from_millis(pick(&[ELECTION_MS / 2, ELECTION_MS * 2]));
    timeout(patience, reply).await.unwrap_or_else(|_| Err(Error::new(ErrorCode::Closed, "late")))
}

async fn insist(clients: &Clients, request: Request, payload: Bytes) -> Response {
    loop {
        match call(clients, request.clone(), payload.clone()).await {
            Ok((response, _)) => return response,
            Err(error) => check_read_error(&error),
        }
    }
}

/// The part of a response's payload that is available at once.
pub fn ready_payload(response: &mut TaggedResponse) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::new();
    while let Some(stream) = &mut response.payload
        && let Some(Some(chunk)) = poll_fn(|cx| stream.poll_chunk(cx, 1 << 20)).now_or_never()
    {
        bytes.extend_from_slice(&chunk?);
    }
    Ok(bytes)
}

fn some_subject() -> String {
    format!("person/{}", within(1..=5))
}

impl RemovalClients {
    /// Creates streams that never expire, expire gradually, and expire as a whole.
    pub async fn create(base: Arc<Clients>) -> Arc<RemovalClients> {
        insist!(&base, CreateTenant, CreateTenantRequest { tenant_id: TENANT });
        let create = async |name: &str, expire_after_ms, whole_stream| {
            let (name, data_class) = (name.to_owned(), DataClass::NonPhi.number());
            let created = insist!(&base, CreateStream, CreateStreamRequest { name, data_class });
            let request = SetPolicyRequest {
                stream_id: created.stream_id,
                expire_after_ms,
                whole_stream,
                pack_blocks: expire_after_ms == 0 || one_in(2),
                ..Default::default()
            };
            insist!(&base, SetPolicy, request);
            (created.stream_id, (expire_after_ms, whole_stream))
        };
        let (a, b, c) = tokio::join!(
            create("people", 0, false),
            create("visits", pick(&[1, 60, 200]), false),
            create("cart", 20, true)
        );
        let model = Mutex::new(Model { policies: [a, b, c].into(), ..Model::default() });
        Arc::new(RemovalClients { base, stream_ids: vec![a.0, b.0, c.0], model })
    }

    pub fn model(&self) -> MutexGuard<'_, Model> {
        lock(&self.model)
    }

    async fn continues_after(&self, longest_ms: u64) -> bool {
        pause(longest_ms).await;
        !self.base.state().is_ending
    }

    /// Works until it is told to end. The last write is an erasure.
    pub async fn run(self: Arc<Self>) {
        let mut tasks = JoinSet::new();
        (0..2).for_each(|_| _ = tasks.spawn(self.clone().produce()));
        tasks.spawn(self.clone().remove(true));
        tasks.spawn(self.clone().remove(false));
        tasks.spawn(self.clone().hold());
        tasks.spawn(self.clone().follow());
        let mut reads = JoinSet::new();
        while self.continues_after(60).await {
            match one_in(12) {
                true => reads.spawn(self.clone().verify()),
                false => reads.spawn(self.clone().read()),
            };
        }
        tasks.join_all().await;
        self.erase("last".into()).await;
    }

    /// Never confirms an outcome, and repeats old appends, whose events may be gone by then.
    async fn produce(self: Arc<Self>) {
        let producer_id = insist!(&self.base, OpenProducer, OpenProducerRequest {}).producer_id;
        let mut done: Vec<(Request, Bytes, Response)> = Vec::new();
        while self.continues_after(30).await {
            if !done.is_empty() && one_in(5) {
                let (request, payload, first) = done[crate::random::index(done.len())].clone();
                assert_eq!(insist(&self.base, request, payload).await, first);
                count("old appends repeated");
                continue;
            }
            let sent = Vec::from_iter((0..within(1..=4)).map(|_| self.new_event()));
            let events = Vec::from_iter(sent.iter().map(|(_, event)| event.clone()));
            let (batch, stream_id) =
                (EventBatch::from_events(&events).unwrap(), pick(&self.stream_ids));
            let request = Request::Append(AppendRequest {
                stream_id,
                expected_offset: u64::MAX,
                producer_id,
                sequence: done.len() as u64 + 1,
                acked_below: 1,
                count: batch.count(),
                payload_crc: batch.crc(),
            });
            let response = insist(&self.base, request.clone(), batch.payload().clone()).await;
            let Response::Append(appended) = response.clone() else { panic!("{response:?}") };
            self.model().acknowledge(stream_id, sent, appended);
            done.push((request, batch.payload().clone(), response));
        }
    }

    /// An event with a marker in its data and in an attribute.
    fn new_event(&self) -> (u64, NewEvent) {
        let mut model = self.model();
        model.last_number += 1;
        let marker = format!("<marker {}>", model.last_number);
        let padding = ".".repeat(within(0..=if one_in(24) { 16 << 10 } else { 300 }) as usize);
        let event = NewEvent::new(marker.clone() + &padding).subject(some_subject());
        (model.last_number, event.event_id(marker))
    }

    async fn remove(self: Arc<Self>, erases: bool) {
        while self.continues_after(150).await {
            if erases {
                self.erase(format!("request-{}", crate::trace::now())).await;
            } else {
                let expired = insist!(&self.base, Expire, ExpireRequest::default());
                let mut model = self.model();
                model.position = model.position.max(expired.position);
                model.expired.extend(keys(&expired.ranges));
                count("expiries");
            }
        }
    }

    async fn erase(&self, reference: String) {
        let request = EraseRequest { reference, subject: some_subject(), ..Default::default() };
        let receipt = insist!(&self.base, Erase, request.clone());
        count(if receipt.erased_earlier > 0 {
            "erasures finished by a repeat"
        } else {
            "erasures"
        });
        self.model().erasures.push((request.reference, request.subject, receipt));
    }

    async fn hold(self: Arc<Self>) {
        while self.continues_after(200).await {
            let (name, subject) = (format!("case-{}", crate::trace::now()), some_subject());
            let hold = PlaceHoldRequest { name: name.clone(), subject, stream_id: 0 };
            let placed = insist!(&self.base, PlaceHold, hold.clone()).position;
            pause(150).await;
            let held_until = self.model().position + 1;
            self.model().holds.push((hold.subject, placed..held_until));
            insist!(&self.base, ReleaseHold, ReleaseHoldRequest { name });
            count("holds");
        }
    }

    /// Reads from any member, and continues after expired events.
    async fn read(self: Arc<Self>) {
        let connection = Connection::new(self.base.any_server().await, "reader");
        let (stream_id, stale, known) = (pick(&self.stream_ids), one_in(2), self.model().position);
        let mut request = ReadRequest { stream_id, stale, max_events: 99, ..Default::default() };
        loop {
            match connection.call(Request::Read(request.clone())).await {
                Ok((Response::Read(read), payload)) => {
                    assert!(stale || read.position >= known, "a read is stale");
                    self.model().note_blocks(&payload, read.position);
                    return;
                }
                Ok((other, _)) => panic!("{other:?}"),
                Err(Error { code: ErrorCode::Removed, value, .. }) => {
                    assert!(value > request.from_offset);
                    self.model().expired.push((stream_id, value - 1));
                    request.from_offset = value;
                }
                // A member that is far behind does not know the stream yet.
                Err(Error {
                    code: ErrorCode::StreamNotFound | ErrorCode::TenantNotFound, ..
                }) if stale => return,
                Err(error) => return check_read_error(&error),
            }
        }
    }

    async fn verify(self: Arc<Self>) {
        let connection = Connection::new(self.base.any_server().await, "auditor");
        let request = Request::Verify(VerifyRequest { stream_id: pick(&self.stream_ids) });
        match connection.call(request).await {
            Ok((Response::Verify(found), _)) if found.valid => count("verifications"),
            Ok((other, _)) => assert!(corruption::has_happened(), "{other:?}"),
            // A simulated power loss stops the disk first, so a member can still report that error.
            Err(error) if error.detail.ends_with("the simulated machine is off") => {}
            Err(error) => check_read_error(&error),
        }
    }

    /// A named reader of all streams that skips expired events.
    async fn follow(self: Arc<Self>) {
        let claim = ClaimReaderRequest { name: "model".into(), owner: 1, ..Default::default() };
        while self.continues_after(150).await {
            let mut place = insist!(&self.base, ClaimReader, claim.clone()).place;
            assert!(place >= self.model().reader_place, "a reader has lost its place");
            let Some((position, payload)) = poll_runs(self.base.any_server().await, place).await
            else {
                continue;
            };
            for run in runs_in(&payload) {
                let (events, mut model) = (run.offsets().zip(run.events.iter()), self.model());
                for seen in sightings((run.place.stream_id, position), events, run.attributes) {
                    assert!(model.delivered.insert(seen.key), "a reader got an event twice");
                    place = Place { offset: seen.key.1 + 1, ..run.place };
                    model.sightings.push(seen);
                }
            }
            let (name, owner) = (claim.name.clone(), claim.owner);
            let commit = CommitReaderRequest { name, owner, place, release: false };
            insist!(&self.base, CommitReader, commit);
            self.model().reader_place = place;
            count("commits of a named reader");
        }
    }

    /// Does what `erase --now` does.
    pub async fn wait_until_removed(self: Arc<Self>) {
        let request = RemovalStatusRequest { compact: true, ..Default::default() };
        let size = self.base.state().servers.len();
        loop {
            let members = insist!(&self.base, RemovalStatus, request.clone()).members;
            if members.iter().filter(|member| member.is_removed).count() == size {
                return;
            }
        }
    }
}

/// The complete runs of a subscription's payload, including those in batches.
fn runs_in(mut payload: &[u8]) -> Vec<RawRun<'_>> {
    let mut runs = Vec::new();
    while let Some((first, rest)) = payload.split_at_checked(RunView::min_len(payload).unwrap()) {
        if RunBatch::is_at(first) {
            let mut batch = RunBatch::parse(first).unwrap();
            runs.extend(std::iter::from_fn(|| batch.next_run().unwrap()));
        } else {
            runs.push(RawRun::parse(first).unwrap().unwrap().0);
        }
        payload = rest;
    }
    runs
}

/// The position of a new subscription, and what it delivers at once.
async fn poll_runs(Server { member, runtime, .. }: Server, from: Place) -> Option<(u64, Vec<u8>)> {
    let polled = runtime.spawn(async move {
        let caller = member.engine().caller("writer", TENANT, Role::Admin, true);
        let request = Request::Follow(FollowRequest { from, ..Default::default() });
        let request = Tagged::from(request).with(tag::SKIP_EXPIRED, true);
        let mut response = member.execute(&caller, request, Bytes::new(), None).await?;
        let Response::Follow(body) = response.body.clone() else { panic!("no follow") };
        Ok((body.position, ready_payload(&mut response)?))
    });
    let result = timeout(Duration::from_millis(ELECTION_MS), polled).await.ok()?.ok()?;
    result.inspect_err(check_read_error).ok()
}
