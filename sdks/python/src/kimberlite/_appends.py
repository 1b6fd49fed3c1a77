"""The operations that write: appends and transactions, with their options."""

# Annotations are not postponed here, because typing would compile them and slow down the import.
from collections.abc import Iterable
from itertools import chain
from typing import Any, Callable, Final, NamedTuple, Optional, TypeVar, Union

from kimberlite._accelerator import accelerated
from kimberlite._attributes import Appendable
from kimberlite._batches import Packed, batch_of, listed, packed, to_packed
from kimberlite._before_write import BeforeWrite, hooked
from kimberlite._completions import Completion
from kimberlite._error_base import AppendKey
from kimberlite._events import StreamId
from kimberlite._generated import InvalidArgumentError
from kimberlite._generated_abi import (
    ANY_OFFSET,
    APPEND_EXPECT_OFFSET,
    APPEND_OPTIONS,
    APPEND_REPORT_REPEAT,
    APPEND_WITH_KEY,
    STREAM_PART,
    SUBJECT_CONDITION,
    TRANSACTED,
)
from kimberlite._generated_options import Options, pack_append
from kimberlite._native import quick, string_at, u64, utf8, waiting
from kimberlite._operations import address_of, call_options, stream_fields, stream_number
from kimberlite._retries import Fields, Write

T = TypeVar("T")

# Above this size, other threads may run while the library copies or hashes a batch.
LARGE_BYTES: Final = 65536

# The index of ``stream_names`` among the generated options.
_STREAM_NAMES: Final = 7


class Append(NamedTuple):
    """One append of a transaction."""

    stream_id: Union[StreamId, str]
    """The stream's id or name."""
    events: Iterable[Appendable]
    """Its events, as for ``append``."""
    expected_offset: Optional[int] = None
    """The next offset that the stream must have; None for any."""


class SubjectCondition(NamedTuple):
    """Makes a write fail with OffsetMismatchError if a subject has a newer event."""

    subject: str
    """The subject, such as ``account/7``."""
    since_offset: int
    """The subject must have no event at or after this offset. Pass the ``resume_offset`` of the
    forward read that the write is based on (``stream_end_offset`` after a backwards read of the
    newest events), or 0 if the subject must be new."""
    stream_id: Union[StreamId, str, None] = None
    """The id or name of the stream to check. It is required in a transaction; an append checks its
    own stream."""


Appends = Iterable[
    Union[
        Append,
        tuple[Union[StreamId, str], Iterable[Appendable]],
        tuple[Union[StreamId, str], Iterable[Appendable], Union[int, None]],
    ]
]
"""The appends of a transaction: each an ``Append``, or a tuple of its fields."""

Unchanged = Iterable[tuple[Union[StreamId, str], int]]
"""Streams, each with the next offset that it must have."""


def _expected(offset: Optional[int], name: str) -> int:
    """Returns an expected offset as the library takes it."""
    if offset is None:
        return ANY_OFFSET
    if u64(offset, name) == ANY_OFFSET:
        raise InvalidArgumentError(f"{name} is 2**64 - 1, but no stream is that long")
    return offset


def _stream_id(stream: Union[int, str], name: str, lines: list[str]) -> int:
    """Returns the id of a part's stream, or 0 for a name, and adds its line of ``stream_names``."""
    if isinstance(stream, str):
        lines.append(f"={utf8(stream, name).decode()}\n")
        return 0
    lines.append("\n")
    return stream_number(stream, name)


def _with_names(generated: Options, lines: Optional[str]) -> Options:
    options: Any = (*generated[:_STREAM_NAMES], lines, *generated[_STREAM_NAMES + 1 :])
    changed: Options = options
    return changed


