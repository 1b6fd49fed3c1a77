"""An event-sourced service in Python; with ``--postgres`` on psycopg, with ``--umadb`` on UmaDB.

src/experiment/everyday/service.rs describes its input and output. With ``--helper``, commands use
an ``Aggregate`` and have request ids.
"""

from __future__ import annotations

import json
import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from itertools import batched
from uuid import uuid4

import psycopg

from kimberlite import Client, NewEvent, StreamId, SubjectCondition
from kimberlite.typed import Aggregate, EventCodec, Snapshot, execute_all

if "--umadb" in sys.argv:
    import umadb

MAX_CALLERS = 32
PARTS = 8
EVENT_TYPE = "deposited"
TABLES = {"id": "accounts", "name": "accounts", "subject": "shared", "phi": "phi"}
AUDIT = "WITH a AS (INSERT INTO audit(who, stream) VALUES ('admin', $1)) "


def body(aggregate: int, version: int) -> bytes:
    amount = (31 * aggregate + 7 * version) % 1000
    reference = f"{aggregate * 1000 + version:016x}"
    return json.dumps({"amount": amount, "currency": "EUR", "reference": reference}).encode()


class Kimberlite:
    """All callers share one client. The methods return the amounts that they have read."""

    def __init__(self, address: str, token: str) -> None:
        self.client = Client.connect(address.split(","), 1, auth_token=token)
        self.ids = {stream.name: stream.stream_id for stream in self.client.streams()}
        self.kept: dict[int, tuple[list[int], int]] = {}

    def source(self, kind: str, aggregate: int) -> tuple[StreamId | str, str | None]:
        subject = f"account/{aggregate}" if kind in ("subject", "phi") else None
        name = TABLES[kind] if subject else f"account-{aggregate}"
        return name if kind == "name" else self.ids[name], subject

    def load(self, stream: StreamId | str, subject: str | None) -> tuple[list[int], int]:
        page = self.client.read(stream, subjects=subject or ...)
        amounts = [json.loads(e.data)["amount"] for e in page if e.type == EVENT_TYPE]
        return amounts, page.resume_offset

    def keep(self, kind: str, aggregate: int) -> None:
        self.kept[aggregate] = self.load(*self.source(kind, aggregate))

    def command(self, _caller: int, kind: str, aggregate: int) -> list[int]:
        stream, subject = self.source(kind, aggregate)
        kept = self.kept.pop(aggregate, None)
        amounts, offset = kept or self.load(stream, subject)
        data = body(aggregate, len(amounts))
        events = [NewEvent(data, type=EVENT_TYPE, subject=subject or f"account/{aggregate}")]
        if subject:
            self.client.append(stream, events, conditions=[SubjectCondition(subject, offset)])
        else:
            self.client.append(stream, events, expected_offset=offset)
        return amounts


@dataclass
class Deposit:
    amount: int
    currency: str
    reference: str


def evolve(amounts: list[int], event: Deposit) -> list[int]:
    amounts.append(event.amount)
    return amounts


def deposit(aggregate: int, version: int) -> Deposit:
    amount = (31 * aggregate + 7 * version) % 1000
    return Deposit(amount, "EUR", f"{aggregate * 1000 + version:016x}")


class Helper(Kimberlite):
    """Runs the same commands with typed events."""

    account: Aggregate[list[int], Deposit] = Aggregate(
        EventCodec({EVENT_TYPE: Deposit}), list, evolve
    )

    def __init__(self, address: str, token: str) -> None:
        super().__init__(address, token)
        self.snapshots: dict[int, Snapshot[list[int]]] = {}

    def keep(self, kind: str, aggregate: int) -> None:
        stream, subject = self.source(kind, aggregate)
        self.snapshots[aggregate] = self.account.load(self.client, stream, subject=subject)

    def command(self, _caller: int, kind: str, aggregate: int) -> list[int]:
        stream, subject = self.source(kind, aggregate)
        return self.account.execute(
            self.client,
            stream,
            lambda amounts: [deposit(aggregate, len(amounts))],
            subject=subject,
            snapshot=self.snapshots.pop(aggregate, None),
            request_id=str(uuid4()),
        ).state[:-1]

    def command_on_all(self, kind: str, aggregates: tuple[int, ...]) -> list[int]:
        def decide(*states: list[int]) -> list[list[Deposit]]:
            pairs = zip(aggregates, states, strict=True)
            return [[deposit(aggregate, len(amounts))] for aggregate, amounts in pairs]

        parts = []
        for aggregate in aggregates:
            stream, subject = self.source(kind, aggregate)
            snapshot = self.snapshots.pop(aggregate, None)
            parts.append(self.account.part(stream, subject=subject, snapshot=snapshot))
        results = execute_all(self.client, parts, decide, request_id=str(uuid4()))
        return [amount for result in results for amount in result.state[:-1]]


