"""What the SDK adds to the library's step: states, snapshots and arguments."""

import asyncio
import copy
import pickle
from dataclasses import dataclass, field, replace
from datetime import datetime, timezone
from decimal import Decimal
from typing import Any
from unittest.mock import Mock

import pytest

from kimberlite import (
    AsyncClient,
    Client,
    DataClass,
    EventIdConflictError,
    InvalidArgumentError,
    NewEvent,
    OffsetMismatchError,
)
from kimberlite._states import copy_state
from kimberlite.typed import Aggregate, EventCodec, execute_all


@dataclass
class Added:
    amount: int


@dataclass
class Closed:
    amounts: list[int]


def evolve(state: list[int], event: Any) -> list[int]:
    if isinstance(event, Closed):
        return event.amounts
    state.append(event.amount)
    if event.amount == 13:
        raise ValueError("unlucky")
    return state


CODEC: EventCodec[Any] = EventCodec(
    {"added": Added, "closed": Closed},
    upcasters={"closed.v1": ("closed.v2", dict), "closed.v2": ("closed", dict)},
)
LIST: Aggregate[list[int], Any] = Aggregate(
    CODEC, list[int], evolve, create_stream=DataClass.NON_PHI, summary_type="closed"
)


def add(client: Client, amount: int, subject: str = "a", **options: Any) -> Any:
    return LIST.execute(client, "s", lambda _: [Added(amount)], subject=subject, **options)


def test_only_a_snapshot_is_copied(client: Client) -> None:
    """After a conflict, the modified state is loaded again."""
    copies = Mock(wraps=list)
    counting = replace(LIST, copy=copies)

    def loses_once(state: list[int]) -> list[Added]:
        if not state:
            add(client, 1)
        return [Added(2)]

    saved = counting.execute(client, "s", loses_once, subject="a")
    assert (saved.state, copies.call_count) == ([1, 2], 0)
    after = counting.execute(client, "s", loses_once, subject="a", snapshot=saved)
    assert (saved.state, after.state, copies.call_count) == ([1, 2], [1, 2, 2], 1)


def test_a_stale_snapshot_reads_only_newer_events_and_is_not_modified(client: Client) -> None:
    saved = add(client, 1)
    add(client, 2)
    spy = Mock(wraps=evolve)
    result = replace(LIST, evolve=spy, max_attempts=1).execute(
        client, "s", lambda _: [Added(3)], subject="a", snapshot=saved
    )
    assert [call.args[1].amount for call in spy.call_args_list] == [3, 2, 3]
    assert (saved.state, result.state) == ([1], [1, 2, 3])


@pytest.mark.parametrize("refusal", [lambda: 1 / 0, list, lambda: [Added(7), Added(13)]])
def test_a_refusal_on_a_stale_snapshot_does_not_stand(client: Client, refusal: Any) -> None:
    saved = add(client, 1)
    add(client, 2)

    def decide(state: list[int]) -> Any:
        return [Added(3)] if 2 in state else refusal()

    result = LIST.execute(client, "s", decide, subject="a", snapshot=saved)
    assert (saved.state, result.state) == ([1], [1, 2, 3])
    with pytest.raises(ValueError, match="unlucky"):
        add(client, 13, snapshot=result)
    assert result.state == LIST.load(client, "s", subject="a").state == [1, 2, 3]


def test_a_failure_in_one_part_appends_to_none(client: Client) -> None:
    saved = [add(client, 1, subject) for subject in "ab"]
    parts = [LIST.part("s", subject=one.subject, snapshot=one) for one in saved]
    with pytest.raises(ValueError, match="unlucky"):
        execute_all(client, parts, lambda *_: [[Added(2)], [Added(13)]])
    with pytest.raises(InvalidArgumentError, match="2 lists"):
        execute_all(client, parts, lambda *_: [[Added(2)]] * 3)
    assert len(client.read("s")) == 2


def test_parts_have_versions_and_may_be_append_only(client: Client) -> None:
    shown = add(client, 1)
    add(client, 5, "fees")
    parts = [
        LIST.append_only("s", subject="fees"),
        LIST.part("s", subject="a", expected_version=shown.version),
    ]
    decide = Mock(return_value=[[Added(13)], [Added(2)]])
    fees, account = execute_all(client, parts, decide)
    assert decide.call_args.args[0] is None
    assert (fees.state, account.state) == (None, [1, 2])
    assert fees.commit_position == account.commit_position > shown.commit_position
    with pytest.raises(OffsetMismatchError):
        execute_all(client, parts, decide)


def test_a_fingerprint_is_bytes_or_a_string(client: Client) -> None:
    add(client, 1, request_id="r", fingerprint="é")
    assert add(client, 1, request_id="r", fingerprint=bytearray("é".encode())).repeated
    with pytest.raises(EventIdConflictError):
        add(client, 1, request_id="r", fingerprint=b"other")
    with pytest.raises(TypeError, match="fingerprint"):
        add(client, 1, request_id="r", fingerprint=7)


def test_a_load_starts_at_a_summary_of_an_old_type(client: Client) -> None:
    old = [NewEvent(b"?", type="unknown"), NewEvent(b'{"amounts":[4]}', type="closed.v1")]
    client.append("s", old, create_stream=DataClass.NON_PHI)
    assert LIST.load(client, "s").state == [4]


def test_a_past_state_has_a_position_or_a_time(client: Client) -> None:
    first = add(client, 1)
    add(client, 2)
    moments: list[tuple[Any, list[int]]] = [
        (0, []),
        (datetime(1900, 1, 1, tzinfo=timezone.utc), []),
        (first.commit_position, [1]),
        (client.read("s")[0].timestamp, [1]),
    ]
    for as_of, state in moments:
        assert LIST.load(client, "s", subject="a", as_of=as_of).state == state
    with pytest.raises(TypeError, match="time zone"):
        LIST.load(client, "s", as_of=datetime(2026, 1, 1))


def test_a_snapshot_of_an_earlier_release_is_loaded_again(client: Client) -> None:
    saved = replace(add(client, 1), state=[99])
    del saved.version, saved.whole
    stored = pickle.dumps(saved, 0).replace(b"kimberlite._commands", b"kimberlite._aggregates")
    assert add(client, 2, snapshot=pickle.loads(stored)).state == [1, 2]


def test_each_kind_of_client_names_its_methods(client: Any) -> None:
    async def run() -> None:
        with pytest.raises(TypeError, match="blocking"):
            await LIST.load_async(client, "s")
        async with await AsyncClient.connect(["memory:"], 1) as other:
            with pytest.raises(TypeError, match="load_async"):
                LIST.load(other, "s")  # type: ignore[arg-type]

    asyncio.run(run())


@dataclass(frozen=True)
class Node:
    price: Decimal
    children: list[Any] = field(default_factory=list)


@dataclass
class Shared:
    def __deepcopy__(self, _memo: object) -> "Shared":
        return self


@dataclass(slots=True)
class Slotted:
    items: list[int]


def test_the_default_copy_equals_deepcopy() -> None:
    node, items = Node(Decimal(1)), list[int]()
    state: Any = {"a": node, "b": (node, {1}), "c": Slotted(items), "d": Shared(), "e": items}
    assert copy_state(state) == copy.deepcopy(state)
    node.children.append(state)
    copied = copy_state(state)
    assert copied["a"] is copied["b"][0] is not node
    assert copied["a"].children[0] is copied is not state
    assert copied["c"].items is copied["e"] is not items
    assert copied["d"] is state["d"]
