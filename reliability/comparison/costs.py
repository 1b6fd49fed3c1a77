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
    "readings": (DataClass.NON_PHI, 60, 1500),
    "scans": (DataClass.NON_PHI, 100_000, SEGMENT_BYTES * 3 // 4 // 100_000),
}
QUERIED = ["visits", "notes"]
EXPIRING = "readings"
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
        # The loads and lookups use the first subjects, which are never erased.
        self.erasable = self.random.sample(range(20, SUBJECTS), SUBJECTS - 20)
        self.last_step = "the creation"

    def run(self) -> None:
        for name, (data_class, _, _) in STREAMS.items():
            self.client.create_stream(name, data_class)
        fields = ", ".join(f"data ->> '{name}' AS {name}" for name in VIEW_COLUMNS)
        types = ", ".join(f"{name} {kind}" for name, kind in VIEW_COLUMNS.items())
        for name in QUERIED:
            sql = f"SELECT id, subject, {fields} FROM {name}"
            self.client.create_view(f"{name}_rows", sql, columns=types)
        for stream in [*STREAMS, "scans", "scans"]:
            self.append(stream, 100)

        appends = {f"append batches to {s}": partial(self.append, s, 100) for s in STREAMS}
        appends["append single events"] = partial(self.append, "visits", 1)
        removals: dict[str, Callable[[], None]] = {
            f"{remove.__name__}{' and compact' * compacts}": partial(remove, compacts)
            for remove, compacts in product([self.expire, self.erase], [False, True])
        }
        # Every removal meets every kind of restart. The seed determines what precedes it.
        restarts = ["", "stop", "kill"]
        steps = list(product(removals.items(), restarts))
        steps += [(append, self.random.choice(restarts)) for append in appends.items()]
        self.random.shuffle(steps)
        queries = self.queries()
        for number, ((name, step), restart) in enumerate(steps):
            self.last_step = f"step {number}"
            with self.measure(f"{self.last_step}: {name}"):
                step()
            if restart:
                self.restart(restart, name)
            if (len(steps) - 1 - number) % -(-len(steps) // PROBES) == 0:
                self.probe([queries.pop() for _ in range(min(len(queries), self.per_probe))])
        self.compress()
        self.probe([])
        self.client.close()

    def queries(self) -> list[str]:
        """Returns every query with every key, in the order in which the probes share them."""
        keys = [("{}_rows", column) for column in VIEW_COLUMNS]
        keys += [("{}", "data ->> 'ward'"), ("{}", "subject")]
        queries = [
            query.format(table=table.format(stream), key=key)
            for query, stream, (table, key) in product(QUERIES, QUERIED, keys)
        ]
        self.per_probe = -(-len(queries) // PROBES)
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
        self.seen.costs[step] = {
            "bytes read": read,
            # A query writes little else: its audit records and a short result.
            "temporary bytes" if is_query else "bytes written": written,
            "audit records": int(self.server.metrics()["audit_records_total"] - records),
        }

    def append(self, stream: str, batch: int) -> None:
        _, size, count = STREAMS[stream]
        for _ in range(count // batch if batch > 1 else 200):
            self.client.append(stream, [self.event(size) for _ in range(batch)])

    def event(self, size: int) -> NewEvent:
        random = self.random
        fields = {
            "ward": f"ward {random.randrange(12)}",
            "n": random.randrange(50),
            "ratio": random.randrange(400) / 8,
            "seen": f"2026-01-{random.randrange(10, 29)}T10:00:00Z",
            "text": random.randbytes(size // 2).hex(),
        }
        subject = f"p-{random.randrange(SUBJECTS)}"
        return NewEvent(json.dumps(fields).encode(), type="noted", subject=subject)

    def expire(self, compacts: bool) -> None:
        stream = self.client.stream_info(EXPIRING).stream_id
        self.client.append(stream, [self.event(60) for _ in range(100)])
        # The policy is in force only here, so that no start expires events by itself.
        self.client.set_policy(stream=stream, expire_after=timedelta(seconds=1))
        time.sleep(1.1)
        self.client.expire()
        self.client.set_policy(stream=stream, expire_after=timedelta(0))
        self.compact_if(compacts)

    def erase(self, compacts: bool) -> None:
        subject = f"p-{self.erasable.pop()}"
        self.client.erase_subject(f"request {len(self.erasable)}", subject)
        self.compact_if(compacts)

    def compact_if(self, compacts: bool) -> None:
        if compacts:
            self.client.removal_status(compact=True)
            wait_until("compaction", lambda: self.client.removal_status().is_removed)

    def compress(self) -> None:
        self.last_step = "compression"
        self.restart("stop", "compress", ["compress", self.server.data, "--after-hours", "0"])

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
        self.seen.costs[f"{self.last_step}: start after {after} and {how}"] = {
            "bytes read": read,
            "bytes written": written,
            "entries replayed": max(position - used, 0),
            "audit records": int(self.server.metrics()["audit_records_total"]),
        }
        self.client = self.server.connect()

    def probe(self, queries: list[str]) -> None:
        for stream in QUERIED:
            with self.measure(f"after {self.last_step}: load 20 subjects of {stream}"):
                for subject in range(20):
                    list(self.client.events(stream, subjects=f"p-{subject}"))
            with self.measure(f"after {self.last_step}: load all of {stream}"):
                list(self.client.pages(stream))
        lookups = [lookup.format(table=table) for lookup, table in product(LOOKUPS, QUERIED)]
        for sql in lookups + queries:
            with self.measure(f"after {self.last_step}: {sql}", is_query=True):
                self.client.query(sql)


def observe(side: Side, seen: Observations) -> None:
    # Otherwise, the number of audit records would depend on how long the steps take.
    with Server(side.programs, side.directory, audit="window_ms = 3600000") as server:
        server.start()
        History(side, seen, server).run()
