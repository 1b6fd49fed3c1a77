//! An engine on a simulated disk, with a clock that only the test moves.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use bytes::Bytes;
use kimberlite::core::block_on;
use kimberlite_backup::{Source, Store, back_up};
use kimberlite_crypto::KeyRing;
use kimberlite_engine::{Caller, Clock, Engine, EngineOptions, Storage};
use kimberlite_log::{Disk, FaultyDisk};
use kimberlite_proof::{Signer, origin};
use kimberlite_wire::rows::RowBatch;
use kimberlite_wire::runs::RunView;
use kimberlite_wire::*;

use super::model::{Event, Stream};
use crate::common::{self, files, keys};

const SIGNING_KEY: &str = include_str!("../../../../../test-fixtures/proofs/sign.key");
pub const PUBLIC_KEY: &str = include_str!("../../../../../test-fixtures/proofs/sign.pub");

/// Makes a request and returns the body of its response.
macro_rules! call {
    ($node:expr, $kind:ident, $request:expr) => {
        $node.send("officer", Request::$kind($request), Default::default()).map(|(body, _)| {
            let Response::$kind(body) = body else { panic!("another response: {body:?}") };
            body
        })
    };
}
pub(super) use call;

#[derive(Debug, Default)]
pub struct TestClock {
    wall_ns: AtomicU64,
    monotonic_ns: AtomicU64,
}

impl Clock for TestClock {
    fn wall_ns(&self) -> u64 {
        self.wall_ns.load(SeqCst)
    }

    fn monotonic_ns(&self) -> u64 {
        self.monotonic_ns.load(SeqCst)
    }
}

pub struct Node {
    pub engine: Engine,
    pub disk: FaultyDisk,
    /// In the notation of [`keys`]; empty without encryption.
    pub keys: String,
    pub clock: Arc<TestClock>,
}

impl Node {
    pub fn open(disk: FaultyDisk, wall_ns: u64, list: &str) -> Result<Node, Error> {
        Node::start(disk, wall_ns, list).inspect(|node| node.engine.enable_removal())
    }

    fn start(disk: FaultyDisk, wall_ns: u64, list: &str) -> Result<Node, Error> {
        let clock = Arc::new(TestClock { wall_ns: wall_ns.into(), ..TestClock::default() });
        let options = EngineOptions {
            storage: Storage::Disk(Arc::new(disk.clone())),
            clock: clock.clone(),
            segment_bytes: 1 << 16,
            query_timeout_ms: 3_600_000,
            ..EngineOptions::default()
        };
        let ring = (!list.is_empty()).then(|| keys(list));
        let engine = Engine::open(options.with_keys(ring.as_ref())?)?;
        assert_eq!(engine.rejected_checkpoints(), 0, "recovery rejects a checkpoint");
        engine.ensure_tenant(1)?;
        engine.set_signing_keys(Signer::parse_list(SIGNING_KEY)?);
        Ok(Node { engine, disk, keys: list.into(), clock })
    }

    /// Another process with the same keys and wall clock.
    pub fn on(&self, disk: FaultyDisk) -> Result<Node, Error> {
        Node::open(disk, self.clock.wall_ns(), &self.keys)
    }

    pub fn without_removal(&self, disk: FaultyDisk) -> Node {
        Node::start(disk, self.clock.wall_ns(), &self.keys).unwrap()
    }

    /// Another process on a simulated disk with the files of a real directory.
    pub fn on_copy_of(&self, directory: &Path, seed: u64) -> Node {
        let disk = FaultyDisk::new(seed).with_torn_sectors();
        for path in files(directory).iter().filter(|path| !path.ends_with("reserve")) {
            let name = path.file_name().unwrap().to_str().unwrap();
            disk.set_content(name, &fs::read(path).unwrap());
        }
        self.on(disk).unwrap()
    }

