"""Arrow: results, cursors, pages and streams as columns in pyarrow, pandas and polars."""

from __future__ import annotations

import asyncio
import gc
import pickle
import sys
import threading
from typing import Any

import pytest

from conftest import run_python
from kimberlite import (
    AsyncClient,
    Client,
    ClosedError,
    DataClass,
    InvalidArgumentError,
    NewEvent,
    QueryExecutionError,
    StreamId,
    _arrow,
)
from kimberlite._steps import in_thread

pa: Any = pytest.importorskip("pyarrow")

ALL = (
    "SELECT 1 AS i, 0.5 AS f, 'ä' AS s, x'00ff' AS b, NULL AS n"
    " UNION ALL SELECT NULL, NULL, NULL, NULL, NULL UNION ALL SELECT -2, 1.5, '', x'', NULL"
)


def filled(client: Client, stream: StreamId, events: int = 30_000) -> list[bytes]:
    data = [b"%d" % i * (i % 7) for i in range(events)]
    for start in range(0, events, 10_000):
        client.append(stream, data[start : start + 10_000])
    return data


def test_a_result_as_columns(client: Client) -> None:
    """Each column has the type of its values, and nulls stay nulls; rows can still be read."""
    result = client.query(ALL)
    table = result.to_arrow()
    types = [pa.int64(), pa.float64(), pa.string(), pa.binary(), pa.null()]
    assert table.schema.types == types
    assert table.schema.names == ["i", "f", "s", "b", "n"]
    rows = [tuple(row.values()) for row in table.to_pylist()]
    assert rows == [row.as_tuple() for row in result]
    assert len(result) == 3
    assert result.to_arrow() == table


def test_empty_results(client: Client, stream: StreamId) -> None:
    """Without rows a column has its declared type, or the null type."""
    assert client.stream_info(stream).next_offset == 0
    table = client.query("SELECT id, data, text, 1 AS one FROM events").to_arrow()
    assert table.num_rows == 0
    assert table.schema.types == [pa.int64(), pa.binary(), pa.string(), pa.null()]


def test_mixed_columns(client: Client) -> None:
    """Values that fit into one wider type are converted; any other mixture is an error that names
    row and column.
    """
    wide = client.query("SELECT 1 AS a, 'x' AS b UNION ALL SELECT 0.5, x'ff'").to_arrow()
    assert wide.to_pydict() == {"a": [1.0, 0.5], "b": [b"x", b"\xff"]}
    odd = client.query("SELECT 1 AS fine, 1 AS odd UNION ALL SELECT 2, 'secret'")
    with pytest.raises(InvalidArgumentError, match=r'row 1, column 1 \("odd"\)') as caught:
        odd.to_arrow()
    assert "secret" not in str(caught.value)
    assert odd[1]["odd"] == "secret"
    with pytest.raises(InvalidArgumentError, match="row 0"):
        client.query(f"SELECT {2**53 + 1} AS a UNION ALL SELECT 0.5").to_arrow()


def test_requested_types(client: Client) -> None:
    """A consumer can request the types of a result or a cursor."""
    schema = pa.schema([("i", pa.float64()), ("n", pa.string())])
    sql = "SELECT 7 AS i, NULL AS n"
    for source in (client.query(sql), client.query_cursor(sql)):
        table = pa.RecordBatchReader.from_stream(source, schema).read_all()
        assert table.schema.types == schema.types
        assert table.to_pydict() == {"i": [7.0], "n": [None]}
    with pytest.raises(InvalidArgumentError, match="2 columns"):
        pa.RecordBatchReader.from_stream(client.query(sql), pa.schema([("i", pa.int64())]))


def test_a_cursor_as_columns(client: Client, stream: StreamId) -> None:
    """A cursor's batches arrive one by one and outlive it; a value of another type ends it with an
    error.
    """
    data = filled(client, stream)
    batches = list(pa.RecordBatchReader.from_stream(client.query_cursor("SELECT * FROM events")))
    assert len(batches) > 1
    table = pa.Table.from_batches(batches)
    assert table["id"].to_pylist() == list(range(len(data)))
    assert table["data"].to_pylist() == data
    sql = "SELECT CASE WHEN id < 29999 THEN id ELSE 'x' END AS odd FROM events ORDER BY id"
    reader = pa.RecordBatchReader.from_stream(client.query_cursor(sql))
    with pytest.raises(pa.ArrowInvalid, match=r'row 29999, column 0 \("odd"\)'):
        reader.read_all()


