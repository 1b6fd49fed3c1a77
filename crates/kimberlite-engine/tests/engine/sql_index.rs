//! The index of types and subjects: it gives what a scan gives, and reads less.

use std::sync::Arc;

use kimberlite_engine::{Engine, EngineOptions, Storage};
use kimberlite_log::{Disk, FaultyDisk};
use kimberlite_testbed::wait_until;
use kimberlite_wire::*;

use crate::state::{index_files, names};
use crate::support::*;

/// A statement with a row in a list never asks the index.
const SCAN: &str = "(1, 1) IN (VALUES (1, 1))";

const TYPES: [&str; 4] = ["", "created", "closed", "Closed"];
/// Many are equal under some collation or affinity.
const SUBJECTS: [&str; 12] =
    ["", "p/7", "P/7", "p/7 ", "7", "07", "7.0", " 7", "70e-1", "7.5", "Zoë", "9007199254740993"];

const CONDITIONS: [&str; 30] = [
    "subject = $s",
    "$s = subject AND type = $t",
    "type = $t",
    "subject = $s COLLATE NOCASE",
    "subject COLLATE RTRIM = $s",
    "subject IN ($s, $s, NULL, x'37') AND type IN ($t, $t)",
    "subject COLLATE NOCASE IN ($s, $s)",
    "subject IN (SELECT $s COLLATE NOCASE)",
    "subject IN (SELECT id FROM labs)",
    "subject IN (SELECT subject FROM labs WHERE id < 4)",
    "subject IN (SELECT value FROM json_each(json_array($s, 7, 7.5)))",
    "subject IN (SELECT 1 WHERE 0)",
    "subject = (SELECT '07' UNION ALL SELECT id FROM labs)",
    "subject = 7",
    "subject = 7.5",
    "subject = 9007199254740993",
    "subject = 3 + 4",
    "subject = CAST($s AS BLOB)",
    "subject = NULL",
    "subject = '7' || char(11) OR subject = CAST('7' || char(9) AS NUMERIC)",
    "subject IS NULL AND type = $t",
    "subject = $s OR subject = $s",
    "subject = $s OR type = $t",
    "subject = $s AND subject = $s COLLATE NOCASE",
    "subject <> $s AND NOT type = $t",
    "(type, subject) = ($t, $s)",
    "subject = $s AND id BETWEEN $n AND $n + 200",
    "type = $t AND id IN ($n, $n, $n)",
    "type = $t AND time_ns > $n",
    "subject = $s AND timestamp_ns >= (SELECT timestamp_ns FROM visits WHERE id = $n)",
];

const STATEMENTS: [&str; 4] = [
    "SELECT id, type, subject FROM visits WHERE ($c) @scan ORDER BY id",
    "SELECT id, data FROM visits WHERE ($c) @scan ORDER BY id DESC",
    "SELECT id FROM visits WHERE ($c) @scan ORDER BY id DESC LIMIT 3 OFFSET 2",
    "SELECT count(*), sum(id) FROM visits WHERE ($c) @scan",
];

const OTHERS: [&str; 5] = [
    "SELECT id FROM visits WHERE subject IN ($s, $s, $s) @scan LIMIT 5 OFFSET 1",
    "SELECT l.id, v.id FROM labs l JOIN visits v ON v.subject = l.subject WHERE l.id < 5 @scan \
     ORDER BY 1, 2",
    "SELECT l.id, v.id FROM labs l LEFT JOIN visits v ON v.subject = l.id AND v.type = l.type \
     WHERE l.id BETWEEN 5 AND 8 @scan ORDER BY 1, 2",
    "SELECT (SELECT max(id) FROM visits v WHERE v.subject = l.subject @scan) FROM labs l LIMIT 4",
    "SELECT data ->> '$.n' AS n, count(*) FROM visits WHERE subject = $s @scan GROUP BY n",
];

pub struct Random(pub u64);

