"""Counts the requests of backup runs to a bucket, while the backup is new and when it is old."""

import os
import subprocess
import time

from comparison.bucket import Bucket
from comparison.observations import Observations, Side
from comparison.servers import TOKEN, Server
from kimberlite import Client, DataClass

ENTRIES = 2100
INTERVAL_MS = 10
# A continuous backup reports new events within 60 intervals.
REPORT_S = 3 * 60 * INTERVAL_MS / 1000
REPORTS = 3
BACKUP = ["backup", "s3://backups/clinic"]


def observe(side: Side, seen: Observations) -> None:
    bucket = Bucket()
    os.environ.update(bucket.environment())
    with Server(side.programs, side.directory) as server:
        server.start()
        with server.connect() as client:
            client.create_stream("visits", DataClass.NON_PHI)
            for _ in range(ENTRIES):
                client.append("visits", [b"{}"])
            for _ in range(2):
                server.cli(*BACKUP, "--renew", "now", online=True)
            _measure("new", server, client, bucket, seen)
            _add_superseded_directories(bucket)
            _measure("old", server, client, bucket, seen)


def _add_superseded_directories(bucket: Bucket) -> None:
    """Adds as many as a continuous backup would have left after half a million entries."""
    with bucket.lock:
        roots = [key.removesuffix("/header") for key in bucket.objects if key.endswith("/header")]
        for root in roots:
            for start in range(2, 2000):
                bucket.objects[f"{root}/small/{start:020}/object"] = b""


def _measure(age: str, server: Server, client: Client, bucket: Bucket, seen: Observations) -> None:
    before = bucket.requests.total()
    server.cli(*BACKUP, online=True)
    seen.costs[f"a run, {age} backup"] = {"bucket requests": bucket.requests.total() - before}

    command = [str(server.programs / "kimberlite"), *BACKUP, "--follow"]
    command += ["--every", f"{INTERVAL_MS}ms", "--address", server.address, "--token", TOKEN]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as follower:
        try:
            assert follower.stdout
            follower.stdout.readline()
            time.sleep(REPORT_S)
            # The other requests recur with every interval, so their number depends on the time.
            before = bucket.requests["LIST"]
            for _ in range(REPORTS):
                client.append("visits", [b"{}"])
                time.sleep(REPORT_S)
            if follower.poll() is not None:
                raise ChildProcessError("the continuous backup has exited")
        finally:
            follower.kill()
    listings = bucket.requests["LIST"] - before
    seen.costs[f"{REPORTS} reports, {age} backup"] = {"bucket requests": listings}
