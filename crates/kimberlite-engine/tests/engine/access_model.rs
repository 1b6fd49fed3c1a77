//! Compares `_access` with what the callers in a random history actually received.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kimberlite_engine::{
    ChainCheck, Engine, EngineOptions, LaterChanges, PayloadStream, Storage, TrailGap,
};
use kimberlite_log::{FaultyDisk, LogEntry, RestoredLog, visit_intact_entries};
use kimberlite_wire::block::BlockView;
use kimberlite_wire::*;
use proptest::prelude::Rng;
use proptest::test_runner::{RngAlgorithm, TestRng};

use crate::follow_small_blocks::runs_in;
use crate::support::*;

const STREAMS: [&str; 3] = ["Visits", "labs", "back\\slash"];
const SUBJECTS: u64 = 24;
const KEYS: u64 = 40;
const HOUR_MS: u64 = 3_600_000;

/// A stream's index and an offset.
type EventKey = (usize, u64);

struct ModelEvent {
    subject: String,
    event_type: String,
    /// The fields of its data: a number, and another subject.
    key: u64,
    relative: String,
    position: u64,
}

/// What one principal received.
#[derive(Default)]
struct Received {
    requested: BTreeSet<EventKey>,
    sent: BTreeSet<EventKey>,
    /// The subjects that its requests named, or that it found in events. A restore keeps them.
    known_subjects: BTreeSet<String>,
}

struct Subscriber {
    name: String,
    payload: Box<dyn PayloadStream>,
    /// The requested offset if it receives blocks; `None` if it receives runs.
    from_offset: Option<u64>,
}

struct History {
    random: TestRng,
    engine: Engine,
    clock: Arc<ManualClock>,
    stream_ids: [u64; 3],
    events: [Vec<ModelEvent>; 3],
    received: BTreeMap<String, Received>,
    subscribers: Vec<Subscriber>,
    is_restored: bool,
    /// The principals whose records cover the range that they searched, rather than its matches.
    searchers: BTreeSet<String>,
}

/// Some subjects need escape sequences in JSON, and some differ only in case.
fn subject(number: u64) -> String {
    format!("{}/{}", ["p", "P", "\"ä\"]"][number as usize % 3], number / 3)
}

impl History {
    fn below(&mut self, end: u64) -> u64 {
        self.random.next_u64() % end
    }

    /// Few names per operation make repeats share records.
    fn user(&mut self, kind: &str, names: u64) -> (String, Client) {
        let name = format!("{kind}-{}", self.below(names));
        let caller = self.engine.caller(&name, 1, Role::Admin, true);
        (name, Client { caller, ..root(&self.engine) })
    }

    fn place(&mut self) -> EventKey {
        let stream = self.below(3) as usize;
        (stream, self.below(self.events[stream].len() as u64 + 1))
    }

    /// Only the last of four users with one kind of name filters by type.
    fn filter(&mut self, name: &str) -> EventFilter {
        let is_by_type = name.ends_with("-3");
        self.searchers.extend(is_by_type.then(|| name.to_string()));
        let mut types = Vec::from_iter((0..self.below(2)).map(|_| format!("t{}", self.below(3))));
        types.retain(|_| is_by_type);
        let subjects =
            Vec::from_iter((0..self.below(2) * 6).map(|_| subject(self.below(SUBJECTS))));
        self.received.entry(name.to_string()).or_default().known_subjects.extend(subjects.clone());
        EventFilter { types, subjects, ..EventFilter::default() }
    }

    fn note(&mut self, name: &str, stream_id: u64, offset: u64, is_requested: bool) {
        let Some(stream) = self.stream_ids.iter().position(|id| *id == stream_id) else { return };
        let received = self.received.entry(name.to_string()).or_default();
        received.sent.insert((stream, offset));
        let event = &self.events[stream][offset as usize];
        received.known_subjects.insert(event.subject.clone());
        received.requested.extend(is_requested.then_some((stream, offset)));
    }

    fn note_statement(&mut self, name: &str, sql: &str) {
        let named = (0..SUBJECTS).map(subject).filter(|it| sql.contains(&format!("'{it}'")));
        self.received.entry(name.to_string()).or_default().known_subjects.extend(named);
    }

