//! A database with removal enabled, on a simulated disk and with a manual clock.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kimberlite_engine::{Engine, EngineOptions, KeyRing};
use kimberlite_log::FaultyDisk;
use kimberlite_wire::block::BlockView;
use kimberlite_wire::runs::RunView;
use kimberlite_wire::*;

use crate::state::{names, on};
use crate::support::*;

pub const HOUR_MS: u64 = 3_600_000;
pub const START_NS: u64 = 1_900_000_000_000_000_000;

/// Makes a request and unwraps the response of the same operation.
macro_rules! call {
    ($client:expr, $kind:ident, $request:expr) => {
        $client.call(Request::$kind($request)).map(|response| match response.body {
            Response::$kind(body) => body,
            other => panic!("another response: {other:?}"),
        })
    };
}
pub(crate) use call;

/// Offsets with their data, which is empty for erased events.
pub type Found = Vec<(u64, String)>;

/// Dereferences to an admin of all tenants who has `allow_removal`.
pub struct Site {
    pub disk: FaultyDisk,
    pub clock: Arc<ManualClock>,
    pub officer: Client,
}

impl Deref for Site {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.officer
    }
}

pub fn officer(engine: Engine) -> Client {
    engine.enable_removal();
    let admin = root(&ledger::signing(engine));
    Client { caller: Arc::new(admin.caller.allowing_removal(true)), ..admin }
}

pub fn event(subject: &str, data: &str) -> NewEvent {
    NewEvent::new(data).subject(subject).event_type("visit")
}

pub fn of_subject(subject: &str) -> EraseRequest {
    let reference = format!("request-{}", crc32c::crc32c(subject.as_bytes()));
    EraseRequest { reference, subject: subject.into(), ..Default::default() }
}

pub fn at_offsets(stream_id: u64, offsets: &[u64]) -> EraseRequest {
    EraseRequest {
        reference: "by-offset".into(),
        stream_id,
        offsets: offsets.to_vec(),
        ..Default::default()
    }
}

pub fn expiring(prefix: &str, hours: u64) -> SetPolicyRequest {
    SetPolicyRequest {
        prefix: prefix.into(),
        expire_after_ms: hours * HOUR_MS,
        ..Default::default()
    }
}

pub fn contains(bytes: &[u8], needle: &[u8]) -> bool {
    memchr::memmem::find(bytes, needle).is_some()
}

impl Site {
    pub fn new(seed: u64) -> Site {
        Site::open(FaultyDisk::new(seed), START_NS, None)
    }

    pub fn open(disk: FaultyDisk, now_ns: u64, keys: Option<&KeyRing>) -> Site {
        let clock = Arc::new(ManualClock(AtomicU64::new(now_ns)));
        let options = EngineOptions { clock: clock.clone(), ..on(&disk) }.with_keys(keys).unwrap();
        let engine = Engine::open(options).unwrap();
        assert_eq!(engine.rejected_checkpoints(), 0, "recovery rejects a checkpoint");
        engine.ensure_tenant(1).unwrap();
        Site { disk, clock, officer: officer(engine) }
    }

    /// Another database at the same time.
    pub fn on(&self, disk: FaultyDisk) -> Site {
        Site::open(disk, self.clock.0.load(Ordering::SeqCst), None)
    }

    pub fn pass_hours(&self, hours: u64) {
        self.clock.0.fetch_add(hours * HOUR_MS * 1_000_000, Ordering::SeqCst);
    }

    pub fn stores(&self, text: &str) -> bool {
        names(&self.disk, "")
            .iter()
            .map(|name| self.disk.content(name).unwrap_or_default())
            .any(|file| contains(&kimberlite_testbed::with_decompressed(&file), text.as_bytes()))
    }
}

impl Client {
    /// A stream whose subjects share blocks.
    pub fn packed_stream(&self, name: &str) -> u64 {
        let stream_id = self.stream(name);
        self.policy(SetPolicyRequest { stream_id, pack_blocks: true, ..Default::default() });
        stream_id
    }

    /// Appends one event for each subject, with the data `<SUBJECT>`.
    pub fn visit(&self, stream_id: u64, subjects: &str) {
        let visits = subjects.split(' ').map(|subject| event(subject, &format!("<{subject}>")));
        self.write(stream_id, &Vec::from_iter(visits));
    }

    pub fn write(&self, stream_id: u64, events: &[NewEvent]) {
        self.append_with(stream_id, ANY, &EventBatch::from_events(events).unwrap(), NO_KEY)
            .unwrap();
    }

    pub fn policy(&self, request: SetPolicyRequest) -> SetPolicyResponse {
        call!(self, SetPolicy, request).unwrap()
    }

    pub fn hold(&self, stream_id: u64, subject: &str) {
        call!(
            self,
            PlaceHold,
            PlaceHoldRequest { name: "case".into(), stream_id, subject: subject.into() }
        )
        .unwrap();
    }

    pub fn release(&self) {
        call!(self, ReleaseHold, ReleaseHoldRequest { name: "case".into() }).unwrap();
    }

    pub fn erase(&self, request: EraseRequest) -> Result<EraseResponse, Error> {
        call!(self, Erase, request)
    }

    pub fn expire(&self) -> Result<ExpireResponse, Error> {
        call!(self, Expire, ExpireRequest::default())
    }

    pub fn delete_stream(&self, stream_id: u64) -> Result<bool, Error> {
        let request = DeleteStreamRequest { stream_id, dry_run: false };
        call!(self, DeleteStream, request).map(|done| done.deleted)
    }

    pub fn compact(&self) {
        self.engine.compact_now().unwrap();
    }

    /// The data of a stream's retained events, with `-` for erased ones.
    pub fn texts(&self, name: &str) -> String {
        self.text(&format!("SELECT group_concat(coalesce(text, '-'), '') FROM {name}"))
    }

    pub fn text(&self, sql: &str) -> String {
        match self.query(sql).unwrap().remove(0).remove(0) {
            Value::String(text) => text,
            Value::Null => String::new(),
            other => panic!("not text: {other:?}"),
        }
    }

    pub fn raw_read(
        &self,
        stream_id: u64,
        from_offset: u64,
        chunk: usize,
    ) -> Result<Vec<u8>, Error> {
        let request = ReadRequest { stream_id, from_offset, max_events: ANY, ..Default::default() };
        drain(self.call(Request::Read(request))?.payload.unwrap(), chunk)
    }

    /// The events of a read that returns runs.
    pub fn runs(&self, request: Request) -> Result<Found, Error> {
        let (bytes, mut at, mut found) =
            (drain(self.call(request)?.payload.unwrap(), 5_000)?, 0, Found::new());
        while let Some((run, len)) = RunView::parse(&bytes[at..]).unwrap() {
            found.extend(run.offsets().zip(run.events.iter().map(lossy)));
            at += len;
        }
        found.sort();
        Ok(found)
    }
}

pub fn lossy(data: &[u8]) -> String {
    String::from_utf8_lossy(data).into()
}

pub fn blocks(mut bytes: &[u8]) -> impl Iterator<Item = BlockView<'_>> {
    std::iter::from_fn(move || {
        let (block, len) = BlockView::parse(bytes).unwrap()?;
        bytes = &bytes[len..];
        Some(block)
    })
}

pub fn block_events(bytes: &[u8]) -> Found {
    blocks(bytes).flat_map(|b| (b.header.first_offset..).zip(b.events().map(lossy))).collect()
}