impl Random {
    pub fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 33) as usize % end
    }

    pub fn of<'a>(&mut self, values: &[&'a str]) -> &'a str {
        values[self.below(values.len())]
    }

    /// Most subjects are rare, so that most blocks and segments lack them.
    fn subject(&mut self, common_in: usize) -> String {
        match self.below(common_in) {
            0 => self.of(&SUBJECTS).to_string(),
            _ => format!("rare/{}", self.below(300)),
        }
    }

    fn fill_in(&mut self, template: &str, events: usize) -> String {
        let mut sql = template.replace("$c", self.of(&CONDITIONS));
        while let Some(at) = ["$s", "$t", "$n"].iter().find_map(|mark| sql.find(mark)) {
            let value = match &sql[at..at + 2] {
                "$s" => format!("'{}'", self.subject(2)),
                "$t" => format!("'{}'", self.of(&TYPES)),
                _ => self.below(events + 1).to_string(),
            };
            sql.replace_range(at..at + 2, &value);
        }
        sql
    }
}

pub fn on(disk: &FaultyDisk, segment_bytes: u64) -> EngineOptions {
    EngineOptions { storage: Storage::Disk(Arc::new(disk.clone())), segment_bytes, ..small() }
}

pub fn append(ours: &Client, stream: u64, events: &[NewEvent]) {
    ours.append_with(stream, ANY, &EventBatch::from_events(events).unwrap(), NO_KEY).unwrap();
}

fn ids(ours: &Client, condition: &str) -> Result<Vec<i64>, Error> {
    let rows = ours.query(&format!("SELECT id FROM visits WHERE {condition}"))?;
    let id = |row: &Vec<Value>| if let Value::Int64(id) = row[0] { id } else { panic!("{row:?}") };
    Ok(rows.iter().map(id).collect())
}

/// Deletes or damages about half of the footers and runs.
pub fn spoil_index(disk: &FaultyDisk, random: &mut Random) {
    for name in index_files(disk) {
        let len = disk.content(&name).unwrap().len();
        match random.below(4) {
            0 => disk.remove(&name).unwrap(),
            1 => assert!(disk.flip(&name, random.below(len) as u64, 1)),
            _ => {}
        }
    }
}

/// Damages the event with this data.
pub fn damage(disk: &FaultyDisk, data: &str) {
    let is_damaged = disk.list().unwrap().iter().any(|name| {
        let content = disk.content(name).unwrap();
        let at = memchr::memmem::find(&content, data.as_bytes());
        at.is_some_and(|at| disk.flip(name, at as u64, 1))
    });
    assert!(is_damaged);
}

/// The streams, and what was appended to `visits`.
struct History {
    random: Random,
    /// One append in so many is followed by an event that ends the segment.
    appends_per_segment: usize,
    subjects: Vec<String>,
    /// Positions, and how many events `visits` had at each.
    moments: Vec<(u64, usize)>,
}