    /// Backs up a copy of the disk in a real directory, and takes the backup's report from there.
    pub fn back_up(&self, place: &common::Place, store: &Store) {
        let (directory, disk) = (place.path("db"), self.disk.duplicate());
        // A directory's reader needs evidence that the newest entries are durable.
        drop(self.on(disk.clone()).unwrap());
        _ = fs::remove_dir_all(&directory);
        fs::create_dir(&directory).unwrap();
        for name in disk.list().unwrap().iter().filter(|name| *name != "reserve") {
            fs::write(directory.join(name), disk.content(name).unwrap()).unwrap();
        }
        common::block_on(async {
            let mut source = Source::folder_with(&directory, self.key_ring()).await.unwrap();
            back_up(&mut source, store, common::small(), &mut |_, _| {}).await.unwrap();
        });
        let is_report = |name: &&str| name.starts_with(".backup-");
        for path in files(&directory) {
            if let Some(name) = path.file_name().unwrap().to_str().filter(is_report) {
                self.disk.set_content(name, &fs::read(&path).unwrap());
            }
        }
    }

    pub fn key_ring(&self) -> Option<KeyRing> {
        (!self.keys.is_empty()).then(|| keys(&self.keys))
    }

    pub fn origin(&self) -> String {
        origin("clinic.example/test", &self.engine.log_id(), 1)
    }

    pub fn pass(&self, elapsed_ns: u64) {
        self.clock.monotonic_ns.fetch_add(elapsed_ns, SeqCst);
        self.clock.wall_ns.fetch_add(elapsed_ns, SeqCst);
    }

    pub fn set_clock(&self, wall_ns: u64) {
        self.clock.wall_ns.store(wall_ns, SeqCst);
    }

    pub fn send(
        &self,
        by: &str,
        request: Request,
        data: Bytes,
    ) -> Result<(Response, Bytes), Error> {
        let caller: Caller = self.engine.caller(by, 1, Role::Admin, true).allowing_removal(true);
        let mut response =
            block_on(self.engine.execute(&caller.into(), request.into(), data, None, false))?;
        let mut bytes = Vec::new();
        while let Some(payload) = &mut response.payload
            && let Some(chunk) = block_on(std::future::poll_fn(|cx| payload.poll_chunk(cx, 9_000)))
        {
            bytes.extend_from_slice(&chunk?);
        }
        Ok((response.body, bytes.into()))
    }

    /// Sends an officer's request that has tagged fields.
    pub fn execute(&self, request: Tagged<Request>) -> Result<(), Error> {
        self.respond(request).map(drop)
    }

    pub fn respond(&self, request: Tagged<Request>) -> Result<Response, Error> {
        let caller = self.engine.caller("officer", 1, Role::Admin, true).allowing_removal(true);
        block_on(self.engine.execute(&caller.into(), request, Bytes::new(), None, true))
            .map(|response| response.body)
    }

    pub fn create(&self, stream: &mut Stream) -> Result<(), Error> {
        let (name, data_class) = (stream.name.into(), DataClass::Phi.number());
        stream.id = call!(self, CreateStream, CreateStreamRequest { name, data_class })?.stream_id;
        let policy = SetPolicyRequest {
            stream_id: stream.id,
            keep_for_ms: stream.keep_ns / 1_000_000,
            locked: stream.keep_ns > 0,
            expire_after_ms: stream.expire_ns / 1_000_000,
            pack_blocks: stream.expire_ns == 0,
            ..Default::default()
        };
        call!(self, SetPolicy, policy).map(drop)
    }

    /// Appends idempotently, and returns the first offset and the commit time.
    pub fn append(&self, stream_id: u64, events: &[Event]) -> Result<(usize, u64), Error> {
        self.append_events(stream_id, &Vec::from_iter(events.iter().map(Event::to_append)))
    }

    pub fn append_events(
        &self,
        stream_id: u64,
        events: &[NewEvent],
    ) -> Result<(usize, u64), Error> {
        let batch = EventBatch::from_events(events)?;
        let (count, payload_crc) = (batch.count(), batch.crc());
        let appends = vec![StreamAppend { stream_id, expected_offset: u64::MAX, count }];
        let request =
            AppendIfRequest { appends, idempotent: true, count, payload_crc, ..Default::default() };
        match self.send("writer", Request::AppendIf(request), batch.payload().clone())?.0 {
            Response::AppendIf(body) => Ok((body.first_offsets[0] as usize, body.timestamp_ns)),
            other => panic!("another response: {other:?}"),
        }
    }

