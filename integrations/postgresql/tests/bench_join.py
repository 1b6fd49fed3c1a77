"""Compares the CPU time of a large join through kimberlite_fdw with that of the same join in
Kimberlite. See docs/benchmarks/postgresql.md."""

from __future__ import annotations

import argparse
import os
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from kimberlite import Client, DataClass, NewEvent
from sandbox import column
from servers import Kimberlite, Postgres

JOIN = "SELECT count(*) FROM visits JOIN labs USING (subject)"
MAX_RATIO = 5
VISITS_PER_PATIENT = 4
BATCH = 10_000


def load(client: Client, name: str, count: int, patients: int) -> None:
    stream = client.create_stream(name, DataClass.PHI)
    for start in range(0, count, BATCH):
        numbers = range(start, min(start + BATCH, count))
        events = (
            NewEvent(b'{"ward": "north"}', subject=f"patient/{n % patients}") for n in numbers
        )
        client.append(stream, events)


def cpu_seconds(processes: list[int]) -> float:
    """Returns the user and system time of all threads of the processes."""
    stats = (Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split() for pid in processes)
    return sum(int(fields[11]) + int(fields[12]) for fields in stats) / os.sysconf("SC_CLK_TCK")


def measure(processes: list[int], action: Callable[[], object]) -> float:
    before = cpu_seconds(processes)
    action()
    return cpu_seconds(processes) - before


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("built", type=Path, help="the directory of the server and the library")
    parser.add_argument("--patients", type=int, default=100_000)
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    visits = options.patients * VISITS_PER_PATIENT
    with ExitStack() as cleanup:
        first, second = (Path(cleanup.enter_context(tempfile.TemporaryDirectory())) for _ in "12")
        postgres = Postgres(cleanup, first, options.built)
        server = Kimberlite(cleanup, second, built=options.built.resolve())
        client = cleanup.enter_context(server.connect())
        load(client, "visits", visits, options.patients)
        load(client, "labs", options.patients, options.patients)
        db = cleanup.enter_context(postgres.connect("postgres"))
        server.attach(db)
        db.execute("IMPORT FOREIGN SCHEMA public FROM SERVER kimberlite INTO public; SET jit = on")
        processes = [server.processes[0].pid, db.info.backend_pid]
        # Indexing in the background must not count toward either join.
        while measure(processes, lambda: time.sleep(1)) > 0.02:
            pass
        assert [client.query(JOIN)[0][0]] == column(db, JOIN) == [visits]

        rounds = [
            (
                measure(processes, lambda: client.query(JOIN)),
                measure(processes, lambda: db.execute(JOIN)),
            )
            for _ in range(options.rounds)
        ]
        native, wrapped = (statistics.median(times) for times in zip(*rounds, strict=True))
        ratios = sorted(through / direct for direct, through in rounds)
        ratio = statistics.median(ratios)
        print("| in Kimberlite | through the wrapper | ratio | range of the ratio |")
        print("| --- | --- | --- | --- |")
        spread = f"{ratios[0]:.1f} to {ratios[-1]:.1f}"
        print(f"| {native:.2f} s | {wrapped:.2f} s | {ratio:.1f} \u00d7 | {spread} |")
        print("", *column(db, f"EXPLAIN (ANALYZE, COSTS OFF, TIMING OFF) {JOIN}"), sep="\n")
        print(f"\nload average {os.getloadavg()[0]:.1f}")
    if ratio > MAX_RATIO:
        sys.exit(f"the ratio exceeds the target of {MAX_RATIO}")


if __name__ == "__main__":
    main()
