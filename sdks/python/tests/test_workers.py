"""How ``consume`` stops, and what it does with a handler's errors."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

import pytest

from kimberlite import AsyncClient, Client, ClosedError, DataClass, Event, NewEvent, StreamId
from kimberlite.typed import EventCodec, EventDecodeError


@dataclass
class Paid:
    amount: int


@pytest.fixture(autouse=True)
def _events(client: Client, stream: StreamId) -> None:
    client.append(stream, [NewEvent(b'{"amount": %d}' % n, type="paid") for n in range(3)])


def next_offset(client: Client) -> int:
    """Handles the group's next event."""
    stop, seen = threading.Event(), list[int]()

    def handle(event: Event) -> None:
        seen.append(event.offset)
        stop.set()

    client.consume("g", handle, stop=stop)
    (offset,) = seen
    return offset


def test_a_handler_that_finishes_after_a_stop_is_committed(client: Client) -> None:
    assert [next_offset(client), next_offset(client)] == [0, 1]
    assert client.group_status("g").workers == 0


def test_a_failure_after_a_stop_does_not_count(client: Client) -> None:
    stop = threading.Event()

    def handle(_: Event) -> None:
        stop.set()
        raise OSError

    client.consume("g", handle, stop=stop, max_attempts=1)
    assert next_offset(client) == 0


@pytest.mark.parametrize("kind", [KeyboardInterrupt, SystemExit, OSError])
def test_a_fatal_error_commits_only_earlier_events(client: Client, kind: type[Exception]) -> None:
    def handle(event: Event) -> None:
        if event.offset == 1:
            raise kind

    def escalate(error: Exception, _: Event) -> None:
        raise error

    with pytest.raises(kind):
        client.consume("g", handle, on_error=escalate if kind is OSError else None, max_attempts=1)
    assert client.group_status("g").workers == 0
    assert next_offset(client) == 1


def test_another_thread_ends_an_idle_worker(client: Client) -> None:
    stop, idle = threading.Event(), threading.Semaphore(0)
    with ThreadPoolExecutor(2) as threads:
        options: dict[str, Any] = {"from_now": True, "on_state": lambda _: idle.release()}
        stopped = threads.submit(lambda: client.consume("a", id, stop=stop, **options))
        closed = threads.submit(lambda: client.consume("b", id, **options))
        idle.acquire()
        idle.acquire()
        stop.set()
        assert stopped.exception() is None
        client.close()
        assert isinstance(closed.exception(), ClosedError)


def test_failures_are_parked_with_their_type(client: Client, stream: StreamId) -> None:
    codec = EventCodec({"paid": Paid}, ignore=["noise"])
    bad, ignored = NewEvent(b"?", type="paid"), NewEvent(b"?", type="noise")
    client.append(stream, [bad, ignored, codec.encode(Paid(9))])
    stop, errors = threading.Event(), list[type]()

    def handle(paid: Paid, _: Event) -> None:
        if paid.amount == 1:
            raise StopIteration("personal data")
        if paid.amount == 9:
            stop.set()

    def report(error: Exception, _: Event) -> None:
        errors.append(type(error))

    client.consume(
        "g", handle, codec=codec, on_error=report, max_attempts=1, unordered_streams=True, stop=stop
    )
    assert errors == [StopIteration, EventDecodeError]
    parked = [(one.offset, one.error_type) for one in client.group_status("g").parked]
    assert parked == [(1, "StopIteration"), (3, "EventDecodeError")]


def test_a_backlog_skips_blocked_subjects_and_stops_exactly(
    client: Client, stream: StreamId
) -> None:
    offsets = range(3, 900)
    client.append(stream, [NewEvent(b"{}", subject=f"s/{offset % 3}") for offset in offsets])
    stop, seen, failed = threading.Event(), list[int](), list[int]()

    def handle(event: Event) -> None:
        assert event.offset != 100
        seen.append(event.offset)
        if event.offset in (500, 899):
            stop.set()

    def report(_: Exception, event: Event) -> None:
        failed.append(event.offset)

    for last in 500, 899:
        stop.clear()
        client.consume("g", handle, on_error=report, partitions=1, max_attempts=1, stop=stop)
        assert seen[-1] == last
    assert failed == [100]
    assert seen == [offset for offset in range(900) if offset < 100 or offset % 3 != 1]


