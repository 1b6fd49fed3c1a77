"""Loads a state, decides and appends, with optimistic concurrency control."""

from __future__ import annotations

from collections.abc import Awaitable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from functools import cached_property
from typing import TYPE_CHECKING, Any, Callable, Generic, Optional, TypeVar, Union

from kimberlite._commands import Command, Request, Snapshot
from kimberlite._event_codec import EventCodec
from kimberlite._events import StreamId
from kimberlite._generated import DataClass, InvalidArgumentError
from kimberlite._generated_abi import AGGREGATE_MAX_ATTEMPTS
from kimberlite._native import utf8
from kimberlite._states import copy_state

if TYPE_CHECKING:
    from kimberlite.aio import AsyncClient
    from kimberlite.client import Client

S = TypeVar("S")
E = TypeVar("E")

MAX_ATTEMPTS = AGGREGATE_MAX_ATTEMPTS


@dataclass(frozen=True)
class Aggregate(Generic[S, E]):
    """Derives a state from events, and runs commands on it.

    It holds no state itself, so one aggregate serves all streams, threads and tasks. Its events
    pass through the client's ``before_write``. It does not call ``read``, ``append``,
    ``append_result`` or ``transact``, so it raises TypeError for a client that overrides them.
    """

    codec: EventCodec[E]
    """Encodes and decodes the events."""
    initial: Callable[[], S]
    """Creates the state before the first event."""
    evolve: Callable[[S, E], S]
    """Returns the state after an event. It may modify its argument.

    If it raises for a new event, the command appends nothing.
    """
    copy: Callable[[S], S] = copy_state
    """Copies the state of a snapshot, which a call never modifies. The default is a deep copy."""
    max_attempts: int = MAX_ATTEMPTS
    """How often a command may decide before it raises OffsetMismatchError."""
    skip_removed: bool = False
    """Whether to skip erased and expired events instead of raising RemovedError."""
    create_stream: Optional[DataClass] = None
    """Lets a missing stream name load as the initial state; the first append creates the stream."""
    summary_type: Optional[str] = None
    """Loads from the newest event of this type, or of an old type that is upcast to it.

    Such an event must contain the whole state.
    """

    def __post_init__(self) -> None:
        if self.max_attempts < 1:
            raise InvalidArgumentError("max_attempts must be at least 1")
        # A load would start at a summary that the codec skips, and so lose the earlier events.
        if self.summary_type is not None and not self.codec._is_registered(self.summary_type):  # pyright: ignore[reportPrivateUsage]
            raise InvalidArgumentError(f"summary_type {self.summary_type!r} is not registered")

    @cached_property
    def _summary_types(self) -> bytes:
        """The stored types of summaries, as the library takes them."""
        current = [] if self.summary_type is None else [self.summary_type]
        types = self.codec._with_old_types(current)  # pyright: ignore[reportPrivateUsage]
        return b"".join(utf8(name, "summary_type") + b"\0" for name in types)

    def part(
        self,
        stream: StreamId | str,
        *,
        subject: str | None = None,
        snapshot: Snapshot[S] | None = None,
        expected_version: int | None = None,
    ) -> AggregatePart[S, E]:
        """Selects a stream, or one subject in it, for ``execute_all``.

        ``snapshot`` and ``expected_version`` are as in ``execute``.
        """
        return AggregatePart(self, stream, subject, snapshot, expected_version)

    def append_only(
        self, stream: StreamId | str, *, subject: str | None = None
    ) -> AggregatePart[S, E]:
        """Selects a part of ``execute_all`` that is not loaded, such as a fee account.

        It never conflicts, and its state is None, in ``decide`` and in the result. It gets its
        events even if it was closed or erased. They must not include a summary.
        """
        return AggregatePart(self, stream, subject, None, is_append_only=True)

    def load(
        self,
        client: Client,
        stream: StreamId | str,
        *,
        subject: str | None = None,
        snapshot: Snapshot[S] | None = None,
        as_of: int | datetime | None = None,
        timeout_ms: int | None = None,
    ) -> Snapshot[S]:
        """Returns the current state of a stream, or of one subject in it.

        With a ``snapshot``, it reads only later events, unless a removal or a restore may have
        affected it. ``as_of`` omits the events after a position, or after a time with a time zone.
        ``timeout_ms`` applies to each call to the database.
        """
        part = AggregatePart(self, stream, subject, snapshot)
        return Command(client, [part], None, timeout_ms, as_of).run(_nothing)[0]

    def execute(
        self,
        client: Client,
        stream: StreamId | str,
        decide: Callable[[S], Iterable[E]],
        *,
        subject: str | None = None,
        snapshot: Snapshot[S] | None = None,
        request_id: str | None = None,
        fingerprint: bytes | str | None = None,
        metadata: Mapping[str, Any] | str | None = None,
        expected_version: int | None = None,
        timeout_ms: int | None = None,
    ) -> Snapshot[S]:
        """Loads the state, appends the events that ``decide`` returns, and returns the new state.

        With a ``snapshot``, it decides first, and loads only if the append conflicts or there is
        nothing to append. ``decide`` may run again on a newer state, so it must not modify the
        state or have other side effects. After a timeout, the events may have committed.

        A ``request_id`` makes the command safe to repeat: if the stream or subject has the events
        of a command with that id, nothing is appended, and the result's ``repeated`` is true. If
        that command had another ``fingerprint``, such as the body of an HTTP request, the call
        raises EventIdConflictError. Each event gets the ``metadata``. With ``expected_version``, it
        raises OffsetMismatchError unless the state still has that ``version``.
        """
        part = AggregatePart(self, stream, subject, snapshot, expected_version)
        request = Request(request_id, fingerprint, metadata)
        return Command(client, [part], request, timeout_ms).run(decide)[0]

    async def load_async(
        self,
        client: AsyncClient,
        stream: StreamId | str,
        *,
        subject: str | None = None,
        snapshot: Snapshot[S] | None = None,
        as_of: int | datetime | None = None,
        timeout_ms: int | None = None,
    ) -> Snapshot[S]:
        """``load`` for asyncio."""
        part = AggregatePart(self, stream, subject, snapshot)
        return (await Command(client, [part], None, timeout_ms, as_of).run_async(_nothing))[0]

    async def execute_async(
        self,
        client: AsyncClient,
        stream: StreamId | str,
        decide: Callable[[S], Iterable[E] | Awaitable[Iterable[E]]],
        *,
        subject: str | None = None,
        snapshot: Snapshot[S] | None = None,
        request_id: str | None = None,
        fingerprint: bytes | str | None = None,
        metadata: Mapping[str, Any] | str | None = None,
        expected_version: int | None = None,
        timeout_ms: int | None = None,
    ) -> Snapshot[S]:
        """``execute`` for asyncio; ``decide`` may be a coroutine function."""
        part = AggregatePart(self, stream, subject, snapshot, expected_version)
        request = Request(request_id, fingerprint, metadata)
        return (await Command(client, [part], request, timeout_ms).run_async(decide))[0]


