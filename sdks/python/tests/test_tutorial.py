"""The tutorial, the operating guides and the repository's README print the output that they show."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

import built
from conftest import TIMEOUT_S
from test_examples import run_example

ROOT = built.PACKAGE.parents[1]
# The build exists already. With -S, Python has no packages, like a new user's.
PRELUDE = """
cargo() { test "$*" = "xtask build"; }
python3() { "$INTERPRETER" -S -W error "$@"; }
"""
GUIDE_SCRIPTS = {
    "access-control.md": "access.sh",
    "audit.md": "audit.sh",
    "backup.md": "backup.sh",
    "erasure.md": "erasure.sh",
    "mcp.md": "mcp.sh",
    "moving-tenants.md": "move.sh",
    "proofs.md": "proofs.sh",
    "retention.md": "retention.sh",
    "server.md": "server.sh",
    "storage.md": "storage.sh",
    "subject-requests.md": "subject-request.sh",
}


def code_blocks(page: str, language: str) -> str:
    text = (ROOT / page).read_text("utf-8")
    return "".join(re.findall(rf"^```{language}\n(.*?)^```$", text, re.MULTILINE | re.DOTALL))


def check_transcript(page: str, script: str, directory: Path) -> None:
    """Run a shell script, and compare its output with the page's text blocks."""
    environment = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(("KIMBERLITE_", "PYTHONPATH"))
    }
    done = subprocess.run(
        ["sh", "-euc", script],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=TIMEOUT_S,
        cwd=directory,
        env={**environment, "INTERPRETER": sys.executable},
        check=False,
    )
    assert done.returncode == 0, done.stdout
    printed, shown = done.stdout.splitlines(), code_blocks(page, "text").splitlines()
    assert len(printed) == len(shown), done.stdout
    for line, expected in zip(printed, shown):
        assert re.fullmatch(".+".join(map(re.escape, expected.split("..."))), line), done.stdout


def test_readme(tmp_path: Path) -> None:
    """The first program prints exactly what the README shows."""
    assert run_example("typed_events.py", cwd=tmp_path) == code_blocks("README.md", "text")


@pytest.mark.skipif(os.name != "posix", reason="the tutorial needs a POSIX shell")
def test_tutorial(tmp_path: Path) -> None:
    """All commands of the page, including the setup, run in one shell in a mock clone."""
    (tmp_path / "target").mkdir()
    (tmp_path / "target/debug").symlink_to(built.FOLDER.resolve())
    for name in ("examples", "sdks"):
        (tmp_path / name).symlink_to(ROOT / name)
    script = code_blocks("docs/tutorial.md", "sh").replace("libkimberlite_ffi.so", built.LIBRARY)
    check_transcript("docs/tutorial.md", PRELUDE + script, tmp_path)

    files = (path for path in (tmp_path / "target/tutorial/data").rglob("*") if path.is_file())
    found = {
        word for path in files for word in (b"asthma", b"fracture") if word in path.read_bytes()
    }
    assert found == {b"fracture"}


@pytest.mark.skipif(os.name != "posix", reason="the guides need a POSIX shell")
@pytest.mark.parametrize(("guide", "script"), GUIDE_SCRIPTS.items())
def test_guide(guide: str, script: str, tmp_path: Path) -> None:
    """The guide's commands print the output that it shows."""
    commands = (ROOT / "examples/cli" / script).read_text("utf-8")
    path = f'PATH={shlex.quote(str(built.FOLDER.resolve()))}:"$PATH"\n'
    check_transcript(f"docs/guides/{guide}", path + commands, tmp_path)
