"""Imports and exports: file contents, interruptions at any point, progress, and both clients."""

from __future__ import annotations

import asyncio
import gzip
import io
import json
import re
import sys
import threading
from collections.abc import AsyncIterator, Iterator
from datetime import timedelta
from pathlib import Path
from typing import Any, Callable

import pytest

from conftest import run_python
from kimberlite import (
    AsyncClient,
    Client,
    DataClass,
    InvalidArgumentError,
    LimitExceededError,
    NewEvent,
    OffsetMismatchError,
    OffsetOutOfRangeError,
    Progress,
    RemovedError,
    StreamId,
    StreamNotFoundError,
    Transferred,
    _ndjson,
)

FIXTURE = Path(__file__).resolve().parents[3] / "test-fixtures" / "events.ndjson"
ODD = [bytes(range(256)), b"", "grüße \u2028 \x9b\x7f".encode(), b'a"\\\n', b"\xff" * 300_000]


def payloads(client: Client, stream: StreamId) -> list[bytes]:
    return [event.data for event in client.events(stream)]


def other(client: Client, name: str = "other") -> StreamId:
    return client.create_stream(name, DataClass.NON_PHI)


def lines(count: int, start: int = 0) -> bytes:
    return b"".join(b'{"data":"event %d"}\n' % n for n in range(start, start + count))


def events(count: int, start: int = 0) -> list[bytes]:
    return [b"event %d" % n for n in range(start, start + count)]


def test_lines_equal_those_of_the_command(client: Client, stream: StreamId) -> None:
    """Apart from offsets and commit times, events are written exactly as in the fixture."""
    client.import_events(stream, FIXTURE)
    file = io.BytesIO()
    client.export_events(stream, file)
    place = re.compile(rb'(?m)^\{"offset":\d+,"timestamp":"[^"]+",')
    assert place.sub(b"", file.getvalue()) == place.sub(b"", FIXTURE.read_bytes())
    written = file.getvalue().splitlines()
    assert [(json.loads(line)["offset"], _ndjson.commit_ns(line)) for line in written] == [
        (event.offset, event.timestamp_ns) for event in client.events(stream)
    ]


class Unbuffered(io.RawIOBase):
    """Accepts only a part of each write, like a socket, and nothing beyond its capacity."""

    def __init__(self, capacity: int) -> None:
        self.capacity = capacity
        self.content = b""
        self.largest_write = 0

    def write(self, data: Any, /) -> int | None:
        self.largest_write = max(self.largest_write, len(data))
        part = data[: min(300_000, self.capacity - len(self.content))]
        self.content += part
        return len(part) or None


def test_a_large_page_is_written_in_pieces(client: Client, stream: StreamId) -> None:
    """The lines of a page are not all in memory at once, and a short write loses none of them."""
    client.append(stream, [NewEvent(bytes(50_000), subject=str(n)) for n in range(12)])
    file: Any = Unbuffered(capacity=4 << 20)
    assert client.export_events(stream, file, to_offset=11).events == 11
    written = [json.loads(line) for line in file.content.splitlines()]
    assert [(line["offset"], line["subject"], line["data"]) for line in written] == [
        (n, str(n), "\0" * 50_000) for n in range(11)
    ]
    assert file.largest_write < len(file.content) / 2
    small: Any = Unbuffered(capacity=1000)
    with pytest.raises(BlockingIOError):
        client.export_events(stream, small)


def test_an_export_without_the_accelerator() -> None:
    """The library also writes the lines for an interpreter that cannot use native builtins."""
    code = r"""
import io
from kimberlite import Client, DataClass, _accelerator
assert _accelerator._bind is None
with Client.connect(["memory:"], 1) as client:
    client.create_stream("s", DataClass.NON_PHI)
    client.append("s", [b"\x1b", b"\xff"])
    file = io.BytesIO()
    client.export_events("s", file)
ends = [line.partition(b'Z",')[2] for line in file.getvalue().splitlines()]
assert ends == [rb'"data":"\u001b"}', b'"data_base64":"/w=="}'], ends
"""
    run_python(code, KIMBERLITE_PURE_PYTHON="1")


