//! The segment indexer keeps up with a writer that never pauses.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use kimberlite_log::{
    Database, EntryKind, EntryLocation, EntryView, FaultyDisk, FsDisk, LogOptions, StateMachine,
    open_database,
};
use kimberlite_wire::{Error, ErrorCode};

use crate::common::{append, bare};

const SEGMENT_BYTES: u64 = 128 << 10;
/// For how long the writer waits for an indexer that makes no progress.
const MAX_WAIT: Duration = Duration::from_secs(1);
const OPTIONS: LogOptions = LogOptions {
    segment_bytes: SEGMENT_BYTES,
    reserve_bytes: 0,
    index_cache_bytes: 64 << 10,
    ..LogOptions::DEFAULT
};

/// Applies entries slowly, like a large database on a busy machine.
struct Slow;

/// Cannot apply entries.
struct Failing;

impl StateMachine for Slow {
    fn restore(&mut self, _state: &[u8]) -> Result<(), Error> {
        Ok(())
    }

    fn apply(&mut self, _entry: &EntryView<'_>, _location: EntryLocation) -> Result<(), Error> {
        std::thread::sleep(Duration::from_millis(2));
        Ok(())
    }

    fn encode(&self, _first_segment: u64) -> Vec<u8> {
        Vec::new()
    }

    fn drop_block_locations(&mut self, _upto_segment: u64) {}
}

impl StateMachine for Failing {
    fn restore(&mut self, _state: &[u8]) -> Result<(), Error> {
        Ok(())
    }

    fn apply(&mut self, _entry: &EntryView<'_>, _location: EntryLocation) -> Result<(), Error> {
        Err(Error::new(ErrorCode::Internal, "this state machine applies nothing"))
    }

    fn encode(&self, _first_segment: u64) -> Vec<u8> {
        Vec::new()
    }

    fn drop_block_locations(&mut self, _upto_segment: u64) {}
}

#[derive(Default)]
struct IndexedSegments(AtomicU64);

impl Database for IndexedSegments {
    fn machine(&self) -> Box<dyn StateMachine + Send> {
        Box::new(Slow)
    }

    fn segments_indexed(&self, segment: u64) {
        self.0.store(segment, Ordering::SeqCst);
    }
}

struct Broken(IndexedSegments);

impl Database for Broken {
    fn machine(&self) -> Box<dyn StateMachine + Send> {
        Box::new(Failing)
    }

    fn segments_indexed(&self, segment: u64) {
        self.0.segments_indexed(segment);
    }
}

/// However fast the writer is, the database needs to keep the blocks of at most two complete
/// segments in memory, and the index finds older blocks meanwhile.
#[test]
fn footers_keep_up_with_a_writer_that_never_pauses() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let disk = Arc::new(FsDisk::new(folder.path()));
    let indexed_segments = Arc::new(IndexedSegments::default());
    let opened = open_database(disk, OPTIONS, &mut Slow, indexed_segments.clone());
    let (mut writer, reader) = opened.expect("it opens");
    let (mut segment, mut has_given_up) = (1, false);
    writer.commit(&[bare(EntryKind::Begin, 0)]).expect("the disk works");
    for ordinal in 1..700 {
        let started = Instant::now();
        let locations = writer.commit(&[append(ordinal, 4000)]).expect("the disk works");
        segment = locations[0].segment;
        // The writer rightly stops waiting for an indexer that one slow sync holds up.
        has_given_up |= started.elapsed() >= MAX_WAIT;
        let indexed = indexed_segments.0.load(Ordering::SeqCst);
        assert!(
            segment <= indexed + 3 || has_given_up,
            "in segment {segment}, {indexed} have footers"
        );
        if indexed > 0 {
            let page = reader.index().page_of(2, 1, None).expect("it works");
            assert!(page.is_some_and(|page| page.holds(2, 1)));
        }
    }
    assert!(segment > 20, "{segment} segments");
}

/// If the indexer fails, the writer goes on, and the database keeps the locations of its blocks.
#[test]
fn the_writer_goes_on_if_the_indexer_fails() {
    let disk = FaultyDisk::new(3).with_background();
    let indexed_segments = Arc::new(Broken(IndexedSegments::default()));
    let opened = open_database(Arc::new(disk), OPTIONS, &mut Slow, indexed_segments.clone());
    let (mut writer, _reader) = opened.expect("it opens");
    writer.commit(&[bare(EntryKind::Begin, 0)]).expect("the disk works");
    for ordinal in 1..700 {
        writer.commit(&[append(ordinal, 4000)]).expect("the disk works");
    }
    assert_eq!(indexed_segments.0.0.load(Ordering::SeqCst), 0);
}
