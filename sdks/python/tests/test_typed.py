"""Typed events and aggregates."""

import asyncio
import json
import pickle
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass, field, make_dataclass, replace
from datetime import date, datetime
from decimal import Decimal
from enum import Enum
from pathlib import Path
from typing import Any, Literal, Optional, Union
from unittest.mock import Mock
from uuid import UUID

import pytest
from pydantic import BaseModel, Field

from kimberlite import (
    AsyncClient,
    Client,
    DataClass,
    InvalidArgumentError,
    LimitExceededError,
    NewEvent,
    OffsetMismatchError,
    StreamExistsError,
    StreamId,
    StreamNotFoundError,
)
from kimberlite.testing import recorded_event
from kimberlite.typed import Aggregate, EventCodec, EventDecodeError, Snapshot

FIXTURE = Path(__file__).parents[3] / "test-fixtures/typed-events.json"


class Tier(Enum):
    BASIC = "basic"
    GOLD = "gold"


@dataclass
class Owner:
    name: str
    tags: list[str]


@dataclass
class Opened:
    id: UUID
    at: datetime
    limit: Decimal
    tier: Tier
    owner: Owner
    active: bool


@dataclass(frozen=True)
class Deposited:
    amount: int
    note: Optional[str] = None


@dataclass
class Closed:
    pass


@dataclass
class Tree:
    child: Optional["Tree"]
    label: str = field(default_factory=str)


class Model(BaseModel):
    due_on: date = Field(alias="dueOn")


def evolve(state: list[int], event: Deposited) -> list[int]:
    state.append(event.amount)
    return state


CODEC: EventCodec[Any] = EventCodec(
    {"opened": Opened, "deposited": Deposited, "closed": Closed, "model": Model},
    upcasters={
        "deposited.v1": ("deposited.v2", lambda old: {"cents": 100 * old["euros"]}),
        "deposited.v2": ("deposited", lambda old: {"amount": old["cents"]}),
    },
    ignore=["viewed"],
)
AMOUNTS: Aggregate[list[int], Any] = Aggregate(CODEC, list[int], evolve)
both_scopes = pytest.mark.parametrize("subject", [None, "account/7"])


@pytest.fixture
def client() -> Iterator[Client]:
    with Client.connect(["memory:"], 1) as connected:
        connected.create_stream("events", DataClass.NON_PHI)
        yield connected


def deposit(client: Client, subject: Optional[str], amounts: Iterable[int]) -> Snapshot[list[int]]:
    return AMOUNTS.execute(client, "events", lambda _: map(Deposited, amounts), subject=subject)


def count(state: list[int]) -> list[Deposited]:
    return [Deposited(len(state))]


def normalized(data: dict[str, Any]) -> dict[str, Any]:
    if "at" in data:
        data = {**data, "at": datetime.fromisoformat(data["at"].replace("Z", "+00:00"))}
    return {name: value for name, value in data.items() if value is not None}


@pytest.mark.parametrize("case", json.loads(FIXTURE.read_bytes())["cases"])
def test_shared_case(case: dict[str, Any]) -> None:
    event = recorded_event(NewEvent(case["data"].encode(), type=case["type"]), 3, stream="s")
    if "error" in case:
        with pytest.raises(EventDecodeError) as raised:
            CODEC.decode(event)
        assert raised.value.__context__ is None
        error = pickle.loads(pickle.dumps(raised.value))
        assert (error.reason.name.lower(), error.event_type) == (case["error"], case["type"])
        assert (error.stream, error.offset) == ("s", 3)
        assert "SECRET" not in f"{error} {error!r}"
    elif case["decoded"] is None:
        assert CODEC.decode(event) is None
    else:
        encoded = CODEC.encode(CODEC.decode(event))
        assert encoded.type == case["decoded"]["type"]
        assert normalized(json.loads(encoded.data)) == normalized(case["decoded"]["data"])