    /// Notes the blocks or runs in `bytes`; see [`Subscriber::from_offset`].
    fn note_payload(&mut self, name: &str, mut bytes: &[u8], from_offset: Option<u64>) {
        let Some(from_offset) = from_offset else {
            for run in runs_in(bytes) {
                run.offsets().for_each(|offset| self.note(name, run.place.stream_id, offset, true));
            }
            return;
        };
        while !bytes.is_empty() {
            let (block, len) = BlockView::parse(bytes).unwrap().unwrap();
            for offset in block.header.first_offset..block.end_offset() {
                self.note(name, block.header.stream_id, offset, offset >= from_offset);
            }
            bytes = &bytes[len..];
        }
    }

    fn append(&mut self) {
        let stream = self.below(3) as usize;
        let (mut added, mut events) = (Vec::new(), Vec::new());
        for _ in 0..=self.below(5) {
            let (own, relative) = (subject(self.below(SUBJECTS)), subject(self.below(SUBJECTS)));
            let (key, event_type) = (self.below(KEYS), format!("t{}", self.below(3)));
            let padding = "x".repeat(self.below(30).pow(2) as usize);
            let data = serde_json::json!({ "key": key, "relative": relative, "padding": padding });
            events.push(NewEvent::new(data.to_string()).subject(&own).event_type(&event_type));
            added.push(ModelEvent { subject: own, event_type, key, relative, position: 0 });
        }
        let batch = EventBatch::from_events(events).unwrap();
        let appended =
            writer(&self.engine).append_with(self.stream_ids[stream], ANY, &batch, NO_KEY);
        let position = appended.unwrap().position;
        self.events[stream].extend(added.into_iter().map(|event| ModelEvent { position, ..event }));
    }

    fn read(&mut self) {
        let ((name, user), (stream, from_offset)) = (self.user("reader", 4), self.place());
        let (stream_id, max_events) = (self.stream_ids[stream], 1 + self.below(8));
        let max_bytes = 1 + self.below(3_000);
        if self.below(3) == 0 {
            let filter = self.filter(&name);
            let request = ReadFilteredRequest {
                stream_id,
                from_offset,
                max_events,
                max_bytes,
                filter,
                ..Default::default()
            };
            let payload = user.call(Request::ReadFiltered(request)).unwrap().payload.unwrap();
            return self.note_payload(&name, &drain(payload, 1 << 18).unwrap(), None);
        }
        let request =
            ReadRequest { stream_id, from_offset, max_events, max_bytes, ..Default::default() };
        let mut bytes = 0;
        for event in user.read(request).unwrap().1 {
            let is_in_range = (from_offset..from_offset + max_events).contains(&event.offset);
            bytes += if is_in_range { event.data.len() as u64 } else { 0 };
            let fits = bytes <= max_bytes || event.offset == from_offset;
            self.note(&name, stream_id, event.offset, is_in_range && fits);
        }
    }

    fn subscribe(&mut self) {
        let ((name, user), (stream, offset)) = (self.user("subscriber", 4), self.place());
        let (stream_id, filter) = (self.stream_ids[stream], self.filter(&name));
        let from_position = self.below(self.engine.position());
        let follow = |stream_id, from| {
            let request =
                FollowRequest { stream_id, from, filter: filter.clone(), ..Default::default() };
            (user.call(Request::Follow(request)).unwrap().payload.unwrap(), None)
        };
        let (payload, from_offset) = match self.below(5) {
            0 => follow(stream_id, Place { position: 0, stream_id, offset }),
            1 => {
                let (name, filter) = (name.clone(), filter.clone());
                let claim = ClaimReaderRequest { name, owner: 1, from_position, filter };
                match user.call(Request::ClaimReader(claim)).unwrap().body {
                    Response::ClaimReader(claimed) => follow(0, claimed.place),
                    other => panic!("{other:?}"),
                }
            }
            _ => (user.subscribe(stream_id, offset).unwrap(), Some(offset)),
        };
        self.subscribers.push(Subscriber { name, payload, from_offset });
    }

