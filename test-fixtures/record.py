"""Records the files and frames that a release writes; see docs/guides/releasing.md.

Usage: python3 record.py OUTPUT, with that release's kimberlite and keep_release on PATH, and its
Python SDK installed.
"""

from __future__ import annotations

import gzip
import json
import os
import select
import shlex
import shutil
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

import kimberlite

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

PROTECTED = "embedded:protected?key_file=keys&signing_key_file=sign.key&allow_removal=true"
FIXTURE_KEY = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="
SIGNING_KEY = Path(__file__).resolve().parent / "proofs/sign.key"
REMOVALS = [
    "append charts asthma --create phi --subject patient/1 --acting-for dr-lee --purpose care",
    "append charts fracture --subject patient/2",
    "append charts left right --subject patient/3",
    "append carts old --create non-phi",
    "append bills invoice --create non-phi --subject patient/1",
    "policies set --stream bills --keep-for 100y --locked --yes",
    "policies set --stream carts --expire-after 1s --yes",
    "holds place case-12 --subject patient/2",
    "sign --output protected.checkpoint",
    "backup protected-backup --key-file keys",
    "expire --yes",
    "erase --stream charts --offset 2 --reference request-80 --yes",
    "erase --subject patient/1 --reference request-81 --yes --receipt protected.proof",
    "backup protected-backup --key-file keys",
]
EXIT_KEPT = 6
REMOVAL_READS = [
    ["query", "SELECT id, timestamp_ns, type, subject, text FROM charts"],
    ["query", "SELECT count(*) FROM carts"],
    *(["query", f"SELECT * FROM {table}"] for table in ("_holds", "_policies", "_removals")),
]

FEATURES = "embedded:features?signing_key_file=sign.key&allow_removal=true"
FEATURE_WRITES = [
    "append claims '{\"mrn\": 1}' '{\"mrn\": 2}' --create non-phi --subject patient/1",
    "append claims '{\"mrn\": 3}' --subject patient/2",
    "indexes create claims mrn",
    "rules set claims --require-json --require-subject",
    "rules set stock --require-json",
    "rules drop stock",
    "views create mrns \"SELECT id, data ->> 'mrn' AS mrn FROM claims\" --columns 'mrn integer'",
    "quotas set 1 1GB",
    "append drafts unsent --create non-phi",
    "erase --stream drafts --reference request-90 --yes",
    "streams delete drafts --yes",
]
FEATURE_READS = [
    ["rules"],
    ["readers", "parked", "payments"],
    ["query", "SELECT * FROM mrns"],
    ["query", "SELECT * FROM _views"],
]
MOVE = [
    "append visits check-up --create phi --subject patient/7 --tenant 7",
    "rules set visits --require-subject --tenant 7",
    "sign --tenant 7 --output moved.checkpoint",
    "key new --signing moved.example moved.key",
    "tenants move 7 moved --to moved.example:5432 --new-signing-key-file moved.key --yes",
    "tenants finish-move 7 --new-address embedded:moved?signing_key_file=moved.key --yes",
    "compress features --after-hours 0",
]
FEATURE_WIRE = [
    "rules set rooms --require-subject",
    "indexes create claims payer",
    # These have tagged fields in their requests or responses.
    "follow --prefix claims --skip-expired --limit 3",
    "readers blocking payments",
    "readers skip payments --stream claims --offset 0 --yes",
]

ERASURES = "embedded:erasures?signing_key_file=sign.key&allow_removal=true"
ERASURE_WRITES = [
    # With a signing key, the stream hashes the writers of events without attributes.
    "append notes unattributed --create non-phi",
    "append labs a1 --create phi --subject patient/11",
    "append labs b1 --subject patient/12",
    "append labs a2 --subject patient/11",
    "append labs c1 --subject patient/13",
    "append labs Zq7-copied --subject patient/14",
    "holds place case-13 --subject patient/13",
    # This marks the subject's surviving event.
    "erase --stream labs --offset 0 --reference request-100 --yes --now",
    "erase --subject patient/12 --reference request-101 --yes --now",
    # The hold keeps this request open.
    "erase --subject patient/13 --reference request-102 --yes",
]
ERASURE_READS = [
    ["query", "SELECT id, timestamp_ns, subject, text, written_by FROM labs"],
    ["query", "SELECT id, text FROM labs WHERE subject = 'patient/14'"],
    ["query", "SELECT id, text, written_by FROM notes"],
    ["query", "SELECT * FROM _removals"],
    ["query", "SELECT * FROM _holds"],
]


def run(address: str, *arguments: str) -> str:
    """Returns the output of a CLI command."""
    command = ["kimberlite", *arguments, "--address", address]
    return subprocess.check_output(command, text=True, timeout=TIMEOUT_S)


def describe(
    address: str, output: Path, more: Iterable[list[str]] = (), until_ns: int | None = None
) -> None:
    """Writes commands and their rows as JSON lines.

    Audit records after ``until_ns`` are left out. Opening or restoring a fixture repeats those.
    """
    until = f"timestamp_ns < {until_ns or time.time_ns()}"
    audit = f"SELECT id, timestamp_ns, text FROM _audit WHERE {until} ORDER BY id"
    # Reading health data adds audit records, so the existing ones are counted first.
    count = len(run(address, "query", audit, "--format=ndjson").splitlines())
    with output.open("w", encoding="utf-8") as file:
        for command in [["query", f"{audit} LIMIT {count}"], *map(str.split, READS), *more]:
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