@pytest.mark.parametrize(
    ("hint", "valid", "invalid"),
    [
        (float, 1.5, float("nan")),
        (bytes, b"\xff", "?"),
        (date, date(2026, 3, 1), datetime(2026, 3, 1)),
        (Decimal, Decimal("0.10"), 0.1),
        (StreamId, 7, "7"),
        (Literal[1], 1, True),
        (tuple[int, str], (1, "a"), (1, "a", 2)),
        (tuple[str, ...], ("a",), "a"),
        (frozenset[Tier], frozenset([Tier.GOLD]), {"tin"}),
        (dict[str, Decimal], {"a": Decimal(1)}, {"a": Decimal("NaN")}),
        (Union[int, float], 1, None),
        (Union[str, UUID], "a", UUID(int=1)),
        (Union[Owner, Deposited], Deposited(1), Closed()),
        (dict[int, str], {1: "a"}, {"a": "a"}),
        (Closed, Closed(), make_dataclass("Subclass", ["extra"], bases=(Closed,))(1)),
        (Tree, Tree(Tree(None)), {"child": {"label": None}}),
        (Model, Model(dueOn=date(2026, 3, 1)), Closed()),
    ],
)
def test_only_values_that_decode_are_encoded(hint: Any, valid: Any, invalid: Any) -> None:
    cls: Any = make_dataclass("Holder", [("value", hint)])
    codec: EventCodec[Any] = EventCodec({"held": cls})
    assert repr(codec.decode(recorded_event(codec.encode(cls(valid))))) == repr(cls(valid))
    with pytest.raises(InvalidArgumentError, match="held"):
        codec.encode(cls(invalid))


def test_pydantic_models_use_aliases_and_errors_omit_data() -> None:
    assert CODEC.encode(Model(dueOn=date(2026, 3, 1))).data == b'{"dueOn":"2026-03-01"}'
    with pytest.raises(EventDecodeError, match=r"field due_on is rejected by the model\.$"):
        CODEC.decode(recorded_event(NewEvent(b'{"dueOn": "SECRET"}', type="model")))


def test_invalid_arguments_are_rejected(client: Client) -> None:
    saved = deposit(client, "a", [1])
    calls: dict[str, Any] = {
        "twice": lambda: EventCodec({"a": Closed}, ignore=["a"]),
        "two types": lambda: EventCodec({"a": Closed, "b": Closed}),
        "reach no": lambda: EventCodec({"a": Closed}, upcasters={"b": ("b", str)}),
        "neither": lambda: EventCodec({"a": int}),
        "complex": lambda: EventCodec[Any]({"a": make_dataclass("A", [("a", complex)])}),
        "field at .* time zone": lambda: CODEC.encode(
            Opened(UUID(int=1), datetime.min, Decimal(1), Tier.GOLD, Owner("", []), True)
        ),
        "not registered": lambda: CODEC.encode(1),
        "max_attempts": lambda: replace(AMOUNTS, max_attempts=0),
        "non-empty": lambda: deposit(client, "", [1]),
        "another": lambda: AMOUNTS.load(client, "events", subject="b", snapshot=saved),
    }
    for words, call in calls.items():
        with pytest.raises((InvalidArgumentError, TypeError), match=words):
            call()


def test_an_unknown_event_stops_the_command(client: Client) -> None:
    client.append("events", [b"untyped"])
    with pytest.raises(EventDecodeError, match="offset 0 of stream 'events'"):
        deposit(client, None, [1])
    tolerant = replace(AMOUNTS, codec=EventCodec({"deposited": Deposited}, ignore_unknown=True))
    assert tolerant.execute(client, "events", count).state == [0]


@both_scopes
def test_concurrent_commands_see_all_pages(client: Client, subject: Optional[str]) -> None:
    deposit(client, subject, range(1001))
    with ThreadPoolExecutor(10) as pool:
        for _ in range(10):
            pool.submit(AMOUNTS.execute, client, "events", count, subject=subject)
    assert AMOUNTS.load(client, "events", subject=subject).state == list(range(1011))


@both_scopes
def test_concurrent_tasks_share_a_snapshot(subject: Optional[str]) -> None:
    async def decide(state: list[int]) -> list[Deposited]:
        await asyncio.sleep(0)
        return count(state)

    async def run() -> None:
        async with await AsyncClient.connect(["memory:"], 1) as client:
            stream = await client.create_stream("events", DataClass.NON_PHI)
            saved = await AMOUNTS.execute_async(client, stream, count, subject=subject)
            await asyncio.gather(
                *(
                    AMOUNTS.execute_async(client, stream, decide, subject=subject, snapshot=saved)
                    for _ in range(10)
                )
            )
            loaded = await AMOUNTS.load_async(client, stream, subject=subject)
            assert (saved.state, loaded.state) == ([0], list(range(11)))

    asyncio.run(run())


