"""Transfers and workers after an erasure."""

import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from conftest import wait_until
from kimberlite import DataClass, Event, NewEvent, ParkEvent
from kimberlite.testing import database


def test_an_import_replaces_tombstones(tmp_path: Path) -> None:
    """The export of a stream with an erased event can be imported, and keeps its offsets."""
    with database() as client:
        visits, copy = (client.create_stream(name, DataClass.PHI) for name in ("visits", "copy"))
        client.append(visits, [b"a", b"b"])
        client.erase_offsets("request-1", visits, [0])
        client.export_events(visits, tmp_path / "visits.ndjson")
        client.import_events(copy, tmp_path / "visits.ndjson")
        found = [(event.type, event.data) for event in client.read(copy)]
        assert found == [("kimberlite.placeholder", b""), (None, b"b")]


def test_a_request_waits_for_a_replayed_event() -> None:
    """A handler that has an erased event keeps the request open, although its group has passed it."""
    stop, is_fixed, has_visit, may_finish = (threading.Event() for _ in range(4))
    with database() as client, ThreadPoolExecutor() as threads:
        visits, letters = (client.create_stream(n, DataClass.PHI) for n in ("visits", "letters"))

        def write_letter(event: Event) -> None:
            if not is_fixed.is_set():
                raise ParkEvent
            has_visit.set()
            may_finish.wait()
            client.append(letters, [NewEvent(b"letter", subject=event.subject)])

        def blockers() -> list[object]:
            return [row["blocker"] for row in client.query("SELECT blocker FROM _erasures")]

        client.append(visits, [NewEvent(b"visit", subject="patient/7")])
        worker = threads.submit(client.consume, "g", write_letter, prefix="visits", stop=stop)
        try:
            wait_until(lambda: client.list_readers() and client.group_status("g").parked)
            is_fixed.set()
            client.replay_parked("g")
            wait_until(has_visit.is_set)
            client.erase_subjects("request-1", ["patient/7"])
            # The blocker `worker` lasts only as long as a lease.
            wait_until(lambda: blockers() != ["worker"])
            assert blockers() == ["reader"]
            may_finish.set()
            wait_until(lambda: "new_events" in blockers())
        finally:
            may_finish.set()
            stop.set()
        worker.result()
