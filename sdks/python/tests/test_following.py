"""Filters, followers, named readers and transactions, where Python has its own part in them."""

from __future__ import annotations

import asyncio
import pickle
from typing import Any, Callable

import pytest

from conftest import LONG
from kimberlite import (
    Append,
    AppendKey,
    AsyncClient,
    Client,
    DataClass,
    InvalidArgumentError,
    InvalidDataClassError,
    InvalidUtf8Error,
    NewEvent,
    Place,
    SourcedEvent,
    StreamId,
    to_cloud_event,
)


@pytest.fixture
def mixed(client: Client, stream: StreamId) -> StreamId:
    """A stream whose events at the offsets 1, 3 and 4 of 6 have the type "yes"."""
    types = ["no", "yes", "no", "yes", "yes", "no"]
    client.append(stream, [NewEvent(b"%d" % i, type=kind) for i, kind in enumerate(types)])
    return stream


def test_a_filtered_page_keeps_its_offsets(client: Client, mixed: StreamId) -> None:
    """By iteration, by index, when pickled and as CloudEvents; a lone text is one type."""
    read = client.read(mixed, types="yes")
    for page in (read, pickle.loads(pickle.dumps(read))):
        assert [(e.offset, e.data) for e in page] == [(1, b"1"), (3, b"3"), (4, b"4")]
        assert (page.offsets, page.first_offset, page.resume_offset) == ((1, 3, 4), 1, 6)
        assert (page[1].offset, page[1].stream, page[1].type) == (3, "events", "yes")
    assert f'"id":"3-{read[1].timestamp_ns}"' in to_cloud_event(read[1], "/")


def test_columns_keep_the_offsets(client: Client, mixed: StreamId) -> None:
    """A page and a table with gaps have the schema of any other."""
    pytest.importorskip("pyarrow")
    for source in (client.read(mixed, types=["yes"]), client.event_table(mixed, types=["yes"])):
        table = source.to_arrow()
        assert table["offset"].to_pylist() == [1, 3, 4]
        assert table.schema == client.read(mixed).to_arrow().schema


def test_a_sourced_event_is_an_event(client: Client, mixed: StreamId) -> None:
    """It equals the plain one, which has no source, and keeps its own in copies."""
    plain, event = client.read(mixed)[1], client.read(mixed, types="yes")[0]
    assert isinstance(event, SourcedEvent)
    assert event == plain
    assert {plain.stream_id, plain.stream, plain.position, plain.next_place} == {None}
    assert {plain.written_by, plain.acting_for, plain.purpose} == {None}
    for copy in (pickle.loads(pickle.dumps(event)), event._replace(data=b"")):
        assert (copy.next_place, copy.written_by) == ((event.position, mixed, 2), "local")
    assert repr(event).endswith("type='yes', stream='events')")


def test_the_place_is_after_what_was_delivered(client: Client, mixed: StreamId) -> None:
    """Also within a page, after its rest, after events that did not pass, and after a close."""
    with client.follow(types="yes") as follower:
        assert follower.place == (0, 0, 0)
        first = next(iter(follower))
        assert follower.place == first.next_place
        with client.follow(follower.place, types="yes") as resumed:
            assert next(iter(resumed)).offset == 3
        rest = follower.next_page()
        assert rest is not None
        assert [(e.offset, e.stream) for e in rest] == [(3, "events"), (4, "events")]
        assert follower.place == rest[-1].next_place
        assert follower.next_page(0) is None
        beyond = follower.place
        assert beyond > Place(first.position, mixed, rest.resume_offset)
    assert follower.place == beyond
    with client.subscribe(mixed, 2) as plain:
        assert plain.place.offset == 2
        next(iter(plain))
        assert plain.place == (0, mixed, 3)


def test_a_cancelled_wait_does_not_move_the_place() -> None:
    """The page that it may have received is still to be delivered, and can be committed."""

    async def test() -> None:
        async with await AsyncClient.connect(["memory:"], 1) as client:
            stream = await client.create_stream("s", DataClass.NON_PHI)
            async with await client.reader("r") as reader:
                start = reader.place
                waiting = asyncio.ensure_future(reader.next_page())
                await asyncio.sleep(0)
                waiting.cancel()
                await client.append(stream, [b"a", b"b"])
                assert reader.place == start
                async for event in reader:
                    assert (event.data, reader.place) == (b"a", event.next_place)
                    await reader.commit(reader.place)
                    break
                (info,) = await client.list_readers()
                assert (info.place, info.lag_events, info.principal) == (reader.place, 1, "local")

    # Only in some rounds does the next wait begin before the cancelled task has run again.
    for _ in range(200 if LONG else 50):
        asyncio.run(asyncio.wait_for(test(), 60))


