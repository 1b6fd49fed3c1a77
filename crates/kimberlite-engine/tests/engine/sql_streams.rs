//! `_streams` and `_events` with more streams than a scan lists at once.

use std::sync::Arc;

use kimberlite_engine::Grants;
use kimberlite_wire::*;

use crate::audit_subjects::run;
use crate::conditional::Write;
use crate::removal::site::{Site, at_offsets, event, expiring};
use crate::sql_index::Random;
use crate::support::*;

const STREAMS: usize = 200;

/// Names whose order differs from that of the ids, and some that are equal as numbers.
fn name_of(number: usize) -> String {
    match number % 10 {
        0 => format!("Ward/{}", 999 - number),
        1 => number.to_string(),
        2 => format!("0{}", number - 1),
        _ => format!("order-{}", number * 37 % STREAMS),
    }
}

/// Creates streams while it appends to new and old ones, so that some stay empty and some are
/// written throughout. It then removes some. Returns the positions of the writes.
fn write(site: &Site) -> Vec<u64> {
    let mut random = Random(5);
    let mut ids = vec![site.stream("brief")];
    let mut positions = Vec::new();
    site.policy(expiring("brief", 1));
    site.policy(expiring("order-1", 3));
    site.visit(ids[0], "p/1");
    for number in 0..STREAMS {
        ids.push(site.stream(&name_of(number)));
        let mut targets = vec![ids.len() - 1, 1 + random.below(ids.len() - 1)];
        targets.dedup();
        let mut write = Write::default();
        for target in targets.into_iter().skip(usize::from(number % 7 == 6)) {
            let subject = format!("p/{}", random.below(9));
            write = write.to(ids[target], &vec![event(&subject, "{}"); 1 + random.below(2)]);
        }
        if !write.events.is_empty() {
            positions.push(write.run(site).unwrap().position);
        }
        if number % 30 == 29 {
            site.pass_hours(1);
        }
    }
    site.erase(at_offsets(ids[4], &[0])).unwrap();
    site.expire().unwrap();
    assert!(site.delete_stream(ids[0]).unwrap());
    positions
}

fn granted(site: &Site, grants: &[&str]) -> Client {
    let caller = site.engine.caller("ann", 1, Role::Writer, false);
    let caller = Arc::new(caller.restricted_to(Some(Grants::parse(grants).unwrap())));
    Client { engine: site.engine.clone(), caller, may_block: false }
}

/// Compares a statement with the same one in which the table sees no condition and no order.
fn check(client: &Client, position: u64, select: &str, condition: &str, order: &str) {
    let ask = |condition: String, order: String| {
        let sql = format!("{select} WHERE {condition} ORDER BY {order}");
        let result = client.query_at(&sql, AtKind::Position, position);
        result.unwrap_or_else(|error| panic!("{sql}: {error}")).rows
    };
    let plain = ask(format!("CASE WHEN {condition} THEN 1 END"), format!("+{order}"));
    let narrowed = ask(condition.to_string(), order.to_string());
    assert!(narrowed == plain, "{select} WHERE {condition} ORDER BY {order}, at {position}");
}

/// Conditions and orders do not change the rows of `_events`: now and in the past, with grants, and
/// after removals.
#[test] // slow
fn listing_in_steps_finds_all_events() {
    let site = Site::new(1);
    let positions = write(&site);
    let low = positions[60];
    let high = positions[150];
    let time = site.count(&format!("SELECT min(timestamp) FROM _events WHERE +position = {high}"));
    let retained = site.count("SELECT sum(next_offset - expired_events) FROM _streams");
    assert_eq!(site.count("SELECT count(*) FROM _events"), retained);
    let conditions = [
        "id >= 0".to_string(),
        format!("position > {high}"),
        format!("position BETWEEN {low} AND {high}"),
        format!("position < {high} AND stream LIKE 'ORDER-%'"),
        "stream LIKE 'ward/%'".to_string(),
        format!("timestamp >= {time}"),
        format!("timestamp < {time} AND stream > 'W'"),
    ];
    let orders = [
        "position, stream, id",
        "position, stream, id LIMIT 90",
        "position DESC, stream DESC, id DESC LIMIT 999",
        "timestamp DESC, position DESC, stream DESC, id DESC LIMIT 20",
    ];
    let ann = granted(&site, &["read:order-*", "read:ward/9*", "append:*"]);
    let select = "SELECT position, stream, id, timestamp, subject FROM _events";
    let now = site.engine.position();
    for (client, position) in [(&site.officer, now), (&site.officer, positions[170]), (&ann, now)] {
        for condition in &conditions {
            for order in orders {
                check(client, position, select, condition, order);
            }
            check(client, position, "SELECT position FROM _events", condition, "position DESC");
        }
    }
    let newest = site.count("SELECT max(+position) FROM _events");
    assert_eq!(site.count("SELECT max(position) FROM _events"), newest);
    let by_subject =
        |id: &str| format!("SELECT subject, max(position) FROM _events WHERE {id} >= 0 GROUP BY 1");
    assert_eq!(site.query(&by_subject("id")).unwrap(), site.query(&by_subject("+id")).unwrap());
}

