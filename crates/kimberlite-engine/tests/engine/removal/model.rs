//! Random appends, holds, removals, compactions and restarts, compared with a model.

use std::ops::Range;

use kimberlite_wire::attributes::ERASED_TYPE;
use kimberlite_wire::*;

use super::site::*;
use crate::sql_index::Random;
use crate::state::segments_only;
use crate::support::*;

const EXPIRY_HOURS: u64 = 20;

#[derive(Clone)]
struct ModelEvent {
    subject: String,
    data: String,
    hour: u64,
    /// The first offset of its block.
    block: usize,
    /// The references of the erasures that a hold kept from it.
    kept_by: Vec<String>,
    is_expired: bool,
}

struct ModelStream {
    id: u64,
    name: &'static str,
    events: Vec<ModelEvent>,
}

impl ModelStream {
    fn retained(&self, is_wanted: impl Fn(&ModelEvent) -> bool) -> Found {
        let events = (0..).zip(&self.events).filter(|(_, e)| !e.is_expired);
        events.filter(|(_, e)| is_wanted(e)).map(|(at, e)| (at, e.data.clone())).collect()
    }

    /// The longest ranges of events that have all expired, or that are all retained.
    fn runs(&self, is_expired: bool) -> Vec<Range<u64>> {
        let mut runs = Vec::new();
        let mut start = 0;
        for run in self.events.chunk_by(|a, b| a.is_expired == b.is_expired) {
            let end = start + run.len() as u64;
            runs.extend((run[0].is_expired == is_expired).then_some(start..end));
            start = end;
        }
        runs
    }

    /// The offset after the last expired event.
    fn expired_end(&self) -> u64 {
        self.runs(true).last().map_or(0, |last| last.end)
    }

    /// The blocks of all retained events. A read ends before the next expired one.
    fn read(&self, site: &Site, chunk: usize) -> Vec<u8> {
        let read = |run: Range<u64>| site.raw_read(self.id, run.start, chunk).unwrap();
        self.runs(false).into_iter().flat_map(read).collect()
    }
}

struct World {
    site: Site,
    random: Random,
    streams: [ModelStream; 2],
    held: Option<String>,
    hour: u64,
    removed: Vec<String>,
}

impl World {
    fn subject(&mut self) -> String {
        format!("p{}", self.random.below(6))
    }

    fn append(&mut self) {
        let (at, is_plain) = (self.random.below(2), self.random.below(5) == 0);
        let (start, padding) =
            (self.streams[at].events.len(), [0, 0, 50, 3_000][self.random.below(4)]);
        let mut batch = Vec::new();
        for offset in start..start + 1 + self.random.below(10) {
            let subject = if is_plain { String::new() } else { self.subject() };
            let data = format!("{{\"n\":{offset},\"s\":{at}}}{:padding$}", "");
            batch.push(if is_plain { NewEvent::new(&*data) } else { event(&subject, &data) });
            let ModelStream { events, name, .. } = &mut self.streams[at];
            let joined =
                events[start..].last().filter(|e| *name == "packed" || e.subject == subject);
            let block = joined.map_or(offset, |previous| previous.block);
            events.push(ModelEvent {
                subject,
                data,
                hour: self.hour,
                block,
                kept_by: Vec::new(),
                is_expired: false,
            });
        }
        self.site.write(self.streams[at].id, &batch);
    }

