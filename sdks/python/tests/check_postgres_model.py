"""The example's read model equals Kimberlite's SQL after crashes, an outage and erasures.

These tests need a PostgreSQL server, so they run only by name: `cargo xtask test python-postgres`.
"""

from __future__ import annotations

import os
import random
import re
import secrets
import socket
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from runpy import run_path
from types import SimpleNamespace
from typing import Any

import psycopg
import pytest

from built import CLI, PACKAGE
from conftest import TIMEOUT_S, wait_until
from kimberlite import Client, DataClass, RemovalNotice, StreamId
from kimberlite.admin import EventRange
from kimberlite.testing import recorded_event
from postgres_server import Postgres, running_postgres

EXAMPLE = PACKAGE.parents[1] / "examples/python/postgres_model.py"
model = SimpleNamespace(**run_path(str(EXAMPLE)))


@pytest.fixture(scope="module")
def running() -> Iterator[Postgres]:
    with running_postgres() as server:
        yield server


@pytest.fixture
def postgres(running: Postgres, monkeypatch: pytest.MonkeyPatch) -> Postgres:
    monkeypatch.setenv("DATABASE_URL", running.url)
    with psycopg.connect(running.url) as connection:
        connection.execute("DROP TABLE IF EXISTS charges, removed")
    model.main("--create")
    return running


def start(cleanup: ExitStack, *command: object, **options: Any) -> subprocess.Popen[bytes]:
    process = cleanup.enter_context(subprocess.Popen(list(map(str, command)), **options))
    cleanup.callback(process.kill)
    return process


@pytest.fixture
def address(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    token = secrets.token_hex(32)
    monkeypatch.setenv("KIMBERLITE_TOKEN", token)
    (tmp_path / "token").write_text(token)
    with socket.socket() as reserved, ExitStack() as cleanup:
        # The socket never listens, so only the server can bind this port.
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        listen = f"127.0.0.1:{reserved.getsockname()[1]}"
        options = "--allow-removal", "--data-dir=data", "--token-file=token", f"--listen={listen}"
        server = start(cleanup, CLI, "dev", *options, cwd=tmp_path, stdout=subprocess.PIPE)
        assert server.stdout
        assert any(listen.encode() in line for line in server.stdout), "the server exited"
        yield listen


def test_the_model_stays_exact(postgres: Postgres, address: str) -> None:
    rng = random.Random(74)
    with ExitStack() as cleanup:
        token = os.environ["KIMBERLITE_TOKEN"]
        client = cleanup.enter_context(
            Client.connect([address], 1, token, timeout_ms=TIMEOUT_S * 1000)
        )
        stream = client.create_stream("charges", DataClass.PHI)
        log = cleanup.enter_context(tempfile.TemporaryFile())

        def charge(count: int) -> None:
            values = [model.Charged(rng.randrange(10**12)) for _ in range(count)]
            events = [model.codec.encode(one, subject=f"p{rng.randrange(8)}") for one in values]
            client.append(stream, events)

        def erase(subject: str) -> None:
            assert client.erase_subject(f"request-{subject}", subject).erased

        def worker() -> subprocess.Popen[bytes]:
            return start(cleanup, sys.executable, EXAMPLE, address, stderr=log)

        @contextmanager
        def blocked_writes() -> Iterator[None]:
            """Runs its block while a worker is inside the transaction of new events."""
            with closing(psycopg.connect(postgres.url)) as obstacle:
                obstacle.execute("LOCK TABLE charges")
                charge(20)
                wait_until(postgres.waiting)
                yield

        def stored() -> int:
            return int(postgres.query("SELECT count(*) FROM charges")[0][0])

        def assert_exact() -> None:
            expected = client.query(
                "SELECT ?, id, subject, data ->> 'cents' FROM charges WHERE type = 'charged' ORDER BY id",
                [stream],
            )
            client.wait_for_reader("charges", expected.position)
            assert postgres.query("SELECT * FROM charges ORDER BY 2") == list(map(tuple, expected))
            assert not client.group_status("charges").parked

        # One worker dies as soon as it has stored rows, usually before it commits its progress.
        charge(40)
        first = worker()
        wait_until(stored)
        first.kill()
        erase("p0")
        workers = [worker(), worker()]
        assert_exact()

        # The next workers die inside a transaction whose events are being erased.
        with blocked_writes():
            erase("p1")
            for process in workers:
                process.kill()
        last = worker()
        assert_exact()
        charge(300)
        assert_exact()

        # The outage causes more failures than max_attempts, and none of them counts.
        with blocked_writes():
            postgres.crash()

        def failures() -> Counter[bytes]:
            text = os.pread(log.fileno(), 2**20, 0)
            return Counter(re.findall(rb"offset=(\d+).*OperationalError", text))

        wait_until(lambda: max(failures().values(), default=0) > 5)
        erase("p2")
        postgres.start()
        assert_exact()
        last.terminate()
        assert last.wait() == 0


def batch(*offsets: int) -> list[Any]:
    value = model.Charged(1)
    return [(value, recorded_event(model.codec.encode(value), offset)) for offset in offsets]


def notice(first: Any, end: Any) -> RemovalNotice:
    return RemovalNotice(
        "erased", "ticket", "test", StreamId(1), (EventRange(StreamId(1), first, end),)
    )


def test_repeats_and_late_writes_change_nothing(postgres: Postgres) -> None:
    model.store(batch(0, 1))
    for _ in range(2):
        model.forget(notice(1, 3))
        model.store(batch(0, 1, 2, 3))
    assert postgres.query("SELECT event_offset FROM charges ORDER BY 1") == [(0,), (3,)]


def test_a_removal_waits_for_an_uncommitted_write(postgres: Postgres) -> None:
    with ThreadPoolExecutor(2) as threads, psycopg.connect(postgres.url) as obstacle:
        # The writer inserts the first row, and then waits for this uncommitted one.
        obstacle.execute("INSERT INTO charges VALUES (1, 1, NULL, 1)")
        writer = threads.submit(model.store, batch(0, 1))
        wait_until(lambda: postgres.waiting() == 1)
        remover = threads.submit(model.forget, notice(0, 1))
        wait_until(lambda: remover.done() or postgres.waiting() == 2)
        obstacle.rollback()
        writer.result()
        remover.result()
    assert postgres.query("SELECT event_offset FROM charges") == [(1,)]