def test_a_cursor_that_is_closed_or_read(client: Client, stream: StreamId) -> None:
    """Closing a cursor ends its stream; a cursor cannot be exported while fetched rows are
    undelivered.
    """
    filled(client, stream)
    cursor = client.query_cursor("SELECT id FROM events")
    reader = pa.RecordBatchReader.from_stream(cursor)
    first = reader.read_next_batch()
    cursor.close()
    with pytest.raises((pa.ArrowException, OSError), match="CLOSED"):
        reader.read_all()
    assert first["id"][0].as_py() == 0
    with pytest.raises(ClosedError):
        cursor.to_arrow()
    cursor = client.query_cursor("SELECT id FROM events")
    assert next(iter(cursor))["id"] == 0
    with pytest.raises(InvalidArgumentError, match="read it either as rows or as Arrow"):
        cursor.to_arrow()


@pytest.mark.parametrize("size", [10, 1000])
def test_a_page_as_columns(client: Client, stream: StreamId, size: int) -> None:
    """A page has offsets, times and data, whether it was copied, used in place or pickled."""
    events = [b"%d" % (i % 10) * (size + i % 3) for i in range(100)]
    client.append(stream, events)
    page = client.read(stream, from_offset=3)
    table = page.to_arrow()
    assert table.schema.types == [pa.uint64(), pa.timestamp("ns", "UTC"), pa.binary()]
    assert table["offset"].to_pylist() == list(range(3, 100))
    assert table["data"].to_pylist() == events[3:]
    assert table["timestamp"].cast(pa.int64()).to_pylist() == list(page.timestamps_ns)
    assert pickle.loads(pickle.dumps(page)).to_arrow() == table
    assert client.read(stream, from_offset=100).to_arrow().num_rows == 0


def test_a_stream_as_columns(client: Client, stream: StreamId) -> None:
    """A stream yields one batch per page, and can be read repeatedly."""
    data = filled(client, stream)
    events = client.event_table(stream, 5, page_events=1000)
    table = events.to_arrow()
    assert table["offset"].to_pylist() == list(range(5, len(data)))
    assert table["data"].to_pylist() == data[5:]
    assert table["data"].num_chunks == 30
    client.append(stream, [b"more"])
    assert events.to_arrow().num_rows == table.num_rows + 1


def test_attributes_as_columns(client: Client, stream: StreamId) -> None:
    """Attribute columns are optional, and have the same types in pages that lack them."""
    full = NewEvent(b"", type="t", subject="é", event_id="1", time_ns=-5, metadata='{"a":1}')
    client.append(stream, [b"", b"", NewEvent(b"", subject="s", time_ns=0), full])
    table = client.event_table(stream, attributes=True, page_events=2).to_arrow()
    table.validate(full=True)
    assert table.select([0, 1, 2]) == client.event_table(stream).to_arrow()
    assert table.select([3, 4, 5, 7]).to_pydict() == {
        "type": [None, None, None, "t"],
        "subject": [None, None, "s", "é"],
        "event_id": [None, None, None, "1"],
        "metadata": [None, None, None, '{"a":1}'],
    }
    assert table["time"].type == pa.timestamp("ns", "UTC")
    assert table["time"].cast(pa.int64()).to_pylist() == [None, None, 0, -5]
    assert client.event_table(stream, types="t", attributes=True).to_arrow() == table.slice(3)
    assert client.event_table(stream, 4, attributes=True).to_arrow() == table.slice(4)


@pytest.mark.parametrize("rows", [0, 2, 100_000])
def test_cast_decides_the_type(client: Client, rows: int) -> None:
    """A CAST fixes a column's type, whether its values come late, are all NULL or are absent."""
    sql = """
        WITH RECURSIVE n(i, late) AS (
            SELECT 1, NULL UNION ALL SELECT i + 1, iif(i = 99999, 1.5, NULL) FROM n LIMIT ?)
        SELECT * FROM (
            SELECT CAST(late AS INTEGER) a, CAST(late AS REAL) b, CAST(late AS TEXT) c,
                CAST(late AS BLOB) d, CAST(coalesce(late, i) AS NUMERIC) e FROM n)"""
    table = client.query_cursor(sql, [rows]).to_arrow()
    assert table.schema.types == [pa.int64(), pa.float64(), pa.string(), pa.binary(), pa.float64()]
    assert table.num_rows == rows
    assert client.query(sql, [rows]).to_arrow() == table