@both_scopes
def test_conflicts_read_only_new_events_for_an_immutable_state_up_to_the_limit(
    client: Client, subject: Optional[str]
) -> None:
    spy = Mock(wraps=lambda total, _: total + 1)
    with pytest.raises(OffsetMismatchError):
        Aggregate(CODEC, int, spy, max_attempts=5).execute(
            client, "events", lambda _: count(deposit(client, subject, [1]).state), subject=subject
        )
    # Each of the 5 attempts applies its own event, and each retry reads one more.
    assert spy.call_count == 5 + 4


def test_a_command_has_the_actor_and_ignores_other_subjects(client: Client) -> None:
    acting = client.acting_for("dr-lee", purpose="treatment")
    AMOUNTS.execute(acting, "events", lambda _: count(deposit(client, "b", [1]).state), subject="a")
    (event,) = client.read("events", subjects="a")
    assert (event.acting_for, event.metadata) == ("dr-lee", {"subjectsequence": 0})
    with pytest.raises(InvalidArgumentError, match="timeout_ms"):
        AMOUNTS.load(client, "events", timeout_ms=2**60)


@pytest.mark.parametrize("decide", [print, Deposited, asyncio.sleep])
def test_a_decision_must_be_iterable(client: Client, stream: StreamId, decide: Any) -> None:
    with pytest.raises(TypeError, match="decide"):
        AMOUNTS.execute(client, stream, decide)


@both_scopes
def test_first_command_creates_the_stream(client: Client, subject: Optional[str]) -> None:
    creating = replace(AMOUNTS, create_stream=DataClass.PHI)
    empty = creating.load(client, "new", subject=subject)
    with pytest.raises(StreamNotFoundError):
        AMOUNTS.load(client, "new", subject=subject)

    def loses_the_race(state: list[int]) -> list[Deposited]:
        if not state:
            creating.execute(client, "new", count, subject=subject)
        return count(state)

    after = creating.execute(client, "new", loses_the_race, subject=subject, snapshot=empty)
    assert after.state == [0, 1]
    assert client.stream_info("new").data_class is DataClass.PHI
    with client.subscribe("new", 1) as subscription:
        assert CODEC.decode(next(iter(subscription))) == Deposited(1)


@both_scopes
def test_a_request_id_makes_a_command_safe_to_repeat(
    client: Client, subject: Optional[str]
) -> None:
    decide = Mock(return_value=[Deposited(1), Deposited(2)])
    options: Any = {"subject": subject, "request_id": "r", "metadata": {"user": "ann"}}
    creating = replace(AMOUNTS, create_stream=DataClass.PHI)
    first = creating.execute(client, "new", decide, **options)
    creating.execute(client, "new", lambda _: [Deposited(3)], subject=subject)
    again = creating.execute(client, "new", decide, **options)
    assert (decide.call_count, first.repeated, again.repeated) == (1, False, True)
    assert again.state == [1, 2, 3]
    events = client.read("new", types="deposited")
    assert first.commit_position == again.commit_position == events[0].position
    assert [(event.metadata or {}).get("user") for event in events] == ["ann", "ann", None]
    with pytest.raises(LimitExceededError, match="request_id"):
        creating.execute(client, "new", decide, request_id="r" * 201)


def test_copies_of_a_snapshot_keep_the_outcome(client: Client, stream: StreamId) -> None:
    first, again = (
        AMOUNTS.execute(client, stream, lambda _: [Deposited(1)], request_id="r") for _ in range(2)
    )
    for copied in (replace(again), Snapshot(**asdict(again)), pickle.loads(pickle.dumps(again))):
        assert (copied.repeated, copied.commit_position) == (True, first.commit_position)
        assert copied == again


def test_a_snapshot_stored_without_an_outcome_can_be_used(client: Client, stream: StreamId) -> None:
    result = AMOUNTS.execute(client, stream, lambda _: [Deposited(1)])
    del result.commit_position, result.repeated
    for stored in (pickle.loads(pickle.dumps(result)), Snapshot(**vars(result))):
        assert (stored.repeated, AMOUNTS.load(client, stream, snapshot=stored).state) == (
            False,
            [1],
        )


def test_a_name_in_another_case_does_not_load_as_an_empty_aggregate(client: Client) -> None:
    creating = replace(AMOUNTS, create_stream=DataClass.NON_PHI)
    creating.execute(client, "account-aB3x", lambda _: [Deposited(100)])
    with pytest.raises(StreamExistsError, match="only in case"):
        creating.load(client, "account-Ab3X")
    with pytest.raises(StreamExistsError, match="only in case"):
        creating.execute(client, "account-Ab3X", lambda _: [Deposited(-100)])
    assert len(client.read("account-aB3x")) == 1
