//! Parameters that are passed by name.

use std::collections::BTreeMap;

use kimberlite::{DataClass, Error, ErrorCode, NamedParams, NewEvent, testing};

/// The client numbers placeholders as the database does, for every pair of these expressions:
/// repeated names, all prefixes, and text that only looks like a placeholder.
#[test]
fn values_reach_their_placeholders() -> Result<(), Error> {
    let client = testing::database()?;
    let values = BTreeMap::from([("a", 1), ("A", 2), ("größe", 3), ("a$b", 4), ("select", 5)]);
    let expressions = [
        (":a", 1),
        ("@a", 1),
        ("$a", 1),
        (":A", 2),
        (":größe", 3),
        ("$a$b", 4),
        ("(SELECT:select-@A)", 3),
        ("length('it''s :x ?')", 9),
        ("length('\\') + :A", 3),
        ("6 AS \"a\"\":x\"", 6),
        ("6 AS `@x'`", 6),
        ("6 AS [$x\"]", 6),
        ("6 AS é$x", 6),
        ("/*/ :x ' */ :A", 2),
        ("-- :x ? '\n:A", 2),
    ];
    for (first, first_value) in expressions {
        for (second, second_value) in expressions {
            let sql = format!("SELECT {first}, {second}, :select || :a$b || :größe || :A || :a");
            let rows: Vec<(i64, i64, String)> =
                client.query_as(&sql, NamedParams::from_iter(&values))?;
            assert_eq!(rows, [(first_value, second_value, "54321".to_string())], "{sql}");
        }
    }
    Ok(())
}

/// Named parameters follow the comparison rules for times, attributes and JSON.
#[test]
fn named_values_compare_like_positional_ones() -> Result<(), Error> {
    let client = testing::database()?;
    let stream = client.create_stream("s", DataClass::NonPhi)?;
    let event = |n: u32| NewEvent::new(format!(r#"{{"n":{n}}}"#)).subject(format!("p/{n}"));
    client.append(stream, [event(1), event(2), event(2), event(2)])?;
    let sql = "SELECT id FROM s WHERE timestamp > :since AND subject = @who AND data ->> 'n' = $n \
               ORDER BY id LIMIT :skip, $n";
    let params = NamedParams::new().with("skip", 1).with("n", 2).with("@who", "p/2");
    let ids: Vec<(u64,)> = client.query_as(sql, params.clone().with("since", "2001-01-01"))?;
    assert_eq!(ids, [(2,), (3,)]);
    assert!(client.query_cursor(sql, params.with("since", "2201-01-01"))?.next_batch()?.is_none());
    let sql = "SELECT count(*) FROM s WHERE id >= :low AND id < :high";
    let counts: Vec<(u64,)> =
        client.query_as(sql, NamedParams::from_iter([("high", 3), ("low", 1)]))?;
    assert_eq!(counts, [(2,)]);
    Ok(())
}

/// Each mistake is an error that names the parameter but not its value.
#[test]
fn mistakes_are_rejected() -> Result<(), Error> {
    let client = testing::database()?;
    let named = |sql, names: &[&str]| {
        client.query(sql, names.iter().map(|name| (name, "secret")).collect::<NamedParams>())
    };
    for (result, message) in [
        (named("SELECT :a, @b", &["a"]), "\"@b\" has no value"),
        (named("SELECT :a", &["A"]), "\":a\" has no value"),
        (named("SELECT :a::int", &["a"]), "CAST"),
        (named("SELECT :a", &[]), "takes 1"),
        (named("SELECT :a, ':b'", &["a", "b"]), "no parameter named \"b\""),
        (named("SELECT :a", &["a", ""]), "no parameter named \"\""),
        (named("SELECT :a", &["a", ":a"]), "\":a\" is given twice"),
        (named("SELECT :a, ?1", &["a"]), "positional parameter"),
        (client.query("SELECT ?, :a", ("secret", 2)), "named parameter \":a\""),
        (client.query("SELECT $2, $1", ("secret", 2)), "named parameter \"$2\""),
    ] {
        let error = result.expect_err(message);
        assert_eq!(error.code, ErrorCode::InvalidArgument, "{error}");
        assert!(error.detail.contains(message) && !error.detail.contains("secret"), "{error}");
    }
    let cast = client.query("SELECT ?::int", (1,)).expect_err("not SQLite's syntax");
    assert_eq!(cast.code, ErrorCode::QuerySyntax);
    Ok(())
}
