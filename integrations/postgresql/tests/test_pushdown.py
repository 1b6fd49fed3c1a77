"""Kimberlite evaluates what it can, and the results equal those of local tables."""

from __future__ import annotations

import random
from collections import Counter

import pytest

from kimberlite import NewEvent
from sandbox import Sandbox, column, create_index, rows
from servers import LONG

LIST = "IN (SELECT value FROM json_each(?))"
# Values that Kimberlite, PostgreSQL or both consider equal, or that are ambiguous times.
STRINGS = [
    *("7", "007", "7.0", " 7", "1e1", "10", "a", "A", "a ", "é", "it's", "true", "1", "null"),
    *("2026-01-31", "2026-01-31T00:00:00Z", "2026-01-31T01:00:00+01:00", "20260131", "01/02/2026"),
    *("9007199254740993", "12345678901234567890", "1.50", "[1, 2]", "Infinity"),
]
JSON_VALUES = [
    *(f'"{text}"' for text in STRINGS),
    *("7", "7.0", "1e1", "1.50", "-0", "0.0", "true", "false", "null", "[1,2]", '{"k":7}', '""'),
    *("9007199254740993", "9007199254740993e0", "12345678901234567890", "1e30", "1e400", "1e-400"),
    *("0.1234567890123456789012", "20260131", "1769817600", '"\\u0061"', '"a\\nb"', '"\\u00e9"'),
]
NANOSECONDS = [0, 1, 999, 1000, 1001, -1, -1000, -1001, 10**9, 10**9 - 1, 86400 * 10**9]
EPOCHS = [0, 1769817600 * 10**9, 20260131 * 10**9 // 100]
VIEW = (
    "SELECT id, subject AS patient, time, time_ns AS exact, data ->> 'k' AS k, data ->> 'k' AS t,"
    " data ->> 'k' AS n, data ->> 'day' AS day, upper(type) AS kind,"
    " subject COLLATE NOCASE AS folded, data FROM things"
)
# For each table, the expressions to compare and their types.
TARGETS = {
    "things": {
        **dict.fromkeys(["subject", "type", "data ->> 'k'", "data ->> 'u'"], "text"),
        **dict.fromkeys(["event_id", "data -> 'k' ->> 'k'", "metadata ->> 'k'"], "text"),
        **dict.fromkeys(["id", "time_ns", "timestamp_ns"], "bigint"),
        **dict.fromkeys(["time", "timestamp"], "timestamptz"),
    },
    "typed": {
        **dict.fromkeys(["patient", "k", "t", "kind", "folded", "data ->> 'k'"], "text"),
        **dict.fromkeys(["id", "n", "exact_ns"], "bigint"),
        **dict.fromkeys(["time", "exact"], "timestamptz"),
        "day": "date",
    },
    "_events": {
        **dict.fromkeys(["stream", "subject", "data ->> 'k'"], "text"),
        **dict.fromkeys(["id", "position"], "bigint"),
        "timestamp": "timestamptz",
    },
}
EXTREMES = {
    "text": ["", "THINGS", "x" * 300, "a\tb", "0"],
    "bigint": ["-1", str(2**63 - 1), str(-(2**63)), "20260131", "1769817600"],
    "timestamptz": ["infinity", "-infinity", "1500-01-01", "9999-01-01", "1970-01-01 00:00:00.5"],
    "date": ["infinity", "0044-03-15 BC", "12000-01-01", "1970-01-01", "0001-01-01"],
}


def random_event(rng: random.Random, number: int) -> NewEvent:
    key = rng.choice(["k", "k", "k", "\\u006b"])
    day = rng.choice(["2026-01-31", "1969-12-31", "2026-02-01T23:00:00Z"])
    data = f'{{"{key}": {rng.choice(JSON_VALUES)}, "u": {rng.choice(JSON_VALUES)}, "day": "{day}"}}'
    odd = rng.choice(['{"k": "a", "k": "7"}', "not JSON", "{k: 7}", '"k"', '["k"]'])
    return NewEvent(
        (odd if rng.random() < 0.05 else data).encode(),
        type=rng.choice([None, *STRINGS]),
        subject=rng.choice([None, *STRINGS]),
        event_id=str(number),
        time_ns=rng.choice([None, *[rng.choice(EPOCHS) + rng.choice(NANOSECONDS)] * 9]),
        metadata=rng.choice([None, f'{{"k": {rng.choice(JSON_VALUES)}}}']),
    )


class Generator:
    """Generates queries whose table is the placeholder @."""

    def __init__(self, box: Sandbox, rng: random.Random, table: str) -> None:
        self.rng, self.targets = rng, TARGETS[table]
        self.values = {
            target: column(box.db, f"SELECT quote_nullable({target}) FROM local_{table}")
            for target in self.targets
        }
        self.table = table

    def value(self, target: str) -> str:
        rng, kind = self.rng, self.targets[target]
        if rng.random() < 0.15:
            return f"'{rng.choice(EXTREMES[kind])}'::{kind}"
        value = f"{rng.choice(self.values[target])}::{kind}"
        if kind == "timestamptz":
            forms = [
                "{}",
                "{}",
                "{} + '1 us'",
                "{} - '1 us'::interval",
                "{}::date",
                "{}::timestamp",
            ]
            return rng.choice(forms).format(value)
        return rng.choice(["{}", "{}", "(SELECT {})"]).format(value)

    def condition(self) -> str:
        rng = self.rng
        target = rng.choice(list(self.targets))
        first, second = self.value(target), self.value(target)
        equalities = ["="] * (8 if self.targets[target] == "text" else 1)
        operator = rng.choice([*equalities, "<", "<=", ">", ">=", "<>"])
        return rng.choice(
            [
                *[f"{target} {operator} {first}"] * 3,
                f"{first} {operator} ({target})",
                f"{target} {operator} ANY (ARRAY[{first}, {second}])",
                f"{target} {operator} ALL (ARRAY[{first}, {second}])",
                f"({target} = {first} OR {target} = {second})",
            ]
        )

    def query(self) -> str:
        rng = self.rng
        where = " AND ".join(self.condition() for _ in range(rng.choice([1, 1, 1, 2, 3])))
        target = rng.choice(list(self.targets))
        limit = f"LIMIT {rng.randrange(4)} OFFSET {rng.randrange(2)}"
        keys = ", ".join(f"({self.value(target)})" for _ in range(3))
        return rng.choice(
            [
                *[f"SELECT id, ({target})::text FROM @ WHERE {where}"] * 4,
                f"SELECT count(*) FROM (SELECT FROM @ WHERE {where} {limit}) s",
                f"SELECT count(*) FROM @ WHERE {where} LIMIT 1",
                f"SELECT id FROM @ WHERE {where} ORDER BY id {rng.choice(['', 'DESC'])} {limit}",
                f"SELECT min(id), max(id) FROM @ WHERE {where}",
                f"SELECT id, o::text FROM (VALUES {keys}) v(o) JOIN @ ON {target} = o",
                f"SELECT id, o::text FROM (VALUES {keys}) v(o) LEFT JOIN @"
                f" ON {target} = o AND {where}",
                f"SELECT (SELECT count(*) FROM @ WHERE {target} = o) FROM (VALUES {keys}) v(o)",
            ]
        )


@pytest.mark.parametrize("seed", range(6 if LONG else 2))
def test_generated_queries_match_local_tables(box: Sandbox, seed: int) -> None:
    rng = random.Random(seed)
    for start in range(0, 200, 40):
        box.append("things", *(random_event(rng, start + number) for number in range(40)))
    create_index(box, "things", "k")
    box.client.create_view("typed", VIEW, columns="t text, n integer or null, day date")
    box.client.erase_subject("request", "10")
    box.import_tables()
    if seed % 2:
        box.switch_at_once(*TARGETS)
    box.db.execute("SET client_min_messages = error; SET timezone = 'Asia/Kolkata'")
    for table in TARGETS:
        # Some events repeat a key.
        box.db.execute(f"ALTER TABLE {table} ALTER data OPTIONS (or_null 'true')")
        box.db.execute(f"CREATE TABLE local_{table} AS SELECT * FROM {table}")
        generator = Generator(box, rng, table)
        # Every stored value is found again, however it is spelled.
        lookups = [
            f"SELECT id FROM @ WHERE {target} = {value}"
            for target in ("data ->> 'k'", "k", "t")
            for value in sorted(set(generator.values.get(target, [])))
        ]
        with_rows = 0
        for sql in [*lookups, *(generator.query() for _ in range(500 if LONG else 80))]:
            expected = rows(box.db, sql.replace("@", f"local_{table}"))
            found = rows(box.db, sql.replace("@", table))
            assert Counter(found) == Counter(expected), sql.replace("@", table)
            with_rows += bool(found)
        assert with_rows > 40


def test_computed_columns_find_each_of_their_values(box: Sandbox) -> None:
    """A column may mix text with other values, or spell a JSON value in its own way."""
    fields = ["true", "false", "1", "7", "7.0", "1.50", "1e2", "1e30", '"007"', '"true"']
    subjects = ["7", "007", "true", "1.50"]
    events = [NewEvent(f'{{"k": {field}}}'.encode()) for field in fields]
    box.append("things", *events, *(NewEvent(b"{}", subject=subject) for subject in subjects))
    expressions = {
        "with_field": "coalesce(subject, data ->> 'k')",
        "with_real": "coalesce(subject, id / 2.0)",
        "with_both": "iif(id = 3, 2.50, coalesce(subject, data ->> 'k'))",
        "with_bytes": "iif(id < 0, data, data ->> 'k')",
        "joined": "concat(subject, data ->> 'k')",
        "lowered": "lower(data ->> 'k')",
        "spelled": "CAST(data ->> 'k' AS TEXT)",
    }
    results = ", ".join(f"{expression} AS {name}" for name, expression in expressions.items())
    box.client.create_view("computed", f"SELECT id, {results} FROM things")
    box.import_tables()
    box.db.execute("CREATE TABLE local_computed AS SELECT * FROM computed")
    for name in expressions:
        assert box.remote_sql(f"SELECT id FROM computed WHERE {name} = '7'")[0].endswith(LIST)
        stored = f"SELECT DISTINCT {name} FROM local_computed WHERE {name} NOTNULL"
        for value in column(box.db, stored):
            sql = f"SELECT id FROM @ WHERE {name} = '{value}' ORDER BY id + 0"
            expected = column(box.db, sql.replace("@", "local_computed"))
            assert column(box.db, sql.replace("@", "computed")) == expected, sql


def test_times_agree_at_every_boundary(box: Sandbox) -> None:
    instants = [epoch + ns for epoch in EPOCHS[:2] for ns in NANOSECONDS]
    box.append("times", *(NewEvent(b"1", time_ns=ns) for ns in instants))
    box.client.create_view("seconds", "SELECT time FROM times")
    box.import_tables()
    values = "SELECT DISTINCT {}::text FROM times"
    for table, name in ("times", "time"), ("times", "time_ns"), ("seconds", "time"):
        box.db.execute(f"CREATE TABLE IF NOT EXISTS local_{table} AS SELECT * FROM {table}")
        for value in column(box.db, values.format(name)):
            for operator in "<", "<=", "=", ">=", ">":
                # With LIMIT, additional remote rows would displace the right ones.
                sql = f"SELECT {name} FROM @ WHERE {name} {operator} '{value}' LIMIT 12"
                expected = column(box.db, sql.replace("@", f"local_{table}"))
                assert column(box.db, sql.replace("@", table)) == expected, sql


def test_explain_shows_what_is_sent(box: Sandbox) -> None:
    box.add_visits()
    options = "provider = icu, locale = 'und-u-ks-level2', deterministic = false"
    box.db.execute(f"CREATE COLLATION folded ({options})")
    cases = {
        "WHERE subject = 'p1' LIMIT 1": '"id", "subject" FROM "visits" WHERE "subject" = ? LIMIT ?',
        "WHERE 3 < id AND id <> 5 LIMIT 1": '"id" FROM "visits" WHERE "id" > ?',
        "WHERE id = ANY ('{1,NULL,2}'::int[])": '"id" FROM "visits" WHERE "id" IN (?, ?)',
        "WHERE type = ANY ('{a}'::varchar[])": '"id", "type" FROM "visits" WHERE "type" IN (?)',
        "WHERE time > current_date": '"id", "time_ns" FROM "visits" WHERE "time_ns" >= ?',
        "WHERE time < 'infinity' LIMIT 1": '"id", "time_ns" FROM "visits"',
        "WHERE data ->> 'mrn' = 'M-1' LIMIT 1": (
            f'"id", "data" FROM "visits" WHERE "data" ->> \'$."mrn"\' {LIST}'
        ),
        "WHERE data ->> 'a''b' = 'x'": '"id", "data" FROM "visits"',
        "WHERE subject > 'p1'": '"id", "subject" FROM "visits"',
        "WHERE subject = 'P1' COLLATE folded": '"id", "subject" FROM "visits"',
        "WHERE id = (random() * 5)::int": '"id" FROM "visits"',
        "ORDER BY id DESC LIMIT 2": '"id" FROM "visits" ORDER BY "id" DESC LIMIT ?',
        "ORDER BY time DESC LIMIT 2": '"id", "time_ns" FROM "visits"',
        "GROUP BY id LIMIT 2": '"id" FROM "visits"',
    }
    for clauses, remote in cases.items():
        assert box.remote_sql(f"SELECT id FROM visits {clauses}") == [f"SELECT {remote}"]
    assert column(box.db, "SELECT id FROM visits WHERE subject = 'P1' COLLATE folded") == [1, 11]


def test_a_limit_counts_only_rows_that_match_exactly(box: Sandbox) -> None:
    near = ["A", "a ", "007", "7.0", "2026-01-31T00:00:00Z"]
    for name in "Other", "things":
        box.append(
            name, *(NewEvent(b"1", subject=text) for text in [*near, "a", "7", "2026-01-31"])
        )
    box.client.create_view("folded", "SELECT subject COLLATE NOCASE AS subject FROM things")
    box.import_tables()
    for table in "things", "_events", "folded":
        for subject in "a", "7", "2026-01-31":
            sql = f"SELECT subject FROM {table} WHERE subject = %s LIMIT 1"
            assert column(box.db, sql, subject) == [subject]
    for table, name in ("_events", "stream"), ("_streams", "name"):
        sql = f"SELECT {name} FROM {table} WHERE {name} IN ('other', 'things') LIMIT 1"
        assert column(box.db, sql) == ["things"]


def test_generic_plans_take_new_parameters(box: Sandbox) -> None:
    box.add_visits()
    box.db.execute(
        "SET plan_cache_mode = force_generic_plan; PREPARE newest(text[], int) AS"
        " SELECT id FROM visits WHERE subject = ANY ($1) ORDER BY id DESC LIMIT $2"
    )
    many = "array(SELECT 'p' || generate_series(9, 40000))"
    cases = {"'{p1}', 1": [11], "'{p1,p2}', 3": [12, 11, 2], "'{p3}', NULL": [13, 3], "NULL, 1": []}
    for arguments, expected in cases.items():
        assert column(box.db, f"EXECUTE newest({arguments})") == expected
    assert box.remote_sql("EXECUTE newest('{p1}', 1)")[0].endswith("DESC LIMIT ?")
    assert column(box.db, f"SELECT id FROM visits WHERE subject = ANY ({many}) LIMIT 1") == [9]


@pytest.mark.parametrize(
    ("sql", "is_supplied"),
    [
        ("SELECT * FROM visits WHERE subject = 'p3'", True),
        ("SELECT * FROM visits WHERE subject = ANY ('{p3}') AND timestamp < now() + '1 day'", True),
        ("SELECT * FROM visits WHERE id = 14", True),
        ("SELECT * FROM _events WHERE subject = 'p3'", True),
        ("SELECT * FROM visit_rows WHERE patient = 'p3'", True),
        ("SELECT * FROM visits WHERE subject = 'p3' AND id > (SELECT count(*) FROM recalls)", True),
        ("SELECT * FROM visits WHERE data ->> 'mrn' = 'M-3'", False),
        ("SELECT * FROM visit_rows WHERE mrn = 'M-3'", False),
        ("SELECT * FROM recalls JOIN visits ON subject = recalls.patient", False),
        ("SELECT * FROM recalls LEFT JOIN visits ON data ->> 'mrn' = mrn", False),
        ("SELECT * FROM recalls JOIN visit_rows USING (patient)", False),
        ("SELECT * FROM recalls JOIN visit_rows USING (mrn)", False),
        ("SELECT * FROM visits WHERE subject IN (SELECT patient FROM recalls)", False),
        ("SELECT * FROM visits WHERE subject = ANY (ARRAY(SELECT patient FROM recalls))", False),
        ("SELECT * FROM visits WHERE id = (SELECT count(*) + 13 FROM recalls)", False),
        ("SELECT * FROM visits WHERE subject = recalled()", False),
        ("SELECT * FROM visit_rows JOIN _events ON subject = patient WHERE mrn = 'M-3'", False),
    ],
)
def test_only_supplied_values_outlive_an_erasure(box: Sandbox, sql: str, is_supplied: bool) -> None:
    box.append("visits", b"{}")
    view = "SELECT subject AS patient, data ->> 'mrn' AS mrn FROM visits"
    box.client.create_view("visit_rows", view, columns="mrn text")
    box.add_visits(200)
    create_index(box, "visits", "mrn")
    box.db.execute("CREATE TABLE recalls AS SELECT 'p3'::varchar AS patient, 'M-3' AS mrn")
    body = "'SELECT min(patient) FROM recalls'"
    box.db.execute(f"CREATE FUNCTION recalled() RETURNS text STABLE LANGUAGE sql AS {body}")
    user = box.add_user("doctor", "reader")
    assert rows(box.connect(user), sql)
    box.client.erase_subject("request", "p0")
    seen = box.subjects_seen_by(user)
    trail = column(box.db, "SELECT data::text FROM _audit WHERE event LIKE 'query%'")
    assert seen == {"p3"} if is_supplied else seen > {"p3"} and '"p3"' not in "".join(trail)


def test_a_join_scans_once_if_there_is_no_index(box: Sandbox) -> None:
    box.append("visits", b"{}")
    view = "SELECT event_id, data ->> 'room' AS room, data ->> 'room' AS number FROM visits"
    box.client.create_view("stays", view, columns="number integer")
    box.add_visits()
    box.db.execute(
        "CREATE TABLE rooms AS SELECT generate_series(1, 3)::text AS room; ANALYZE rooms"
    )

    def looks_up(join: str) -> bool:
        return "WHERE" in box.remote_sql(f"SELECT 1 FROM rooms r JOIN {join}")[0]

    by_field = ["visits ON data ->> 'room' = room", "stays USING (room)"]
    by_field += ["stays ON number = r.room::int"]
    never = ["visits ON event_id = room", "stays ON event_id = r.room", "_audit ON peer = room"]
    never += ["_events ON data ->> 'mrn' = room", "_events ON purpose = room"]
    assert [join for join in by_field + never if looks_up(join)] == []
    create_index(box, "visits", "room")
    assert [join for join in by_field + never if looks_up(join)] == by_field