    /// Lets a subscriber take one chunk if it has any, and sometimes stop.
    fn receive(&mut self) {
        let count = self.subscribers.len() as u64;
        let Some(at) = (count > 0).then(|| self.below(count) as usize) else { return };
        let mut subscriber = self.subscribers.swap_remove(at);
        let max_bytes = if subscriber.from_offset.is_some() { 5_000 } else { 1 << 20 };
        let mut cx = std::task::Context::from_waker(std::task::Waker::noop());
        for _ in 0..4 {
            if let std::task::Poll::Ready(chunk) = subscriber.payload.poll_chunk(&mut cx, max_bytes)
            {
                self.note_payload(
                    &subscriber.name,
                    &chunk.unwrap().unwrap(),
                    subscriber.from_offset,
                );
                break;
            }
            // An audit record that the poll queued is answered before the second of these writes.
            (0..2).for_each(|_| _ = writer(&self.engine).open_producer().unwrap());
        }
        if self.below(4) > 0 {
            self.subscribers.push(subscriber);
        }
    }

    fn back_up(&mut self) {
        let (name, user) = self.user("backup", 2);
        let (from_index, max_bytes) =
            (1 + self.below(self.engine.position()), 1 + self.below(5_000));
        let response =
            user.call(Request::ReadLog(ReadLogRequest { from_index, max_bytes, wait_ms: 0 }));
        let bytes = drain(response.unwrap().payload.unwrap(), 1 << 18).unwrap();
        let mut rest = &bytes[..];
        while let Some((segment, after)) = rest.split_first_chunk() {
            let (entry, len) = LogEntry::decode(u64::from_le_bytes(*segment), after).unwrap();
            self.note_payload(&name, &entry.draft.blocks, Some(0));
            rest = &after[len..];
        }
    }

    /// An analyst runs one statement once. The poller repeats one.
    fn query(&mut self) {
        let (stream, offset) = self.place();
        let Some(event) = self.events[stream].get(offset as usize) else { return };
        let ModelEvent { subject, event_type, position, key, .. } = event;
        let conditions = [
            "1".to_string(),
            format!("subject = '{subject}'"),
            format!("subject IN ('{subject}', 'p/0') AND type = '{event_type}'"),
            format!("type IN ('{event_type}', 't0') AND id > {offset}"),
            format!("id IN ({offset}, {})", offset + 1),
            format!("id BETWEEN 2 AND {offset}"),
            format!("{offset} > id"),
            format!("id IN ({offset}, 0)"),
            format!("length(data) > 0 AND subject = '{subject}'"),
            format!("subject = '{subject}' OR subject = 'P/1' OR id = 3"),
            format!("data ->> 'key' IN ({key}, 0)"),
            "1 ORDER BY id DESC LIMIT 3".to_string(),
            format!("type = '{event_type}' AND id >= {offset} LIMIT 2"),
        ];
        let moments = [(AtKind::Now, 0), (AtKind::Position, *position)];
        let ((name, user), condition, (kind, at)) = match self.below(4) {
            0 => (self.user("poller", 1), &conditions[0], moments[0]),
            _ => {
                let condition = &conditions[self.below(conditions.len() as u64) as usize];
                (self.user("analyst", u64::MAX), condition, moments[self.below(2) as usize])
            }
        };
        let table = STREAMS[stream];
        user.count(&format!("SELECT count(*) FROM \"{table}\""));
        user.verify(self.stream_ids[stream]).unwrap();
        let sql = format!("SELECT id, data FROM \"{table}\" WHERE {condition}");
        self.note_statement(&name, &sql);
        let is_search = sql.contains("'key'") || sql.ends_with("LIMIT 2");
        self.searchers.extend(is_search.then(|| name.clone()));
        for row in user.query_at(&sql, kind, at).unwrap().rows {
            self.note(&name, self.stream_ids[stream], number(&row[0]), true);
        }
    }

