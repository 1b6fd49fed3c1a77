"""Upgrades a directory, uses one feature with the new build, and reopens it with the old build.

Going back is not supported, but it happens by mistake. The old build must then reject the
directory, unless it reads the same events.
"""

import json
import shutil
import zlib
from functools import partial
from pathlib import Path

from comparison.observations import Observations, Side
from comparison.servers import Server
from kimberlite import Client, DataClass, NewEvent


def prepare(side: Side, seen: Observations) -> None:
    """Creates the directory that every feature starts from."""
    (side.shared / "original").mkdir()
    with Server(side.programs, side.shared / "original") as server:
        server.start()
        for tenant in 1, 2:
            with server.connect(tenant) as client:
                for name, data_class in ("visits", DataClass.PHI), ("readings", DataClass.NON_PHI):
                    events = [NewEvent(b'{"n": %d}' % n, subject=f"p-{n // 2}") for n in range(6)]
                    client.append(name, events, create_stream=data_class)
        server.stop()


def use(side: Side, seen: Observations) -> None:
    # The old SDK may lack names that the features import.
    from comparison.features import FEATURES, Usage

    def use_one(name: str, directory: Path) -> str:
        shutil.copytree(side.shared / "original", directory)
        with Server(side.programs, directory) as server:
            server.start()
            usage = Usage(server, server.connect())
            try:
                FEATURES[name](usage)
                events = _events(usage.client)
            finally:
                usage.client.close()
            server.stop()
        (directory / "feature.json").write_text(json.dumps([name, usage.reopened]))
        return events

    for number, name in enumerate(FEATURES):
        seen.record(name, partial(use_one, name, side.shared / f"feature-{number}"))


def reopen(side: Side, seen: Observations) -> None:
    def reopen_one(directory: Path, settings: dict[str, str]) -> str:
        with Server(side.programs, directory, **settings) as server:
            server.start()
            with server.connect() as client:
                events = _events(client)
                client.append("after going back", [b"{}"], create_stream=DataClass.NON_PHI)
                for stream in client.streams():
                    client.verify(stream.stream_id)
            # A checkpoint hides the entries before it, which this build may have to replay one day.
            server.stop(kill=True)
            for checkpoint in server.data.glob("state-*"):
                checkpoint.unlink()
            server.start()
            return events

    for file in side.shared.glob("*/feature.json"):
        name, settings = json.loads(file.read_text())
        seen.record(name, partial(reopen_one, file.parent, settings))


def _events(client: Client) -> str:
    """Describes all events, apart from the audit trail, which every read extends."""
    names = sorted(stream.name for stream in client.streams() if stream.name != "_audit")
    return "; ".join(
        f"{name} {e.offset} {e.timestamp_ns} {e.type} {e.subject} {e.event_id} {e.metadata} "
        f"{zlib.crc32(e.data)}"
        for name in names
        for e in client.events(name, skip_expired=True)
    )
