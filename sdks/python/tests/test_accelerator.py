"""Native functions agree with their Python implementations, and are safe for the interpreter."""

from __future__ import annotations

import copy
import gc
import inspect
import os
import pickle
import random
import sys
import sysconfig
import threading
from array import array
from dataclasses import dataclass
from typing import Any, Callable

import pytest

from conftest import LONG, run_python
from kimberlite import (
    Client,
    DataClass,
    Event,
    KimberliteError,
    NewEvent,
    PanicError,
    StreamId,
    SubjectCondition,
)
from kimberlite._accelerator import accelerated
from kimberlite._appends import stream_append
from kimberlite._batches import batch_of, packed, to_packed
from kimberlite._cells import describe_result
from kimberlite._columns import build_events, split
from kimberlite._command_step import command_step
from kimberlite._completions import completion_free, queue_poll
from kimberlite._following import next_in_page, settle_handled
from kimberlite._pages import decode_page
from kimberlite._reads import stream_read
from kimberlite._rows import build_rows
from kimberlite.typed import Aggregate, EventCodec

pytestmark = pytest.mark.skipif(
    sys.implementation.name != "cpython"
    or bool(sysconfig.get_config_var("Py_GIL_DISABLED"))
    or os.environ.get("KIMBERLITE_PURE_PYTHON") == "1",
    reason="there is no native code to compare with",
)

NATIVE: list[Any] = [
    batch_of, build_events, build_rows, command_step, completion_free, decode_page,
    describe_result, packed, queue_poll, split, stream_append, stream_read, to_packed,
]  # fmt: skip
SEEDS = range(100 if LONG else 3)
SQL = "SELECT -id << 40, id * -0.5, data, type, subject, ? FROM events"


class Bytes(bytes):
    def __len__(self) -> int:
        return 99


class Text(str):
    pass


class Visit(NewEvent):
    pass


class Reversed(list[Any]):
    def __iter__(self) -> Any:
        return reversed(self)


def in_python(function: Any) -> Any:
    return function.__self__[0]


def outcome(function: Callable[..., object], *arguments: object, **options: object) -> object:
    try:
        return function(*arguments, **options)
    except (KimberliteError, IndexError, TypeError, ValueError) as error:
        return type(error), str(error)


def round_trip(events: Any) -> object:
    return to_packed(batch_of(events)[0])


def random_batch(rng: random.Random) -> list[Any]:
    texts: list[Any] = [None, "", "a", "ab", "é😀", "x" * 255]
    values: dict[str, list[Any]] = {
        "type": texts, "subject": texts, "event_id": texts,
        "time_ns": [None, 0, -1], "metadata": [None, "{}", {"a": "é"}],
    }  # fmt: skip
    columns = {name: rng.sample(values[name], 2) for name in values if rng.random() < 0.5}
    kinds: list[Any] = rng.sample([bytes, bytearray, memoryview, NewEvent, Visit], 2)

    def event(kind: Any) -> Any:
        options = {name: rng.choice(column) for name, column in columns.items()}
        data = rng.randbytes(rng.choice([0, 1, 20, 900]))
        return kind(data, **options) if issubclass(kind, NewEvent) else kind(data)

    return [event(rng.choice(kinds)) for _ in range(rng.choice([1, 2, 7, 300]))]


def described(page: Any) -> tuple[Any, ...]:
    """Returns all that a page shows, except for commit times."""
    for event, timestamp_ns in zip(page, page.timestamps_ns):
        assert hash(event) == hash((event.offset, event.data, timestamp_ns))
    events = [
        (type(e), e.offset, e.to_new_event(), e.type, e.subject, e.stream, e.next_place,
         e.written_by, e.acting_for, e.purpose)
        for e in page
    ]  # fmt: skip
    ends = page.first_offset, page.resume_offset, page.stream_end_offset, page.position
    return events, ends, page.payloads(), list(page.offsets), list(page.lengths)


