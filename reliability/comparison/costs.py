"""Runs a generated history on a server, and counts what each step, load and query costs."""

import json
import re
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import timedelta
from functools import partial
from itertools import product

from comparison.observations import Observations, Side
from comparison.servers import SEGMENT_BYTES, Server, wait_until
from kimberlite import DataClass, NewEvent

SUBJECTS = 200
# Each stream's class, the size of its events, and the number of events in a batched step.
STREAMS = {
    "visits": (DataClass.PHI, 60, 1500),
    "notes": (DataClass.PHI, 3000, 1000),
    "scans": (DataClass.NON_PHI, 100_000, SEGMENT_BYTES * 3 // 4 // 100_000),
}
QUERIED = ["visits", "notes"]
AGES = ["old", "recent"]
RESTARTS = ["", "stop", "kill"]
VIEW_COLUMNS = {"ward": "text", "n": "integer", "ratio": "real", "seen": "timestamp"}
QUERIES = [
    "SELECT count(*) FROM {table} WHERE {key} = (SELECT {key} FROM {table} LIMIT 1)",
    "SELECT {key}, count(*) FROM {table} GROUP BY 1",
    "SELECT count(DISTINCT {key}) FROM {table}",
    "SELECT max(r) FROM (SELECT rank() OVER (ORDER BY {key}) AS r FROM {table})",
    "SELECT count(*) FROM (SELECT {key} AS k FROM {table} WHERE id < 9) JOIN {table} ON k = {key}",
]
LOOKUPS = [
    "SELECT count(*) FROM {table}",
    "SELECT id FROM {table} ORDER BY id DESC LIMIT 10",
    "SELECT id FROM {table} WHERE subject = 'p-7'",
    "SELECT count(*) FROM _events WHERE subject = 'p-8' AND stream = '{table}'",
]
PROBES = 3


class History:
    def __init__(self, side: Side, seen: Observations, server: Server) -> None:
        self.seen, self.server, self.random = seen, server, side.random("history")
        self.client = server.connect()
        self.number = 0

    def run(self) -> None:
        for name, (data_class, _, _) in STREAMS.items():
            self.client.create_stream(name, data_class)
        fields = ", ".join(f"data ->> '{name}' AS {name}" for name in VIEW_COLUMNS)
        types = ", ".join(f"{name} {kind}" for name, kind in VIEW_COLUMNS.items())
        for name in QUERIED:
            sql = f"SELECT id, subject, {fields} FROM {name}"
            self.client.create_view(f"{name}_rows", sql, columns=types)
        steps = self.steps()
        for stream in [*STREAMS, "scans", "scans"]:
            self.append(stream, 100)
        self.server.settle()
        queries = self.queries()
        for probe in range(PROBES):
            for name, step, restart in steps[probe::PROBES]:
                self.number += 1
                with self.measure(name):
                    step()
                if restart:
                    self.restart(restart, name)
            self.probe(queries[probe::PROBES])
        self.number += 1
        self.restart("stop", "compress", ["compress", self.server.data, "--after-hours", "0"])
        self.probe([])
        self.client.close()

    def steps(self) -> list[tuple[str, Callable[[], object], str]]:
        """Returns each step's name, its action, and how the server restarts after it, if at all."""
        steps: list[tuple[str, Callable[[], object], str]] = []
        for stream, batch in [*product(STREAMS, [100]), ("visits", 1)]:
            name = f"append to {stream} in batches of {batch}"
            steps.append((name, partial(self.append, stream, batch), self.random.choice(RESTARTS)))
        for how, age, restart in product(["expire", "erase"], AGES, RESTARTS):
            # Each removal has a stream and a subject of its own, whose events have that age.
            target = f"removed-{len(steps)}"
            self.client.create_stream(target, DataClass.PHI)
            if age == "old":
                self.append_target(target, how)
            # Compaction meets both kinds of restart, and the seed chooses one for the third case.
            compacts = bool(restart)
            restart = restart or self.random.choice(RESTARTS)
            name = f"{how} {age} events{' and compact' * compacts}"
            steps.append((name, partial(self.remove, how, target, age, compacts), restart))
        return self.random.sample(steps, len(steps))

    def queries(self) -> list[str]:
        """Returns every query with every key, in the order in which the probes share them."""
        keys = [("{}_rows", column) for column in VIEW_COLUMNS]
        keys += [("{}", "data ->> 'ward'"), ("{}", "subject")]
        queries = [
            query.format(table=table.format(stream), key=key)
            for query, stream, (table, key) in product(QUERIES, QUERIED, keys)
        ]
        return self.random.sample(queries, len(queries))

    @contextmanager
    def measure(self, step: str, is_query: bool = False) -> Iterator[None]:
        """Counts the cost of a block, including the background work that it causes."""
        records = self.server.metrics()["audit_records_total"]
        before = self.server.io()
        yield
        if not is_query:
            self.server.settle()
        read, written = (now - then for now, then in zip(self.server.io(), before, strict=True))
        self.seen.costs[f"step {self.number}, {step}"] = {
            "bytes read": read,
            # A query writes little else: its audit records and a short result.
            "temporary bytes" if is_query else "bytes written": written,
            "audit records": int(self.server.metrics()["audit_records_total"] - records),
        }

    def append(self, stream: str, batch: int) -> None:
        _, size, count = STREAMS[stream]
        for _ in range(count // batch if batch > 1 else 200):
            self.client.append(stream, [self.event(size) for _ in range(batch)])
            # Appends that overlap with background work give each run different counts.
            if batch > 1:
                self.server.settle()

    def event(self, size: int, subject: str = "") -> NewEvent:
        random = self.random
        fields = {
            "ward": f"ward {random.randrange(12)}",
            "n": random.randrange(50),
            "ratio": random.randrange(400) / 8,
            "seen": f"2026-01-{random.randrange(10, 29)}T10:00:00Z",
            "text": random.randbytes(size // 2).hex(),
        }
        subject = subject or f"p-{random.randrange(SUBJECTS)}"
        return NewEvent(json.dumps(fields).encode(), type="noted", subject=subject)

    def append_target(self, target: str, how: str) -> None:
        """Appends events to remove. Those to erase lie among the events that the probes read."""
        stream = target if how == "expire" else self.random.choice(QUERIED)
        self.client.append(stream, [self.event(60, target) for _ in range(20)])

    def remove(self, how: str, target: str, age: str, compacts: bool) -> None:
        if age == "recent":
            self.append_target(target, how)
        if how == "erase":
            self.client.erase_subject(f"request {self.number}", target)
        else:
            # The policy is in force only here, so that no start expires events by itself.
            stream = self.client.stream_info(target).stream_id
            self.client.set_policy(stream=stream, expire_after=timedelta(seconds=1))
            time.sleep(1.1)
            if not self.client.expire().expired:
                raise RuntimeError("no event has expired")
            self.client.set_policy(stream=stream, expire_after=timedelta(0))
        if compacts:
            self.client.removal_status(compact=True)
            wait_until("compaction", lambda: self.client.removal_status().is_removed)

    def restart(self, how: str, after: str, command: list[object] | None = None) -> None:
        position = int(self.server.metrics()["log_position"])
        self.client.close()
        self.server.stop(kill=how == "kill")
        if command:
            self.server.cli(*command)
        checkpoints = {path.name for path in self.server.data.glob("state-" + "[0-9]" * 20)}
        self.server.start()
        self.server.settle()
        read, written = self.server.io()
        # No released build counts replayed entries, but each warns of a checkpoint that it rejects.
        rejected = re.findall(r"(?:WARN|ERROR).*(state-\d+)", self.server.log.read_text())
        used = max((int(name[6:]) for name in checkpoints.difference(rejected)), default=0)
        self.seen.costs[f"step {self.number}, start after {after} and {how}"] = {
            "bytes read": read,
            "bytes written": written,
            "entries replayed": max(position - used, 0),
            "audit records": int(self.server.metrics()["audit_records_total"]),
        }
        self.client = self.server.connect()

    def probe(self, queries: list[str]) -> None:
        for stream in QUERIED:
            with self.measure(f"load 20 subjects of {stream}"):
                for subject in range(20):
                    list(self.client.events(stream, subjects=f"p-{subject}"))
            with self.measure(f"load all of {stream}"):
                list(self.client.pages(stream))
        lookups = [lookup.format(table=table) for lookup, table in product(LOOKUPS, QUERIED)]
        for sql in lookups + queries:
            with self.measure(sql, is_query=True):
                self.client.query(sql)


def observe(side: Side, seen: Observations) -> None:
    # Otherwise, the number of audit records would depend on how long the steps take.
    with Server(side.programs, side.directory, audit="window_ms = 3600000") as server:
        server.start()
        History(side, seen, server).run()
