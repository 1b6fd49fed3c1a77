"""Loads a state, decides and appends, with optimistic concurrency control."""

from __future__ import annotations

from collections.abc import Awaitable, Iterable, Mapping
from copy import deepcopy
from dataclasses import dataclass, field
from types import CoroutineType
from typing import TYPE_CHECKING, Any, Callable, Generic, Optional, TypeVar, Union

from kimberlite._aggregate_relay import RelayedStep, Target
from kimberlite._appends import AggregateStep, StepSettings
from kimberlite._attributes import NewEvent
from kimberlite._event_codec import EventCodec
from kimberlite._events import Event, StreamId
from kimberlite._generated import DataClass, InvalidArgumentError
from kimberlite._generated_abi import (
    AGGREGATE,
    AGGREGATE_COMMITTED,
    AGGREGATE_DECIDE,
    AGGREGATE_MAX_ATTEMPTS,
    AGGREGATE_MODIFIED,
    AGGREGATE_REPEATED,
    AGGREGATE_RESET,
    AGGREGATE_SKIP_REMOVED,
)
from kimberlite._handles import is_plain
from kimberlite._native import u64, utf8

if TYPE_CHECKING:
    from kimberlite.aio import AsyncClient
    from kimberlite.client import Client

S = TypeVar("S")
E = TypeVar("E")

MAX_ATTEMPTS = AGGREGATE_MAX_ATTEMPTS


@dataclass
class Snapshot(Generic[S]):
    """The state of a stream or subject, from which a later call can continue."""

    state: S = field(repr=False)
    """The result of applying the events."""
    stream: Union[StreamId, str]
    """The stream of the events."""
    subject: Optional[str] = field(repr=False)
    """Their subject, or None for the whole stream."""
    resume_offset: int
    """The offset at which the next read continues."""
    position: int
    """The position up to which the state reflects removals."""
    event_count: int
    """The number of events, including ignored ones."""
    last_offset: int
    """The offset of the last of them, or 0."""
    last_timestamp_ns: int
    """Its commit time, which identifies it after a restore."""
    commit_position: int = 0
    """The position of the command's events, or of its read without any, for ``wait_for_reader``."""
    repeated: bool = False
    """Whether an earlier command had the same ``request_id``."""

    @property
    def version(self) -> int:
        """Identifies the state for ``expected_version``. It is 0 without any events."""
        return self.last_offset + 1 + self.last_timestamp_ns // 1000 if self.event_count else 0


