"""A join looks up its keys, switches to one scan if there are many, and records them erasably."""

from __future__ import annotations

import json
import re
from collections import Counter
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path

import psycopg
import pytest

from kimberlite import NewEvent
from sandbox import Sandbox, column, create_index, rows, visit
from servers import Kimberlite, Postgres

PERIOD = "time BETWEEN '2026-01-01' AND '2026-12-31'"
VIEW = "SELECT subject AS patient, type AS kind, time, data ->> 'mrn' AS mrn FROM visits"


def add_patients(box: Sandbox) -> None:
    """Admits patient/0 to patient/29, discharges the first 20, and recalls patients 7 to 9."""
    box.append(
        "visits",
        *(
            NewEvent(
                json.dumps({"mrn": f"M-{number}"}).encode(),
                type=kind,
                subject=f"patient/{number}",
                time=datetime(2026, 3, 1, tzinfo=UTC),
            )
            for kind, count in (("admitted", 30), ("discharged", 20))
            for number in range(count)
        ),
    )
    box.append("labs", *(NewEvent(b"{}", subject=f"patient/{number}") for number in range(30)))
    create_index(box, "visits", "mrn")
    box.client.create_view("stays", VIEW, columns="mrn text")
    box.import_tables()
    box.db.execute(
        "CREATE TABLE recalls AS SELECT 'patient/' || n AS patient, 'M-' || n AS mrn, n"
        " FROM generate_series(7, 9) n"
    )


def queries_received(box: Sandbox) -> float:
    return box.server.metric("kimberlite_requests_total", labels='operation="query"')


def test_a_lookup_is_planned_whenever_one_exists(box: Sandbox) -> None:
    add_patients(box)
    joined = "recalls JOIN visits ON subject = patient"
    of_patient = "FROM visits WHERE subject = patient AND type = 'admitted'"
    counts = {
        f"SELECT 1 FROM {joined}": 6,
        f"SELECT 1 FROM {joined} WHERE type = 'admitted' AND {PERIOD}": 3,
        f"SELECT 1 FROM {joined} WHERE type IN ('admitted', 'x') AND id BETWEEN 0 AND 99": 3,
        f"SELECT id FROM {joined} ORDER BY subject": 6,
        f"SELECT count(*) FROM {joined} WHERE {PERIOD} GROUP BY subject": 3,
        f"SELECT id FROM {joined} LIMIT 6": 6,
        f"SELECT 1 FROM recalls LEFT JOIN visits ON subject = patient AND {PERIOD}": 6,
        f"SELECT 1 FROM recalls JOIN visits ON id = n WHERE type = 'admitted' AND {PERIOD}": 3,
        "SELECT id FROM recalls JOIN visits ON data ->> 'mrn' = mrn ORDER BY mrn": 6,
        f"SELECT 1 FROM recalls JOIN stays USING (patient) WHERE kind = 'admitted' AND {PERIOD}": 3,
        f"SELECT 1 FROM recalls JOIN stays USING (mrn) WHERE kind = 'admitted' AND {PERIOD}": 3,
        "SELECT 1 FROM recalls JOIN _events ON subject = patient"
        f" WHERE stream = 'visits' AND type = 'admitted' AND {PERIOD}": 3,
        f"SELECT 1 FROM visits WHERE subject IN (SELECT patient FROM recalls) AND {PERIOD}": 6,
        f"SELECT 1 FROM recalls WHERE EXISTS (SELECT {of_patient} AND {PERIOD})": 3,
        f"SELECT 1 FROM recalls WHERE NOT EXISTS (SELECT {of_patient} AND {PERIOD})": 0,
        f"SELECT 1 FROM recalls WHERE n = 0 OR EXISTS (SELECT {of_patient})": 3,
    }
    # The planner takes the table for about a thousand rows, then for 3, and then for 100,000.
    grow = "UPDATE pg_class SET reltuples = 1e5 WHERE relname = 'recalls'"
    for change in "SELECT", "ANALYZE recalls", grow:
        box.db.execute(change)
        for sql, count in counts.items():
            assert len(rows(box.db, sql)) == count, sql
            assert box.remote_queries(sql) == [3], (change, sql)
            assert "/*found*/" in box.remote_sql(sql)[0], (change, sql)


def test_a_join_of_streams_starts_with_the_more_selective_one(box: Sandbox) -> None:
    add_patients(box)
    for condition, lookups in ("v.type = 'discharged'", 20), ("v.data ->> 'mrn' = 'M-7'", 2):
        sql = f"SELECT l.id FROM labs l JOIN visits v USING (subject) WHERE {condition} ORDER BY 1"
        assert box.remote_queries(sql) == [1, lookups]
    named = "SELECT 1 FROM recalls JOIN visits ON id = n WHERE subject = 'patient/7'"
    assert box.remote_queries(named) == [1]


