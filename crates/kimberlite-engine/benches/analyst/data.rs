//! The benchmark's events, and how each database loads them.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;

use bytes::Bytes;
use kimberlite_wire::{CreateStreamRequest, DataClass, EventBatch, NewEvent, Request, Response};
use rusqlite::Connection;

use crate::support::{ANY, Client, NO_KEY, block_on};

pub const VISITS_PER_SUBJECT: u64 = 50;
const YEAR_SECONDS: u64 = 365 * 86_400;
/// How many requests are outstanding while many streams are loaded.
const PIPELINED: usize = 1000;

pub struct Row {
    event_type: &'static str,
    subject: String,
    time: i64,
    data: String,
}

impl Row {
    fn event(self) -> NewEvent {
        let event = NewEvent::new(self.data).event_type(self.event_type).subject(self.subject);
        event.time_ns(self.time * 1_000_000_000)
    }
}

fn random(seed: u64) -> u64 {
    (0..3).fold(seed, |word, _| (word ^ word >> 29).wrapping_mul(0x9e37_79b9_7f4a_7c15)) >> 20
}

pub fn subject(number: u64) -> String {
    format!("patient/{number}")
}

/// One of `count` visits of about 200 bytes, spread over a year and over random subjects.
pub fn visit(id: u64, count: u64) -> Row {
    let pick = random(!id);
    let status = ["paid", "open", "failed", "refunded"][pick as usize % 4];
    let (ward, amount, doctor) = (pick % 23, pick % 9973, pick % 401);
    let data = format!(
        "{{\"visit\":\"{id:012}\",\"ward\":\"ward-{ward}\",\"doctor\":{{\"id\":{doctor},\
         \"role\":\"attending\"}},\"status\":\"{status}\",\"amount\":{amount},\"currency\":\"EUR\",\
         \"note\":\"seen by the doctor on duty; next visit as agreed\"}}"
    );
    Row {
        event_type: ["admitted", "examined", "discharged"][pick as usize % 3],
        subject: subject(random(id) % (count / VISITS_PER_SUBJECT)),
        time: (1_735_689_600 + id * YEAR_SECONDS / count).cast_signed(),
        data,
    }
}

pub fn patient(id: u64, _count: u64) -> Row {
    let data = format!(r#"{{"name":"Name {id}","region":"region-{}"}}"#, random(id) % 7);
    Row { event_type: "registered", subject: subject(id), time: 1_735_689_600, data }
}

pub struct Table {
    pub name: &'static str,
    pub count: u64,
    pub row: fn(u64, u64) -> Row,
}

impl Table {
    fn batch(&self, ids: std::ops::Range<u64>) -> EventBatch {
        let events: Vec<NewEvent> = ids.map(|id| (self.row)(id, self.count).event()).collect();
        EventBatch::from_events(events).expect("valid events")
    }

    pub fn load_stream(&self, client: &Client, batch_events: u64) {
        let stream = client.stream(self.name);
        for first in (0..self.count).step_by(batch_events as usize) {
            let batch = self.batch(first..self.count.min(first + batch_events));
            client.append_with(stream, ANY, &batch, NO_KEY).expect("an append");
        }
    }

    /// Appends single events to the streams in turn.
    pub fn load_streams(&self, client: &Client, streams: u64) {
        let create = |number: u64| {
            let (name, data_class) = (format!("case-{number}"), DataClass::NonPhi.number());
            client.start(
                Request::CreateStream(CreateStreamRequest { name, data_class }),
                Bytes::new(),
            )
        };
        let mut ids = Vec::new();
        pipelined((0..streams).map(create), |response| match response.expect("a stream").body {
            Response::CreateStream(created) => ids.push(created.stream_id),
            other => panic!("unexpected response: {other:?}"),
        });
        let append = |id: u64| {
            client.start_append(ids[(id % streams) as usize], ANY, &self.batch(id..id + 1), NO_KEY)
        };
        pipelined((0..self.count).map(append), |response| drop(response.expect("an append")));
    }

    /// With `streams`, the table also has an indexed column `stream`.
    pub fn load_sqlite(&self, db: &Connection, streams: Option<u64>) -> rusqlite::Result<()> {
        let name = self.name;
        db.execute_batch(&format!(
            "PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; BEGIN; CREATE TABLE {name}(id \
             INTEGER PRIMARY KEY, stream TEXT, type TEXT, subject TEXT, time INTEGER, data TEXT)"
        ))?;
        let mut insert = db.prepare(&format!("INSERT INTO {name} VALUES (?, ?, ?, ?, ?, ?)"))?;
        for id in 0..self.count {
            let Row { event_type, subject, time, data } = (self.row)(id, self.count);
            let stream = streams.map(|streams| format!("case-{}", id % streams));
            insert.execute((id.cast_signed(), stream, event_type, subject, time, data))?;
        }
        for column in ["subject", if streams.is_some() { "stream" } else { "time" }] {
            db.execute_batch(&format!("CREATE INDEX {name}_{column} ON {name}({column})"))?;
        }
        db.execute_batch(&format!("ANALYZE {name}; COMMIT"))
    }

    pub fn write_tsv(&self, directory: &Path) -> std::io::Result<()> {
        let mut file = BufWriter::new(File::create(directory.join(format!("{}.tsv", self.name)))?);
        for id in 0..self.count {
            let Row { event_type, subject, time, data } = (self.row)(id, self.count);
            writeln!(file, "{id}\t{event_type}\t{subject}\t{time}\t{data}")?;
        }
        file.flush()
    }
}

/// Polls many requests together, so that they share commits.
fn pipelined<F: Future + Unpin>(
    requests: impl Iterator<Item = F>,
    mut take: impl FnMut(F::Output),
) {
    let mut context = std::task::Context::from_waker(std::task::Waker::noop());
    let mut started = Vec::new();
    let mut requests = requests.peekable();
    while requests.peek().is_some() {
        for mut request in requests.by_ref().take(PIPELINED) {
            started.push((std::pin::Pin::new(&mut request).poll(&mut context), request));
        }
        for (first_poll, request) in started.drain(..) {
            take(match first_poll {
                std::task::Poll::Ready(response) => response,
                std::task::Poll::Pending => block_on(request),
            });
        }
    }
}
