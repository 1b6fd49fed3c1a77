//! Attributes and `text` columns stay text through expressions, so that `007` is never 7.

use kimberlite_wire::ErrorCode::QueryExecution;
use kimberlite_wire::NewEvent;

use crate::audit_subjects::run;
use crate::sql_index::append;
use crate::support::*;

const SUBJECTS: [&str; 8] = ["7", "007", "250.1", "250.10", "10", "1", "true", "North"];
/// The values of `x` in the stream `fields`, whose last offset is 7.
const FIELDS: [&str; 8] = ["7", "250.10", "true", "\"north\"", "9", "null", "null", "null"];

/// Creates the stream `codes`, and the view `v`, whose `text` column repeats the subjects.
fn database() -> Client {
    let admin = root(&memory());
    append(&admin, admin.stream("codes"), &SUBJECTS.map(|it| NewEvent::new("{}").subject(it)));
    let fields = FIELDS.map(|x| NewEvent::new(format!(r#"{{"x": {x}}}"#)));
    append(&admin, admin.stream("fields"), &fields);
    admin.set_view("v", "SELECT id, data, subject || '' AS code FROM codes", "code text").unwrap();
    admin
}

/// Statements with a condition on `x`, which is this expression of `@`: a subject, and a column.
fn statements(expression: &str, condition: &str) -> [String; 2] {
    [("codes", "subject"), ("v", "code")].map(|(table, column)| {
        let value = expression.replace('@', column);
        format!(
            "SELECT id FROM (SELECT id, {value} AS x FROM {table}) WHERE {condition} ORDER BY 1"
        )
    })
}

/// The JSON value at an offset of `fields`.
fn field(offset: u64) -> String {
    format!("(SELECT data ->> 'x' FROM fields WHERE id = {offset})")
}

#[track_caller]
fn finds(admin: &Client, sql: &str, ids: &str) {
    assert_eq!(run(admin, sql, &[]).join(","), ids, "{sql}");
}

#[track_caller]
fn fails(admin: &Client, sql: &str, remedy: &str) -> String {
    let error = admin.query(sql).expect_err(sql);
    assert!(error.code == QueryExecution && error.detail.contains(remedy), "{sql}: {error}");
    error.detail
}

/// Expressions that return `@` unchanged.
const CHOSEN: [&str; 7] = [
    "@",
    "coalesce(@, '')",
    "nullif(@, 'none')",
    "CASE WHEN id < 99 THEN @ ELSE 'late' END",
    "max(@, '')",
    "first_value(@) OVER (PARTITION BY id)",
    "(SELECT @ UNION ALL SELECT 'none' LIMIT 1)",
];

/// Expressions that compute a string from `@`, or mix it with other values.
const COMPUTED: [&str; 11] = [
    "lower(@)",
    "trim(@)",
    "substr('p/' || @, 3)",
    "'' || '' || @",
    "CAST(@ AS TEXT)",
    "concat(@, '')",
    "printf('%s', @)",
    "coalesce(@, 0)",
    "coalesce(@, data ->> 'code')",
    "lower(coalesce(@, 0))",
    "(SELECT @ UNION ALL SELECT 0 LIMIT 1)",
];

#[test]
fn unchanged_text_equals_only_the_digits_of_an_integer() {
    let admin = database();
    for (condition, ids) in [
        ("x = 7", "0"),
        ("x <> 7 AND id < 2", "1"),
        ("x IN (7, 10)", "0,4"),
        ("x = CAST('7' AS INTEGER)", "0"),
        ("x IN (SELECT id FROM fields)", "0,5"),
        ("nullif(x, 7) IS NULL", "0"),
    ] {
        for sql in CHOSEN.iter().flat_map(|it| statements(it, condition)) {
            finds(&admin, &sql, ids);
        }
    }
}

/// A result never depends on whether `007` is meant as 7.
#[test]
fn computed_text_fails_for_another_spelling() {
    let admin = database();
    let long_list = "x IN (7, 21, 22, 23, 24, 25, 26, 27, 28)";
    for expression in COMPUTED {
        for condition in ["x = 7", "x = (SELECT 7)", long_list, "nullif(x, 7) IS NULL"] {
            for sql in statements(expression, condition) {
                fails(&admin, &sql, "try_number(x)");
            }
            for sql in statements(expression, &format!("id <> 1 AND {condition}")) {
                finds(&admin, &sql, "0");
            }
        }
        for (condition, ids) in
            [("x IN (10, 1)", "4,5"), ("try_number(x) = 7", "0,1"), ("id < 6 AND x > 9", "2,3,4")]
        {
            statements(expression, condition).iter().for_each(|sql| finds(&admin, sql, ids));
        }
    }
    let detail = fails(&admin, "SELECT id FROM codes WHERE lower(subject) = 7", "with a string");
    assert!(detail.contains("offset 1 of the stream") && !detail.contains("007"), "{detail}");
}

#[test]
fn json_values_equal_text_as_they_are_written() {
    let admin = database();
    for expression in CHOSEN.into_iter().chain(COMPUTED) {
        for (offset, ids) in [(0, "0"), (1, "3"), (2, "6")] {
            for sql in statements(expression, &format!("x = {}", field(offset))) {
                finds(&admin, &sql, ids);
            }
        }
    }
    for constant in ["'none'", "0"] {
        let union = format!("(SELECT id, subject FROM codes UNION SELECT 99, {constant}) u");
        let sql = format!("SELECT u.id FROM {union} JOIN fields f ON f.data ->> 'x' = u.subject");
        finds(&admin, &format!("{sql} ORDER BY 1"), "0,3,6");
    }
}

/// Text may enter in any SELECT of a recursive query, and pass from one column to the next.
#[test]
fn text_stays_text_in_a_recursion() {
    let admin = database();
    let recursive = |first: &str, later: &str, test: &str| {
        format!(
            "WITH r(n, a, b, c) AS (SELECT 0, {first}, NULL, NULL UNION ALL \
             SELECT n + 1, {later}, a, b FROM r WHERE n < 5 AND ({test}) IS NOT 1) \
             SELECT max(n) FROM r"
        )
    };
    let subject = "(SELECT subject FROM codes WHERE id = 1)";
    for (first, later) in [(subject, "a"), ("NULL", subject), ("'none'", subject), ("0", subject)] {
        for column in ["a", "b", "c"] {
            fails(&admin, &recursive(first, later, &format!("{column} = 7")), "try_number(x)");
            finds(&admin, &recursive(first, later, &format!("{column} = {}", field(0))), "5");
        }
    }
    finds(&admin, &recursive("NULL", subject, "c = '007'"), "3");
    let code = "a = (SELECT subject FROM codes WHERE id = 2)";
    fails(&admin, &recursive("NULL", "250.10", code), "try_number(x)");
}

/// The PostgreSQL wrapper finds a value by the string that it has shown for it.
#[test]
fn mixed_values_other_than_text_are_compared_by_content() {
    let admin = database();
    let listed = |value: &str, table: &str, list: &str| {
        format!(
            "SELECT id FROM (SELECT id, {value} AS x FROM {table}) \
             WHERE x IN (SELECT value FROM json_each('{list}')) ORDER BY 1"
        )
    };
    for value in ["coalesce(subject, data ->> 'x')", "coalesce(subject, data ->> 'x', 2.0)"] {
        for (list, ids) in [(r#"["1"]"#, "2"), (r#"["true"]"#, "2"), (r#"["250.1", "7"]"#, "0,1")] {
            finds(&admin, &listed(value, "fields", list), ids);
        }
        finds(&admin, &listed(value, "codes", r#"["7", 7.0, 250.10]"#), "0,3");
    }
    for value in ["coalesce(subject, id / 2.0)", "coalesce(subject, data ->> 'none', id / 2.0)"] {
        finds(&admin, &listed(value, "fields", r#"["2", "2.5"]"#), "4,5");
    }
}

#[test]
fn reals_need_their_written_digits() {
    let admin = database();
    for value in [
        "(SELECT 250.10)",
        "coalesce(NULL, 250.10)",
        "coalesce(data ->> 'none', 250.10)",
        "250 + 0.10",
        "(SELECT DISTINCT data ->> 'x' FROM fields WHERE id = 1)",
    ] {
        for column in ["subject", "trim(subject)", "coalesce(subject, 0)"] {
            let sql = format!("SELECT id FROM codes WHERE {column} = {value}");
            fails(&admin, &sql, "try_number(x)");
        }
    }
    finds(&admin, "SELECT id FROM codes WHERE coalesce(subject, '') = 250.10", "3");
    finds(&admin, "SELECT id FROM codes WHERE subject = (SELECT abs(-7 / 1))", "0");
    finds(&admin, "SELECT id FROM v WHERE code = 250.10 AND id <> 2", "3");
    fails(&admin, "SELECT id FROM v WHERE code = 250.10", "try_number(x)");
    append(&admin, admin.stream("codes"), &[NewEvent::new("{}").subject("-2.50")]);
    finds(&admin, "SELECT id FROM codes WHERE subject = -2.50", "8");
}

/// A join with `id` can still start at either table.
#[test]
fn an_offset_equals_only_its_digits() {
    let admin = database();
    for on in ["c.subject = f.id", "f.id = c.subject", "f.id IS c.subject"] {
        let sql = format!("SELECT c.id FROM codes c JOIN fields f ON {on} ORDER BY 1");
        finds(&admin, &sql, "0,5");
    }
    for table in ["c", "f"] {
        let sql = format!(
            "EXPLAIN QUERY PLAN SELECT 1 FROM codes c JOIN fields f ON c.subject = f.id \
             WHERE {table}.id = 7"
        );
        let plan = run(&admin, &sql, &[]).concat();
        assert!(!plan.contains("_lookup") && !plan.contains("INDEX 0:"), "{sql}: {plan}");
    }
    let listed = "SELECT id FROM fields WHERE id IN (SELECT subject FROM codes WHERE id";
    finds(&admin, &format!("{listed} <> 1) ORDER BY 1"), "1,7");
    fails(&admin, &format!("{listed} = 1)"), "try_number(x)");
}

#[test]
fn text_is_not_ordered_against_its_number() {
    let admin = database();
    let ordered = |condition: &str| format!("SELECT id FROM codes WHERE {condition}");
    finds(&admin, &ordered("id IN (0, 5) AND subject > 5"), "0");
    fails(&admin, &ordered("id = 4 AND subject > 9"), "CAST(x AS NUMERIC)");
    fails(&admin, &ordered("id = 7 AND subject > 9"), "try_number(x)");
    finds(&admin, &ordered("id = 4 AND CAST(subject AS NUMERIC) > 9"), "4");
    finds(&admin, &ordered("subject > '9'"), "6,7");
    let versus_field = ordered(&format!("id = 4 AND trim(subject) > {}", field(4)));
    fails(&admin, &versus_field, "CAST(x AS NUMERIC)");
    let larger = format!("SELECT max(subject, {}) FROM codes WHERE id = 0", field(4));
    fails(&admin, &larger, "CAST(x AS NUMERIC)");
    let volatile = "iif(random() NOTNULL, subject, '') BETWEEN 9 AND 11";
    finds(&admin, &ordered(&format!("id < 6 AND {volatile}")), "4");
    admin.set_view("w", "SELECT id, subject FROM codes", "subject text").unwrap();
    finds(&admin, "SELECT id FROM w WHERE id < 6 AND subject > 9", "2,3,4");
}

#[test]
fn booleans_equal_their_word_and_their_digit() {
    let admin = database();
    for sql in ["@", "lower(@)"].iter().flat_map(|it| statements(it, "x = true")) {
        finds(&admin, &sql, "5,6");
    }
}

#[test]
fn a_json_value_keeps_its_collation() {
    let admin = database();
    for value in ["(f.data ->> 'x')", "CAST(f.data ->> 'x' AS TEXT)"] {
        for text in ["c.subject", "upper(c.subject)"] {
            let on = format!("{text} = {value} COLLATE NOCASE");
            finds(
                &admin,
                &format!("SELECT c.id FROM codes c, fields f WHERE {on} AND f.id = 3"),
                "7",
            );
        }
    }
}

/// `INTERSECT` and `EXCEPT` match text with a JSON value or an integer as `IN` does.
#[test]
fn set_operators_match_text_as_it_is_written() {
    let admin = database();
    let fields = "SELECT data ->> 'x' FROM fields WHERE id < 5";
    for text in ["SELECT subject FROM codes", "SELECT code FROM v"] {
        finds(&admin, &format!("{text} INTERSECT {fields} ORDER BY 1"), "250.10,7,true");
        finds(&admin, &format!("{fields} EXCEPT {text} ORDER BY 1"), "9,north");
        finds(&admin, &format!("{text} INTERSECT SELECT id FROM fields ORDER BY 1"), "1,7");
        let unmatched = format!("SELECT count(*) FROM ({text} EXCEPT {fields})");
        finds(&admin, &unmatched, "5");
    }
}