def test_a_large_join_switches_to_one_scan(box: Sandbox) -> None:
    for stream in "visits", "labs":
        box.append(stream, *(NewEvent(b"{}", subject=f"p{number}") for number in range(6000)))
    box.import_tables()
    user = box.add_user("analyst", "reader")
    analyst, before = box.connect(user), queries_received(box)
    assert column(analyst, "SELECT count(*) FROM visits JOIN labs USING (subject)") == [6000]
    assert 2000 < queries_received(box) - before < 3000
    records = "SELECT count(*) FROM _audit WHERE event = ?"
    assert box.client.query(records, ["query_started"])[0][0] == 3
    assert 2000 < box.client.query(records, ["query_found"])[0][0] < 3000
    assert len(box.subjects_seen_by(user)) == 6000


def test_the_scan_returns_what_lookups_return(box: Sandbox) -> None:
    subjects = [None, "7", "007", "7.0", "a", "A", "a ", "é", "a", "a"]
    values = ["null", "7", '"7"', "7.0", '"a"', "true", "[1]", '""', "1.5", '"a"']
    box.append(
        "things",
        *(
            NewEvent(f'{{"k": {value}}}'.encode(), subject=subject, type=f"t{n % 2}", time_ns=n)
            for n, (subject, value) in enumerate(zip(subjects * 2, values * 2, strict=True))
        ),
    )
    create_index(box, "things", "k")
    view = (
        "SELECT id, data ->> 'k' AS k, id / 3.0 AS part, '2026-01-3' || (id % 2) AS day FROM things"
    )
    box.client.create_view("typed", view, columns="part real, day date")
    box.import_tables()
    box.db.execute(
        "CREATE TABLE keys AS SELECT k, n::int2, timestamptz 'epoch' AS at, date '2026-01-30' AS d"
        ' FROM unnest(\'{a,NULL,7,7,007,7.0,A,"a ",é,"",true,[1],1.5,none,a}\'::text[])'
        " WITH ORDINALITY u(k, n)"
    )
    joins = [
        *(f"things t ON subject = keys.k::{kind}" for kind in ("text", "varchar", "name")),
        *(f"things t ON id = n::{kind}" for kind in ("int2", "int4", "int8")),
        "things t ON data ->> 'k' = keys.k",
        "things t ON subject = keys.k AND type = 't' || n % 2",
        "things t ON subject = keys.k AND id > n AND type = 't0' AND time = at",
        "things t ON subject = ANY (ARRAY[keys.k, 'a', NULL, 'a'])",
        "things t ON id = ANY (ARRAY[n, n + 3]) AND subject = keys.k",
        "typed t ON t.k = keys.k AND day = d",
        *(
            f"LATERAL (SELECT * FROM things WHERE {where} ORDER BY id DESC LIMIT 2) t ON true"
            for where in ("subject = k", "subject IN (k, 'a')", "id < n")
        ),
    ]
    queries = [f"SELECT n, t::text FROM keys LEFT JOIN {join}" for join in joins]
    looked_up = [Counter(rows(box.db, sql)) for sql in queries]
    assert all(box.remote_queries(sql)[0] >= 14 for sql in queries)
    box.db.execute(
        "ALTER TABLE things OPTIONS (rows '999'); ALTER TABLE typed OPTIONS (rows '999')"
    )
    box.db.execute("SET enable_hashjoin = off; SET enable_mergejoin = off")
    for sql, expected in zip(queries, looked_up, strict=True):
        assert any(found for _, found in expected), sql
        assert Counter(rows(box.db, sql)) == expected, sql
        assert box.remote_queries(sql) == [4], sql


def test_the_scan_has_the_snapshot_of_the_lookups(box: Sandbox) -> None:
    box.add_visits()
    box.switch_at_once("visits")
    sql = (
        "SELECT (SELECT count(*) FROM visits WHERE subject = 'p' || n) FROM generate_series(0, 2) n"
    )
    with box.db.transaction():
        box.db.execute(f"DECLARE c CURSOR FOR {sql}")
        assert column(box.db, "FETCH 1 FROM c") == [2]
        box.append("visits", visit(1))
        with box.db.transaction(force_rollback=True):
            assert column(box.db, "FETCH 1 FROM c") == [2]
        assert column(box.db, "FETCH ALL FROM c") == [2]
    assert column(box.db, sql) == [2, 3, 2]
    assert box.remote_queries(sql) == [2]


