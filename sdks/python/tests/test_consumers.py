"""The consumer contract: every event once and in order, and none after a stop."""

from __future__ import annotations

import asyncio
import json
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import islice
from typing import Any

import pytest

from conftest import LONG, TIMEOUT_S, until, wait_until
from kimberlite import (
    AppendKey,
    AsyncClient,
    Client,
    ClosedError,
    DataClass,
    KimberliteError,
    Place,
    QueryExecutionError,
    ReaderTakenError,
    StreamId,
    StreamNotFoundError,
    SubscriptionState,
)
from test_aio import run

SEEDS = range(20 if LONG else 2)

SOURCES: dict[str, Any] = {
    "subscribe": lambda client, stream: client.subscribe(stream),
    "reader": lambda client, _: client.reader("r"),
    "events": lambda client, stream: client.events(stream, page_events=7),
    "cursor": lambda client, _: client.query_cursor("SELECT id, data FROM events"),
}


async def opened(name: str, client: AsyncClient, stream: StreamId) -> Any:
    source = SOURCES[name](client, stream)
    return source if name == "events" else await source


@pytest.mark.parametrize("name", SOURCES)
def test_nothing_follows_closing_the_client(client: Client, stream: StreamId, name: str) -> None:
    """Buffered items are dropped, and the iterator keeps raising instead of ending."""
    client.append(stream, [b"x"] * 5)
    items = iter(SOURCES[name](client.acting_for("ann"), stream))
    next(items)
    client.close()
    for _ in range(2):
        with pytest.raises(ClosedError):
            next(items)


def test_an_iterator_closed_during_its_wait_takes_nothing(client: Client, stream: StreamId) -> None:
    """The events that end the wait remain for the next consumer."""
    with ThreadPoolExecutor(1) as pool, client.subscribe(stream) as subscription:
        events: Any = iter(subscription)
        waiting = pool.submit(lambda: next(events, None))
        wait_until(lambda: subscription.state is SubscriptionState.CAUGHT_UP)
        events.close()
        client.append(stream, [b"x"] * 5)
        assert waiting.result(TIMEOUT_S) is None
        assert next(iter(subscription)).offset == 0


def test_closing_an_iterator_leaves_its_events(client: Client, stream: StreamId) -> None:
    """The closed iterator ends like a generator, and the subscription continues."""
    client.append(stream, [b"x"] * 5)
    with client.subscribe(stream) as subscription:
        events: Any = iter(subscription)
        next(events)
        events.close()
        assert list(events) == []
        events = iter(subscription)
        assert (next(events).offset, subscription.at_transaction_end) == (1, False)
    with pytest.raises(ClosedError):
        next(events)
    assert (subscription.state, subscription.place.offset) == (SubscriptionState.CLOSED, 2)


@pytest.mark.parametrize("commits", [True, False])
def test_nothing_follows_a_lost_lease(client: Client, stream: StreamId, commits: bool) -> None:
    """A failed commit stops delivery at once; otherwise the next check of the lease does."""
    client.append(stream, [b"x"] * 30_000)
    with client.reader("r") as reader:
        events = iter(reader)
        first = next(events)
        client.delete_reader("r")
        with pytest.raises(ReaderTakenError):
            reader.commit(first) if commits else wait_until(lambda: not next(events))
        for _ in range(2):
            with pytest.raises(ReaderTakenError):
                next(events)
        assert reader.state is SubscriptionState.CLOSED


def test_a_failed_iterator_does_not_end(client: Client, stream: StreamId) -> None:
    """A reader retries its page, and a cursor keeps failing."""
    events = client.events(StreamId(stream + 1))
    with pytest.raises(StreamNotFoundError):
        next(events)
    client.append(client.create_stream("later", DataClass.NON_PHI), [b"x"] * 3001)
    assert len(list(events)) == 3001
    rows = iter(
        client.query_cursor("SELECT zeroblob(1000), abs(-9223372036854772808 - id) FROM later")
    )
    with pytest.raises(QueryExecutionError):
        list(rows)
    with pytest.raises(KimberliteError):
        next(rows)


