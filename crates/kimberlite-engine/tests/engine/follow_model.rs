//! Transactions and appends in flight, power failures in the middle of them, and followers that
//! resume: everything has the results of a plain model.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use kimberlite_engine::{Engine, EngineOptions, PayloadStream, Storage};
use kimberlite_log::{DiskFault, FaultyDisk, UnsyncedWrites};
use kimberlite_wire::runs::RunView;
use kimberlite_wire::*;
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use crate::follow_small_blocks::runs_in;
use crate::support::{ANY, Client, block_on, client, next_chunk, rounds};

const STREAMS: [(&str, DataClass); 4] = [
    ("a-1", DataClass::NonPhi),
    ("a-2", DataClass::Phi),
    ("b-1", DataClass::Phi),
    ("b-2", DataClass::NonPhi),
];
const WRITERS: [&str; 2] = ["ann", "bob"];

/// The length of an event's data, and the number of its type and subject; 0 for none.
type EventShape = (usize, u8, u8);

#[derive(Clone, Debug)]
struct Write {
    writer: usize,
    has_actor: bool,
    /// By stream: whether the append names its offset, and its events. One may be a plain append.
    appends: Vec<(usize, (bool, Vec<EventShape>))>,
    /// A stream, and whether the condition is out of date.
    unchanged: Option<(usize, bool)>,
}

#[derive(Clone, Debug)]
struct Round {
    writes: Vec<Write>,
    /// After how many operations of the disk the power fails.
    crash: Option<u64>,
    /// How many events the follower takes, and in chunks of how many bytes.
    taken: (usize, usize),
}

fn round() -> impl Strategy<Value = Round> {
    let event = (prop_oneof![30 => 0..100usize, 1 => 20_000..150_000usize], 0..3u8, 0..3u8);
    let appends = btree_map(0..STREAMS.len(), (any::<bool>(), vec(event, 1..5)), 1..4);
    let unchanged = proptest::option::of((0..STREAMS.len(), proptest::bool::weighted(0.4)));
    let write = (0..WRITERS.len(), proptest::bool::weighted(0.2), appends, unchanged).prop_map(
        |(writer, has_actor, appends, unchanged)| {
            let appends = appends.into_iter().rev().collect();
            Write { writer, has_actor, appends, unchanged }
        },
    );
    let taken = (0..40usize, prop_oneof![Just(61), Just(1 << 18)]);
    (vec(write, 1..10), proptest::option::of(0..6u64), taken)
        .prop_map(|(writes, crash, taken)| Round { writes, crash, taken })
}

fn filter() -> impl Strategy<Value = EventFilter> {
    let values = || vec((1..3u8).prop_map(|n| n.to_string()), 0..2);
    (prop_oneof![Just(""), Just("A-")], 0..4u32, values(), values()).prop_map(
        |(prefix, data_classes, types, subjects)| EventFilter {
            stream_prefix: prefix.into(),
            data_classes,
            types,
            subjects,
        },
    )
}

/// An event as a follower gets it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Followed {
    place: Place,
    stream: String,
    written_by: String,
    acting_for: String,
    event_type: String,
    subject: String,
    /// Its length, and the byte that it repeats.
    data: (usize, Option<u8>),
}

impl Followed {
    fn passes(&self, filter: &EventFilter) -> bool {
        let (_, class) = STREAMS.iter().find(|(name, _)| *name == self.stream).unwrap();
        let is_among = |values: &[String], value| values.is_empty() || values.contains(value);
        self.stream.starts_with(&filter.stream_prefix.to_lowercase())
            && (filter.data_classes == 0 || filter.data_classes >> class.number() & 1 == 1)
            && is_among(&filter.types, &self.event_type)
            && is_among(&filter.subjects, &self.subject)
    }

    fn next_place(&self) -> Place {
        Place { offset: self.place.offset + 1, ..self.place }
    }
}

/// A write as it is sent, each time alike, and its events without their position; none if the model
/// refuses it.
struct Planned {
    write: Write,
    request: Request,
    payload: Bytes,
    events: Vec<Followed>,
}

struct World {
    disk: FaultyDisk,
    engine: Engine,
    stream_ids: Vec<u64>,
    producers: Vec<AppendKey>,
    ends: [u64; STREAMS.len()],
    /// The model: all events in the order of following.
    events: Vec<Followed>,
}