def test_rows_that_no_key_selects_cannot_fail_a_join(
    cleanup: ExitStack, postgres: Postgres, server: Kimberlite
) -> None:
    box = Sandbox(cleanup, postgres, server, "LATIN1")
    box.append("visits", *map(visit, range(3)), NewEvent('{"room": "€"}'.encode(), subject="€"))
    view = "SELECT id, data ->> 'room' AS room FROM visits"
    box.client.create_view("stays", view, columns="room integer")
    box.import_tables()
    box.switch_at_once("visits", "stays")
    notices = box.notices()
    each = "SELECT (SELECT count({}) FROM {}) FROM generate_series(0, {}) n"
    # The scan does not convert the row, cannot convert its key, or fails in Kimberlite.
    for source, queries in ("visits WHERE id = n", 2), ("visits WHERE subject = 'p' || n", 4):
        assert column(box.db, each.format("data", source, 2)) == [1, 1, 1]
        assert box.remote_queries(each.format("data", source, 2)) == [queries]
    assert column(box.db, each.format("room", "stays WHERE id = n", 2)) == [1, 1, 1]
    failed = 'the scan of "{}" failed, so lookups continue'
    assert set(notices) == {failed.format("visits"), failed.format("stays")}
    with pytest.raises(psycopg.errors.UntranslatableCharacter):
        rows(box.db, each.format("data", "visits WHERE id = n", 3))


def test_a_range_within_a_large_key_stays_remote(box: Sandbox) -> None:
    box.append("visits", *[NewEvent(b"0" * 4096, subject="p")] * 100)
    box.import_tables()
    box.switch_at_once("visits")
    sql = (
        "SELECT (SELECT count(bytes) FROM visits WHERE subject = s {})"
        " FROM generate_series(0, 4) n, repeat('p', 1 + n * 0) s"
    )
    assert column(box.db, sql.format("AND id < n")) == [0, 1, 2, 3, 4]
    assert box.remote_queries(sql.format("AND id < n")) == [6]
    assert box.remote_queries(sql.format("")) == [2]


def test_keys_narrow_the_report_of_a_join_until_an_erasure(box: Sandbox) -> None:
    add_patients(box)
    join = "SELECT count(*) FROM recalls JOIN visits ON subject = patient WHERE "
    # The rows of each join, and the patients that its supplied conditions leave.
    cases = {
        "true": (6, 29),
        f"type = 'discharged' AND {PERIOD}": (3, 19),
        "subject = ANY ('{patient/7,patient/8,patient/9}') AND type = 'admitted'": (3, 3),
    }
    users = [box.add_user(f"doctor{number}", "reader") for number in range(len(cases))]
    for user, (condition, (count, _)) in zip(users, cases.items(), strict=True):
        assert column(box.connect(user), join + condition) == [count]
        assert box.subjects_seen_by(user) == {"patient/7", "patient/8", "patient/9"}
    box.client.erase_subject("request", "patient/7")
    for user, (_, patients) in zip(users, cases.values(), strict=True):
        seen = box.subjects_seen_by(user) - {None}
        assert len(seen) == patients
        assert seen >= {"patient/8", "patient/9"}


FUNCTIONS = """
    CREATE FUNCTION in_sql(text) RETURNS bigint LANGUAGE sql
        AS 'SELECT count(data) FROM visits WHERE subject = $1';
    CREATE FUNCTION in_loop(text) RETURNS bigint LANGUAGE plpgsql AS $$ DECLARE i bigint; BEGIN
        FOR i IN EXECUTE format('SELECT id FROM visits WHERE subject = %L', $1) LOOP END LOOP;
        RETURN 2; END $$;
    CREATE FUNCTION by_offset(bigint) RETURNS text LANGUAGE plpgsql
        AS 'BEGIN RETURN (SELECT type FROM visits WHERE id = $1); END';
    CREATE FUNCTION recalled() RETURNS text STABLE LANGUAGE sql
        AS 'SELECT patient FROM recalls ORDER BY n OFFSET 1 LIMIT 1';
    CREATE FUNCTION not_immutable() RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT recalled()';
    CREATE FUNCTION first_offset() RETURNS bigint IMMUTABLE LANGUAGE sql
        AS 'SELECT min(n) FROM recalls';
    PREPARE lookup AS SELECT * FROM visits WHERE subject = $1
"""


