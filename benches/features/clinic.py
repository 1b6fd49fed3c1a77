"""A server with every feature on, its data, and the steps that prepare it for a call."""

import shutil
import time
from collections.abc import Callable
from contextlib import ExitStack
from datetime import timedelta
from pathlib import Path

import dataset
import servers
from interfaces import STREAM, WRITTEN, Cli, Http, Interface, Job, Python, TypeScript
from kimberlite import DataClass, NewEvent
from settings import Settings
from timing import Cost, progress, timed, wait_until_idle

CONFIG = """
[http]
enabled = true
[encryption]
key_file = "data.keys"
[signing]
key_file = "sign.key"
[storage]
segment_bytes = 33554432
"""
EVENTS_PER_STREAM = 20
EVENTS_PER_AUDITED_READ = 100
# An import and an expiry handle one event for so many in the stream.
EVENTS_PER_IMPORTED = 10


class Clinic:
    """The visits are a PHI stream. The other streams and the audit trail grow with it."""

    def __init__(self, stack: ExitStack, settings: Settings, events: int, probes: int) -> None:
        progress(f"loading a clinic with {events:,} visits")
        self.events = events
        self.probes = iter(range(probes))
        self.jobs = 0
        self.folder = settings.folder / f"clinic-{events}"
        self.folder.mkdir()
        new_key = [str(settings.programs / "kimberlite"), "key", "new"]
        servers.run([*new_key, self.folder / "data.keys"])
        public_key = servers.run(
            [*new_key, "--signing=clinic.example/db", self.folder / "sign.key"]
        )
        (self.folder / "sign.pub").write_text(public_key)
        self.database = servers.start_kimberlite(stack, settings, self.folder, CONFIG)
        self.client = servers.connect(stack, self.database)
        self.load(probes)
        self.position = self.client.query("SELECT 1").position
        checkpoint = self.client.signed_checkpoint()
        (self.folder / "checkpoint").write_text(checkpoint)
        self.origin = checkpoint.splitlines()[0]

        self.python = Python(self.client)
        self.cli = Cli(settings, self.database, self.folder)
        self.http = Http(stack, self.database)
        self.interfaces: list[Interface] = [self.python, self.cli, self.http]
        if settings.typescript is not None:
            self.interfaces.insert(1, TypeScript(stack, settings.typescript, self.database))

    def load(self, probes: int) -> None:
        client = self.client
        for name in [STREAM, *WRITTEN]:
            client.create_stream(name, DataClass.PHI)
        visits = dataset.visits(self.events, probes)
        dataset.append_visits(client, STREAM, visits)
        names = [f"device-{number}" for number in range(self.events // EVENTS_PER_STREAM)]
        streams = dataset.create_streams(self.database, names)
        dataset.append_to_each(client, streams, [NewEvent(b'{"on": true}')] * len(streams))
        # Each read has its own doctor, because repeated accesses would share an audit record.
        subjects = [dataset.probe_subject(number) for number in range(probes)]
        excluded = set(subjects)
        others = [visit for visit in visits if visit.subject not in excluded]
        subjects += [visit.subject for visit in others[::EVENTS_PER_AUDITED_READ]]
        for number, subject in enumerate(subjects):
            client.acting_for(f"doctor-{number}").read(STREAM, 0, 20, subjects=subject)
        client.create_view(
            "invoices",
            f"SELECT data ->> 'ward' AS ward, data ->> 'cents' AS cents FROM {STREAM}",
            columns="cents integer",
        )
        # Without the probes, so that their number of events stays the same.
        self.imported = others[: self.events // EVENTS_PER_IMPORTED]

    def new_job(self, sql: str, needs_subject: bool) -> Job:
        self.jobs += 1
        name = f"job-{self.jobs}"
        return Job(
            name=name,
            path=str(self.folder / name),
            subject=dataset.probe_subject(next(self.probes)) if needs_subject else "",
            events=self.events,
            sql=sql,
            position=self.position,
            checkpoint=str(self.folder / "checkpoint"),
            public_key=str(self.folder / "sign.pub"),
            source=str(self.folder / "import.ndjson"),
            origin=self.origin,
        )

    def time(
        self, interface: Interface, call: str, job: Job, finish: Callable[[Clinic], None] | None
    ) -> tuple[int, Cost]:
        method = interface.method(call)
        assert method is not None

        def work() -> int:
            handled = method(job)
            if finish is not None:
                finish(self)
            return handled

        if interface is self.http:
            self.http.reconnect()
        wait_until_idle(self.database.pids)
        result = timed(work, self.database.pids, interface.pid)
        output = Path(job.path)
        if output.is_dir():
            shutil.rmtree(output)
        output.unlink(missing_ok=True)
        return result

    def count_streams(self) -> int:
        return self.events // EVENTS_PER_STREAM + 1 + len(WRITTEN)

    def drop_indexes(self, _: Job) -> None:
        for row in self.client.query("SELECT streams, path FROM _indexes"):
            self.client.drop_index(row["streams"], row["path"])

    def create_indexes(self, job: Job) -> None:
        self.python.create_index(job)
        self.python.create_unique_index(job)
        self.wait_for_indexes()

    def wait_for_indexes(self) -> None:
        pending = "SELECT 1 FROM _indexes WHERE NOT ready"
        servers.wait_for("indexing", lambda: len(self.client.query(pending)) == 0, 300)

    def append_one(self, job: Job) -> None:
        self.python.transact(job)

    def erase_one(self, job: Job) -> None:
        self.python.erase(job)

    def finish_an_erasure(self, job: Job) -> None:
        """Leaves a complete request with the reference `finished`."""
        # An erasure would wait for the readers and groups of earlier calls.
        for reader in self.client.list_readers():
            self.client.delete_reader(reader.name)
        state = "SELECT state FROM _erasures WHERE reference = 'finished'"
        if len(self.client.query(state)) == 0:
            self.client.erase_subject("finished", job.subject)
            self.python.compact(job)
            servers.wait_for("the erasure", lambda: self.client.query(state)[0][0] == "complete")

    def add_stream(self, name: str) -> None:
        self.client.create_stream(name, DataClass.PHI)
        dataset.append_visits(self.client, name, self.imported)

    def export_source(self, job: Job) -> None:
        if not Path(job.source).exists():
            self.add_stream("source")
            self.client.export_events("source", job.source, progress=False)

    def add_due_events(self, job: Job) -> None:
        self.add_stream(job.name)
        self.client.set_policy(stream=job.name, expire_after=timedelta(milliseconds=1))
        time.sleep(0.01)

    def back_up(self, job: Job) -> None:
        """Brings the backup up to date, and then gives it one more append to copy."""
        self.cli.update_backup(job)
        self.append_one(job)