    fn erase(&mut self) {
        let (subject, stream) = (self.subject(), &self.streams[self.random.below(2)]);
        let request = match stream.events.len() {
            count if count > 0 && self.random.below(2) == 0 => {
                at_offsets(stream.id, &[(); 5].map(|()| self.random.below(count) as u64))
            }
            _ => of_subject(&subject),
        };
        let (mut erased, mut kept) = (0, 0);
        for stream in &mut self.streams {
            for (offset, event) in (0..).zip(&mut stream.events).filter(|(_, e)| !e.is_expired) {
                let is_selected = match request.stream_id {
                    0 => event.subject == subject,
                    id => id == stream.id && request.offsets.contains(&offset),
                };
                if is_selected && self.held.as_ref() == Some(&event.subject) {
                    event.kept_by.push(request.reference.clone());
                } else if is_selected && !event.data.is_empty() {
                    erased += 1;
                    event.subject.clear();
                    self.removed.push(std::mem::take(&mut event.data));
                }
                kept +=
                    u64::from(!event.data.is_empty() && event.kept_by.contains(&request.reference));
            }
        }
        for dry_run in [true, false] {
            let done = self.site.erase(EraseRequest { dry_run, ..request.clone() }).unwrap();
            assert_eq!((done.erased - done.erased_earlier, done.kept), (erased, kept));
        }
    }

    fn expire(&mut self) {
        let mut expired = 0;
        for stream in &mut self.streams {
            let stays = |e: &ModelEvent| {
                e.hour + EXPIRY_HOURS > self.hour || self.held.as_ref() == Some(&e.subject)
            };
            for block in stream.events.chunk_by_mut(|a, b| a.block == b.block) {
                if !block[0].is_expired && !block.iter().any(stays) {
                    block.iter_mut().for_each(|event| event.is_expired = true);
                    self.removed.extend(block.iter().map(|event| event.data.clone()));
                    expired += block.len() as u64;
                }
            }
        }
        assert_eq!(self.site.expire().unwrap().expired, expired);
    }

    /// What neither a compaction nor a restart may change.
    fn observe(&self) -> Vec<(StreamInfo, Vec<u8>)> {
        let observe =
            |s: &ModelStream| (self.site.info(s.id).unwrap(), s.read(&self.site, 1 << 18));
        self.streams.iter().map(observe).collect()
    }

    fn step(&mut self) {
        let hours = if self.random.below(30) == 0 { EXPIRY_HOURS } else { 1 };
        self.hour += hours;
        self.site.pass_hours(hours);
        let before = self.observe();
        match self.random.below(14) {
            0..6 => return self.append(),
            6..8 => return self.erase(),
            8 => return self.expire(),
            9 if self.held.take().is_some() => self.site.release(),
            9 => {
                let subject = self.subject();
                self.site.hold(0, self.held.insert(subject));
            }
            10..12 => {
                self.site.compact();
                for data in self.removed.drain(..).filter(|data| !data.is_empty()) {
                    assert!(!self.site.stores(data.trim()), "{}", data.trim());
                }
            }
            choice => {
                self.site.engine.close();
                let disk = &self.site.disk;
                self.site =
                    self.site.on(if choice == 12 { disk.restart() } else { segments_only(disk) });
            }
        }
        assert!(self.site.engine.is_complete() && self.observe() == before);
    }
}

fn check_reads(site: &Site, stream: &ModelStream, chunk: usize) {
    let stream_id = stream.id;
    let all = stream.retained(|_| true);
    assert_eq!(block_events(&stream.read(site, chunk)), all);
    let start = stream.expired_end();
    let newest = &all[all.partition_point(|(offset, _)| *offset < start)..];
    let (mut subscription, mut bytes) = (site.subscribe(stream_id, start).unwrap(), Vec::new());
    while block_events(&bytes).len() < newest.len() {
        bytes.extend(next_chunk(&mut *subscription, 20_000).unwrap().unwrap());
    }
    assert!(block_events(&bytes) == newest && is_pending(&mut *subscription));
    for run in stream.runs(true) {
        let error = site.raw_read(stream_id, run.end - 1, chunk).unwrap_err();
        assert_eq!((error.code, error.value), (ErrorCode::Removed, run.end));
    }
    let (verified, info) = (site.verify(stream_id).unwrap(), site.info(stream_id).unwrap());
    assert_eq!(
        (verified.valid, verified.count, verified.head),
        (true, info.next_offset, info.head)
    );
    site.sign().unwrap();
    if let Some((offset, data)) = all.get(chunk % all.len().max(1)) {
        let proven = site.proven(stream_id, *offset).map(|e| lossy(&e.data)).map_err(|e| e.code);
        assert_eq!(proven, Some(data.clone()).filter(|d| !d.is_empty()).ok_or(ErrorCode::Removed));
    }
}