def test_places_and_keys_survive_json(client: Client, stream: StreamId) -> None:
    """They are stored as arrays of exact integers."""
    key = AppendKey(client.open_producer(), 1)
    for used in (key, AppendKey(*json.loads(json.dumps(key)))):
        assert client.append(stream, [b"a", b"b"], key=used) == 0
    with client.follow() as follower:
        next(iter(follower))
    with client.follow(Place(*json.loads(json.dumps(follower.place)))) as resumed:
        assert next(iter(resumed)).data == b"b"


@pytest.mark.parametrize("name", SOURCES)
def test_nothing_follows_a_cancellation(name: str) -> None:
    """A task that is cancelled while it runs leaves the buffered items to the next consumer."""

    async def test(client: AsyncClient, stream: StreamId) -> None:
        await client.append(stream, [b"x"] * 5)
        items = (await opened(name, client, stream)).__aiter__()

        async def consume() -> None:
            async for _ in items:
                task.cancel()

        for expected in (1, 3):
            task = asyncio.ensure_future(consume())
            await asyncio.wait([task])
            assert task.cancelled()
            assert (await items.__anext__())[0] == expected

    run(test)


@pytest.mark.parametrize("name", SOURCES)
def test_timeouts_lose_nothing(name: str) -> None:
    """One iterator survives timeouts that race with its results."""

    async def test(client: AsyncClient, stream: StreamId) -> None:
        await client.append(stream, [bytes(10_000)] * 200)
        items = (await opened(name, client, stream)).__aiter__()
        rng = random.Random(1)
        seen: list[int] = []
        while len(seen) < 200:
            with suppress(asyncio.TimeoutError):
                seconds = rng.choice([0, 1e-6, 1e-4, 1e-2])
                seen.append((await asyncio.wait_for(items.__anext__(), seconds))[0])
        assert seen == list(range(200))

    run(test)


def test_no_waiter_is_stranded() -> None:
    """Each waiting task gets an event of a page that another one has polled."""

    async def test(client: AsyncClient, stream: StreamId) -> None:
        caught_up = asyncio.Event()

        async def on_state(state: SubscriptionState) -> None:
            if state is SubscriptionState.CAUGHT_UP:
                caught_up.set()

        async with await client.subscribe(stream, on_state=on_state) as subscription:
            tasks = [asyncio.ensure_future(subscription.__aiter__().__anext__()) for _ in range(4)]
            await caught_up.wait()
            await until(lambda: len(client._queue._pending) == 4)
            tasks.pop(0).cancel()
            await client.append(stream, [b"x"] * 3)
            assert sorted(event.offset for event in await asyncio.gather(*tasks)) == [0, 1, 2]

    run(test)


@pytest.mark.parametrize("seed", SEEDS)
def test_tasks_under_stress(seed: int) -> None:
    """Tasks share a named reader that is cancelled, committed, closed and reopened at random."""
    rng = random.Random(seed)
    seen: list[int] = []

    async def consume(reader: Any) -> None:
        if rng.random() < 0.3:
            seen.extend(event.offset for event in await reader.next_page(rng.randrange(3)) or [])
        async for event in reader:
            seen.append(event.offset)
            if rng.random() < 0.05:
                await reader.commit(event)
            if rng.random() < 0.05:
                return

    async def test(client: AsyncClient, stream: StreamId) -> None:
        while len(seen) < 2000:
            opening = asyncio.ensure_future(client.reader("r"))
            await asyncio.sleep(rng.choice([0, 0.001, 0.01]))
            if opening.cancel():
                continue
            async with opening.result() as reader:
                tasks = [asyncio.ensure_future(consume(reader)) for _ in range(4)]
                for _ in range(3):
                    await client.append(stream, [b"x"] * rng.randrange(1, 60))
                    await asyncio.sleep(rng.choice([0, 0.001]))
                    rng.choice(tasks).cancel()
            count = len(seen)
            for end in await asyncio.gather(*tasks, return_exceptions=True):
                assert end is None or isinstance(end, (ClosedError, asyncio.CancelledError))
            assert seen == list(range(count))
            async with await client.reader("r") as successor:
                while successor.place < reader.place:
                    await successor.next_page(1)
                await successor.commit(reader.place)
        while (await client.list_readers())[0].is_active:
            await asyncio.sleep(0.01)

    run(lambda client, stream: asyncio.wait_for(test(client, stream), TIMEOUT_S))