def record_protected(output: Path) -> None:
    """Writes an encrypted, signed and compacted directory, and its backup."""
    Path("keys").write_text(FIXTURE_KEY, encoding="utf-8")
    shutil.copy(SIGNING_KEY, "sign.key")
    # The filler would not compress once it is encrypted.
    for command in [write for write in WRITES if "filler" not in write] + REMOVALS:
        if command.startswith("expire"):
            time.sleep(1)
        last_started_ns = time.time_ns()
        try:
            run(PROTECTED, *command.split())
        except subprocess.CalledProcessError as error:
            if error.returncode != EXIT_KEPT:
                raise
    for name in ("protected", "protected-backup"):
        pack(name, output / name)
    for name in ("protected.checkpoint", "protected.proof"):
        shutil.copy(name, output)
    describe(PROTECTED, output / "protected.jsonl", REMOVAL_READS, last_started_ns)


def use_features(address: str) -> None:
    """Writes the commands of member formats 3 and 4, except those of worker groups."""
    for command in [write for write in WRITES if "filler" not in write] + FEATURE_WRITES:
        run(address, *shlex.split(command))


def park_claim(address: str) -> None:
    """Parks one claim, so that the next waits. The group belongs to the server's token."""
    stop = threading.Event()

    def handle(event: kimberlite.SourcedEvent) -> None:
        if event.subject == "patient/1":
            raise kimberlite.ParkEvent
        stop.set()

    with kimberlite.Client.connect([address], 1, auth_token=TOKEN) as client:
        client.consume("payments", handle, prefix="claims", partitions=1, stop=stop)


def record_features(output: Path) -> None:
    """Writes a directory and a cluster member with the newer features, and a moved tenant."""
    use_features(FEATURES)
    with server("--data-dir features --listen 127.0.0.1:0 --allow-removal") as address:
        park_claim(address)
    for command in MOVE:
        arguments = command.split()
        if arguments[0] in ("key", "compress"):
            subprocess.run(["kimberlite", *arguments], check=True, timeout=TIMEOUT_S)
        else:
            run(FEATURES, *arguments)
    # The index is built in the background, so a command could exit before it is written.
    with kimberlite.Client.connect([FEATURES], 1) as client:
        deadline = time.monotonic() + TIMEOUT_S
        while list(client.query("SELECT 1 FROM _indexes WHERE NOT ready")):
            if time.monotonic() > deadline:
                sys.exit("the index was not built")
            time.sleep(0.1)
    for name in ("features", "moved"):
        pack(name, output / name)
    shutil.copy("moved.checkpoint", output)
    shutil.copytree("features", "features-served")
    describe(FEATURES, output / "features.jsonl", FEATURE_READS)
    record_frames("features-served", FEATURE_WIRE, output / "features-wire.txt")

    options = f"--data-dir features-cluster --members 1 --listen {MEMBER_LISTEN} --allow-removal"
    with server(options) as address:
        use_features(address)
        park_claim(address)
        describe(address, output / "features-member.jsonl", FEATURE_READS)
    pack("features-cluster/member-1/data", output / "features-member")


def record_erasures(output: Path) -> None:
    """Writes a directory with the data of member format 5, its backup, a proof and a statement."""
    for command in [write for write in WRITES if "filler" not in write] + ERASURE_WRITES:
        try:
            run(ERASURES, *command.split())
        except subprocess.CalledProcessError as error:
            if error.returncode != EXIT_KEPT:
                raise
    run(ERASURES, "removals", "statement", "request-101", "--output", "erasures.statement")
    with kimberlite.Client.connect([ERASURES], 1) as client:
        # The audit record of this query has encrypted findings.
        list(client.query("SELECT id FROM labs WHERE subject = ?/*found*/", ["patient/14"]))
        # Copies of events are added to the runs in the background.
        deadline = time.monotonic() + TIMEOUT_S
        while not any(b"Zq7-copied" in it.read_bytes() for it in Path("erasures").glob("index-*")):
            if time.monotonic() > deadline:
                sys.exit("the index has no copies")
            time.sleep(0.1)
    run(ERASURES, "sign", "--output", "erasures.checkpoint")
    run(ERASURES, "prove", "notes", "0", "--output", "erasures.proof")
    last_started_ns = time.time_ns()
    run(ERASURES, "backup", "erasures-backup")
    for name in ("erasures", "erasures-backup"):
        pack(name, output / name)
    for suffix in ("checkpoint", "proof", "statement"):
        shutil.copy(f"erasures.{suffix}", output)
    describe(ERASURES, output / "erasures.jsonl", ERASURE_READS, last_started_ns)


def record_frames(directory: str, commands: list[str], output: Path) -> None:
    """Serves a directory, and writes each command followed by its frames."""
    with server(f"--data-dir {directory} --listen 127.0.0.1:0") as address:
        sessions = ["\n".join([command, *frames(address, command), ""]) for command in commands]
    output.write_text("\n".join(sessions), encoding="utf-8")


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
    written_ns = time.time_ns()
    pack("database", output / "database")
    pack("backup", output / "backup")
    shutil.copytree("database", "served")
    describe("embedded:database", output / "database.jsonl", until_ns=written_ns)
    subprocess.run(["kimberlite", "restore", "backup", "restored"], check=True, timeout=TIMEOUT_S)
    describe("embedded:restored", output / "backup.jsonl", until_ns=written_ns)

    record_frames("served", WIRE, output / "wire.txt")

    with server(f"--data-dir cluster --members 1 --listen {MEMBER_LISTEN}") as address:
        for command in WRITES:
            run(address, *command.split())
        describe(address, output / "member.jsonl")
    pack("cluster/member-1/data", output / "member")
    record_protected(output)
    record_features(output)
    record_erasures(output)


if __name__ == "__main__":
    destination = Path(sys.argv[1]).resolve()
    with tempfile.TemporaryDirectory() as work:
        os.chdir(work)
        record(destination)
