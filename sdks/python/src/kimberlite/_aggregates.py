"""Loads a state, decides and appends, with optimistic concurrency control."""

from __future__ import annotations

import json
import time
from collections.abc import Awaitable, Iterable
from contextlib import suppress
from copy import deepcopy
from dataclasses import dataclass, field, replace
from types import CoroutineType
from typing import TYPE_CHECKING, Any, Callable, Generic, TypeVar

from kimberlite._appends import SubjectCondition
from kimberlite._attributes import NewEvent
from kimberlite._event_codec import ERASED_TYPES, EventCodec
from kimberlite._events import Event, StreamId
from kimberlite._generated import (
    Attribute,
    DataClass,
    InvalidArgumentError,
    OffsetMismatchError,
    OffsetOutOfRangeError,
    RemovedError,
    StreamNotFoundError,
)
from kimberlite._generated_abi import READ_EVENTS
from kimberlite._generated_aggregate import MAX_ATTEMPTS, REMOVALS_QUERY, SEQUENCE_FIELD, backoff_ms
from kimberlite._pages import Page
from kimberlite._results import AppendResult

if TYPE_CHECKING:
    from kimberlite.aio import AsyncClient
    from kimberlite.client import Client

S = TypeVar("S")
E = TypeVar("E")


@dataclass
class Snapshot(Generic[S]):
    """The state of a stream or subject, from which a later call can continue."""

    state: S = field(repr=False)
    """The result of applying the events."""
    stream: StreamId | str
    """The stream of the events."""
    subject: str | None = field(repr=False)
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

    It holds no state itself, so one aggregate serves all streams, threads and tasks.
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
    create_stream: DataClass | None = None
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
        timeout_ms: int | None = None,
    ) -> Snapshot[S]:
        """Loads the state, appends the events that ``decide`` returns, and returns the new state.

        After a conflict, ``decide`` runs again, so it must not modify the state or have other side
        effects. No other error is retried; after a timeout, the events may have committed.
        """
        command = _Command(self, client, stream, subject, timeout_ms)
        if snapshot is not None and not (removals := command.query_removals(snapshot)):
            with suppress(OffsetOutOfRangeError, StreamNotFoundError):
                last = command.read(snapshot.last_offset, max_events=1)
                command.resume(snapshot, last, removals.position)
        while True:
            try:
                page = command.read(command.current.resume_offset)
            except StreamNotFoundError:
                if not command.may_be_missing():
                    raise
            else:
                if command.apply(page):
                    continue
            if not command.encode(decide(command.current.state)):
                return command.current
            try:
                appended = command.append()
            except (OffsetMismatchError, RemovedError) as conflict:
                if not command.prepare_retry(conflict):
                    raise
                time.sleep(backoff_ms(command.attempts) / 1000)
            else:
                return command.committed(appended)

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
        timeout_ms: int | None = None,
    ) -> Snapshot[S]:
        """``execute`` for asyncio; ``decide`` may be a coroutine function."""
        command = _Command(self, client, stream, subject, timeout_ms)
        if snapshot is not None and not (removals := await command.query_removals(snapshot)):
            with suppress(OffsetOutOfRangeError, StreamNotFoundError):
                last = await command.read(snapshot.last_offset, max_events=1)
                command.resume(snapshot, last, removals.position)
        while True:
            try:
                page = await command.read(command.current.resume_offset)
            except StreamNotFoundError:
                if not command.may_be_missing():
                    raise
            else:
                if command.apply(page):
                    continue
            decision: Any = decide(command.current.state)
            if not command.encode(await decision if hasattr(decision, "__await__") else decision):
                return command.current
            try:
                appended = await command.append()
            except (OffsetMismatchError, RemovedError) as conflict:
                if not command.prepare_retry(conflict):
                    raise
                await _pause(command.attempts)
            else:
                return command.committed(appended)


