"""Compares the CPU time of ordinary loops with that of the standard library's sqlite3.

    python benches/loops.py [WORKLOAD ...]

Both databases are in memory and hold 100,000 events of 100 bytes, with a type and a subject. The
two sides alternate, and each reports its fastest round, including the library's own threads. Use an
installed wheel, or set KIMBERLITE_LIBRARY to an optimized build.
"""

from __future__ import annotations

import sqlite3
import sys
import time
from collections.abc import Iterable
from itertools import islice
from typing import Any, Callable

from kimberlite import Client, DataClass, NewEvent

EVENTS = 100_000
BATCH = 1000
ROUNDS = 7
LOOKUPS = range(0, EVENTS, 50)
RECORDS = [(b"%0100d" % i, "visit", f"patient/{i % 1000}") for i in range(EVENTS)]
SCAN = "SELECT id, timestamp, data FROM visits"
LOOKUP = "SELECT data FROM visits WHERE id = ?"


def event_bytes(events: Iterable[Any]) -> int:
    return sum(len(event.data) + len(event.type) + len(event.subject) for event in events)


def kimberlite_workloads(client: Client) -> dict[str, Callable[[], object]]:
    stream = client.create_stream("visits", DataClass.NON_PHI)

    def append() -> None:
        for start in range(0, EVENTS, BATCH):
            records = RECORDS[start : start + BATCH]
            client.append(stream, [NewEvent(d, type=t, subject=s) for d, t, s in records])

    def follow() -> int:
        with client.follow() as follower:
            return event_bytes(islice(follower, EVENTS))

    append()
    return {
        "events": lambda: event_bytes(client.events(stream)),
        "follow": follow,
        "rows": lambda: sum(row[0] + len(row[2]) for row in client.query(SCAN)),
        "lookup": lambda: [client.query(LOOKUP, [i])[0][0] for i in LOOKUPS],
        # This comes last, because it changes what the others read.
        "append": append,
    }


def sqlite_workloads(database: sqlite3.Connection) -> dict[str, Callable[[], object]]:
    database.execute("CREATE TABLE visits(id INTEGER PRIMARY KEY, timestamp, data, type, subject)")
    insert = "INSERT INTO visits VALUES (NULL, 1800000000, ?, ?, ?)"

    def append() -> None:
        for start in range(0, EVENTS, BATCH):
            records = RECORDS[start : start + BATCH]
            with database:
                database.executemany(insert, [(d, t, s) for d, t, s in records])

    def events() -> int:
        rows = database.execute("SELECT * FROM visits")
        return sum(len(row[2]) + len(row[3]) + len(row[4]) for row in rows)

    append()
    with database:
        database.execute("UPDATE visits SET id = id - 1")
    database.execute("VACUUM")
    return {
        "events": events,
        "follow": events,
        "rows": lambda: sum(row[0] + len(row[2]) for row in database.execute(SCAN)),
        "lookup": lambda: [database.execute(LOOKUP, [i]).fetchone()[0] for i in LOOKUPS],
        "append": append,
    }


def cpu_ns(work: Callable[[], object]) -> int:
    start = time.process_time_ns()
    work()
    return time.process_time_ns() - start


def main() -> None:
    with Client.connect(["memory:"], 1) as client:
        ours, theirs = kimberlite_workloads(client), sqlite_workloads(sqlite3.connect(":memory:"))
        print("| workload | Kimberlite, ns per item | sqlite3, ns per item | ratio |")
        print("| --- | ---: | ---: | ---: |")
        for name in (name for name in ours if name in (sys.argv[1:] or ours)):
            assert ours[name]() == theirs[name]()
            rounds = [(cpu_ns(ours[name]), cpu_ns(theirs[name])) for _ in range(ROUNDS)]
            items = len(LOOKUPS) if name == "lookup" else EVENTS
            mine, other = (min(times) / items for times in zip(*rounds))
            print(f"| {name} | {mine:,.0f} | {other:,.0f} | {mine / other:.2f} |")


if __name__ == "__main__":
    main()
