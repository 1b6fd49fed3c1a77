"""Compares commands and appends from Python with PostgreSQL's and UmaDB's.

../everyday.py does the work, in one process for each database.
"""

import importlib.util
import json
import sys
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from random import Random

import psycopg

import dataset
import servers
from comparison import Metric, Row, Side, compare
from kimberlite import DataClass, NewEvent
from servers import Coprocess, Database
from settings import Settings
from timing import progress

ROWS = ["command", "umadb", "cluster"]
SERVICE = Path(__file__).resolve().parent.parent / "everyday.py"
EVENT_TYPE = "deposited"
EVENTS_PER_AGGREGATE = 20

# For each version, the subject and the data of every aggregate's event.
type History = list[list[tuple[str, bytes]]]


@dataclass(frozen=True)
class Workload:
    title: str
    # How the service finds an aggregate: by `name` or by `subject`.
    kind: str
    # Whether the aggregates are read before the timing starts.
    only_appends: bool
    metric: Metric
    target: float | None


BY_NAME = Workload("a read and an append, by name", "name", False, Metric.TIME, 0.9)
BY_SUBJECT = Workload("a read and an append, by subject", "subject", False, Metric.TIME, 0.9)
UMADB_COMMAND = Workload(BY_SUBJECT.title, "subject", False, Metric.TIME, None)
UMADB_APPEND = Workload("a conditional append", "subject", True, Metric.TIME, None)
REPLICATED = Workload("an append in a cluster of three", "name", True, Metric.SERVER_CPU, 1.3)
WORKLOADS = [BY_NAME, BY_SUBJECT, UMADB_COMMAND, UMADB_APPEND, REPLICATED]


class Service:
    def __init__(self, stack: ExitStack, name: str, database: Database, *flags: str) -> None:
        self.name = name
        self.database = database
        self.program = Coprocess(stack, [sys.executable, SERVICE, *flags])
        self.program.request(f"open {database.address} {servers.TOKEN}")

    def side(self, workload: Workload, lines: list[str]) -> Side:
        def work(number: int) -> str:
            return self.program.request(lines[number])

        def read(number: int) -> None:
            self.program.request(f"keep {lines[number]}")

        prepare = read if workload.only_appends else None
        return Side(self.name, self.database, work, prepare, self.program.process.pid)


def generate(aggregates: int) -> History:
    random = Random(0)

    def deposit() -> bytes:
        reference = f"{random.getrandbits(64):016x}"
        fields = {"amount": random.randrange(1000), "currency": "EUR", "reference": reference}
        return json.dumps(fields).encode()

    subjects = [f"account/{number}" for number in range(aggregates)]
    return [[(subject, deposit()) for subject in subjects] for _ in range(EVENTS_PER_AGGREGATE)]


def open_kimberlite(stack: ExitStack, database: Database, history: History) -> Service:
    """Stores each aggregate twice: in its own stream, and as a subject of a shared one."""
    names = [f"account-{number}" for number in range(len(history[0]))]
    streams = dataset.create_streams(database, names)
    with ExitStack() as loading:
        client = servers.connect(loading, database)
        shared = client.create_stream("shared", DataClass.NON_PHI)
        for version in history:
            events = [NewEvent(data, type=EVENT_TYPE, subject=subject) for subject, data in version]
            dataset.append_to_each(client, streams, events)
            client.append(shared, events)
    return Service(stack, "Kimberlite", database)


