"""The operations of scenarios, performed through this SDK.

Each is a method, whose parameters are the keys that a step may have.
"""

from __future__ import annotations

import datetime
import inspect
import time
from itertools import zip_longest
from typing import Any

from kimberlite import (
    AppendKey,
    ClosedError,
    DataClass,
    NewEvent,
    SubjectCondition,
    from_cloud_events,
    to_cloud_event,
)
from scenario_values import Json, Named, ScenarioError, blob, cell, moment, number, plain

_CLASSES = {
    "PHI": DataClass.PHI,
    "NonPHI": DataClass.NON_PHI,
    "Deidentified": DataClass.DEIDENTIFIED,
}
_CLASS_NAMES = {value: name for name, value in _CLASSES.items()}


def contents(events: Any) -> dict[str, Json]:
    """Returns what new events and those that were read have in common."""
    return {
        "count": len(events),
        "events": [blob(event.data) for event in events],
        "types": [event.type for event in events],
        "subjects": [event.subject for event in events],
        "event_ids": [event.event_id for event in events],
        "times": [cell(event.time_ns) for event in events],
        "metadata": [event.metadata_json for event in events],
    }


def page_result(events: Any) -> dict[str, Json]:
    events = list(events)
    return {
        **contents(events),
        "offsets": [number(event.offset) for event in events],
        "timestamps": [number(event.timestamp_ns) for event in events],
        "streams": [event.stream for event in events],
        "positions": [cell(event.position) for event in events],
        "written_by": [event.written_by for event in events],
        "acting_for": [event.acting_for for event in events],
        "purposes": [event.purpose for event in events],
    }


def read_result(page: Any) -> dict[str, Json]:
    return {
        **page_result(page),
        "resume_offset": number(page.resume_offset),
        "stream_end_offset": number(page.stream_end_offset),
    }


def conditions_of(*columns: list[Json] | None) -> list[SubjectCondition]:
    """Returns the conditions in parallel lists of subjects, offsets and streams."""
    rows = zip_longest(*(column or [] for column in columns))
    return [SubjectCondition(*map(plain, row)) for row in rows]


def state_of(subscription: Any) -> Json:
    return subscription.state.name.title().replace("_", "")


def filter_of(types: list[Json] | None, subjects: list[Json] | None) -> dict[str, Any]:
    """Returns the arguments for a step's filter."""
    lists = {"types": types, "subjects": subjects}
    return {name: list(map(plain, texts)) for name, texts in lists.items() if texts is not None}


def class_of(value: Json) -> Any:
    if isinstance(value, str) and value not in _CLASSES:
        raise ScenarioError(f"there is no data class {value}")
    return _CLASSES[value] if isinstance(value, str) else plain(value)


def new_events(events: list[Json], *columns: list[Json] | None) -> list[Any]:
    """Returns the events of an append; those without attributes are plain bytes."""
    batch = list(map(plain, events))
    for index, values in enumerate(zip_longest(*(column or [] for column in columns))):
        names = "type", "subject", "event_id", "time_ns", "metadata"
        batch[index] = NewEvent(batch[index], **dict(zip(names, map(plain, values))))
    return batch


