"""The DB-API driver follows PEP 249, and results display safely in notebooks."""

from __future__ import annotations

import pickle
import secrets
from dataclasses import dataclass, field
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any, NamedTuple
from xml.etree import ElementTree

import pytest

from conftest import run_python
from kimberlite import Client, DataClass, NewEvent, QueryResult, QuerySyntaxError, dbapi

SEEN = datetime(2026, 1, 30, 10, 0, 0, 123456, timezone.utc)
SECOND = SEEN.replace(microsecond=0)
ENDLESS = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n)"


@pytest.fixture(params=[False, True], ids=["buffered", "streamed"])
def cursor(client: Client, request: pytest.FixtureRequest) -> dbapi.Cursor:
    client.append(client.create_stream("visits", DataClass.PHI), [NewEvent(b"{}", time=SEEN)])
    return dbapi.Connection(client).cursor(stream_results=request.param)


@pytest.mark.parametrize(
    ("column", "value"),
    [
        ("time", SECOND),
        ("time_ns AS x", SEEN),
        ("max(time) AS x_ns", SECOND),
        ("time + 0.5", SECOND + timedelta(seconds=0.5)),
        ("max(time) FILTER (WHERE id > 9)", None),
        ("id AS timestamp", 0),
        ("time - time", 0),
        ("time - unixepoch('2026-01-30')", 36000),
        ("time % 60", 0),
        ("time * 1000", SECOND.timestamp() * 1000),
        ("count(time)", 1),
        ("date(time)", "2026-01-30"),
    ],
)
def test_times_are_found_by_meaning(cursor: dbapi.Cursor, column: str, value: object) -> None:
    assert cursor.execute(f"-- a comment\nSELECT {column} FROM visits;").fetchall() == [(value,)]


@pytest.mark.parametrize("encrypted", [False, True])
def test_a_mistyped_path_or_tenant_is_not_created(tmp_path: Path, encrypted: bool) -> None:
    keys = tmp_path / "data.keys"
    keys.write_text(secrets.token_hex(32))
    keys.chmod(0o600)
    address = f"embedded:{tmp_path / 'clinic'}" + (f"?key_file={keys}" if encrypted else "")
    with pytest.raises(dbapi.OperationalError, match="there is no database"):
        dbapi.connect([address])
    assert not (tmp_path / "clinic").exists()
    dbapi.connect([address], if_missing="create").close()
    with dbapi.connect([address]) as connection:
        assert connection.cursor().execute("SELECT count(*) FROM _events").fetchall() == [(0,)]
    with pytest.raises(dbapi.OperationalError, match="no tenant 2"):
        dbapi.connect([address], tenant_id=2)


def test_a_fetched_time_equals_its_column(cursor: dbapi.Cursor) -> None:
    for column in "timestamp", "timestamp_ns", "time", "time_ns":
        row = cursor.execute(f"SELECT {column} FROM visits").fetchone()
        assert list(cursor.execute(f"SELECT {column} = ?1, {column} > ?1 FROM visits", row)) == [
            (1, 0)
        ]


def test_an_empty_result_has_types(cursor: dbapi.Cursor) -> None:
    cursor.execute("SELECT id, time, data, text, data ->> 'x' FROM visits WHERE 0")
    codes: list[object] = [column[1] for column in cursor.description or ()]
    assert codes == [dbapi.NUMBER, dbapi.DATETIME, dbapi.BINARY, dbapi.STRING, None]
    assert codes[0] != dbapi.STRING


def test_fetches_share_one_position(cursor: dbapi.Cursor) -> None:
    cursor.execute(f"{ENDLESS} SELECT i FROM n LIMIT :rows", {"rows": 3000})
    assert (cursor.fetchone(), next(cursor), cursor.fetchmany(0)) == ((1,), (2,), [])
    cursor.arraysize = 2
    assert cursor.fetchmany() == [(3,), (4,)]
    assert cursor.fetchall() == [(i,) for i in range(5, 3001)]
    assert (cursor.fetchone(), cursor.fetchall()) == (None, [])


