"""Records the files and frames that a release writes; see docs/guides/releasing.md.

Usage: python3 record.py OUTPUT, with that release's kimberlite and keep_release on PATH.
"""

from __future__ import annotations

import gzip
import json
import os
import select
import shutil
import socket
import struct
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

TIMEOUT_S = 60
FRAME_HEADER_BYTES = 32
# The tests use the same token, and the same member address, which is the port after this one.
TOKEN = "secret"
MEMBER_LISTEN = "127.0.0.1:25432"

WRITES = [
    "append rooms seven --create phi --type visit.created --subject patient/7"
    " --time 2026-03-01T08:15:00Z",
    "append rooms nine --subject patient/9 --acting-for dr-lee --purpose treatment",
    "append stock five --create non-phi",
    "streams create orders --class non-phi",
    "transact --append stock four --expected-offset stock=1 --append orders first",
    "transact --append stock three --append orders second --unchanged rooms=2",
    "follow --reader billing --prefix orders --limit 1",
    "follow --reader deleted --prefix stock --limit 1",
    "readers delete deleted",
    # This fills the current 64 KiB segment, so that a footer describes the entries above.
    "append filler " + "x" * 60_000 + " --create non-phi",
    "append rooms closed --type visit.closed --subject patient/7",
]
READS = [
    "streams list",
    "read rooms",
    "read rooms --subject patient/7",
    "read stock",
    "read orders",
    "follow --prefix orders --limit 2",
    "follow --prefix rooms --limit 3",
    "readers",
]
WIRE = [
    "read rooms --acting-for dr-lee --purpose treatment",
    "read rooms --subject patient/7",
    "follow --reader wire --prefix orders --limit 2",
    "readers",
    "readers delete billing",
    "append rooms wired --type visit.moved --subject patient/7 --acting-for dr-kim",
    "transact --append stock two --expected-offset stock=3 --append orders third",
]


def run(address: str, *arguments: str) -> str:
    """Returns the output of a CLI command."""
    command = ["kimberlite", *arguments, "--address", address]
    return subprocess.check_output(command, text=True, timeout=TIMEOUT_S)


def describe(address: str, output: Path) -> None:
    """Writes commands and their rows as JSON lines."""
    audit = "SELECT id, timestamp_ns, text FROM _audit ORDER BY id"
    # Reading health data adds audit records, so the existing ones are counted first.
    count = len(run(address, "query", audit, "--format=ndjson").splitlines())
    with output.open("w", encoding="utf-8") as file:
        for command in [["query", f"{audit} LIMIT {count}"], *map(str.split, READS)]:
            lines = run(address, *command, "--format=ndjson").splitlines()
            rows = [json.loads(line) for line in lines]
            for row in rows:
                # These depend on when the command runs.
                for field in ("active", "lag_ms"):
                    row.pop(field, None)
            print(json.dumps({"command": command, "rows": rows}), file=file)


@contextmanager
def server(options: str) -> Iterator[str]:
    """Runs a development server and yields its address."""
    command = ["kimberlite", "dev", "--token-file", "token", *options.split()]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield next(line for line in process.stdout or () if "address  " in line).split()[1]
        finally:
            process.terminate()
            process.communicate(timeout=TIMEOUT_S)


def frames(address: str, command: str) -> Iterator[str]:
    """Runs a command through a proxy, and yields the frames of both sides in hexadecimal."""
    host, port = address.split(":")
    with socket.create_server((host, 0)) as proxy:
        arguments = [*command.split(), "--address", f"{host}:{proxy.getsockname()[1]}"]
        process = subprocess.Popen(["kimberlite", *arguments], stdout=subprocess.DEVNULL)
        client = proxy.accept()[0]
    with client, socket.create_connection((host, int(port))) as upstream:
        while True:
            source = select.select([client, upstream], [], [], TIMEOUT_S)[0][0]
            try:
                if not (frame := source.recv(FRAME_HEADER_BYTES, socket.MSG_WAITALL)):
                    break
                frame += source.recv(sum(struct.unpack_from("<II", frame, 16)), socket.MSG_WAITALL)
                (upstream if source is client else client).sendall(frame)
            except ConnectionError:
                break
            yield frame.hex()
    if process.wait(TIMEOUT_S) != 0:
        sys.exit(f"{command} failed")


def pack(source: str, output: Path) -> None:
    """Copies a directory with each file compressed. The reserve file holds only free space."""
    for path in Path(source).rglob("*"):
        if path.is_file() and path.name != "reserve":
            packed = output / f"{path.relative_to(source)}.gz"
            packed.parent.mkdir(parents=True, exist_ok=True)
            packed.write_bytes(gzip.compress(path.read_bytes(), mtime=0))


def record(output: Path) -> None:
    """Writes all fixtures, using the current directory for temporary files."""
    output.mkdir()
    os.environ["KIMBERLITE_TOKEN"] = TOKEN
    Path("token").write_text(TOKEN, encoding="utf-8")
    subprocess.run(["keep_release", "."], check=True, timeout=TIMEOUT_S)
    for state in ("closed", "running"):
        pack(state, output / state)
        shutil.copy(f"{state}.txt", output)

    shutil.copytree("closed", "database")
    for number, command in enumerate(WRITES, 1):
        run("embedded:database", *command.split())
        if number in (2, len(WRITES)):
            run("embedded:database", "backup", "backup")
    pack("database", output / "database")
    pack("backup", output / "backup")
    shutil.copytree("database", "served")
    describe("embedded:database", output / "database.jsonl")
    subprocess.run(["kimberlite", "restore", "backup", "restored"], check=True, timeout=TIMEOUT_S)
    describe("embedded:restored", output / "backup.jsonl")

    with server("--data-dir served --listen 127.0.0.1:0") as address:
        sessions = ["\n".join([command, *frames(address, command), ""]) for command in WIRE]
    (output / "wire.txt").write_text("\n".join(sessions), encoding="utf-8")

    with server(f"--data-dir cluster --members 1 --listen {MEMBER_LISTEN}") as address:
        for command in WRITES:
            run(address, *command.split())
        describe(address, output / "member.jsonl")
    pack("cluster/member-1/data", output / "member")


if __name__ == "__main__":
    destination = Path(sys.argv[1]).resolve()
    with tempfile.TemporaryDirectory() as work:
        os.chdir(work)
        record(destination)