    /// An analyst follows one event of the first stream into the others. Each statement returns
    /// every event that it looks up, as pairs of a stream's name and an offset.
    fn join(&mut self) {
        let offset = self.below(self.events[0].len() as u64 + 1);
        let Some(ModelEvent { subject, relative, key, .. }) = self.events[0].get(offset as usize)
        else {
            return;
        };
        let of_visit = "FROM visits v LEFT JOIN labs l ON";
        let both = "SELECT 'Visits', v.id, 'labs', l.id";
        let statements = [
            format!("SELECT 'Visits', visit, 'labs', lab FROM chart WHERE subject = '{subject}'"),
            format!("{both} {of_visit} l.subject = v.data ->> 'relative' WHERE v.id = {offset}"),
            format!("{both} {of_visit} l.id = v.data ->> 'key' WHERE v.subject = '{subject}'"),
            format!(
                "SELECT 'Visits', id FROM visits WHERE subject = '{subject}' \
                 UNION SELECT 'labs', id FROM labs WHERE subject = '{relative}'"
            ),
            format!(
                "SELECT 'labs', id FROM labs WHERE subject IN \
                     (SELECT data ->> 'relative' FROM visits WHERE id = {offset}) \
                 UNION ALL SELECT 'Visits', {offset}"
            ),
            format!("SELECT stream, id FROM _events WHERE subject = '{subject}'"),
            format!("SELECT stream, id FROM _events WHERE data ->> 'key' = {key}"),
            format!("SELECT stream, id FROM _events WHERE stream = 'labs' AND id < {key}"),
        ];
        let sql = &statements[self.below(statements.len() as u64) as usize];
        let (name, user) = self.user("analyst", u64::MAX);
        self.note_statement(&name, sql);
        self.searchers.extend(sql.contains("->>").then(|| name.clone()));
        for row in user.query(sql).unwrap() {
            for pair in row.chunks(2).filter(|pair| pair[1] != Value::Null) {
                let stream = STREAMS.iter().position(|known| *known == text(&pair[0])).unwrap();
                self.note(&name, self.stream_ids[stream], number(&pair[1]), true);
            }
        }
    }

    fn step(&mut self) {
        let minutes = if self.below(40) == 0 { 61 } else { 0 };
        self.clock.0.fetch_add((minutes * 60 + 1) * 1_000_000_000, Ordering::SeqCst);
        match self.below(20) {
            0..3 => self.append(),
            3..7 => self.read(),
            7..9 => self.subscribe(),
            9..13 => self.receive(),
            13 => self.back_up(),
            14..17 => self.join(),
            _ => self.query(),
        }
    }

    /// Continues with a database that has the entries of `source` up to a position.
    fn restore(&mut self, source: FaultyDisk, target: u64, options: EngineOptions) {
        let mut entries = Vec::new();
        visit_intact_entries(Arc::new(source), &mut |entry| entries.push(entry)).unwrap();
        let (kept, dropped) = entries.split_at(entries.partition_point(|it| it.index <= target));
        let (disk, mut chains) = (Arc::new(FaultyDisk::new(target)), ChainCheck::default());
        kept.iter().for_each(|entry| chains.check_links(entry).unwrap());
        let mut later = LaterChanges::from(&chains);
        dropped.iter().for_each(|entry| later.add(entry).unwrap());
        let mut log = RestoredLog::create(disk.clone(), None).unwrap();
        log.append(kept).unwrap();
        log.finish().unwrap();
        let engine = open(EngineOptions { storage: Storage::Disk(disk), ..options });
        engine.record_gap(TrailGap::Restored, target, &later).unwrap();
        root(&engine).wait_for_indexes();
        std::mem::replace(&mut self.engine, engine).close();

        self.is_restored = true;
        self.events.iter_mut().for_each(|events| events.retain(|it| it.position <= target));
        for Received { requested, sent, .. } in self.received.values_mut() {
            for keys in [requested, sent] {
                keys.retain(|&(stream, offset)| (offset as usize) < self.events[stream].len());
            }
        }
    }

