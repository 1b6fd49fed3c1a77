"""Makes generated sequences of calls through generated kinds of client.

Applications extend a client by subclassing, wrapping or patching it. What such an extension does to
a call is observable in the stored events, so those are compared after every call.
"""

import asyncio
import inspect
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from itertools import product
from random import Random
from typing import Any

from comparison.observations import Observations, Side
from kimberlite import Append, Client, DataClass, NewEvent, StreamId
from kimberlite.aio import AsyncClient
from kimberlite.typed import Aggregate, EventCodec

STREAMS = ["notes", "letters"]
WRITES = ["append", "append_result"]
# Aggregates keep their own keys in the metadata, so only the application's key is compared.
STORED = "SELECT stream, id, type, subject, event_id, metadata ->> 'by', acting_for, text"


@dataclass
class Noted:
    text: str


CODEC = EventCodec({"noted": Noted})
NOTES = Aggregate[list[str], Noted](CODEC, list, lambda texts, event: [*texts, event.text])

# An extension calls the original method with the same or other arguments.
Extension = Callable[..., Any]


def _changing(change: Callable[[NewEvent], dict[str, Any]]) -> Extension:
    def changed(event: NewEvent) -> NewEvent:
        fields = {name: getattr(event, name) for name in ("data", "type", "subject", "event_id")}
        return NewEvent(**(fields | change(event)))

    return lambda call, stream, events, **options: call(stream, [*map(changed, events)], **options)


def _reject(call: Extension, *arguments: Any, **options: Any) -> None:
    raise PermissionError


def _redirect(call: Extension, stream: Any, *arguments: Any, **options: Any) -> Any:
    return call(STREAMS[0], *arguments, **options)


EXTENSIONS: dict[str, tuple[list[str], Extension]] = {
    "overrides nothing": ([], _reject),
    "changes nothing": (WRITES, lambda call, *arguments, **options: call(*arguments, **options)),
    "changes data": (WRITES, _changing(lambda event: {"data": event.data.replace(b"7", b"*")})),
    "adds metadata": (WRITES, _changing(lambda _: {"metadata": {"by": "extension"}})),
    "rejects writes": ([*WRITES, "transact"], _reject),
    "rejects reads": (["read"], _reject),
    "redirects streams": ([*WRITES, "read"], _redirect),
}


def _method(extension: Extension, original: Callable[[Any], Any]) -> Callable[..., Any]:
    return lambda self, *arguments, **options: extension(original(self), *arguments, **options)


async def _connect(base: Any, shape: str, names: list[str], extension: Extension) -> Any:
    """Returns a client of the class `base`, whose methods with these names are extended."""
    if shape == "subclass":
        methods = {name: _method(extension, getattr(base, name).__get__) for name in names}
        base = type("Subclass", (base,), methods)
    client = await _result(base.connect(["memory:"], 1))
    if shape == "patched instance":
        for name in names:
            setattr(client, name, partial(extension, getattr(client, name)))
    if shape.endswith("wrapper"):

        def forward(_: object, name: str) -> Any:
            if shape == "public wrapper" and name.startswith("_"):
                raise AttributeError(name)
            found = getattr(client, name)
            return partial(extension, found) if name in names else found

        return type("Wrapper", (), {"__getattr__": forward})()
    return client


async def _result(value: Any) -> Any:
    return await value if inspect.isawaitable(value) else value


