"""A service: typed events, a command, and three workers that keep a read model."""

from __future__ import annotations

import logging
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from kimberlite import Client, DataClass, Event, NewEvent, RemovalNotice
from kimberlite.testing import database, recorded_event
from kimberlite.typed import Aggregate, EventCodec


# cut-begin define
@dataclass
class Deposited:
    amount: int


@dataclass
class Withdrawn:
    amount: int


def evolve(balance: int, event: Deposited | Withdrawn) -> int:
    return balance + (event.amount if isinstance(event, Deposited) else -event.amount)


def withdraw(balance: int, amount: int) -> list[Withdrawn]:
    if balance < amount:
        raise ValueError("insufficient funds")
    return [Withdrawn(amount)]


codec: EventCodec[Deposited | Withdrawn] = EventCodec(
    {"deposited": Deposited, "withdrawn": Withdrawn},
    upcasters={"credited": ("deposited", lambda old: {"amount": 100 * old["euros"]})},
)
account = Aggregate(codec, initial=lambda: 0, evolve=evolve, create_stream=DataClass.NON_PHI)
# cut-end

# cut-begin consume
rows: dict[tuple[int | None, int], int] = {}


def record(change: Deposited | Withdrawn, event: Event) -> None:
    rows[event.stream_id, event.offset] = evolve(0, change)


def forget(notice: RemovalNotice) -> None:
    for removed in notice.ranges:
        for offset in range(removed.first_offset, removed.end_offset):
            rows.pop((notice.stream_id, offset), None)


def work(client: Client, stop: threading.Event) -> None:
    client.consume("statements", record, codec=codec, on_removal=forget, max_attempts=3, stop=stop)
    # cut-end


def test_without_a_database() -> None:
    # cut-begin test
    assert withdraw(100, 30) == [Withdrawn(30)]
    old = recorded_event(NewEvent(b'{"euros": 2}', type="credited"), offset=7)
    assert codec.decode(old) == Deposited(200)
    record(Deposited(200), old)
    assert rows.pop((old.stream_id, 7)) == 200
    # cut-end


def demonstrate(client: Client) -> None:
    for subject in "account/1", "account/2", "account/3":
        # cut-begin execute
        account.execute(client, "accounts", lambda _: [Deposited(100)], subject=subject)
        for _ in range(2):  # The request id makes the second call harmless.
            result = account.execute(
                client,
                "accounts",
                lambda balance: withdraw(balance, 30),
                subject=subject,
                request_id="atm-17",
                fingerprint=b'{"withdraw": 30}',  # The body of the request.
            )
        assert (result.state, result.repeated) == (70, True)
        client.wait_for_reader("statements", result.commit_position)
        # cut-end
    client.append("accounts", [NewEvent(b"not JSON", type="deposited", subject="account/1")])
    assert len(rows) == 6
    client.wait_for_reader("statements", client.erase_subject("ticket-1", "account/2").position)


def main() -> None:
    logging.basicConfig(stream=sys.stdout)
    test_without_a_database()
    stop = threading.Event()
    with database() as client, ThreadPoolExecutor(3) as threads:
        workers = [threads.submit(work, client, stop) for _ in range(3)]
        try:
            demonstrate(client)
        finally:
            stop.set()
            for worker in workers:
                worker.result()
        parked = client.group_status("statements").parked
    print(f"rows: {len(rows)}, total: {sum(rows.values())}, parked: {len(parked)}")


if __name__ == "__main__":
    main()
