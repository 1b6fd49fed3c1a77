"""Attributes: Python's values for them, bad input, and every way in which events are copied."""

from __future__ import annotations

import copy
import io
import pickle
import uuid
from array import array
from datetime import date, datetime, timedelta, timezone
from pathlib import Path
from typing import Any

import pytest

from kimberlite import (
    Client,
    DataClass,
    Event,
    InvalidArgumentError,
    InvalidUtf8Error,
    LimitExceededError,
    NewEvent,
    Offset,
    OffsetMismatchError,
    StreamId,
    from_cloud_events,
    to_cloud_event,
)
from kimberlite._attributes import BITS
from kimberlite._columns import build_events

VISIT = NewEvent(
    b'{"room": 7}',
    type="visit.created",
    subject="Zoë\u2028",
    event_id="e-1",
    time_ns=-1,
    metadata='{"by":\n 1.50}',
)
MIXED = [VISIT, NewEvent(b"plain"), NewEvent(b"\xff", subject="patient/7", time_ns=0)]
HEAD = b'{"offset":0,"timestamp":"2026-03-01T12:00:00.000000000Z","data":"a"'


def contents(events: Any) -> list[NewEvent]:
    return [event.to_new_event() for event in events]


def test_values_of_python(client: Client, stream: StreamId) -> None:
    """A datetime, a UUID and a dict are stored, in one batch with plain bytes of any kind."""
    local = datetime(1969, 12, 31, 22, 59, 59, 999_999, timezone(timedelta(hours=-1)))
    buffer = bytearray(b"a")
    new = NewEvent(buffer, event_id=uuid.UUID(int=1), time=local, metadata={"é": [2**53 + 1]})
    buffer[0] = 0
    batch: list[Any] = [memoryview(array("I", [0])), new, NewEvent(b"", type=""), VISIT]
    client.append(stream, iter(batch))
    plain, event, empty, visit = client.read(stream)
    assert (plain.data, event.data) == (bytes(4), b"a")
    assert (event.time, event.time_ns, visit.time) == (local, -1000, local)
    assert event.event_id == "00000000-0000-0000-0000-000000000001"
    assert (event.metadata, event.metadata_json) == ({"é": [2**53 + 1]}, '{"é":[9007199254740993]}')
    for one in (plain, empty, Event(Offset(0), b"", 0)):
        assert (one.type, one.subject, one.event_id, one.time, one.metadata) == (None,) * 5


def test_a_time_of_pandas_keeps_its_nanoseconds() -> None:
    pandas = pytest.importorskip("pandas")
    for time_ns in (1772366400123456789, -1):
        assert NewEvent(b"", time=pandas.Timestamp(time_ns, tz="UTC")).time_ns == time_ns
    with pytest.raises(InvalidArgumentError, match="not a valid time"):
        NewEvent(b"", time=pandas.NaT)


def test_an_event_is_a_tuple_of_three(client: Client, stream: StreamId) -> None:
    """Attributes change neither unpacking nor equality, and only events with some pay for them."""
    client.append(stream, [b"plain"])
    assert not hasattr(client.read(stream)[0], "__dict__")
    client.append(stream, [NewEvent(b"a", type="t")])
    event = client.read(stream)[1]
    offset, data, timestamp_ns = event
    assert event == Event(offset, data, timestamp_ns) == (1, b"a", timestamp_ns)
    assert list(event._asdict()) == ["offset", "data", "timestamp_ns"]
    assert repr(event) == f"Event(offset=1, data=b'a', timestamp_ns={timestamp_ns}, type='t')"
    assert repr(event._replace(data=b"b").to_new_event()) == "NewEvent(b'b', type='t')"


def test_copies_keep_the_attributes(client: Client, stream: StreamId) -> None:
    """Indexes, pickles and copies have them, also of a page that stays in the library's memory."""
    events = [*MIXED, NewEvent(bytes(100_000), type="large")]
    client.append(stream, events)
    page = client.read(stream)
    clones: list[Any] = [copy.copy, copy.deepcopy, lambda value: pickle.loads(pickle.dumps(value))]
    for clone in clones:
        assert contents(clone(page)) == contents(clone(page)[:]) == events
        assert contents(map(clone, page[:])) == events
        assert {clone(VISIT)} == {VISIT}


def test_the_rest_of_a_subscriptions_page(client: Client, stream: StreamId) -> None:
    """The page that is made of what a loop left behind has the attributes."""
    client.append(stream, [b"first", *MIXED])
    with client.subscribe(stream) as subscription:
        next(iter(subscription))
        assert contents(subscription.next_page()) == MIXED


def test_unknown_columns_are_ignored(client: Client, stream: StreamId) -> None:
    """A later library may have further attributes."""
    client.append(stream, [b"a", b"b"])
    columns = client.read(stream)._columns._replace(
        attributes=BITS[1] | 1 << 20, values=b"sxy", value_ends=array("I", [0, 1, 2, 3]).tobytes()
    )
    assert contents(build_events(columns, 0, 2)) == [NewEvent(b"a"), NewEvent(b"b", subject="s")]