fn check_searches(site: &Site, stream: &ModelStream, subject: &str) {
    let (stream_id, name, any) = (stream.id, stream.name, EventFilter::default);
    for (filter, condition, expected) in [
        (any(), "1".to_string(), stream.retained(|_| true)),
        (
            any().subject(subject),
            format!("subject = '{subject}'"),
            stream.retained(|e| e.subject == subject),
        ),
        (
            any().event_type(ERASED_TYPE),
            format!("type = '{ERASED_TYPE}'"),
            stream.retained(|e| e.data.is_empty()),
        ),
    ] {
        let mut found = Found::new();
        for run in stream.runs(false) {
            let forwards = ReadFilteredRequest {
                stream_id,
                from_offset: run.start,
                filter: filter.clone(),
                max_events: ANY,
                ..Default::default()
            };
            match site.runs(Request::ReadFiltered(forwards)) {
                Ok(events) => found.extend(events.into_iter().filter(|it| run.contains(&it.0))),
                Err(error) => assert!(error.code == ErrorCode::Removed && error.value > run.end),
            }
        }
        assert_eq!(found, expected);
        for skip_expired in [false, true] {
            let backwards = ReadBackwardsRequest {
                stream_id,
                before_offset: ANY,
                filter: filter.clone(),
                max_events: ANY,
                skip_expired,
                ..Default::default()
            };
            let start = if skip_expired { 0 } else { stream.expired_end() };
            let newest = expected[expected.partition_point(|it| it.0 < start)..].to_vec();
            let fails = newest.is_empty() && start > 0;
            let found = site.runs(Request::ReadBackwards(backwards)).map_err(|e| e.code);
            assert_eq!(found, if fails { Err(ErrorCode::Removed) } else { Ok(newest) });
        }
        let row = |(id, data): &(u64, String)| match (Value::Int64(*id as i64), data.is_empty()) {
            (id, true) => vec![id, Value::Null, Value::Null],
            (id, false) => vec![id.clone(), Value::String(data.clone()), id],
        };
        let rows: Vec<_> = expected.iter().rev().map(row).collect();
        for table in [format!("{name} WHERE"), format!("_events WHERE stream = '{name}' AND")] {
            let from = format!("FROM {table} {condition}");
            let sql = format!("SELECT id, text, data ->> 'n' {from} ORDER BY id DESC");
            assert_eq!(site.query(&sql).unwrap(), rows, "{sql}");
            assert_eq!(site.count(&format!("SELECT count(*) {from}")), rows.len() as i64);
        }
    }
    let erased = stream.events.iter().filter(|e| e.data.is_empty()).count();
    let expired = stream.events.iter().filter(|e| e.is_expired).count();
    for (kind, count) in [("erased", erased), ("expired", expired)] {
        let from = format!("FROM _removals WHERE stream = '{name}' AND kind = '{kind}'");
        let sum = site.count(&format!("SELECT coalesce(sum(end_offset - first_offset), 0) {from}"));
        assert_eq!(sum, count as i64);
    }
}

#[test] // slow
fn every_read_path_matches_the_model() {
    for seed in 0..u64::from(rounds(3, 200)) {
        println!("seed {seed}");
        let site = Site::new(seed);
        site.policy(expiring("", EXPIRY_HOURS));
        let ids = [(site.stream("separate"), "separate"), (site.packed_stream("packed"), "packed")];
        let streams = ids.map(|(id, name)| ModelStream { id, name, events: Vec::new() });
        let mut world =
            World { site, random: Random(seed), streams, held: None, hour: 0, removed: Vec::new() };
        for _ in 0..100 {
            world.step();
            let (subject, stream) = (world.subject(), &world.streams[world.random.below(2)]);
            check_reads(&world.site, stream, 100 + world.random.below(5_000));
            check_searches(&world.site, stream, &subject);
        }
    }
}