@dataclass(frozen=True)
class Aggregate(Generic[S, E]):
    """Derives a state from events, and runs commands on it.

    It holds no state itself, so one aggregate serves all streams, threads and tasks. A subclass or
    a wrapper of a client sees its calls as ``read``, ``query``, ``append_result`` and ``transact``.
    """

    codec: EventCodec[E]
    """Encodes and decodes the events."""
    initial: Callable[[], S]
    """Creates the state before the first event."""
    evolve: Callable[[S, E], S]
    """Returns the state after an event. It may modify its argument.

    If it raises for a new event, the command appends nothing.
    """
    copy: Callable[[S], S] = deepcopy
    """Copies the state of a snapshot, and a state to return to if an append conflicts."""
    max_attempts: int = MAX_ATTEMPTS
    """How often a command may decide before it raises OffsetMismatchError."""
    skip_removed: bool = False
    """Whether to skip erased and expired events instead of raising RemovedError."""
    create_stream: Optional[DataClass] = None
    """Lets a missing stream name load as the initial state; the first append creates the stream."""
    summary_type: Optional[str] = None
    """Loads from the newest event of this type, which must contain the whole state."""

    def __post_init__(self) -> None:
        if self.max_attempts < 1:
            raise InvalidArgumentError("max_attempts must be at least 1")
        # A load would start at a summary that the codec skips, and so lose the earlier events.
        if self.summary_type is not None and not self.codec._is_registered(self.summary_type):  # pyright: ignore[reportPrivateUsage]
            raise InvalidArgumentError(f"summary_type {self.summary_type!r} is not registered")

    def part(
        self,
        stream: StreamId | str,
        *,
        subject: str | None = None,
        snapshot: Snapshot[S] | None = None,
    ) -> AggregatePart[S, E]:
        """Selects a stream, or one subject in it, for ``execute_all``."""
        return AggregatePart(self, stream, subject, snapshot)

    def load(
        self,
        client: Client,
        stream: StreamId | str,
        *,
        subject: str | None = None,
        snapshot: Snapshot[S] | None = None,
        as_of: int | None = None,
        timeout_ms: int | None = None,
    ) -> Snapshot[S]:
        """Returns the current state of a stream, or of one subject in it.

        With a ``snapshot``, it reads only later events, unless a removal or a restore may have
        affected it. ``as_of`` omits the events after that position. ``timeout_ms`` applies to each
        call to the database.
        """
        if as_of is None:
            return self.execute(
                client, stream, _nothing, subject=subject, snapshot=snapshot, timeout_ms=timeout_ms
            )
        command = Command(AggregatePart(self, stream, subject, snapshot), client, None, timeout_ms)
        command.load(as_of)
        return command.snapshot()

    def execute(
        self,
        client: Client,
        stream: StreamId | str,
        decide: Callable[[S], Iterable[E]],
        *,
        subject: str | None = None,
        snapshot: Snapshot[S] | None = None,
        request_id: str | None = None,
        metadata: Mapping[str, Any] | str | None = None,
        expected_version: int | None = None,
        timeout_ms: int | None = None,
    ) -> Snapshot[S]:
        """Loads the state, appends the events that ``decide`` returns, and returns the new state.

        After a conflict, ``decide`` runs again, so it must not modify the state or have other side
        effects. No other error is retried; after a timeout, the events may have committed.

        A ``request_id`` makes the command safe to repeat: if the stream or subject has the events
        of a command with that id, ``decide`` is not called, and the result's ``repeated`` is true.
        Each event gets the ``metadata``. With ``expected_version``, it raises OffsetMismatchError
        unless the state still has that ``version``.
        """
        part = AggregatePart(self, stream, subject, snapshot)
        command = Command(part, client, request_id, timeout_ms, expected_version)
        while not command.flags & AGGREGATE_COMMITTED:
            command.load()
            if command.is_repeated or not command.decide(decide(command.state), metadata):
                break
            command.settle(command.step(RelayedStep.run)[0])
        return command.snapshot()

    async def load_async(
        self,
        client: AsyncClient,
        stream: StreamId | str,
        *,
        subject: str | None = None,
        snapshot: Snapshot[S] | None = None,
        as_of: int | None = None,
        timeout_ms: int | None = None,
    ) -> Snapshot[S]:
        """``load`` for asyncio."""
        if as_of is None:
            return await self.execute_async(
                client, stream, _nothing, subject=subject, snapshot=snapshot, timeout_ms=timeout_ms
            )
        command = Command(AggregatePart(self, stream, subject, snapshot), client, None, timeout_ms)
        await command.load_async(as_of)
        return command.snapshot()

    async def execute_async(
        self,
        client: AsyncClient,
        stream: StreamId | str,
        decide: Callable[[S], Iterable[E] | Awaitable[Iterable[E]]],
        *,
        subject: str | None = None,
        snapshot: Snapshot[S] | None = None,
        request_id: str | None = None,
        metadata: Mapping[str, Any] | str | None = None,
        expected_version: int | None = None,
        timeout_ms: int | None = None,
    ) -> Snapshot[S]:
        """``execute`` for asyncio; ``decide`` may be a coroutine function."""
        part = AggregatePart(self, stream, subject, snapshot)
        command = Command(part, client, request_id, timeout_ms, expected_version)
        while not command.flags & AGGREGATE_COMMITTED:
            await command.load_async()
            if command.is_repeated:
                break
            decision: Any = decide(command.state)
            decision = await decision if hasattr(decision, "__await__") else decision
            if not command.decide(decision, metadata):
                break
            command.settle((await command.step(RelayedStep.run_async))[0])
        return command.snapshot()


def _nothing(_state: object) -> tuple[()]:
    return ()


@dataclass(frozen=True)
class AggregatePart(Generic[S, E]):
    """One of the aggregates of ``execute_all``, from ``Aggregate.part``."""

    aggregate: Aggregate[S, E]
    """Derives its state."""
    stream: Union[StreamId, str]
    """The stream of its events."""
    subject: Optional[str] = field(repr=False)
    """Their subject, or None for the whole stream."""
    snapshot: Optional[Snapshot[S]]
    """An earlier result to continue from."""


