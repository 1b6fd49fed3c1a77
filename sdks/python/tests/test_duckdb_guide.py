"""The functions of the DuckDB guide keep a copy free of removed events."""

from __future__ import annotations

import os
import runpy
import shutil
import subprocess
import sys
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from built import CLI, PACKAGE, SERVER
from conftest import wait_until
from kimberlite import Client, DataClass, NewEvent
from test_server import TOKEN, Server

duckdb = pytest.importorskip("duckdb")

EXAMPLES = PACKAGE.parents[1] / "examples"
guide = SimpleNamespace(**runpy.run_path(str(EXAMPLES / "python" / "duckdb_copy.py")))
EVENTS = "SELECT stream, id, subject FROM _events WHERE type IS NOT 'kimberlite.erased'"


@pytest.fixture
def db(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    monkeypatch.chdir(tmp_path)
    with duckdb.connect() as connection:
        yield connection


def connect(directory: str = "db") -> Client:
    return Client.connect([f"embedded:{directory}?allow_removal=true"], 1)


def append(client: Client, stream: str, subjects: str) -> None:
    stream_id = client.create_stream(stream, DataClass.NON_PHI)
    for subject in subjects.split():
        client.append(stream_id, [NewEvent(b"{}", subject=subject)])


def expire(client: Client, stream: str) -> None:
    stream_id = client.stream_info(stream).stream_id
    client.set_policy(stream=stream_id, expire_after=timedelta(milliseconds=1))
    wait_until(lambda: client.expire() and not client.query(f"SELECT id FROM {stream}"))


def subjects(db: Any, table: str) -> str:
    rows = db.execute(f"SELECT subject FROM {table} ORDER BY stream, id").fetchall()
    return " ".join(subject for (subject,) in rows)


def test_the_program_prints_what_the_guide_shows(capsys: pytest.CaptureFixture[str]) -> None:
    """Every line of the output is in the guide."""
    guide.main()
    lines = capsys.readouterr().out.splitlines()
    page = (PACKAGE.parents[1] / "docs" / "guides" / "duckdb.md").read_text("utf-8")
    assert len(lines) == 5
    assert set(lines) <= set(page.splitlines())


def test_erasures_and_expiries_reach_the_right_rows(db: Any) -> None:
    """Offsets repeat across streams, and removals occur both before and after the copy."""
    with connect() as client:
        append(client, "old", "x y")
        append(client, "orders", "early ada grace ada")
        append(client, "notes", "grace grace ada")
        client.erase_subject("first", "early")
        guide.copy_stream(client, db, "orders")
        guide.copy_query(client, db, "events", EVENTS)
        assert subjects(db, "orders") == "ada grace ada"
        client.erase_subject("second", "ada")
        expire(client, "old")
        for _ in range(2):
            assert guide.apply_removals(client, db, "orders")
            assert guide.apply_removals(client, db, "events")
            assert (subjects(db, "orders"), subjects(db, "events")) == (
                "grace",
                "grace grace grace",
            )
        guide.copy_stream(client, db, "old")
        assert subjects(db, "old") == ""


def test_a_reused_stream_name(db: Any) -> None:
    """The removals of a deleted stream apply to its copy, but not to its successor's."""
    with connect() as client:
        append(client, "orders", "ada ada")
        append(client, "notes", "grace")
        guide.copy_query(client, db, "before", EVENTS)
        client.erase_subject("request", "ada")
        client.delete_stream(client.stream_info("orders").stream_id)
        append(client, "orders", "edsger")
        guide.copy_query(client, db, "after", EVENTS)
        assert guide.apply_removals(client, db, "before")
        assert guide.apply_removals(client, db, "after")
        assert (subjects(db, "before"), subjects(db, "after")) == ("grace", "grace edsger")


def test_an_aggregate_is_dropped(db: Any) -> None:
    """Rows that do not name their event cannot be deleted singly."""
    with connect() as client:
        append(client, "orders", "ada grace")
        guide.copy_query(client, db, "counts", "SELECT subject, count(*) FROM orders GROUP BY 1")
        assert guide.apply_removals(client, db, "counts")
        client.erase_subject("request", "ada")
        assert not guide.apply_removals(client, db, "counts")
        assert not guide.apply_removals(client, db, "counts")
        assert db.execute("FROM duckdb_tables() WHERE table_name = 'counts'").fetchall() == []


@pytest.mark.parametrize("lost", ["events", "removal"])
@pytest.mark.parametrize("regrown", [0, 20])
def test_a_rollback_drops_the_copy(db: Any, lost: str, regrown: int) -> None:
    """A snapshot keeps the database's id, and reuses the positions that the copy has seen."""
    with connect() as client:
        append(client, "orders", "ada grace")
    shutil.copytree("db", "snapshot")
    with connect() as client:
        if lost == "events":
            append(client, "orders", "ada " * 10)
        else:
            client.erase_subject("request", "grace")
        guide.copy_stream(client, db, "orders")
    with connect("snapshot") as client:
        if regrown:
            client.erase_subject("other", "ada")
            append(client, "orders", "edsger " * regrown)
        assert not guide.apply_removals(client, db, "orders")


@pytest.mark.skipif(not SERVER.exists(), reason="needs the server")
def test_only_a_query_has_a_row_limit(db: Any, tmp_path: Path) -> None:
    """A query that exceeds the limit fails, and leaves the previous copy rather than a part."""
    Path("limits.toml").write_text("[query]\nrows = 50000\n")
    server = Server(tmp_path, 0)
    server.kill()
    server.start("--config", "limits.toml")
    try:
        address = f"127.0.0.1:{Path('port').read_text().strip().rpartition(':')[2]}"
        with Client.connect([address], 1, TOKEN) as client:
            client.append(client.create_stream("orders", DataClass.NON_PHI), [b"x" * 100] * 60_000)
            guide.copy_stream(client, db, "orders")
            with pytest.raises(duckdb.Error, match="50000"):
                guide.copy_query(client, db, "orders", "SELECT id, text FROM orders")
            assert db.execute("SELECT count(*) FROM orders").fetchone() == (60_000,)
    finally:
        server.kill()


@pytest.mark.skipif(not CLI.exists(), reason="needs the CLI")
@pytest.mark.skipif(sys.platform == "win32", reason="needs a POSIX shell")
def test_an_export_and_a_restore(db: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    """A file gets the later removals of its own database, and rejects those of a restored one."""
    with connect() as client:
        append(client, "orders", "early ada grace")
        client.erase_subject("first", "early")
    monkeypatch.setenv("PATH", f"{CLI.parent}{os.pathsep}{os.environ['PATH']}")
    monkeypatch.setenv("KIMBERLITE_ADDRESS", "embedded:db?allow_removal=true")
    subprocess.run(["sh", EXAMPLES / "cli" / "duckdb.sh"], check=True)
    guide.load_export(db, "orders.parquet", "removals.parquet")
    assert subjects(db, "orders") == "grace"
    restore = """kimberlite key new backup.keys
        kimberlite backup offsite --key-file backup.keys
        kimberlite restore offsite restored --key-file backup.keys
        export KIMBERLITE_ADDRESS='embedded:restored?key_file=backup.keys'
        kimberlite query 'SELECT * FROM _removals' --output restored.parquet"""
    subprocess.run(["sh", "-ec", restore], check=True)
    with pytest.raises(ValueError, match="another database"):
        guide.load_export(db, "orders.parquet", "restored.parquet")