class Postgres:
    """Each caller has a connection and a cursor. Statements are prepared, and results binary."""

    def __init__(self, url: str) -> None:
        self.cursors = [
            psycopg.RawCursor(psycopg.connect(url, autocommit=True, prepare_threshold=0))
            for _ in range(MAX_CALLERS)
        ]
        for cursor in self.cursors:
            cursor.execute("TABLE warm_up")
        self.statements = {
            kind: (
                (AUDIT if kind == "phi" else "")
                + f"SELECT type, data FROM {table} WHERE stream = $1 ORDER BY version",
                f"INSERT INTO {table} VALUES (DEFAULT, $1, $2, '{EVENT_TYPE}', $3)",
            )
            for kind, table in TABLES.items()
        }
        self.kept: dict[int, list[int]] = {}

    def load(self, caller: int, kind: str, aggregate: int) -> list[int]:
        select, _ = self.statements[kind]
        cursor = self.cursors[caller].execute(select, (f"account/{aggregate}",), binary=True)
        rows = cursor.fetchall()
        return [json.loads(data)["amount"] for type_, data in rows if type_ == EVENT_TYPE]

    def keep(self, kind: str, aggregate: int) -> None:
        self.kept[aggregate] = self.load(0, kind, aggregate)

    def command(self, caller: int, kind: str, aggregate: int) -> list[int]:
        amounts = self.kept.pop(aggregate, None) or self.load(caller, kind, aggregate)
        _, insert = self.statements[kind]
        values = f"account/{aggregate}", len(amounts), body(aggregate, len(amounts))
        self.cursors[caller].execute(insert, values)
        return amounts


class UmaDb:
    """An aggregate is a tag, which is the counterpart of a subject."""

    def __init__(self, url: str) -> None:
        self.client = umadb.Client(url)
        self.kept: dict[int, tuple[list[int], umadb.AppendCondition]] = {}

    def load(self, aggregate: int) -> tuple[list[int], umadb.AppendCondition]:
        query = umadb.Query([umadb.QueryItem(tags=[f"account/{aggregate}"])])
        found, head = self.client.read(query).collect_with_head()
        events = (item.event for item in found)
        amounts = [json.loads(e.data)["amount"] for e in events if e.event_type == EVENT_TYPE]
        return amounts, umadb.AppendCondition(query, head)

    def keep(self, _kind: str, aggregate: int) -> None:
        self.kept[aggregate] = self.load(aggregate)

    def command(self, _caller: int, _kind: str, aggregate: int) -> list[int]:
        kept = self.kept.pop(aggregate, None)
        amounts, unchanged = kept or self.load(aggregate)
        event = umadb.Event(EVENT_TYPE, body(aggregate, len(amounts)), [f"account/{aggregate}"])
        self.client.append([event], unchanged)
        return amounts


type Service = Kimberlite | Postgres | UmaDb


def connect(address: str, token: str) -> Service:
    if "--umadb" in sys.argv:
        return UmaDb(address)
    if "--helper" in sys.argv:
        return Helper(address, token)
    return Postgres(address) if "--postgres" in sys.argv else Kimberlite(address, token)


def respond(service: Service, pool: ThreadPoolExecutor, line: str) -> list[list[int]]:
    kind, *words = line.split()
    if kind == "keep":
        for word in words[2:]:
            service.keep(words[0], int(word))
        return []
    if kind == "all" and isinstance(service, Helper):
        groups = batched(map(int, words[2:]), PARTS, strict=True)
        return [service.command_on_all(words[0], group) for group in groups]
    callers, *aggregates = map(int, words)

    def work(caller: int) -> list[int]:
        amounts: list[int] = []
        for aggregate in aggregates[caller::callers]:
            amounts += service.command(caller, kind, aggregate)
        return amounts

    return [work(0)] if callers == 1 else list(pool.map(work, range(callers)))


def main() -> None:
    _, address, token = input().split()
    service = connect(address, token)
    print(0, flush=True)
    with ThreadPoolExecutor(MAX_CALLERS) as pool:
        for line in sys.stdin:
            amounts = respond(service, pool, line)
            print(sum(map(len, amounts)), sum(map(sum, amounts)), flush=True)


main()