class Session:
    """The calls that a sequence consists of. Each returns what the application would see."""

    def __init__(self, client: Any, is_async: bool, random: Random) -> None:
        self.client, self.random = client, random
        self.suffix = "_async" if is_async else ""
        self.ids: dict[str, StreamId] = {}
        self.snapshots: dict[tuple[str, str | None], Any] = {}

    def _note(self) -> Noted:
        return Noted(f"number 7{self.random.randrange(100)}")

    async def append(self, stream: str, subject: str | None) -> object:
        events = [CODEC.encode(self._note(), subject=subject) for _ in range(2)]
        return await _result(self.client.append(stream, events))

    async def append_at_offset(self, stream: str, subject: str | None) -> object:
        offset = (await _result(self.client.stream_info(stream))).next_offset
        events = [CODEC.encode(self._note(), subject=subject)]
        result = await _result(self.client.append_result(stream, events, expected_offset=offset))
        return result.first_offset

    async def append_twice(self, stream: str, subject: str | None) -> object:
        events = [CODEC.encode(self._note(), subject=subject, event_id=str(self.random.random()))]
        return [await _result(self.client.append(stream, events, idempotent=True)) for _ in "12"]

    async def transact(self, stream: str, subject: str | None) -> object:
        event = CODEC.encode(self._note(), subject=subject)
        await _result(self.client.transact([Append(id_, [event]) for id_ in self.ids.values()]))
        return None

    async def read(self, stream: str, subject: str | None) -> object:
        selection = {} if subject is None else {"subjects": subject}
        page = await _result(self.client.read(stream, **selection))
        return [(event.offset, bytes(event.data)) for event in page]

    async def load(self, stream: str, subject: str | None) -> object:
        load, saved = getattr(NOTES, "load" + self.suffix), self.snapshots.get((stream, subject))
        return (await _result(load(self.client, stream, subject=subject, snapshot=saved))).state

    async def execute(self, stream: str, subject: str | None) -> object:
        execute, note = getattr(NOTES, "execute" + self.suffix), self._note()
        snapshot = await _result(execute(self.client, stream, lambda _: [note], subject=subject))
        self.snapshots[stream, subject] = snapshot
        return snapshot.state, snapshot.event_count

    async def execute_as_actor(self, stream: str, subject: str | None) -> object:
        execute, note = getattr(NOTES, "execute" + self.suffix), self._note()
        client = self.client.acting_for("dr-lee")
        return (await _result(execute(client, stream, lambda _: [note], subject=subject))).state


CALLS = [name for name in vars(Session) if not name.startswith("_")]
SHAPES = ["subclass", "wrapper", "public wrapper", "patched instance"]


def _calls(extended: list[str]) -> list[str]:
    """Omits the calls of aggregates that now fail, because they would bypass an extension."""
    bypassing = ["execute", "execute_as_actor"] if extended else []
    bypassing += ["load"] if "read" in extended else []
    return [call for call in CALLS if call not in bypassing]


async def _step(session: Session, call: str, stream: str, subject: str | None) -> str:
    try:
        returned = await getattr(session, call)(stream, subject)
    except PermissionError:
        returned = "rejected by the extension"
    stored = await _result(session.client.query(f"{STORED} FROM _events ORDER BY 1, 2"))
    return f"returns {returned!r}; the database has {[tuple(row) for row in stored]}"


def observe(side: Side, seen: Observations) -> None:
    kinds = [("plain", "changes nothing"), *product(SHAPES, EXTENSIONS)]
    with asyncio.Runner() as runner:
        for base, (shape, change) in product([Client, AsyncClient], kinds):
            kind = f"{base.__name__}, {shape} that {change}"
            client = runner.run(_connect(base, shape, *EXTENSIONS[change]))
            random = side.random(kind)
            session = Session(client, base is AsyncClient, random)
            for name in STREAMS:
                created = client.create_stream(name, DataClass.NON_PHI)
                session.ids[name] = runner.run(_result(created))
            earlier: list[str] = []
            calls = _calls([] if shape == "plain" else EXTENSIONS[change][0])
            for number, call in enumerate(random.sample(calls * 2, 2 * len(calls))):
                target = random.choice(STREAMS), random.choice([None, "p-1", "p-2"])
                case = f"{kind}, call {number}: {call}{target}"
                step = partial(runner.run, _step(session, call, *target))
                # A call that only the new build accepts would change all later results.
                if not seen.record(case, step, earlier).accepted:
                    break
                earlier.append(case)
            runner.run(_result(client.close()))
