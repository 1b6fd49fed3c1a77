"""A read model in PostgreSQL that stays exact through crashes, outages and erasures.

Set DATABASE_URL, and run `python postgres_model.py --create` once. Then set KIMBERLITE_TOKEN, and
start any number of workers with `python postgres_model.py HOST:PORT`. It requires psycopg 3.
"""

from __future__ import annotations

import os
import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

import psycopg

from kimberlite import Client, RemovalNotice, RetryLater, SourcedEvent
from kimberlite.typed import EventCodec


@dataclass
class Charged:
    cents: int


codec = EventCodec({"charged": Charged}, ignore_unknown=True)

# cut-begin schema
SCHEMA = """
CREATE TABLE charges (
    stream_id bigint, event_offset bigint, patient text, cents bigint NOT NULL,
    PRIMARY KEY (stream_id, event_offset)
);
CREATE TABLE removed (stream_id bigint, offsets int8range, PRIMARY KEY (stream_id, offsets));
CREATE INDEX ON removed USING gist (offsets);
"""
# cut-end

# cut-begin handlers
INSERT = """
INSERT INTO charges SELECT * FROM (VALUES (%s::bigint, %s::bigint, %s, %s)) AS new (id, at)
WHERE NOT EXISTS (SELECT FROM removed WHERE stream_id = new.id AND offsets @> new.at)
ON CONFLICT DO NOTHING
"""
REMEMBER = "INSERT INTO removed VALUES (%s, int8range(%s, %s)) ON CONFLICT DO NOTHING"
DELETE = "DELETE FROM charges WHERE stream_id = %s AND event_offset >= %s AND event_offset < %s"


@contextmanager
def transaction() -> Iterator[psycopg.Cursor]:
    try:
        with psycopg.connect(os.environ["DATABASE_URL"], connect_timeout=10) as connection:
            # A frozen worker must not hold its lock forever.
            yield connection.execute("SET LOCAL idle_in_transaction_session_timeout = '10s'")
    except (psycopg.OperationalError, psycopg.errors.IdleInTransactionSessionTimeout) as outage:
        raise RetryLater from outage


def store(batch: list[tuple[Charged, SourcedEvent]]) -> None:
    with transaction() as sql:
        # Writers share this lock, and a removal excludes them. Either the removal sees these
        # rows and deletes them, or the insert sees the removed range.
        sql.execute("LOCK TABLE removed IN ROW SHARE MODE")
        sql.executemany(INSERT, [(e.stream_id, e.offset, e.subject, c.cents) for c, e in batch])


def forget(notice: RemovalNotice) -> None:
    ranges = [(notice.stream_id, r.first_offset, r.end_offset) for r in notice.ranges]
    with transaction() as sql:
        sql.execute("LOCK TABLE removed IN EXCLUSIVE MODE")
        sql.executemany(REMEMBER, ranges)
        sql.executemany(DELETE, ranges)


def work(client: Client, stop: threading.Event) -> None:
    client.consume_batches(
        "charges", store, codec=codec, on_removal=forget, max_attempts=5, stop=stop
    )
    # cut-end


def main(argument: str) -> None:
    if argument == "--create":
        with transaction() as sql:
            sql.execute(SCHEMA)
        return
    stop = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stop.set())
    with Client.connect([argument], 1, os.environ["KIMBERLITE_TOKEN"]) as client:
        work(client, stop)


if __name__ == "__main__":
    main(sys.argv[1]) if sys.argv[1:] else sys.exit(__doc__)