def test_a_collected_reader_is_released(client: Client) -> None:
    """Otherwise the library would renew its lease for ever."""
    client.reader("r")
    client.reader("r").close()


def test_a_transaction_takes_any_iterables(client: Client, stream: StreamId) -> None:
    """Events with and without attributes, tuples and generators stay with their streams."""
    other = client.create_stream("other", DataClass.NON_PHI)
    appends: Any = iter(
        [(stream, iter([b"a", b"b"]), 0), Append(other, [NewEvent(b"c", type="t")])]
    )
    assert client.transact(appends).first_offsets == (0, 0)
    assert [(e.data, e.type) for e in client.read(stream)] == [(b"a", None), (b"b", None)]
    assert [(e.data, e.type) for e in client.read(other)] == [(b"c", "t")]


BAD: list[tuple[Callable[[Any, Any], object], type[Exception], str]] = [
    (lambda c, s: c.read(s, types=[]), InvalidArgumentError, "types is empty"),
    (lambda c, s: c.subscribe(s, subjects=iter(())), InvalidArgumentError, "subjects is empty"),
    (lambda c, s: c.read(s, subjects=""), InvalidArgumentError, r"subjects\[0\]"),
    (lambda c, s: c.follow(data_classes=set()), InvalidArgumentError, "data_classes is empty"),
    (lambda c, s: c.read(s, subjects=None), InvalidArgumentError, "subjects is None"),
    (lambda c, s: c.subscribe(s, types=None), InvalidArgumentError, "types is None"),
    (lambda c, s: c.reader("r", data_classes=None), InvalidArgumentError, "data_classes is None"),
    (lambda c, s: c.consume("g", print, subjects=None), InvalidArgumentError, "subjects is None"),
    (lambda c, s: c.read(s, types=b"t"), TypeError, "types must be a str or a list"),
    (lambda c, s: c.read(s, types=["t", None]), TypeError, r"types\[1\]"),
    (lambda c, s: c.follow(prefix="\ud800"), InvalidUtf8Error, "prefix"),
    (lambda c, s: c.follow(prefix=None), TypeError, "prefix"),
    (lambda c, s: c.follow(data_classes=["PHI"]), TypeError, r"data_classes\[0\]"),
    (lambda c, s: c.follow(data_classes=[40]), InvalidDataClassError, r"data_classes\[0\]"),
    (lambda c, s: c.follow("later"), TypeError, "start"),
    (lambda c, s: c.follow(2**64 - 1), InvalidArgumentError, "start"),
    (lambda c, s: c.follow(Place._make([0, -1, 0])), InvalidArgumentError, "start.stream_id"),
    (lambda c, s: c.reader("r", Place._make([0, 0, 0])), TypeError, "start"),
    (lambda c, s: c.reader("r").commit(c.read(s)[0]), TypeError, "handled"),
    (lambda c, s: c.acting_for(None), TypeError, "user"),
    (lambda c, s: c.acting_for("ann", purpose=1), TypeError, "purpose"),
    (lambda c, s: c.transact(None), TypeError, "appends must"),
    (lambda c, s: c.transact(Append(s, [b"a"])), TypeError, r"appends\[0\] must"),
    (lambda c, s: c.transact([(s, b"a")]), TypeError, r"appends\[0\].events must"),
    (lambda c, s: c.transact([(s, [b"a"]), (9, ["b"])]), TypeError, r"appends\[1\].events\[0\]"),
    (lambda c, s: c.transact([(s, [b"a"], 2**64 - 1)]), InvalidArgumentError, "expected_offset"),
    (lambda c, s: c.transact([(s, [b"a"])], unchanged={9: 0}), TypeError, r"unchanged\[0\]"),
    (lambda c, s: c.transact([(s, [b"a"])], key=1), TypeError, "key"),
    (lambda c, s: c.transact([(s, [b"a"])], key=AppendKey(0, 0)), InvalidArgumentError, "key"),
]


@pytest.mark.parametrize(("call", "error", "text"), BAD)
def test_bad_input(
    client: Client, mixed: StreamId, call: Any, error: type[Exception], text: str
) -> None:
    """The error names the argument, and nothing is appended."""
    with pytest.raises(error, match=text):
        call(client, mixed)
    assert client.stream_info(mixed).next_offset == 6