def _packed_conditions(
    conditions: Iterable[SubjectCondition], keep: list[bytes], lines: list[str]
) -> bytes:
    parts: list[bytes] = []
    form = "SubjectCondition(subject, since_offset)"
    for name, fields in _tuples(conditions, "conditions", (2, 3), form):
        subject, since_offset, stream_id = SubjectCondition(*fields)
        text = utf8(subject, f"{name}.subject")
        stream = _stream_id(0 if stream_id is None else stream_id, f"{name}.stream_id", lines)
        since = u64(since_offset, f"{name}.since_offset")
        parts.append(SUBJECT_CONDITION.pack(stream, since, address_of(text, keep), len(text)))
    return b"".join(parts)


_Options = tuple[Optional[int], Optional[AppendKey], Iterable[SubjectCondition], Options]
"""``expected_offset``, ``key``, ``conditions`` and the generated options."""


def _packed_options(
    attributes: int, options: _Options, keep: list[bytes], name: Iterable[int] = (0, 0)
) -> bytes:
    """Returns a KmbAppendOptions, and adds the memory that it points to to ``keep``."""
    expected_offset, key, conditions, generated = options
    # A transaction has set the lines of its parts.
    lines = [generated[_STREAM_NAMES] or ""]
    array = b"" if conditions == () else _packed_conditions(conditions, keep, lines)
    if names := "".join(lines):
        generated = _with_names(generated, names if "=" in names else None)
    flags, *numbers = pack_append(generated, keep)
    flags |= APPEND_REPORT_REPEAT
    offset = producer = sequence = address = count = 0
    if expected_offset is not None:
        flags |= APPEND_EXPECT_OFFSET
        offset = _expected(expected_offset, "expected_offset")
    if key is not None:
        flags |= APPEND_WITH_KEY
        producer, sequence = key
    if array:
        address, count = address_of(array, keep), len(array) // SUBJECT_CONDITION.size
    size = APPEND_OPTIONS.size
    fields = size, flags, offset, producer, sequence, address, count, attributes, 0
    return APPEND_OPTIONS.pack(*fields, *name, *numbers)


@accelerated(SubjectCondition, LARGE_BYTES)
def stream_append(client: int, queue: int, stream: Union[int, str], /, *arguments: Any) -> int:
    """Calls kmb_submit_stream_append, with a stream's id or name and with ``_Options``."""
    batch, options, *rest = arguments
    data, lens, count, attributes = to_packed(batch)
    keep: list[bytes] = []
    stream_id, *name = stream_fields(stream, keep)
    return (waiting if len(data) > LARGE_BYTES else quick).kmb_submit_stream_append(
        client, queue, stream_id, data, len(data), lens, count,
        _packed_options(attributes, options, keep, name), *rest,
    )  # fmt: skip


def transact_with(client: int, queue: int, /, *arguments: Any) -> int:
    """Calls kmb_submit_transact_with, with ``_Options``."""
    parts, appends, unchanged, (data, lens, _, attributes), options, *rest = arguments
    keep: list[bytes] = []
    return (waiting if len(data) > LARGE_BYTES else quick).kmb_submit_transact_with(
        client, queue, parts, appends, unchanged, data, len(data), lens,
        _packed_options(attributes, options, keep), *rest,
    )  # fmt: skip


class StreamAppend(Write[T]):
    """An append to one stream."""

    __slots__ = ()

    def __init__(
        self,
        client: int,
        before_write: Optional[BeforeWrite],
        stream: Union[StreamId, str],
        events: Iterable[Appendable],
        options: _Options,
        timeout_ms: Optional[int],
        convert: Callable[[Fields], T],
    ) -> None:
        if before_write is not None:
            events = hooked(before_write, events, stream)
        batch, self.count = batch_of(events)
        self.function, self.target, self._convert = stream_append, client, convert
        self.arguments = stream, batch, options, call_options(timeout_ms)
        self.known = self.key = self._result = None
        if (key := options[1]) is not None:
            self._use_key(key)

    def _fields(self, completion: Completion) -> Fields:
        repeat = completion.result
        return completion.value0, self.count, completion.value2, completion.value1, repeat

    def _content(self) -> tuple[object, ...]:
        stream, batch, _, _ = self.arguments
        data, lens, count, _ = to_packed(batch)
        return stream, data, len(data), lens, count