class _Command(Generic[S, E]):
    """The steps of one command. With an asyncio client, those that call it return awaitables."""

    def __init__(
        self,
        aggregate: Aggregate[S, E],
        client: Client | AsyncClient,
        stream: StreamId | str,
        subject: str | None,
        timeout_ms: int | None,
    ) -> None:
        if subject is not None and not (isinstance(subject, str) and subject):
            raise InvalidArgumentError("subject must be a non-empty string, or None for the stream")
        self.current = Snapshot(aggregate.initial(), stream, subject, 0, 0, 0, 0, 0)
        self.attempts = 0
        self._create_stream = aggregate.create_stream if isinstance(stream, str) else None
        self._aggregate, self._client, self._timeout_ms = aggregate, client, timeout_ms
        self._events: list[NewEvent] = []
        self._values: list[E] = []

    def query_removals(self, saved: Snapshot[S]) -> Any:
        if (saved.stream, saved.subject) != (self.current.stream, self.current.subject):
            raise InvalidArgumentError("snapshot belongs to another stream or subject")
        stream = (0, saved.stream) if isinstance(saved.stream, str) else (saved.stream, "")
        params = saved.position, saved.last_timestamp_ns, saved.resume_offset, *stream
        return self._client.query(REMOVALS_QUERY, params, timeout_ms=self._timeout_ms)

    def resume(self, saved: Snapshot[S], last: Page, position: int) -> None:
        if [(e.offset, e.timestamp_ns) for e in last] == [
            (saved.last_offset, saved.last_timestamp_ns)
        ]:
            # Only the history up to the last event is known to be unchanged.
            self.current = replace(saved, position=position, resume_offset=saved.last_offset + 1)
            self.current.state = self._aggregate.copy(saved.state)

    def read(self, from_offset: int, max_events: int = READ_EVENTS) -> Any:
        return self._client.read(
            self.current.stream,
            from_offset,
            max_events,
            subjects=self.current.subject,
            skip_expired=self._aggregate.skip_removed,
            timeout_ms=self._timeout_ms,
        )

    def may_be_missing(self) -> bool:
        return self._create_stream is not None and self.current.resume_offset == 0

    def apply(self, page: Page) -> bool:
        """Applies a page, and returns whether another follows."""
        aggregate, current, events = self._aggregate, self.current, list(iter(page))
        codec, evolve = aggregate.codec, aggregate.evolve
        state, stream = current.state, current.stream
        if (
            current.subject
            and not aggregate.skip_removed
            and _has_gap(page, events, current.event_count)
        ):
            raise _erased(f"an event of the subject before offset {page.resume_offset}", stream)
        for event in events:
            value = codec.decode(event, stream)
            if value is not None:
                state = evolve(state, value)
            elif event.type in ERASED_TYPES and not aggregate.skip_removed:
                raise _erased(f"the event at offset {event.offset}", stream)
        # A later page's position would hide an erasure of events that are already applied.
        if current.resume_offset == 0:
            current.position = page.position
        current.state, current.resume_offset = state, page.resume_offset
        current.event_count += len(events)
        if events:
            current.last_offset, _, current.last_timestamp_ns = events[-1]
        return current.resume_offset < page.stream_end_offset

    def encode(self, decision: Iterable[E]) -> bool:
        """Prepares the append, and returns whether it has events."""
        _check_decision(decision)
        subject = self.current.subject
        self._events, self._values = [], []
        for sequence, value in enumerate(decision, self.current.event_count):
            name, data, decoded = self._aggregate.codec._round_trip(value)  # pyright: ignore[reportPrivateUsage]
            metadata = subject and f'{{"{SEQUENCE_FIELD}":{sequence}}}'
            self._events.append(NewEvent(data, type=name, subject=subject, metadata=metadata))
            self._values.append(decoded)
        return bool(self._events)

    def append(self) -> Any:
        subject, seen = self.current.subject, self.current.resume_offset
        self.attempts += 1
        return self._client.append_result(
            self.current.stream,
            self._events,
            expected_offset=None if subject else seen,
            conditions=[SubjectCondition(subject, seen)] if subject else (),
            create_stream=self._create_stream,
            read_position=self.current.position,
            timeout_ms=self._timeout_ms,
        )

    def prepare_retry(self, conflict: Exception) -> bool:
        """Discards a state that may include removed events; returns whether attempts remain."""
        if isinstance(conflict, RemovedError):
            stream, subject = self.current.stream, self.current.subject
            self.current = Snapshot(self._aggregate.initial(), stream, subject, 0, 0, 0, 0, 0)
        return self.attempts < self._aggregate.max_attempts

    def committed(self, appended: AppendResult) -> Snapshot[S]:
        current = self.current
        for value in self._values:
            current.state = self._aggregate.evolve(current.state, value)
        current.resume_offset = appended.first_offset + len(self._values)
        current.last_offset = current.resume_offset - 1
        current.last_timestamp_ns = appended.timestamp_ns
        current.event_count += len(self._values)
        return current


def _check_decision(decision: object) -> None:
    if isinstance(decision, CoroutineType):
        decision.close()
        raise TypeError("decide returned a coroutine; use execute_async, and await every call")
    # A Pydantic model iterates over its fields.
    if not hasattr(decision, "__iter__") or hasattr(decision, "model_dump"):
        kind = type(decision).__name__
        raise TypeError(f"decide must return a list of events, or [] for none, not {kind}")


async def _pause(conflicts: int) -> None:
    # Blocking programs do not pay for importing asyncio.
    import asyncio

    await asyncio.sleep(backoff_ms(conflicts) / 1000)


def _has_gap(page: Page, events: list[Event], earlier: int) -> bool:
    """Whether the last numbered event was decided on more events than precede it now."""
    if not page._columns.attributes >> Attribute.METADATA & 1:  # pyright: ignore[reportPrivateUsage]
        return False
    for index in reversed(range(len(events))):
        if (text := events[index].metadata_json) and SEQUENCE_FIELD in text:
            sequence = json.loads(text).get(SEQUENCE_FIELD)
            if type(sequence) is int:
                return sequence > earlier + index
    return False


def _erased(event: str, stream: StreamId | str) -> RemovedError:
    return RemovedError(
        f"{event} of stream {stream!r} was erased. Set skip_removed to use the remaining events."
    )
