//! `_events` in the order of positions, with a LIMIT.

use kimberlite_wire::*;

use crate::conditional::Write;
use crate::damage::flip;
use crate::removal::site::{Site, at_offsets, expiring};
use crate::sql_index::Random;

/// Transactions on random streams, whose names and ids are in different orders. Returns their
/// positions.
fn write(site: &Site) -> Vec<u64> {
    let streams = ["m", "Z", "a", "k", "b", "empty"].map(|name| site.stream(name));
    let mut random = Random(3);
    let transact = |round| {
        let (mut write, first) = (Write::default(), random.below(5));
        for number in 0..=random.below(3) {
            let event = NewEvent::new(format!("<{round}/{number}>{:200}", ""));
            let event = event.event_type(random.of(&["x", "x", "y"]));
            write = write.to(streams[(first + number) % 5], &vec![event; 1 + random.below(3)]);
        }
        write.run(site).unwrap().position
    };
    (0..120).map(transact).collect()
}

/// The merge returns the same rows as a sort, also after removals.
#[test] // slow
fn a_merge_equals_a_sort() {
    let site = Site::new(1);
    let positions = write(&site);
    let (low, high) = (positions[30], positions[70]);
    let conditions = [
        "id >= 0".to_string(),
        format!("position > {low}"),
        format!("position BETWEEN {low} AND {high} AND type = 'y'"),
        format!("position IN ({high}, {low}) AND stream IN ('Z', 'a', 'm', 'k')"),
        format!("position < {low} OR position > {high}"),
        "stream = 'a' AND id IN (9, 2, 40)".to_string(),
        "stream > 'a' AND id < 9".to_string(),
        "type = 'none'".to_string(),
    ];
    let orders = [
        ("position", ""),
        ("position", "DESC"),
        ("*", ", stream, id"),
        ("*", "DESC, stream DESC, id DESC"),
        ("*", "DESC, stream, id"),
        ("*", ", stream COLLATE NOCASE, id"),
    ];
    for limit in ["7 OFFSET 2", "1000"] {
        for (condition, (columns, order)) in conditions.iter().flat_map(|c| orders.map(|o| (c, o)))
        {
            let [merged, sorted] = ["position", "position + 0"].map(|key| {
                format!("SELECT {columns} FROM _events WHERE {condition} ORDER BY {key} {order} LIMIT {limit}")
            });
            assert!(site.query(&merged).unwrap() == site.query(&sorted).unwrap(), "{merged}");
        }
        site.erase(at_offsets(site.stream("a"), &[1, 9])).unwrap();
        site.policy(expiring("k", 1));
        site.pass_hours(1);
        site.expire().unwrap();
    }
}

/// Damage shows which blocks a statement reads: none beyond those near its rows.
#[test] // slow
fn a_limit_reads_only_its_blocks() {
    let site = Site::new(1);
    let middle = Value::Int64(write(&site)[60] as i64);
    for round in [15, 45, 75, 105] {
        flip(&site.disk, format!("<{round}/0>").as_bytes());
    }
    let count = |rest: &str| {
        let sql = format!("SELECT * FROM _events {rest}");
        let params = vec![middle.clone(); sql.matches('?').count()];
        site.ask(QueryRequest { sql, params, ..Default::default() }).map(|found| found.rows.len())
    };
    for rest in [
        "ORDER BY position",
        "ORDER BY position DESC",
        "WHERE position > ? ORDER BY position",
        "WHERE position > ? AND stream LIKE '%' ORDER BY position, stream, id",
        "WHERE position < ? AND type IN ('x', 'y') ORDER BY position DESC",
    ] {
        assert_eq!(count(&format!("{rest} LIMIT 10")), Ok(10), "{rest}");
        assert_eq!(count(&format!("{rest} LIMIT 999")).unwrap_err().code, ErrorCode::Corruption);
    }
}
