//! A parameter with labels equals both its number and its names.

use kimberlite_wire::*;

use crate::audit_subjects::run;
use crate::support::*;

/// The values of `x`, by id.
const STORED: [&str; 8] = ["0", "\"open\"", "1", "\"paid\"", "\"0\"", "null", "\"OPEN\"", "\"00\""];

fn database() -> Client {
    let admin = root(&memory());
    let events = STORED.map(|value| {
        NewEvent::new(format!(r#"{{"x":{value}}}"#)).event_type(value.trim_matches('"'))
    });
    let batch = EventBatch::from_events(events).unwrap();
    admin.append_with(admin.stream("t"), ANY, &batch, NO_KEY).unwrap();
    let sql = "SELECT id, data ->> 'x' AS word, data ->> 'x' AS number FROM t";
    admin.set_view("v", sql, "word text, number integer or null").unwrap();
    admin
}

/// Runs a statement whose only parameter is `number`, with two labels.
fn ask(client: &Client, sql: &str, number: i64, name: &str) -> Result<String, Error> {
    let labels = [name.to_string(), number.to_string()].map(Value::String);
    let params = [Value::Int64(number)].into_iter().chain(labels).collect();
    let sql = format!("{sql}; -- param_labels: 1=2");
    let rows = client.ask(QueryRequest { sql, params, ..Default::default() })?.rows;
    let id = |row: &Vec<Value>| match row[0] {
        Value::Int64(id) => id.to_string(),
        ref other => panic!("{other:?} is no id"),
    };
    Ok(Vec::from_iter(rows.iter().map(id)).join(","))
}

#[test]
fn every_test_for_equality_matches_both_forms() {
    let admin = database();
    let (equal, different) = ("0,1,4", "2,3,6,7");
    for is_indexed in [false, true] {
        if is_indexed {
            admin.set_index("t", "x", false).unwrap();
            admin.wait_for_indexes();
        }
        for (test, expected) in [
            ("X = ?", equal),
            ("? = X", equal),
            ("X IS ?", equal),
            ("X <> ?", different),
            ("X IS NOT ?", "2,3,5,6,7"),
            ("X IN (?)", equal),
            ("X IN (?, 'paid')", "0,1,3,4"),
            ("X NOT IN (?, 'paid')", "2,6,7"),
            ("X COLLATE NOCASE = ?", "0,1,4,6"),
            ("CASE X WHEN ? THEN 1 END", equal),
            ("(X, 1) = (?, 1)", equal),
            ("nullif(X, ?) IS NULL", "0,1,4,5"),
            ("X = (SELECT ?) AND id < 7", equal),
            ("X = coalesce(?, X) AND id < 7", equal),
            ("X = CAST(? AS INTEGER) AND id < 7", equal),
            ("X = iif(id < 2, ?, X) AND id < 4", "0,1,2,3"),
            ("X IN (SELECT ?) AND id < 7", equal),
            ("? IN (X, 'other') AND id < 7", equal),
            ("? IN (SELECT X) AND id < 7", equal),
            ("(X, 1) IN ((?, 1)) AND id < 7", equal),
        ] {
            for (table, x) in [("t", "data ->> 'x'"), ("v", "word")] {
                let sql =
                    format!("SELECT id FROM {table} WHERE {} ORDER BY 1", test.replace('X', x));
                assert_eq!(ask(&admin, &sql, 0, "open").as_deref(), Ok(expected), "{sql}");
            }
        }
        for (from, expected) in [
            ("t WHERE type = ?", "2,3"),
            ("t WHERE data -> 'x' = ?", "2,3"),
            ("t WHERE json_extract(data, '$.x') = ?", "2,3"),
            ("t WHERE id = ?", "1"),
            ("v WHERE number = ?", "2"),
            ("t JOIN (SELECT ? AS wanted) ON data ->> 'x' = wanted", "2,3"),
            ("t JOIN (VALUES (?), (7)) ON data ->> 'x' = column1", "2,3"),
            ("(SELECT id, word FROM v) JOIN (SELECT ? AS word) USING (word)", "2,3"),
        ] {
            let sql = format!("SELECT id FROM {from} ORDER BY 1");
            assert_eq!(ask(&admin, &sql, 1, "paid").as_deref(), Ok(expected), "{sql}");
        }
    }
}

/// A cached plan takes the labels of each run.
#[test]
fn labels_are_not_part_of_the_plan() {
    let (admin, sql) = (database(), "SELECT id FROM t WHERE data ->> 'x' = ?");
    for (number, name, expected) in [(1, "paid", "2,3"), (2, "open", "1"), (3, "none", "")] {
        assert_eq!(ask(&admin, sql, number, name).as_deref(), Ok(expected));
    }
}

/// Only numbers have an order, so a name fails the query instead of sorting after them.
#[test]
fn other_uses_take_the_number() {
    let admin = database();
    assert_eq!(ask(&admin, "SELECT ? + 1", 4, "four").as_deref(), Ok("5"));
    for test in ["X >= ?", "X BETWEEN ? AND 9", "? <= X", "X & ?", "X >= coalesce(?, 0)"] {
        let sql = format!("SELECT id FROM t WHERE {}", test.replace('X', "data ->> 'x'"));
        let numbers = sql.replace("WHERE", "WHERE id IN (0, 2, 4, 5) AND");
        assert_eq!(ask(&admin, &numbers, 1, "paid").as_deref(), Ok("2"), "{test}");
        assert_eq!(code(ask(&admin, &sql, 1, "paid")), ErrorCode::QueryExecution, "{test}");
    }
}

/// A lookup by a labeled subject is audited as an access to that subject alone.
#[test]
fn a_labeled_subject_is_audited_exactly() {
    let engine = memory();
    let reader = writer(&engine);
    let visits = reader.create_stream("visits", DataClass::Phi).unwrap().stream_id;
    let events = ["p-7", "p-8"].map(|subject| NewEvent::new("{}").subject(subject));
    reader.append_with(visits, ANY, &EventBatch::from_events(events).unwrap(), NO_KEY).unwrap();
    assert_eq!(ask(&reader, "SELECT id FROM visits WHERE subject = ?", 7, "p-7").unwrap(), "0");
    let auditor = client(&engine, "eve", 1, Role::Auditor);
    let accesses = |subject| run(&auditor, "SELECT 1 FROM _access WHERE subject = ?", &[subject]);
    assert_eq!((accesses("p-7").len(), accesses("p-8").len()), (1, 0));
}

#[test]
fn an_invalid_comment_is_rejected() {
    let admin = database();
    for list in ["1", "0=1", "1=0", "1=-1", "1=1 1=1", "2=1 1=1", "1=40000", "1=65535"] {
        let sql = format!("SELECT ?, ?; -- param_labels: {list}");
        assert_eq!(code(admin.query(&sql)), ErrorCode::QuerySyntax, "{list}");
    }
    for sql in ["SELECT 1", "SELECT ?, ?"] {
        assert_eq!(code(ask(&admin, sql, 1, "paid")), ErrorCode::InvalidArgument, "{sql}");
    }
}
