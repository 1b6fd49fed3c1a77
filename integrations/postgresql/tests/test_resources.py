"""Errors, cancellation and cursors leak nothing, and rows stream in bounded memory."""

from __future__ import annotations

import re
import signal
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import psycopg
import pytest
from psycopg.errors import QueryCanceled

from kimberlite import DataClass
from sandbox import Connection, Sandbox, column, rows
from servers import LONG, Kimberlite, Postgres, reserve_address, wait_until

NUMBERS = "WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n)"
MEGABYTE = 1 << 20


def add_endless_views(box: Sandbox) -> None:
    """`wide` returns rows of 16 KiB for ever, and `stuck` computes without returning any."""
    wide = f"{NUMBERS} SELECT i, zeroblob(16384) AS padding FROM n"
    box.client.create_view("wide", wide, columns="padding blob")
    box.client.create_view("stuck", f"{NUMBERS} SELECT i FROM n WHERE i < 0")
    box.add_visits()


def process_of(connection: Connection) -> Path:
    return Path(f"/proc/{connection.info.backend_pid}")


def status(process: Path, field: str) -> str:
    return str(re.findall(rf"^{field}:\s*(\S+)", (process / "status").read_text(), re.M)[0])


def private_bytes(connection: Connection) -> int:
    return int(status(process_of(connection), "RssAnon")) * 1024


def handles(box: Sandbox) -> tuple[int, int, float]:
    """Returns the session's descriptors other than files, its threads, and the open queries."""
    process = process_of(box.db)
    try:
        links = [str(path.readlink()) for path in (process / "fd").iterdir()]
        names = [(task / "comm").read_text() for task in (process / "task").iterdir()]
    except OSError:
        return handles(box)
    # The threads that resolve host names exit by themselves.
    threads = sum("wait" not in name for name in names)
    descriptors = sum(not link.startswith("/") for link in links)
    return descriptors, threads, box.server.metric("kimberlite_queries")


def fail_in_many_ways(db: Connection) -> None:
    statements = [
        "SELECT 1 / (i::int - 3), padding FROM wide",
        "SELECT * FROM misfit",
        "SELECT * FROM missing",
        "SET LOCAL statement_timeout = 5; SELECT * FROM stuck",
        "SET LOCAL statement_timeout = 5; SELECT count(padding) FROM wide",
        "DECLARE c CURSOR FOR SELECT * FROM wide; FETCH 1 FROM c; SELECT 1 / 0",
        "SET LOCAL kimberlite.as_of = '999999999'; SELECT * FROM visits",
    ]
    for sql in statements:
        with pytest.raises(psycopg.Error), db.transaction():
            db.execute(sql)
    with db.transaction():
        for sql in statements:
            with pytest.raises(psycopg.Error), db.transaction():
                db.execute(sql)
        db.execute("DECLARE unfinished CURSOR FOR SELECT * FROM wide; FETCH 1 FROM unfinished")
    db.execute(
        "DO $$ BEGIN PERFORM 1 / (i::int - 3), padding FROM wide;"
        " EXCEPTION WHEN division_by_zero THEN END $$"
    )
    assert len(rows(db, "SELECT * FROM wide WHERE padding IS NOT NULL LIMIT 2")) == 2


def test_failures_leak_nothing(box: Sandbox) -> None:
    add_endless_views(box)
    box.db.execute(
        "CREATE FOREIGN TABLE missing (id bigint) SERVER kimberlite;"
        "CREATE FOREIGN TABLE misfit (padding bigint) SERVER kimberlite OPTIONS (table_name 'wide')"
    )
    rows(box.db, "SELECT * FROM visits")
    wait_until(lambda: handles(box)[2] == 0)
    before = handles(box)
    fail_in_many_ways(box.db)
    memory = private_bytes(box.db)
    for _ in range(100 if LONG else 8):
        fail_in_many_ways(box.db)
    wait_until(lambda: all(now <= then for now, then in zip(handles(box), before, strict=True)))
    assert private_bytes(box.db) - memory < 16 * MEGABYTE


def test_a_rolled_back_savepoint_stops_only_its_own_queries(box: Sandbox) -> None:
    add_endless_views(box)
    with box.db.transaction():
        box.db.execute("DECLARE kept CURSOR FOR SELECT i, padding FROM wide; FETCH 1 FROM kept")
        with box.db.transaction(force_rollback=True):
            box.db.execute("DECLARE lost CURSOR FOR SELECT * FROM wide; FETCH 1 FROM lost")
            wait_until(lambda: handles(box)[2] == 2)
        with pytest.raises(QueryCanceled), box.db.transaction():
            box.db.execute("SET LOCAL statement_timeout = 20; SELECT * FROM stuck")
        wait_until(lambda: handles(box)[2] == 1)
        assert [int(i) for i in column(box.db, "FETCH 300 FROM kept")] == list(range(1, 301))
        box.db.execute("CLOSE kept; DECLARE held CURSOR WITH HOLD FOR SELECT id FROM visits")
    assert len(rows(box.db, "FETCH ALL FROM held")) == 20


def test_a_waiting_query_can_be_cancelled_and_terminated(box: Sandbox) -> None:
    add_endless_views(box)
    for function, error in ("cancel", QueryCanceled), ("terminate", psycopg.errors.AdminShutdown):
        session = box.connect()
        with ThreadPoolExecutor() as pool:
            query = pool.submit(rows, session, "SELECT * FROM stuck")
            wait_until(lambda: box.server.metric("kimberlite_queries") == 1)
            box.db.execute(f"SELECT pg_{function}_backend({session.info.backend_pid})")
            assert isinstance(query.exception(), error)
        wait_until(lambda: box.server.metric("kimberlite_queries") == 0)