def test_a_schema_consumes_no_rows(client: Client, stream: StreamId) -> None:
    """Rows and errors that were read ahead for the schema are still delivered."""
    count = len(filled(client, stream))
    cursor = client.query_cursor("SELECT id, iif(id > 25000, 'x', NULL) AS late FROM events")
    for _ in range(2):
        assert pa.schema(cursor).types == [pa.int64(), pa.string()]
    assert [row["id"] for row in cursor] == list(range(count))
    cursor = client.query_cursor("SELECT id, json(iif(id > 25000, '{', NULL)) FROM events")
    with pytest.raises(QueryExecutionError):
        pa.schema(cursor)
    with pytest.raises(QueryExecutionError):
        list(cursor)


def test_duckdb(client: Client, stream: StreamId) -> None:
    """DuckDB reads every source. A second scan of a cursor fails instead of missing rows."""
    duckdb = pytest.importorskip("duckdb")
    count = len(filled(client, stream))
    sql = 'SELECT id + 0 AS "offset", data FROM events'
    total = 'SELECT count(*), sum("offset") FROM source'
    page = client.read(stream, max_events=count)
    with duckdb.connect() as database:
        for source in page, client.event_table(stream), client.query(sql), client.query_cursor(sql):
            database.register("source", source)
            assert database.sql(total).fetchall() == [(count, sum(range(count)))]
        with pytest.raises(Exception, match=r"closed|only once"):
            database.sql(total).fetchall()
        database.register("source", client.query_cursor(sql))
        twice = 'SELECT max("offset") FROM source UNION ALL SELECT count(DISTINCT data) FROM source'
        with pytest.raises(Exception, match=r"closed|only once"):
            database.sql(twice).fetchall()


def test_pandas_and_polars(client: Client, stream: StreamId) -> None:
    """Results, cursors, pages and streams can be converted to data frames with the same values."""
    pytest.importorskip("pandas")
    pytest.importorskip("polars")
    client.append(stream, [b"a", b"bc"])
    sources: list[Any] = [
        client.query("SELECT id AS offset, data FROM events"),
        client.query_cursor("SELECT id AS offset, data FROM events"),
        client.read(stream),
        client.event_table(stream),
    ]
    for source in sources:
        is_cursor = type(source).__name__ == "Cursor"
        frame = source.to_polars()
        assert frame["data"].to_list() == [b"a", b"bc"]
        assert frame["offset"].to_list() == [0, 1]
        if not is_cursor:
            panda = source.to_pandas()
            assert list(panda["data"]) == [b"a", b"bc"]
            assert list(panda["offset"]) == [0, 1]


def test_pandas_keeps_large_integers(client: Client) -> None:
    """An identifier that float64 would round stays whole beside NULL; small ones are as pandas
    makes them."""
    pytest.importorskip("pandas")
    rows = "SELECT 175928847299117063 AS id, 7 AS small UNION ALL SELECT NULL, NULL"
    frame = client.query(rows).to_pandas()
    assert frame["id"][0] == 175928847299117063
    assert frame["id"].isna().tolist() == [False, True]
    assert frame["small"].dtype == "float64"


def test_columns_on_asyncio(monkeypatch: pytest.MonkeyPatch) -> None:
    """On asyncio, tables and cursors provide columns without blocking the loop, also to consumers
    of PyCapsules; mixed types raise the same errors."""
    loop_ran = threading.Event()
    read_table = _arrow._table

    def read_after_the_loop_ran(source: Any) -> Any:
        assert loop_ran.wait(60), "the conversion blocks the loop"
        return read_table(source)

    monkeypatch.setattr(_arrow, "_table", read_after_the_loop_ran)

    async def main() -> None:
        async with await AsyncClient.connect(["memory:"], 1) as client:
            stream = await client.create_stream("events", DataClass.NON_PHI)
            await client.append(stream, [b"%d" % n for n in range(1000)])
            table = client.event_table(stream, 10, page_events=100)
            reading = asyncio.ensure_future(table.to_arrow())
            await asyncio.sleep(0)
            loop_ran.set()
            assert (await reading)["offset"].to_pylist() == list(range(10, 1000))
            reader = pa.RecordBatchReader._import_from_c_capsule(table.__arrow_c_stream__())
            assert reader.read_all() == reading.result()
            wide = await client.event_table(stream, attributes=True).to_arrow()
            assert wide["subject"].null_count == 1000
            cursor = await client.query_cursor("SELECT id FROM events ORDER BY id")
            assert (await cursor.to_arrow())["id"].to_pylist() == list(range(1000))
            for package in ("pandas", "polars"):
                pytest.importorskip(package)
                cursor = await client.query_cursor("SELECT id FROM events")
                assert len(await getattr(cursor, f"to_{package}")()) == 1000
                assert len(await getattr(table, f"to_{package}")()) == 990
            mixed = await client.query_cursor("SELECT 1 AS a UNION ALL SELECT 'b' AS a")
            with pytest.raises(pa.ArrowInvalid, match="row 1, column 0"):
                await mixed.to_arrow()
            begun = await client.query_cursor("SELECT id FROM events")
            async for _ in begun:
                break
            with pytest.raises(InvalidArgumentError, match="either as rows or as Arrow"):
                await begun.to_arrow()
            begun.close()
            with pytest.raises(ClosedError):
                await begun.to_arrow()

    asyncio.run(main())


