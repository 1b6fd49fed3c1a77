"""Aggregates after erasures that take several steps, restarts and compaction."""

import threading
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest

from kimberlite import (
    Client,
    DataClass,
    InvalidArgumentError,
    NewEvent,
    OffsetMismatchError,
    RemovedError,
    StreamExistsError,
)
from kimberlite.typed import Aggregate, EventCodec, Snapshot, execute_all


@dataclass
class Added:
    amount: int


SUM: Aggregate[int, Added] = Aggregate(
    EventCodec({"added": Added}), int, lambda n, e: n + e.amount, create_stream=DataClass.NON_PHI
)


@pytest.fixture
def client() -> Iterator[Client]:
    with Client.connect(["memory:?allow_removal=true"], 1) as connected:
        yield connected


def add(client: Any, subject: str, *amounts: int) -> Snapshot[int]:
    return SUM.execute(client, "sums", lambda _: map(Added, amounts), subject=subject)


def is_used(client: Any, saved: Snapshot[int]) -> bool:
    false = replace(saved, state=1000)
    return SUM.load(client, "sums", subject=saved.subject, snapshot=false).state == 1000


def test_marks_outlast_compaction_and_restarts(tmp_path: Path) -> None:
    address = [f"embedded:{tmp_path}?allow_removal=true"]
    with Client.connect(address, 1) as client:
        paid, other = add(client, "paid", 500, -500), add(client, "other", 1)
        client.erase_offsets("r", client.stream_info("sums").stream_id, [1])
    for _ in range(2):
        with Client.connect(address, 1) as client:
            for snapshot in None, paid:
                with pytest.raises(RemovedError, match="skip_removed"):
                    SUM.load(client, "sums", subject="paid", snapshot=snapshot)
            assert is_used(client, other)


def test_an_erasure_of_many_steps_marks_only_its_own_survivors(client: Client) -> None:
    """Each step erases about 2,000 scattered events."""
    other = add(client, "other", 1)
    events = [NewEvent(b'{"amount":1}', type="added", subject=f"s{n % 4}") for n in range(20_000)]
    client.append("sums", events)
    stream = client.stream_info("sums").stream_id
    client.erase_subjects("r1", ["s0"])
    client.erase_offsets("r2", stream, list(range(7, 20_001, 4)))
    assert [SUM.load(client, "sums", subject=s).state for s in ("s0", "s1")] == [0, 5_000]
    with pytest.raises(RemovedError):
        SUM.load(client, "sums", subject="s2")
    assert is_used(client, other)


@pytest.mark.parametrize("is_whole", [True, False])
def test_an_erasure_between_two_pages_restarts_the_load(client: Client, is_whole: bool) -> None:
    # These fill more than one page.
    data = b'{"amount":1,"note":"%s"}' % (b"x" * 1_000)
    events = [NewEvent(data, type="added", subject="a")] * 1_500
    client.append("sums", events, create_stream=DataClass.NON_PHI)
    stream, seen = client.stream_info("sums").stream_id, []

    def evolve(total: int, event: Added) -> int:
        seen.append(event)
        if len(seen) == 1:
            client.erase_offsets("r", stream, list(range(1_500)) if is_whole else [0])
        return total + event.amount

    for skip_removed in False, True:
        aggregate = replace(SUM, evolve=evolve, skip_removed=skip_removed)
        if is_whole or skip_removed:
            assert aggregate.load(client, "sums", subject="a").state == (0 if is_whole else 1_499)
        else:
            with pytest.raises(RemovedError):
                aggregate.load(client, "sums", subject="a")


def test_a_state_that_cannot_be_copied_is_loaded_again(client: Client) -> None:
    def evolve(state: list[Any], event: Added) -> list[Any]:
        state.append(event.amount)
        return state

    def decide(state: list[Any]) -> list[Added]:
        if len(state) == 1:
            add(client, "a", 1)
        return [Added(2)]

    locked = Aggregate(SUM.codec, lambda: [threading.Lock()], evolve)
    client.create_stream("sums", DataClass.NON_PHI)
    assert locked.execute(client, "sums", decide, subject="a").state[1:] == [1, 2]