def test_a_backlog_ends_when_its_handler_closes_the_client(
    client: Client, stream: StreamId
) -> None:
    client.append(stream, [b"{}"] * 100)
    seen = list[int]()

    def handle(event: Event) -> None:
        seen.append(event.offset)
        if event.offset == 50:
            client.close()

    with pytest.raises(ClosedError):
        client.consume("g", handle)
    assert seen == list(range(51))


def generator(_: object) -> Iterator[None]:
    yield


async def async_generator(_: object) -> AsyncIterator[None]:
    yield


@pytest.mark.parametrize(
    ("handler", "options", "message"),
    [
        (None, {}, "handler"),
        (id, {"codec": EventCodec({"paid": Paid})}, "value, event"),
        (asyncio.sleep, {}, "AsyncClient"),
        (generator, {}, "generator"),
        (async_generator, {}, "generator"),
        (id, {"stop": True}, "stop"),
        (id, {"on_removal": True}, "on_removal"),
        (id, {"attempts": 1}, "attempts"),
        (id, {"partitions": "1"}, "partitions"),
    ],
)
def test_mistakes_consume_nothing(client: Client, handler: Any, options: Any, message: str) -> None:
    with pytest.raises(TypeError, match=message):
        client.consume("g", handler, max_attempts=1, **options)
    assert next_offset(client) == 0


def test_asyncio_cancels_the_handler_and_delivers_its_event_again() -> None:
    async def main() -> None:
        seen: asyncio.Queue[int] = asyncio.Queue()

        def handle(event: Event) -> asyncio.Future[None] | None:
            seen.put_nowait(event.offset)
            return asyncio.Future() if event.offset == 1 else None

        async with await AsyncClient.connect(["memory:"], 1) as client:
            await client.append(await client.create_stream("s", DataClass.PHI), [b"a", b"b"])
            for expected in [0, 1], [1]:
                task = asyncio.create_task(client.consume("g", handle, max_attempts=1))
                assert [await seen.get() for _ in expected] == expected
                task.cancel()
                with pytest.raises(asyncio.CancelledError):
                    await task
                assert (await client.group_status("g")).workers == 0
            task = asyncio.create_task(client.consume("g", lambda event: seen.put(event.offset)))
            await seen.get()
        with pytest.raises(ClosedError):
            await task

    asyncio.run(main())


def test_asyncio_commits_only_callbacks_that_ran() -> None:
    async def main() -> None:
        stop, seen = asyncio.Event(), asyncio.Queue[int]()

        async def forgets_await(event: Event) -> object:
            stop.set()
            return seen.put(event.offset)

        async with await AsyncClient.connect(["memory:?allow_removal=true"], 1) as client:
            stream = await client.create_stream("s", DataClass.PHI)
            await client.append(stream, [b"a", b"b"])
            await client.erase_offsets("request", stream, [1])
            for lazy in generator, async_generator:
                with pytest.raises(TypeError, match="generator"):
                    await client.consume("g", lazy, max_attempts=1)
                with pytest.raises(TypeError, match="generator"):
                    await client.consume("notices", id, on_removal=lazy)
            await client.consume("g", forgets_await, stop=stop)
        assert seen.get_nowait() == 0

    asyncio.run(main())


def test_a_filter_includes_upcast_types(client: Client, stream: StreamId) -> None:
    @dataclass
    class Billed:
        pass

    upcasters = {"v1": ("v2", dict), "v2": ("billed", dict), "settled": ("paid", dict)}
    codec: EventCodec[Any] = EventCodec({"billed": Billed, "paid": Paid}, upcasters=upcasters)
    client.append(stream, [NewEvent(b"{}", type=t) for t in ("v1", "settled", "v2", "billed")])
    stop, seen = threading.Event(), list[object]()

    def handle(_: object, event: Event) -> None:
        seen.append(event.type)
        if event.type == "billed":
            stop.set()

    client.consume("g", handle, codec=codec, types="billed", stop=stop)
    assert seen == ["v1", "v2", "billed"]
