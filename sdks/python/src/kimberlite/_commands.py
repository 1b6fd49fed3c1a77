"""Runs a load or a command on one or more aggregates. The library decides what comes next."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from inspect import isawaitable
from itertools import islice
from types import CoroutineType
from typing import Any, Callable, Generic, NamedTuple, Optional, TypeVar, Union

from kimberlite import _generated_abi as abi
from kimberlite._attributes import NewEvent
from kimberlite._before_write import BeforeWrite, hooked
from kimberlite._command_step import CommandFields, CommandStep, PartFields
from kimberlite._events import Event, StreamId
from kimberlite._generated import InvalidArgumentError
from kimberlite._native import u64, utf8
from kimberlite._operations import call_options, data_class_number, flag, stream_number
from kimberlite._overrides import COMMAND_METHODS, LOAD_METHODS, unwrapped
from kimberlite._reads import past
from kimberlite._runtime import ClientBase
from kimberlite._states import IMMUTABLE

S = TypeVar("S")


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
    version: int = 0
    """Identifies the state for ``expected_version``. It is 0 without any events."""
    whole: bool = False
    """Whether the state is known to reflect the whole history, without skipped events."""


class Request(NamedTuple):
    """The options of a command."""

    request_id: Optional[str]
    fingerprint: Union[bytes, str, None]
    metadata: Union[Mapping[str, Any], str, None]


class _Part:
    """One aggregate's state during a command."""

    state: Any = None

    def __init__(self, part: Any) -> None:
        """Takes an ``AggregatePart``."""
        self._part = part
        self._aggregate = aggregate = part.aggregate
        name = utf8(part.stream, "stream") if isinstance(part.stream, str) else b""
        stream_id = 0 if isinstance(part.stream, str) else stream_number(part.stream, "stream")
        subject = b"" if part.subject is None else utf8(part.subject, "subject")
        summary_types: bytes = aggregate._summary_types
        self.text = name + subject + summary_types
        flags = abi.PART_SKIP_REMOVED if aggregate.skip_removed else 0
        flags |= abi.PART_APPEND_ONLY if part.is_append_only else 0
        flags |= 0 if part.subject is None else abi.PART_HAS_SUBJECT
        create_stream = expected_version = 0
        if aggregate.create_stream is not None:
            flags |= abi.PART_CREATE_STREAM
            create_stream = data_class_number(aggregate.create_stream, "create_stream")
        if part.expected_version is not None:
            flags |= abi.PART_EXPECT_VERSION
            expected_version = u64(part.expected_version, "expected_version")
        self.fields = PartFields(
            abi.COMMAND_PART.size, flags, stream_id, len(name), len(subject), len(summary_types),
            create_stream, u64(aggregate.max_attempts, "max_attempts"), expected_version,
        )  # fmt: skip
        # Recreates the state as it was before a decision, if that needs no load.
        self._restore: Callable[[], Any] | None = None
        self._is_evolved = False
        if part.snapshot is not None:
            self._start_from(part.snapshot)

    def _start_from(self, saved: Snapshot[Any]) -> None:
        if (saved.stream, saved.subject) != (self._part.stream, self._part.subject):
            raise InvalidArgumentError("snapshot belongs to another stream or subject")
        names = PartFields._fields[PartFields._fields.index("resume_offset") :]
        numbers = {name: u64(getattr(saved, name), "snapshot") for name in names}
        flags = self.fields.flags | flag(saved.whole, "snapshot.whole", abi.PART_WHOLE)
        self.fields = self.fields._replace(flags=flags, **numbers)
        # The application's functions get only copies, because they may modify a state.
        copy, state = self._aggregate.copy, saved.state
        self._restore = lambda: copy(state)
        self.state = copy(state)

    def apply(self, fields: PartFields, events: Iterable[Event], is_committed: bool) -> None:
        """Takes the result of a step."""
        self.fields = fields
        if self._part.is_append_only:
            return
        if fields.flags & abi.PART_RESET:
            self.state = self._aggregate.initial()
        elif self._is_evolved and not is_committed and self._restore is not None:
            self.state = self._restore()
        self._is_evolved = False
        if fields.page_events or fields.flags & abi.PART_RESET:
            self._restore = None
        decode, evolve = self._aggregate.codec.decode, self._aggregate.evolve
        state, stream = self.state, self._part.stream
        for event in events:
            if (value := decode(event, stream)) is not None:
                state = evolve(state, value)
        self.state = state

    def prepare(
        self, decision: Any, metadata: Any, before_write: BeforeWrite | None
    ) -> list[NewEvent]:
        """Encodes a decision, and applies it to the state as readers will get it."""
        _check_decision(decision)
        codec, subject = self._aggregate.codec, self._part.subject
        events: list[NewEvent] = []
        values: list[Any] = []
        for value in decision:
            name, data, decoded = codec._round_trip(value)
            events.append(NewEvent(data, type=name, subject=subject, metadata=metadata))
            values.append(decoded)
        if before_write is not None:
            events = hooked(before_write, events, self._part.stream)
            if subject is not None and any(e.subject not in (subject, None) for e in events):
                raise InvalidArgumentError("before_write must not change an aggregate's subject")
            values = [codec._read_back(event) for event in events]
        if values and not self._part.is_append_only:
            self._evolve(values)
        return events

    def _evolve(self, values: list[Any]) -> None:
        before = self.state
        if before.__class__ in IMMUTABLE:
            self._restore = lambda: before
        elif self._restore is None:
            # Loading again after a conflict is cheaper than a copy before every append.
            self.fields = self.fields._replace(flags=self.fields.flags | abi.PART_MODIFIED)
        self._is_evolved = True
        for value in values:
            if value is not None:
                self.state = self._aggregate.evolve(self.state, value)

    def snapshot(self, command: CommandFields) -> Snapshot[Any]:
        part, fields = self._part, self.fields
        is_repeated = bool(command.flags & abi.COMMAND_REPEATED)
        if part.is_append_only:
            outcome = command.commit_position, is_repeated
            return Snapshot(None, part.stream, part.subject, 0, 0, 0, 0, 0, *outcome)
        return Snapshot(
            self.state, part.stream, part.subject, fields.resume_offset, fields.position,
            fields.event_count, fields.last_offset, fields.last_timestamp_ns,
            command.commit_position, is_repeated, fields.version,
            bool(fields.flags & abi.PART_WHOLE),
        )  # fmt: skip


