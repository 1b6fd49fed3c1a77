"""Takes an aggregate's step through the public methods of a client that may override them.

The library names each call, and is told its outcome. ``aggregate/relay.rs`` in the client crate
describes the records.
"""

from __future__ import annotations

import random
import time
from collections.abc import Iterable
from functools import partial
from typing import Any, Callable

from kimberlite._appends import SubjectCondition
from kimberlite._attributes import NewEvent
from kimberlite._error_base import KimberliteError
from kimberlite._events import Event, StreamId
from kimberlite._generated import DataClass
from kimberlite._generated_abi import AGGREGATE, AGGREGATE_CHECKED_BYTES, AGGREGATE_RELAY_CALL
from kimberlite._records import Invocation, Reader

_Call = tuple[Callable[[], Any], Callable[[Any], Any]]
"""A call, and the function that records its result."""


class RelayedStep:
    """One step of a command. Its value is the new KmbAggregate, and the events read."""

    _value: tuple[bytes, Iterable[Event]]

    def __init__(
        self,
        client: Any,
        stream: StreamId | str,
        subject: str | None,
        events: list[NewEvent],
        create_stream: DataClass | None,
        timeout_ms: int | None,
    ) -> None:
        self._client, self._stream, self._subject = client, stream, subject
        self._events, self._create_stream, self._timeout_ms = events, create_stream, timeout_ms
        self._record = Invocation(AGGREGATE_RELAY_CALL)
        # The events or the error of each call. The library numbers the calls from 1.
        self._outcomes: list[Any] = [()]

    def begin(self, progress: bytes, request_id: str | None, *, is_verbatim: bool) -> None:
        """Records the arguments. ``is_verbatim`` is whether the client passes events unchanged."""
        record, stream, subject = self._record, self._stream, self._subject
        self._numbers(*AGGREGATE.unpack(progress)[1:], is_verbatim, isinstance(stream, str))
        if isinstance(stream, str):
            record.text("stream", stream)
        else:
            record.number("stream_id", stream)
        self._numbers(self._create_stream is not None, subject is not None)
        record.text("subject", subject or "")
        record.text("request_id", "" if request_id is None else request_id)
        self._numbers(len(self._events))
        record.extend(
            value
            for event in self._events
            for value in ((event.metadata_json or "").encode(), _checked(event))
        )

    def run(self) -> tuple[bytes, Iterable[Event]]:
        while call := self._next_call(time.sleep):
            try:
                result = call[0]()
            except KimberliteError as error:
                self._failed(error)
            else:
                self._succeeded(call, result)
        return self._value

    async def run_async(self) -> tuple[bytes, Iterable[Event]]:
        # Blocking programs do not pay for importing asyncio.
        import asyncio

        while call := self._next_call(asyncio.sleep):
            try:
                result = await call[0]()
            except KimberliteError as error:
                self._failed(error)
            else:
                self._succeeded(call, result)
        return self._value

    def _numbers(self, *numbers: int) -> None:
        self._record.extend(numbers)

    def _failed(self, error: KimberliteError) -> None:
        self._numbers(error.code, error.reason, error.value)
        self._outcomes.append(error)

    def _succeeded(self, call: _Call, result: Any) -> None:
        self._numbers(0)
        self._outcomes.append(call[1](result))

    def _next_call(self, sleep: Callable[[float], Any]) -> _Call | None:
        response = self._record.run_offline()
        kind = response.text()
        if kind == "failed":
            raise self._outcomes[response.number()]
        if kind == "done":
            *progress, page = response.elements(Reader.number)
            self._value = AGGREGATE.pack(AGGREGATE.size, *progress), self._outcomes[page]
            return None
        if kind == "pause":
            # The shared generator belongs to the program, which may have seeded it.
            pause_ms = random.SystemRandom().randint(0, response.number())
            return partial(sleep, pause_ms / 1000), lambda _: None
        return {"read": self._read, "query": self._query, "append": self._append}[kind](response)

    def _read(self, response: Reader) -> _Call:
        from_offset, max_events, skip_expired, before_offset = response.elements(Reader.number)
        options: dict[str, Any] = {"subjects": self._subject, "skip_expired": bool(skip_expired)}
        if before_offset:
            options.update(backwards=True, before_offset=before_offset)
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

    def _query(self, response: Reader) -> _Call:
        sql = response.text()
        params = response.nested().elements(lambda one: one.text() if one.flag() else one.number())
        query = partial(self._client.query, sql, params, timeout_ms=self._timeout_ms)
        return query, lambda rows: self._numbers(len(rows), rows.position)

    def _append(self, response: Reader) -> _Call:
        subject, seen = self._subject, response.number()
        options: dict[str, Any] = {
            "expected_offset": None if subject else seen,
            "conditions": [SubjectCondition(subject, seen)] if subject else (),
            "read_position": response.number(),
            "create_stream": self._create_stream if response.flag() else None,
            "timeout_ms": self._timeout_ms,
        }
        # An override need not accept the options of a feature that its program does not use.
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


def _checked(event: Event | NewEvent) -> bytes:
    return bytes(event.data[:AGGREGATE_CHECKED_BYTES])
