"""Compares scans through kimberlite_fdw and postgres_fdw. See docs/benchmarks/postgresql.md."""

from __future__ import annotations

import argparse
import json
import os
import statistics
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from kimberlite import DataClass, NewEvent
from sandbox import Connection, rows
from servers import Kimberlite, Postgres

# EXPLAIN ANALYZE makes both wrappers convert every value, but sends no rows to the client.
SCANS = {
    "`id`, `timestamp`, `type`, `subject`": "id, timestamp, type, subject",
    "`id`, `data` as `jsonb`": "id, data",
    "all 14 columns": "*",
}
BATCH = 10_000


def event(number: int) -> NewEvent:
    data = {"mrn": f"M-{number % 5000}", "ward": "north", "temp": 36.6, "note": "stable " * 8}
    subject = f"patient/{number // 100}"
    return NewEvent(
        json.dumps(data).encode(), type="visit", subject=subject, time_ns=number * 10**9
    )


def load(server: Kimberlite, postgres: Postgres, db: Connection, count: int) -> None:
    """Creates `visits`, and two postgres_fdw tables on a local copy of its rows."""
    with server.connect() as client:
        stream = client.create_stream("visits", DataClass.PHI)
        for start in range(0, count, BATCH):
            client.append(stream, map(event, range(start, min(start + BATCH, count))))
    server.attach(db)
    db.execute(
        "IMPORT FOREIGN SCHEMA public LIMIT TO (visits) FROM SERVER kimberlite INTO public;"
        "CREATE TABLE copied AS SELECT * FROM visits; CREATE EXTENSION postgres_fdw"
    )
    db.execute("VACUUM FREEZE copied")
    for size in 100, 10_000:
        db.execute(
            f"CREATE SERVER s{size} FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host '127.0.0.1',"
            f" port '{postgres.port}', dbname 'postgres', fetch_size '{size}');"
            f"CREATE USER MAPPING FOR admin SERVER s{size} OPTIONS (user 'admin');"
            f"CREATE SCHEMA fetch_{size};"
            f"IMPORT FOREIGN SCHEMA public LIMIT TO (copied) FROM SERVER s{size} INTO fetch_{size}"
        )


def seconds(db: Connection, columns: str, table: str, count: int) -> float:
    started = time.perf_counter()
    plan = rows(db, f"EXPLAIN (ANALYZE, TIMING OFF, FORMAT JSON) SELECT {columns} FROM {table}")
    elapsed = time.perf_counter() - started
    assert plan[0][0][0]["Plan"]["Actual Rows"] == count
    return elapsed


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("built", type=Path, help="the directory of the server and the library")
    parser.add_argument("--rows", type=int, default=1_000_000)
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    tables = "visits", "fetch_100.copied", "fetch_10000.copied"
    with ExitStack() as cleanup:
        first, second = (Path(cleanup.enter_context(tempfile.TemporaryDirectory())) for _ in "12")
        postgres = Postgres(cleanup, first, options.built)
        server = Kimberlite(cleanup, second, built=options.built.resolve())
        db = cleanup.enter_context(postgres.connect("postgres"))
        load(server, postgres, db, options.rows)
        print("| columns | time | versus `postgres_fdw` | versus it with `fetch_size` 10,000 |")
        print("| --- | --- | --- | --- |")
        for name, columns in SCANS.items():
            rounds = [
                [seconds(db, columns, table, options.rows) for table in tables]
                for _ in range(options.rounds)
            ]
            own = statistics.median(times[0] for times in rounds)
            ratios = (statistics.median(times[0] / times[at] for times in rounds) for at in (1, 2))
            print(f"| {name} | {own:.2f} s |", *(f"{ratio:.2f} \u00d7 |" for ratio in ratios))
        print(f"\n{options.rows} rows, load average {os.getloadavg()[0]:.1f}")


if __name__ == "__main__":
    main()