class Command:
    """A command or, without a request, a load."""

    def __init__(
        self,
        client: object,
        parts: Sequence[Any],
        request: Request | None,
        timeout_ms: int | None,
        as_of: int | datetime | None = None,
    ) -> None:
        self._client = unwrapped(client, LOAD_METHODS if request is None else COMMAND_METHODS)
        self._call = call_options(timeout_ms)
        self._parts = [_Part(part) for part in parts]
        self._fields, text = (_load_fields(as_of), b"") if request is None else _fields_of(request)
        self._text = text + b"".join(part.text for part in self._parts)
        self._metadata = None if request is None else request.metadata
        self._events: list[NewEvent] = []
        self._failure: Exception | None = None

    def run(self, decide: Callable[..., Any], *, takes_lists: bool = False) -> list[Snapshot[Any]]:
        """Takes steps until the end. With ``takes_lists``, each part has its own decision."""
        if not isinstance(self._client, ClientBase):
            raise TypeError("an AsyncClient needs load_async, execute_async or execute_all_async")
        queue = self._client._queue  # pyright: ignore[reportPrivateUsage]
        while self._must_step:
            if self._apply(*queue.run(self._step())):
                try:
                    decision = decide(*[part.state for part in self._parts])
                    self._prepare(decision if takes_lists else [decision])
                except Exception as error:
                    self._failure = error
        return self._result()

    async def run_async(
        self, decide: Callable[..., Any], *, takes_lists: bool = False
    ) -> list[Snapshot[Any]]:
        if isinstance(self._client, ClientBase):
            raise TypeError("a blocking Client needs load, execute or execute_all")
        while self._must_step:
            if self._apply(*await self._client._queue.run(self._step())):
                try:
                    decision = decide(*[part.state for part in self._parts])
                    decision = await decision if isawaitable(decision) else decision
                    self._prepare(decision if takes_lists else [decision])
                except Exception as error:
                    self._failure = error
        return self._result()

    @property
    def _must_step(self) -> bool:
        """A decision that raised or has no events stands only if the states are current."""
        flags = self._fields.flags
        is_declined = (
            flags & abi.COMMAND_DECIDE and flags & abi.COMMAND_CURRENT and not self._events
        )
        return not (flags & abi.COMMAND_DONE or is_declined)

    def _step(self) -> CommandStep:
        parts = [part.fields for part in self._parts]
        events, self._events = self._events, []
        return CommandStep(
            self._client._handle, self._fields, parts, self._text, events, self._call
        )

    def _apply(self, command: CommandFields, parts: list[PartFields], page: Any) -> bool:
        """Takes the result of a step, and returns whether a decision is due."""
        self._fields = command
        is_committed = bool(command.flags & abi.COMMAND_COMMITTED)
        events = iter(page)
        for part, fields in zip(self._parts, parts, strict=True):
            part.apply(fields, islice(events, fields.page_events), is_committed)
        if command.flags & (abi.COMMAND_DECIDE | abi.COMMAND_REPEATED):
            self._failure = None
        return bool(command.flags & abi.COMMAND_DECIDE)

    def _prepare(self, decisions: Any) -> None:
        count = len(self._parts)
        problem = f"decide must return {count} lists of events, one for each part"
        if decisions.__class__ is CoroutineType:
            _check_decision(decisions)
        if not issubclass(decisions.__class__, (list, tuple)):
            raise TypeError(problem)
        if len(decisions) != count:
            raise InvalidArgumentError(f"{problem}, but returned {len(decisions)}")
        batches = [
            part.prepare(decision, self._metadata, self._client._before_write)
            for part, decision in zip(self._parts, decisions)
        ]
        # This comes last, so that a failure leaves no events of the earlier parts.
        for part, events in zip(self._parts, batches):
            part.fields = part.fields._replace(new_events=len(events))
            self._events += events

    def _result(self) -> list[Snapshot[Any]]:
        if self._failure is not None:
            try:
                raise self._failure
            finally:
                # The traceback refers to this object, so the cycle would keep the states alive.
                self._failure = None
        return [part.snapshot(self._fields) for part in self._parts]