    /// After a restore, each subject has one mark of the gap. Other rows without events name only
    /// subjects that the principal asked for or found.
    fn check_rows_without_events(&self, auditor: &Client, list: &str, seed: u32) {
        let sql = format!(
            "SELECT principal, subject, seen FROM _access WHERE subject IN ({list}) AND events = 0"
        );
        let mut marks = 0;
        for row in auditor.query(&sql).unwrap() {
            let [name, subject, seen] = [0, 1, 2].map(|at| text(&row[at]));
            assert!(self.is_restored, "seed {seed}: {row:?}");
            if seen == "incomplete" {
                marks += 1;
            } else {
                assert!(
                    self.received[name].known_subjects.contains(subject),
                    "seed {seed}: {row:?}"
                );
            }
        }
        assert_eq!(marks, if self.is_restored { SUBJECTS } else { 0 }, "seed {seed}");
    }

    /// The highest certainty that the model has for each principal, subject and stream.
    fn expected(&self) -> BTreeMap<[&str; 3], &str> {
        let mut expected = BTreeMap::new();
        for (name, Received { requested, sent, .. }) in &self.received {
            let is_query = name.starts_with("analyst") || name.starts_with("poller");
            let best = if is_query { "possible" } else { "certain" };
            for (events, seen) in [(sent, "same_block"), (requested, best)] {
                for &(stream, offset) in events {
                    let subject = &self.events[stream][offset as usize].subject;
                    expected.insert([name, subject, STREAMS[stream]], seen);
                }
            }
        }
        expected
    }

    /// Only a search, a repeated statement and an open window may be less exact than the model.
    /// Returns whether the report has all three certainties.
    fn check(&self, are_windows_closed: bool, seed: u32) -> bool {
        let auditor = client(&self.engine, "eve", 1, Role::Auditor);
        let list = Vec::from_iter((0..SUBJECTS).map(|n| format!("('{}')", subject(n)))).join(", ");
        let report = |source: String| {
            let columns = "principal, subject, stream, seen, first_offset, last_offset, events, id";
            let sql =
                format!("SELECT {columns} FROM {source} AND events > 0 ORDER BY 4 DESC, 8, 2, 3");
            auditor.query(&sql).unwrap()
        };
        self.check_rows_without_events(&auditor, &list, seed);
        let rows = report(format!("_access WHERE subject IN ({list})"));
        assert_eq!(rows, report(format!("(VALUES {list}) JOIN _access ON subject = column1")));
        let names = Vec::from_iter(
            rows.iter().map(|row| text(&row[0])).chain(self.received.keys().map(String::as_str)),
        );
        assert_eq!(rows, report(format!("_access WHERE principal IN ('{}')", names.join("', '"))));
        let repeaters = self.received.keys().filter(|name| !name.starts_with("analyst"));
        repeaters
            .skip(seed as usize % 3)
            .step_by(3)
            .for_each(|name| check_merged(&auditor, name, seed));
        let (mut found, expected) = (BTreeMap::new(), self.expected());
        for row in &rows {
            let [name, subject, stream, seen] = [0, 1, 2, 3].map(|at| text(&row[at]));
            found.insert([name, subject, stream], seen);
            if seen == "certain" {
                let stream = STREAMS.iter().position(|known| *known == stream).unwrap();
                let (first, last) = ((stream, number(&row[4])), (stream, number(&row[5])));
                let requested = self.received[name].requested.range(first..=last);
                let own = Vec::from_iter(
                    requested.filter(|e| self.events[stream][e.1 as usize].subject == subject),
                );
                assert_eq!((own.first(), own.last()), (Some(&&first), Some(&&last)), "seed {seed}");
                assert!(number(&row[6]) <= own.len() as u64, "seed {seed}: {row:?}");
            }
        }
        for key in expected.keys().chain(found.keys()) {
            let is_open_ended = key[0].starts_with("subscriber") || key[0].starts_with("backup");
            let may_be_wider = key[0].starts_with("poller")
                || self.searchers.contains(key[0])
                || (is_open_ended && !are_windows_closed);
            match (found.get(key).copied(), expected.get(key).copied()) {
                (Some("possible"), _) | (Some("same_block"), None) if may_be_wider => {}
                (found, expected) => assert_eq!(found, expected, "seed {seed}: {key:?}"),
            }
        }
        BTreeSet::from_iter(found.values()).len() == 3
    }
}

