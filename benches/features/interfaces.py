"""Each feature's calls through Python, the CLI, HTTP and TypeScript.

A call takes a `Job`, and returns the number of events or rows that it has handled. An interface
offers a feature if it has a method of that name, and `query` serves all features that are SQL.
"""

import http.client
import json
import re
from collections.abc import Callable, Iterable
from contextlib import ExitStack, closing
from dataclasses import asdict, dataclass
from itertools import islice
from pathlib import Path
from threading import Event as StopFlag

import servers
from kimberlite import Append, Client, DataClass, NewEvent
from kimberlite.admin import verify_proof
from servers import Coprocess, Database
from settings import Settings

STREAM = "visits"
# Small writes go to these streams, so that the others keep their size.
WRITTEN = ["debits", "credits"]
DATA = '{"cents": 500}'
# Each event of an HTTP response has this once.
HTTP_EVENT = b'"offset":'


@dataclass(frozen=True)
class Job:
    """The arguments of one call. `name` and `path` are new for each call."""

    name: str
    path: str
    # A subject that no other call has used.
    subject: str
    # The number of events in the stream.
    events: int
    sql: str
    # A position at which the stream had all its events.
    position: int
    # The files of the last signed checkpoint, of the public key, and of the events to import.
    checkpoint: str
    public_key: str
    source: str
    origin: str

    @property
    def params(self) -> list[str]:
        return [self.subject] * self.sql.count("?")


def count(items: Iterable[object]) -> int:
    return sum(1 for _ in items)


def count_lines(path: str | Path) -> int:
    return Path(path).read_bytes().count(b"\n")


class Interface:
    name: str
    # The process that makes the calls, unless it is this one or a program that it runs.
    pid: int | None = None

    def method(self, call: str) -> Callable[[Job], int] | None:
        return getattr(self, call, None)


