"""Imported tables have the right types, and a value that does not fit is never changed."""

from __future__ import annotations

import json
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


def test_data_that_is_not_json_is_null_and_kept_in_bytes(box: Sandbox) -> None:
    unfit = [b"\xff\x00", b"secret text", b"", b"{a: 1}", b'{"a": 1', b"\0\0\x001", b"NaN"]
    box.append("mixed", *unfit, b'{"a:\\"": {"b\\\\": [":"]}}')
    box.import_tables()
    warnings = box.notices()
    found = rows(box.db, "SELECT bytes, data FROM mixed")
    assert found[:-1] == [(data, None) for data in unfit]
    assert found[-1][1] == {'a:"': {"b\\": [":"]}}
    assert warnings == ['column "data" is NULL where jsonb cannot hold the data']
    assert "secret" not in box.postgres.log()
    box.db.execute("ALTER TABLE mixed ALTER data OPTIONS (or_null 'false')")
    with pytest.raises(psycopg.DataError, match='at offset 0 of stream "mixed"'):
        rows(box.db, "SELECT data FROM mixed")


def test_json_that_jsonb_rejects_fails_and_names_the_event(box: Sandbox) -> None:
    notes = [b'"secret\\u0000"', b'"\\ud83d"', b"1e999999", b'1, "note": 2', b'[{"b": 1, "b": 1}]']
    notes += [b"NaN", b"-Infinity", b'"a\tb"', b'"\xe9"', b"[" * 100_000 + b"]" * 100_000]
    unfit = [b'{"amount": 100, "note": %s}' % note for note in notes] + [b'"\\u0000"']
    box.append("bills", b'{"amount": 100}', b"not JSON", *unfit)
    box.client.create_view("copies", "SELECT id + 7000 AS id, data FROM bills")
    box.import_tables()
    total = "SELECT sum((data ->> 'amount')::int) FROM"
    for table in "bills", "_events":
        assert column(box.db, f"{total} {table} WHERE id < 2") == [100]
        for offset in range(2, 2 + len(unfit)):
            with pytest.raises(psycopg.DataError, match=f'at offset {offset} of stream "bills"'):
                rows(box.db, f"{total} {table} WHERE id >= {offset}")
        with pytest.raises(psycopg.DataError, match='at offset 2 of stream "bills"'):
            rows(box.db, f"{total} {table}")
    with pytest.raises(psycopg.DataError, match='"data" in "copies" cannot'):
        rows(box.db, f"{total} copies")
    assert column(box.db, "SELECT bytes FROM bills WHERE id >= 2") == unfit
    assert "secret" not in box.postgres.log()
    box.db.execute("ALTER TABLE bills ALTER data OPTIONS (or_null 'true')")
    assert column(box.db, f"{total} bills") == [100]


def test_conditions_never_hide_an_event_that_matches(box: Sandbox) -> None:
    """Whether Kimberlite, the join's store or PostgreSQL evaluates the condition."""
    box.append("bills", b'{"k": "a"}', b'{"k": "b", "note": "\\u0000"}', b'{"k": "b"}')
    box.import_tables()
    box.switch_at_once("bills")
    lookups = "SELECT (SELECT count(*) FROM bills WHERE data ->> 'k' = k) FROM unnest(%s::text[]) k"
    assert column(box.db, lookups, ["a", "c", "a"]) == [1, 0, 1]
    with pytest.raises(psycopg.DataError, match="at offset 1 of"):
        rows(box.db, lookups, ["a", "c", "b"])
    by_id = "SELECT (SELECT data ->> 'k' FROM bills WHERE id = i) FROM unnest(%s::bigint[]) i"
    assert column(box.db, by_id, [0, 2, 0]) == ["a", "b", "a"]
    with pytest.raises(psycopg.DataError, match="at offset 1 of"):
        rows(box.db, by_id, [0, 2, 1])
    for condition in "data ->> 'k' = 'b'", "data ->> 'k' LIKE 'b'", "data IS NULL":
        with pytest.raises(psycopg.DataError, match="at offset 1 of"):
            rows(box.db, f"SELECT count(*) FROM bills WHERE {condition}")