def test_cancelled_columns_end() -> None:
    """A task that is cancelled while another thread works for it stops that thread and waits for
    its end; stopping a table or a cursor ends the wait for its columns with an error."""

    async def main() -> None:
        begun, stopped = threading.Event(), threading.Event()

        def work() -> None:
            begun.set()
            stopped.wait()

        task = asyncio.ensure_future(in_thread(work, stopped.set))
        while not begun.is_set():
            await asyncio.sleep(0)
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
        async with await AsyncClient.connect(["memory:"], 1) as client:
            stream = await client.create_stream("events", DataClass.NON_PHI)
            await client.append(stream, [b"x"] * 10)
            cursor = await client.query_cursor("SELECT id FROM events")
            for source in (cursor, client.event_table(stream)):
                columns, stop = source._stoppable()
                stop()
                reader = pa.RecordBatchReader._import_from_c_capsule(columns)
                with pytest.raises(Exception, match="CLOSED"):
                    reader.read_all()
            assert len(await client.event_table(stream).to_arrow()) == 10

    asyncio.run(main())


def test_a_missing_package_is_named(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    """If an optional package is missing, the error says what to install; none is imported before it
    is used.
    """
    result = client.query("SELECT 1 AS a")
    for package in ("pyarrow", "pandas", "polars"):
        with monkeypatch.context() as context:
            context.setitem(sys.modules, package, None)
            method = "to_arrow" if package == "pyarrow" else f"to_{package}"
            with pytest.raises(ImportError, match=f"pip install {package}$"):
                getattr(result, method)()
    code = "import kimberlite, sys; print([m for m in ('pyarrow', 'pandas') if m in sys.modules])"
    assert run_python(code).strip() == "[]"


def test_unused_streams_are_released(client: Client, stream: StreamId) -> None:
    """A stream that no consumer used is released, and so is one whose consumer failed."""
    client.append(stream, [b"x"] * 10)
    for _ in range(100):
        client.query("SELECT id FROM events").__arrow_c_stream__()
        client.event_table(stream).__arrow_c_stream__()
    held = client.read(stream).__arrow_c_stream__()
    gc.collect()
    client.read(stream).to_arrow()
    assert len(_arrow._streams) <= 2
    assert pa.RecordBatchReader._import_from_c_capsule(held).read_all().num_rows == 10


def test_a_pickled_result_has_only_rows(client: Client) -> None:
    """Pickling a result keeps its rows."""
    result = pickle.loads(pickle.dumps(client.query("SELECT 1 AS a")))
    assert result[0]["a"] == 1
    with pytest.raises(TypeError, match="pickled"):
        result.to_arrow()


def test_columns_outlive_everything() -> None:
    """Arrays remain valid after the client is closed and the library is shut down."""
    code = """
import kimberlite, pyarrow
with kimberlite.Client.connect(["memory:"], 1) as client:
    stream = client.create_stream("s", kimberlite.DataClass.NON_PHI)
    client.append(stream, [b"x" * 1000] * 1000)
    tables = [client.event_table(stream).to_arrow(), client.read(stream).to_arrow(),
              client.query("SELECT data FROM s").to_arrow()]
    kept = client.query("SELECT data FROM s").__arrow_c_stream__()
for table in tables:
    assert table["data"].to_pylist() == [b"x" * 1000] * 1000
print("whole")
"""
    assert run_python(code).strip() == "whole"