def test_connecting_can_fail_or_be_cancelled(box: Sandbox, cleanup: ExitStack) -> None:
    box.add_visits()
    rows(box.db, "SELECT * FROM visits")
    before = handles(box)
    silent = cleanup.enter_context(socket.create_server(("127.0.0.1", 0)))
    change = "ALTER SERVER kimberlite OPTIONS (SET addresses '{}', connect_timeout_ms '{}');"
    waits = change.format(f"127.0.0.1:{silent.getsockname()[1]}", 3_600_000)
    refuses = change.format(reserve_address(cleanup), 20)
    for _ in range(10):
        with pytest.raises(QueryCanceled):
            box.db.execute(f"{waits} SET LOCAL statement_timeout = 20; SELECT * FROM visits")
        with pytest.raises(psycopg.errors.FdwUnableToEstablishConnection):
            box.db.execute(f"{refuses} SELECT * FROM visits")
    assert len(rows(box.db, "SELECT * FROM visits")) == 20
    wait_until(lambda: all(now <= then for now, then in zip(handles(box), before, strict=True)))


def test_an_interrupted_result_is_an_error(
    cleanup: ExitStack, postgres: Postgres, tmp_path: Path
) -> None:
    box = Sandbox(cleanup, postgres, Kimberlite(cleanup, tmp_path))
    add_endless_views(box)
    box.db.execute("ALTER SERVER kimberlite OPTIONS (SET timeout_ms '3000')")
    box.db.execute("BEGIN; DECLARE c CURSOR FOR SELECT * FROM wide; FETCH 1 FROM c")
    box.server.processes[0].kill()
    with pytest.raises(psycopg.Error, match="Kimberlite"):
        box.db.execute("MOVE ALL IN c")


def test_library_threads_block_all_signals(box: Sandbox) -> None:
    # A host name also starts a thread for the resolver.
    address = box.server.addresses[0].replace("127.0.0.1", "localhost")
    box.db.execute(f"ALTER SERVER kimberlite OPTIONS (SET addresses '{address}')")
    process = process_of(box.db)
    own_mask = status(process, "SigBlk")
    box.add_visits()
    catchable = signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP}
    expected = sum(1 << (number - 1) for number in catchable)
    masks = []
    for task in (process / "task").iterdir():
        try:
            masks += [int(status(task, "SigBlk"), 16)] * (task.name != process.name)
        except OSError:
            continue
    assert len(masks) >= 2
    assert {mask & expected for mask in masks} == {expected}
    assert status(process, "SigBlk") == own_mask
    # The postmaster has preloaded the wrapper.
    assert status(Path("/proc", status(process, "PPid")), "Threads") == "1"


def test_open_cursors_use_bounded_memory(box: Sandbox) -> None:
    add_endless_views(box)
    with box.db.transaction():
        for name in "abcd":
            box.db.execute(f"DECLARE {name} CURSOR FOR SELECT * FROM wide")
        before = private_bytes(box.db)
        # Together, the cursors pass 128 MiB.
        for name in "abcd" * 8:
            assert box.db.execute(f"MOVE 256 IN {name}").statusmessage == "MOVE 256"
            assert private_bytes(box.db) - before < 32 * MEGABYTE


def test_many_lookups_use_bounded_memory(box: Sandbox) -> None:
    box.client.append(box.client.create_stream("plain", DataClass.NON_PHI), [b"{}"])
    box.import_tables()
    box.db.execute("ALTER TABLE plain OPTIONS (rows '1000000000')")
    lookups = "SELECT (SELECT count(data) FROM plain WHERE id = i) FROM generate_series(0, 99999) i"
    with box.db.transaction():
        box.db.execute(f"DECLARE c CURSOR FOR {lookups}; MOVE 200 IN c")
        before = private_bytes(box.db)
        box.db.execute(f"MOVE {20_000 if LONG else 2000} IN c")
        assert private_bytes(box.db) - before < 2 * MEGABYTE


def test_a_switched_join_uses_bounded_memory_and_removes_its_file(box: Sandbox) -> None:
    wide = f"{NUMBERS} SELECT i, zeroblob(16384) AS padding FROM n LIMIT 4096"
    box.client.create_view("wide", wide, columns="i integer, padding blob")
    box.import_tables()
    box.switch_at_once("wide")
    lookups = (
        "SELECT (SELECT length(padding) FROM wide WHERE i = n) FROM generate_series(0, 4096) n"
    )
    files = "SELECT coalesce(sum(size), 0) FROM pg_ls_tmpdir()"
    for end in "COMMIT", "ROLLBACK":
        box.db.execute(f"BEGIN; SET LOCAL work_mem = 256; DECLARE c CURSOR FOR {lookups}; MOVE c")
        peak_kib = int(status(process_of(box.db), "VmHWM"))
        assert column(box.db, "FETCH 4096 FROM c") == [*[16384] * 4095, None]
        assert column(box.db, files)[0] > 64 * MEGABYTE
        assert (int(status(process_of(box.db), "VmHWM")) - peak_kib) * 1024 < 32 * MEGABYTE
        box.db.execute(end)
        assert column(box.db, files) == [0]


def test_parallel_workers_never_scan(box: Sandbox) -> None:
    box.add_visits()
    setting = (
        "force_parallel_mode" if box.db.info.server_version < 160000 else "debug_parallel_query"
    )
    box.db.execute(f"SET {setting} = on")
    assert "Gather" not in str(rows(box.db, "EXPLAIN SELECT count(*) FROM visits"))