class Command(Generic[S, E]):
    """One aggregate's state during a command. The library decides which step comes next."""

    state: S

    def __init__(
        self,
        part: AggregatePart[S, E],
        client: Client | AsyncClient,
        request_id: str | None,
        timeout_ms: int | None,
        expected_version: int | None = None,
    ) -> None:
        aggregate, stream, subject, saved = part.aggregate, part.stream, part.subject, part.snapshot
        if request_id == "":
            # The library would take it for none, and store a repeat again.
            raise InvalidArgumentError("request_id is empty")
        if subject is not None and not isinstance(subject, str):
            raise InvalidArgumentError("subject must be a non-empty string, or None for the stream")
        if expected_version is not None:
            u64(expected_version, "expected_version")
        fields = [0, 0, 0, 0, 0]
        if saved is not None:
            if (saved.stream, saved.subject) != (stream, subject):
                raise InvalidArgumentError("snapshot belongs to another stream or subject")
            self.state = aggregate.copy(saved.state)
            last = saved.event_count, saved.last_offset, saved.last_timestamp_ns
            fields = [u64(n, "snapshot") for n in (saved.resume_offset, saved.position, *last)]
        self.flags = AGGREGATE_SKIP_REMOVED if aggregate.skip_removed else 0
        max_attempts = u64(aggregate.max_attempts, "max_attempts")
        self._progress = AGGREGATE.pack(AGGREGATE.size, self.flags, max_attempts, 0, *fields, 0)
        self._client: Any = client
        self._aggregate, self._stream, self._subject = aggregate, stream, subject
        create, summary_type = aggregate.create_stream, aggregate.summary_type
        self._settings = StepSettings(
            create, request_id, summary_type, expected_version, 0, timeout_ms
        )
        self._events: list[NewEvent] = []
        # The state without the events that are being appended, if it could be copied.
        self._before: list[S] = []

    @property
    def is_repeated(self) -> bool:
        return bool(self.flags & AGGREGATE_REPEATED)

    def target(self) -> Target:
        return Target(self._stream, self._subject, self._progress, self._events, self._settings)

    def step(self, relay: Callable[[RelayedStep], Any]) -> Any:
        """Returns the new progress and the events read; with an asyncio client, as an awaitable."""
        client = self._client
        if not (plain := is_plain(client)) or hasattr(client._queue, "untraced"):
            return relay(RelayedStep(client, self.target(), is_verbatim=plain))
        subject = None if self._subject is None else utf8(self._subject, "subject")
        target = self._stream, subject, self._progress
        return client._queue.run(
            AggregateStep(client._handle, target, self._events, self._settings)
        )

    def load(self, as_of: int | None = None) -> None:
        """Reads until the state is ready for a decision."""
        self._set_position(as_of)
        while not self._apply(*self.step(RelayedStep.run)):
            pass

    async def load_async(self, as_of: int | None = None) -> None:
        self._set_position(as_of)
        while not self._apply(*await self.step(RelayedStep.run_async)):
            pass

    def _set_position(self, as_of: int | None) -> None:
        if as_of is not None:
            if u64(as_of, "as_of") == 0:
                raise InvalidArgumentError("as_of is 0, but positions start at 1")
            self._settings = self._settings._replace(as_of=as_of)

    def _apply(self, progress: bytes, events: Iterable[Event]) -> bool:
        """Applies a page, and returns whether it was the last."""
        self._progress, self.flags = progress, AGGREGATE.unpack(progress)[1]
        codec, evolve, stream = self._aggregate.codec, self._aggregate.evolve, self._stream
        state = self._aggregate.initial() if self.flags & AGGREGATE_RESET else self.state
        for event in events:
            if (value := codec.decode(event, stream)) is not None:
                state = evolve(state, value)
        self.state = state
        return bool(self.flags & AGGREGATE_DECIDE)

    def decide(self, decision: Iterable[E], metadata: Mapping[str, Any] | str | None) -> bool:
        """Applies a decision and prepares its append. Returns whether it has events."""
        _check_decision(decision)
        values: list[E] = []
        for value in decision:
            name, data, decoded = self._aggregate.codec._round_trip(value)  # pyright: ignore[reportPrivateUsage]
            self._events.append(NewEvent(data, type=name, metadata=metadata))
            values.append(decoded)
        if not values:
            return False
        try:
            self._before = [self._aggregate.copy(self.state)]
        except Exception:
            # A state that has a lock, for example, is loaded again after a conflict.
            size, flags, *rest = AGGREGATE.unpack(self._progress)
            self._progress = AGGREGATE.pack(size, flags | AGGREGATE_MODIFIED, *rest)
        for value in values:
            self.state = self._aggregate.evolve(self.state, value)
        return True

    def settle(self, progress: bytes) -> None:
        """Takes the result of a write."""
        self._progress, self.flags = progress, AGGREGATE.unpack(progress)[1]
        if self._before and not self.flags & AGGREGATE_COMMITTED:
            self.state = self._before[0]
        self._events, self._before = [], []

    def snapshot(self) -> Snapshot[S]:
        numbers = AGGREGATE.unpack(self._progress)
        result = Snapshot(self.state, self._stream, self._subject, *numbers[4:10])
        result.repeated = self.is_repeated
        return result


def _check_decision(decision: object) -> None:
    if isinstance(decision, CoroutineType):
        decision.close()
        raise TypeError("decide returned a coroutine; use execute_async, and await every call")
    # A Pydantic model iterates over its fields.
    if not hasattr(decision, "__iter__") or hasattr(decision, "model_dump"):
        kind = type(decision).__name__
        raise TypeError(f"decide must return a list of events, or [] for none, not {kind}")
