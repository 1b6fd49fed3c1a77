"""Interrupts a call at each point in turn: no event is lost, and no write is repeated."""

from __future__ import annotations

import asyncio
import pickle
import sys
from itertools import count
from typing import Any, Callable

import pytest

from kimberlite import (
    AppendKey,
    AsyncClient,
    Client,
    InvalidArgumentError,
    NewEvent,
    StreamId,
    append_key_of,
)
from kimberlite._retries import CommittedKey
from test_aio import run
from test_consumers import SOURCES
from test_interrupts import Interrupt, end_the_turn


def interrupted(point: int, work: Callable[[], object]) -> Interrupt | None:
    """Raises where Python runs signal handlers: on entering a function and after a C call."""
    points = count()

    def profile(frame: Any, event: str, _argument: object) -> None:
        if event not in ("call", "c_return"):
            return
        if not frame.f_globals.get("__name__", "").startswith("kimberlite"):
            return
        while frame.f_code is not work.__code__:
            # Python ignores exceptions in finalizers.
            if frame.f_code.co_name in ("__del__", "close") or (frame := frame.f_back) is None:
                return
        if next(points) == point:
            raise Interrupt

    try:
        sys.setprofile(profile)
        work()
    except Interrupt as error:
        return error
    finally:
        sys.setprofile(None)
    return None


@pytest.mark.parametrize("name", SOURCES)
def test_no_item_is_lost(client: Client, stream: StreamId, name: str) -> None:
    """The same iterator, or the call for the rest of the batch, continues with the next item."""
    client.append(stream, [NewEvent(b"x", type="t")] * 10)

    def attempt(point: int) -> Interrupt | None:
        source = SOURCES[name](client, stream)
        items = iter(source)
        rest = getattr(source, "next_page", None) or getattr(source, "next_batch", None)
        batches: list[Any] = []

        def consume() -> None:
            while len(batches) < (3 if rest else 10):
                batches.append(rest() if rest and len(batches) == 2 else [next(items)])

        error = interrupted(point, consume)
        consume()
        source.close()
        assert [item[0] for batch in batches for item in batch] == list(range(10)), point
        return error

    assert next(point for point in count() if attempt(point) is None) > 50


@pytest.mark.parametrize("transaction", [False, True])
def test_no_write_is_repeated(client: Client, stream: StreamId, transaction: bool) -> None:
    """A retry with the key of the interrupt appends exactly once."""

    def write(key: AppendKey | None = None) -> int:
        if transaction:
            return client.transact([(stream, [b"x"])], key=key).first_offsets[0]
        return client.append(stream, [b"x"], key=key)

    for point in count():
        if (error := interrupted(point, write)) is None:
            break
        assert write(append_key_of(error)) == point
    assert len(client.read(stream)) == point + 1 > 10


def test_a_cancellation_after_the_commit() -> None:
    """The key yields the result of that write, and cannot swallow or repeat any other."""

    async def test(client: AsyncClient, stream: StreamId) -> None:
        end_the_turn(client._queue)
        append = client.append(stream, [b"x"])
        append.send(None)
        while client._queue._pending:
            await asyncio.sleep(0)
        with pytest.raises(asyncio.CancelledError) as caught:
            append.throw(asyncio.CancelledError())
        key = pickle.loads(pickle.dumps(append_key_of(caught.value)))
        assert (await client.append_result(stream, [b"x"], key=key)).first_offset == 0
        with pytest.raises(InvalidArgumentError, match="another write"):
            await client.append(stream, [b"y"], key=key)
        with pytest.raises(InvalidArgumentError, match="has committed"):
            await client.append(stream, [b"x"], key=AppendKey(*key))
        assert len(await client.read(stream)) == 1

    run(test)


def test_stored_keys_stay_valid(client: Client) -> None:
    """A pickled key has the checksum of its write, so the checksums must not change."""
    stream, unchanged = StreamId(7), [(StreamId(8), 3)]
    events = b"x", NewEvent(b"yz", type="t")
    key = CommittedKey(0, 0)
    key.result, key.checksum = (5, 2, 8, 9, 0), 4086841811
    assert client.append(stream, events, key=key) == 5
    key.result, key.checksum = ((5,), 8, 9, 0), 1307074725
    assert client.transact([(stream, events)], unchanged=unchanged, key=key).first_offsets == (5,)
    with pytest.raises(InvalidArgumentError, match="another write"):
        client.transact([(stream, events)], key=key)
