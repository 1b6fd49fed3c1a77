//! The index of event times: it returns what a scan returns, and reads less.

use std::sync::Arc;

use kimberlite_engine::{EngineOptions, Storage};
use kimberlite_log::FaultyDisk;
use kimberlite_wire::*;

use crate::gated_disk::{GatedDisk, work_of};
use crate::sql_index::{Random, append, on, spoil_index};
use crate::support::*;

/// 2025-01-01T00:00:00Z
const START: i64 = 1_735_689_600;
const DAY: i64 = 86_400;
const SECOND_NS: i64 = 1_000_000_000;

/// `@` is the time and `#` its nanoseconds; `$a` and `$b` are seconds.
const CONDITIONS: [&str; 16] = [
    "@ >= $a AND @ < $b",
    "@ > $a",
    "$a >= @",
    "@ = $a",
    "@ IN ($a, $b)",
    "@ BETWEEN $a - 0.5 AND $b + 0.5 AND id > 20",
    "# BETWEEN $a000000000 AND $b000000000 AND type = 'odd'",
    "@ <= $b AND subject = 'p/1'",
    "@ BETWEEN $a AND $b OR @ BETWEEN -100 AND 100",
    "@ > NULL OR @ BETWEEN $b + 1 AND $a",
    "# > -1e30 AND @ < 9223372036854775807",
    "date(@) = date($a)",
    "date($a) < date(@, 'unixepoch')",
    "date(@) BETWEEN '1969-12-31' AND '2025-01-03'",
    "NOT date(@) < '2025-01-09'",
    "date(@) = '1677-09-21' OR date(@) = '2262-04-11'",
];

fn compare_with_scans(ours: &Client, random: &mut Random) {
    for condition in CONDITIONS {
        let a = START + 3_600 * random.below(400) as i64;
        let b = a + 3_600 * random.below(50) as i64;
        let condition = condition.replace("$a", &a.to_string()).replace("$b", &b.to_string());
        for statement in [
            "SELECT id FROM s0 WHERE $ ORDER BY id",
            "SELECT id FROM s1 WHERE $ ORDER BY id DESC",
            "SELECT stream, id FROM _events WHERE $ \
             ORDER BY position DESC, stream DESC, id DESC LIMIT 9",
        ] {
            let sql = statement.replace('$', &condition);
            let run =
                |time, nanos| ours.query(&sql.replace('@', time).replace('#', nanos)).expect(&sql);
            assert_eq!(run("time", "time_ns"), run("(time + 0)", "(time_ns + 0)"), "{sql}");
        }
    }
}

/// Late, missing and extreme times are found in the active segment and in intact and damaged runs.
#[test] // slow
fn searches_match_scans() {
    let (disk, random) = (FaultyDisk::new(1), &mut Random(1));
    let engine = open(on(&disk, 64 << 10));
    let ours = writer(&engine);
    // With this many streams, `_events` first asks which of them can match.
    let streams = Vec::from_iter((0..70).map(|n| ours.stream(&format!("s{n}"))));
    for hour in 0..400 {
        let event = NewEvent::new([b'x'; 3_000]).subject(format!("p/{}", hour % 3));
        let event = event.event_type(random.of(&["odd", "even"]));
        let event = match random.below(10) {
            0 => event,
            1 => event.time_ns([i64::MIN, -1, 0, i64::MAX][random.below(4)]),
            2 => event.time_ns((START + 3_600 * random.below(400) as i64) * SECOND_NS - 1),
            _ => event.time_ns((START + 3_600 * hour) * SECOND_NS),
        };
        append(&ours, streams[random.below(2)], &[event]);
    }
    compare_with_scans(&ours, random);
    engine.close();
    spoil_index(&disk, random);
    compare_with_scans(&writer(&open(on(&disk, 64 << 10))), random);
}

/// Appends a year of events, of which one in 200 is late, in batches to each stream in turn.
fn append_year(ours: &Client, streams: usize, per_day: i64, batch: usize) {
    let streams = Vec::from_iter((0..streams).map(|n| ours.stream(&format!("s{n}"))));
    let event = |n: i64| {
        let late = if n % 200 == 7 { 300 * DAY } else { 0 };
        NewEvent::new([b'x'; 200]).time_ns((START + n * DAY / per_day - late) * SECOND_NS)
    };
    let events = Vec::from_iter((0..365 * per_day).map(event));
    events.chunks(batch).zip(streams.iter().cycle()).for_each(|(batch, s)| append(ours, *s, batch));
}

/// One day reads at most 5 % of a year's bytes: in batches, single appends and many short streams.
#[test] // slow
fn a_day_reads_little_of_a_year() {
    for (streams, per_day, batch, segment_bytes) in
        [(1, 40, 100, 128 << 10), (1, 4, 1, 4 << 20), (200, 4, 2, 256 << 10)]
    {
        let disk = FaultyDisk::new(1);
        let engine = open(on(&disk, segment_bytes));
        append_year(&writer(&engine), streams, per_day, batch);
        engine.close();
        let disk = Arc::new(GatedDisk::over(disk));
        let storage = Storage::Disk(disk.clone());
        let ours = root(&open(EngineOptions { storage, segment_bytes, ..small() }));
        let bytes = |from: &str, count: i64| {
            let run = || assert_eq!(ours.count(&format!("SELECT count(data) FROM {from}")), count);
            // The first search lists the active segment.
            run();
            disk.take_query_bytes();
            work_of(run).read_bytes + disk.take_query_bytes()
        };
        for table in ["_events", "s0"].iter().take(if streams == 1 { 2 } else { 1 }) {
            let scan = bytes(&format!("{table} WHERE time > 0"), 365 * per_day);
            let view = format!("SELECT data, time AS at, time AS day FROM {table}");
            ours.set_view("v", &view, "at timestamp, day date").unwrap();
            for from in [
                "v WHERE at BETWEEN '2025-06-02' AND '2025-06-02 23:59'",
                "v WHERE day = '2025-06-02'",
                "$ WHERE time >= '2025-06-02' AND time < '2025-06-03'",
                "$ WHERE time > '2025-12-30 23:59:59'",
                "(SELECT data, time AS at FROM $) WHERE date(at) = '2025-06-02'",
                "(SELECT data, date(time) AS day FROM $) WHERE day = date('2025-06-01', '+1 day')",
            ] {
                let day = bytes(&from.replace('$', table), per_day);
                assert!(20 * day < scan, "{table}, {streams}, {batch}, {from}: {day} of {scan}");
            }
        }
    }
}