def _nothing(_state: object) -> tuple[()]:
    return ()


@dataclass(frozen=True)
class AggregatePart(Generic[S, E]):
    """One of the aggregates of ``execute_all``, from ``part`` or ``append_only``."""

    aggregate: Aggregate[S, E]
    """Derives its state."""
    stream: Union[StreamId, str]
    """The stream of its events."""
    subject: Optional[str] = field(repr=False)
    """Their subject, or None for the whole stream."""
    snapshot: Optional[Snapshot[S]]
    """An earlier result to continue from."""
    expected_version: Optional[int] = None
    """The version that its state must have."""
    is_append_only: bool = False
    """Whether it gets events without being loaded."""


def execute_all(
    client: Client,
    parts: Sequence[AggregatePart[Any, Any]],
    decide: Callable[..., Sequence[Iterable[Any]]],
    *,
    request_id: str | None = None,
    fingerprint: bytes | str | None = None,
    metadata: Mapping[str, Any] | str | None = None,
    timeout_ms: int | None = None,
) -> list[Snapshot[Any]]:
    """Runs one command on several aggregates, and returns the new state of each.

    It loads the parts at one position, and passes their states to ``decide`` as arguments. That
    returns a list of events for each part, which commit in one transaction unless a loaded part has
    changed. Conflicts and the options are as in ``Aggregate.execute``. A ``request_id`` that a
    command on other parts has used raises EventIdConflictError.
    """
    request = Request(request_id, fingerprint, metadata)
    return Command(client, _checked(parts), request, timeout_ms).run(decide, takes_lists=True)


async def execute_all_async(
    client: AsyncClient,
    parts: Sequence[AggregatePart[Any, Any]],
    decide: Callable[..., Sequence[Iterable[Any]] | Awaitable[Sequence[Iterable[Any]]]],
    *,
    request_id: str | None = None,
    fingerprint: bytes | str | None = None,
    metadata: Mapping[str, Any] | str | None = None,
    timeout_ms: int | None = None,
) -> list[Snapshot[Any]]:
    """``execute_all`` for asyncio; ``decide`` may be a coroutine function."""
    command = Command(
        client, _checked(parts), Request(request_id, fingerprint, metadata), timeout_ms
    )
    return await command.run_async(decide, takes_lists=True)


def _checked(parts: Iterable[AggregatePart[Any, Any]]) -> list[AggregatePart[Any, Any]]:
    listed = list(parts)
    if not all(isinstance(part, AggregatePart) for part in listed):
        raise TypeError("parts must be a list of results of Aggregate.part or append_only")
    return listed


# Pickled snapshots name this module, so it must keep exporting their class.
__all__ = ["Aggregate", "AggregatePart", "Snapshot", "execute_all", "execute_all_async"]
