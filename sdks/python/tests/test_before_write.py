"""The hook sees every event that a client writes, and nothing bypasses an override silently."""

import ast
import asyncio
import copy
import inspect
import io
import json
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import datetime, timezone
from pathlib import Path
from typing import Any
from unittest.mock import Mock, patch

import pytest

import kimberlite
from kimberlite import (
    AsyncClient,
    Client,
    DataClass,
    InvalidArgumentError,
    NewEvent,
    RemovedError,
    SystemEventType,
    from_cloud_events,
)
from kimberlite.testing import database
from kimberlite.typed import Aggregate, EventCodec, execute_all, execute_all_async


@dataclass
class Noted:
    text: str


NOTES: Aggregate[list[str], Noted] = Aggregate(
    EventCodec({"noted": Noted}),
    list[str],
    lambda state, event: [*state, event.text],
    create_stream=DataClass.NON_PHI,
)
SECRET, MASKED = b'{"text":"SECRET"}', b'{"text":"***"}'
CLOUD_EVENT = '{"specversion":"1.0","id":"1","source":"/a","type":"t","data":{"text":"SECRET"}}'


def mask(event: NewEvent, _stream: object) -> NewEvent:
    return copy.replace(event, data=event.data.replace(b"SECRET", b"***"))


def secret(*_states: object) -> list[Noted]:
    return [Noted("SECRET")]


def execute(client: Any, stream: str) -> Any:
    run: Any = NOTES.execute_async if isinstance(client, AsyncClient) else NOTES.execute
    return run(client, stream, secret, subject="a")


def execute_part(client: Any, part: Any) -> Any:
    run: Any = execute_all_async if isinstance(client, AsyncClient) else execute_all
    return run(client, [part, NOTES.part("other")], lambda *_: [secret(), []])


WRITES: dict[str, Callable[[Any, str], Any]] = {
    "append": lambda c, s: c.append(s, [SECRET]),
    "append of a buffer": lambda c, s: c.append(s, (memoryview(SECRET) for _ in "1")),
    "append of a CloudEvent": lambda c, s: c.append(s, from_cloud_events(CLOUD_EVENT)),
    "append_result": lambda c, s: c.append_result(s, [NewEvent(SECRET)], request_id="r"),
    "transact": lambda c, s: c.transact([(s, [SECRET])]),
    "import_events": lambda c, s: c.import_events(s, [SECRET]),
    "import_events of a generator": lambda c, s: c.import_events(s, iter([NewEvent(SECRET)])),
    "import_events of a file": lambda c, s: c.import_events(s, io.BytesIO(SECRET + b"\n")),
    "execute": execute,
    "execute_all": lambda c, s: execute_part(c, NOTES.part(s)),
    "execute_all without a load": lambda c, s: execute_part(c, NOTES.append_only(s)),
}


async def done(value: Any) -> Any:
    return await value if inspect.isawaitable(value) else value


@pytest.mark.parametrize("kind", [Client, AsyncClient])
@pytest.mark.parametrize("is_acting", [False, True])
def test_every_write_is_changed_or_rejected(kind: Any, is_acting: bool) -> None:
    def hook(event: NewEvent, stream: Any) -> NewEvent:
        if stream.startswith("rejected"):
            raise PermissionError
        return mask(event, stream)

    async def run() -> None:
        connected = await done(kind.connect(["memory:"], 1, before_write=hook))
        client = connected.acting_for("dr-lee") if is_acting else connected
        for index, (name, write) in enumerate(WRITES.items()):
            masked, rejected = f"masked{index}", f"rejected{index}"
            for stream in masked, rejected:
                await done(client.create_stream(stream, DataClass.NON_PHI))
            await done(write(client, masked))
            with pytest.raises(PermissionError):
                await done(write(client, rejected))
            assert (await done(client.read(masked))).payloads() == [MASKED], name
            assert not await done(client.read(rejected)), name
        await done(connected.close())

    asyncio.run(run())


