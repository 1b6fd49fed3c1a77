"""Runs an aggregate's calls through the public methods of a client that may override them.

The library names each call, and is told its outcome. ``aggregate/relay`` in the client crate
describes the records.
"""

from __future__ import annotations

import random
from collections.abc import Iterable, Sequence
from functools import partial
from typing import Any, Callable, Generic, NamedTuple, Optional, TypeVar, Union

from kimberlite._appends import Append, StepSettings, SubjectCondition
from kimberlite._attributes import NewEvent
from kimberlite._clock import pause
from kimberlite._error_base import KimberliteError
from kimberlite._events import Event, StreamId
from kimberlite._generated import DataClass
from kimberlite._generated_abi import (
    AGGREGATE,
    AGGREGATE_CHECKED_BYTES,
    AGGREGATE_RELAY_CALL,
    AGGREGATE_TRANSACT_CALL,
)
from kimberlite._operations import data_class_number
from kimberlite._queues import run
from kimberlite._records import Invocation, Reader

T = TypeVar("T")

_Call = tuple[Callable[[], Any], Callable[[Any], Any]]
"""A call, and the function that records its result."""


class Target(NamedTuple):
    """An aggregate, and how far its command has come."""

    stream: Union[StreamId, str]
    subject: Optional[str]
    progress: bytes
    events: list[NewEvent]
    settings: StepSettings


class Relay(Generic[T]):
    """Makes the calls that the library names, until it has a value."""

    _value: T

    def __init__(self, client: Any, call: int, timeout_ms: int | None, is_verbatim: bool) -> None:
        """``is_verbatim`` is whether the client passes events unchanged."""
        self._client, self._timeout_ms, self._record = client, timeout_ms, Invocation(call)
        # The events or the error of each call. The library numbers the calls from 1.
        self._outcomes: list[Any] = [()]
        self._numbers(is_verbatim)

    def run(self) -> T:
        while call := self._next_call(lambda duration_ms: run(pause(duration_ms))):
            try:
                result = call[0]()
            except KimberliteError as error:
                self._failed(error)
            else:
                self._succeeded(call, result)
        return self._value

    async def run_async(self) -> T:
        # Blocking programs do not pay for importing asyncio.
        from kimberlite._loops import sleep

        while call := self._next_call(sleep):
            try:
                result = await call[0]()
            except KimberliteError as error:
                self._failed(error)
            else:
                self._succeeded(call, result)
        return self._value

    def _numbers(self, *numbers: int) -> None:
        self._record.extend(numbers)

    def _target(self, target: Target) -> None:
        record, (stream, subject, progress, _, settings) = self._record, target
        self._numbers(*AGGREGATE.unpack(progress)[1:], isinstance(stream, str))
        if isinstance(stream, str):
            record.text("stream", stream)
        else:
            record.number("stream_id", stream)
        create = settings.create_stream
        self._numbers(0 if create is None else data_class_number(create, "create_stream") + 1)
        self._numbers(subject is not None)
        record.text("subject", subject or "")
        record.text("request_id", "" if settings.request_id is None else settings.request_id)

    def _failed(self, error: KimberliteError) -> None:
        self._numbers(error.code, error.reason, error.value)
        self._outcomes.append(error)

    def _succeeded(self, call: _Call, result: Any) -> None:
        self._numbers(0)
        self._outcomes.append(call[1](result))

    def _next_call(self, sleep: Callable[[int], Any]) -> _Call | None:
        response = self._record.run_offline()
        kind = response.text()
        if kind == "failed":
            raise self._outcomes[response.number()]
        if kind == "pause":
            # The shared generator belongs to the program, which may have seeded it.
            pause_ms = random.SystemRandom().randint(0, response.number())
            return partial(sleep, pause_ms), lambda _: None
        # The other responses have methods of their names. That of "done" returns no call.
        call: _Call | None = getattr(self, f"_{kind}")(response)
        return call

    def _query(self, response: Reader) -> _Call:
        sql = response.text()
        params = response.nested().elements(lambda one: one.text() if one.flag() else one.number())
        query = partial(self._client.query, sql, params, timeout_ms=self._timeout_ms)
        return query, lambda rows: self._numbers(len(rows), len(rows) and rows[0][0], rows.position)