def test_constructors_make_valid_parameters(cursor: dbapi.Cursor) -> None:
    sql = "SELECT time = ?, date(time) = ?, time(time) = ?, data = ?, '%s?' FROM visits"
    ticks = SECOND.timestamp()
    for times in (
        (dbapi.Timestamp(2026, 1, 30, 10, 0, 0), dbapi.Date(2026, 1, 30), dbapi.Time(10, 0, 0)),
        (dbapi.TimestampFromTicks(ticks), dbapi.DateFromTicks(ticks), dbapi.TimeFromTicks(ticks)),
    ):
        assert cursor.execute(sql, (*times, dbapi.Binary(b"{}"))).fetchone() == (1, 1, 1, 1, "%s?")


@pytest.mark.parametrize(
    ("sql", "params", "error"),
    [
        ("DELETE FROM visits", None, dbapi.OperationalError),
        ("SELECT time + (id + 1) * 1e15 FROM visits", None, dbapi.DataError),
        ("SELECT * FROM missing", None, dbapi.ProgrammingError),
        ("SELECT ?", "x", dbapi.ProgrammingError),
        ("SELECT ?", [], dbapi.ProgrammingError),
        ("SELECT ?", [datetime(2026, 1, 1)], dbapi.ProgrammingError),
        (
            f"{ENDLESS} SELECT zeroblob(9999), abs(-9223372036854775500 - i) FROM n",
            None,
            dbapi.OperationalError,
        ),
    ],
)
def test_an_error_leaves_no_rows(
    cursor: dbapi.Cursor, sql: str, params: Any, error: type[Exception]
) -> None:
    cursor.execute("EXPLAIN QUERY PLAN SELECT 1")
    with pytest.raises(error):
        cursor.execute(sql, params).fetchall()
    with pytest.raises(dbapi.ProgrammingError, match="no result"):
        cursor.fetchall()


def test_error_offsets_refer_to_the_statement(cursor: dbapi.Cursor) -> None:
    with pytest.raises(dbapi.ProgrammingError) as caught:
        cursor.execute("SELECT FROM")
    assert isinstance(caught.value.__cause__, QuerySyntaxError)
    assert caught.value.__cause__.value == 7


def test_closing_stops_queries_but_not_a_borrowed_client(client: Client) -> None:
    cursors = []
    for _ in range(10):
        with dbapi.Connection(client) as connection:
            cursors.append(connection.cursor(stream_results=True))
            cursors[-1].execute(f"{ENDLESS} SELECT zeroblob(9999) FROM n").fetchone()
    for call in cursors[0].fetchone, connection.cursor, connection.commit:
        with pytest.raises(dbapi.InterfaceError):
            call()


def test_the_drivers_load_only_on_demand() -> None:
    modules = run_python("import sys, kimberlite; print(*sys.modules)")
    assert not any(name in modules for name in ("dbapi", "sqlalchemy", "html"))
    run_python("import sys; sys.modules['sqlalchemy'] = None; import kimberlite.dbapi")


def displayed(result: QueryResult[Any]) -> tuple[list[list[str]], str | None]:
    page = ElementTree.fromstring(f"<div>{result._repr_html_()}</div>")
    return [["".join(cell.itertext()) for cell in row] for row in page.iter("tr")], page[1].text


def test_tables_are_escaped(client: Client) -> None:
    text = "<script>a & b</script>"
    result = client.query(f'SELECT ? AS "{text}", ? AS x, NULL AS x', [text, b"<b>\xff"])
    assert displayed(result) == ([[text, "x", "x"], [text, r"b'<b>\xff'", "NULL"]], "1 row")
    assert displayed(pickle.loads(pickle.dumps(result))) == displayed(result)
    assert displayed(client.query("SELECT 1 WHERE 0")) == ([["1"]], "0 rows")


def test_tables_are_bounded(client: Client) -> None:
    result = client.query(f"{ENDLESS} SELECT ?{', i' * 39} FROM n LIMIT 1000", ["<" * 999])
    rows, summary = displayed(result)
    assert rows[-1] == ["<" * 200 + "…"] + ["50"] * 29
    assert summary == "50 of 1,000 rows, 30 of 40 columns"


def test_tables_show_the_fields_of_row_types(client: Client) -> None:
    class Pair(NamedTuple):
        b: int
        a: int

    @dataclass
    class Secret:
        b: int
        a: int = field(repr=False)

    sql = "SELECT 1 AS a, 2 AS b"
    assert displayed(client.query(sql, row_type=Pair))[0] == [["b", "a"], ["2", "1"]]
    assert displayed(client.query(sql, row_type=Secret))[0] == [["b"], ["2"]]