fn open(disk: &FaultyDisk) -> Engine {
    let storage = Storage::Disk(Arc::new(disk.clone()));
    crate::support::open(EngineOptions {
        storage,
        segment_bytes: 1 << 18,
        ..EngineOptions::default()
    })
}

impl World {
    fn new(seed: u64) -> World {
        let disk = FaultyDisk::new(seed);
        let engine = open(&disk);
        let writers = WRITERS.map(|name| client(&engine, name, 1, Role::Writer));
        let create = |(name, class)| writers[0].create_stream(name, class).unwrap().stream_id;
        let key = |writer: &Client| AppendKey {
            producer_id: writer.open_producer().unwrap(),
            sequence: 0,
        };
        let (stream_ids, producers) =
            (STREAMS.map(create).to_vec(), writers.iter().map(key).collect());
        World { disk, engine, stream_ids, producers, ends: [0; 4], events: Vec::new() }
    }

    fn reader(&self) -> Client {
        client(&self.engine, "reader", 1, Role::Reader)
    }

    fn plan(&mut self, write: &Write) -> Planned {
        let key = &mut self.producers[write.writer];
        key.sequence += 1;
        let (key, mut appends, mut new, mut events) = (*key, Vec::new(), Vec::new(), Vec::new());
        for (stream, (is_exact, shapes)) in &write.appends {
            let (stream_id, end) = (self.stream_ids[*stream], self.ends[*stream]);
            let expected_offset = if *is_exact { end } else { ANY };
            appends.push(StreamAppend { stream_id, expected_offset, count: shapes.len() as u32 });
            for (offset, (len, event_type, subject)) in (end..).zip(shapes) {
                let [event_type, subject] =
                    [event_type, subject].map(|n| n.to_string().replace('0', ""));
                let fill = (key.sequence + offset) as u8;
                new.push(NewEvent::new(vec![fill; *len]).event_type(&event_type).subject(&subject));
                events.push(Followed {
                    place: Place { position: 0, stream_id, offset },
                    stream: STREAMS[*stream].0.into(),
                    written_by: WRITERS[write.writer].into(),
                    acting_for: if write.has_actor { "eve" } else { "" }.into(),
                    event_type,
                    subject,
                    data: (*len, (*len > 0).then_some(fill)),
                });
            }
        }
        let mut unchanged = Vec::new();
        if let Some((stream, is_stale)) = write.unchanged {
            let offset = self.ends[stream].saturating_sub(is_stale.into());
            unchanged.push(StreamOffset { stream_id: self.stream_ids[stream], offset });
            events.retain(|_| offset == self.ends[stream]);
        }
        for (stream, (_, shapes)) in write.appends.iter().filter(|_| !events.is_empty()) {
            self.ends[*stream] += shapes.len() as u64;
        }
        let batch = EventBatch::from_events(new).unwrap();
        let (count, payload_crc) = (batch.count(), batch.crc());
        let mut request = match (&appends[..], &unchanged[..]) {
            (&[StreamAppend { stream_id, expected_offset, .. }], []) => {
                Request::Append(AppendRequest {
                    stream_id,
                    expected_offset,
                    count,
                    payload_crc,
                    ..Default::default()
                })
            }
            _ => Request::Transact(TransactRequest {
                appends,
                unchanged,
                count,
                payload_crc,
                ..Default::default()
            }),
        };
        request.set_append_key(key, 1);
        Planned { write: write.clone(), request, payload: batch.payload().clone(), events }
    }

    /// Sends all before it waits for any.
    fn send(&self, planned: &[Planned]) -> Vec<Result<Response, Error>> {
        let start = |planned: &Planned| {
            let mut writer = client(&self.engine, WRITERS[planned.write.writer], 1, Role::Writer);
            if planned.write.has_actor {
                let actor = Actor { user: "eve".into(), purpose: String::new() };
                writer.caller = writer.caller.acting_for(Arc::new(actor)).unwrap();
            }
            writer.start(planned.request.clone(), planned.payload.clone())
        };
        let started: Vec<_> = planned.iter().map(start).collect();
        started.into_iter().map(|started| block_on(started).map(|done| done.body)).collect()
    }