/// Merged rows sum up the rows of a principal's single records, also within a period.
fn check_merged(auditor: &Client, name: &str, seed: u32) {
    let own = format!("FROM _access WHERE principal = '{name}'");
    let middle = format!("(SELECT CAST(avg(timestamp) AS INTEGER) * 1000000000 {own})");
    for period in ["1".into(), format!("until_ns >= {middle}"), format!("first_ns <= {middle}")] {
        let [single, merged] = [0, 1].map(|merged| {
            let sums =
                "subject, stream, seen, sum(records), min(first_ns), max(timestamp_ns), max(id)";
            let condition = if merged == 1 { "merged = 1" } else { "1" };
            let sql = format!("SELECT {sums} {own} AND {condition} AND {period} GROUP BY 1, 2, 3");
            auditor.query(&sql).unwrap()
        });
        assert_eq!(single, merged, "seed {seed}: {name}, {period}");
    }
    let [distinct, grouped] =
        [("DISTINCT", ""), ("", "GROUP BY 1, 2")].map(|(distinct, groups)| {
            auditor
                .query(&format!("SELECT {distinct} subject, seen {own} {groups} ORDER BY 1, 2"))
                .unwrap()
        });
    assert_eq!(distinct, grouped, "seed {seed}: {name}");
}

fn text(value: &Value) -> &str {
    let Value::String(text) = value else { panic!("{value:?}") };
    text
}

fn number(value: &Value) -> u64 {
    let Value::Int64(number) = value else { panic!("{value:?}") };
    number.unsigned_abs()
}

/// The report is complete while windows are open, which is also what a crash leaves, and exact once
/// they have closed. Both stay true after a restore to an earlier position, where new events reuse
/// the offsets of those that were read.
#[test] // slow
fn the_report_matches_what_was_received() {
    let (seeds, mut simple_seeds) = (rounds(6, 600), Vec::new());
    for seed in 0..seeds {
        let clock = Arc::new(ManualClock(AtomicU64::new(1_740_000_000_000_000_000)));
        let disk = Arc::new(FaultyDisk::new(seed.into()));
        let options = || EngineOptions {
            storage: Storage::Disk(disk.clone()),
            clock: clock.clone(),
            segment_bytes: 1 << 16,
            audit_window_ms: if seed % 3 == 2 { 0 } else { HOUR_MS },
            ..small()
        };
        let engine = open(options());
        let create = |name| writer(&engine).create_stream(name, DataClass::Phi).unwrap().stream_id;
        let mut history = History {
            random: TestRng::from_seed(RngAlgorithm::ChaCha, &seed.to_le_bytes().repeat(8)),
            stream_ids: STREAMS.map(create),
            engine,
            clock: clock.clone(),
            events: Default::default(),
            received: BTreeMap::new(),
            subscribers: Vec::new(),
            is_restored: false,
            searchers: BTreeSet::new(),
        };
        let admin = root(&history.engine);
        admin.set_index("*", "key", false).unwrap();
        admin.wait_for_indexes();
        let chart = "SELECT v.subject, v.id AS visit, l.id AS lab \
                     FROM visits v LEFT JOIN labs l ON l.subject = v.subject";
        admin.set_view("chart", chart, "").unwrap();
        // Only packed blocks make a read receive the events of other subjects.
        admin.pack_blocks("V");
        drop(admin);
        (0..120).for_each(|_| history.step());
        let target = history.engine.position();
        (0..80).for_each(|_| history.step());
        let mut is_varied = history.check(false, seed);
        let running_copy = disk.duplicate();
        history.subscribers.clear();
        std::mem::replace(&mut history.engine, memory()).close();
        history.engine = open(options());
        is_varied &= history.check(true, seed);

        // A backup of a running database ends with open windows.
        let is_closed = seed % 2 == 0;
        history.restore(if is_closed { disk.duplicate() } else { running_copy }, target, options());
        is_varied &= history.check(is_closed, seed);
        (0..60).for_each(|_| history.step());
        is_varied &= history.check(false, seed);
        simple_seeds.extend((!is_varied).then_some(seed));
    }
    // A random history may lack one certainty. If many do, the test no longer covers it.
    assert!(simple_seeds.len() <= seeds as usize / 10, "too simple: {simple_seeds:?}");
}