    /// The retained events' offsets and data.
    pub fn read(
        &self,
        by: &str,
        stream: &Stream,
        subject: Option<&str>,
    ) -> Result<Vec<(u64, String)>, Error> {
        let (mut from_offset, mut found) = (0, Vec::new());
        // A page ends before damage, and the next one fails.
        while from_offset < stream.events.len() as u64 {
            let request = ReadFilteredRequest {
                stream_id: stream.id,
                from_offset,
                filter: subject.into_iter().fold(EventFilter::default(), EventFilter::subject),
                max_events: u64::MAX,
                ..Default::default()
            };
            let page = match self.send(by, Request::ReadFiltered(request), Bytes::new()) {
                Err(error) if error.reason() == ErrorReason::EventsExpired => {
                    from_offset = error.value;
                    continue;
                }
                sent => sent?.1,
            };
            let mut bytes = &page[..];
            while let Some((run, length)) = RunView::parse(bytes)? {
                let data = run.events.iter().map(|data| String::from_utf8_lossy(data).into_owned());
                found.extend(run.offsets().zip(data));
                (from_offset, bytes) = (run.place.offset, &bytes[length..]);
            }
        }
        Ok(found)
    }

    /// The first column of a query, as strings.
    pub fn column(&self, sql: &str) -> Result<Vec<String>, Error> {
        self.column_with(sql, Vec::new())
    }

    pub fn column_with(&self, sql: &str, params: Vec<Value>) -> Result<Vec<String>, Error> {
        let request =
            Request::Query(QueryRequest { sql: sql.into(), params, ..Default::default() });
        let (mut bytes, mut found) = (self.send("officer", request, Bytes::new())?.1, Vec::new());
        while let Some((batch, length)) = RowBatch::parse(&bytes)? {
            for row in 0..batch.row_count() {
                found.push(match batch.cell(row, 0).unwrap().to_value() {
                    Value::String(text) => text,
                    Value::Int64(number) => number.to_string(),
                    Value::Null => String::new(),
                    other => panic!("unexpected value: {other:?}"),
                });
            }
            bytes = bytes.slice(length..);
        }
        Ok(found)
    }

    pub fn expired(&self, stream: &Stream) -> std::collections::BTreeSet<u64> {
        let sql = format!(
            "SELECT concat(first_offset, ' ', end_offset) FROM _removals \
             WHERE stream = '{}' AND kind = 'expired'",
            stream.name
        );
        let offsets = |range: String| {
            let (first, end) = range.split_once(' ').unwrap();
            first.parse::<u64>().unwrap()..end.parse().unwrap()
        };
        self.column(&sql).unwrap().into_iter().flat_map(offsets).collect()
    }

    pub fn status(&self, reference: &str) -> Result<RemovalStatusResponse, Error> {
        let request = RemovalStatusRequest { reference: reference.into(), compact: false };
        call!(self, RemovalStatus, request)
    }

    /// The decrypted contents of all files.
    pub fn stored_text(&self) -> String {
        let disk = self.engine.encrypted_disk().map_or(&self.disk as &dyn Disk, |disk| disk);
        let read = |name: &String| {
            let file = disk.open_for_reading(name).unwrap();
            let mut bytes = vec![0; file.len().unwrap() as usize];
            // Unwritten sectors cannot be read, and stay zero.
            for (sector, content) in (0..).zip(bytes.chunks_mut(480)) {
                _ = file.read_at(sector * 480, content);
            }
            String::from_utf8_lossy(&kimberlite_testbed::with_decompressed(&bytes)).into_owned()
        };
        disk.list().unwrap().iter().filter(|name| *name != "reserve").map(read).collect()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.engine.close();
    }
}
