//! Generated queries return what plain SQLite returns over ordinary tables, and so do equivalent
//! forms of each query. `KIMBERLITE_ROUNDS=1000` runs 100,000 queries, and
//! `KIMBERLITE_FIRST_SEED` starts at the database of a reported seed.

mod generator;

use kimberlite_wire::{EventBatch, NewEvent, Value};
use rusqlite::{Connection, types};
use serde_json::json;

use self::generator::{Generator, Query, View, WORDS};
use crate::support::{ANY, Client, NO_KEY, memory, root, rounds};

const QUERIES_PER_DATABASE: u64 = 100;

/// Fills two streams, and returns the same data as ordinary tables.
fn load(ours: &Client, random: &mut Generator) -> Connection {
    let oracle = Connection::open_in_memory().unwrap();
    for name in ["visits", "labs"] {
        let columns =
            "id INT, cost INT, code INT, ward TEXT, due INT, subject TEXT, type TEXT, time INT";
        oracle.execute_batch(&format!("CREATE TABLE {name}({columns})")).unwrap();
        for id in 0..6 {
            let [cost, code] = [0; 2].map(|_| Some(random.below(7) as i64).filter(|n| *n < 6));
            let [ward, subject, kind] = [0; 3].map(|_| WORDS.get(random.below(5)).copied());
            let [due, time] = [0; 2].map(|_| (random.below(6) > 0).then(|| random.time()));
            let data = json!({
                "cost": cost,
                "code": code.map(|n| random.pick(&[json!(n), json!(n.to_string()), json!(n as f64)])),
                "ward": ward,
                "due": due.as_ref().map(|(seconds, text)| random.pick(&[json!(seconds), json!(text)])),
            });
            let [due, time] = [due, time].map(|time| Some(time?.0));
            let mut event = NewEvent::new(data.to_string())
                .subject(subject.unwrap_or(""))
                .event_type(kind.unwrap_or(""));
            if let Some(seconds) = time {
                event = event.time_ns(seconds * 1_000_000_000);
            }
            let batch = EventBatch::from_events([event]).unwrap();
            ours.append_with(ours.stream(name), ANY, &batch, NO_KEY).unwrap();
            let insert = format!("INSERT INTO {name} VALUES (?, ?, ?, ?, ?, ?, ?, ?)");
            oracle.execute(&insert, (id, cost, code, ward, due, subject, kind, time)).unwrap();
        }
    }
    oracle
}

/// Keeps the first or the second alternative of each `«a¦b»`.
fn dialect(sql: &str, alternative: usize) -> String {
    let (mut open, mut kept) = (Vec::new(), String::new());
    for character in sql.chars() {
        match character {
            '«' => open.push(1),
            '¦' => *open.last_mut().unwrap() = 2,
            '»' => drop(open.pop()),
            _ if open.iter().all(|current| *current == alternative) => kept.push(character),
            _ => {}
        }
    }
    kept
}

/// The query, and one transformation that must not change its first three columns.
fn forms(query: &Query, seed: u64) -> [String; 2] {
    let Query { with, results, from, filter, grouping, predicate, .. } = query;
    let select = |column: &str, condition: &str| {
        format!("SELECT {results}{column} FROM {from} WHERE {filter}{condition} {grouping}")
    };
    let transformed = match seed % 3 {
        0 if grouping.is_empty() => {
            let parts = [" AND $", " AND NOT $", " AND $ IS NULL"];
            parts.map(|part| select("", &part.replace('$', predicate))).join(" UNION ALL ")
        }
        1 => select(", CASE WHEN count(*) OVER () > 1 THEN 1 END", ""),
        _ => format!("SELECT * FROM (WITH wrapped AS ({}) SELECT * FROM wrapped)", select("", "")),
    };
    let with = if with.is_empty() { String::new() } else { format!("WITH {} ", with.join(", ")) };
    [select("", ""), transformed].map(|body| format!("{with}{body}"))
}

fn sorted(rows: impl Iterator<Item = Vec<Value>>) -> Vec<String> {
    let mut rows: Vec<String> = rows.map(|row| format!("{:?}", &row[..3])).collect();
    rows.sort();
    rows
}

