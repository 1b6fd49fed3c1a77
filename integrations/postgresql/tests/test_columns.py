"""Imported tables have the right types, and a value that does not fit is never changed."""

from __future__ import annotations

from contextlib import ExitStack
from datetime import UTC, date, datetime
from decimal import Decimal

import psycopg
import pytest

from kimberlite import NewEvent
from sandbox import Sandbox, column, rows
from servers import Kimberlite, Postgres

TABLES = "SELECT foreign_table_name FROM information_schema.foreign_tables ORDER BY 1"
IMPORT = "IMPORT FOREIGN SCHEMA {} FROM SERVER kimberlite INTO public"


def types(box: Sandbox, table: str) -> dict[str, str]:
    sql = (
        "SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute"
        " WHERE attrelid = %s::regclass AND attnum > 0"
    )
    return dict(rows(box.db, sql, table))


def test_a_stream_has_every_attribute(box: Sandbox) -> None:
    event = NewEvent(
        b'{"a": 1}', type="t", subject="é", event_id="e", time_ns=-1, metadata={"m": 2}
    )
    box.append("visits", event)
    box.import_tables()
    committed = box.client.query("SELECT timestamp_ns FROM visits")[0][0]
    assert column(box.db, "SELECT to_jsonb(v) - 'timestamp' FROM visits v") == [
        {
            "id": 0,
            "data": {"a": 1},
            "bytes": "\\x" + b'{"a": 1}'.hex(),
            "timestamp_ns": committed,
            "type": "t",
            "subject": "é",
            "event_id": "e",
            "time": "1969-12-31T23:59:59.999999+00:00",
            "time_ns": -1,
            "metadata": {"m": 2},
            "written_by": "admin",
            "acting_for": None,
            "purpose": None,
        }
    ]
    microseconds = "SELECT extract(epoch FROM timestamp) * 1000000 FROM visits"
    assert column(box.db, microseconds) == [committed // 1000]


def test_every_system_table_is_readable(box: Sandbox) -> None:
    box.add_visits()
    box.client.create_index("visits", "mrn")
    box.client.create_view("ids", "SELECT id FROM visits")
    box.client.erase_subject("request", "p1")
    with box.db.transaction():
        rows(box.db, "SELECT * FROM visits WHERE subject = 'p2'")
    with box.db.transaction():
        counts = {
            table: len(rows(box.db, f"SELECT * FROM {table}"))
            for table in column(box.db, TABLES)
            if table != "_access"
        }
    empty = {table for table, count in counts.items() if count == 0}
    assert (len(counts), empty) == (11, {"_append_rules", "_holds", "_policies"})
    assert "certain" not in column(box.db, "SELECT seen FROM _access a WHERE subject = 'p2'")
    assert rows(box.db, "SELECT * FROM _access WHERE subject = 'p2'")
    assert types(box, "_audit")["subjects"] == "jsonb"
    assert types(box, "_streams")["created"] == "timestamp with time zone"


def test_views_keep_their_types(box: Sandbox) -> None:
    box.append(
        "raw",
        b'{"i": "9007199254740993", "r": 0.1, "t": 7, "b": "yes", "d": "2026-01-31", "j": [1],'
        b' "s": "2026-01-31T10:00:00.9Z", "n": "2026-01-31T10:00:00.123456789Z", "u": 1.5}',
    )
    fields = ", ".join(f"data ->> '{name}' AS {name}" for name in "irtbdjsnu")
    columns = "i integer, r real, t text, b boolean, d date, j json, s timestamp, n timestamp_ns"
    box.client.create_view("typed", f"SELECT {fields}, id + 0.5 AS x FROM raw", columns=columns)
    box.import_tables()
    ten = datetime(2026, 1, 31, 10, tzinfo=UTC)
    assert rows(box.db, "SELECT * FROM typed") == [
        (
            *(9007199254740993, 0.1, "7", True, date(2026, 1, 31), [1], ten),
            *(ten.replace(microsecond=123456), 1769853600123456789, "1.5", Decimal("0.5")),
        )
    ]


def test_decimals_are_numeric(box: Sandbox) -> None:
    box.append("raw", b'{"amount": -12.5}', b'{"amount": "9999999999.99"}')
    sql = "SELECT data ->> 'amount' AS amount FROM raw"
    box.client.create_view("charges", sql, columns="amount decimal(12,2)")
    box.import_tables()
    assert types(box, "charges") == {"amount": "numeric(12,2)"}
    assert column(box.db, "SELECT amount::text FROM charges") == ["-12.50", "9999999999.99"]


def test_a_numeric_column_keeps_every_digit(box: Sandbox) -> None:
    box.append("raw", b'{"v": "-12.50"}', b'{"v": 7}', b'{"v": "12345678901234567890.12"}')
    box.client.create_view("amounts", "SELECT data ->> 'v' AS v FROM raw")
    box.db.execute("CREATE FOREIGN TABLE amounts (v numeric(22,2)) SERVER kimberlite")
    expected = ["-12.50", "7.00", "12345678901234567890.12"]
    assert column(box.db, "SELECT v::text FROM amounts") == expected


def test_data_that_jsonb_cannot_hold_is_kept_in_bytes(box: Sandbox) -> None:
    unfit = [b"\xff\x00", b"secret text", b"", b'"\\u0000"', b'{"a": 1, "a": 2}', b"1e999999"]
    unfit += [b'[{"a": {"b": 1, "b": 1}}]', b"[" * 100_000 + b"]" * 100_000, b"{a: 1}"]
    box.append("mixed", *unfit, b'{"a:\\"": {"b\\\\": [":"]}}')
    box.import_tables()
    warnings: list[str | None] = []
    box.db.add_notice_handler(lambda notice: warnings.append(notice.message_primary))
    found = rows(box.db, "SELECT bytes, data FROM mixed")
    assert found[:-1] == [(data, None) for data in unfit]
    assert found[-1][1] == {'a:"': {"b\\": [":"]}}
    assert warnings == ['column "data" is NULL where jsonb cannot hold the data']
    assert "secret" not in box.postgres.log()


@pytest.mark.parametrize(
    ("value", "local"),
    [
        ('"secret"', "bigint"),
        ("1.5", "bigint"),
        ("2", "boolean"),
        ("9007199254740993", "float8"),
        ("1.234", "numeric(5,2)"),
        ('"secret"', "numeric"),
        ('"secret"', "date"),
        ('"secret"', "jsonb"),
        ('"secret\\u0000"', "text"),
        ("7", "bytea"),
        ("7", "timestamptz"),
        ("7", "point"),
    ],
)
def test_other_misfits_are_errors_without_the_value(box: Sandbox, value: str, local: str) -> None:
    box.append("raw", f'{{"v": {value}}}'.encode())
    box.client.create_view("untyped", "SELECT data ->> 'v' AS v FROM raw")
    box.db.execute(f"CREATE FOREIGN TABLE untyped (v {local}) SERVER kimberlite")
    with pytest.raises(psycopg.Error, match=r'column "v" (cannot be|has the unsupported)'):
        rows(box.db, "SELECT v FROM untyped")
    assert "secret" not in box.postgres.log()


def test_a_latin1_database_converts_text(
    cleanup: ExitStack, postgres: Postgres, server: Kimberlite
) -> None:
    box = Sandbox(cleanup, postgres, server, "LATIN1")
    box.append("café", NewEvent('{"é": "ü"}'.encode(), subject="é"), NewEvent(b"1", subject="€"))
    box.import_tables()
    sql = "SELECT subject, data FROM café WHERE subject = 'é' AND data ->> 'é' = 'ü'"
    assert rows(box.db, sql) == [("é", {"é": "ü"})]
    with pytest.raises(psycopg.errors.UntranslatableCharacter):
        rows(box.db, "SELECT subject FROM café")


def test_long_and_unusual_names_stay_distinct(box: Sandbox) -> None:
    names = ["é" * 40 + "a", "é" * 40 + "b", "a\"; DROP 'x\\ ?", "Order Items"]
    for name in names:
        box.append(name, name.encode())
    box.db.execute(IMPORT.format("public EXCEPT (_events, _removals, _streams, _views)"))
    quoted = column(box.db, f"SELECT quote_ident(t) FROM ({TABLES}) tables(t)")
    found = [column(box.db, f"SELECT bytes FROM {table}")[0].decode() for table in quoted]
    assert sorted(found) == sorted(names)


def test_import_selects_tables_and_rejects_unknown_names(box: Sandbox) -> None:
    box.append("Visits", b"1")
    box.append("other", b"1")
    for request in "public LIMIT TO (visits)", "public EXCEPT (visits)", "main":
        with pytest.raises(psycopg.Error, match=r"has no table|does not exist"):
            box.db.execute(IMPORT.format(request))
    box.db.execute(IMPORT.format('public LIMIT TO ("Visits")'))
    assert column(box.db, TABLES) == ["Visits"]


def test_altered_tables_work_and_are_read_only(box: Sandbox) -> None:
    box.add_visits(1)
    box.db.execute("ALTER TABLE visits DROP data; ALTER TABLE visits RENAME subject TO patient")
    assert column(box.db, "SELECT (v).patient FROM (SELECT v FROM visits v OFFSET 0) s") == ["p0"]
    for change in "INSERT INTO visits (id) VALUES (1)", "DELETE FROM visits", "TRUNCATE visits":
        with pytest.raises(psycopg.errors.FeatureNotSupported):
            box.db.execute(change)
    box.db.execute("ANALYZE visits")
    assert not rows(box.db, "SELECT 1 FROM pg_stats WHERE tablename = 'visits'")
    box.db.execute("ALTER TABLE visits ADD missing text")
    with pytest.raises(psycopg.Error, match="no such column"):
        rows(box.db, "SELECT missing FROM visits")