def session(seed: int) -> list[object]:
    """Makes random calls, some with an unusual argument, and returns their outcomes."""
    rng = random.Random(seed)
    unusual: list[Any] = [-1, 0, 2**64 - 1, 2**64, True, 1.0, None, "", "\ud800", Text("a"), []]
    unusual += [b"a", ["a", 1], {"a"}, "x" * 256, [("a", 0)], [SubjectCondition("\ud800", 0)]]

    def options(**choices: list[Any]) -> dict[str, Any]:
        chosen = {name: rng.choice(one) for name, one in choices.items() if rng.random() < 0.3}
        chosen["stream_id"] = rng.choice([stream, stream, "events", Text("events"), "other"])
        if rng.random() < 0.3:
            chosen[rng.choice([*choices, "stream_id"])] = rng.choice(unusual)
        return chosen

    with Client.connect(["memory:"], 1) as client:
        stream = client.create_stream("events", DataClass.NON_PHI)
        client.create_stream("other", DataClass.NON_PHI)
        writers = client, client.acting_for("zoë"), client.acting_for("lee", purpose="care")
        found: list[object] = []
        for _ in range(40):
            end = client.stream_info(stream).next_offset
            conditions = [[SubjectCondition("a", 0)], (SubjectCondition("a", end, stream),)]
            write = options(
                expected_offset=[end, 0], idempotent=[False], conditions=conditions,
                create_stream=list(DataClass),
            )  # fmt: skip
            found.append(outcome(rng.choice(writers).append, events=random_batch(rng), **write))
            read = options(
                from_offset=[1, end], max_events=[1, 300], max_bytes=[100], skip_expired=[True],
                types=["a", ["ab", "é😀"]], subjects=["é😀", ("a", "ab")], stale=[True],
                backwards=[True], before_offset=[end // 2],
            )  # fmt: skip
            page = outcome(client.read, **read)
            found.append(page if isinstance(page, tuple) else described(page))
        total = sum(client.stream_info(name).next_offset for name in ("events", "other"))
        followed: list[object] = []
        with client.follow() as follower:
            # Where a subscription's pages end depends on timing, so only their events are compared.
            while len(followed) < total:
                page = follower.next_page()
                assert described(page) == described(pickle.loads(pickle.dumps(page)))
                followed += described(page)[0]
        rows = client.query(SQL, [True])
        return [*found, followed, rows.columns, rows.position, repr(list(rows))]


@pytest.mark.parametrize("seed", SEEDS)
def test_sessions_agree(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """The same calls have the same results and errors without native code."""
    native = session(seed)
    for name, module in list(sys.modules.items()):
        for function in NATIVE:
            if name.startswith("kimberlite.") and hasattr(module, function.__name__):
                monkeypatch.setattr(module, function.__name__, in_python(function))
    assert session(seed) == native


@pytest.mark.parametrize("seed", SEEDS)
def test_batches_agree(seed: int) -> None:
    """Subclasses, other buffers and invalid events give the same bytes or the same error."""
    rng = random.Random(seed)
    released = memoryview(b"a")
    released.release()
    unusual = [Bytes(b"a"), NewEvent(Bytes(b"a")), array("I", [1]), memoryview(b"abcd").cast("I")]
    for extra in [b"", *unusual, memoryview(b"abc")[::2], released, "a", 1, Event._make("abc")]:
        batch = random_batch(rng)
        batch.insert(rng.randrange(len(batch) + 1), extra)
        for events in batch, tuple(batch), Reversed(batch), extra, ():
            assert outcome(packed, events) == outcome(in_python(packed), events)
            assert outcome(round_trip, events) == outcome(packed, events)
    with pytest.raises(AttributeError):
        packed([object.__new__(NewEvent)])


@dataclass
class Seen:
    pass


VISITS = Aggregate(
    EventCodec({"seen": Seen}, ignore_unknown=True), initial=int, evolve=lambda count, _: count + 1
)


def everyday_work(client: Client, stream: StreamId, batch: list[Any]) -> None:
    client.append("events", batch, conditions=[SubjectCondition("new", 0)], timeout_ms=60_000)
    assert round_trip(batch) == packed(batch)
    for page in client.read(stream, 0, 3), client.read("events", 0, 2, subjects=["ab"]):
        assert [event.data for event in page] == page.payloads() != []
    assert list(client.query(f"{SQL} LIMIT 3", [True]))
    assert VISITS.execute(client, "events", lambda n: [] if n else [Seen()], subject="c").state == 1


BATCH: list[Any] = [
    NewEvent(b"data", type="visit", subject="ab", event_id="17"),
    b"plain",
    bytearray(70_000),
]


def test_ordinary_input_stays_in_native_code(client: Client, stream: StreamId) -> None:
    """A native function that declined everything would pass the comparisons."""
    assert all(map(inspect.isbuiltin, NATIVE))
    called: set[object] = set()
    sys.setprofile(lambda frame, event, c: called.add(c if event == "c_call" else frame.f_code))
    try:
        everyday_work(client, stream, BATCH)
    finally:
        sys.setprofile(None)
    assert called >= set(NATIVE)
    assert not called & {in_python(function).__code__ for function in NATIVE}


def test_a_worker_stays_in_native_code(client: Client, stream: StreamId) -> None:
    """A backlog needs few pages, and errors come from the Python implementations."""
    client.append(stream, [b"event"] * 1000)
    stop, called = threading.Event(), list[object]()

    def handle(event: Event) -> None:
        if event.offset == 999:
            stop.set()

    sys.setprofile(lambda frame, event, c: called.append(c if event == "c_call" else frame.f_code))
    try:
        client.consume("g", handle, stop=stop)
    finally:
        sys.setprofile(None)
    assert called.count(settle_handled) == 1000
    assert 0 < called.count(decode_page) < 50
    for function in next_in_page, settle_handled:
        assert in_python(function).__code__ not in called
        with pytest.raises(KimberliteError, match="subscription"):
            function(0)


def test_references_are_balanced(client: Client, stream: StreamId) -> None:
    """Successful, declined and failed calls keep no object and release none of their caller's."""
    everyday_work(client, stream, BATCH)
    columns = client.read(stream, backwards=True)._columns
    invalid = columns._replace(values=b"\xff" * len(columns.values))
    condition = SubjectCondition("subject", 1000)
    constants = [constant for function in NATIVE for constant in function.__self__[1]]
    watched = [None, True, condition, *condition, columns, *columns, BATCH, *BATCH, *constants]

    def counts_after(rounds: int) -> list[int]:
        for _ in range(rounds):
            everyday_work(client, stream, BATCH[:2])
            outcome(packed, [*BATCH, 1])
            outcome(client.append, "events", BATCH, conditions=[condition, 1])
            outcome(client.read, "events", types=["visit", "\ud800"])
            with pytest.raises(UnicodeDecodeError):
                build_events(invalid, 0, 3)
        gc.collect()
        return [sys.getallocatedblocks(), *map(sys.getrefcount, watched)]

    before, after = counts_after(100), counts_after(400)
    assert max(abs(a - b) for a, b in zip(before, after)) < 200


def test_finalizers_cannot_free_what_is_in_use() -> None:
    """The collector empties a list while it is packed, and releases a page's views."""
    run_python(
        """
import gc
from kimberlite import Client, DataClass, NewEvent
from kimberlite._batches import packed
def fresh():
    return [NewEvent(bytes([i]) * 999, subject=f"s{i}") for i in range(99)] + [bytearray(999)]
with Client.connect(["memory:"], 1) as client:
    client.append(client.create_stream("s", DataClass.NON_PHI), fresh())
    page = client.read("s")
expected, batch = (packed(fresh()), packed([])), []
def destroy(*_):
    batch.clear()
    for view in page.data, page.lengths, page.timestamps_ns:
        view.release()
gc.callbacks.append(destroy)
for threshold in range(1, 10):
    events = fresh()
    gc.collect()
    gc.set_threshold(threshold)
    batch = events
    assert packed(batch) in expected
    assert packed([event.to_new_event() for event in page]) == expected[0]
gc.callbacks.clear()
""",
        PYTHONMALLOC="debug",
    )


def test_truncated_columns_are_not_read_past_their_end(client: Client, stream: StreamId) -> None:
    """Native code leaves them to Python."""
    client.append(stream, BATCH)
    columns: Any = copy.copy(client.read(stream, backwards=True))._columns
    for name in "data", "ends", "timestamps", "values", "value_ends":
        short = columns._replace(**{name: getattr(columns, name)[:8]})
        assert outcome(build_events, short, 0, 3) == outcome(in_python(build_events), short, 0, 3)


def test_a_panic_is_an_exception(client: Client) -> None:
    """A row beyond the result fails a bounds check."""
    result = client.query("SELECT 1")
    with pytest.raises(PanicError):
        result._batch._build(0, 2)
    assert result[0] == (1,)


def test_exit_with_daemon_threads_in_native_code() -> None:
    """CPython unwinds their stacks when they take the GIL, after a wait or in Python code."""
    run_python(
        """
import sys, threading, time, warnings
from kimberlite import Client
from kimberlite._batches import packed
warnings.simplefilter("ignore")
started = threading.Barrier(3)
def events():
    started.wait()
    while True:
        yield time.sleep(0.001)
follower = Client.connect(["memory:"], 1).follow(on_state=lambda _: started.wait())
for work in follower.next_page, lambda: packed(events()):
    threading.Thread(target=work, daemon=True).start()
started.wait()
class SlowExit:
    def __del__(self, sleep=time.sleep):
        sleep(0.3)
sys.slow_exit = SlowExit()
time.sleep(0.02)
"""
    )


def test_the_fallback_can_be_selected() -> None:
    """The environment selects it, and so does a library that lacks the function."""
    program = "from kimberlite._batches import packed; print(type(packed).__name__)"
    assert run_python(program, KIMBERLITE_PURE_PYTHON="1") == "function\n"
    assert accelerated()(outcome) is outcome
