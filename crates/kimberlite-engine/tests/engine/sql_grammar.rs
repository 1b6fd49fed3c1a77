//! The front end accepts what the bundled SQLite accepts, with the same rows and column names.

use std::sync::Arc;

use kimberlite_engine::sql::prepare;
use kimberlite_wire::{DataClass, ErrorCode, Value};
use rusqlite::Connection;

use crate::sql_generated::oracle_rows;
use crate::sql_support::{FakeSnapshot, FakeTable, query, value, without_timeout};

/// One statement per line. Some are invalid.
const STATEMENTS: &str = r#"
;SELECT 1_000, 0x1F, .5, 1e2, x'6162', 'it''s', -9223372036854775808, TRUE, null /* open
SELECT 1 /* kept */ , - - 1, ~1, NOT 0 = 1, 1 + 2 * 3 << 1 & 7 | 8, 1 || 2, 7 % 4, 1 - -1
SELECT 2 IS TRUE, 2 IS NOT FALSE, 2 = TRUE, NULL ISNULL, 1 NOT NULL, 1 IS NOT DISTINCT FROM 1 FROM a
SELECT 'a%' LIKE 'a!%' ESCAPE '!', 'a' NOT GLOB 'b', like('a', 'A'), replace('a', 'a', 'b')
SELECT CAST('1.5' AS DECIMAL(4, 2)), CAST(1 AS DOUBLE PRECISION), CAST(1 AS VARCHAR(9))
SELECT ALL ID, (id), +id, a.id, main.a.id, "id", [id], `id`, 'a'.id, id COLLATE NOCASE, oid FROM a
SELECT id key, id "x""y", id AS 'z', id AS end, id filter, id window FROM a WHERE key + end > 1
SELECT * FROM (SELECT ID, id, a.id, id + 1, timestamp COLLATE NOCASE FROM a)
SELECT "id:1", "id + 1" FROM (SELECT id, -id AS id, id + 1 FROM a)
SELECT id FROM a NOT INDEXED LIMIT 1, 2
SELECT id FROM a LIMIT 1 OFFSET 2
SELECT id FROM a LIMIT (SELECT min(1, 2)), max(1, 2)
SELECT -id AS id FROM a WHERE id > 0 ORDER BY id
SELECT -id AS id FROM a ORDER BY +id
SELECT nullif(id, 1) FROM a ORDER BY (1) DESC NULLS FIRST
SELECT id % 2 AS odd, count(*) AS n FROM a GROUP BY odd HAVING (SELECT n) > 1 ORDER BY -n
SELECT DISTINCT id / 2 FROM a
SELECT count(DISTINCT id / 2), count(), group_concat(id, '' ORDER BY id DESC) FROM a HAVING 1
SELECT sum(id) FILTER (WHERE id > 1) OVER w, rank() OVER (w) FROM a WINDOW w AS (ORDER BY id DESC)
SELECT sum(id) OVER (ORDER BY id GROUPS BETWEEN 1 PRECEDING AND 1 FOLLOWING EXCLUDE TIES) FROM a
SELECT sum(id) OVER (ORDER BY id RANGE UNBOUNDED PRECEDING EXCLUDE CURRENT ROW) FROM a
SELECT sum(id) OVER (ROWS BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING EXCLUDE NO OTHERS) FROM a
SELECT id FROM a EXCEPT SELECT id AS n FROM b UNION VALUES (9), (8) INTERSECT SELECT 9 ORDER BY n
SELECT abs(id - 2) FROM a UNION ALL SELECT b.id FROM b ORDER BY ABS(id-2) DESC, b.id
SELECT 'b' AS x UNION SELECT 'C' ORDER BY x COLLATE NOCASE
VALUES (1, 'a'), (2, NULL)
SELECT (SELECT sum(column1) FROM (VALUES (id), (2))) FROM a
SELECT * FROM a JOIN b USING (id)
SELECT b.*, a.* FROM a NATURAL LEFT OUTER JOIN b
SELECT *, id, b.id FROM b RIGHT JOIN a USING (id) ORDER BY id
SELECT * FROM b FULL JOIN (SELECT 7 AS id) USING (id) FULL JOIN a USING (id) ORDER BY 1
SELECT a.id, b.id, c.id FROM a LEFT JOIN (b JOIN a c ON c.id = b.id + 1) ON a.id = b.id
SELECT id, c.id FROM a LEFT JOIN (b JOIN a c USING (id)) USING (id)
SELECT * FROM a LEFT JOIN (b JOIN a c ON c.id = b.id + 1) ON a.id = b.id
SELECT x.id, b.id FROM (a) x CROSS JOIN (b) WHERE x.id = 1
SELECT a.id + 1 AS next FROM a, b ON b.id = next
SELECT (SELECT max(a.id) FROM a WHERE a.id < b.id), (SELECT count(*) FROM b a WHERE a.id) FROM b, a
WITH x AS (SELECT * FROM y), y(n) AS NOT MATERIALIZED (SELECT 1), z AS (SELECT no) SELECT * FROM x
WITH a AS (SELECT id + 1 AS id FROM main.a) SELECT (WITH a AS (SELECT 9) SELECT * FROM a), * FROM a
WITH n(i) AS (VALUES (1) UNION SELECT i + 1 FROM n ORDER BY 1 LIMIT 4) SELECT * FROM n, n m LIMIT 5
WITH n AS (SELECT * FROM b UNION SELECT a.* FROM n JOIN a ON a.id = n.id + 1) SELECT * FROM n
WITH x AS (SELECT 1) SELECT id IN x, id NOT IN (), id IN ((SELECT id FROM b)) FROM a
SELECT (id, 1) = (SELECT 2, 1), (id, 1) IN ((1, 1), (2, 2)), (id, 1) BETWEEN (1, 2) AND (3, 0) FROM a
SELECT * FROM json_tree('{"a":[1]}') WHERE type <> 'object'
SELECT x = 'A', 'A' = x, x IN ('A', 'b'), x = lower('A') FROM (SELECT 'a' COLLATE NOCASE AS x)
SELECT lower('A') IN (SELECT 'A' COLLATE NOCASE), lower('a ') COLLATE RTRIM = lower('a')
SELECT count(*) FROM a x, a y, a z WHERE CASE abs(random() % 2) WHEN 0 THEN 1 WHEN 1 THEN 1 END
SELECT id FROM a, b
SELECT a.id FROM a x
SELECT c.* FROM a
SELECT *
SELECT FROM a
SELECT 1,
SELECT id AS n, n FROM a
SELECT id FROM a ORDER BY 2
SELECT id FROM a WHERE count(*) > 1
SELECT id FROM a UNION SELECT 1, 2
SELECT id FROM a UNION SELECT 1 ORDER BY timestamp
SELECT id FROM a JOIN b USING (missing)
SELECT 1 FROM a LEFT INNER JOIN b
SELECT 1 FROM a, (SELECT a.id)
SELECT 1 IN (SELECT 1, 2)
SELECT (1, 2) = 1
SELECT (SELECT 1, 2)
SELECT kimberlite_in()
SELECT kimberlite_0 FROM a
SELECT 1 LIMIT count(*)
VALUES (1), (1, 2)
WITH x AS (SELECT * FROM x) SELECT * FROM x
WITH x(a, b) AS (SELECT 1) SELECT * FROM x
WITH x AS (SELECT 1), x AS (SELECT 2) SELECT * FROM x
"#;

