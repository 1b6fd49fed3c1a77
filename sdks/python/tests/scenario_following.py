"""The operations of scenarios for transactions, filters, followers and acting for a person."""

from __future__ import annotations

from itertools import islice, zip_longest
from typing import Any

from kimberlite import Append, AppendKey, Place
from scenario_operations import (
    Operations,
    class_of,
    conditions_of,
    filter_of,
    new_events,
    read_result,
)
from scenario_values import Json, number, plain


def streams_of(prefix: Json, data_classes: list[Json] | None) -> dict[str, Any]:
    """Returns the arguments that choose a follower's streams."""
    classes = None if data_classes is None else list(map(class_of, data_classes))
    return {"prefix": plain(prefix), "data_classes": classes}


class FollowingOperations(Operations):
    """Performs all operations of one scenario."""

    async def op_acting_for(
        self, user: Json, as_: str, purpose: Json = None, client: str = "main"
    ) -> dict[str, Json]:
        self.clients[as_] = self.clients[client].acting_for(plain(user), purpose=plain(purpose))
        return {}

    async def op_transact(
        self,
        streams: list[Json],
        counts: list[int],
        events: list[Json],
        offsets: list[Json] | None = None,
        types: list[Json] | None = None,
        subjects: list[Json] | None = None,
        event_ids: list[Json] | None = None,
        condition_subjects: list[Json] | None = None,
        condition_offsets: list[Json] | None = None,
        condition_streams: list[Json] | None = None,
        unchanged_streams: list[Json] | None = None,
        unchanged_offsets: list[Json] | None = None,
        producer_id: Json = None,
        sequence: Json = None,
        client: str = "main",
        timeout_ms: int | None = None,
        **options: Any,
    ) -> dict[str, Json]:
        rest = iter(new_events(events, types, subjects, event_ids))
        appends = [
            Append(self.stream(stream), list(islice(rest, count)), plain(offset))
            for stream, count, offset in zip_longest(streams, counts, offsets or [])
        ]
        unchanged = zip(
            map(self.stream, unchanged_streams or []), map(plain, unchanged_offsets or [])
        )
        key = None if producer_id is None else AppendKey(plain(producer_id), plain(sequence))
        checked = list(map(self.stream, condition_streams or []))
        result = await self.of(
            self.clients[client].transact(
                appends,
                unchanged=unchanged,
                key=key,
                **options,
                conditions=conditions_of(condition_subjects, condition_offsets, checked),
                timeout_ms=timeout_ms,
            )
        )
        return {
            "first_offsets": list(map(number, result.first_offsets)),
            "repeated": result.repeated,
            "timestamp_ns": number(result.timestamp_ns),
            "position": number(result.position),
        }

    async def op_read_filtered(
        self,
        stream: Json,
        from_offset: Json = 0,
        max_events: Json = 1000,
        with_types: list[Json] | None = None,
        with_subjects: list[Json] | None = None,
        client: str = "main",
        timeout_ms: int | None = None,
        **options: Any,
    ) -> dict[str, Json]:
        page = await self.of(
            self.clients[client].read(
                self.stream(stream),
                plain(from_offset),
                plain(max_events),
                **filter_of(with_types, with_subjects),
                **options,
                timeout_ms=timeout_ms,
            )
        )
        return {**read_result(page), "next_offset": number(page.resume_offset)}

    async def op_follow(
        self,
        subscription: str = "sub",
        prefix: Json = "",
        data_classes: list[Json] | None = None,
        with_types: list[Json] | None = None,
        with_subjects: list[Json] | None = None,
        from_position: Json = 0,
        from_stream: Json = 0,
        from_offset: Json = 0,
        from_now: bool = False,
        client: str = "main",
        timeout_ms: int | None = None,
        **options: Any,
    ) -> dict[str, Json]:
        place = Place(plain(from_position), self.stream(from_stream), plain(from_offset))
        self.subscriptions[subscription] = await self.of(
            self.clients[client].follow(
                "now" if from_now else place,
                **streams_of(prefix, data_classes),
                **filter_of(with_types, with_subjects),
                **options,
                timeout_ms=timeout_ms,
            )
        )
        return {}

    async def op_reader(
        self,
        name: Json,
        subscription: str = "sub",
        prefix: Json = "",
        data_classes: list[Json] | None = None,
        with_types: list[Json] | None = None,
        with_subjects: list[Json] | None = None,
        from_position: Json = 0,
        from_now: bool = False,
        client: str = "main",
        timeout_ms: int | None = None,
        **options: Any,
    ) -> dict[str, Json]:
        self.subscriptions[subscription] = await self.of(
            self.clients[client].reader(
                plain(name),
                "now" if from_now else plain(from_position),
                **streams_of(prefix, data_classes),
                **filter_of(with_types, with_subjects),
                **options,
                timeout_ms=timeout_ms,
            )
        )
        return {}

    async def op_place(self, subscription: str = "sub") -> dict[str, Json]:
        place = self.subscriptions[subscription].place
        return dict(zip(("position", "stream_id", "next_offset"), map(number, place)))

    async def op_commit(
        self, event: int, subscription: str = "sub", timeout_ms: int | None = None
    ) -> dict[str, Json]:
        handled = self.last_events[subscription][event]
        await self.of(self.subscriptions[subscription].commit(handled, timeout_ms=timeout_ms))
        return {}
