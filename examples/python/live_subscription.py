"""A subscriber that follows a stream while others write, stops, and continues where it stopped.

python live_subscription.py [ADDRESS [TOKEN CA_FILE]]
"""

from __future__ import annotations

import json
import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from kimberlite import Client, DataClass, StreamId

WRITERS, READINGS = 3, 100


@dataclass
class Progress:
    """Where to continue. The commit time reveals a restore from an older copy."""

    next_offset: int
    last_timestamp_ns: int = 0


def write(client: Client, monitor: StreamId, bed: int) -> None:
    for reading in range(READINGS):
        client.append(monitor, [json.dumps({"bed": bed, "reading": reading}).encode()])


def follow(client: Client, monitor: StreamId, at: Progress, end: int) -> None:
    """Handles the events up to an offset."""
    with client.subscribe(
        monitor, from_offset=at.next_offset, last_timestamp_ns=at.last_timestamp_ns
    ) as subscription:
        for event in subscription:
            assert event.offset == at.next_offset, "an event was skipped or repeated"
            at.next_offset, at.last_timestamp_ns = event.offset + 1, event.timestamp_ns
            if at.next_offset == end:
                break


def main(address: str, token: str | None, ca_file: str) -> None:
    with Client.connect([address], tenant_id=1, auth_token=token, tls_ca_file=ca_file) as client:
        monitor = client.create_stream("monitor", DataClass.NON_PHI)
        start = client.stream_info(monitor).next_offset
        with ThreadPoolExecutor(WRITERS) as threads:
            writers = [threads.submit(write, client, monitor, bed) for bed in range(WRITERS)]

            # Keep the progress to stop and continue later, without skipping or repeating an event.
            progress = Progress(start)
            follow(client, monitor, progress, start + WRITERS * READINGS // 2)
            print(f"stopped at offset {progress.next_offset}")
            follow(client, monitor, progress, start + WRITERS * READINGS)
            print(f"followed up to offset {progress.next_offset}")
        for writer in writers:
            writer.result()


if __name__ == "__main__":
    arguments = sys.argv[1:]
    main(
        arguments[0] if arguments else "memory:",
        arguments[1] if len(arguments) > 1 else None,
        arguments[2] if len(arguments) > 2 else "",
    )
