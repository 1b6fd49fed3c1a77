"""Waits end and leases expire while a test library has stopped Python's clocks."""

from __future__ import annotations

import asyncio
import sys
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import date, datetime, timezone
from typing import Any

import pytest

from conftest import run_python
from kimberlite import (
    AsyncClient,
    Client,
    DataClass,
    ReaderTakenError,
    StreamId,
    _clock,
    _following,
)
from kimberlite.testing import recorded_event
from kimberlite.typed import Aggregate, EventCodec
from test_aio import run


@dataclass
class Visit:
    at: datetime
    day: date


@pytest.fixture(params=["mock", "freezegun", "time_machine"])
def frozen(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """The part python-hosts installs the libraries."""
    if request.param == "mock":
        clocks = time.monotonic, time.monotonic_ns, time.perf_counter, time.time
        ours = [module for name, module in sys.modules.items() if name.startswith("kimberlite")]
        for module in time, *ours:
            for name, value in list(vars(module).items()):
                if any(value is clock for clock in clocks):
                    monkeypatch.setattr(module, name, lambda stopped=value(): stopped)  # noqa: B008
        yield
        return
    library = pytest.importorskip(request.param)
    past = datetime(2020, 1, 1, tzinfo=timezone.utc)
    is_freezegun = request.param == "freezegun"
    with library.freeze_time(past) if is_freezegun else library.travel(past, tick=False):
        yield


while_frozen = pytest.mark.usefixtures("frozen")


@while_frozen
def test_a_subscription_times_out(client: Client, stream: StreamId) -> None:
    with client.subscribe(stream) as subscription:
        assert subscription.next_page(20) is None
        client.append(stream, [b"x"])
        assert next(iter(subscription)).data == b"x"


@while_frozen
def test_a_lease_expires(client: Client, stream: StreamId) -> None:
    """One page holds all events, so only the clock can end their delivery."""
    client.append(stream, [b"x"] * 200)
    with client.reader("r") as reader:
        events = iter(reader)
        next(events)
        client.delete_reader("r")

        def handle_slowly() -> None:
            for _ in range(199):
                next(events)
                time.sleep(0.1)

        with pytest.raises(ReaderTakenError):
            handle_slowly()


@while_frozen
def test_an_idle_worker_stops(client: Client, stream: StreamId) -> None:
    stop = threading.Event()
    client.append(stream, [b"x"])
    client.consume("g", lambda _: threading.Timer(0.05, stop.set).start(), stop=stop)


@while_frozen
def test_a_handler_times_out_and_is_retried() -> None:
    async def main(client: AsyncClient, _stream: StreamId) -> None:
        stop = asyncio.Event()
        errors: list[object] = []

        async def handle(_event: object) -> None:
            if not errors:
                await asyncio.Event().wait()
            stop.set()

        def on_error(error: Exception, _event: object) -> None:
            errors.append(type(error))

        await client.append("s", [b"x"], create_stream=DataClass.NON_PHI)
        await client.consume("g", handle, handler_timeout_ms=20, on_error=on_error, stop=stop)
        assert errors == [TimeoutError]

    run(main)


@while_frozen
def test_a_worker_stops_while_it_joins(monkeypatch: pytest.MonkeyPatch) -> None:
    """The join is replaced by an operation that takes a day."""

    class Stop:
        checks = 0

        def is_set(self) -> bool:
            self.checks += 1
            return self.checks > 2

    monkeypatch.setattr(_following, "join", lambda *_: _clock.pause(86_400_000))
    run(lambda client, _: client.consume("g", print, stop=Stop()))


@while_frozen
def test_a_loop_that_never_waits_yields_to_other_tasks() -> None:
    async def main(client: AsyncClient, _stream: StreamId) -> None:
        await client.append("s", [b"x"], create_stream=DataClass.NON_PHI)
        for _ in range(2):
            other = asyncio.create_task(asyncio.sleep(0))
            while not other.done():
                await client.read("s")

    run(main)


@while_frozen
def test_a_command_retries_a_conflict() -> None:
    """The pause between attempts is in real time."""
    codec = EventCodec({"visit": Visit})
    visits = Aggregate(codec, int, lambda count, _: count + 1, create_stream=DataClass.NON_PHI)
    visit = Visit(datetime.now(timezone.utc), date.today())

    async def main(client: AsyncClient, _stream: StreamId) -> None:
        async def decide(count: int) -> list[Visit]:
            if count < 4:
                await visits.execute_async(client, "s", lambda _: [visit])
            return [visit]

        assert (await visits.execute_async(client, "s", decide)).state == 5

    run(main)


@while_frozen
def test_times_are_converted(client: Client) -> None:
    """freezegun also replaces the classes that annotations name."""
    visit = Visit(datetime.now(timezone.utc), date.today())
    codec = EventCodec({"visit": Visit})
    assert codec.decode(recorded_event(codec.encode(visit))) == visit
    fresh: Any = dataclass(type("Row", (), {"__annotations__": {"at": datetime, "day": date}}))
    (row,) = client.query("SELECT ? AS at, ? AS day", [visit.at, visit.day], row_type=fresh)
    assert vars(row) == vars(visit)


def test_the_package_may_be_imported_while_time_is_frozen() -> None:
    pytest.importorskip("freezegun")
    run_python("""
import dataclasses, datetime, freezegun
with freezegun.freeze_time("2020-01-01"):
    from kimberlite import Client, DataClass
    from kimberlite.typed import EventCodec
    client = Client.connect(["memory:"], 1)
    with client.subscribe(client.create_stream("s", DataClass.NON_PHI)) as subscription:
        assert subscription.next_page(20) is None
    client.query("SELECT 1 AS one", row_type=dataclasses.make_dataclass("Row", ["one"]))
Visit = dataclasses.make_dataclass("Visit", [("at", datetime.datetime), ("day", datetime.date)])
(visit,) = client.query("SELECT 0 AS at, '2020-01-01' AS day", row_type=Visit)
EventCodec({"visit": Visit}).encode(visit)
client.close()
""")
