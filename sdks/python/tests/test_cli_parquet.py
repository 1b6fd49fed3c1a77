"""PyArrow, pandas and Polars read the Parquet files that the CLI writes."""

from __future__ import annotations

import gzip
import json
import subprocess
import sys
from datetime import date, datetime, timezone
from io import BytesIO
from pathlib import Path
from typing import Any

import pandas as pd
import polars as pl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from built import CLI
from kimberlite import Client, DataClass, NewEvent, SystemEventType

pytestmark = pytest.mark.skipif(not CLI.exists(), reason="needs the CLI")

SEEN_NS = 1_769_769_015_123_456_789
MICROS, NANOS = "timestamp[us, tz=UTC]", "timestamp[ns, tz=UTC]"
NUMBERS = "WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r WHERE n < {}) "


@pytest.fixture(autouse=True)
def commit_ns(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> int:
    """Creates a database in the working directory, and returns its events' commit time."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KIMBERLITE_ADDRESS", "embedded:db")
    with Client.connect(["embedded:db?allow_removal=true"], 1) as client:
        visits = client.create_stream("visits", DataClass.PHI)
        full = NewEvent(
            b"a", type="seen", subject="é", event_id="1", time_ns=SEEN_NS, metadata="{}"
        )
        client.append(visits, [NewEvent(b"\xff", time_ns=-1), full, NewEvent(b"x", subject="gone")])
        client.erase_subject("ticket", "gone")
        client.place_hold("case")
        return client.read(visits)[0].timestamp_ns


def run(*arguments: str, error: str = "") -> bytes:
    done = subprocess.run([CLI, *arguments], capture_output=True, check=False)
    assert (done.returncode != 0) == bool(error), done.stderr
    assert error in done.stderr.decode()
    return done.stdout


def table_of(*arguments: str) -> Any:
    """Also checks that Polars reads the same table."""
    data = run(*arguments, "--format", "parquet")
    table = pq.ParquetFile(BytesIO(data)).read()
    # Polars 1 may reject the column order of floats: https://github.com/pola-rs/polars/issues/27893
    use_pyarrow = pl.__version__.startswith("1.") and "double" in types_of(table)
    frame, expected = pl.read_parquet(data, use_pyarrow=use_pyarrow), pl.DataFrame(table)
    # Polars reads a column that has only NULLs as Int32.
    frame, expected = frame.cast({pl.Null: pl.Int32}), expected.cast({pl.Null: pl.Int32})
    assert frame.schema == expected.schema
    assert frame.equals(expected)
    return table


def types_of(table: Any) -> list[str]:
    return [str(kind) for kind in table.schema.types]


def test_an_export_is_exact(commit_ns: int) -> None:
    assert b"3 events" in run("export", "visits", "visits.parquet")
    frame = pl.read_parquet("visits.parquet")
    assert frame.cast({"timestamp": pl.Int64, "time": pl.Int64}).to_dict(as_series=False) == {
        "offset": [0, 1, 2],
        "timestamp": [commit_ns] * 3,
        "data": [b"\xff", b"a", b""],
        "type": [None, "seen", SystemEventType.ERASED],
        "subject": [None, "é", None],
        "event_id": [None, "1", None],
        "time": [-1, SEEN_NS, None],
        "metadata": [None, "{}", None],
        "text": [None, "a", None],
    }
    assert pd.read_parquet("visits.parquet")["time"][1] == pd.Timestamp(SEEN_NS, tz="UTC")
    assert sys.platform == "win32" or Path("visits.parquet").stat().st_mode & 0o777 == 0o600
    assert table_of("export", "visits", "--from=1", "--to=2")["offset"].to_pylist() == [1]
    assert types_of(table_of("export", "visits", "--from=3"))[:3] == ["int64", NANOS, "binary"]
    run("export", "visits", "visits.parquet", error="already exists")
    run("export", "visits", "visits.parquet", "--resume", error="cannot continue a Parquet file")
    run("import", "visits", "visits.parquet", error="Parquet cannot be imported")


def test_an_export_in_microseconds_rounds_down(commit_ns: int) -> None:
    table = table_of("export", "visits", "--time-unit=us").select(["timestamp", "time"])
    assert types_of(table) == [MICROS, MICROS]
    assert table["timestamp"][0].value == commit_ns // 1000
    assert table["time"].cast("int64").to_pylist() == [-1, SEEN_NS // 1000, None]
    run("export", "visits", "--time-unit=us", error="only to Parquet")


def provenance(*arguments: str, kind: str = "parquet") -> dict[str, str]:
    data = run(*arguments, "--format", kind)
    file = pq.read_metadata(BytesIO(data)) if kind == "parquet" else pa.ipc.open_file(data).schema
    return {key.decode(): value.decode() for key, value in file.metadata.items()}


def test_files_record_their_source() -> None:
    """The position lies between the removals that a file reflects and those that it does not."""
    sql = "SELECT id FROM visits"
    commands = [["query", sql], ["read", "visits"], ["tail", "visits"], ["follow", "--limit=1"]]
    files = [provenance(*one, kind=kind) for one in commands for kind in ("parquet", "arrow")]
    files.append(provenance("export", "visits"))
    assert files[-1].pop("kimberlite.stream") == "visits"
    with Client.connect(["embedded:db?allow_removal=true"], 1) as client:
        client.release_hold("case")
        client.erase_subject("later", "é")
        before, after = (row[0] for row in client.query("SELECT position FROM _removals"))
    log_id = files[0]["kimberlite.log_id"]
    assert len(bytes.fromhex(log_id)) == 16
    for file in files:
        assert before <= int(file.pop("kimberlite.position")) < after
        assert file == {"kimberlite.log_id": log_id, "kimberlite.tenant_id": "1"}
    assert provenance("query", sql, f"--at-position={before}")["kimberlite.position"] == str(before)
    with Client.connect(["embedded:other"], 7):
        pass
    other = provenance("query", "SELECT 1", "--address=embedded:other", "--tenant=7")
    assert other["kimberlite.tenant_id"] == "7"
    assert other["kimberlite.log_id"] != log_id


def test_times_are_utc_timestamps() -> None:
    sql = "SELECT time + 0.5 AS t, time / 3600 * 3600 AS hour, time_ns FROM visits WHERE id = :id"
    run("query", f"-- A comment\n{sql};", "--bind", "id=1", "--output", "times.PARQUET")
    assert list(pd.read_parquet("times.PARQUET").iloc[0]) == [
        datetime(2026, 1, 30, 10, 30, 15, 500_000, timezone.utc),
        datetime(2026, 1, 30, 10, tzinfo=timezone.utc),
        pd.Timestamp(SEEN_NS, tz="UTC"),
    ]
    for report in (["audit", "--subject=é"], ["holds"], ["removals"]):
        table = table_of(*report)
        assert len(table) > 0
        assert MICROS in types_of(table)


def test_a_view_keeps_its_types() -> None:
    sql = """SELECT '1969-12-31' d, 'true' b, '2026-01-10 12:00+01' t, json('[1]') j
        UNION ALL SELECT NULL, NULL, NULL, NULL"""
    run("views", "create", "v", sql, "--columns", "d date, b boolean, t timestamp, j json")
    table = table_of("query", "SELECT * FROM v")
    assert types_of(table) == ["date32[day]", "bool", MICROS, "string"]
    row = (date(1969, 12, 31), True, datetime(2026, 1, 10, 11, tzinfo=timezone.utc), "[1]")
    arrow = pl.read_ipc(run("query", "SELECT * FROM v", "--format=arrow"))
    assert arrow.schema == pl.DataFrame(table).schema
    assert arrow.rows() == pl.DataFrame(table).rows() == [row, (None,) * 4]


@pytest.mark.parametrize("condition", ["id = 1", "id > 9"])
def test_every_writer_keeps_its_released_types(condition: str) -> None:
    """The writers share one mapping, and differ only in which times they convert."""
    columns = "d date, b boolean, t timestamp, n timestamp_ns, j json, r real, m decimal(5,2)"
    view = "SELECT id, '2026-01-02' d, 1 b, time t, time_ns n, '[]' j, 2 r, '1.50' m FROM visits"
    run("views", "create", "v", view, "--columns", columns)
    sql = f"SELECT d, b, t, n, j, r, m, date(t), datetime(t), length(j) FROM v WHERE {condition}"
    common = ["string", "double", "decimal128(5, 2)"]
    declared = ["date32[day]", "bool", MICROS, NANOS, *common]
    assert types_of(table_of("query", sql)) == [*declared, "string", "string", "int64"]
    computed = ["string", "string", "int64"] if condition == "id = 1" else ["null"] * 3
    file = pa.ipc.open_file(run("query", sql, "--format=arrow"))
    assert types_of(file) == [*declared, *computed]
    with Client.connect(["embedded:db"], 1) as client:
        for query in client.query, client.query_cursor:
            plain = ["string", "int64", "int64", "int64", *common, *computed]
            assert types_of(query(sql).to_arrow()) == plain
            typed = [*declared, "date32[day]", "timestamp[us]", "int64"]
            assert types_of(query(sql, arrow_types=True).to_arrow()) == typed


def test_an_empty_result_has_types() -> None:
    table = table_of("query", "SELECT *, date(time), data ->> 'a' FROM visits WHERE id > 9")
    assert (len(table), types_of(table)) == (0, ["int64", MICROS, "binary", "string", "null"])


def test_values_decide_the_other_types() -> None:
    sql = """SELECT NULL AS n, 1 AS n, 'a' AS "a.b", NULL AS unset
        UNION ALL SELECT 9007199254740993, 0.5, CAST(x'ff' AS TEXT), NULL"""
    assert table_of("query", sql).to_pydict() == {
        "n": [None, 2**53 + 1],
        "n_2": [1.0, 0.5],
        "a.b": [b"a", b"\xff"],
        "unset": [None, None],
    }
    late = table_of("query", NUMBERS.format(20_000) + "SELECT iif(n = 20000, 0.5, NULL) FROM r")
    assert late[0].to_pylist() == [None] * 19_999 + [0.5]


def test_renaming_keeps_explicit_names() -> None:
    sql, row = "SELECT 1 n, 2 n, 3 n_2, 4 n", {"n": 1, "n_3": 2, "n_2": 3, "n_4": 4}
    assert table_of("query", sql).to_pylist() == [row]
    assert pl.read_ipc(run("query", sql, "--format=arrow")).to_dicts() == [row]
    assert json.loads(run("query", sql, "--format=ndjson")) == row


def test_the_file_name_selects_the_format() -> None:
    for command, argument in [("query", "SELECT 1"), ("export", "visits")]:
        run(command, argument, "--output", f"{command}.pq")
        assert pq.read_metadata(f"{command}.pq").num_rows > 0
        run(command, argument, "--output", "a.parquet.gz", error="already compressed")
    run("query", "SELECT 1 n", "--output", "a.ndjson.gz")
    assert json.loads(gzip.decompress(Path("a.ndjson.gz").read_bytes())) == {"n": 1}


def test_large_results_have_several_row_groups() -> None:
    run("query", NUMBERS.format(70) + "SELECT n, zeroblob(1000000 + n) FROM r", "-o", "a.parquet")
    assert pq.read_metadata("a.parquet").num_row_groups == 3
    assert Path("a.parquet").stat().st_size < 100_000
    rows = pl.read_parquet("a.parquet").iter_rows()
    assert [(n, len(data)) for n, data in rows] == [(n, 1_000_000 + n) for n in range(1, 71)]


@pytest.mark.parametrize(
    ("sql", "error"),
    [
        ("SELECT 1 UNION ALL SELECT 'a'", "row 1 (from 0) contains TEXT"),
        ("SELECT 0.5 UNION ALL SELECT 9007199254740993", "would round"),
        ("SELECT timestamp + 1e30 FROM visits", "out of range"),
        ("SELECT 1; SELECT 2", "one statement"),
        ("SELECT missing FROM visits", "missing"),
        (NUMBERS.format(80) + "SELECT iif(n < 80, 1, 0.5) AS x, zeroblob(1e6) FROM r", "x AS REAL"),
    ],
)
def test_a_failure_leaves_no_file(sql: str, error: str) -> None:
    run("query", sql, "--output", "failed.parquet", error=error)
    assert [path.name for path in Path().iterdir()] == ["db"]
