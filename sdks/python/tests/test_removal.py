"""Transfers after an erasure."""

from pathlib import Path

from kimberlite import DataClass
from kimberlite.testing import database


def test_an_import_replaces_tombstones(tmp_path: Path) -> None:
    """The export of a stream with an erased event can be imported, and keeps its offsets."""
    with database() as client:
        visits, copy = (client.create_stream(name, DataClass.PHI) for name in ("visits", "copy"))
        client.append(visits, [b"a", b"b"])
        client.erase("request-1", stream=visits, offsets=[0])
        client.export_events(visits, tmp_path / "visits.ndjson")
        client.import_events(copy, tmp_path / "visits.ndjson")
        found = [(event.type, event.data) for event in client.read(copy)]
        assert found == [("kimberlite.placeholder", b""), (None, b"b")]