@pytest.mark.parametrize("seed", SEEDS)
def test_threads_under_stress(client: Client, stream: StreamId, seed: int) -> None:
    """Threads mix loops, pages and commits until the reader is closed under them."""
    progress = threading.Semaphore(0)

    def consume(reader: Any, rng: random.Random) -> list[int]:
        mine: list[int] = []
        with suppress(ClosedError):
            while True:
                whole = rng.random() < 0.2
                for event in (reader.next_page(1) or []) if whole else islice(reader, 30):
                    mine.append(event.offset)
                    progress.release()
                    if rng.random() < 0.02 and not whole:
                        reader.commit(event)
        assert mine == sorted(mine)
        return mine

    rng, seen = random.Random(seed), list[int]()
    for _ in range(5):
        with ThreadPoolExecutor(4) as pool, client.reader("r") as reader:
            parts = [pool.submit(consume, reader, random.Random(rng.random())) for _ in range(4)]
            for _ in range(5):
                client.append(stream, [b"x"] * rng.randrange(300, 400))
                assert all(progress.acquire(timeout=TIMEOUT_S) for _ in range(300))
        seen += sorted(offset for part in parts for offset in part.result())
        assert seen == list(range(len(seen)))
        with client.reader("r") as successor:
            while successor.place < reader.place:
                successor.next_page(1)
            successor.commit(reader.place)
    wait_until(lambda: not client.list_readers()[0].is_active)


def test_threads_share_a_cursor(client: Client, stream: StreamId) -> None:
    """Together they receive every row once."""
    client.append(stream, [bytes(1000)] * 5000)
    with SOURCES["cursor"](client, stream) as cursor, ThreadPoolExecutor(4) as pool:
        parts = pool.map(lambda _: [row[0] for row in cursor], range(4))
        assert sorted(number for part in parts for number in part) == list(range(5000))


def test_a_cancelled_state_callback_runs_again() -> None:
    async def test(client: AsyncClient, stream: StreamId) -> None:
        calls: list[SubscriptionState] = []

        async def on_state(state: SubscriptionState) -> None:
            calls.append(state)
            if len(calls) == 1:
                await asyncio.Event().wait()

        async with await client.subscribe(stream, on_state=on_state) as subscription:
            task = asyncio.ensure_future(subscription.next_page())
            await until(lambda: bool(calls))
            task.cancel()
            await asyncio.wait([task])
            for _ in range(2):
                await subscription.next_page(0)
            assert calls == [SubscriptionState.CAUGHT_UP] * 2

    run(test)


@pytest.mark.parametrize("stop", [StopIteration, StopAsyncIteration])
def test_a_state_callback_cannot_end_a_loop(
    client: Client, stream: StreamId, stop: type[Exception]
) -> None:
    def on_state(_: SubscriptionState) -> None:
        raise stop

    async def test(client: AsyncClient, stream: StreamId) -> None:
        async with await client.subscribe(stream, on_state=on_state) as subscription:
            with pytest.raises(RuntimeError, match=stop.__name__):
                await subscription.__aiter__().__anext__()

    run(test)
    with client.subscribe(stream, on_state=on_state) as events, pytest.raises(RuntimeError):
        list(events)
