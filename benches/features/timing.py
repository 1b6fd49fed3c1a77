"""Measures elapsed time and the CPU time of processes, and formats figures."""

import os
import resource
import sys
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from statistics import median

IDLE_INTERVAL_S = 0.015
IDLE_CPU_S = 0.001
IDLE_TIMEOUT_S = 300


@dataclass(frozen=True)
class Cost:
    """All times are in seconds."""

    elapsed: float
    client_cpu: float
    server_cpu: float

    @property
    def cpu(self) -> float:
        return self.client_cpu + self.server_cpu

    def per(self, count: int) -> Cost:
        return Cost(self.elapsed / count, self.client_cpu / count, self.server_cpu / count)


def median_cost(costs: Sequence[Cost]) -> Cost:
    return Cost(
        median(cost.elapsed for cost in costs),
        median(cost.client_cpu for cost in costs),
        median(cost.server_cpu for cost in costs),
    )


def process_cpu(pid: int) -> float:
    """The CPU time of all of a process's threads, including those that have exited."""
    # Python has no clock_getcpuclockid, which returns this id on Linux.
    return time.clock_gettime((~pid << 3) | 2)


def with_children(pids: Sequence[int]) -> list[int]:
    """PostgreSQL does its work in child processes."""
    found = list(pids)
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with suppress(FileNotFoundError, ProcessLookupError):
            parent = stat.read_bytes().rpartition(b") ")[2].split()[1]
            if int(parent) in pids:
                found.append(int(stat.parent.name))
    return found


def cpu_by_process(pids: Iterable[int]) -> dict[int, float]:
    """Leaves out the processes that have exited, such as the backend of a closed connection."""
    times = {}
    for pid in pids:
        with suppress(OSError):
            times[pid] = process_cpu(pid)
    return times


def cpu_since(before: dict[int, float]) -> float:
    return sum(seconds - before[pid] for pid, seconds in cpu_by_process(before).items())


def finished_children_cpu() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def wait_until_idle(pids: Sequence[int]) -> None:
    """Waits for background work, so that it does not count against the next measurement."""
    deadline = time.monotonic() + IDLE_TIMEOUT_S
    idle_intervals = 0
    # One quiet interval could be a wait for the disk.
    while idle_intervals < 2:
        if time.monotonic() > deadline:
            raise TimeoutError(f"a server is still busy after {IDLE_TIMEOUT_S} seconds")
        before = cpu_by_process(pids)
        time.sleep(IDLE_INTERVAL_S)
        is_idle = cpu_since(before) < IDLE_CPU_S and not any(map(is_runnable, pids))
        idle_intervals = idle_intervals + 1 if is_idle else 0


def is_runnable(pid: int) -> bool:
    """Whether a thread waits for a core or for the disk, which takes no CPU time."""
    for stat in Path(f"/proc/{pid}/task").glob("*/stat"):
        with suppress(FileNotFoundError, ProcessLookupError):
            if stat.read_bytes().rpartition(b") ")[2].startswith((b"R", b"D")):
                return True
    return False


def timed[T](
    work: Callable[[], T], servers: Sequence[int], client: int | None = None
) -> tuple[T, Cost]:
    """Runs `work`, and waits for the background work that it causes, whose CPU time counts too.

    The client is the given process, or else this one and the programs that `work` runs.
    """
    servers_before = cpu_by_process(servers)
    client_before = process_cpu(client or os.getpid()) + finished_children_cpu()
    start = time.perf_counter()
    result = work()
    elapsed = time.perf_counter() - start
    client_cpu = process_cpu(client or os.getpid()) + finished_children_cpu() - client_before
    wait_until_idle(servers)
    return result, Cost(elapsed, client_cpu, cpu_since(servers_before))


def short(figure: float) -> str:
    """Three significant digits, or all digits before the decimal point."""
    if figure >= 99.95:
        return f"{figure:,.0f}"
    return f"{figure:.1f}" if figure >= 9.995 else f"{figure:.2f}"


def duration(seconds: float) -> str:
    if seconds >= 1:
        return f"{short(seconds)} s"
    return f"{short(seconds * 1e3)} ms" if seconds >= 1e-3 else f"{short(seconds * 1e6)} µs"


def markdown(columns: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = [columns, ["---"] * len(columns), *rows]
    return "".join(f"| {' | '.join(cells)} |\n" for cells in lines)


def progress(text: str) -> None:
    print(f"  {text}", file=sys.stderr, flush=True)