fn databases() -> (Arc<FakeSnapshot>, Connection) {
    let (oracle, sizes) = (Connection::open_in_memory().unwrap(), [("a", 5), ("b", 2)]);
    let tables = sizes.map(|(name, count)| {
        oracle.execute_batch(&format!("CREATE TABLE {name}(id, timestamp, data)")).unwrap();
        let insert =
            format!("INSERT INTO {name}(rowid, id, timestamp, data) VALUES (?1, ?1, 0, x'')");
        (0..count).for_each(|id| assert_eq!(oracle.execute(&insert, [id as i64]), Ok(1)));
        FakeTable::new(name, DataClass::NonPhi, &[(1, vec![Vec::new(); count])])
    });
    (FakeSnapshot::of(tables.into()), oracle)
}

fn assert_same<'a>(statements: impl Iterator<Item = &'a str>) {
    let (snapshot, oracle) = databases();
    let difference = |sql: &str| {
        let expected = oracle_rows(&oracle, sql).map(|rows| {
            (oracle.prepare(sql).unwrap().column_names().collect::<Vec<_>>().join("|"), rows)
        });
        let found = query(&snapshot, sql, &[]).map(|rows| {
            let prepared = prepare(snapshot.clone(), sql, &[], &without_timeout()).unwrap();
            (prepared.columns().iter().map(|c| &*c.name).collect::<Vec<_>>().join("|"), rows)
        });
        (found.as_ref().ok() != expected.as_ref().ok())
            .then(|| format!("{sql}\n{found:?}\n{expected:?}"))
    };
    let differences: Vec<String> = statements.filter_map(difference).collect();
    assert!(differences.is_empty(), "{}", differences.join("\n\n"));
}

#[test]
fn statements_mean_what_they_mean_to_sqlite() {
    assert_same(STATEMENTS.trim().lines());
}

/// Each of SQLite's keywords is usable as a name exactly where SQLite allows it.
#[test]
fn keywords_match() {
    let mut statements = Vec::new();
    let (mut start, mut length) = (std::ptr::null(), 0);
    for index in 0.. {
        // SAFETY: both pointers may be written, and SQLite returns static text of that length.
        let word = unsafe {
            if rusqlite::ffi::sqlite3_keyword_name(index, &mut start, &mut length) != 0 {
                break;
            }
            String::from_utf8_lossy(std::slice::from_raw_parts(start.cast(), length as usize))
        };
        statements.push(format!("SELECT typeof({word}) FROM (SELECT 1 AS {word})"));
        statements.push(format!("SELECT 1 {word}"));
    }
    assert!(statements.len() > 280);
    assert_same(statements.iter().map(String::as_str));
}