class Operations:
    """Performs the operations of one scenario, and keeps its clients, subscriptions and streams."""

    def __init__(self, client_class: Any) -> None:
        self.client_class = client_class
        self.clients = Named("there is no client")
        self.subscriptions = Named("there is no subscription")
        self.streams = Named("there is no stream")
        self.last_events = Named("there was no next of")

    def stream(self, value: Json) -> Any:
        """Returns a stream's id, given its name in this scenario or its number."""
        return self.streams[value] if isinstance(value, str) else plain(value)

    async def of(self, value: Any) -> Any:
        """Returns the value of a call, from either client."""
        return await value if inspect.isawaitable(value) else value

    async def items(self, iterable: Any) -> list[Any]:
        if hasattr(iterable, "__aiter__"):
            return [item async for item in iterable]
        return list(iterable)

    async def op_connect(
        self, client: str, addresses: list[str], tenant: Json, token: str, options: dict[str, Any]
    ) -> dict[str, Json]:
        self.clients[client] = await self.of(
            self.client_class.connect(
                addresses=addresses,
                tenant_id=plain(tenant),
                auth_token=token or None,
                **{key: plain(value) for key, value in options.items()},
            )
        )
        return {}

    async def op_close(
        self, client: str = "main", subscription: str | None = None
    ) -> dict[str, Json]:
        if subscription is not None:
            await self.of(self.subscriptions[subscription].close())
        else:
            await self.of(self.clients[client].close())
        return {}

    async def op_create_stream(
        self,
        name: Json,
        data_class: Json,
        exact_name: bool = False,
        client: str = "main",
        timeout_ms: int | None = None,
    ) -> dict[str, Json]:
        kind = class_of(data_class)
        stream_id = await self.of(
            self.clients[client].create_stream(
                plain(name), kind, exact_name=exact_name, timeout_ms=timeout_ms
            )
        )
        return {"stream_id": number(stream_id)}

    async def op_append(
        self,
        stream: Json,
        events: list[Json],
        types: list[Json] | None = None,
        subjects: list[Json] | None = None,
        event_ids: list[Json] | None = None,
        times: list[Json] | None = None,
        metadata: list[Json] | None = None,
        expected_offset: Json = None,
        condition_subjects: list[Json] | None = None,
        condition_offsets: list[Json] | None = None,
        client: str = "main",
        timeout_ms: int | None = None,
        **options: Any,
    ) -> dict[str, Json]:
        return self.appended(
            await self.of(
                self.clients[client].append_result(
                    plain(stream) if "create_stream" in options else self.stream(stream),
                    new_events(events, types, subjects, event_ids, times, metadata),
                    expected_offset=plain(expected_offset),
                    **options,
                    conditions=conditions_of(condition_subjects, condition_offsets),
                    timeout_ms=timeout_ms,
                )
            )
        )

    async def op_append_with_key(
        self,
        stream: Json,
        events: list[Json],
        producer_id: Json,
        sequence: Json,
        types: list[Json] | None = None,
        subjects: list[Json] | None = None,
        event_ids: list[Json] | None = None,
        times: list[Json] | None = None,
        metadata: list[Json] | None = None,
        expected_offset: Json = None,
        condition_subjects: list[Json] | None = None,
        condition_offsets: list[Json] | None = None,
        client: str = "main",
        timeout_ms: int | None = None,
        **options: Any,
    ) -> dict[str, Json]:
        return self.appended(
            await self.of(
                self.clients[client].append_result(
                    plain(stream) if "create_stream" in options else self.stream(stream),
                    new_events(events, types, subjects, event_ids, times, metadata),
                    key=AppendKey(plain(producer_id), plain(sequence)),
                    expected_offset=plain(expected_offset),
                    **options,
                    conditions=conditions_of(condition_subjects, condition_offsets),
                    timeout_ms=timeout_ms,
                )
            )
        )

    def appended(self, result: Any) -> dict[str, Json]:
        return {
            "first_offset": number(result.first_offset),
            "repeated": result.repeated,
            "count": result.count,
            "timestamp_ns": number(result.timestamp_ns),
            "position": number(result.position),
        }

    async def op_read(
        self,
        stream: Json,
        from_offset: Json = 0,
        max_events: Json = 1000,
        max_bytes: Json = 0,
        min_position: Json = 0,
        client: str = "main",
        timeout_ms: int | None = None,
        **options: Any,
    ) -> dict[str, Json]:
        page = await self.of(
            self.clients[client].read(
                self.stream(stream),
                plain(from_offset),
                plain(max_events),
                max_bytes=plain(max_bytes),
                min_position=plain(min_position),
                **options,
                timeout_ms=timeout_ms,
            )
        )
        return read_result(page)

    async def op_read_all(
        self,
        stream: Json,
        from_offset: Json = 0,
        page_events: Json = 1000,
        with_types: list[Json] | None = None,
        with_subjects: list[Json] | None = None,
        client: str = "main",
        timeout_ms: int | None = None,
        **options: Any,
    ) -> dict[str, Json]:
        events = self.clients[client].events(
            self.stream(stream),
            plain(from_offset),
            **filter_of(with_types, with_subjects),
            page_events=plain(page_events),
            **options,
            timeout_ms=timeout_ms,
        )
        return page_result(await self.items(events))

    async def op_subscribe(
        self,
        stream: Json,
        from_offset: Json = 0,
        with_types: list[Json] | None = None,
        with_subjects: list[Json] | None = None,
        subscription: str = "sub",
        client: str = "main",
        timeout_ms: int | None = None,
        **options: Any,
    ) -> dict[str, Json]:
        self.subscriptions[subscription] = await self.of(
            self.clients[client].subscribe(
                self.stream(stream),
                plain(from_offset),
                **filter_of(with_types, with_subjects),
                **options,
                timeout_ms=timeout_ms,
            )
        )
        return {}

    async def op_next(
        self, subscription: str = "sub", wanted: int = 1, timeout_ms: int = 10_000
    ) -> dict[str, Json]:
        deadline = time.monotonic() + timeout_ms / 1000
        events: list[Any] = []
        while len(events) < wanted:
            left_ms = int((deadline - time.monotonic()) * 1000)
            if left_ms <= 0 and events:
                break
            page = await self.of(self.subscriptions[subscription].next_page(max(left_ms, 0)))
            if page is None:
                break
            events.extend(page)
        self.last_events[subscription] = events
        return {**page_result(events), "state": state_of(self.subscriptions[subscription])}

    async def op_take(self, subscription: str = "sub", wanted: int = 1) -> dict[str, Json]:
        source = self.subscriptions[subscription]
        take = (
            source.__aiter__().__anext__ if hasattr(source, "__aiter__") else iter(source).__next__
        )
        events, ends = [], []
        for _ in range(wanted):
            try:
                events.append(await self.of(take()))
            except (StopIteration, StopAsyncIteration):
                raise ClosedError("the loop ended") from None
            ends.append(source.at_transaction_end)
        return {**page_result(events), "transaction_ends": ends, "state": state_of(source)}

    async def op_from_cloud_events(self, json: str) -> dict[str, Json]:
        events = from_cloud_events(json)
        return {**contents(events), "offsets": list(range(len(events)))}

    async def op_to_cloud_events(
        self, stream: Json, source: str, client: str = "main", timeout_ms: int | None = None
    ) -> dict[str, Json]:
        page = await self.of(self.clients[client].read(self.stream(stream), timeout_ms=timeout_ms))
        return {"lines": [to_cloud_event(event, source) for event in page]}

    async def op_query(
        self,
        sql: Json,
        params: list[Json] | None = None,
        times: list[Json] | None = None,
        at_position: Json = None,
        at_timestamp_ns: Json = None,
        min_position: Json = 0,
        client: str = "main",
        timeout_ms: int | None = None,
    ) -> dict[str, Json]:
        values = [plain(value) for value in params or []]
        values += [moment(plain(value)) for value in times or []]
        chosen = self.clients[client]
        if at_position is None and at_timestamp_ns is None:
            call = chosen.query(
                plain(sql), values, min_position=plain(min_position), timeout_ms=timeout_ms
            )
        else:
            call = chosen.query_at(
                plain(sql),
                values,
                position=plain(at_position),
                timestamp_ns=plain(at_timestamp_ns),
                timeout_ms=timeout_ms,
            )
        result = await self.of(call)
        seen: dict[str, Json] = {}
        if times:
            # The conversion that the README recommends for the column.
            read = [
                datetime.datetime.fromtimestamp(row[0], datetime.timezone.utc) for row in result
            ]
            seen["times"] = [[number(int(value.timestamp()) * 10**9)] for value in read]
        return {
            **seen,
            "rows": len(result),
            "values": [[cell(value) for value in row] for row in result],
            "columns": [column.name for column in result.columns],
            "position": number(result.position),
        }

    async def op_stream_info(
        self,
        stream: Json = None,
        name: Json = None,
        client: str = "main",
        timeout_ms: int | None = None,
    ) -> dict[str, Json]:
        which = self.stream(stream) if name is None else plain(name)
        info = await self.of(self.clients[client].stream_info(which, timeout_ms=timeout_ms))
        return {
            "stream_id": number(info.stream_id),
            "name": info.name,
            "data_class": _CLASS_NAMES[info.data_class],
            "next_offset": number(info.next_offset),
            "data_bytes": number(info.data_bytes),
            "created_ns": number(info.created_ns),
            "last_timestamp_ns": number(info.last_timestamp_ns),
            "head": blob(info.head),
        }

    async def close(self) -> None:
        for subscription in self.subscriptions.values():
            await self.of(subscription.close())
        for client in self.clients.values():
            await self.of(client.close())