@pytest.mark.parametrize(
    ("arguments", "error", "text"),
    [
        ({"data": "text"}, TypeError, "data must be bytes"),
        ({"data": 5}, TypeError, "data must be bytes"),
        ({"type": b"t"}, TypeError, "type must be a str"),
        ({"subject": "\ud800"}, InvalidUtf8Error, "subject"),
        ({"time": datetime(2026, 3, 1)}, TypeError, "no time zone"),
        ({"time": date(2026, 3, 1)}, TypeError, "must be a datetime"),
        ({"time": datetime.min.replace(tzinfo=timezone.max)}, InvalidArgumentError, "1678"),
        ({"time": datetime.now(timezone.utc), "time_ns": 0}, TypeError, "not both"),
        ({"time_ns": 2**63}, InvalidArgumentError, "64 bits"),
        ({"time_ns": -(2**63) - 1}, InvalidArgumentError, "64 bits"),
        ({"time_ns": 1.5}, TypeError, "time_ns must be an int"),
        ({"metadata": [1]}, TypeError, "must be a mapping"),
        ({"metadata": {"a": b""}}, TypeError, "metadata cannot be written"),
        ({"metadata": {"a": float("nan")}}, InvalidArgumentError, "NaN"),
        ({"metadata": {"a": "\ud800"}}, InvalidUtf8Error, "metadata"),
    ],
)
def test_bad_values(arguments: dict[str, Any], error: type[Exception], text: str) -> None:
    with pytest.raises(error, match=text):
        NewEvent(**{"data": b"", **arguments})


def test_bad_calls(client: Any, stream: StreamId) -> None:
    """Each error names the argument."""
    with pytest.raises(TypeError, match="events must be a list"):
        client.append(stream, VISIT)
    with pytest.raises(TypeError, match=r"events\[1\] must be"):
        client.append(stream, [VISIT, "text"])
    with pytest.raises(TypeError, match="single event"):
        client.import_events(stream, VISIT)
    wrong: Any = {"id": "1"}
    with pytest.raises(TypeError, match="json must be"):
        from_cloud_events(wrong)
    with pytest.raises(InvalidUtf8Error, match="json"):
        from_cloud_events(b"\xff")
    with pytest.raises(TypeError, match="event must be"):
        to_cloud_event(wrong, "/s")


def test_export_and_import(client: Client, stream: StreamId, tmp_path: Path) -> None:
    """Files keep the attributes; a resumed export and a repeated import compare them."""
    client.import_events(stream, MIXED)
    path = tmp_path / "visits.ndjson"
    client.export_events(stream, path, to_offset=1)
    assert path.read_text("utf-8").endswith(
        r'"data":"{\"room\": 7}","type":"visit.created","subject":"Zoë\u2028","event_id":"e-1",'
        r'"time":"1969-12-31T23:59:59.999999999Z","metadata":"{\"by\":\n 1.50}"}' + "\n"
    )
    client.export_events(stream, path, resume=True)
    other = client.create_stream("other", DataClass.NON_PHI)
    assert [client.import_events(other, path, first_offset=0).new_events for _ in "12"] == [3, 0]
    assert contents(client.events(other)) == MIXED
    for changed in (VISIT.data, NewEvent(VISIT.data, type="other")):
        with pytest.raises(OffsetMismatchError, match="offset 0 differs"):
            client.import_events(other, [changed], first_offset=0)


def test_only_exported_lines_have_attributes(client: Client, stream: StreamId) -> None:
    """Other lines with such members stay events themselves."""
    lines = [b'{"data":"a","type":"t"}', HEAD + b',"metadata":{}}']
    times = [b"2026-13-01T00:00:00.000000000Z", b"Monday"]
    lines += [HEAD + b',"time":"' + time + b'"}' for time in times]
    exported = [
        HEAD + b',"time":"1969-12-31T23:59:59.500000000Z"}',
        HEAD + b',"time":"1970-01-01T00:59:59.5+01:00","type":null}',
    ]
    client.import_events(stream, io.BytesIO(b"\n".join([*lines, *exported])))
    expected = [*map(NewEvent, lines), *[NewEvent(b"a", time_ns=-500_000_000)] * 2]
    assert contents(client.events(stream)) == expected


@pytest.mark.parametrize(
    ("member", "error"),
    [
        (b'"metadata":"[1]"', InvalidArgumentError),
        (b'"type":"' + b"x" * 256 + b'"', LimitExceededError),
    ],
)
def test_a_bad_attribute_leaves_nothing_behind(
    client: Client, stream: StreamId, tmp_path: Path, member: bytes, error: type[Exception]
) -> None:
    """The error names the line, and comes before the file's first append."""
    path = tmp_path / "visits.ndjson"
    path.write_bytes(HEAD + b"}\n" + HEAD + b"," + member + b"}\n")
    with pytest.raises(error, match="line 2: "):
        client.import_events(stream, path, batch_events=1)
    assert not client.read(stream)


@pytest.mark.parametrize("longest", [255, 256])
def test_lengths_around_one_byte(client: Client, stream: StreamId, longest: int) -> None:
    """Short and long columns are packed in different ways."""
    events = [
        NewEvent(b"x" * n, type="t" * (n % 3), subject="s" * (n % 256)) for n in (1, 0, longest)
    ]
    client.append(stream, events)
    assert [event.to_new_event() for event in client.read(stream)] == events