def test_the_test_above_covers_every_method_that_takes_events() -> None:
    takes_events = re.compile(r"Appendable|Appends?\b|NewEvent|Source\b|\bData\b|bytes|Any")
    found = {
        name
        for name, method in inspect.getmembers(AsyncClient, inspect.isfunction)
        for argument, hint in method.__annotations__.items()
        if not name.startswith("_")
        and argument not in ("return", "self", "codec", "row_type")
        and takes_events.search(str(hint))
    }
    assert found == {"append", "append_result", "transact", "import_events"} < WRITES.keys()


def test_only_known_modules_pack_events() -> None:
    """A new module that sends events must call the hook, and then joins this list."""
    packing = {
        path.stem
        for path in Path(kimberlite.__file__).parent.glob("*.py")
        for node in ast.walk(ast.parse(path.read_text("utf-8")))
        if isinstance(node, ast.Name) and node.id in ("packed", "batch_of")
        if "_batches" in path.read_text("utf-8") and path.stem != "_batches"
    }
    # The last two only convert events, and pack a worker's options.
    known = {"_appends", "_command_step", "_imports", "_cloud_events"}
    assert packing - {"_async_workers", "_generated_workers"} == known


def test_a_copy_keeps_the_other_attributes() -> None:
    event = NewEvent(b"a", type="t", subject="s", event_id="i", time_ns=1, metadata='{ "a": 1 }')
    assert copy.replace(event) == event
    changed = copy.replace(event, time=datetime(1970, 1, 2, tzinfo=timezone.utc), metadata=None)
    assert changed == NewEvent(b"a", type="t", subject="s", event_id="i", time_ns=86_400 * 10**9)


async def async_hook(event: NewEvent, _stream: object) -> NewEvent:
    return event


@pytest.mark.parametrize("hook", [lambda *_: None, lambda event, _: event.data, async_hook])
def test_a_hook_must_return_an_event(hook: Any) -> None:
    with database(before_write=hook) as client:
        stream = client.create_stream("notes", DataClass.NON_PHI)
        with pytest.raises(TypeError, match="before_write"):
            client.append(stream, [SECRET])
        assert not client.read(stream)


def test_the_hook_is_set_only_by_connect(client: Client) -> None:
    with pytest.raises(TypeError, match="before_write"):
        Client.connect(["memory:"], 1, before_write="mask")  # type: ignore[arg-type]
    with pytest.raises(AttributeError, match="before_write"):
        client.before_write = mask  # type: ignore[misc]


def test_a_command_returns_the_stored_state() -> None:
    def hook(event: NewEvent, stream: object) -> NewEvent:
        assert (event.subject, event.metadata) == ("a", {"why": "care"})
        return copy.replace(mask(event, stream), metadata={"by": "hook"}, time_ns=7)

    with database(before_write=hook) as client:
        options: Any = {"subject": "a", "request_id": "r", "metadata": {"why": "care"}}
        first, again = (NOTES.execute(client, "notes", secret, **options) for _ in range(2))
        assert (first.state, again.state, again.repeated) == (["***"], ["***"], True)
        (event,) = client.read("notes")
        assert ((event.metadata or {})["by"], event.time_ns) == ("hook", 7)


@pytest.mark.parametrize("change", [{"subject": "b"}, {"type": "other"}, {"data": b"SECRET"}])
def test_a_hook_cannot_break_an_aggregate(change: dict[str, Any]) -> None:
    with database(before_write=lambda event, _: copy.replace(event, **change)) as client:
        with pytest.raises(InvalidArgumentError, match="before_write") as raised:
            execute(client, "notes")
        assert "SECRET" not in str(raised.value)
        assert client.streams() == []