/// A date modifier is rejected exactly if SQLite would return NULL for it.
#[test]
fn date_modifiers_match() {
    let (snapshot, oracle) = databases();
    let modifiers = "-7 days,+1 day,1 hour,-1.5 months,+01:30,+01:30:15.5,-0001-01-01,\
        +0001-01-01 12:30,start of month,START OF YEAR,end of month,weekday 1,weekday -1,localtime,\
        utc,subsec,floor,ceiling,10 seconds,-7 days ago,-1 dya,CET,Europe/Nowhere,weekday 8,weekday,\
        days,,7,+1 week,start of week,now,1 day 2 hours,-7days,1 day ";
    for modifier in modifiers.split(',') {
        let sql = format!("SELECT datetime('2026-01-05 10:00', '{modifier}')");
        let expected = oracle_rows(&oracle, &sql).ok().filter(|rows| rows[0][0] != Value::Null);
        assert_eq!(query(&snapshot, &sql, &[]).ok(), expected, "{modifier}");
    }
}

/// Habits from other dialects are rejected with the form that works.
#[test]
fn other_dialects_get_advice() {
    for (results, advice) in [
        ("CAST(timestamp AS DATE)", "date(x)"),
        ("CAST('2026-01-31' AS timestamp)", "datetime(x)"),
        ("CAST(data AS STRING)", "AS TEXT"),
        ("timestamp::date", "CAST("),
        ("date(timestamp) + 7", "'-7 days'"),
        ("CURRENT_DATE - date(timestamp)", "julianday"),
        ("(timestamp - INTERVAL '7 days')", "'-7 days'"),
        ("(timestamp > DATE '2026-01-31')", "plain string"),
        ("EXTRACT(YEAR FROM timestamp)", "strftime"),
        ("now()", "datetime('now')"),
        ("(text ILIKE 'a')", "write LIKE"),
        ("TIMESTAMP '2026-01-31'", "plain string"),
        ("(SELECT 1 FROM a ANTI JOIN b USING (id))", "NOT EXISTS"),
        ("strftime(timestamp, '%Y')", "first argument"),
        ("timestamp - '2026-01-31'", "julianday"),
        ("timestamp > 2026-01-31", "'2026-01-01'"),
        ("TOP 5 id", "LIMIT"),
    ] {
        let error = query(&databases().0, &format!("SELECT {results} FROM a"), &[]).unwrap_err();
        assert_eq!(error.code, ErrorCode::QuerySyntax, "{error}");
        assert!(error.detail.contains(advice), "{results}: {error}");
    }
}

/// A date string in an event does not count as its year.
#[test]
fn event_values_are_not_misread_as_numbers() {
    let run = |result: &str| {
        let sql = format!("SELECT {result} FROM (SELECT '[\"1990-05-01\"]' ->> 0 AS born)");
        query(&databases().0, &sql, &[]).map(|rows| rows[0][0].clone())
    };
    for result in
        ["CURRENT_DATE - born", "max(born) - min(born)", "born + 0", "2026 - born", "born < 1995"]
    {
        assert!(run(result).unwrap_err().detail.contains("used as a number"), "{result}");
    }
    for (result, expected) in [
        ("2026 - date(born)", 36),
        ("strftime('%Y', '2026-01-01') - strftime('%Y', born)", 36),
        ("unixepoch(1769853600999)", 1_769_853_600),
        ("unixepoch(1769853600999999, '+1 second')", 1_769_853_601),
        ("CAST('true' AS BOOLEAN) + CAST('false' AS BOOLEAN)", 1),
        ("('[null]' -> 0 > 5) IS NULL", 1),
    ] {
        assert_eq!(run(result), Ok(Value::Int64(expected)), "{result}");
    }
}

/// Deep statements work, and those that multiply when expanded fail instead of exhausting memory.
#[test] // slow
fn nesting_and_expansion_are_bounded() {
    let snapshot = databases().0;
    let nested = |before: &str, after: &str, depth| {
        format!("SELECT {}1{}", before.repeat(depth), after.repeat(depth))
    };
    for (before, after, depth) in
        [("~", "", 124), ("(", ")", 900), ("(SELECT ", ")", 20), ("", " OR 0", 398)]
    {
        assert_eq!(value(&snapshot, &nested(before, after, depth)), Value::Int64(1));
    }
    for sql in [nested("(", " BETWEEN 0 AND 2)", 60), nested("*, *, * FROM (SELECT ", ")", 60)] {
        assert_eq!(query(&snapshot, &sql, &[]).unwrap_err().code, ErrorCode::LimitExceeded);
    }
    let chain: String =
        (0..3_000).map(|n| format!("c{n} AS (SELECT * FROM c{}),", n + 1)).collect();
    let sql = format!("WITH {chain} c3000 AS (SELECT 1) SELECT * FROM c0");
    assert!(query(&snapshot, &sql, &[]).unwrap_err().detail.contains("nested"));
}