def test_metadata_that_jsonb_rejects_fails_unless_it_may_be_null(box: Sandbox) -> None:
    unfit = ['"\\u0000"', '"\\ud800"', '"\\udc00\\ud800"', "1e999999", '1, "v": 2']
    texts = [f'{{"k": "a", "v": {value}}}' for value in [*unfit, "1"]]
    box.append("visits", *(NewEvent(b"{}", metadata=text) for text in texts))
    box.client.create_view("strict", "SELECT metadata FROM visits", columns="metadata json")
    box.import_tables()
    warnings = box.notices()
    for table in "visits", "_events":
        for offset in range(len(unfit)):
            with pytest.raises(psycopg.DataError, match=f'at offset {offset} of stream "visits"'):
                rows(box.db, f"SELECT metadata FROM {table} WHERE id = {offset}")
        box.db.execute(f"ALTER TABLE {table} ALTER metadata OPTIONS (or_null 'true')")
        assert len(rows(box.db, f"SELECT * FROM {table}")) == 6
        assert column(box.db, f"SELECT id FROM {table} WHERE metadata IS NULL") == [0, 1, 2, 3, 4]
        assert column(box.db, f"SELECT id FROM {table} WHERE metadata ->> 'k' = 'a' LIMIT 1") == [5]
    assert set(warnings) == {'column "metadata" is NULL where jsonb cannot hold the data'}
    box.db.execute("ALTER TABLE visits ADD exact bytea OPTIONS (column_name 'metadata')")
    assert column(box.db, "SELECT convert_from(exact, 'UTF8') FROM visits") == texts
    with pytest.raises(psycopg.Error, match="cannot be represented as jsonb"):
        rows(box.db, "SELECT metadata FROM strict")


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
    with pytest.raises(psycopg.Error, match=r'column "v" (in "untyped"|has the unsupported)'):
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


@pytest.mark.parametrize("encoding", ["SQL_ASCII", "LATIN1", "EUC_JP"])
def test_an_encoding_preserves_a_value_or_fails(
    cleanup: ExitStack, postgres: Postgres, server: Kimberlite, encoding: str
) -> None:
    box = Sandbox(cleanup, postgres, server, encoding)
    held = {"ü": "Müller \\u00fc"}
    unfit = [
        b'"\\u0000"',
        b'"\\ud800"',
        b'"\\ud800\\u00fc"',
        b'"\\u00f"',
        b"\\u00fc",
        b"\xff",
        b"\\",
    ]
    box.append("held", json.dumps(held).encode(), *unfit)
    for name, escapes in ("escaped", True), ("raw", False):
        text = json.dumps({"v": "😀"}, ensure_ascii=escapes)
        box.append(name, NewEvent(text.encode(), metadata=text, subject="😀"))
    box.client.create_view("fields", "SELECT data ->> 'v' AS v, data -> 'v' AS j FROM escaped")
    box.import_tables()
    box.db.execute("ALTER TABLE fields ALTER j TYPE jsonb")
    for offset in 1, 2, 3:
        with pytest.raises(psycopg.DataError, match=f"at offset {offset} of"):
            rows(box.db, f"SELECT data FROM held WHERE id = {offset}")
    assert column(box.db, "SELECT data FROM held WHERE id > 3") == [None] * 4
    box.db.execute("ALTER TABLE held ALTER data OPTIONS (or_null 'true')")
    assert column(box.db, "SELECT data FROM held") == [held, *[None] * len(unfit)]
    assert column(box.db, "SELECT id FROM held WHERE data ->> 'ü' = %s", held["ü"]) == [0]
    sources = ["subject FROM raw", "v FROM fields", "j #>> '{}' FROM fields"]
    sources += [f"{c} ->> 'v' FROM {t}" for c in ("data", "metadata") for t in ("escaped", "raw")]
    for source in sources:
        if encoding == "SQL_ASCII":
            assert column(box.db, f"SELECT {source}") == ["😀"]
        else:
            with pytest.raises(psycopg.errors.UntranslatableCharacter):
                rows(box.db, f"SELECT count(v) FROM (SELECT {source}) s(v)")
    for local in ("date", "numeric") if encoding != "SQL_ASCII" else ():
        box.db.execute(f"ALTER TABLE fields ALTER v TYPE {local}")
        with pytest.raises(psycopg.errors.UntranslatableCharacter):
            rows(box.db, "SELECT v FROM fields")


