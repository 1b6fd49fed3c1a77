"""Loads a state, decides and appends, with optimistic concurrency control."""

from __future__ import annotations

from collections.abc import Awaitable, Iterable, Mapping
from copy import deepcopy
from dataclasses import dataclass, field
from types import CoroutineType
from typing import TYPE_CHECKING, Any, Callable, Generic, Optional, TypeVar, Union

from kimberlite._aggregate_relay import RelayedStep
from kimberlite._appends import AggregateStep
from kimberlite._attributes import NewEvent
from kimberlite._event_codec import EventCodec
from kimberlite._events import Event, StreamId
from kimberlite._generated import DataClass, InvalidArgumentError
from kimberlite._generated_abi import (
    AGGREGATE,
    AGGREGATE_COMMITTED,
    AGGREGATE_DECIDE,
    AGGREGATE_MAX_ATTEMPTS,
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


class _CommandResult:
    """Uses slots, so that ``vars``, ``asdict`` and pickle store a snapshot without these values."""

    __slots__ = ("commit_position", "repeated")

    if TYPE_CHECKING:
        commit_position: int
        repeated: bool

    def __getstate__(self) -> dict[str, Any]:
        return vars(self)


@dataclass
class Snapshot(_CommandResult, Generic[S]):
    """The state of a stream or subject, from which a later call can continue.

    A snapshot that a call returns has two more attributes, which are not compared, copied or
    stored. ``commit_position`` is the position of the command's events, or of its read if there
    are none; pass it to ``wait_for_reader``. ``repeated`` is whether an earlier command had the
    same ``request_id``.
    """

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


@dataclass(frozen=True)
class Aggregate(Generic[S, E]):
    """Derives a state from events, and runs commands on it.

    It holds no state itself, so one aggregate serves all streams, threads and tasks. A subclass or
    a wrapper of a client sees its calls as ``read``, ``query`` and ``append_result``.
    """

    codec: EventCodec[E]
    """Encodes and decodes the events."""
    initial: Callable[[], S]
    """Creates the state before the first event."""
    evolve: Callable[[S, E], S]
    """Returns the state after an event. It may modify its argument, and should not raise."""
    copy: Callable[[S], S] = deepcopy
    """Copies the state of a snapshot, so that a call never modifies it."""
    max_attempts: int = MAX_ATTEMPTS
    """How often a command may decide before it raises OffsetMismatchError."""
    skip_removed: bool = False
    """Whether to skip erased and expired events instead of raising RemovedError."""
    create_stream: Optional[DataClass] = None
    """Lets a missing stream name load as the initial state; the first append creates the stream."""

    def __post_init__(self) -> None:
        if self.max_attempts < 1:
            raise InvalidArgumentError("max_attempts must be at least 1")

    def load(
        self,
        client: Client,
        stream: StreamId | str,
        *,
        subject: str | None = None,
        snapshot: Snapshot[S] | None = None,
        timeout_ms: int | None = None,
    ) -> Snapshot[S]:
        """Returns the current state of a stream, or of one subject in it.

        With a ``snapshot``, it reads only later events, unless a removal or a restore may have
        affected it. ``timeout_ms`` applies to each call to the database.
        """
        return self.execute(
            client, stream, lambda _: (), subject=subject, snapshot=snapshot, timeout_ms=timeout_ms
        )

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
        timeout_ms: int | None = None,
    ) -> Snapshot[S]:
        """Loads the state, appends the events that ``decide`` returns, and returns the new state.

        After a conflict, ``decide`` runs again, so it must not modify the state or have other side
        effects. No other error is retried; after a timeout, the events may have committed.

        A ``request_id`` makes the command safe to repeat: if the stream or subject has the events
        of a command with that id, ``decide`` is not called, and the result's ``repeated`` is true.
        Each event gets the ``metadata``.
        """
        command = _Command(self, client, stream, subject, snapshot, request_id, timeout_ms)
        while not command.is_complete:
            if command.apply(*command.step(RelayedStep.run)):
                command.encode(decide(command.state), metadata)
        return command.snapshot()

    async def load_async(
        self,
        client: AsyncClient,
        stream: StreamId | str,
        *,
        subject: str | None = None,
        snapshot: Snapshot[S] | None = None,
        timeout_ms: int | None = None,
    ) -> Snapshot[S]:
        """``load`` for asyncio."""
        return await self.execute_async(
            client, stream, lambda _: (), subject=subject, snapshot=snapshot, timeout_ms=timeout_ms
        )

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
        timeout_ms: int | None = None,
    ) -> Snapshot[S]:
        """``execute`` for asyncio; ``decide`` may be a coroutine function."""
        command = _Command(self, client, stream, subject, snapshot, request_id, timeout_ms)
        while not command.is_complete:
            if command.apply(*await command.step(RelayedStep.run_async)):
                decision: Any = decide(command.state)
                decision = await decision if hasattr(decision, "__await__") else decision
                command.encode(decision, metadata)
        return command.snapshot()


