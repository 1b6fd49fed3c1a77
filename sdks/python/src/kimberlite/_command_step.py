"""The library's step of a command, and the two structs that it passes from step to step."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, NamedTuple

from kimberlite._accelerator import accelerated
from kimberlite._appends import LARGE_BYTES
from kimberlite._attributes import NewEvent
from kimberlite._batches import packed
from kimberlite._completions import Completion
from kimberlite._generated_abi import COMMAND, COMMAND_COMMITTED, COMMAND_PART
from kimberlite._native import quick, string_at, waiting
from kimberlite._pages import decode_page
from kimberlite._retries import Fields, Write


class CommandFields(NamedTuple):
    """A KmbCommand."""

    size: int = COMMAND.size
    flags: int = 0
    as_of: int = 0
    attributes: int = 0
    request_id_len: int = 0
    fingerprint_len: int = 0
    traceparent_len: int = 0
    conflicts: int = 0
    commit_position: int = 0
    reserved: int = 0


class PartFields(NamedTuple):
    """A KmbCommandPart."""

    size: int
    flags: int
    stream_id: int
    stream_name_len: int
    subject_len: int
    summary_types_len: int
    create_stream: int
    max_attempts: int
    expected_version: int
    new_events: int = 0
    page_events: int = 0
    resume_offset: int = 0
    position: int = 0
    event_count: int = 0
    last_offset: int = 0
    last_timestamp_ns: int = 0
    version: int = 0


@accelerated(LARGE_BYTES)
def command_step(client: int, queue: int, /, *arguments: Any) -> int:
    """Calls kmb_submit_command_step, with a KmbCommand that its parts follow."""
    command, text, (data, lens, _, _), *rest = arguments
    parts = command[COMMAND.size :]
    return (waiting if len(data) > LARGE_BYTES else quick).kmb_submit_command_step(
        client, queue, command, parts, len(parts) // COMMAND_PART.size, text, len(text),
        data, len(data), lens, *rest,
    )  # fmt: skip


class CommandStep(Write[Fields]):
    """A step. Its value is the new ``CommandFields``, the new ``PartFields``, and a page."""

    __slots__ = ("stream_id",)

    def __init__(
        self,
        client: int,
        command: CommandFields,
        parts: list[PartFields],
        text: bytes,
        events: Iterable[NewEvent],
        call: bytes | None,
    ) -> None:
        batch = packed(events)
        _, _, self.count, attributes = batch
        structs = [COMMAND.pack(*command._replace(attributes=attributes, traceparent_len=0))]
        structs += [COMMAND_PART.pack(*part) for part in parts]
        self.function, self.target, self._convert = command_step, client, tuple
        self.arguments = b"".join(structs), text, batch, call
        self.known = self.key = self._result = None
        self.stream_id = parts[0].stream_id if len(parts) == 1 else 0
        """The stream for the span, or 0."""

    def trace(self, traceparent: str) -> None:
        arguments: tuple[Any, ...] = self.arguments
        structs, text, *rest = arguments
        command = CommandFields._make(COMMAND.unpack_from(structs))
        traced = COMMAND.pack(*command._replace(traceparent_len=len(traceparent)))
        self.arguments = traced + structs[COMMAND.size :], text + traceparent.encode(), *rest

    def _fields(self, completion: Completion) -> Fields:
        structs = string_at(completion.value0, COMMAND.size + completion.value1 * COMMAND_PART.size)
        command = CommandFields._make(COMMAND.unpack_from(structs))
        parts = list(map(PartFields._make, COMMAND_PART.iter_unpack(structs[COMMAND.size :])))
        has_events = any(part.page_events for part in parts)
        return command, parts, decode_page(completion.result, True, None) if has_events else ()

    def _content(self) -> tuple[object, ...]:
        return self.arguments[:3]

    def annotate(self, error: BaseException) -> None:
        # A read and a conflict also succeed, but append nothing.
        if self._result and not self._result[0].flags & COMMAND_COMMITTED:
            self._result = None
        super().annotate(error)