    fn write(&mut self, round: &Round) {
        let planned: Vec<Planned> = round.writes.iter().map(|write| self.plan(write)).collect();
        let mut before = Vec::new();
        if let Some(operations) = round.crash {
            self.disk.fail_at(self.disk.operations() + operations, DiskFault::Crash);
            before = self.send(&planned);
            let disk = self.disk.power_cycle(UnsyncedWrites::Random);
            self.engine.close();
            (self.engine, self.disk) = (open(&disk), disk);
            self.check_nothing_is_half(&planned);
        }
        let results = self.send(&planned);
        for (first, again) in before.iter().zip(&results).filter(|(first, _)| first.is_ok()) {
            assert_eq!(first, again, "what was acknowledged stays");
        }
        for (planned, result) in planned.into_iter().zip(results) {
            self.note(planned, result);
        }
        self.events.sort();
    }

    fn check_nothing_is_half(&self, planned: &[Planned]) {
        let ends: Vec<usize> =
            self.stream_ids.iter().map(|id| self.reader().data(*id).len()).collect();
        let is_there = |event: &&Followed| {
            let stream = self.stream_ids.iter().position(|id| *id == event.place.stream_id);
            event.place.offset < ends[stream.unwrap()] as u64
        };
        for Planned { events, .. } in planned {
            assert!([0, events.len()].contains(&events.iter().filter(is_there).count()));
        }
    }

    fn note(&mut self, planned: Planned, result: Result<Response, Error>) {
        let (first_offsets, position) = match result {
            Ok(Response::Append(done)) => (vec![done.first_offset], done.position),
            Ok(Response::Transact(done)) => {
                assert!(self.events.iter().all(|event| event.place.position < done.position));
                (done.first_offsets, done.position)
            }
            other => {
                let is_refused = other.as_ref().is_err_and(TransactRequest::is_refused_for_good);
                return assert!(is_refused && planned.events.is_empty(), "{other:?}");
            }
        };
        let appends = planned.events.chunk_by(|a, b| a.stream == b.stream);
        assert_eq!(first_offsets, appends.map(|events| events[0].place.offset).collect::<Vec<_>>());
        let at = |event: Followed| Followed { place: Place { position, ..event.place }, ..event };
        self.events.extend(planned.events.into_iter().map(at));
    }

    fn follow(&self, from: Place, filter: &EventFilter) -> Follower {
        let request = FollowRequest { from, filter: filter.clone(), ..Default::default() };
        Follower::new(self.reader().call(Request::Follow(request)).unwrap().payload.unwrap())
    }

    fn expected(&self, from: Place, filter: &EventFilter) -> Vec<Followed> {
        self.events.iter().filter(|e| e.place >= from && e.passes(filter)).cloned().collect()
    }

    /// The place that the database keeps for the reader.
    fn claim(&self) -> Place {
        let request = ClaimReaderRequest { name: "r".into(), owner: 7, ..Default::default() };
        match self.reader().call(Request::ClaimReader(request)).unwrap().body {
            Response::ClaimReader(claimed) => claimed.place,
            other => panic!("{other:?}"),
        }
    }

    fn commit(&self, place: Place) {
        let request = CommitReaderRequest { name: "r".into(), owner: 7, place, release: false };
        self.reader().call(Request::CommitReader(request)).unwrap();
    }

    /// Reads a stream through a filter, a few events and bytes at a time.
    fn read(&self, stream: usize, filter: &EventFilter, max_events: u64) -> Vec<Followed> {
        let (stream_id, mut from_offset, mut all) = (self.stream_ids[stream], 0, Vec::new());
        while from_offset < self.ends[stream] {
            let (filter, max_bytes) = (filter.clone(), 150 * max_events);
            let request = ReadFilteredRequest {
                stream_id,
                from_offset,
                filter,
                max_events,
                max_bytes,
                ..Default::default()
            };
            let response = self.reader().call(Request::ReadFiltered(request)).unwrap();
            let mut page = Follower::new(response.payload.unwrap());
            while page.receive(1 << 18) {}
            assert!(page.events.len() as u64 <= max_events);
            assert!(!page.events.is_empty() || page.progress.offset == self.ends[stream]);
            from_offset = page.progress.offset;
            all.append(&mut page.events);
        }
        all
    }
}

struct Follower {
    payload: Box<dyn PayloadStream>,
    unparsed: Vec<u8>,
    events: Vec<Followed>,
    progress: Place,
}