def load_postgres(database: Database, history: History) -> None:
    with psycopg.connect(database.address, autocommit=True) as connection:
        columns = "position bigserial, stream text, version int, type text, data bytea"
        for table in ["accounts", "shared"]:
            connection.execute(f"CREATE TABLE {table} ({columns})")
        statement = "COPY accounts (stream, version, type, data) FROM STDIN"
        with connection.cursor().copy(statement) as copy:
            for number, version in enumerate(history):
                for subject, data in version:
                    copy.write_row((subject, number, EVENT_TYPE, data))
        connection.execute(
            "INSERT INTO shared (stream, version, type, data) "
            "SELECT stream, version, type, data FROM accounts"
        )
        for table in ["accounts", "shared"]:
            connection.execute(
                f"ALTER TABLE {table} ADD PRIMARY KEY (position), ADD UNIQUE (stream, version)"
            )
        connection.execute("VACUUM ANALYZE")
        # A new connection takes a page fault on its first use of a buffer, which a long-lived one
        # does not. Each therefore reads this view, which touches every page of the tables.
        connection.execute(
            "CREATE VIEW warm_up AS "
            "SELECT count(data) FROM accounts UNION ALL SELECT count(data) FROM shared"
        )


def open_umadb(stack: ExitStack, folder: Path, history: History) -> Service:
    import umadb

    database = servers.start_umadb(stack, folder)
    client = umadb.Client(database.address)
    for version in history:
        client.append([umadb.Event(EVENT_TYPE, data, [subject]) for subject, data in version])
    client.close()
    return Service(stack, "UmaDB", database, "--umadb")


def compare_services(
    settings: Settings, workload: Workload, services: tuple[Service, Service], aggregates: int
) -> Row:
    # Each workload has its own aggregates, because not every database takes part in all of them.
    own = range(WORKLOADS.index(workload), aggregates, len(WORKLOADS))
    count = settings.amount(400, 20)
    lines = []
    for number in range(settings.rounds + 1):
        chosen = Random(number).sample(own, count)
        lines.append(f"{workload.kind} 1 {' '.join(map(str, chosen))}")
    return compare(
        workload.title,
        (services[0].side(workload, lines), services[1].side(workload, lines)),
        metric=workload.metric,
        target=workload.target,
        rounds=settings.rounds,
        count=count,
    )


def measure_single_server(stack: ExitStack, settings: Settings) -> list[Row]:
    aggregates = settings.amount(10_000, 100)
    progress(f"loading {aggregates:,} aggregates")
    history = generate(aggregates)
    server = servers.start_kimberlite(stack, settings, settings.folder / "commands")
    ours = open_kimberlite(stack, server, history)
    peers = []
    if "command" in settings.rows:
        postgres = servers.start_postgres(stack, settings.folder / "commands-postgres")
        load_postgres(postgres, history)
        theirs = Service(stack, "PostgreSQL", postgres, "--postgres")
        peers += [(BY_NAME, theirs), (BY_SUBJECT, theirs)]
    if "umadb" in settings.rows and importlib.util.find_spec("umadb") is None:
        progress("UmaDB is left out, because the package umadb is not installed")
    elif "umadb" in settings.rows:
        theirs = open_umadb(stack, settings.folder / "umadb", history)
        peers += [(UMADB_COMMAND, theirs), (UMADB_APPEND, theirs)]
    return [compare_services(settings, work, (ours, peer), aggregates) for work, peer in peers]


def measure_cluster(stack: ExitStack, settings: Settings) -> Row:
    progress("starting three members, and PostgreSQL with two standbys")
    aggregates = settings.amount(2_000, 100)
    history = generate(aggregates)
    folder = settings.folder / "cluster"
    ours = open_kimberlite(stack, servers.start_cluster(stack, settings, folder), history)
    primary = servers.start_postgres(stack, folder / "primary")
    load_postgres(primary, history)
    postgres = servers.add_standbys(stack, primary, folder)
    theirs = Service(stack, "PostgreSQL with two standbys", postgres, "--postgres")
    return compare_services(settings, REPLICATED, (ours, theirs), aggregates)


def measure(settings: Settings) -> list[Row]:
    rows = []
    if settings.rows & {"command", "umadb"}:
        with ExitStack() as stack:
            rows += measure_single_server(stack, settings)
    if "cluster" in settings.rows:
        with ExitStack() as stack:
            rows.append(measure_cluster(stack, settings))
    return rows
