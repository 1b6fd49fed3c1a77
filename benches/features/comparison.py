"""Compares Kimberlite with a peer in alternating turns, and formats the results."""

import math
import os
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Enum
from functools import partial
from statistics import median

from servers import Database
from timing import (
    Cost,
    duration,
    markdown,
    median_cost,
    progress,
    timed,
    wait_until_idle,
    with_children,
)


class Metric(Enum):
    TIME = "elapsed time"
    SERVER_CPU = "server CPU"
    CPU = "client and server CPU"

    def of(self, cost: Cost) -> float:
        match self:
            case Metric.TIME:
                return cost.elapsed
            case Metric.SERVER_CPU:
                return cost.server_cpu
            case Metric.CPU:
                return cost.cpu


@dataclass(frozen=True)
class Side:
    """`work` and `prepare` get the number of the round. Only `work` is timed."""

    name: str
    database: Database
    work: Callable[[int], object]
    prepare: Callable[[int], object] | None = None
    client_pid: int | None = None


@dataclass(frozen=True)
class Row:
    title: str
    peer: str
    metric: str
    ours: str
    theirs: str
    ratio: str
    target: str
    is_missed: bool
    costs: tuple[Cost, Cost] | None = None


def compare(
    title: str,
    sides: tuple[Side, Side],
    *,
    metric: Metric,
    target: float | None,
    rounds: int,
    count: int = 1,
) -> Row:
    """Runs a warm-up round and `rounds` more. Each does `count` calls or events on each side."""
    os.sync()
    costs: tuple[list[Cost], list[Cost]] = [], []
    for number in range(rounds + 1):
        results = []
        for index in [0, 1] if number % 2 == 0 else [1, 0]:
            result, cost = take_turn(sides[index], number)
            results.append(result)
            if number > 0:
                costs[index].append(cost.per(count))
        if results[0] != results[1] or not results[0]:
            raise RuntimeError(
                f"{title}: the results are {results[0]!s:.300} and {results[1]!s:.300}"
            )
    ratio = median(metric.of(ours) / metric.of(theirs) for ours, theirs in zip(*costs, strict=True))
    ours, theirs = map(median_cost, costs)
    row = Row(
        title,
        sides[1].name,
        metric.value,
        duration(metric.of(ours)),
        duration(metric.of(theirs)),
        # Rounding up keeps a ratio from looking better than it is.
        f"{math.ceil(ratio * 100) / 100:.2f}",
        "none" if target is None else f"{target:g}",
        target is not None and ratio > target,
        (ours, theirs),
    )
    progress(f"{title}, versus {row.peer}: {row.ratio} ({row.ours} / {row.theirs})")
    return row


def take_turn(side: Side, number: int) -> tuple[object, Cost]:
    if side.prepare is not None:
        side.prepare(number)
    servers = with_children(side.database.pids)
    wait_until_idle(servers)
    return timed(partial(side.work, number), servers, side.client_pid)


def summary(rows: Sequence[Row]) -> str:
    def verdict(row: Row) -> str:
        if row.target == "none":
            return row.target
        return f"**{row.target}, missed**" if row.is_missed else f"{row.target}, met"

    return markdown(
        ["work", "peer", "measure", "Kimberlite", "the peer", "ratio", "target"],
        [[r.title, r.peer, r.metric, r.ours, r.theirs, r.ratio, verdict(r)] for r in rows],
    )


def details(rows: Sequence[Row]) -> str:
    lines = []
    for row in rows:
        if row.costs is not None:
            times = [(cost.elapsed, cost.client_cpu, cost.server_cpu) for cost in row.costs]
            cells = [" / ".join(map(duration, pair)) for pair in zip(*times, strict=True)]
            lines.append([row.title, row.peer, *cells])
    table = markdown(["work", "peer", "elapsed time", "client CPU", "server CPU"], lines)
    return f"## Details\n\nEach cell has Kimberlite's time / the peer's.\n\n{table}"
