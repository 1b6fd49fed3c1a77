"""Fixtures and functions that several tests share."""

from __future__ import annotations

import asyncio
import faulthandler
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

import built  # noqa: F401
from kimberlite import Client, DataClass, StreamId, _queues

# Not by its plugin, because pytest refuses that twice where the package is installed, too.
from kimberlite_pytest import kimberlite_client  # noqa: F401

# Whether stress tests run at full size.
LONG = os.environ.get("KIMBERLITE_LONG") == "1"
# The deadline of a wait, which only turns a hang into a failure. A test gets twice as long.
TIMEOUT_S = 120


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_protocol() -> Iterator[None]:
    """Exits with the traceback of a test that hangs, even in native code that holds the GIL."""
    # pytest redirects the original descriptor while the test runs.
    stderr = os.dup(2)
    faulthandler.dump_traceback_later(2 * TIMEOUT_S, exit=True, file=stderr)
    yield
    faulthandler.cancel_dump_traceback_later()
    os.close(stderr)


def _pauses(condition: Callable[[], object]) -> Iterator[float]:
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        assert time.monotonic() < deadline, "timed out waiting for the condition"
        yield 0.005


def wait_until(condition: Callable[[], object]) -> None:
    """Polls until the condition holds."""
    for pause in _pauses(condition):
        time.sleep(pause)


async def until(condition: Callable[[], object]) -> None:
    """Polls until the condition holds, while other tasks run."""
    for pause in _pauses(condition):
        await asyncio.sleep(pause)


@pytest.fixture
def thread_waits(monkeypatch: pytest.MonkeyPatch) -> threading.Event:
    """Is set when a thread other than the main one has submitted a call and waits for it."""
    event = threading.Event()
    original = _queues._Slot.wait

    def wait(slot: _queues._Slot) -> bool:
        if threading.current_thread() is not threading.main_thread():
            event.set()
        return original(slot)

    monkeypatch.setattr(_queues._Slot, "wait", wait)
    return event


@pytest.fixture
def refusing_address() -> Iterator[str]:
    """A reserved port on which nothing listens."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{reserved.getsockname()[1]}"


@pytest.fixture
def client() -> Iterator[Client]:
    with Client.connect(addresses=["memory:"], tenant_id=1) as connected:
        yield connected


@pytest.fixture
def stream(client: Client) -> StreamId:
    return client.create_stream("events", DataClass.NON_PHI)


def run_python(code: str, *, timeout_s: float = TIMEOUT_S, **environment: str) -> str:
    """Runs a program in a separate interpreter and returns its output; it must succeed.

    If it does not end, the test fails with its output and the traceback of each of its threads.
    """
    with subprocess.Popen(
        [sys.executable, "-u", "-X", "faulthandler", "-W", "error", "-c", code],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        env={**os.environ, **environment},
        cwd=Path(__file__).parent,
    ) as program:
        try:
            output, errors = program.communicate(timeout=timeout_s)
        except subprocess.TimeoutExpired:
            # On this signal, Python writes the tracebacks of its threads.
            program.send_signal(signal.SIGABRT if os.name == "posix" else signal.SIGTERM)
            try:
                output, errors = program.communicate(timeout=10)
            finally:
                program.kill()
            pytest.fail(f"the program did not end within {timeout_s} s\n{output}\n{errors}")
    assert program.returncode == 0, f"exit {program.returncode}\n{output}\n{errors}"
    return output
