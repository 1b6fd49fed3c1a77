"""The scenario driver for this SDK. test-fixtures/README.md describes its protocol.

With ``--asyncio``, it uses the asyncio client.
"""

from __future__ import annotations

import asyncio
import dataclasses
import datetime
import inspect
import json
import sys
import threading
from typing import Any

import kimberlite
from kimberlite import AppendKey, DataClass, Event, KimberliteError, NewEvent, RemovalNotice
from scenario_aggregates import run_aggregate
from scenario_generated_admin import call_admin
from scenario_generated_options import DATA_CLASS_KEYS, OPTION_KEYS

Args = dict[str, Any]
EPOCH = datetime.datetime(1970, 1, 1, tzinfo=datetime.timezone.utc)


def decode(form: Args) -> Any:
    if "hex" in form:
        return bytes.fromhex(form["hex"]) * form["times"]
    return float(form["float"]) if "float" in form else form


def encode(value: Any) -> Any:
    if isinstance(value, bytes):
        return {"hex": value.hex()}
    return [getattr(value, field.name) for field in dataclasses.fields(value)]


async def of(value: Any) -> Any:
    """Returns the value of a call, from either client."""
    return await value if inspect.isawaitable(value) else value


def data_class(number: int) -> Any:
    return {one.value: one for one in DataClass}.get(number, number)


def keywords(a: Args, request: str, *more: str) -> Args:
    """Returns a request's generated options, its filter, and the named arguments that are given."""
    given = {
        key: a[key] for key in (*OPTION_KEYS.get(request, ()), *more, "timeout_ms") if key in a
    }
    given.update({key: data_class(given[key]) for key in DATA_CLASS_KEYS if key in given})
    given.update(a.get("filter", {}))
    if "data_classes" in given:
        given["data_classes"] = list(map(data_class, given["data_classes"]))
    return given


def name_or_id(a: Args) -> Any:
    return a.get("stream_name", a.get("stream"))


def write_options(a: Args) -> Args:
    conditions = [
        kimberlite.SubjectCondition(one["subject"], one["offset"], name_or_id(one))
        for one in a["conditions"]
    ]
    key = AppendKey(a["producer_id"], a["sequence"]) if "producer_id" in a else None
    return {**keywords(a, "append", "expected_offset"), "conditions": conditions, "key": key}


def new_events(a: Args) -> list[Any]:
    """Events without attributes are plain bytes."""
    events = []
    for given in a["events"]:
        data, copies = given.pop("data"), given.pop("copies")
        events += [NewEvent(data, **given) if given else data] * copies
    return events


def contents(e: Any) -> list[Any]:
    return [e.data, e.type, e.subject, e.event_id, e.time_ns, e.metadata_json]


def stored(events: Any, a: Args) -> list[Any]:
    def record(e: Event) -> list[Any]:
        source = [e.stream, e.position, e.written_by, e.acting_for, e.purpose]
        return [contents(e), e.offset, e.timestamp_ns, *source]

    return [None if "count_only" in a else record(event) for event in events]