class Python(Interface):
    name = "Python"

    def __init__(self, client: Client) -> None:
        self.client = client

    def query(self, job: Job) -> int:
        with self.client.query_cursor(job.sql, job.params) as cursor:
            return count(cursor)

    def query_as_of(self, job: Job) -> int:
        return len(self.client.query_at(job.sql, job.params, position=job.position))

    def access_report(self, job: Job) -> int:
        return len(self.client.query(job.sql, job.params))

    def list_streams(self, _: Job) -> int:
        return len(self.client.streams())

    def read_subject(self, job: Job) -> int:
        return count(self.client.read(STREAM, subjects=job.subject))

    def read_all(self, _: Job) -> int:
        return count(self.client.events(STREAM))

    def subscribe(self, job: Job) -> int:
        with self.client.follow(0, prefix=STREAM) as events:
            return count(islice(events, job.events))

    def named_reader(self, job: Job) -> int:
        handled = 0
        with self.client.reader(job.name, prefix=STREAM) as reader:
            for handled, event in enumerate(islice(reader, job.events), 1):
                if handled % 1000 == 0:
                    reader.commit(event)
        return handled

    def worker_group(self, job: Job) -> int:
        handled = 0
        stop = StopFlag()

        def handle(_: object) -> None:
            nonlocal handled
            handled += 1
            if handled == job.events:
                stop.set()

        self.client.consume(job.name, handle, prefix=STREAM, stop=stop)
        return handled

    def export_file(self, job: Job) -> int:
        return self.client.export_events(STREAM, job.path, progress=False).events

    def import_file(self, job: Job) -> int:
        self.client.create_stream(job.name, DataClass.PHI)
        return self.client.import_events(job.name, job.source, progress=False).events

    def create_stream(self, job: Job) -> int:
        self.client.create_stream(job.name, DataClass.PHI)
        return 1

    def append_unique(self, job: Job) -> int:
        data = json.dumps({"email": job.name}).encode()
        self.client.append(STREAM, [NewEvent(data, subject=job.name)])
        return 1

    def transact(self, job: Job) -> int:
        events = [NewEvent(DATA.encode(), subject=job.name)]
        self.client.transact([Append(stream, events) for stream in WRITTEN])
        return 1

    def create_index(self, _: Job) -> int:
        return int(self.client.create_index(STREAM, "$.mrn").changed)

    def create_unique_index(self, _: Job) -> int:
        return int(self.client.create_index(STREAM, "$.email", unique=True).changed)

    def sign(self, _: Job) -> int:
        return int(bool(self.client.signed_checkpoint()))

    def prove(self, job: Job) -> int:
        proof = self.client.prove(STREAM, job.events // 2)
        event = verify_proof(proof, Path(job.public_key).read_text(), job.origin)
        return int(event.offset == job.events // 2)

    def verify_stream(self, _: Job) -> int:
        return int(self.client.verify(STREAM).valid)

    def verify_history(self, job: Job) -> int:
        texts = [Path(file).read_text() for file in (job.checkpoint, job.public_key)]
        return int(self.client.verify_history(texts[0], texts[1]).events > job.events)

    def hold(self, job: Job) -> int:
        held = self.client.place_hold(job.name, subject=job.subject).events
        self.client.release_hold(job.name)
        return held

    def preview_erasure(self, job: Job) -> int:
        return self.client.erase_subject(job.name, job.subject, dry_run=True).erased

    def erase(self, job: Job) -> int:
        return self.client.erase_subject(job.name, job.subject).erased

    def compact(self, _: Job) -> int:
        self.client.removal_status(compact=True)
        servers.wait_for("compaction", lambda: self.client.removal_status().is_removed, 300)
        return 1

    def statement(self, job: Job) -> int:
        [row] = self.client.query("SELECT id FROM _attestations WHERE erasure = 'finished'")
        self.client.signed_checkpoint()
        Path(job.path).write_text(self.client.prove("_audit", row["id"]))
        return 1

    def expire(self, _: Job) -> int:
        return self.client.expire().expired


class Cli(Interface):
    name = "CLI"

    def __init__(self, settings: Settings, database: Database, folder: Path) -> None:
        self.settings = settings
        self.database = database
        self.backup_directory = folder / "backup"
        self.keys = f"--key-file={folder / 'data.keys'}"
        self.folder = folder

    def run(self, *arguments: str | Path) -> str:
        return servers.run(servers.cli_command(self.settings, self.database, arguments))

    def offline(self, *arguments: str | Path) -> str:
        return servers.run([self.settings.programs / "kimberlite", *arguments])

    def lines(self, job: Job, *arguments: str) -> int:
        """Sends the output to a file, because a named reader writes to a pipe event by event."""
        command = servers.cli_command(self.settings, self.database, [*arguments, "--format=ndjson"])
        servers.run_into(command, Path(job.path))
        return count_lines(job.path)

    def query(self, job: Job, *flags: str) -> int:
        return self.lines(job, "query", job.sql, *[f"--param={it}" for it in job.params], *flags)

    def query_as_of(self, job: Job) -> int:
        return self.query(job, f"--at-position={job.position}")

    def access_report(self, job: Job) -> int:
        return self.lines(job, "audit", "--subject", job.subject)

    def subject_request(self, job: Job) -> int:
        flags = ["--subject", job.subject, "--reference", job.name, "--output", job.path]
        self.run("subject-request", *flags)
        return len(json.loads(Path(job.path, "events.json").read_text()))

    def list_streams(self, job: Job) -> int:
        return self.lines(job, "streams")

    def read_subject(self, job: Job) -> int:
        return self.lines(job, "read", STREAM, "--subject", job.subject)

    def read_all(self, job: Job) -> int:
        return self.lines(job, "read", STREAM)

    def subscribe(self, job: Job, *flags: str) -> int:
        return self.lines(job, "follow", "--prefix", STREAM, f"--limit={job.events}", *flags)

    def named_reader(self, job: Job) -> int:
        return self.subscribe(job, "--reader", job.name)

    def export_file(self, job: Job) -> int:
        self.run("export", STREAM, job.path)
        return count_lines(job.path)

    def import_file(self, job: Job) -> int:
        self.run("import", job.name, job.source, "--create=phi", "--progress", job.path)
        [stream] = json.loads(self.run("streams", "info", job.name, "--format=json"))
        return int(stream["next_offset"])

    def create_stream(self, job: Job) -> int:
        self.run("streams", "create", job.name, "--class=phi")
        return 1

    def append_unique(self, job: Job) -> int:
        self.run("append", STREAM, json.dumps({"email": job.name}), "--subject", job.name)
        return 1

    def transact(self, job: Job) -> int:
        appends = [word for stream in WRITTEN for word in ["--append", stream, DATA]]
        self.run("transact", *appends, "--subject", job.name)
        return 1

    def create_index(self, _: Job) -> int:
        self.run("indexes", "create", STREAM, "$.mrn")
        return 1

    def create_unique_index(self, _: Job) -> int:
        self.run("indexes", "create", STREAM, "$.email", "--unique")
        return 1

    def sign(self, _: Job) -> int:
        return int(bool(self.run("sign")))

    def prove(self, job: Job) -> int:
        self.run("prove", STREAM, str(job.events // 2), "--output", job.path)
        keys = ["--public-key", job.public_key, "--origin", job.origin]
        return self.offline("verify", "--proof", job.path, *keys).count("is in the signed history")

    def verify_stream(self, _: Job) -> int:
        self.run("verify", STREAM)
        return 1

    def verify_history(self, job: Job) -> int:
        self.run("verify", "--signed-checkpoint", job.checkpoint, "--public-key", job.public_key)
        return 1

    def hold(self, job: Job) -> int:
        output = self.run("holds", "place", job.name, "--subject", job.subject)
        self.run("holds", "release", job.name)
        return number_after("events that it protects", output)

    def preview_erasure(self, job: Job) -> int:
        output = self.run("erase", "--subject", job.subject, "--reference", job.name, "--dry-run")
        return number_after("events to erase", output)

    def erase(self, job: Job) -> int:
        output = self.run("erase", "--subject", job.subject, "--reference", job.name, "--yes")
        return number_after("erased", output)

    def statement(self, job: Job) -> int:
        self.run("removals", "statement", "finished", "--output", job.path)
        return 1

    def expire(self, _: Job) -> int:
        return number_after("expired", self.run("expire", "--yes"))

    def backup(self, job: Job) -> int:
        self.run("backup", job.path, self.keys)
        return 1

    def update_backup(self, _: Job) -> int:
        self.run("backup", self.backup_directory, self.keys)
        return 1

    def restore(self, job: Job) -> int:
        data_keys = self.keys.replace("--", "--data-", 1)
        output = self.offline("restore", self.backup_directory, job.path, self.keys, data_keys)
        return output.count("restored to position")

    def move(self, job: Job) -> int:
        keys = [
            f"--new-signing-key-file={self.folder / 'sign.key'}",
            f"--new-data-key-file={self.folder / 'data.keys'}",
        ]
        # The new server is never started, so any address will do.
        target = [job.path, "--to", *servers.free_addresses(1)]
        output = self.run("tenants", "move", "1", *target, *keys, "--tenant=2", "--yes")
        return output.count("activated the copy")


def number_after(label: str, output: str) -> int:
    found = re.search(rf"{label}: (\d+)", output)
    if found is None:
        raise RuntimeError(f"the CLI has not printed {label!r}: {output}")
    return int(found[1])


class Http(Interface):
    """Uses one connection. Like the CLI's output, bulk events are counted without being parsed."""

    name = "HTTP"

    def __init__(self, stack: ExitStack, database: Database) -> None:
        self.connection = stack.enter_context(closing(http.client.HTTPConnection(database.address)))

    def reconnect(self) -> None:
        """The server closes idle connections."""
        self.connection.close()
        self.post("read", {"stream": WRITTEN[0], "max_events": 1})

    def send(self, route: str, body: object = None) -> http.client.HTTPResponse:
        headers = {"Authorization": f"Bearer {servers.TOKEN}", "Content-Type": "application/json"}
        method = "GET" if body is None else "POST"
        data = None if body is None else json.dumps(body).encode()
        self.connection.request(method, f"/v1/tenants/1/{route}", data, headers)
        response = self.connection.getresponse()
        if response.status >= 300:
            raise RuntimeError(f"{method} {route} has failed: {response.read()!r}")
        return response

    def post(self, route: str, body: object) -> dict[str, list[object]]:
        result: dict[str, list[object]] = json.load(self.send(route, body))
        return result

    def query(self, job: Job) -> int:
        return len(self.post("query", {"sql": job.sql, "params": job.params})["rows"])

    def query_as_of(self, job: Job) -> int:
        body = {"sql": job.sql, "params": job.params, "as_of_position": job.position}
        return len(self.post("query", body)["rows"])

    def access_report(self, job: Job) -> int:
        return self.query(job)

    def list_streams(self, _: Job) -> int:
        return len(json.load(self.send("streams"))["streams"])

    def read_subject(self, job: Job) -> int:
        return len(self.post("read", {"stream": STREAM, "subjects": [job.subject]})["events"])

    def read_all(self, _: Job) -> int:
        total = 0
        while True:
            page = self.send("read", {"stream": STREAM, "from_offset": total}).read()
            events = page.count(HTTP_EVENT)
            if events == 0:
                return total
            total += events

    def subscribe(self, _: Job) -> int:
        messages = self.send(f"subscribe?stream_prefix={STREAM}&until_now=true").read()
        return messages.count(HTTP_EVENT)

    def create_stream(self, job: Job) -> int:
        self.post("streams", {"name": job.name, "data_class": "PHI"})
        return 1

    def append_unique(self, job: Job) -> int:
        self.post(f"streams/{STREAM}/events", {"subject": job.name, "data": {"email": job.name}})
        return 1


class TypeScript(Interface):
    """sdks/typescript/test/benches/features.mts makes the calls."""

    name = "TypeScript"

    def __init__(self, stack: ExitStack, program: Path, database: Database) -> None:
        self.program = Coprocess(stack, ["node", program, database.address, servers.TOKEN])
        self.pid = self.program.process.pid
        self.calls = self.program.request("calls").split()

    def method(self, call: str) -> Callable[[Job], int] | None:
        def send(job: Job) -> int:
            arguments = json.dumps({**asdict(job), "params": job.params})
            return int(self.program.request(f"{call} {arguments}"))

        return send if call in self.calls else None
