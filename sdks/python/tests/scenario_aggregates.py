"""The scenario driver's call ``aggregate``, whose state is the sum of the events' amounts."""

import asyncio
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from functools import partial
from typing import Any

import kimberlite
from kimberlite.typed import Aggregate, EventCodec, Snapshot, execute_all, execute_all_async

EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)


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


CODEC: EventCodec[Any] = EventCodec(
    {"added": Added, "closed": Closed},
    upcasters={"ended": ("closed", lambda old: {"amount": old["total"]})},
)


def no_copy(_total: int) -> int:
    raise TypeError("this state cannot be copied")


def selection(a: dict[str, Any], prefix: str) -> dict[str, Any]:
    """Returns the subject and the snapshot of the step's own part, or of the other one."""
    subject, snapshot = a.get(f"{prefix}subject"), None
    if f"{prefix}snapshot" in a:
        total, *numbers, version, whole = a[f"{prefix}snapshot"]
        snapshot = Snapshot(total, a[f"{prefix}stream"], subject, *numbers)
        snapshot.version, snapshot.whole = version, bool(whole)
    return {"subject": subject, "snapshot": snapshot}


def part_of(total: Aggregate[int, Any], a: dict[str, Any], prefix: str) -> Any:
    stream = a[f"{prefix}stream"]
    if a.get(f"{prefix}append_only"):
        return total.append_only(stream, subject=a.get(f"{prefix}subject"))
    return total.part(stream, expected_version=a.get(f"{prefix}if_version"), **selection(a, prefix))


def decision(a: dict[str, Any], total: int) -> list[list[Any]]:
    """Returns the events of the other part, of the step's own, and of any stray one."""
    if total < a.get("reject_below", 0):
        raise kimberlite.InvalidArgumentError("insufficient")
    if total < a.get("skip_below", 0):
        return [[], []]
    own = [*([Closed(total)] if a.get("close") else []), *map(Added, a["add"])]
    lists: list[list[Any]] = [list(map(Added, a.get("other_add", []))), own]
    return [*lists, [Added(1)]] if a.get("stray") else lists


async def run_aggregate(client: Any, a: dict[str, Any], dispatch: Any) -> Any:
    total: Aggregate[int, Any] = Aggregate(
        CODEC,
        int,
        evolve,
        copy=no_copy if a.get("without_copy") else int,
        max_attempts=a["max_attempts"],
        skip_removed=a["skip_removed"],
        summary_type="closed" if a.get("summaries") else None,
    )
    call: dict[str, Any] = {"timeout_ms": a.get("timeout_ms")}
    command: dict[str, Any] = {
        "request_id": a.get("request_id"),
        "fingerprint": a.get("fingerprint"),
        "metadata": a.get("command_metadata"),
        **call,
    }
    decided_on: list[int] = []
    nested = list(a["during_decide"])

    async def decide(*totals: int | None) -> Any:
        if nested:
            step = nested.pop(0)
            await dispatch(step["op"], step["args"])
        decided_on.extend(one for one in totals if one is not None)
        lists = decision(a, totals[-1] or 0)
        return lists[1] if len(totals) == 1 else lists

    async def run(blocking: Any, of_asyncio: Any) -> Any:
        if isinstance(client, kimberlite.AsyncClient):
            return await of_asyncio(decide)
        # A thread cannot run a second event loop.
        return await asyncio.to_thread(blocking, lambda *totals: asyncio.run(decide(*totals)))

    if "other_stream" in a:
        parts = [part_of(total, a, "other_"), part_of(total, a, "")]
        calls = [partial(f, client, parts, **command) for f in (execute_all, execute_all_async)]
        _, s = await run(*calls)
    elif "add" in a:
        options = {"expected_version": a.get("if_version"), **selection(a, ""), **command}
        executes = total.execute, total.execute_async
        s = await run(*(partial(f, client, a["stream"], **options) for f in executes))
    else:
        options = {"as_of": a.get("as_of"), **selection(a, ""), **call}
        if "as_of_time_ns" in a:
            options["as_of"] = EPOCH + timedelta(microseconds=a["as_of_time_ns"] // 1000)
        if isinstance(client, kimberlite.AsyncClient):
            s = await total.load_async(client, a["stream"], **options)
        else:
            s = total.load(client, a["stream"], **options)
    last = [s.last_offset, s.last_timestamp_ns, s.version, int(s.whole)]
    result = [s.commit_position, s.repeated] if "add" in a else [0, False]
    return [[s.state or 0, s.resume_offset, s.position, s.event_count, *last], decided_on, *result]