def test_export_and_import(client: Client, stream: StreamId, tmp_path: Path) -> None:
    """Events that are exported and imported again stay the same, with a file name, an open file, a
    compressed file and an iterable."""
    client.append(stream, ODD)
    path = tmp_path / "events.ndjson"
    assert client.export_events(stream, path) == Transferred(client.read(stream)[0].offset, 5, 5)
    packed = tmp_path / "events.ndjson.gz"
    with gzip.open(packed, "wb") as file:
        assert client.export_events(stream, file).events == 5
    assert gzip.decompress(packed.read_bytes()) == path.read_bytes()

    assert client.export_events(stream, tmp_path / "named.gz").events == 5
    assert gzip.decompress((tmp_path / "named.gz").read_bytes()) == path.read_bytes()
    utf16 = tmp_path / "utf16.ndjson"
    utf16.write_bytes(path.read_text(encoding="utf-8").encode("utf-16"))

    def imported(source: Any) -> None:
        target = other(client, f"copy_{threading.get_ident()}_{len(client.streams())}")
        client.append(target, [b"earlier"])
        done = client.import_events(target, source)
        assert (done.first_offset, done.events, done.new_events) == (1, 5, 5)
        assert payloads(client, target)[1:] == ODD

    imported(path)
    imported(str(path))
    imported(packed)
    imported(utf16)
    imported(io.BytesIO(path.read_bytes().replace(b"\n", b"\n \r\n")))
    with gzip.open(packed, "rb") as file:
        imported(file)
    imported(ODD)
    imported(bytearray(event) for event in ODD)
    imported(event.data for event in client.events(stream))


def test_an_import_takes_little_memory(client: Client, stream: StreamId) -> None:
    """An import reads at most two batches ahead of what it has appended, and the size of a batch is
    limited in bytes too."""
    taken = 0

    def source() -> Iterator[bytes]:
        nonlocal taken
        for _ in range(40):
            assert taken - client.stream_info(stream).next_offset < 10
            taken += 1
            yield bytes(1_000_000)

    assert client.import_events(stream, source()).events == taken == 40
    few = client.import_events(other(client), iter(events(100)), batch_events=7)
    assert few.events == 100


def test_an_import_can_be_continued(client: Client, stream: StreamId, tmp_path: Path) -> None:
    """After an interruption at any batch, the next import adds each missing event once. It
    continues at the end of a source that has grown, and changes nothing if the source is
    complete."""
    path = tmp_path / "in.ndjson"
    path.write_bytes(lines(50))

    class InterruptedHereError(Exception):
        pass

    def interrupt(progress: Progress) -> None:
        if progress.events < 50:
            raise InterruptedHereError

    client.append(stream, [b"earlier"])
    again: dict[str, Any] = {"first_offset": 1, "batch_events": 7}
    for _ in range(7):
        before = client.stream_info(stream).next_offset
        with pytest.raises(InterruptedHereError):
            client.import_events(stream, path, progress=interrupt, **again)
        assert client.stream_info(stream).next_offset == max(before, 8)
        client.append(stream, events(4, client.stream_info(stream).next_offset - 1))
    done = client.import_events(stream, path, first_offset=1)
    assert done.first_offset + done.events == 51
    assert payloads(client, stream) == [b"earlier", *events(50)]
    assert client.import_events(stream, events(50), first_offset=1).new_events == 0
    path.write_bytes(lines(60))
    assert client.import_events(stream, path, first_offset=1).new_events == 10
    client.append(stream, [b"later"])
    assert client.import_events(stream, path, first_offset=1).new_events == 0
    assert payloads(client, stream) == [b"earlier", *events(60), b"later"]