def test_only_the_values_of_a_clients_own_statement_narrow_permanently(box: Sandbox) -> None:
    add_patients(box)
    box.db.execute(FUNCTIONS)
    users = [box.add_user(name, "reader") for name in ("doctor", "caller")]
    doctor, caller = map(box.connect, users)
    for condition, *params in [
        ("subject IN ('patient/1', 'patient/2')",),
        ("subject = ANY (%s::varchar[]) AND type IN ('admitted', 'x')", ["patient/3"]),
        ("id IN (4,5)",),
        ("id = ANY (%s::bigint[])", [6]),
        ("id IN (%s, %s)", 7, 8),
    ]:
        assert rows(doctor, f"SELECT data FROM visits WHERE {condition}", *params)
    # The function's argument is a literal of the statement, but also says which candidate matched.
    matching = "FROM recalls WHERE patient IN ('patient/7', 'patient/9') AND n > 8"
    assert rows(caller, f"SELECT in_sql(patient), in_loop(%s) {matching}", "patient/3") == [(2, 2)]
    supplied = {f"patient/{number}" for number in range(1, 9)}
    assert [*map(box.subjects_seen_by, users)] == [supplied, {"patient/3", "patient/9"}]

    box.client.erase_subject("request", "patient/20")
    assert box.subjects_seen_by(users[0]) == supplied
    assert len(box.subjects_seen_by(users[1]) - {None}) == 29
    named = "SELECT count(*) FROM _audit WHERE acting_for = ? AND text LIKE '%patient/%'"
    assert box.client.query(named, [users[1]])[0][0] == 0


FINDING_QUERIES = [
    "EXECUTE lookup(recalled())",
    "EXPLAIN ANALYZE EXECUTE lookup(recalled())",
    "SELECT * FROM visits WHERE subject = current_setting('app.patient')",
    "SELECT * FROM visits WHERE subject = not_immutable()",
    "SELECT * FROM visits WHERE id IN (0, first_offset())",
    "SELECT in_sql(patient) FROM recalls",
    "SELECT in_loop(patient) FROM recalls",
    "SELECT by_offset(n) FROM recalls",
    "SELECT * FROM recalls JOIN visits ON subject = patient",
    f"SELECT * FROM recalls JOIN visits ON subject = patient WHERE type = 'admitted' AND {PERIOD}",
    "SELECT * FROM recalls JOIN visits ON id = n",
    "SELECT * FROM recalls JOIN stays USING (mrn)",
    "SELECT * FROM recalls JOIN _events ON subject = patient",
    "SELECT * FROM visits WHERE subject = ANY (ARRAY(SELECT patient FROM recalls))",
    "SELECT * FROM recalls, LATERAL (SELECT * FROM visits WHERE id >= n ORDER BY id LIMIT 1) v",
    "SELECT * FROM recalls, LATERAL"
    " (SELECT * FROM visits WHERE subject = patient ORDER BY id DESC LIMIT 1) v",
    "SELECT (SELECT count(*) FROM labs WHERE subject = patient) FROM recalls",
    "SELECT * FROM visits ORDER BY id LIMIT 1 OFFSET (SELECT min(n) FROM recalls)",
]


def test_the_trail_does_not_reveal_an_erased_join_key(
    cleanup: ExitStack, postgres: Postgres, tmp_path: Path
) -> None:
    """Two clinics that join different patients write the same trail, and no access is missing."""
    server = Kimberlite(cleanup, tmp_path)
    trails = []
    for first in 7, 13:
        box = Sandbox(cleanup, postgres, server)
        add_patients(box)
        box.switch_at_once("labs")
        box.db.execute(FUNCTIONS)
        number = f"(n + {first - 7})"
        box.db.execute(
            f"UPDATE recalls SET n = {number}, patient = 'patient/' || {number},"
            f" mrn = 'M-' || {number}"
        )
        box.db.execute("SELECT set_config('app.patient', recalled(), false)")
        for purpose, sql in enumerate(FINDING_QUERIES):
            box.db.execute(f"SET kimberlite.purpose = '{purpose}'")
            assert rows(box.db, sql), sql
        assert rows(box.db, "SELECT 1 FROM recalls JOIN _access ON subject = patient")
        box.client.erase_subject("request", f"patient/{first}")

        trail = [row[0] for row in box.client.query("SELECT text FROM _audit")]
        assert not re.search(r"patient/|M-\d", "".join(trail))
        varying = {"acting_for", "findings_key", "params_sha256", "position", "until_ns"}
        trails.append(
            [
                {name: value for name, value in record.items() if name not in varying}
                for record in map(json.loads, trail)
                if record["event"] == "query_started"
            ]
        )
        report = "SELECT DISTINCT purpose FROM _access WHERE subject = ? AND seen = 'possible'"
        purposes = {int(row[0]) for row in box.client.query(report, [f"patient/{first + 1}"])}
        assert purposes == set(range(len(FINDING_QUERIES)))
        report = "SELECT seen FROM _access WHERE subject = ?"
        assert {row[0] for row in box.client.query(report, [f"patient/{first}"])} == {"incomplete"}
    assert trails[0] == trails[1]
