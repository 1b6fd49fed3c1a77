"""Replaces a cluster member during each kind of background work, and counts the join's bytes.

The work is paced by the bytes that the members exchange, and so is the limit of a join. Neither
depends on the speed of the machine.
"""

import shutil
from collections.abc import Callable
from contextlib import ExitStack

from comparison.observations import Observations, Side
from comparison.proxy import Network
from comparison.servers import (
    SEGMENT_BYTES,
    TIMEOUT_S,
    TOKEN,
    Server,
    cluster_section,
    create_certificates,
    reserve_port,
    wait_until,
)
from kimberlite import Client, DataClass, NewEvent

# A smaller database would be replicated entry by entry, and never copied as files.
DATABASE_BYTES = SEGMENT_BYTES * 5 // 2
EVENT_BYTES = 20_000
SUBJECTS = 100
BYTES_PER_STEP = DATABASE_BYTES // 3
MAX_BYTES = DATABASE_BYTES * 4


class Cluster:
    def __init__(self, side: Side, stack: ExitStack) -> None:
        self.network, self.random = Network(), side.random("joins")
        self.erasable = self.random.sample(range(SUBJECTS), SUBJECTS)
        create_certificates(side.directory)
        listening = [reserve_port() for _ in range(3)]
        proxies = [self.network.proxy(port) for port in listening]
        self.members: dict[str, Server] = {}
        for proxy, port in zip(proxies, listening, strict=True):
            section = cluster_section(proxy, port, proxies)
            server = Server(side.programs, side.directory, f"member-{port}", cluster=section)
            self.members[f"127.0.0.1:{proxy}"] = stack.enter_context(server)
            server.spawn()
        self.wait_for_members()
        addresses = [server.address for server in self.members.values()]
        client = Client.connect(addresses, 1, TOKEN, timeout_ms=TIMEOUT_S * 1000)
        self.client = stack.enter_context(client)
        self.client.create_stream("visits", DataClass.PHI)
        self.joining = ""

    def wait_for_members(self) -> None:
        def is_complete(server: Server) -> bool:
            return server.is_ready() and server.metrics().get("cluster_voters") == 3

        wait_until("three voters", lambda: all(map(is_complete, self.members.values())))

    def append(self, events: int = 5) -> None:
        subjects = self.random.sample(range(SUBJECTS), events)
        batch = [NewEvent(self.random.randbytes(EVENT_BYTES), subject=f"p-{s}") for s in subjects]
        self.client.append("visits", batch)

    def erase(self) -> None:
        subject = f"p-{self.erasable.pop()}"
        self.client.erase_subject(f"request {len(self.erasable)}", subject)

    def compact(self) -> None:
        def is_compacted() -> bool:
            members = self.client.removal_status(compact=True).members
            return all(member.is_removed for member in members if member.name != self.joining)

        wait_until("compaction", is_compacted)

    def join(self, work: list[Callable[[], None]]) -> dict[str, int]:
        """Empties a follower, and repeats the work until it has caught up or exceeds the limit."""
        self.joining, member = next(
            item for item in self.members.items() if not item[1].metrics()["cluster_is_leader"]
        )
        member.stop()
        shutil.rmtree(member.data)
        network = self.network
        network.transferred = 0
        member.spawn()
        is_ready = False
        while not is_ready and network.transferred < MAX_BYTES:
            network.slow_from = network.transferred + BYTES_PER_STEP
            wait_until(
                "the join to progress",
                lambda: member.is_ready() or network.transferred >= network.slow_from,
            )
            if not (is_ready := member.is_ready()):
                for step in self.random.sample(work, len(work)):
                    step()
        metric = "bytes transferred during work" if work else "bytes transferred"
        costs = {metric: network.transferred, "unfinished": int(not is_ready)}
        network.slow_from = float("inf")
        self.wait_for_members()
        return costs


def observe(side: Side, seen: Observations) -> None:
    with ExitStack() as stack:
        cluster = Cluster(side, stack)
        for _ in range(DATABASE_BYTES // (SUBJECTS * EVENT_BYTES)):
            cluster.append(SUBJECTS)
        # Each join adds one kind of work to those of the one before it.
        work: list[Callable[[], None]] = []
        seen.costs["a quiet join"] = cluster.join(work)
        for added in [cluster.append, cluster.erase], [cluster.compact]:
            work += added
            names = ", ".join(step.__name__ for step in work)
            seen.costs[f"a join during {names}"] = cluster.join(work)