def test_an_import_after_a_sudden_end(tmp_path: Path) -> None:
    """If a process dies during an import, the next import continues where it stopped."""
    (tmp_path / "in.ndjson").write_bytes(lines(1000))
    code = f"""
import os
from kimberlite import Client, DataClass
client = Client.connect([{f"embedded:{tmp_path}/db"!r}], 1)
stream = client.create_stream("s", DataClass.NON_PHI)
client.import_events(stream, {str(tmp_path / "in.ndjson")!r}, first_offset=0, batch_events=10,
                     progress=lambda p: p.events == DEATH and os._exit(0))
"""
    for death in (10, 20, 500):
        run_python(code.replace("DEATH", str(death)))
    with Client.connect([f"embedded:{tmp_path}/db"], 1) as client:
        stream = client.stream_info("s").stream_id
        assert client.stream_info(stream).next_offset == 500
        done = client.import_events(stream, tmp_path / "in.ndjson", first_offset=0)
        assert done == Transferred(done.first_offset, 1000, 500)
        assert payloads(client, stream) == events(1000)


def test_an_import_refuses_a_mismatch(client: Client, stream: StreamId) -> None:
    """An import fails with OffsetMismatchError, without appending anything, if the source differs,
    another client appends meanwhile, or the stream is too short."""
    client.append(stream, events(10))
    with pytest.raises(
        OffsetMismatchError, match="at offset 7 differs from the source's"
    ) as refused:
        client.import_events(stream, [*events(7), b"else", *events(9)], first_offset=0)
    assert refused.value.value == 10
    with pytest.raises(OffsetMismatchError, match="before first_offset, 11"):
        client.import_events(stream, [b"x"], first_offset=11)
    assert payloads(client, stream) == events(10)
    with pytest.raises(OffsetMismatchError):
        client.import_events(
            stream,
            events(4),
            batch_events=2,
            progress=lambda _: client.append(stream, [b"from another client"]),
        )
    assert payloads(client, stream) == [*events(10), *events(2), b"from another client"]


def test_a_late_append_of_an_earlier_import(client: Client, stream: StreamId) -> None:
    """Events of the source that arrive during the import, such as from an earlier interrupted call,
    are recognised; others are refused."""
    again: dict[str, Any] = {"first_offset": 0, "batch_events": 3}

    def late(progress: Progress) -> None:
        if progress.events < 9:
            client.append(stream, events(2, progress.events))

    done = client.import_events(stream, events(9), progress=late, **again)
    assert (done.events, done.new_events) == (9, 5)
    assert payloads(client, stream) == events(9)
    foreign = other(client)
    with pytest.raises(OffsetMismatchError, match="at offset 3 differs from the source's"):
        client.import_events(
            foreign, events(9), progress=lambda _: client.append(foreign, [b"else"]), **again
        )


def test_other_lines_are_imported_unchanged(client: Client, stream: StreamId) -> None:
    """Lines that were not written by an export keep every field, even CloudEvents with a field
    `data`; lines of an export between them become the original events."""
    foreign = [
        b'{"specversion":"1.0","id":"A-1","type":"visit.created","data":"opened"}',
        b'{"timestamp":"2026-03-01T08:15:00Z","data":"a"}',
        b'{"data":"a"}',
        b'{"data":{"patient":7}}',
        b"[7]",
    ]
    export = b'{"offset":7,"timestamp":"2026-03-01T12:00:00.123456789Z","data":"exported"}\n'
    text = b"\xef\xbb\xbf" + b"\r\n".join(foreign) + b"\n" + export
    client.import_events(stream, io.BytesIO(text))
    assert payloads(client, stream) == [*foreign, b"exported"]


@pytest.mark.parametrize(
    "line",
    [
        b"oops",
        b"7",
        b"[]",
        b"{}",
        b'{"data":7}',
        b'{"data":"secret","data_base64":"AA=="}',
        b'{"data_base64":"se cret"}',
        b'{"data_base64":"\xc3\xa4"}',
        b'{"data":"\\ud800secret"}',
        b"[" * 100_000,
    ],
)
def test_bad_lines(client: Client, stream: StreamId, line: bytes) -> None:
    """The events before an invalid line are imported. The error names the line, but does not repeat
    it, and with the line corrected the import continues."""
    good, rest = lines(5), lines(4, 5)
    with pytest.raises(InvalidArgumentError, match=r"the file, line 7: .*data_base64") as bad:
        client.import_events(stream, io.BytesIO(good + b"\n" + line + b"\n" + rest))
    assert "secret" not in str(bad.value)
    assert payloads(client, stream) == events(5)
    client.import_events(stream, io.BytesIO(good + rest), first_offset=0)
    assert payloads(client, stream) == events(9)


