"""The step ``consume`` of scenarios."""

from __future__ import annotations

import threading

from kimberlite import Event, RemovalNotice
from scenario_operations import Operations
from scenario_values import Json, plain


class WorkerOperations(Operations):
    """Runs one worker for a number of calls."""

    async def op_consume(
        self,
        name: Json,
        prefix: str = "",
        wanted: int = 1,
        fail_offsets: list[int] | None = None,
        removals: bool = False,
        partitions: int = 0,
        max_attempts: int = 0,
        backoff_ms: int = 0,
        max_backoff_ms: int = 0,
        client: str = "main",
        timeout_ms: int | None = None,
    ) -> dict[str, Json]:
        stop, failing = threading.Event(), list(fail_offsets or [])
        offsets, notices = list[int](), list[RemovalNotice]()

        def handle(item: Event | RemovalNotice) -> None:
            if len(offsets) + len(notices) + 1 == wanted:
                stop.set()
            if isinstance(item, RemovalNotice):
                notices.append(item)
                return
            offsets.append(item.offset)
            if item.offset in failing:
                failing.remove(item.offset)
                raise ValueError

        await self.of(
            self.clients[client].consume(
                plain(name),
                handle,
                prefix=prefix,
                on_removal=handle if removals else None,
                stop=stop,
                partitions=partitions,
                max_attempts=max_attempts,
                backoff_ms=backoff_ms,
                max_backoff_ms=max_backoff_ms,
                timeout_ms=timeout_ms,
            )
        )
        ranges = [range(r.first_offset, r.end_offset) for one in notices for r in one.ranges]
        return {"offsets": offsets, "removed_offsets": [at for one in ranges for at in one]}