class _Command(Generic[S, E]):
    """The state of one command. The library decides which step comes next."""

    state: S

    def __init__(
        self,
        aggregate: Aggregate[S, E],
        client: Client | AsyncClient,
        stream: StreamId | str,
        subject: str | None,
        saved: Snapshot[S] | None,
        request_id: str | None,
        timeout_ms: int | None,
    ) -> None:
        if request_id == "":
            # The library would take it for none, and store a repeat again.
            raise InvalidArgumentError("request_id is empty")
        if subject is not None and not isinstance(subject, str):
            raise InvalidArgumentError("subject must be a non-empty string, or None for the stream")
        fields = [0, 0, 0, 0, 0]
        if saved is not None:
            if (saved.stream, saved.subject) != (stream, subject):
                raise InvalidArgumentError("snapshot belongs to another stream or subject")
            self.state = aggregate.copy(saved.state)
            last = saved.event_count, saved.last_offset, saved.last_timestamp_ns
            fields = [u64(n, "snapshot") for n in (saved.resume_offset, saved.position, *last)]
        flags = AGGREGATE_SKIP_REMOVED if aggregate.skip_removed else 0
        max_attempts = u64(aggregate.max_attempts, "max_attempts")
        self._progress = AGGREGATE.pack(AGGREGATE.size, flags, max_attempts, 0, *fields, 0)
        self._client: Any = client
        self._aggregate, self._timeout_ms = aggregate, timeout_ms
        self._stream, self._subject, self._request_id = stream, subject, request_id
        self._events: list[NewEvent] = []
        self._values: list[E] = []
        self.is_complete = False

    def step(self, relay: Callable[[RelayedStep], Any]) -> Any:
        """Returns the arguments of ``apply``; with an asyncio client, as an awaitable."""
        events, self._events = self._events, []
        create, plain = self._aggregate.create_stream, is_plain(self._client)
        if not plain or hasattr(self._client._queue, "untraced"):
            relayed = RelayedStep(
                self._client, self._stream, self._subject, events, create, self._timeout_ms
            )
            relayed.begin(self._progress, self._request_id, is_verbatim=plain)
            return relay(relayed)
        subject = None if self._subject is None else utf8(self._subject, "subject")
        target = self._stream, subject, self._progress
        step = AggregateStep(
            self._client._handle, target, events, create, self._request_id, self._timeout_ms
        )
        return self._client._queue.run(step)

    def apply(self, progress: bytes, events: Iterable[Event]) -> bool:
        """Applies the result of a step, and returns whether to decide."""
        self._progress, flags = progress, AGGREGATE.unpack(progress)[1]
        codec, evolve, stream = self._aggregate.codec, self._aggregate.evolve, self._stream
        state = self._aggregate.initial() if flags & AGGREGATE_RESET else self.state
        for event in events:
            if (value := codec.decode(event, stream)) is not None:
                state = evolve(state, value)
        if flags & AGGREGATE_COMMITTED:
            for value in self._values:
                state = evolve(state, value)
            self.is_complete = True
        self.state = state
        if flags & AGGREGATE_DECIDE and flags & AGGREGATE_REPEATED:
            self.is_complete = True
        return bool(flags & AGGREGATE_DECIDE) and not self.is_complete

    def encode(self, decision: Iterable[E], metadata: Mapping[str, Any] | str | None) -> None:
        """Prepares the append. A decision without events completes the command."""
        _check_decision(decision)
        self._values = []
        for value in decision:
            name, data, decoded = self._aggregate.codec._round_trip(value)  # pyright: ignore[reportPrivateUsage]
            self._events.append(NewEvent(data, type=name, metadata=metadata))
            self._values.append(decoded)
        self.is_complete = not self._events

    def snapshot(self) -> Snapshot[S]:
        numbers = AGGREGATE.unpack(self._progress)
        result = Snapshot(self.state, self._stream, self._subject, *numbers[4:9])
        result.commit_position, result.repeated = numbers[9], bool(numbers[1] & AGGREGATE_REPEATED)
        return result


def _check_decision(decision: object) -> None:
    if isinstance(decision, CoroutineType):
        decision.close()
        raise TypeError("decide returned a coroutine; use execute_async, and await every call")
    # A Pydantic model iterates over its fields.
    if not hasattr(decision, "__iter__") or hasattr(decision, "model_dump"):
        kind = type(decision).__name__
        raise TypeError(f"decide must return a list of events, or [] for none, not {kind}")