def test_an_error_leaves_nothing_behind(client: Client, stream: StreamId, tmp_path: Path) -> None:
    """Nothing is appended from a named file with an error, so that the corrected file can be
    imported as a whole. An export that fails at once leaves no file, and an export of PHI is
    readable only by its owner."""
    path = tmp_path / "in.ndjson"
    path.write_bytes(lines(20_000) + b"{broken\n")
    with pytest.raises(InvalidArgumentError, match="line 20001"):
        client.import_events(stream, path)
    assert client.stream_info(stream).next_offset == 0
    path.write_bytes(b"\x28\xb5\x2f\xfdpacked")
    with pytest.raises(InvalidArgumentError, match="zstd"):
        client.import_events(stream, path)
    with pytest.raises(InvalidArgumentError, match="compressed file"):
        client.export_events(stream, tmp_path / "out.gz", resume=True)
    with pytest.raises(TypeError):
        client.export_events(stream, tmp_path / "out", page_events=True)
    assert not list(tmp_path.glob("out*"))
    phi = client.create_stream("phi", DataClass.PHI)
    client.append(phi, [b"x"])
    client.export_events(phi, tmp_path / "phi.ndjson")
    if sys.platform != "win32":
        assert (tmp_path / "phi.ndjson").stat().st_mode & 0o777 == 0o600


def test_bad_sources(client: Client, stream: StreamId, tmp_path: Path) -> None:
    """An error names what cannot be imported; the events before an invalid one are imported."""
    wrong: list[tuple[Any, type[Exception], str]] = [
        ([b"a", b"b", 7], TypeError, "event 2 of the source must be bytes"),
        ([b"a", "b"], TypeError, "event 1 of the source"),
        ([b"a", bytes(8388609)], LimitExceededError, "event 1 of the source has 8388609 bytes"),
        (io.BytesIO(b'{"data":"' + b"a" * 8388609 + b'"}'), LimitExceededError, "line 1"),
        (io.BytesIO(b" " * (_ndjson.MAX_LINE_BYTES + 1)), LimitExceededError, "line 1 is longer"),
        (io.StringIO("{}"), TypeError, "binary mode"),
        (b"one", TypeError, "single event"),
        (7, TypeError, "not int"),
        (tmp_path / "none", FileNotFoundError, "none"),
        (tmp_path, IsADirectoryError, "."),
    ]
    for source, error, words in wrong:
        with pytest.raises(error, match=words):
            client.import_events(stream, source)
    assert payloads(client, stream) == [b"a", b"b", b"a", b"a"]
    for name, value in (("batch_events", 0), ("batch_events", 65537), ("timeout_ms", 0)):
        with pytest.raises(InvalidArgumentError, match=name):
            client.import_events(stream, [b"a"], **{name: value})  # type: ignore[arg-type]
    with pytest.raises(TypeError, match="progress must be"):
        client.import_events(stream, [b"a"], progress=7)  # type: ignore[arg-type]
    with pytest.raises(TypeError, match="AsyncClient"):
        client.import_events(stream, slowly([b"a"]))  # type: ignore[arg-type]
    with pytest.raises(StreamNotFoundError):
        client.import_events(StreamId(99), [b"a"])
    assert client.import_events(stream, []).events == 0


def test_an_export_completes_a_cut_file(client: Client, stream: StreamId, tmp_path: Path) -> None:
    """A file that was truncated at any byte is completed to the same content; newer events are
    added.
    """
    client.append(stream, [b"a" * 100_000, *events(9), *ODD[:4]])
    path = tmp_path / "out.ndjson"
    client.export_events(stream, path, page_events=3)
    whole = path.read_bytes()
    ends = [found.end() for found in re.finditer(b"\n", whole)]
    cuts = [0, 1, 70_000, len(whole), *(end + by for end in ends[:-1] for by in (-1, 0, 1))]
    for cut in cuts:
        path.write_bytes(whole[:cut])
        done = client.export_events(stream, path, resume=True)
        assert path.read_bytes() == whole, cut
        assert (done.events, done.new_events) == (14, 14 - whole[:cut].count(b"\n"))
    client.append(stream, [b"more"])
    assert client.export_events(stream, path, resume=True).new_events == 1
    created = tmp_path / "created.ndjson"
    assert client.export_events(stream, created, resume=True).new_events == 15
    assert created.read_bytes() == path.read_bytes()


