"""A billing service that survives repeated requests, an outage, a poison event and an erasure."""

from __future__ import annotations

import sqlite3
import tempfile
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Union

from kimberlite import Client, DataClass, Event, RemovalNotice, RetryLater, enable_logging
from kimberlite.testing import database
from kimberlite.typed import Aggregate, EventCodec


@dataclass
class Invoiced:
    cents: int
    category: str = "treatment"


@dataclass
class Paid:
    cents: int


Change = Union[Invoiced, Paid]
Decide = Callable[[int], list[Change]]


def evolve(due: int, change: Change) -> int:
    return due + (change.cents if isinstance(change, Invoiced) else -change.cents)


def invoice(cents: int, category: str = "treatment") -> Decide:
    return lambda _due: [Invoiced(cents, category)]


def pay(cents: int) -> Decide:
    def decide(due: int) -> list[Change]:
        if cents > due:
            raise ValueError("the payment exceeds the amount due")
        return [Paid(cents)]

    return decide


class Ledger:
    """The read model: one line in SQLite for each invoice and payment."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.accounts = {"treatment": 4000, "payment": 1200}
        self._run("CREATE TABLE lines (book, line, customer, account, cents, UNIQUE (book, line))")

    def _run(self, sql: str, *values: object) -> Any:
        with closing(sqlite3.connect(self.path, timeout=0.1)) as connection, connection:
            return connection.execute(sql, values).fetchone()

    def post(self, key: tuple[int | None, int], customer: str | None, change: Change) -> None:
        account = self.accounts[change.category if isinstance(change, Invoiced) else "payment"]
        line = *key, customer, account, evolve(0, change)
        self._run("INSERT OR IGNORE INTO lines VALUES (?, ?, ?, ?, ?)", *line)

    def delete(self, book: int, first: int, end: int) -> None:
        self._run("DELETE FROM lines WHERE book = ? AND line >= ? AND line < ?", book, first, end)

    def due(self, customer: str) -> int:
        return int(self._run("SELECT total(cents) FROM lines WHERE customer = ?", customer)[0])


# cut-begin plumbing
codec: EventCodec[Change] = EventCodec({"invoiced": Invoiced, "paid": Paid})
bills = Aggregate(codec, initial=lambda: 0, evolve=evolve, create_stream=DataClass.PHI)


def submit(client: Client, customer: str, request_id: str, decide: Decide) -> int:
    result = bills.execute(client, "bills", decide, subject=customer, request_id=request_id)
    return result.commit_position


def erase(client: Client, customer: str, ticket: str) -> int:
    return client.erase_subject(ticket, customer).position


def amount_due(client: Client, ledger: Ledger, customer: str, position: int) -> int:
    client.wait_for_reader("ledger", position)
    return ledger.due(customer)


def work(client: Client, ledger: Ledger, stop: threading.Event) -> None:
    def post(change: Change, event: Event) -> None:
        try:
            ledger.post((event.stream_id, event.offset), event.subject, change)
        except sqlite3.OperationalError as outage:
            raise RetryLater from outage

    def forget(notice: RemovalNotice) -> None:
        for removed in notice.ranges:
            ledger.delete(notice.stream_id, removed.first_offset, removed.end_offset)

    client.consume("ledger", post, codec=codec, on_removal=forget, max_attempts=3, stop=stop)
    # cut-end


@contextmanager
def outage(ledger: Ledger, failures: int) -> Iterator[None]:
    """Keeps the ledger's database locked until the workers have failed that many times."""
    failed, post = threading.Semaphore(0), ledger.post

    def counted(*arguments: Any) -> None:
        try:
            post(*arguments)
        finally:
            failed.release()

    with closing(sqlite3.connect(ledger.path)) as maintenance:
        maintenance.execute("BEGIN EXCLUSIVE")
        vars(ledger)["post"] = counted
        yield
        for _ in range(failures):
            assert failed.acquire(timeout=100), "the workers have stopped retrying"


def demonstrate(client: Client, ledger: Ledger) -> None:
    def owes(customer: str, position: int) -> str:
        return f"{customer} owes {amount_due(client, ledger, customer, position)}"

    submit(client, "ada", "request-1", invoice(5000))
    position = submit(client, "ada", "request-1", invoice(5000))
    print("a repeated request:", owes("ada", position))

    with outage(ledger, failures=4):
        position = submit(client, "ada", "request-2", pay(2000))
    due = owes("ada", position)
    print(f"after an outage: {due}, {len(client.group_status('ledger').parked)} parked")

    # The ledger has no account for this category, so the payment waits behind the invoice.
    submit(client, "ada", "request-3", invoice(900, "laboratory"))
    payment = submit(client, "ada", "request-4", pay(2800))
    due = owes("grace", submit(client, "grace", "request-5", invoice(700)))
    (poison,) = client.blocking_events("ledger").events
    print(f"a poison event: 1 {poison.state} ({poison.error_type}), {poison.waiting} waiting;", due)

    ledger.accounts["laboratory"] = 4100
    client.replay_parked("ledger")
    print("after the replay:", owes("ada", payment))

    position = erase(client, "ada", "ticket-1")
    print(f"after the erasure: {owes('ada', position)}, {owes('grace', position)}")


def main() -> None:
    # The workers would log each of the failures that the demonstration causes.
    enable_logging(None)
    stop = threading.Event()
    with tempfile.TemporaryDirectory() as directory, database() as client:
        ledger = Ledger(Path(directory, "ledger.db"))
        with ThreadPoolExecutor(2) as threads:
            workers = [threads.submit(work, client, ledger, stop) for _ in range(2)]
            try:
                demonstrate(client, ledger)
            finally:
                stop.set()
                for worker in workers:
                    worker.result()


if __name__ == "__main__":
    main()