impl Follower {
    fn new(payload: Box<dyn PayloadStream>) -> Follower {
        Follower { payload, unparsed: Vec::new(), events: Vec::new(), progress: Place::default() }
    }

    /// Waits for a chunk; `false` at the end.
    fn receive(&mut self, max_bytes: usize) -> bool {
        let Some(chunk) = next_chunk(&mut *self.payload, max_bytes) else { return false };
        self.add(&chunk.unwrap());
        true
    }

    fn add(&mut self, chunk: &[u8]) {
        self.unparsed.extend_from_slice(chunk);
        let mut len = 0;
        loop {
            let end = len + RunView::min_len(&self.unparsed[len..]).unwrap();
            if end > self.unparsed.len() {
                break;
            }
            len = end;
        }
        let complete = Vec::from_iter(self.unparsed.drain(..len));
        for run in runs_in(&complete) {
            let text = |attribute, at| {
                let value = run.attributes.column(attribute).and_then(|mut column| column.nth(at));
                String::from_utf8(value.unwrap_or_default().to_vec()).unwrap()
            };
            for (at, (offset, data)) in run.offsets().zip(run.events.iter()).enumerate() {
                let source = run.source().unwrap();
                self.events.push(Followed {
                    place: Place { offset, ..run.place },
                    stream: source.stream.into(),
                    written_by: source.origin.written_by.into(),
                    acting_for: source.origin.acting_for.into(),
                    event_type: text(Attribute::Type, at),
                    subject: text(Attribute::Subject, at),
                    data: (data.len(), data.last().copied()),
                });
            }
            if run.events.count() == 0 {
                assert!(run.place >= self.progress);
                self.progress = run.place;
            }
        }
    }

    /// Receives until it has looked beyond a position.
    fn catch_up(&mut self, position: u64) -> &[Followed] {
        while self.progress.position <= position {
            assert!(self.receive(1 << 18));
        }
        let idle = self.payload.poll_chunk(&mut Context::from_waker(Waker::noop()), 1 << 18);
        if let Poll::Ready(chunk) = idle {
            self.add(&chunk.unwrap().unwrap());
        }
        &self.events
    }
}

fn run(seed: u64, filter: &EventFilter, rounds: &[Round]) {
    let (mut world, start, all) = (World::new(seed), Place::default(), EventFilter::default());
    let (mut live, mut committed) = (world.follow(start, &all), start);
    for round in rounds {
        world.write(round);
        if round.crash.is_some() {
            let events = std::mem::take(&mut live.events);
            live = Follower { events, ..world.follow(live.progress, &all) };
        }
        let last = world.events.last().map_or(0, |event| event.place.position);
        assert_eq!(live.catch_up(last), world.events);

        // A named reader handles some events, and ends in the middle of a position.
        assert_eq!(world.claim(), committed);
        let (mut expected, mut reader) =
            (world.expected(committed, filter), world.follow(committed, filter));
        expected.truncate(round.taken.0);
        while reader.events.len() < expected.len() {
            assert!(reader.receive(round.taken.1));
        }
        assert_eq!(reader.events[..expected.len()], expected);
        committed = expected.last().map_or(committed, Followed::next_place);
        world.commit(committed);
    }
    let last = world.events.last().map_or(0, |event| event.place.position);
    assert_eq!(world.follow(start, filter).catch_up(last), world.expected(start, filter));
    // Near the end, a place is in the last block of its stream.
    for from in world.events.iter().rev().take(6).map(|event| event.place) {
        assert_eq!(world.follow(from, &all).catch_up(last), world.expected(from, &all));
    }
    let of_events = EventFilter { stream_prefix: String::new(), data_classes: 0, ..filter.clone() };
    for (stream, (name, _)) in STREAMS.iter().enumerate() {
        let mut expected = world.expected(start, &of_events);
        expected.retain(|event| event.stream == *name);
        assert_eq!(world.read(stream, &of_events, 1 + seed % 5), expected);
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: rounds(12, 48),
        rng_seed: RngSeed::Fixed(17),
        ..ProptestConfig::default()
    })]

    /// A transaction is whole or absent after a crash, and happens once when it is sent again.
    /// Followers get each event once and in one order: live, replayed, filtered and resumed.
    #[test] // slow
    fn transactions_and_followers_match_the_model(seed: u64, filter in filter(), rounds in vec(round(), 1..10)) {
        run(seed, &filter, &rounds);
    }
}
