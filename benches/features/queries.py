"""Compares queries, consumers and verification with their peers."""

import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import cached_property
from itertools import islice
from random import Random
from statistics import median
from threading import Event as StopFlag

import psycopg

import dataset
import servers
from comparison import Metric, Row, Side, compare
from kimberlite import (
    Client,
    DataClass,
    Event,
    NewEvent,
    OverloadedError,
    TimedOutError,
    Verification,
)
from settings import Settings
from timing import duration, progress

PAGE_ROWS = 1000
# A turn that handles every event is long enough to vary little.
BULK_ROUNDS = 3
REPORTS = 16
LOOKUP_INTERVAL_S = 0.05
LOOKUP_TIMEOUT_MS = 1000
STREAMS_TENANT = 2
# The smallest segments let this much data reach the index's runs, as in a larger database.
SMALL_SEGMENTS = "[storage]\nsegment_bytes = 33554432\n"

type Params = Sequence[str]
type Rows = list[tuple[object, ...]]


class Workbench:
    """Both databases, which load each dataset when a row first needs it."""

    def __init__(self, stack: ExitStack, settings: Settings) -> None:
        self.stack = stack
        self.settings = settings
        self.events = settings.amount(200_000, 2_000)
        folder = settings.folder
        self.kimberlite = servers.start_kimberlite(
            stack, settings, folder / "queries", SMALL_SEGMENTS
        )
        self.postgres = servers.start_postgres(stack, folder / "queries-postgres")
        self.cursor = self.connect_postgres(stack)

    def connect_postgres(self, stack: ExitStack) -> psycopg.RawCursor:
        """Statements are prepared when they are first used."""
        connection = psycopg.connect(self.postgres.address, autocommit=True, prepare_threshold=0)
        return psycopg.RawCursor(stack.enter_context(connection))

    def copy(self, table: str, columns: str, rows: Iterator[Sequence[object]]) -> None:
        self.cursor.execute(f"CREATE TABLE {table} ({columns})")
        with self.cursor.copy(f"COPY {table} FROM STDIN") as copy:
            for row in rows:
                copy.write_row(row)

    @cached_property
    def visits(self) -> Client:
        """A client of the tenant that has one stream of visits."""
        progress(f"loading {self.events:,} visits")
        visits = dataset.visits(self.events)
        client = servers.connect(self.stack, self.kimberlite)
        client.create_stream("visits", DataClass.NON_PHI)
        dataset.append_visits(client, "visits", visits)
        columns = "id bigint PRIMARY KEY, subject text, type text, event_id text, data bytea"
        self.copy("visits", columns, ((offset, *visit) for offset, visit in enumerate(visits)))
        self.cursor.execute("CREATE INDEX ON visits (subject, id)")
        self.cursor.execute("CREATE INDEX ON visits (type)")
        self.cursor.execute("CREATE TABLE progress AS SELECT -1::bigint AS id")
        self.cursor.execute("VACUUM ANALYZE")
        return client

    @cached_property
    def orders(self) -> tuple[Client, list[str]]:
        """A client of the tenant that has a stream for each order, and the streams' names."""
        random = Random(0)
        names = [f"order-{random.getrandbits(48):x}" for _ in range(self.events // 2)]
        progress(f"loading {len(names):,} streams")
        ids = dataset.create_streams(self.kimberlite, names, STREAMS_TENANT)
        client = servers.connect(self.stack, self.kimberlite, STREAMS_TENANT)
        data = b'{"items": 2}'
        # The newest events have their own positions, so that both databases agree on their order.
        newest = random.sample(names, 50)
        rows: list[tuple[str, int, str, bytes]] = []
        for offset, type_ in enumerate(["order.placed", "order.paid"]):
            dataset.append_to_each(client, ids, [NewEvent(data, type=type_)] * len(ids))
            rows += [(name, offset, type_, data) for name in names]
        for name in newest:
            client.append(name, [NewEvent(data, type="order.shipped")])
            rows.append((name, 2, "order.shipped", data))
        columns = "position bigint PRIMARY KEY, stream text, id bigint, type text, data bytea"
        self.copy("_events", columns, ((position, *row) for position, row in enumerate(rows)))
        streams = (
            (id_, name, 3 if name in newest else 2) for id_, name in zip(ids, names, strict=True)
        )
        self.copy(
            "_streams", "id bigint PRIMARY KEY, name text UNIQUE, next_offset bigint", streams
        )
        self.cursor.execute("VACUUM ANALYZE")
        return client, names

    def compare_query(
        self, title: str, client: Client, sql: str, params: Callable[[int], list[Params]]
    ) -> Row:
        """Both databases run the statement once for each of a round's `params`."""

        def ours(number: int) -> list[Rows]:
            return [kimberlite_rows(client, sql, values) for values in params(number)]

        def theirs(number: int) -> list[Rows]:
            return [postgres_rows(self.cursor, sql, values) for values in params(number)]

        return compare(
            title,
            (Side("Kimberlite", self.kimberlite, ours), Side("PostgreSQL", self.postgres, theirs)),
            metric=Metric.SERVER_CPU,
            target=2,
            rounds=self.settings.rounds,
            count=len(params(0)),
        )


def kimberlite_rows(
    client: Client, sql: str, params: Params, timeout_ms: int | None = None
) -> Rows:
    return [tuple(row) for row in client.query(sql, params, timeout_ms=timeout_ms)]


def postgres_rows(cursor: psycopg.RawCursor, sql: str, params: Params) -> Rows:
    return cursor.execute(sql.replace("?", "$1"), params, binary=True).fetchall()


def stream_by_name(bench: Workbench) -> Row:
    client, names = bench.orders
    return bench.compare_query(
        f"`_streams WHERE name = ?`, among {len(names):,} streams",
        client,
        "SELECT id, next_offset FROM _streams WHERE name = ?",
        lambda number: [[name] for name in Random(number).sample(names, 50)],
    )


def newest_events(bench: Workbench) -> Row:
    client, names = bench.orders
    return bench.compare_query(
        f"the newest 20 of `_events`, among {len(names):,} streams",
        client,
        "SELECT stream, id, type, data FROM _events ORDER BY position DESC LIMIT 20",
        lambda _: [[]] * 50,
    )


def latest_per_subject(bench: Workbench) -> Row:
    return bench.compare_query(
        "the latest event per subject",
        bench.visits,
        "SELECT id, subject, type, data FROM visits "
        "WHERE id IN (SELECT max(id) FROM visits GROUP BY subject) ORDER BY id",
        lambda _: [[]],
    )


def group_by_type(bench: Workbench) -> Row:
    sql = "SELECT type, count(*) FROM visits GROUP BY type ORDER BY type"
    return bench.compare_query("`GROUP BY type`", bench.visits, sql, lambda _: [[]])


class Tally:
    """The handler of all consumers. Its totals do not depend on the order of the events."""

    def __init__(self) -> None:
        self.events = 0
        self.checksum = 0

    def add(self, offset: int, data: bytes) -> None:
        self.events += 1
        self.checksum += offset * len(data)

    def totals(self) -> tuple[int, int]:
        return self.events, self.checksum


def compare_consumer(
    bench: Workbench, title: str, ours: Callable[[int], object], target: float | None
) -> Row:
    def page_through_postgres(_: int) -> tuple[int, int]:
        """Saves its progress after each page, as a worker group does every 100 ms."""
        tally = Tally()
        select = f"SELECT * FROM visits WHERE id > $1 ORDER BY id LIMIT {PAGE_ROWS}"
        last = -1
        while rows := bench.cursor.execute(select, [last], binary=True).fetchall():
            for row in rows:
                tally.add(row[0], row[4])
            last = rows[-1][0]
            bench.cursor.execute("UPDATE progress SET id = $1", [last])
        return tally.totals()

    theirs = Side("paging through PostgreSQL", bench.postgres, page_through_postgres)
    return compare(
        title,
        (Side("Kimberlite", bench.kimberlite, ours), theirs),
        metric=Metric.CPU,
        target=target,
        rounds=min(bench.settings.rounds, BULK_ROUNDS),
        count=bench.events,
    )


def consume(bench: Workbench) -> Row:
    client = bench.visits

    def work(number: int) -> tuple[int, int]:
        tally = Tally()
        stop = StopFlag()

        def handle(event: Event) -> None:
            tally.add(event.offset, event.data)
            if tally.events == bench.events:
                stop.set()

        client.consume(f"group-{number}", handle, stop=stop)
        return tally.totals()

    return compare_consumer(bench, "`consume`, per event", work, 1.5)


def follow(bench: Workbench) -> Row:
    client = bench.visits

    def work(_: int) -> tuple[int, int]:
        tally = Tally()
        with client.follow(0) as events:
            for event in islice(events, bench.events):
                tally.add(event.offset, event.data)
        return tally.totals()

    return compare_consumer(bench, "`follow`, per event", work, None)


def verify(bench: Workbench) -> Row:
    client = bench.visits

    def side(name: str, call: Callable[[str], Verification]) -> Side:
        def work(_: int) -> bytes:
            result = call("visits")
            if not result.valid or result.count != bench.events:
                raise RuntimeError(f"{name} has returned {result}")
            return result.head

        return Side(name, bench.kimberlite, work)

    return compare(
        "`verify`, per event",
        (side("`verify`", client.verify), side("`verify_locally`", client.verify_locally)),
        metric=Metric.CPU,
        target=2,
        rounds=min(bench.settings.rounds, BULK_ROUNDS),
        count=bench.events,
    )


# No index helps with this join, so it runs until its timeout.
REPORT = (
    "SELECT a.type, count(*) FROM visits a JOIN visits b "
    "ON b.type = a.type AND length(b.data) > length(a.data) GROUP BY a.type"
)
LOOKUP = "SELECT id, type FROM visits WHERE subject = ? ORDER BY id DESC LIMIT 1"

# Runs a statement within so many milliseconds, and returns None if that fails.
type Session = Callable[[str, Params, int], Rows | None]


def lookups_during_reports(
    sessions: Sequence[Session], subjects: Sequence[str]
) -> list[tuple[Rows | None, float]]:
    """Starts the reports, and then a lookup at each interval. Returns their rows and latencies."""
    end = time.monotonic() + (len(subjects) + 1) * LOOKUP_INTERVAL_S + LOOKUP_TIMEOUT_MS / 1000

    def report(session: Session) -> None:
        while (remaining_ms := int((end - time.monotonic()) * 1000)) > 0:
            session(REPORT, [], remaining_ms)
            # A report that was rejected must not be repeated in a tight loop.
            time.sleep(LOOKUP_INTERVAL_S)

    def lookup(session: Session, subject: str) -> tuple[Rows | None, float]:
        start = time.perf_counter()
        rows = session(LOOKUP, [subject], LOOKUP_TIMEOUT_MS)
        return rows, time.perf_counter() - start

    with ThreadPoolExecutor(len(sessions)) as pool:
        reports = [pool.submit(report, session) for session in sessions[:REPORTS]]
        lookups = []
        for session, subject in zip(sessions[REPORTS:], subjects, strict=True):
            time.sleep(LOOKUP_INTERVAL_S)
            lookups.append(pool.submit(lookup, session, subject))
        for running in reports:
            running.result()
        return [done.result() for done in lookups]


def busy_lookups(bench: Workbench) -> Row:
    client = bench.visits
    subjects = [dataset.probe_subject(number) for number in range(bench.settings.amount(56, 5))]
    expected = [postgres_rows(bench.cursor, LOOKUP, [subject]) for subject in subjects]
    # The first search indexes the newest segments, which is not what this row measures.
    client.query(LOOKUP, subjects[:1])

    def ours(sql: str, params: Params, timeout_ms: int) -> Rows | None:
        with suppress(TimedOutError, OverloadedError):
            return kimberlite_rows(client, sql, params, timeout_ms)
        return None

    def theirs(cursor: psycopg.RawCursor) -> Session:
        cursor.execute(f"SET statement_timeout = {LOOKUP_TIMEOUT_MS}")

        def session(sql: str, params: Params, timeout_ms: int) -> Rows | None:
            if sql == REPORT:
                cursor.execute(f"SET statement_timeout = {timeout_ms}")
            with suppress(psycopg.errors.QueryCanceled):
                return postgres_rows(cursor, sql, params)
            return None

        return session

    def summarize(sessions: Sequence[Session]) -> tuple[int, str]:
        results = lookups_during_reports(sessions, subjects)
        for (rows, _), right in zip(results, expected, strict=True):
            if rows is not None and rows != right:
                raise RuntimeError(f"a lookup has returned {rows}, not {right}")
        failed = sum(rows is None for rows, _ in results)
        latency = duration(median(seconds for _, seconds in results))
        return failed, f"{failed} of {len(results)}; {latency}"

    count = REPORTS + len(subjects)
    failed, our_cell = summarize([ours] * count)
    with ExitStack() as stack:
        _, their_cell = summarize([theirs(bench.connect_postgres(stack)) for _ in range(count)])
    title = f"lookups while {REPORTS} reports run"
    progress(f"{title}: {our_cell} / {their_cell}")
    metric = "timeouts; median latency"
    return Row(title, "PostgreSQL", metric, our_cell, their_cell, "n/a", "no timeout", failed > 0)


ROWS: dict[str, Callable[[Workbench], Row]] = {
    "busy": busy_lookups,
    "latest": latest_per_subject,
    "group-by": group_by_type,
    "consume": consume,
    "follow": follow,
    "verify": verify,
    "stream-by-name": stream_by_name,
    "newest": newest_events,
}


def measure(settings: Settings) -> list[Row]:
    selected = [row for name, row in ROWS.items() if name in settings.rows]
    if not selected:
        return []
    with ExitStack() as stack:
        bench = Workbench(stack, settings)
        return [row(bench) for row in selected]
