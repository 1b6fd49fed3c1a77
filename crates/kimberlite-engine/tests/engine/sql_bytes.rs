//! Bytes equal the Base64 string that a codec stores for them.

use kimberlite_wire::*;

use crate::support::*;

/// The first two values of `x` are these bytes, in the standard and in the URL-safe alphabet.
const BYTES: [u8; 4] = [0, 0xff, 0xfe, 0x80];
const STORED: [&str; 5] = [r#""AP\/+gA==""#, r#""AP_-gA==""#, r#""YWJj""#, r#""abc""#, "null"];

fn database() -> Client {
    let admin = root(&memory());
    let events = STORED.map(|value| NewEvent::new(format!(r#"{{"x":{value}}}"#)).subject("YWJj"));
    let batch = EventBatch::from_events(events).unwrap();
    admin.append_with(admin.stream("t"), ANY, &batch, NO_KEY).unwrap();
    let sql = "SELECT id, data ->> 'x' AS word, data ->> 'x' AS raw, subject AS who FROM t";
    admin.set_view("v", sql, "word text, raw blob, who text").unwrap();
    admin
}

fn rows(client: &Client, sql: &str, bytes: &[u8]) -> Result<Vec<Value>, Error> {
    let (sql, params) = (sql.to_string(), vec![Value::Bytes(bytes.into())]);
    Ok(client.ask(QueryRequest { sql, params, ..Default::default() })?.rows.concat())
}

fn check(client: &Client, from: &str, bytes: &[u8], expected: &[i64]) {
    let sql = format!("SELECT id FROM {from} ORDER BY 1");
    let expected = expected.iter().copied().map(Value::Int64).collect();
    assert_eq!(rows(client, &sql, bytes), Ok(expected), "{sql}");
}

#[test]
fn every_test_for_equality_matches_base64() {
    let admin = database();
    let equal = &[0, 1][..];
    for is_indexed in [false, true] {
        if is_indexed {
            admin.set_index("t", "x", false).unwrap();
            admin.wait_for_indexes();
        }
        for (test, expected) in [
            ("X = ?", equal),
            ("? IS X", equal),
            ("X <> ?", &[2, 3]),
            ("X IS NOT ?", &[2, 3, 4]),
            ("X IN (?, NULL)", equal),
            ("X NOT IN (?, 'other')", &[2, 3]),
            ("? IN (X, 'other')", equal),
            ("CASE X WHEN ? THEN 1 END", equal),
            ("(X, 1) = (?, 1)", equal),
            ("nullif(X, ?) IS NULL", &[0, 1, 4]),
            ("X = (SELECT ?)", equal),
            ("X = coalesce(?, X)", equal),
            ("X = CAST(? AS BLOB)", equal),
            ("X IN (SELECT ?)", equal),
            ("X NOT IN (SELECT ?)", &[2, 3]),
            ("? IN (SELECT X)", equal),
            ("(X, 1) IN ((?, 1))", equal),
        ] {
            for (table, x) in [
                ("t", "data ->> 'x'"),
                ("t", "json_extract(data, '$.x')"),
                ("(SELECT id, data ->> 'x' AS y FROM t LIMIT 9)", "y"),
                ("v", "word"),
                ("v", "raw"),
            ] {
                check(&admin, &format!("{table} WHERE {}", test.replace('X', x)), &BYTES, expected);
            }
        }
        for from in [
            "t WHERE data -> 'x' = ?",
            "t WHERE data -> 'x' IN (?, NULL)",
            "t WHERE EXISTS (SELECT 1 FROM json_each(data) WHERE value = ?)",
            "t JOIN (VALUES (?), (x'01')) ON data ->> 'x' = column1",
            "(SELECT id, word FROM v) JOIN (SELECT ? AS word) USING (word)",
        ] {
            check(&admin, from, &BYTES, equal);
        }
        // Their own text is the Base64 of other bytes.
        check(&admin, "t WHERE data ->> 'x' = ?", b"abc", &[2]);
        check(&admin, "t WHERE data ->> 'x' = ?", b"YWJj", &[]);
        check(&admin, "v WHERE raw = ?", b"YWJj", &[2]);
        check(&admin, "t WHERE id < 3 AND unbase64(data ->> 'x') = ?", b"abc", &[2]);
        check(&admin, "t WHERE CAST(data ->> 'x' AS BLOB) = ?", b"abc", &[3]);
        check(&admin, "t WHERE coalesce(data ->> 'x', ?1) = ?1", b"abc", &[2, 4]);
    }
}

#[test]
fn bytes_equal_the_array_that_serde_writes() {
    let sql = r#"SELECT '{"x": [0, 255, 254, 128]}' ->> 'x' = ?"#;
    assert_eq!(rows(&database(), sql, &BYTES), Ok(vec![Value::Int64(1)]));
}

#[test]
fn values_that_are_not_from_json_are_not_encoded() {
    let admin = database();
    for from in ["t WHERE subject = ?", "v WHERE who = ?", "t WHERE substr(data, 7, 4) = ?"] {
        check(&admin, from, b"abc", &[]);
    }
    check(&admin, "t WHERE data = ?", br#"{"x":"abc"}"#, &[3]);
    let random = "SELECT (SELECT data ->> 'x' FROM t WHERE random()) = ?";
    assert!(rows(&admin, random, &BYTES).unwrap_err().detail.contains("pass the Base64 string"));
}

#[test]
fn unbase64_returns_the_bytes() {
    let admin = database();
    let sql = "SELECT unbase64(data ->> 'x') FROM t WHERE data ->> 'x' = ? OR id = 4 ORDER BY id";
    let bytes = Value::Bytes(BYTES.into());
    assert_eq!(rows(&admin, sql, &BYTES), Ok(vec![bytes.clone(), bytes, Value::Null]));
    for argument in ["'a b'", "'A/_A'", "1234"] {
        let sql = format!("SELECT unbase64({argument})");
        assert_eq!(code(admin.query(&sql)), ErrorCode::QueryExecution, "{sql}");
    }
}
