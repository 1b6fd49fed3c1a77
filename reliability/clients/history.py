"""Appends to and reads one stream on request; reliability/src/callers.rs describes the lines.

python history.py ADDRESS TOKEN STREAM TIMEOUT_MS
"""

from __future__ import annotations

import sys

from kimberlite import Client, KimberliteError

FNV_OFFSET = 0xCBF29CE484222325
FNV_PRIME = 0x100000001B3


def extend(digest: int, event: bytes) -> int:
    """Extends an FNV-1a hash by one event."""
    for byte in event:
        digest = (digest ^ byte) * FNV_PRIME & 0xFFFFFFFFFFFFFFFF
    return digest


def main() -> None:
    address, token, stream_id, timeout_ms = sys.argv[1:]
    stream = int(stream_id)
    length, digest = 0, FNV_OFFSET
    with Client.connect(
        [address], 1, token, keepalive_ms=1_000, timeout_ms=int(timeout_ms)
    ) as client:
        print("ready", flush=True)
        for line in sys.stdin:
            try:
                if line == "read\n":
                    page = client.read(stream, length, 100_000)
                    for data in page.payloads():
                        digest = extend(digest, data)
                    length += len(page)
                    answer = f"read {length} {digest}"
                else:
                    answer = f"offset {client.append(stream, [int(line).to_bytes(8, 'little')])}"
            except KimberliteError as error:
                answer = f"{'error' if error.append_key is None else 'unknown'} {error.name}"
            print(answer, flush=True)


main()
