"""A private PostgreSQL server for the tests that need one."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import psycopg


class Postgres:
    """A server that listens only on a socket in its own directory."""

    def __init__(self, directory: str) -> None:
        debian = sorted(map(str, Path("/usr/lib/postgresql").glob("*/bin")))
        initdb = shutil.which("initdb", path=os.pathsep.join([*debian, os.environ["PATH"]]))
        assert initdb, "PostgreSQL is not installed"
        self.programs, self._directory = Path(initdb).parent, directory
        # PostgreSQL refuses to run as root.
        self._user = "nobody" if os.geteuid() == 0 else None
        if self._user:
            shutil.chown(directory, self._user)
        self.url = f"host={directory} port=5432 user=model dbname=postgres"
        self._run(
            "initdb", "--username=model", "--auth=trust", "--no-sync", "--no-locale", "-EUTF8"
        )

    def _run(self, program: str, *arguments: str) -> None:
        command = [str(self.programs / program), "--pgdata=data", *arguments]
        subprocess.run(command, cwd=self._directory, user=self._user, check=True)

    def start(self) -> None:
        # The crashes are those of processes, so the page cache survives them.
        options = f"-c listen_addresses= -c fsync=off -p 5432 -k {self._directory}"
        self._run("pg_ctl", "start", "--log=log", f"--options={options}")

    def crash(self) -> None:
        self._run("pg_ctl", "stop", "--mode=immediate")

    def query(self, sql: str) -> list[tuple[Any, ...]]:
        with psycopg.connect(self.url) as connection:
            return connection.execute(sql).fetchall()

    def waiting(self) -> int:
        return len(self.query("SELECT pid FROM pg_locks WHERE NOT granted"))


@contextmanager
def running_postgres() -> Iterator[Postgres]:
    # Other users cannot enter pytest's directories.
    with tempfile.TemporaryDirectory() as directory:
        server = Postgres(directory)
        server.start()
        yield server
        if Path(directory, "data/postmaster.pid").exists():
            server.crash()