class Driver:
    """Has a method for each call, which gets the client or subscription that the call names."""

    def __init__(self, client_class: Any) -> None:
        self._client_class = client_class
        self._handles: dict[int | None, Any] = {}
        self._delivered: dict[int, list[Event]] = {}

    async def dispatch(self, op: str, a: Args) -> Any:
        target = self._handles.get(a.get("subscription", a.get("client")))
        if hasattr(self, op):
            return await getattr(self, op)(target, a) or []
        return await call_admin(target, op, a, of)

    async def _keep(self, opened: Any, a: Args) -> None:
        self._handles[a["handle"]] = await of(opened)
        self._delivered[a["handle"]] = []

    async def connect(self, _: Any, a: Args) -> None:
        given = {"addresses": a["addresses"], "tenant_id": a["tenant"], **a["options"]}
        await self._keep(self._client_class.connect(auth_token=a["token"] or None, **given), a)

    async def acting_for(self, client: Any, a: Args) -> None:
        await self._keep(client.acting_for(a["user"], purpose=a.get("purpose")), a)

    async def close_client(self, target: Any, _: Args) -> None:
        await of(target.close())

    close_subscription = close_client

    async def create_stream(self, client: Any, a: Args) -> Any:
        options = keywords(a, "", "exact_name")
        return [await of(client.create_stream(a["name"], data_class(a["data_class"]), **options))]

    async def append(self, client: Any, a: Args) -> Any:
        stream = a.get("stream_name", a.get("stream"))
        r = await of(client.append_result(stream, new_events(a), **write_options(a)))
        return [r.first_offset, r.count, r.timestamp_ns, r.position, r.repeated]

    async def transact(self, client: Any, a: Args) -> Any:
        appends = [
            kimberlite.Append(name_or_id(one), new_events(one), one.get("expected_offset"))
            for one in a["appends"]
        ]
        unchanged = ((name_or_id(one), one["offset"]) for one in a["unchanged"])
        r = await of(client.transact(appends, unchanged=unchanged, **write_options(a)))
        return [r.first_offsets, r.repeated, r.timestamp_ns, r.position]

    async def read(self, client: Any, a: Args) -> Any:
        options = keywords(a, "read", "max_bytes", "min_position")
        page = await of(client.read(a["stream"], a["from_offset"], a["max_events"], **options))
        return [stored(page, a), page.resume_offset, page.stream_end_offset]

    async def read_all(self, client: Any, a: Args) -> Any:
        options = {**keywords(a, "read"), "page_events": a["max_events"]}
        events = client.events(a["stream"], a["from_offset"], **options)
        return [stored([e async for e in events] if hasattr(events, "__aiter__") else events, a)]

    async def subscribe(self, client: Any, a: Args) -> None:
        options = keywords(a, "subscribe")
        await self._keep(client.subscribe(a["stream"], a["from_offset"], **options), a)

    async def follow(self, client: Any, a: Args) -> None:
        place = kimberlite.Place(a["from_position"], a["from_stream"], a["from_offset"])
        start = "now" if a.pop("from_now", False) else place
        await self._keep(client.follow(start, **keywords(a, "subscribe")), a)

    async def reader(self, client: Any, a: Args) -> None:
        start = "now" if a.pop("from_now", False) else a["from_position"]
        await self._keep(client.reader(a["name"], start, **keywords(a, "subscribe")), a)

    async def next_page(self, subscription: Any, a: Args) -> Any:
        events = list(await of(subscription.next_page(a["timeout_ms"])) or [])
        self._delivered[a["subscription"]] += events
        return [stored(events, a), subscription.state.value]

    async def take(self, source: Any, a: Args) -> Any:
        is_async = hasattr(source, "__aiter__")
        take = source.__aiter__().__anext__ if is_async else iter(source).__next__
        events, ends = [], []
        for _ in range(a["wanted"]):
            try:
                events.append(await of(take()))
            except StopIteration, StopAsyncIteration:
                break
            ends.append(source.at_transaction_end)
        return [stored(events, a), ends, source.state.value]

    async def place(self, subscription: Any, _: Args) -> Any:
        return list(subscription.place)

    async def commit(self, reader: Any, a: Args) -> None:
        await of(reader.commit(self._delivered[a["subscription"]][a["event"]], **keywords(a, "")))

    async def consume(self, client: Any, a: Args) -> Any:
        stop, batches, notices = threading.Event(), list[list[Event]](), list[RemovalNotice]()
        failing = list(a["fail_offsets"])
        signals = {"retry_later": kimberlite.RetryLater, "park": kimberlite.ParkEvent}

        def handle(item: Event | list[Event] | RemovalNotice) -> None:
            if len(batches) + len(notices) + 1 == a["wanted"]:
                stop.set()
            if isinstance(item, RemovalNotice):
                notices.append(item)
                return
            batches.append(item if isinstance(item, list) else [item])
            for offset in failing:
                if any(event.offset == offset for event in batches[-1]):
                    failing.remove(offset)
                    raise signals.get(a.get("signal", ""), ValueError)

        options = keywords(a, "", *kimberlite.WorkerOptions.__annotations__)
        on_removal = handle if a["removals"] else None
        consume = client.consume_batches if a.get("batch_size") else client.consume
        await of(consume(a["name"], handle, on_removal=on_removal, stop=stop, **options))
        events = [event for batch in batches for event in batch]
        ranges = [[r.first_offset, r.end_offset] for one in notices for r in one.ranges]
        sizes = list(map(len, batches))
        return [[e.offset for e in events], ranges, sizes, [e.identity for e in events]]

    async def aggregate(self, client: Any, a: Args) -> Any:
        return await run_aggregate(client, a, self.dispatch)

    async def from_cloud_events(self, _: Any, a: Args) -> Any:
        return [list(map(contents, kimberlite.from_cloud_events(a["json"])))]

    async def to_cloud_events(self, client: Any, a: Args) -> Any:
        page = await of(client.read(a["stream"], **keywords(a, "")))
        return [[kimberlite.to_cloud_event(event, a["source"]) for event in page]]

    async def query(self, client: Any, a: Args) -> Any:
        times = [EPOCH + datetime.timedelta(microseconds=ns // 1000) for ns in a["times"]]
        at = {key: a[f"at_{key}"] for key in ("position", "timestamp_ns") if f"at_{key}" in a}
        options = {**at, **keywords(a, "")} if at else keywords(a, "", "min_position")
        query = client.query_at if at else client.query
        result = await of(query(a["sql"], a["params"] + times, **options))
        rows = [[{"float": repr(v)} if isinstance(v, float) else v for v in row] for row in result]
        # The conversion that the README recommends for the column.
        read = [datetime.datetime.fromtimestamp(row[0], EPOCH.tzinfo) for row in result if times]
        columns = [column.name for column in result.columns]
        return [rows, columns, result.position, [int(one.timestamp()) * 10**9 for one in read]]

    async def stream_info(self, client: Any, a: Args) -> Any:
        s = await of(client.stream_info(a.get("name", a.get("stream")), **keywords(a, "")))
        identity = [s.stream_id, s.name, s.data_class.value]
        return [*identity, s.next_offset, s.data_bytes, s.created_ns, s.last_timestamp_ns, s.head]


async def main() -> None:
    driver = Driver(kimberlite.AsyncClient if "--asyncio" in sys.argv else kimberlite.Client)
    for line in sys.stdin.buffer:
        request = json.loads(line, object_hook=decode)
        try:
            response = {"result": await driver.dispatch(request["op"], request["args"])}
        except KimberliteError as e:
            response = {"error": [e.name, e.detail, e.retryable, e.reason.value, e.stream_id or 0]}
        print(json.dumps(response, default=encode), flush=True)


if __name__ == "__main__":
    asyncio.run(main())