def test_the_events_of_a_transaction_get_marks(client: Client) -> None:
    parts = [SUM.part("sums", subject="a"), SUM.part("totals")]
    done = execute_all(client, parts, lambda *_: [[Added(1), Added(2)], [Added(3)]], request_id="r")
    assert [(one.state, one.event_count) for one in done] == [(3, 2), (3, 1)]
    client.erase_offsets("r", client.stream_info("sums").stream_id, [1])
    with pytest.raises(RemovedError):
        SUM.load(client, "sums", subject="a")


def test_a_transaction_checks_its_parts_and_its_decision(client: Client) -> None:
    parts = [SUM.part("sums", subject="a"), SUM.part("phi", subject="a")]
    with pytest.raises(InvalidArgumentError, match="2 lists"):
        execute_all(client, parts, lambda *_: [[Added(1)]])
    with pytest.raises(TypeError, match=r"Aggregate\.part"):
        execute_all(client, [SUM], lambda *_: [[]])  # type: ignore[list-item]
    client.create_stream("phi", DataClass.PHI)
    with pytest.raises(StreamExistsError):
        execute_all(client, parts, lambda *_: [[Added(1)], [Added(1)]])
    assert SUM.load(client, "sums", subject="a").state == 0


def test_an_earlier_request_id_is_looked_up_as_an_access_to_one_subject(client: Client) -> None:
    phi = replace(SUM, create_stream=DataClass.PHI)
    for subject in "bob", "ann":
        phi.execute(client, "sums", lambda _: [Added(1)], subject=subject, request_id="r")
    saved = phi.execute(client, "sums", lambda _: [Added(2)], subject="ann")
    acting = client.acting_for("dr-lee")
    again = phi.execute(acting, "sums", lambda _: [], subject="ann", snapshot=saved, request_id="r")
    assert again.repeated
    report = "SELECT 1 FROM _access WHERE subject = ? AND acting_for = 'dr-lee'"
    assert [len(client.query(report, [subject])) > 0 for subject in ("ann", "bob")] == [True, False]


@pytest.mark.parametrize(
    ("condition", "offsets"),
    [
        ("event_id = 'a'", [0, 4]),
        ("event_id = 'a' AND subject = 't'", [4]),
        ("event_id = 'a' COLLATE NOCASE", [0, 1, 4]),
        ("event_id IN ('A', 'b', 'missing')", [1, 2]),
        ("event_id = '7'", [3]),
    ],
)
def test_queries_find_event_ids(client: Client, condition: str, offsets: list[int]) -> None:
    client.create_stream("s", DataClass.NON_PHI)
    for event_id, subject in zip("aAb7a", "sssst"):
        client.append("s", [NewEvent(b"{}", event_id=event_id, subject=subject)])
    sql = f"SELECT id FROM _events WHERE stream = 's' AND {condition} ORDER BY id"
    assert [row[0] for row in client.query(sql)] == offsets


def test_a_version_does_not_repeat_in_another_history(client: Client) -> None:
    with Client.connect(["memory:other"], 1) as other:
        shown, current = add(other, "a", 5), add(client, "a", 77)
    assert shown.last_offset == current.last_offset
    with pytest.raises(OffsetMismatchError):
        SUM.execute(client, "sums", lambda _: [], subject="a", expected_version=shown.version)


def test_paging_continues_the_check_of_a_history(client: Client) -> None:
    for subject in "abab":
        add(client, subject, 1)
    for erased, subject in ("x", "b"), ("a", "a"):
        add(client, "x", 1)
        events = iter(client.events("sums", subjects=subject, whole_history=True, page_events=1))
        next(events)
        client.erase_subject(f"request-{erased}", erased)
        if erased == subject:
            with pytest.raises(RemovedError):
                list(events)
        else:
            assert [event.offset for event in events] == [3]


@pytest.mark.parametrize("summary_type", ["Added", "skipped", ""])
def test_a_summary_type_must_be_registered(summary_type: str) -> None:
    codec: EventCodec[Added] = EventCodec({"added": Added}, ignore="skipped", ignore_unknown=True)
    with pytest.raises(InvalidArgumentError, match="summary_type"):
        replace(SUM, codec=codec, summary_type=summary_type)
