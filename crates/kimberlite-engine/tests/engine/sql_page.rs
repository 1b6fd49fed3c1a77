//! Every statement in the tables of the SQL page returns the result shown beside it.

use std::sync::Arc;

use kimberlite_wire::{DataClass, Value};

use crate::sql_support::{FakeSnapshot, FakeTable, query, value};

const PAGE: &str = include_str!("../../../../docs/reference/sql.md");

/// The cells of a table row, without the code quotes.
fn cells(line: &str) -> Vec<String> {
    let inner = line.trim().trim_start_matches('|').trim_end_matches('|');
    inner.split(" | ").map(|cell| cell.trim().trim_matches('`').to_string()).collect()
}

/// The page's example stream.
fn visits() -> Arc<FakeSnapshot> {
    let plain = FakeSnapshot::of(Vec::new());
    let mut blocks = Vec::new();
    for line in PAGE.lines().filter(|line| line.starts_with("| ") && line.contains(":00:00 | `")) {
        let row = cells(line);
        let Value::Int64(seconds) = value(&plain, &format!("SELECT unixepoch('{}')", row[1]))
        else {
            panic!("{line} has no time")
        };
        assert_eq!(row[0], blocks.len().to_string(), "{line}");
        blocks.push((seconds.cast_unsigned() * 1_000_000_000, vec![row[2].clone().into_bytes()]));
    }
    assert_eq!(blocks.len(), 5, "the page's example has five events");
    FakeSnapshot::of(vec![FakeTable::new("visits", DataClass::NonPhi, &blocks)])
}

fn shown(value: &Value) -> String {
    match value {
        Value::Null => "NULL".to_string(),
        Value::Int64(value) => value.to_string(),
        Value::Float64(value) => value.to_string(),
        Value::String(value) => value.clone(),
        other => panic!("{other:?} is not shown on the page"),
    }
}

#[test]
fn every_statement_has_its_answer() {
    let snapshot = visits();
    let mut statements = 0;
    let is_statement = |line: &&str| {
        line.starts_with('|') && (line.contains("`SELECT ") || line.contains("`WITH "))
    };
    for line in PAGE.lines().filter(is_statement) {
        let row = cells(line);
        let [.., sql, response] = &row[..] else { panic!("{line} has no response") };
        let rows = query(&snapshot, sql, &[]).unwrap_or_else(|error| panic!("{sql}: {error}"));
        let values: Vec<String> = rows.iter().flatten().map(shown).collect();
        assert_eq!(&values.join(", "), response, "{sql}");
        statements += 1;
    }
    assert!(statements >= 20, "{statements} statements were found");
}
