//! A program that was written against the released version: it uses the names that have been
//! replaced since, and implements the traits by their methods of that time.
#![allow(deprecated)]

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use kimberlite::core::block_on;
use kimberlite_engine::sql::{Cut, EventTable, Prepared, QueryLimits, prepare};
use kimberlite_engine::{Answer, Engine, EngineOptions, Session, Storage, blocking};
use kimberlite_log::Tear::Lose;
use kimberlite_log::{
    BlockPlace, Database, Disk, DiskFile, DiskLock, EntryPlace, EntryView, Fault, FaultyDisk,
    LogOptions, PlacePage, Preparing, Sequence, StateMachine, decode_places, decode_times,
    encode_places, encode_times, open_database,
};
use kimberlite_wire::session::first_block_bytes;
use kimberlite_wire::*;

/// A disk of the program's own, which counts how often the log asks it.
#[derive(Debug)]
struct OwnDisk(FaultyDisk, Arc<AtomicU64>);

impl Disk for OwnDisk {
    fn lock(&self) -> io::Result<Box<dyn DiskLock>> {
        self.0.lock()
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.0.open(name)
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.0.create(name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.remove(name)
    }

    fn sync_names(&self) -> io::Result<()> {
        self.0.sync_names()
    }

    fn preparing(&self) -> Preparing {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.preparing()
    }
}

/// A machine and its database, which note the last segment that the log told each of them.
#[derive(Clone, Default)]
struct Notes {
    forgotten: Arc<AtomicU64>,
    covered: Arc<AtomicU64>,
}

impl StateMachine for Notes {
    fn restore(&mut self, _state: &[u8]) -> Result<(), Error> {
        Ok(())
    }

    fn apply(&mut self, _entry: &EntryView<'_>, _place: EntryPlace) -> Result<(), Error> {
        Ok(())
    }

    fn encode(&self, _first_segment: u64) -> Vec<u8> {
        Vec::new()
    }

    fn forget_places(&mut self, upto_segment: u64) {
        self.forgotten.store(upto_segment, Ordering::SeqCst);
    }
}

impl Database for Notes {
    fn machine(&self) -> Box<dyn StateMachine + Send> {
        Box::new(self.clone())
    }

    fn covered(&self, segment: u64) {
        self.covered.store(segment, Ordering::SeqCst);
    }
}

/// The engine appends and reads under its released names, and the log finds the block under its
/// own after a loss of power.
#[test]
fn engine_and_log() {
    let (disk, asked) = (FaultyDisk::new(1), Arc::new(AtomicU64::new(0)));
    let storage = Storage::Disk(Arc::new(OwnDisk(disk.clone(), asked.clone())));
    let options = EngineOptions { storage, segment_bytes: 1 << 16, ..EngineOptions::default() };
    let engine = Engine::open(options).unwrap();
    engine.ensure_tenant(1).unwrap();
    let session: Arc<Session> = engine.session("ann", 1, Role::Writer, false);
    let call = |request, payload| -> Answer {
        block_on(blocking(|| engine.handle(&session, request, payload, None))).unwrap()
    };
    let create = CreateStreamRequest { name: "visits".into(), data_class: 1 };
    let Answer { body: Response::CreateStream(created), .. } =
        call(Request::CreateStream(create), Bytes::new())
    else {
        panic!("no stream")
    };
    let (stream_id, batch) = (created.stream_id, EventBatch::from_events([[7; 40_000]]).unwrap());
    for expected_offset in 0..8 {
        let (count, payload_crc) = (1, batch.crc());
        let append =
            AppendRequest { stream_id, expected_offset, count, payload_crc, ..Default::default() };
        call(Request::Append(append), batch.payload().clone());
    }
    let read = ReadRequest { stream_id, max_events: 1, ..Default::default() };
    let mut payload = call(Request::Read(read), Bytes::new()).payload.unwrap();
    let chunk = block_on(std::future::poll_fn(|cx| payload.poll_chunk(cx, 1000)));
    let block_bytes = first_block_bytes(&[chunk.unwrap().unwrap()]);
    engine.close();
    assert!(asked.load(Ordering::Relaxed) > 0 && block_bytes > 40_000);
    assert_eq!(disk.preparing(), disk.preallocation());

    // Without footers and checkpoints the log reads everything again, and tells the machine.
    let (disk, mut notes) = (disk.power_cycle(Lose), Notes::default());
    for name in disk.list().unwrap() {
        if name.starts_with("footer") || name.starts_with("state") {
            disk.remove(&name).unwrap();
        }
    }
    let (options, database) = (LogOptions::default(), Arc::new(notes.clone()));
    let (mut writer, reader) =
        open_database(Arc::new(disk.clone()), options, &mut notes, database).unwrap();
    assert!(reader.index().covered() > 0 && notes.forgotten.load(Ordering::SeqCst) > 0);
    notes.segments_indexed(3);
    assert_eq!(notes.covered.load(Ordering::SeqCst), 3);
    let page: PlacePage = reader.index().page_of(stream_id, 0, None).unwrap().unwrap();
    let place: BlockPlace = page.places()[0];
    assert_eq!(place.len() as u64, block_bytes);
    let (mut places, mut times) = (Vec::new(), Vec::new());
    encode_places([place], &mut places);
    encode_times([place.timestamp_ns], &mut times);
    assert_eq!(decode_places(place.segment, &places), Some(vec![place]));
    assert_eq!(decode_times(&times), Some(vec![place.timestamp_ns]));
    assert_eq!(writer.room(), writer.free_segment_bytes());
    writer.prove_end().unwrap();
    writer.close_with_state(Some(&notes)).unwrap();
    disk.fail_at(u64::MAX, Fault::Crash);
    let Sequence { epoch: 0, ordinal: 0 } = Sequence::default() else { panic!("not new") };
}

struct NoStreams;

impl Cut for NoStreams {
    fn stream(&self, _name: &str) -> Result<Option<Arc<dyn EventTable>>, Error> {
        Ok(None)
    }

    fn streams(&self) -> Result<Vec<StreamInfo>, Error> {
        Ok(Vec::new())
    }

    fn audit(&self) -> Result<Option<Arc<dyn EventTable>>, Error> {
        Ok(None)
    }
}

/// SQL runs over a cut of the program's own.
#[test]
fn sql() {
    let cut: Arc<dyn Cut> = Arc::new(NoStreams);
    let prepared: Prepared = prepare(cut, "SELECT 1", &[], &QueryLimits::default()).unwrap();
    let mut batches = 0;
    let mut count = |_| {
        batches += 1;
        true
    };
    prepared.run(&mut count, &AtomicBool::new(false)).unwrap();
    assert_eq!(batches, 1);
}
