"""The client library finds, checks and loads the engine library, only when it needs it."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

import built

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="uses /proc and ELF libraries")

ENGINE = "libkimberlite_embedded.so"
CONNECT = """
import os, sys, kimberlite
from kimberlite import _native
def loaded():
    return "kimberlite_embedded" in open("/proc/self/maps").read()
os.chdir("/")
assert not loaded()
try:
    for path in sys.argv[1:]:
        assert _native.quick.kmb_engine_is_needed(b"memory:", 7)
        assert _native.waiting.kmb_engine_load(path.encode(), len(path.encode()), None) == 0
    with kimberlite.Client.connect(["memory:"], 1) as client:
        print(client.streams(), loaded(), _native.quick.kmb_engine_is_needed(b"memory:", 7))
except kimberlite.KimberliteError as error:
    print(type(error).__name__, error)
"""
WORKS = "[] True False\n"


def connect(library: str | Path, *supplied: Path, engine: str | Path = "") -> str:
    """Opens a database in a new process, after a change of directory; returns its output."""
    chosen = {"KIMBERLITE_LIBRARY": str(library), "KIMBERLITE_ENGINE_LIBRARY": str(engine)}
    command = [sys.executable, "-c", CONNECT, *map(str, supplied)]
    return subprocess.check_output(
        command, env={**os.environ, **chosen}, cwd=built.FOLDER.parent, text=True
    )


@pytest.fixture(scope="module")
def alone(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A copy of the client library in a directory without the engine library."""
    return Path(shutil.copy(built.FOLDER / built.LIBRARY, tmp_path_factory.mktemp("alone")))


def test_it_is_found_in_the_client_librarys_directory(tmp_path: Path) -> None:
    """This also holds for a relative path and for a symbolic link."""
    assert connect(f"debug/{built.LIBRARY}") == WORKS
    link = tmp_path / built.LIBRARY
    link.symlink_to(built.FOLDER / built.LIBRARY)
    assert connect(link) == WORKS


def test_a_missing_file_names_every_path(alone: Path, tmp_path: Path) -> None:
    link = tmp_path / built.LIBRARY
    link.symlink_to(alone)
    error = connect(link)
    assert error.startswith("InvalidArgumentError")
    for part in (f"{tmp_path / ENGINE}: ", f"{alone.with_name(ENGINE)}: ", "_ENGINE_LIBRARY"):
        assert part in error


def test_the_environment_or_a_wrapper_can_supply_it(alone: Path) -> None:
    assert connect(alone, engine=built.FOLDER / ENGINE) == WORKS
    assert connect(alone, built.FOLDER / ENGINE) == WORKS


def test_other_files_are_rejected(tmp_path: Path) -> None:
    """The error of another version names both versions and the path."""
    library, source, other = built.FOLDER / built.LIBRARY, tmp_path / "a.c", tmp_path / "a.so"
    source.write_text(
        'static struct { unsigned interface, protocol; char *release; } table = {77, 88, "9.9"};'
        "void *kimberlite_engine_table(void) { return &table; }"
    )
    subprocess.run(["cc", "-shared", "-fPIC", "-o", other, source], check=True)
    error = connect(library, engine=other)
    assert error.startswith("VersionMismatchError")
    assert f"{other}: it is version 9.9 (interface 77, protocol 88), but the client" in error
    assert "(interface 3, protocol " in error
    assert "kimberlite_engine_table" in connect(library, engine=library)
    assert f"{source}: " in connect(library, engine=source)
    with (built.FOLDER / ENGINE).open("rb") as whole:
        other.write_bytes(whole.read(1_000_000))
    assert f"{other}: the file is truncated" in connect(library, engine=other)


def test_its_log_records_reach_the_application(tmp_path: Path) -> None:
    """The engine library has its own copy of the logging framework."""
    program = """
import logging, sys, threading, kimberlite
logged = threading.Event()
handler = logging.Handler()
handler.emit = lambda record: "deleted from disk" in record.getMessage() and logged.set()
logging.basicConfig(level=logging.INFO, handlers=[handler])
kimberlite.enable_logging(kimberlite.LogLevel.INFO)
with kimberlite.Client.connect([f"embedded:{sys.argv[1]}?allow_removal=true"], 1) as client:
    stream = client.create_stream("visits", kimberlite.DataClass.PHI)
    client.append(stream, [kimberlite.NewEvent(b"a", subject="patient/7")])
    client.erase_subject("request-1", "patient/7")
    logged.wait()
"""
    subprocess.run([sys.executable, "-c", program, tmp_path / "db"], check=True, timeout=300)