def test_a_changed_import_resumes_and_keeps_erasures() -> None:
    """The hook's changes must not hide that an event was exported and then erased."""
    seen: list[bytes] = []

    def hook(event: NewEvent, stream: object) -> NewEvent:
        seen.append(event.data)
        return NewEvent(event.data + b"!", subject=event.subject) if stream == "copy" else event

    with database(before_write=hook) as client:
        file = io.BytesIO()
        for name in "visits", "copy":
            client.create_stream(name, DataClass.PHI)
        client.append("visits", [NewEvent(b"%d" % n, subject=f"p{n}") for n in range(3)])
        client.erase_subject("request-0", "p0")
        client.export_events("visits", file)
        client.erase_subject("request-1", "p1")
        with pytest.raises(RemovedError, match="line 2"):
            client.import_events("copy", io.BytesIO(file.getvalue()))
        for new_events in 3, 0:
            source = io.BytesIO(file.getvalue())
            result = client.import_events("copy", source, first_offset=0, skip_erased=True)
            assert result.new_events == new_events
        found = [(event.type, event.data) for event in client.read("copy")]
        assert found == [(SystemEventType.PLACEHOLDER, b"")] * 2 + [(None, b"2!")]
        assert b"" not in seen


@pytest.mark.parametrize("is_file", [False, True])
def test_a_rejected_import_leaves_nothing(is_file: bool) -> None:
    def hook(event: NewEvent, _stream: object) -> NewEvent:
        return event if json.loads(event.data)["n"] < 4 else copy.replace(event, metadata="[]")

    events = [b'{"n":%d}' % number for number in range(5)]
    with database(before_write=hook) as client:
        stream = client.create_stream("numbers", DataClass.NON_PHI)
        source = io.BytesIO(b"\n".join(events)) if is_file else events
        with pytest.raises(InvalidArgumentError, match=r"(line 5|event 4 .*): after before_write"):
            client.import_events(stream, source, batch_events=2)
        assert not client.read(stream)


class Delegate:
    def __init__(self, client: Client, **own: Any) -> None:
        vars(self).update(own, _inner=client)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._inner, name)


def passing(method: Any) -> Any:
    def passes(*arguments: Any, **options: Any) -> Any:
        return method(*arguments, **options)

    return passes


@pytest.fixture(params=["append", "append_result", "transact", "read"])
def method(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture(params=["subclass", "acting", "delegate", "instance", "class"])
def changed(request: pytest.FixtureRequest, method: str) -> Iterator[Any]:
    override = {method: passing(getattr(Client, method))}
    cls: Any = type("Own", (Client,), override if request.param in ("subclass", "acting") else {})
    with cls.connect(["memory:"], 1) as client:
        if request.param in ("instance", "class"):
            owner = client if request.param == "instance" else Client
            with patch.object(owner, method, passing(getattr(owner, method))):
                yield client
        elif request.param == "delegate":
            yield Delegate(client, **{method: passing(getattr(client, method))})
        else:
            yield client.acting_for("dr-lee") if request.param == "acting" else client


def test_an_aggregate_does_not_bypass_an_override(changed: Any, method: str) -> None:
    calls = [WRITES["execute"], WRITES["execute_all"]]
    if method == "read":
        calls.append(NOTES.load)
    else:
        assert NOTES.load(changed, "notes").state == []
    for call in calls:
        with pytest.raises(TypeError, match=f"{method},.*before_write"):
            call(changed, "notes")
    assert changed.streams() == []


def test_a_mock_is_rejected(client: Client) -> None:
    with pytest.raises(TypeError, match="before_write"):
        execute(Mock(wraps=client), "notes")


@pytest.mark.parametrize("name", ["append", "transact", "import_events", "query"])
def test_acting_for_does_not_bypass_a_patch(client: Client, name: str) -> None:
    with pytest.MonkeyPatch.context() as patches:
        patches.setattr(client, name, passing(getattr(client, name)))
        with pytest.raises(TypeError, match=f"{name},.*before_write"):
            client.acting_for("dr-lee")
    # The undone patch has left a method that is bound to the connected client.
    acting = client.acting_for("dr-lee")
    assert getattr(acting, name).__self__ is acting


def test_harmless_changes_keep_working() -> None:
    class Own(Client):
        def query(self, *arguments: Any, **options: Any) -> Any:
            raise AssertionError("commands run no SQL")

    with Own.connect(["memory:"], 1, before_write=mask) as client:
        with patch.object(client, "close"):
            acting = client.acting_for("dr-lee")
        for one in client, acting, Delegate(client):
            state = execute(one, "notes").state
        assert state == ["***"] * 3