class RelayedStep(Relay[tuple[bytes, Iterable[Event]]]):
    """One step of a command. Its value is the new KmbAggregate, and the events read."""

    def __init__(self, client: Any, target: Target, *, is_verbatim: bool) -> None:
        self._stream, self._subject, _, self._events, settings = target
        super().__init__(client, AGGREGATE_RELAY_CALL, settings.timeout_ms, is_verbatim)
        self._create_stream = settings.create_stream
        self._target(target)
        expected = settings.expected_version
        self._numbers(expected is not None, expected or 0, settings.as_of)
        self._record.text("summary_type", settings.summary_type or "")
        self._numbers(len(self._events))
        self._record.extend(
            value
            for event in self._events
            for value in ((event.metadata_json or "").encode(), _checked(event))
        )

    def _done(self, response: Reader) -> None:
        *progress, page = response.elements(Reader.number)
        self._value = AGGREGATE.pack(AGGREGATE.size, *progress), self._outcomes[page]

    def _read(self, response: Reader) -> _Call:
        only_type, from_offset, max_events = response.text(), response.number(), response.number()
        options: dict[str, Any] = {"skip_expired": response.flag()}
        if self._subject is not None:
            options["subjects"] = self._subject
        optional = {
            "types": only_type,
            "backwards": response.flag(),
            "before_offset": response.number(),
            "as_of": response.number(),
            "whole_history": response.flag(),
            "history_position": response.number(),
        }
        options.update((name, value) for name, value in optional.items() if value)
        read = partial(self._client.read, self._stream, from_offset, max_events, **options)
        return partial(read, timeout_ms=self._timeout_ms), self._record_page

    def _record_page(self, page: Any) -> list[Event]:
        events: list[Event] = list(iter(page))
        data = [_checked(event) for event in events]
        text = "".join(
            f"{e.offset}\0{e.timestamp_ns}\0{e.type or ''}\0{e.subject or ''}\0"
            f"{e.event_id or ''}\0{e.metadata_json or ''}\0"
            f"{e.position or 0}\0{e.stream or ''}\0{e.stream_id or 0}\0{len(checked)}\0"
            for e, checked in zip(events, data)
        )
        self._numbers(page.position, page.resume_offset, page.stream_end_offset)
        self._record.extend([text.encode(), b"".join(data)])
        return events

    def _append(self, response: Reader) -> _Call:
        subject, seen = self._subject, response.number()
        read_position, history_position = response.number(), response.number()
        options: dict[str, Any] = {
            "expected_offset": None if subject else seen,
            "conditions": [SubjectCondition(subject, seen)] if subject else (),
            "read_position": read_position,
            "create_stream": self._create_stream if response.flag() else None,
            "timeout_ms": self._timeout_ms,
        }
        # An override need not accept the options of a feature that its program does not use.
        if history_position:
            options["history_position"] = history_position
        if response.flag():
            options["idempotent"] = True
        if request_id := response.text():
            options["request_id"] = request_id
        added = response.nested().elements(lambda one: (one.text() or None, one.text() or None))
        events = [
            NewEvent(e.data, type=e.type, subject=subject, event_id=event_id, metadata=metadata)
            for e, (event_id, metadata) in zip(self._events, added)
        ]
        append = partial(self._client.append_result, self._stream, events, **options)
        return append, self._record_append

    def _record_append(self, result: Any) -> None:
        repeated = result.repeated is True
        self._numbers(result.first_offset, result.timestamp_ns, result.position, repeated)


class RelayedTransaction(Relay[tuple[int, list[bytes]]]):
    """Starts or commits a command on several aggregates.

    Its value is the position of the events or of the next load, and each part's KmbAggregate.
    """

    def __init__(
        self, client: Any, parts: Sequence[Target], timeout_ms: int | None, *, is_verbatim: bool
    ) -> None:
        super().__init__(client, AGGREGATE_TRANSACT_CALL, timeout_ms, is_verbatim)
        self._numbers(len(parts))
        for part in parts:
            self._target(part)
            self._numbers(len(part.events))
            self._record.extend(
                value
                for e in part.events
                for value in (
                    (e.type or "").encode(),
                    (e.metadata_json or "").encode(),
                    bytes(e.data),
                )
            )

    def _done(self, response: Reader) -> None:
        def progress(fields: Reader) -> bytes:
            return AGGREGATE.pack(AGGREGATE.size, *(fields.number() for _ in range(9)))

        self._value = response.number(), list(response.elements(progress))

    def _find(self, response: Reader) -> _Call:
        find = partial(self._client.stream_info, response.text(), timeout_ms=self._timeout_ms)
        return find, lambda info: self._numbers(info.stream_id, info.data_class)

    def _create(self, response: Reader) -> _Call:
        create = partial(self._client.create_stream, response.text(), DataClass(response.number()))
        return partial(create, timeout_ms=self._timeout_ms), self._numbers

    def _transact(self, response: Reader) -> _Call:
        transact = partial(
            self._client.transact,
            list(response.nested().elements(_append_of)),
            unchanged=response.nested().elements(lambda one: (one.number(), one.number())),
            conditions=response.nested().elements(
                lambda one: SubjectCondition(one.text(), one.number(), StreamId(one.number()))
            ),
            history_position=response.number(),
            idempotent=response.flag(),
            timeout_ms=self._timeout_ms,
        )
        return transact, lambda done: self._numbers(
            done.timestamp_ns, done.position, done.repeated is True, *done.first_offsets
        )


def _append_of(fields: Reader) -> Append:
    def event(one: Reader) -> NewEvent:
        data = one.data()
        kind, subject, event_id, metadata = (one.text() or None for _ in range(4))
        return NewEvent(data, type=kind, subject=subject, event_id=event_id, metadata=metadata)

    stream, expected = StreamId(fields.number()), fields.number()
    return Append(stream, list(fields.nested().elements(event)), expected - 1 if expected else None)


def _checked(event: Event | NewEvent) -> bytes:
    return bytes(event.data[:AGGREGATE_CHECKED_BYTES])