def test_an_export_resumes_after_removals(tmp_path: Path) -> None:
    """The file's last event may be erased or expired, but must not be another stream's."""
    with Client.connect(["memory:?allow_removal=true"], tenant_id=1) as client:
        for name in ("foreign", "own"):
            stream, path = other(client, name), tmp_path / name
            client.append(stream, [b"first"])
            client.export_events(stream, path)
        client.erase_offsets("ticket-1", stream, [0])
        client.set_policy(stream=stream, expire_after=timedelta(milliseconds=1))
        for due in (0, 2):
            remaining = due
            while remaining:
                remaining -= client.expire().expired
            client.append(stream, [b"later"])
            assert client.export_events(stream, path, resume=True, keep_erased=True).new_events == 1
            with pytest.raises(OffsetMismatchError):
                client.export_events(stream, tmp_path / "foreign", resume=True)


def test_an_export_skips_expired_events(tmp_path: Path) -> None:
    """Gaps at the start and in the middle are neither written nor counted, also on resuming."""
    with Client.connect(["memory:?allow_removal=true"], tenant_id=1) as client:
        stream = other(client, "s")
        path = tmp_path / "s"
        for subject in ("gone", "held", "gone", "gone", "held"):
            client.append(stream, [NewEvent(b"x", subject=subject)])
        client.place_hold("case-1", subject="held")
        client.set_policy(stream=stream, expire_after=timedelta(milliseconds=1))
        remaining = 3
        while remaining:
            remaining -= client.expire().expired
        with pytest.raises(RemovedError):
            client.export_events(stream, path)
        part = client.export_events(stream, path, to_offset=3, skip_expired=True)
        assert (part.first_offset, part.events, part.new_events) == (1, 1, 1)
        for new_events in (1, 0):
            done = client.export_events(stream, path, resume=True, skip_expired=True)
            assert (done.first_offset, done.events, done.new_events) == (1, 2, new_events)
        assert [json.loads(line)["offset"] for line in path.read_bytes().splitlines()] == [1, 4]
        # A file may begin late only if the events before it have expired.
        client.export_events(stream, tmp_path / "late", from_offset=4)
        with pytest.raises(OffsetMismatchError):
            client.export_events(stream, tmp_path / "late", resume=True, skip_expired=True)


def test_a_file_with_erased_events_is_not_resumed(tmp_path: Path) -> None:
    """Tombstones, and erasures outside the file, are no obstacle."""
    with Client.connect(["memory:?allow_removal=true"], tenant_id=1) as client:
        stream = other(client, "s")
        path = tmp_path / "s"
        client.append(stream, events(5))
        client.erase_offsets("ticket-1", stream, [1])
        client.export_events(stream, path, from_offset=1, to_offset=4)
        client.erase_offsets("ticket-2", stream, [0, 4])
        assert client.export_events(stream, path, from_offset=1, resume=True).new_events == 1
        client.erase_offsets("ticket-3", stream, [2])
        client.append(stream, events(1))
        before = path.read_bytes()
        with pytest.raises(RemovedError, match="offset 2 has since been erased"):
            client.export_events(stream, path, from_offset=1, resume=True)
        assert path.read_bytes() == before


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no permission bits")
def test_exports_are_private(client: Client, stream: StreamId, tmp_path: Path) -> None:
    """That includes streams without PHI, and a file that others could read until now."""
    client.append(stream, events(1))
    (tmp_path / "shared").touch()
    (tmp_path / "shared").chmod(0o666)
    for name in "new", "shared":
        client.export_events(stream, tmp_path / name, resume=True)
        assert (tmp_path / name).stat().st_mode & 0o777 == 0o600


