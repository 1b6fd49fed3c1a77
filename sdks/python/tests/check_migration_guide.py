"""The migration guide moves a real PostgreSQL table, and prints the output that it shows.

It needs a PostgreSQL server, so it runs only by name: `cargo xtask test python-postgres`.
"""

from __future__ import annotations

import shlex
from pathlib import Path

import pytest

import built
from postgres_server import running_postgres
from test_tutorial import ROOT, check_transcript


def test_guide(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    commands = (ROOT / "examples/cli/migration.sh").read_text("utf-8")
    with running_postgres() as postgres:
        monkeypatch.setenv("DATABASE_URL", postgres.url)
        programs = shlex.quote(f"{built.FOLDER.resolve()}:{postgres.programs}")
        script = f'PATH={programs}:"$PATH"\n{commands}'
        check_transcript("docs/guides/migration.md", script, tmp_path)
