"""Bulk packing and decoding return exactly what was written, on each of their fast paths."""

from __future__ import annotations

import gc
import random
from typing import Any

import pytest

from conftest import run_python
from kimberlite import Client, NewEvent, StreamId

CHOICES: list[list[Any]] = [[None], ["a"], ["ab", "cd"], ["a", "aa", None], ["é", "x" * 255, None]]


@pytest.mark.parametrize("seed", range(15))
def test_events_round_trip(client: Client, stream: StreamId, seed: int) -> None:
    """Constant, sparse and non-ASCII columns, in pages that outlive their client."""
    rng = random.Random(seed)
    columns = {name: rng.choice(CHOICES) for name in ("type", "subject", "event_id")}
    sizes = rng.choice([[0], [9], [300], [0, 1, 2], [3, 700]])
    events = [
        NewEvent(rng.randbytes(rng.choice(sizes)), **{k: rng.choice(v) for k, v in columns.items()})
        for _ in range(rng.choice([1, 256, 257, 700]))
    ]
    client.append(stream, events)
    page, backwards = client.read(stream), list(client.events(stream, backwards=True))
    client.close()
    gc.collect()
    for found in (list(page), page[:], backwards[::-1]):
        assert [(e.offset, e.to_new_event()) for e in found] == list(enumerate(events))
        assert [(e.type, e.subject) for e in found] == [(e.type, e.subject) for e in events]
        with pytest.raises(AttributeError):
            found[0].type = "changed"  # type: ignore[misc]


@pytest.mark.parametrize("count", [1, 2, 257, 600])
def test_rows_round_trip(client: Client, stream: StreamId, count: int) -> None:
    """Uniform and mixed columns, iterated repeatedly, indexed, and from a cursor."""
    texts = ["é\0" * (i % 4) for i in range(count)]
    client.append(stream, [text.encode() for text in texts])
    mixed = "CASE id % 4 WHEN 0 THEN -0.5 WHEN 1 THEN 'x' WHEN 2 THEN -id END"
    sql = f"SELECT -id, id * -0.5, data, text, NULL, {mixed} FROM events"
    expected = [
        (-i, i * -0.5, text.encode(), text, None, [-0.5, "x", -i, None][i % 4])
        for i, text in enumerate(texts)
    ]
    result = client.query(sql)
    for rows in (iter(result), iter(result), result[:], client.query_cursor(sql)):
        assert [tuple(row) for row in rows] == expected
    assert [row[0] for row in client.query("SELECT data FROM events")] == [e[2] for e in expected]


def test_a_page_says_where_to_resume_and_where_the_stream_ends(
    client: Client, stream: StreamId
) -> None:
    """Their meanings are the reverse of those in the C ABI."""
    client.append(stream, [b"x"] * 5)
    page = client.read(stream, 1, 2)
    assert page.resume_offset == 3
    assert page.stream_end_offset == 5


def test_backwards_as_arrow(client: Client, stream: StreamId) -> None:
    """Each event keeps its own offset."""
    pytest.importorskip("pyarrow")
    client.append(stream, [b"a", b"b", b"c"])
    for read in (client.read, client.event_table):
        table = read(stream, backwards=True, before_offset=2).to_arrow().to_pydict()
        assert (table["offset"], table["data"]) == ([1, 0], [b"b", b"a"])


def test_slow_modules_load_on_demand() -> None:
    """Appending, reading and querying import none of them; every public name still resolves."""
    run_python(
        """
import sys
before = set(sys.modules)
import kimberlite
with kimberlite.Client.connect(["memory:"], 1) as client:
    stream = client.create_stream("s", kimberlite.DataClass.PHI)
    client.append(stream, [kimberlite.NewEvent(b"x", event_id="1")])
    assert client.read(stream)[0].data == client.query("SELECT data, ? FROM s", ["a"])[0]["data"]
slow = {"asyncio", "dataclasses", "decimal", "gzip", "json", "logging", "pathlib", "uuid"}
assert not slow & set(sys.modules) - before
assert kimberlite.types.Page is kimberlite.Page
from kimberlite import *
"""
    )