def test_an_export_of_a_part(client: Client, stream: StreamId) -> None:
    """A range is exported without the event at its end offset, and without events appended
    meanwhile.
    """
    client.append(stream, events(10))

    def exported(**options: Any) -> list[str]:
        file = io.BytesIO()
        client.export_events(stream, file, **options)
        return [json.loads(line)["data"] for line in file.getvalue().splitlines()]

    assert exported(from_offset=3, to_offset=6, page_events=2) == ["event 3", "event 4", "event 5"]
    assert exported(from_offset=10) == exported(from_offset=4, to_offset=4) == []
    late = exported(page_events=2, progress=lambda _: client.append(stream, [b"late"]))
    assert late == [event.decode() for event in events(10)]


def test_an_export_refuses_a_mismatch(client: Client, stream: StreamId, tmp_path: Path) -> None:
    """An existing file stays unchanged unless it belongs to this stream and this range."""
    client.append(stream, events(3))
    target = other(client)
    client.append(target, [*events(2), b"else", *events(5)])
    path = tmp_path / "out.ndjson"
    client.export_events(stream, path)
    before = path.read_bytes()
    wrong: list[tuple[StreamId, dict[str, Any], type[Exception], str]] = [
        (stream, {}, FileExistsError, "out.ndjson"),
        (target, {"resume": True}, OffsetMismatchError, "does not match the stream's"),
        (stream, {"resume": True, "to_offset": 2}, OffsetMismatchError, "0 to 2"),
        (stream, {"resume": True, "from_offset": 1}, OffsetMismatchError, "begins at offset 0,"),
        (stream, {"resume": 1}, TypeError, "resume must be a bool"),
        (stream, {"from_offset": 4}, OffsetOutOfRangeError, "ends at 3"),
        (stream, {"to_offset": 4}, OffsetOutOfRangeError, "ends at 3"),
        (stream, {"from_offset": 2, "to_offset": 1}, InvalidArgumentError, "to_offset is 1"),
    ]
    for which, options, error, words in wrong:
        with pytest.raises(error, match=words):
            client.export_events(which, path, **options)
        assert path.read_bytes() == before
    strangers = [b"no line of an export\n", b'{"offset":-1}\n', b"[]\n", b"7\n", b"an only copy"]
    for strange in [*strangers, before + b"a note"]:
        path.write_bytes(strange)
        with pytest.raises(InvalidArgumentError, match="not written by an export"):
            client.export_events(stream, path, resume=True)
        assert path.read_bytes() == strange
    with pytest.raises(TypeError, match="file name"):
        client.export_events(stream, io.BytesIO(), resume=True)
    with pytest.raises(TypeError, match="not int"):
        client.export_events(stream, 7)  # type: ignore[arg-type]


@pytest.mark.skipif(not Path("/dev/full").exists(), reason="needs a file that is always full")
def test_a_full_disk(client: Client, stream: StreamId) -> None:
    """An error from the disk is raised, and the next call works."""
    client.append(stream, events(10))
    with open("/dev/full", "wb", buffering=0) as full, pytest.raises(OSError, match="No space"):
        client.export_events(stream, full)
    assert len(client.read(stream)) == 10


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