def _load_fields(as_of: int | datetime | None) -> CommandFields:
    flags = abi.COMMAND_LOAD_ONLY
    if as_of is None:
        return CommandFields(flags=flags)
    position, time_ns = past(as_of, None)
    flags |= abi.COMMAND_AS_OF_TIME if time_ns else abi.COMMAND_AS_OF_POSITION
    return CommandFields(flags=flags, as_of=time_ns or position)


def _fields_of(request: Request) -> tuple[CommandFields, bytes]:
    """Returns a command's first fields, and the start of its text."""
    flags = 0
    request_id = fingerprint = b""
    if request.request_id is not None:
        flags |= abi.COMMAND_HAS_REQUEST_ID
        request_id = utf8(request.request_id, "request_id")
    if request.fingerprint is not None:
        flags |= abi.COMMAND_HAS_FINGERPRINT
        fingerprint = _bytes_of(request.fingerprint)
    fields = CommandFields(
        flags=flags, request_id_len=len(request_id), fingerprint_len=len(fingerprint)
    )
    return fields, request_id + fingerprint


def _bytes_of(fingerprint: bytes | str) -> bytes:
    if isinstance(fingerprint, str):
        return utf8(fingerprint, "fingerprint")
    try:
        return bytes(memoryview(fingerprint))
    except TypeError:
        kind = type(fingerprint).__name__
        raise TypeError(f"fingerprint must be bytes or a str, not {kind}") from None


def _check_decision(decision: object) -> None:
    if isinstance(decision, CoroutineType):
        decision.close()
        raise TypeError("decide returned a coroutine; use execute_async, and await every call")
    # A Pydantic model iterates over its fields.
    if not hasattr(decision, "__iter__") or hasattr(decision, "model_dump"):
        kind = type(decision).__name__
        raise TypeError(f"decide must return a list of events, or [] for none, not {kind}")