class Transaction(Write[T]):
    """Appends to several streams."""

    __slots__ = ()

    def __init__(
        self,
        client: int,
        before_write: Optional[BeforeWrite],
        appends: Appends,
        unchanged: Unchanged,
        options: _Options,
        timeout_ms: Optional[int],
        convert: Callable[[Fields], T],
    ) -> None:
        self.function, self.target, self._convert = transact_with, client, convert
        lines: list[str] = []
        *parts, batch = _packed_parts(before_write, appends, unchanged, lines)
        options = *options[:3], _with_names(options[3], "".join(lines))
        _, _, self.count, _ = batch
        self.arguments = *parts, batch, options, call_options(timeout_ms)
        self.known = self.key = self._result = None
        if (key := options[1]) is not None:
            self._use_key(key)

    def _fields(self, completion: Completion) -> Fields:
        address, count, position, timestamp_ns = TRANSACTED.unpack(
            string_at(completion.result, TRANSACTED.size)
        )
        offsets: Any = memoryview(string_at(address, count * 8)).cast("Q")
        repeat = quick.kmb_transacted_repeat(completion.result)
        return tuple(offsets), timestamp_ns, position, repeat

    def _content(self) -> tuple[object, ...]:
        arguments: tuple[Any, ...] = self.arguments
        *streams, batch, options, _ = arguments
        data, lens, _, _ = to_packed(batch)
        if "=" in (names := options[3][_STREAM_NAMES]):
            streams.append(names)
        return *streams, data, len(data), lens


def _packed_parts(
    before_write: Optional[BeforeWrite], appends: Appends, unchanged: Unchanged, lines: list[str]
) -> tuple[bytes, int, int, Packed]:
    """Returns the KmbStreamPart array, the number of parts of each kind, and all events."""
    parts: list[bytes] = []
    batches: list[tuple[Appendable, ...]] = []
    for name, fields in _tuples(appends, "appends", (2, 3), "Append(stream_id, events)"):
        stream_id, events, expected_offset = Append(*fields)
        batch = listed(events, f"{name}.events")
        batches.append(
            tuple(batch if before_write is None else hooked(before_write, batch, stream_id))
        )
        expected = _expected(expected_offset, f"{name}.expected_offset")
        stream = _stream_id(stream_id, f"{name}.stream_id", lines)
        parts.append(STREAM_PART.pack(stream, expected, len(batches[-1])))
    for name, (stream_id, offset) in _tuples(unchanged, "unchanged", (2,), "(stream_id, offset)"):
        stream = _stream_id(stream_id, f"{name}[0]", lines)
        parts.append(STREAM_PART.pack(stream, u64(offset, f"{name}[1]"), 0))
    return b"".join(parts), len(batches), len(parts) - len(batches), _packed(batches)


def _tuples(
    items: Iterable[Any], name: str, lengths: tuple[int, ...], form: str
) -> Iterable[tuple[str, Any]]:
    """Yields each item with its name for errors, if it has one of the lengths."""
    if not isinstance(items, Iterable):
        raise TypeError(f"{name} must be a list of {form}, not {type(items).__name__}")
    for index, item in enumerate(items):
        fields: Any = item
        if not isinstance(item, (tuple, list)) or len(fields) not in lengths:
            raise TypeError(f"{name}[{index}] must be {form}, in a list even if it is the only one")
        yield f"{name}[{index}]", fields


def _packed(batches: list[tuple[Appendable, ...]]) -> Packed:
    """Packs the events of all appends as one batch; an error names the append."""
    try:
        return packed(list(chain.from_iterable(batches)))
    except TypeError:
        for index, batch in enumerate(batches):
            try:
                packed(batch)
            except TypeError as error:
                raise TypeError(f"appends[{index}].{error}") from None
        raise
