"""Sends each form of write that a follower relays, and checks that no option was lost on the way.

python relayed.py ADDRESS TOKEN NAME

NAME must be new in the database.
"""

import sys
import time
from datetime import timedelta

import pytest

from kimberlite import (
    Append,
    Client,
    DataClass,
    NewEvent,
    OffsetMismatchError,
    RemovedError,
    StreamId,
    SystemEventType,
)

EXPIRY_TIMEOUT_S = 60


def append(client: Client, stream: StreamId, other: StreamId) -> None:
    """The responses keep their tagged fields, and the errors name their stream."""
    events = [NewEvent(b"{}", subject=subject) for subject in ("ada", "grace")]
    first, again = (client.append_result(stream, events, request_id="r-1") for _ in range(2))
    assert (first.repeated, again.repeated, again.first_offset) == (False, True, 0)
    with pytest.raises(OffsetMismatchError) as conflict:
        client.transact([Append(other, [b"{}"]), Append(stream, [b"{}"], expected_offset=7)])
    assert (conflict.value.stream_id, conflict.value.value) == (stream, 2)
    client.transact([Append(other, [b"{}"])], unchanged=[(stream, 2)])


def erase(client: Client, stream: StreamId, name: str) -> None:
    """An erasure invalidates an earlier read, and reaches a reader that asked for notices."""
    with client.reader(name, prefix=name, removal_notices=True, until_now=True) as reader:
        for event in reader:
            reader.commit(event)
    before = client.read(stream).position
    assert client.erase_subjects(name, ["ada"], stream=stream).receipt.erased == 1
    with pytest.raises(RemovedError):
        client.append(stream, [b"{}"], read_position=before)
    client.append(stream, [b"{}"], read_position=client.read(stream).position)
    with client.reader(name, prefix=name, removal_notices=True, until_now=True) as reader:
        types = [event.type for event in reader]
    assert len(types) == 2, types
    assert types[0] == SystemEventType.REMOVAL, types


def expire(client: Client, name: str) -> None:
    """A policy that deletes empty streams does so."""
    second = timedelta(seconds=1)
    client.set_policy(prefix=name, expire_after=second, whole_stream=True, delete_empty=True)
    client.append(name, [b"{}"], create_stream=DataClass.NON_PHI)
    deadline = time.monotonic() + EXPIRY_TIMEOUT_S
    while any(stream.name == name for stream in client.streams()):
        assert time.monotonic() < deadline, "the expired stream was not deleted"
        time.sleep(0.1)
        client.expire()


def main() -> None:
    address, token, name = sys.argv[1:]
    with Client.connect([address], 1, token) as client:
        stream = client.create_stream(f"{name}.visits", DataClass.NON_PHI)
        append(client, stream, client.create_stream(f"{name}.other", DataClass.NON_PHI))
        erase(client, stream, f"{name}.visits")
        expire(client, f"{name}.cart")


main()