/// Under NOCASE, any spelling in a group may represent it.
fn are_same_groups(sql: &str, found: &[String], expected: &[String]) -> bool {
    let [found, expected] = [found, expected].map(|rows| {
        let mut rows: Vec<String> = rows.iter().map(|row| row.to_lowercase()).collect();
        rows.sort();
        rows
    });
    sql.contains("GROUP BY 1 HAVING") && sql.contains("NOCASE") && found == expected
}

/// A statement that needs no attributes may predate them, so a subquery's `time` can mean an outer
/// alias. Runs such a statement with an attribute added, which selects the oracle's rule.
fn with_attributes(ours: &Client, sql: &str) -> Option<Vec<String>> {
    if [".subject", ".type", ".time", "time_ns"].iter().any(|name| sql.contains(name)) {
        return None;
    }
    let always = "NOT EXISTS (SELECT 1 FROM labs WHERE labs.type = 'none')";
    Some(sorted(ours.query(&format!("SELECT * FROM ({sql}) WHERE {always}")).ok()?.into_iter()))
}

pub fn oracle_rows(oracle: &Connection, sql: &str) -> rusqlite::Result<Vec<Vec<Value>>> {
    let mut statement = oracle.prepare(sql)?;
    let width = statement.column_count();
    let cell = |value| match value {
        types::Value::Null => Value::Null,
        types::Value::Integer(value) => Value::Int64(value),
        types::Value::Real(value) => Value::Float64(value),
        types::Value::Text(value) => Value::String(value),
        types::Value::Blob(value) => Value::Bytes(value),
    };
    statement.query_map([], |row| (0..width).map(|at| row.get(at).map(cell)).collect())?.collect()
}

#[test] // slow
fn generated_queries_match_the_oracle() {
    let (mut differences, mut nonempty, databases) = (Vec::new(), 0, u64::from(rounds(3, 100)));
    let mut ambiguous = 0;
    let first = std::env::var("KIMBERLITE_FIRST_SEED")
        .map_or(0, |seed| seed.parse::<u64>().unwrap() / QUERIES_PER_DATABASE);
    for database in first..first + databases {
        let ours = Client { may_block: true, ..root(&memory()) };
        let oracle = load(&ours, &mut Generator::new(database));
        for seed in database * QUERIES_PER_DATABASE..(database + 1) * QUERIES_PER_DATABASE {
            let query = Generator::new(seed).query();
            let forms = forms(&query, seed);
            let mut views = String::new();
            let saved = query.views.iter().try_for_each(|View { name, sql, columns }| {
                let sql = dialect(sql, 1);
                views += &format!("\n{name}({columns}): {sql}");
                ours.set_view(name, &sql, columns).map(drop)
            });
            let plain = dialect(&forms[0], 2);
            let expected = oracle_rows(&oracle, &plain).unwrap_or_else(|e| panic!("{plain}: {e}"));
            let expected = sorted(expected.into_iter());
            nonempty += u64::from(!expected.is_empty());
            differences.extend(forms.iter().map(|form| dialect(form, 1)).find_map(|sql| {
                let found = saved.clone().and_then(|()| ours.query(&sql));
                let found = found.map(|rows| sorted(rows.into_iter()));
                // A name whose meaning depends on whether the statement predates attributes.
                if found.as_ref().is_err_and(|e| e.detail.contains("ambiguous column name")) {
                    ambiguous += 1;
                    assert!(ambiguous * 5_000 <= seed, "seed {seed}: too many rejections: {sql}");
                    return None;
                }
                let is_right = found.as_ref().is_ok_and(|found| {
                    *found == expected
                        || are_same_groups(&plain, found, &expected)
                        || with_attributes(&ours, &sql).as_ref() == Some(&expected)
                });
                (!is_right).then(|| format!("seed {seed}: {sql}{views}\n{found:?}\n{expected:?}"))
            }));
        }
        if differences.len() > 20 {
            break;
        }
    }
    differences.sort_by_key(String::len);
    let (count, shortest) = (differences.len(), &differences[..differences.len().min(6)]);
    assert!(count == 0, "{count} differences, including\n{}", shortest.join("\n\n"));
    assert!(nonempty > databases * QUERIES_PER_DATABASE / 3, "only {nonempty} queries had rows");
}