def test_a_character_that_the_encoding_would_change_is_an_error(
    cleanup: ExitStack, postgres: Postgres, server: Kimberlite
) -> None:
    """EUC_JP has one code for the broken bar and its fullwidth form."""
    box = Sandbox(cleanup, postgres, server, "EUC_JP")
    box.append("visits", NewEvent(b"1", subject="\u00a6"), NewEvent(b"1", subject="\uffe4"))
    box.import_tables()
    with pytest.raises(psycopg.errors.UntranslatableCharacter, match="no exact equivalent"):
        rows(box.db, "SELECT count(DISTINCT subject) FROM visits")


def test_parameters_and_names_that_cannot_be_converted_are_errors(
    cleanup: ExitStack, postgres: Postgres, server: Kimberlite
) -> None:
    box = Sandbox(cleanup, postgres, server, "SQL_ASCII")
    box.append("é" * 30 + "aé" * 3, b"1")
    box.add_visits()
    box.switch_at_once("visits")
    assert len(column(box.db, TABLES)) == 13
    for sql in (
        "SELECT id FROM visits WHERE subject = E'\\xfc'",
        "SELECT id FROM visits WHERE data ->> 'mrn' IN ('a', E'\\xfc')",
        "SELECT id FROM visits WHERE data ->> E'\\xfc' = 'a'",
        "SELECT (SELECT min(id) FROM visits WHERE subject = s)"
        " FROM unnest(E'{a,b,\\xfc}'::text[]) s",
        "SET LOCAL kimberlite.purpose = E'\\xfc'; SELECT id FROM visits",
        "ALTER TABLE visits OPTIONS (SET table_name E'\\xfc'); SELECT id FROM visits",
    ):
        with pytest.raises(psycopg.errors.CharacterNotInRepertoire):
            box.db.execute(sql)

    box = Sandbox(cleanup, postgres, server, "LATIN1")
    box.append("€", b"1")
    box.append("visits", b"1")
    box.client.create_view("prices", 'SELECT id AS "€" FROM visits')
    for request in "public EXCEPT (prices)", "public LIMIT TO (prices)":
        with pytest.raises(psycopg.errors.UntranslatableCharacter):
            box.db.execute(IMPORT.format(request))
    box.db.execute(IMPORT.format("public LIMIT TO (visits)"))
    assert column(box.db, TABLES) == ["visits"]


def test_reserved_and_colliding_names_are_renamed(box: Sandbox) -> None:
    long = "x" * 70
    box.append(long, b"1")
    box.db.execute(IMPORT.format("public EXCEPT (_events, _removals, _streams, _views)"))
    [shortened] = column(box.db, TABLES)
    box.db.execute(f"DROP FOREIGN TABLE {shortened}")
    box.append(shortened, b"2")
    names = {name: f"{name}_" for name in ("cmin", "xmin", "xmax", "ctid", "tableoid", "")}
    names |= {"cmax": "cmax_3", "cmax_": "cmax_", "cmax_2": "cmax_2", "oid": "oid"}
    second = f"{shortened[:53]}{shortened[54:]}2"
    names |= {long: second, shortened: shortened}
    selected = ", ".join(f'{number} AS "{name}"' for number, name in enumerate(names))
    box.client.create_view("doses", f"SELECT {selected}")
    notices = box.notices()
    box.import_tables()
    assert list(types(box, "doses")) == list(names.values())
    assert rows(box.db, "SELECT * FROM doses") == [tuple(range(len(names)))]
    assert column(box.db, f"SELECT data FROM {second} UNION ALL SELECT data FROM {shortened}") == [
        1,
        2,
    ]
    assert '"cmax" is reserved, and is named "cmax_3"' in notices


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
