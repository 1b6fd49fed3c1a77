"""Calls take a stream's name in place of its id."""

from __future__ import annotations

import inspect
from io import BytesIO

import pytest

from kimberlite import (
    AppendKey,
    AsyncClient,
    Client,
    DataClass,
    InvalidUtf8Error,
    KimberliteError,
    NewEvent,
    OffsetMismatchError,
    StreamId,
    StreamNotFoundError,
    SubjectCondition,
)
from test_aio import run


def test_every_form_takes_a_name(client: Client, stream: StreamId) -> None:
    """Conditions and keys apply to the named stream."""
    assert client.append("events", [NewEvent(b"a", subject="s")], expected_offset=0) == 0
    key = AppendKey(client.open_producer(), 1)
    assert client.append_result("events", [b"b"], key=key).first_offset == 1
    assert client.append(stream, [b"b"], key=key) == 1
    with pytest.raises(OffsetMismatchError):
        client.append("events", [b"c"], conditions=[SubjectCondition("s", 0)])
    assert list(client.read("events")) == list(client.events("events")) == client.read(stream)[:]
    assert [page.payloads() for page in client.pages("events", page_events=1)] == [[b"a"], [b"b"]]
    assert client.read("events", subjects="s")[0].stream_id == stream
    exported, copy = BytesIO(), client.create_stream("copy", DataClass.NON_PHI)
    client.export_events("events", exported)
    client.import_events("copy", BytesIO(exported.getvalue()))
    assert client.read(copy).payloads() == [b"a", b"b"]
    pytest.importorskip("pyarrow")
    assert client.event_table("events").to_arrow().num_rows == 2


@pytest.mark.usefixtures("stream")
@pytest.mark.parametrize(
    ("name", "error"),
    [
        ("missing", StreamNotFoundError),
        ("", KimberliteError),
        ("events\0", KimberliteError),
        ("\ud800", InvalidUtf8Error),
        (b"events", TypeError),
    ],
)
def test_other_names_are_rejected(client: Client, name: str, error: type[Exception]) -> None:
    """None of them selects or creates a stream."""
    with pytest.raises(error):
        client.append(name, [b"a"])
    with pytest.raises(error):
        client.read(name)
    with pytest.raises(error):
        next(client.events(name))


@pytest.mark.parametrize("owner", [Client, AsyncClient])
def test_no_method_takes_only_an_id(owner: type) -> None:
    """This also covers the methods that are not generated."""
    annotations = {
        f"{method}({name})": str(parameter.annotation)
        for method, function in inspect.getmembers(owner, inspect.isfunction)
        for name, parameter in inspect.signature(function).parameters.items()
        if not method.startswith("_") and "StreamId" in str(parameter.annotation)
    }
    assert "erase_stream(stream)" in annotations
    assert [where for where, text in annotations.items() if "StreamId | str" not in text] == []


def test_a_transaction_by_name_can_be_retried(client: Client, stream: StreamId) -> None:
    """A retry by name or by id finds the first result."""
    key = AppendKey(client.open_producer(), 1)
    first = client.transact([("events", [b"a"])], key=key)
    assert client.transact([("events", [b"a"])], key=key) == first
    assert client.transact([(stream, [b"a"])], key=key) == first


def test_every_part_of_a_transaction_takes_a_name(client: Client, stream: StreamId) -> None:
    """This includes unchanged streams and conditions."""
    client.create_stream("prices", DataClass.NON_PHI)
    condition = SubjectCondition("s", 0, "prices")
    client.transact([("events", [b"a"], 0)], unchanged=[("prices", 0)], conditions=[condition])
    assert client.stream_info("events") == client.stream_info(stream)
    with pytest.raises(TypeError, match="an int or a str, not bytes"):
        client.stream_info(b"events")  # type: ignore[arg-type]
    with pytest.raises(TypeError, match="an int or a str, not bytes"):
        client.transact([(b"events", [b"a"])])  # type: ignore[list-item]


def test_asyncio_takes_a_name() -> None:
    """It shares the operations of the blocking client."""

    async def test(client: AsyncClient, stream: StreamId) -> None:
        await client.append("events", [b"a"])
        assert (await client.read("events")).payloads() == [b"a"]
        assert [event async for event in client.events("events")] == list(await client.read(stream))

    run(test)
