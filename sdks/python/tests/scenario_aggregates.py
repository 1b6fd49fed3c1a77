"""The scenario driver's call ``aggregate``, whose state is the sum of the events' amounts."""

import asyncio
from dataclasses import dataclass
from functools import partial
from typing import Any

import kimberlite
from kimberlite.typed import Aggregate, EventCodec, Snapshot, execute_all, execute_all_async


@dataclass
class Added:
    amount: int


@dataclass
class Closed:
    amount: int


def evolve(total: int, event: Any) -> int:
    if event == Added(13):
        raise kimberlite.InvalidArgumentError("rejected")
    return int(event.amount) + (total if isinstance(event, Added) else 0)


def no_copy(_total: int) -> int:
    raise TypeError("this state cannot be copied")


async def run_aggregate(client: Any, a: dict[str, Any], dispatch: Any) -> Any:
    total: Aggregate[int, Any] = Aggregate(
        EventCodec({"added": Added, "closed": Closed}),
        int,
        evolve,
        copy=no_copy if a.get("without_copy") else int,
        max_attempts=a["max_attempts"],
        skip_removed=a["skip_removed"],
        summary_type="closed" if a.get("summaries") else None,
    )
    stream = a["stream"]
    own: dict[str, Any] = {"subject": a.get("subject"), "snapshot": None}
    if "snapshot" in a:
        own["snapshot"] = Snapshot(a["snapshot"][0], stream, a.get("subject"), *a["snapshot"][1:])
    call: dict[str, Any] = {"timeout_ms": a.get("timeout_ms")}
    command: dict[str, Any] = {
        "request_id": a.get("request_id"),
        "metadata": a.get("command_metadata"),
        **call,
    }
    decided_on: list[int] = []
    nested = list(a["during_decide"])

    async def decide(*totals: int) -> Any:
        if nested:
            step = nested.pop(0)
            await dispatch(step["op"], step["args"])
        decided_on.extend(totals)
        events = [*([Closed(totals[-1])] if a.get("close") else []), *map(Added, a["add"])]
        return events if len(totals) == 1 else [map(Added, a.get("other_add", [])), events]

    async def run(blocking: Any, of_asyncio: Any) -> Any:
        if isinstance(client, kimberlite.AsyncClient):
            return await of_asyncio(decide)
        # A thread cannot run a second event loop.
        return await asyncio.to_thread(blocking, lambda *totals: asyncio.run(decide(*totals)))

    async def load(as_of: Any) -> Any:
        if isinstance(client, kimberlite.AsyncClient):
            return await total.load_async(client, stream, as_of=as_of, **own, **call)
        return total.load(client, stream, as_of=as_of, **own, **call)

    if "other_stream" in a:
        other = total.part(a["other_stream"], subject=a.get("other_subject"))
        parts = [other, total.part(stream, **own)]
        calls = [partial(f, client, parts, **command) for f in (execute_all, execute_all_async)]
        _, s = await run(*calls)
    elif "add" in a:
        version = (await load(a["if_version_at"])).version if "if_version_at" in a else None
        options: dict[str, Any] = {"expected_version": version, **own, **command}
        executes = total.execute, total.execute_async
        s = await run(*(partial(f, client, stream, **options) for f in executes))
    else:
        s = await load(a.get("as_of"))
    last = [s.last_offset, s.last_timestamp_ns]
    result = [s.commit_position, s.repeated] if "add" in a else [0, False]
    return [[s.state, s.resume_offset, s.position, s.event_count, *last], decided_on, *result]
