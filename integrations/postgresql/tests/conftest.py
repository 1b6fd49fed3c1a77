"""The fixtures: one PostgreSQL and one Kimberlite server, and a sandbox for each test."""

from __future__ import annotations

import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from sandbox import Sandbox
from servers import Kimberlite, Postgres


@pytest.fixture(scope="session")
def postgres() -> Iterator[Postgres]:
    # Other users cannot enter pytest's directories.
    with tempfile.TemporaryDirectory() as directory, ExitStack() as cleanup:
        server = Postgres(cleanup, Path(directory))
        yield server
        assert "terminated by signal" not in server.log()


@pytest.fixture(scope="session")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Kimberlite]:
    with ExitStack() as cleanup:
        yield Kimberlite(cleanup, tmp_path_factory.mktemp("kimberlite"))


@pytest.fixture
def cleanup() -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def box(cleanup: ExitStack, postgres: Postgres, server: Kimberlite) -> Sandbox:
    return Sandbox(cleanup, postgres, server)