def test_progress(
    client: Client, stream: StreamId, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A function is called for every batch. A bar is shown on a terminal or on request, but not if
    tqdm is missing, if there is no terminal, or if it is turned off."""
    path = tmp_path / "events.ndjson"
    path.write_bytes(lines(20))
    size = path.stat().st_size
    reports: list[Progress] = []
    client.import_events(stream, path, batch_events=10, progress=reports.append)
    assert [p.events for p in reports] == [10, 20]
    assert (reports[0].total_events, reports[-1].bytes, reports[-1].total_bytes) == (
        None,
        size,
        size,
    )
    reports.clear()
    client.import_events(stream, events(20), batch_events=10, progress=reports.append)
    assert reports[-1] == Progress(20, 20, sum(map(len, events(20))), None)
    reports.clear()
    client.export_events(stream, io.BytesIO(), page_events=30, progress=reports.append)
    assert [(p.events, p.total_events) for p in reports] == [(30, 40), (40, 40)]

    def shown(stderr: io.StringIO, progress: bool | None) -> str:
        with monkeypatch.context() as context:
            context.setattr(sys, "stderr", stderr)
            client.import_events(other(client), path, progress=progress)
            client.export_events(stream, io.BytesIO(), progress=progress)
        return stderr.getvalue()

    pytest.importorskip("tqdm")
    for stderr, progress in ((Terminal(), None), (Terminal(), True), (io.StringIO(), True)):
        text = shown(stderr, progress)
        assert "import: 100%" in text
        assert "export: 100%" in text
        assert f"{size}/{size}" in text
        assert "40.0/40.0" in text
    assert shown(io.StringIO(), None) == shown(Terminal(), False) == ""
    monkeypatch.setitem(sys.modules, "tqdm.auto", None)
    assert shown(Terminal(), None) == ""
    with pytest.raises(ImportError, match=r"pip install tqdm$"):
        shown(Terminal(), True)
    monkeypatch.setattr(sys, "stderr", None)
    client.import_events(stream, [b"a"])


async def slowly(data: list[bytes]) -> AsyncIterator[bytes]:
    for event in data:
        await asyncio.sleep(0)
        yield event


def run(test: Callable[[AsyncClient, StreamId], Any]) -> None:
    async def main() -> None:
        async with await AsyncClient.connect(["memory:"], 1) as client:
            await test(client, await client.create_stream("events", DataClass.NON_PHI))

    asyncio.run(main())


def test_on_asyncio(tmp_path: Path) -> None:
    """Imports and exports work on asyncio too, with asynchronous sources, and access files on other
    threads.
    """

    class Watched(io.BytesIO):
        threads: set[int]

        def read1(self, size: int | None = -1, /) -> bytes:
            self.threads = {threading.get_ident()}
            return super().read1(size)

    async def failing() -> AsyncIterator[bytes]:
        async for event in slowly(events(3)):
            yield event
        raise RuntimeError("the source failed")

    async def test(client: AsyncClient, stream: StreamId) -> None:
        assert (await client.import_events(stream, slowly(events(20)), batch_events=3)).events == 20
        path = tmp_path / "out.ndjson"
        await client.export_events(stream, path, progress=False)
        copy = await client.create_stream("copy", DataClass.NON_PHI)
        file = Watched(path.read_bytes())
        await client.import_events(copy, file)
        assert file.threads != {threading.get_ident()}
        assert (await client.import_events(copy, path, first_offset=0)).new_events == 0
        assert [event.data async for event in client.events(copy)] == events(20)
        last = await client.create_stream("last", DataClass.NON_PHI)
        with pytest.raises(RuntimeError, match="the source failed"):
            await client.import_events(last, failing())
        with pytest.raises(TypeError, match="event 1 of"):
            await client.import_events(last, slowly([b"a", "b"]))  # type: ignore[list-item]
        assert (await client.read(last)).payloads() == [*events(3), b"a"]
        assert (await client.export_events(stream, path, resume=True)).new_events == 0

    run(test)


def test_a_cancelled_transfer(tmp_path: Path) -> None:
    """A transfer that is cancelled at any point leaves no file open, and the next call can continue
    it.
    """

    async def test(client: AsyncClient, stream: StreamId) -> None:
        path = tmp_path / "in.ndjson"
        path.write_bytes(lines(200))
        out = tmp_path / "out.ndjson"

        async def cancelled(transfer: Any, turns: int) -> bool:
            task = asyncio.ensure_future(transfer)
            for _ in range(turns):
                await asyncio.sleep(0)
            task.cancel()
            try:
                await task
            except asyncio.CancelledError:
                return True
            return False

        def imported() -> Any:
            return client.import_events(stream, path, first_offset=0, batch_events=1)

        def exported() -> Any:
            return client.export_events(stream, out, resume=True, page_events=1)

        assert all([await cancelled(imported(), turns) for turns in range(0, 60, 3)])
        await imported()
        assert [event.data async for event in client.events(stream)] == events(200)
        assert all([await cancelled(exported(), turns) for turns in range(0, 60, 3)])
        assert (await exported()).events == 200
        assert [json.loads(line)["offset"] for line in out.read_bytes().splitlines()] == [
            *range(200)
        ]

    run(test)
