"""The package under real web servers: `cargo xtask test python-hosts`."""

from __future__ import annotations

import json
import os
import re
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any
from urllib.request import ProxyHandler, build_opener

import pytest

from conftest import TIMEOUT_S, wait_until
from kimberlite import DataClass, KimberliteError
from test_examples import EXAMPLES
from test_forks import server  # noqa: F401
from test_server import TOKEN, Server

PRELOADED = """
import json, os
from kimberlite import Client, DataClass, ForkedError

def connect():
    return Client.connect([os.environ["KIMBERLITE_ADDRESS"]], 1, os.environ["KIMBERLITE_TOKEN"])

inherited = connect()
inherited.create_stream("visits", DataClass.PHI)
own = None

def app(_environ, start_response):
    global own
    own = own or connect()
    try:
        inherited.streams()
    except ForkedError:
        start_response("200 OK", [])
        return [json.dumps({"offset": own.append("visits", [b"{}"]), "pid": os.getpid()}).encode()]
"""


class Host:
    """A web server process, whose output goes to a file."""

    def __init__(self, process: subprocess.Popen[bytes], port: int, log: Path) -> None:
        self._process, self._port, self._log = process, port, log

    def output(self) -> str:
        return self._log.read_text()

    def post(self, path: str) -> Any:
        url = f"http://127.0.0.1:{self._port}{path}"
        with build_opener(ProxyHandler({})).open(url, b"", TIMEOUT_S) as response:
            return json.load(response)

    def terminate(self) -> str:
        self._process.terminate()
        # After its shutdown, a single uvicorn process raises the signal again.
        assert self._process.wait(TIMEOUT_S) in (0, -signal.SIGTERM)
        assert not re.search("Traceback|ResourceWarning|ERROR", self.output()), self.output()
        return self.output()


@contextmanager
def serving(database: Server, directory: Path, command: str) -> Iterator[Host]:
    """Runs a module, which gets a listening socket as the descriptor {fd}."""
    log = database.folder / "host.log"
    variables = {"KIMBERLITE_ADDRESS": database.listen, "KIMBERLITE_TOKEN": TOKEN}
    with socket.create_server(("127.0.0.1", 0)) as listener, log.open("ab") as output:
        process = subprocess.Popen(
            [sys.executable, "-m", *command.format(fd=listener.fileno()).split()],
            cwd=directory,
            env={**os.environ, **variables, "HOME": str(database.folder)},
            stdout=output,
            stderr=output,
            pass_fds=[listener.fileno()],
            start_new_session=True,
        )
        port = listener.getsockname()[1]
    try:
        yield Host(process, port, log)
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        print(log.read_text())


@pytest.mark.parametrize("workers", [1, 2])
def test_the_fastapi_example_under_uvicorn(server: Server, workers: int) -> None:  # noqa: F811
    """On SIGTERM, each worker commits its progress and leaves its group, so nothing repeats."""
    command = f"uvicorn fastapi_app:app --fd {{fd}} --workers {workers}"
    with server.connect() as client:

        def have_joined() -> bool:
            with suppress(KimberliteError):
                return client.group_status("reminders").workers == workers
            return False

        for start in 0, 5:
            with serving(server, EXAMPLES, command) as host:
                wait_until(have_joined)
                for offset in range(start, start + 5):
                    assert host.post(f"/patients/{offset}/visits?reason=x") == {"offset": offset}
                wait_until(lambda: host.output().count("reminder for") >= offset + 1)  # noqa: B023
                output = host.terminate()
            status = client.group_status("reminders")
            assert (status.workers, status.lag_events) == (0, 0)
    assert output.count("Application shutdown complete") == 2 * workers
    assert sorted(re.findall(r"reminder for visit (\d)", output)) == list("0123456789")


def test_gunicorn_with_a_preloaded_client(server: Server, tmp_path: Path) -> None:  # noqa: F811
    """Each worker exits after two requests, so the master forks again after others have ended."""
    (tmp_path / "preloaded.py").write_text(PRELOADED)
    command = "gunicorn preloaded:app --preload --bind fd://{fd} --workers 2 --max-requests 2"
    with serving(server, tmp_path, command) as host:
        responses = [host.post("/") for _ in range(8)]
        host.terminate()
    assert [response["offset"] for response in responses] == list(range(8))
    assert len({response["pid"] for response in responses}) >= 4
    with server.connect() as client:
        assert len(client.read(client.create_stream("visits", DataClass.PHI))) == 8
