"""Clients that act for a person: every call names the person, and their handles have an end."""

from __future__ import annotations

import asyncio
import gc
import inspect
import io
import weakref
from collections.abc import AsyncIterator, Iterator
from typing import Any, Callable

import pytest

from kimberlite import AppendKey, AsyncClient, Client, ClosedError, DataClass, NewEvent, StreamId

Call = Callable[[Any, StreamId], Any]

READS: dict[str, Call] = {
    "read": lambda c, s: c.read(s),
    "filter": lambda c, s: c.read(s, types="t"),
    "events": lambda c, s: c.events(s),
    "pages": lambda c, s: c.pages(s, types="t"),
    "event_table": lambda c, s: c.event_table(s).to_arrow(),
    "export_events": lambda c, s: c.export_events(s, io.BytesIO()),
    "subscribe": lambda c, s: c.subscribe(s),
    "follow": lambda c, s: c.follow(),
    "reader": lambda c, s: c.reader("r"),
    "query": lambda c, s: c.query("SELECT data FROM visits"),
    "query_cursor": lambda c, s: c.query_cursor("SELECT data FROM visits"),
    "verify_locally": lambda c, s: c.verify_locally(s),
}

WRITES: list[Callable[[Any, StreamId, int], Any]] = [
    lambda c, s, _: c.append(s, [b"a"]),
    lambda c, s, _: c.append_result(s, [b"a"]),
    lambda c, s, producer: c.append_result(s, [b"a"], key=AppendKey(producer, 1)),
    lambda c, s, _: c.import_events(s, [b"a"]),
    lambda c, s, _: c.transact([(s, [b"a"])]),
    lambda c, s, producer: c.transact([(s, [b"a"])], key=AppendKey(producer, 2)),
]


async def awaited(value: Any) -> Any:
    return await value if inspect.isawaitable(value) else value


async def done(value: Any) -> Any:
    """Returns the value of a call of either client, and takes the first item of an iteration."""
    value = await awaited(value)
    if hasattr(value, "next_page"):
        page = await done(value.next_page())
        value.close()
        return page
    if hasattr(value, "next_batch"):
        return await done(value.next_batch())
    if isinstance(value, AsyncIterator):
        return [item async for item in value]
    return list(value) if isinstance(value, Iterator) else value


@pytest.mark.parametrize("kind", [Client, AsyncClient])
def test_every_call_names_the_person(kind: Any) -> None:
    """Each kind of read is audited under its person, and each kind of write keeps it."""
    pytest.importorskip("pyarrow")

    async def test() -> None:
        client = await done(kind.connect(["memory:"], 1))
        visits = await done(client.create_stream("visits", DataClass.PHI))
        producer = await done(client.open_producer())
        for write in WRITES:
            await done(write(client.acting_for("ann", purpose="care"), visits, producer))
        await done(client.append(visits, [NewEvent(b"a", type="t")]))
        for name, read in READS.items():
            await done(read(client.acting_for(name), visits))
        audited = await done(client.query("SELECT DISTINCT text ->> 'acting_for' FROM _audit"))
        assert {row[0] for row in audited} >= set(READS)
        follower = await awaited(client.follow())
        events: list[Any] = []
        while len(events) <= len(WRITES):
            events += await done(follower.next_page())
        expected = [("ann", "care")] * len(WRITES)
        assert [(e.acting_for, e.purpose) for e in events] == [*expected, (None, None)]
        await done(client.close())

    asyncio.run(test())


def test_its_handle_is_released_when_it_is_collected(client: Client) -> None:
    """Without a warning, and without closing the connected client."""
    acting = client.acting_for("ann")
    assert type(acting) is Client
    borrowed = Client(acting._handle, 1)
    assert borrowed.streams() == []
    del acting
    with pytest.raises(ClosedError):
        borrowed.streams()
    borrowed.close()
    assert client.streams() == []


def test_it_keeps_only_the_connected_client_alive() -> None:
    """A client that acts for a second person does not need the one for the first."""
    client = Client.connect(["memory:"], 1)
    first = client.acting_for("ann")
    second = first.acting_for("bob")
    connected, between = weakref.ref(client), weakref.ref(first)
    del client, first
    gc.collect()
    assert between() is None
    assert second.streams() == []
    alive = connected()
    assert alive is not None
    alive.close()
    with pytest.raises(ClosedError):
        second.streams()


def test_closing_it_ends_nothing_else() -> None:
    """Neither the loop's queue nor the events that a subscription has received are lost."""

    async def test() -> None:
        async with await AsyncClient.connect(["memory:"], 1) as client:
            stream = await client.create_stream("s", DataClass.PHI)
            await client.append(stream, [b"a", b"b"])
            async with client.acting_for("ann") as acting:
                events = (await acting.subscribe(stream)).__aiter__()
                assert (await events.__anext__()).data == b"a"
            with pytest.raises(ClosedError):
                await acting.streams()
            client.acting_for("bob")
            await asyncio.sleep(0)
            await client.append(stream, [b"c"])
            assert [(await events.__anext__()).data for _ in range(2)] == [b"b", b"c"]
            late = client.acting_for("cy")
        with pytest.raises(ClosedError):
            await late.streams()

    asyncio.run(test())