/// Conditions and orders do not change the rows of `_streams`, and each caller finds exactly the
/// streams of its grants.
#[test] // slow
fn listing_in_steps_finds_all_streams() {
    let site = Site::new(1);
    let past = write(&site)[120];
    assert_eq!(site.count("SELECT count(*) FROM _streams"), STREAMS as i64);
    let ann = granted(&site, &["read:WARD/9*", "read:order-111", "append:1*", "read@PHI:order-2*"]);
    let readable = "(name || '' LIKE 'ward/9%' OR name || '' = 'order-111')";
    let visible = format!("{readable} OR name || '' LIKE '1%'");
    let names = |client: &Client, sql: &str| client.query(sql).unwrap();
    assert_eq!(
        names(&ann, "SELECT name FROM _streams"),
        names(&site.officer, &format!("SELECT name FROM _streams WHERE {visible}"))
    );
    let of_events = readable.replace("name", "stream");
    assert_eq!(
        names(&ann, "SELECT stream, id FROM _events"),
        names(&site.officer, &format!("SELECT stream, id FROM _events WHERE {of_events}"))
    );
    let now = site.engine.position();
    for condition in [
        "id > 0",
        "id = 50",
        "id IN (3, 4, 190, 9999)",
        "id > 20.5 AND id <= 170 AND id < 160",
        "rowid = NULL",
        "name = 'order-111'",
        "name = 'ORDER-111'",
        "name = 'ORDER-111' COLLATE NOCASE",
        "name = 'brief'",
        "name = '11'",
        "name IN ('011', 'Ward/989', 'none') AND id > 14",
        "name IN (SELECT id FROM _streams)",
        "name LIKE 'order-%' AND id < 150",
        "name GLOB 'Ward/9?9'",
        "(id, name) IN (SELECT id, name FROM _streams WHERE id < 9)",
    ] {
        for (client, position) in [(&site.officer, now), (&site.officer, past), (&ann, now)] {
            for order in ["id", "id DESC LIMIT 70"] {
                check(client, position, "SELECT * FROM _streams", condition, order);
            }
        }
    }
}

/// The audit has the streams that a scan has reached, in whichever step they were listed.
#[test] // slow
fn listed_streams_are_audited() {
    let engine = memory();
    let ours = writer(&engine);
    let mut positions = Vec::new();
    for number in 0..150 {
        let stream = ours.create_stream(&format!("s{number}"), DataClass::Phi).unwrap().stream_id;
        let write = Write::default().to(stream, &[event(&format!("p/{number}"), "{}")]);
        positions.push(write.run(&ours).unwrap().position);
    }
    let query = |name: &str, sql: &str| client(&engine, name, 1, Role::Reader).query(sql).unwrap();
    query("ann", "SELECT data FROM _events ORDER BY timestamp DESC LIMIT 80");
    let range = format!("position BETWEEN {} AND {}", positions[20], positions[100]);
    query("bob", &format!("SELECT subject, max(data) FROM _events WHERE {range} GROUP BY 1"));
    let readers = |number: usize| {
        let sql = format!(
            "SELECT DISTINCT principal FROM _access WHERE subject = 'p/{number}' ORDER BY 1"
        );
        run(&root(&engine), &sql, &[]).join(" ")
    };
    let found = [19, 20, 69, 70, 100, 101, 149].map(readers);
    assert_eq!(found, ["", "bob", "bob", "ann bob", "ann bob", "ann", "ann"]);
}