impl History {
    fn grow(&mut self, engine: &Engine, appends: usize) {
        let (ours, random) = (writer(engine), &mut self.random);
        let [visits, labs, filler] = ["visits", "labs", "filler"].map(|name| ours.stream(name));
        for _ in 0..appends {
            let (is_lab, is_plain) = (random.below(4) == 0, random.below(5) == 0);
            let mut events = Vec::new();
            for _ in 0..1 + random.below(2) * random.below(9) {
                let padding = " ".repeat(random.below(4) * random.below(200));
                let event = NewEvent::new(format!(r#"{{"n":{}}}{padding}"#, random.below(3)));
                let subject = if is_plain { String::new() } else { random.subject(6) };
                events.push(match is_plain {
                    true => event,
                    false => {
                        let event = event.event_type(random.of(&TYPES)).subject(&*subject);
                        event.time_ns(random.below(1000) as i64)
                    }
                });
                self.subjects.extend((!is_lab).then_some(subject));
            }
            append(&ours, if is_lab { labs } else { visits }, &events);
            if random.below(self.appends_per_segment) == 0 {
                ours.append(filler, &[&[0; 40_000]]).unwrap();
            }
            self.moments.push((engine.position(), self.subjects.len()));
        }
    }

    /// Compares statements with their scans, and plain ones also with what was appended.
    fn check(&mut self, engine: &Engine, seed: u64) {
        let (ours, random) = (writer(engine), &mut self.random);
        for round in 0..rounds(5, 40) {
            let back = random.below(2) * random.below(self.moments.len());
            let (position, count) = self.moments[self.moments.len() - 1 - back];
            let ask = |sql: &str| match ours.query_at(sql, AtKind::Position, position) {
                Ok(answer) => answer.rows,
                Err(error) => panic!("seed {seed}, {sql}: {error}"),
            };
            let template = random.of(if round % 5 == 0 { &OTHERS } else { &STATEMENTS });
            let sql = random.fill_in(template, count);
            let scanned = ask(&sql.replace("@scan", &format!("AND {SCAN}")));
            assert_eq!(ask(&sql.replace("@scan", "")), scanned, "seed {seed} at {position}: {sql}");

            let subject = random.subject(3);
            let appended = self.subjects[..count].iter().zip(0..);
            let wanted = appended.filter(|(found, _)| **found == subject && !subject.is_empty());
            let wanted: Vec<_> = wanted.map(|(_, id)| vec![Value::Int64(id)]).collect();
            let sql = format!("SELECT id FROM visits WHERE subject = '{subject}'");
            assert_eq!(ask(&sql), wanted, "seed {seed} at {position}: {sql}");
        }
    }
}

/// Statements give what their scans give: now and as of the past, while the log grows, after it was
/// opened again, with damaged and missing index files, and with a cache that holds nothing.
#[test] // slow
fn the_index_gives_what_a_scan_gives() {
    for (seed, appends_per_segment) in (0..).zip([1, 8, 1000, 12, 1000]) {
        let disk = FaultyDisk::new(seed);
        let mut options = on(&disk, 64 << 10);
        options.index_cache_bytes = if seed < 3 { 16 << 20 } else { 1 };
        let (subjects, moments) = (Vec::new(), Vec::new());
        let mut history = History { random: Random(seed), appends_per_segment, subjects, moments };
        for round in 0..3 {
            let engine = open(options.clone());
            for appends in [150, 20] {
                history.grow(&engine, appends);
                history.check(&engine, seed);
            }
            engine.close();
            if round < 2 {
                spoil_index(&disk, &mut history.random);
            }
            let read_only = EngineOptions { read_only: true, ..options.clone() };
            history.check(&Engine::open(read_only).unwrap(), seed);
        }
        if seed == 0 {
            assert_eq!(names(&disk, "index-")[0], format!("index-{:010}-{:010}", 1, 256));
        }
    }
}

/// A database whose 60 events fill a segment each. Event n has the subject `p/n`, the data `<n>…`
/// and one of two types.
fn one_event_in_each_segment(disk: &FaultyDisk) -> Engine {
    let engine = open(on(disk, 64 << 10));
    let ours = writer(&engine);
    let visits = ours.stream("visits");
    for n in 0..60 {
        let event = NewEvent::new(format!("<{n}>{}", "x".repeat(40_000)));
        append(&ours, visits, &[event.subject(format!("p/{n}")).event_type(TYPES[1 + n % 2])]);
    }
    engine.close();
    open(on(disk, 64 << 10))
}

/// A search reads only its candidates: it does not meet the damage that a scan meets.
#[test]
fn a_search_reads_only_candidates() {
    let disk = FaultyDisk::new(1);
    let ours = writer(&one_event_in_each_segment(&disk));
    damage(&disk, "<21>");
    let parameter = |sql: &str, value: &str| {
        let params = vec![Value::String(value.into())];
        ours.ask(QueryRequest { sql: sql.into(), params, ..Default::default() }).unwrap().rows.len()
    };
    assert_eq!(parameter("SELECT data FROM visits WHERE subject = ?", "p/22"), 1);
    assert_eq!(parameter("SELECT data FROM visits WHERE type = ?", "created"), 30);
    let listed = "SELECT data FROM visits WHERE subject IN (SELECT value FROM json_each(?))";
    assert_eq!(parameter(listed, r#"["p/1", "p/59"]"#), 2);
    for (condition, expected) in [
        ("subject IN ('p/40', 'p/3') AND timestamp > 0", vec![3, 40]),
        ("subject IN ('p/40', 'p/3') ORDER BY id DESC", vec![40, 3]),
        ("subject IN ('p/20', 'p/21') AND type = 'created'", vec![20]),
        ("subject = 'P/5' COLLATE NOCASE", vec![5]),
        ("subject = 'p/5' OR subject = 'p/6'", vec![5, 6]),
        ("subject = 7", vec![]),
    ] {
        assert_eq!(ids(&ours, condition), Ok(expected), "{condition}");
    }
    for condition in ["subject = 'p/21'", &format!("subject = 'p/22' AND {SCAN}")] {
        assert_eq!(code(ids(&ours, condition)), ErrorCode::Corruption);
    }
}

/// A search that meets a damaged run returns the right events, and the run is built again.
#[test]
fn a_damaged_run_is_rebuilt() {
    let disk = FaultyDisk::new(1).with_background();
    let engine = one_event_in_each_segment(&disk);
    let name = format!("index-{:010}-{:010}", 17, 32);
    wait_until("the runs are merged", || disk.content(&name).is_some());
    engine.close();
    let intact = disk.content(&name).unwrap();
    assert!(disk.flip(&name, 200, 1));
    let ours = writer(&open(on(&disk, 64 << 10)));
    assert_eq!(ids(&ours, "subject = 'p/20'"), Ok(vec![20]));
    wait_until("the run is rebuilt", || disk.content(&name).as_ref() == Some(&intact));
    assert_eq!(ids(&ours, "subject = 'p/21'"), Ok(vec![21]));
}

/// Many small blocks take several pages, steps and windows, with a footer and without. Once a
/// window was searched, only its candidates are read, also after it has grown.
#[test] // slow
fn searches_cross_pages_and_windows() {
    const EVENTS: i64 = 24_000;
    let disk = FaultyDisk::new(1);
    // On a busy machine, waking the commit thread for each append would take minutes.
    let ours = Client { may_block: true, ..writer(&open(on(&disk, 4 << 20))) };
    let visits = ours.stream("visits");
    for n in 0..EVENTS {
        let event = NewEvent::new(format!("<{n}>")).subject(format!("p/{}", n % 1000));
        append(&ours, visits, &[event.event_type(TYPES[1 + usize::from(n % 50 == 0)])]);
        if n % 1777 == 0 {
            let wanted = (0..=n).filter(|id| id % 1000 == n % 1000).collect();
            assert_eq!(ids(&ours, &format!("subject = 'p/{}'", n % 1000)), Ok(wanted));
        }
    }
    let mut created: Vec<i64> = (0..EVENTS).filter(|id| id % 50 != 0).collect();
    assert_eq!(ids(&ours, "type = 'created'").as_ref(), Ok(&created));
    created.reverse();
    assert_eq!(ids(&ours, "type = 'created' ORDER BY id DESC"), Ok(created));
    damage(&disk, "<23500>");
    let sevens = (0..EVENTS).rev().filter(|id| id % 1000 == 7).collect();
    assert_eq!(ids(&ours, "subject = 'p/7' AND type = 'created' ORDER BY id DESC"), Ok(sevens));
    let joined =
        r#"SELECT count(*) FROM visits JOIN json_each('["p/1", "p/9"]') ON subject = value"#;
    assert_eq!(ours.count(joined), 2 * EVENTS / 1000);
    assert_eq!(code(ids(&ours, "subject = 'p/500'")), ErrorCode::Corruption);
}

/// Rows in lists compare as text, by the collation of their right side, and a list that is too
/// long for the index is still obeyed.
#[test]
fn lists_that_the_index_cannot_take() {
    let ours = writer(&memory());
    let visits = ours.stream("visits");
    for subject in ["07", "a", "p/20000", "7"] {
        append(&ours, visits, &[NewEvent::new([0; 40_000]).event_type("t").subject(subject)]);
    }
    let numbers = "WITH RECURSIVE n(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM n LIMIT 30000)";
    for (condition, expected) in [
        ("(type, subject) IN (SELECT 't', CAST(7 AS INTEGER))", 3),
        ("((type, subject)) IN (SELECT 't', 'A' COLLATE NOCASE)", 1),
        (&format!("subject IN ({numbers} SELECT 'p/' || n FROM n)"), 2),
    ] {
        assert_eq!(ids(&ours, condition), Ok(vec![expected]), "{condition}");
    }
}
