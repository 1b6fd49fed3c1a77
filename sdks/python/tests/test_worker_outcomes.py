"""Signals, deadlines, cancellations and batches of ``consume``."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import CancelledError
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

import pytest

from kimberlite import (
    AsyncClient,
    Client,
    DataClass,
    Event,
    InvalidArgumentError,
    NewEvent,
    OffsetOutOfRangeError,
    ParkEvent,
    RetryLater,
    SourcedEvent,
    StreamId,
    to_cloud_event,
)
from kimberlite.typed import EventCodec

EVENTS = [NewEvent(b'{"amount": %d}' % n, type="paid", subject=f"s{n}") for n in range(3)]


@dataclass
class Paid:
    amount: int


def raises(error: BaseException, cause: BaseException | None = None) -> Callable[..., object]:
    def function(*_: object) -> None:
        if cause is not None:
            raise error from cause
        raise error

    return function


@pytest.mark.parametrize(
    ("fail", "on_error", "calls", "parked"),
    [
        (raises(OSError()), None, 2, ["OSError"]),
        (raises(asyncio.CancelledError()), None, 2, ["CancelledError"]),
        (raises(RetryLater(OSError())), None, 4, []),
        (raises(ParkEvent(KeyError("secret"))), None, 1, ["KeyError"]),
        (raises(ParkEvent(), KeyError()), None, 1, ["KeyError"]),
        (raises(ParkEvent("secret")), None, 1, ["ParkEvent"]),
        (ParkEvent, None, 1, ["ParkEvent"]),
        (raises(OSError()), RetryLater, 4, []),
        (raises(OSError()), lambda *_: RetryLater, 4, []),
        (raises(OSError()), raises(ParkEvent()), 1, ["OSError"]),
        (raises(OSError()), raises(ParkEvent(KeyError())), 1, ["KeyError"]),
        (raises(RetryLater(OSError())), ParkEvent, 1, ["OSError"]),
        (raises(OSError()), lambda error, _: error, 2, ["OSError"]),
    ],
)
def test_signals(
    client: Client, stream: StreamId, fail: Any, on_error: Any, calls: int, parked: list[str]
) -> None:
    """The first event fails three times, unless it is parked earlier."""
    client.append(stream, EVENTS[:2])
    stop, seen = threading.Event(), list[int]()

    def handle(event: Event) -> object:
        seen.append(event.offset)
        if event.offset == 1:
            stop.set()
        return fail() if event.offset == 0 and len(seen) < 4 else None

    limits: Any = {"max_attempts": 2, "backoff_ms": 1, "partitions": 1}
    client.consume("g", handle, on_error=on_error, stop=stop, **limits)
    assert seen == [0] * calls + [1]
    assert [one.error_type for one in client.group_status("g").parked] == parked


def run_worker(
    first: Callable[[], Awaitable[object]], **options: Any
) -> tuple[list[type], list[str]]:
    """Calls ``first`` for the first event; returns the classes of errors, and the parked types."""

    async def main() -> tuple[list[type], list[str]]:
        stop, errors = asyncio.Event(), list[type]()

        async def handle(event: Event) -> None:
            await (first() if event.offset == 0 else asyncio.sleep(0))
            if event.offset == 1:
                stop.set()
                task = asyncio.current_task()
                cancellations.append(task and task.cancelling())

        async def report(error: Exception, _: Event) -> None:
            await asyncio.sleep(0)
            errors.append(type(error))

        cancellations: list[object] = []
        async with await AsyncClient.connect(["memory:"], 1) as client:
            await client.append("s", EVENTS[:2], create_stream=DataClass.PHI)
            await client.consume(
                "g", handle, on_error=report, stop=stop, max_attempts=1, partitions=1, **options
            )
            assert stop.is_set()
            assert not any(cancellations)
            return errors, [one.error_type for one in (await client.group_status("g")).parked]

    return asyncio.run(main())


def test_a_deadline_cancels_the_coroutine_and_waits_for_its_end() -> None:
    ended: list[bool] = []

    async def hangs() -> None:
        try:
            await asyncio.Future()
        finally:
            await asyncio.sleep(0)
            ended.append(True)

    assert run_worker(hangs, handler_timeout_ms=200) == ([TimeoutError], ["HandlerTimeout"])
    assert ended


def test_a_handler_may_succeed_after_its_deadline() -> None:
    async def recovers() -> None:
        with suppress(asyncio.CancelledError):
            await asyncio.Future()

    assert run_worker(recovers, handler_timeout_ms=200) == ([], [])


def test_a_cancellation_inside_a_handler_is_a_failure() -> None:
    async def waits_for_a_cancelled_task() -> None:
        task = asyncio.ensure_future(asyncio.Future[None]())
        task.cancel()
        await task

    assert run_worker(waits_for_a_cancelled_task) == ([CancelledError], ["CancelledError"])


@pytest.mark.parametrize("reaction", [None, OSError, asyncio.CancelledError])
@pytest.mark.parametrize("cancels_all", [False, True])
def test_cancelling_the_worker_is_no_failure(reaction: Any, cancels_all: bool) -> None:
    """The worker ends whatever its handler does, also when asyncio.run cancels every task."""

    async def main() -> None:
        started = asyncio.Event()

        async def handle(_: Event) -> None:
            started.set()
            with suppress(asyncio.CancelledError):
                await asyncio.Future()
            if reaction:
                raise reaction

        async with await AsyncClient.connect(["memory:"], 1) as client:
            await client.append("s", EVENTS, create_stream=DataClass.PHI)
            others = asyncio.all_tasks()
            worker = asyncio.create_task(client.consume("g", handle, max_attempts=1))
            await started.wait()
            for task in [*(asyncio.all_tasks() - others - {worker})] * cancels_all + [worker]:
                task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await worker
            status = await client.group_status("g")
            assert (status.workers, status.parked) == (0, ())
            assert asyncio.all_tasks() == others

    asyncio.run(main())


def test_an_exit_in_a_coroutine_leaves_the_group() -> None:
    async def main() -> None:
        async with await AsyncClient.connect(["memory:"], 1) as client:
            await client.append("s", EVENTS, create_stream=DataClass.PHI)
            with pytest.raises(SystemExit):
                await client.consume("g", raises(SystemExit()))
            assert (await client.group_status("g")).workers == 0

    asyncio.run(main())


def test_batches_have_a_default_size(client: Client, stream: StreamId) -> None:
    client.append(stream, [b"x"] * 150)
    stop, batches = threading.Event(), list[list[SourcedEvent]]()

    def handle(batch: list[SourcedEvent]) -> None:
        batches.append(batch)
        if batch[-1].offset == 149:
            stop.set()

    client.consume_batches("g", handle, stop=stop)
    assert [(type(batch), len(batch)) for batch in batches] == [(list, 100), (list, 50)]
    with pytest.raises(InvalidArgumentError, match="consume_batches"):
        client.consume("g", id, batch_size=2)
    with pytest.raises(TypeError, match=r"\(batch\)"):
        client.consume_batches("g", divmod)  # type: ignore[arg-type]


def test_a_failed_batch_is_delivered_one_by_one(client: Client, stream: StreamId) -> None:
    client.append(stream, [NewEvent(b"?", type="noise"), *EVENTS])
    codec = EventCodec({"paid": Paid}, ignore=["noise"])
    stop, batches, reported = threading.Event(), list[list[int]](), list[int]()

    def handle(batch: list[tuple[Paid, SourcedEvent]]) -> None:
        batches.append([paid.amount for paid, _ in batch])
        assert all(event.offset == paid.amount + 1 for paid, event in batch)
        if 1 in batches[-1]:
            raise ParkEvent
        if batches[-1] == [2]:
            stop.set()

    def report(_: Exception, event: Event) -> None:
        reported.append(event.offset)

    client.consume_batches("g", handle, codec=codec, on_error=report, stop=stop, partitions=1)
    assert (batches, reported) == ([[0, 1, 2], [0], [1], [2]], [0, 2])
    assert [one.offset for one in client.group_status("g").parked] == [2]


def test_identities_and_cloud_event_ids(client: Client, stream: StreamId) -> None:
    time = client.append_result(stream, EVENTS).timestamp_ns
    (event,) = client.read(stream, subjects="s2")
    assert event.identity == f"{stream}-2-{time}"
    assert client.read(stream)[2].identity is None
    assert f'"id":"2-{time}"' in to_cloud_event(event, "/test")


@pytest.mark.parametrize("method", ["read", "events", "pages"])
def test_reads_validate_the_last_commit_time(client: Client, stream: StreamId, method: str) -> None:
    time = client.append_result(stream, EVENTS).timestamp_ns
    assert list(getattr(client, method)(stream, 1, last_timestamp_ns=time))
    with pytest.raises(OffsetOutOfRangeError):
        list(getattr(client, method)(stream, 1, last_timestamp_ns=time + 1))
