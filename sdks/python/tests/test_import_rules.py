"""Python and the CLI import by the same rules, including those for erased events."""

from __future__ import annotations

import gzip
import io
import json
import subprocess
from pathlib import Path
from typing import Any

import pytest

from built import CLI
from kimberlite import (
    Client,
    DataClass,
    ErrorReason,
    InvalidArgumentError,
    KimberliteError,
    NewEvent,
    RemovedError,
    SystemEventType,
    from_cloud_events,
    to_cloud_event,
    verify_proof,
)
from kimberlite.testing import database

ADDRESS = "embedded:db?signing_key_file=sign.key&allow_removal=true"
HEAD = b'{"offset":0,"timestamp":"2026-03-01T08:15:00.000000000Z"'
PLAIN = b"".join(b'{"patient":"p%d"}\n' % number for number in range(7))
FILES = {
    "plain": PLAIN,
    "compressed": gzip.compress(PLAIN),
    "utf16": PLAIN.decode().encode("utf-16"),
    "joined": b'\xef\xbb\xbf{"a":1}\r\n\xef\xbb\xbf{"a":2}\r\n{"a":3}\r\r\n\x1a',
    "data_alone": b'{"data":"a"}\n{"data_base64":"/w=="}\n',
    "mixture": b'{"data":"a"}\n{"data":"b","id":1}\n',
    "attributes": HEAD + b',"data":"a","type":"t","subject":"","metadata":"{}"}\n',
    "tombstone": HEAD + b',"data":"","type":"kimberlite.erased"}\n',
    "bad_metadata": HEAD + b',"data":"a","metadata":"[]"}\n',
    "repeated_member": HEAD + b',"data":"a","data":"b"}\n',
    "lone_surrogate": HEAD + b',"data":"\\ud800"}\n',
    "loose_base64": HEAD + b',"data_base64":"YR=="}\n',
    "negative_offset": HEAD.replace(b":0,", b":-1,") + b',"data":"a"}\n',
    "no_such_day": HEAD.replace(b"03-01", b"02-30") + b',"data":"a"}\n',
    "short_zone": HEAD.replace(b".000000000Z", b"+01") + b',"data":"a"}\n',
    "deep": b'{"a":' + b"[" * 5000 + b"]" * 5000 + b"}\n",
    "long_number": b'{"a":' + b"1" * 5000 + b"}\n",
    "not_utf8": b'{"a":1}\n{"a":"\xed\xa0\x80"}\n',
    "compressed_utf16": gzip.compress(PLAIN.decode().encode("utf-16")),
    "unmarked_utf16": PLAIN.decode().encode("utf-16-le"),
    "list": b'[{"a":1},{"a":2}]',
    "log": b'{"a":1}\n{"Records":[{"a":1}]}\n',
    "envelope": b'{"rows":[{"a":1},{"a":2}]}\n\n',
    "arrays": b'{"rows":[{"a":1},{"a":2}]}\n' * 2,
    "migrated": HEAD + b',"data":"a","subject":"p1","type":null,"time":"2020-03-01 09:00:00+00"}',
    "local_time": HEAD + b',"data":"a","subject":"p1","time":"2020-03-01 09:00:00"}',
}
INVALID = {"mixture", "bad_metadata", "loose_base64", "not_utf8", "erased", "unmarked_utf16"}
INVALID |= {"list", "log", "envelope", "local_time"}


def cli(*arguments: str) -> int:
    command = [str(CLI), *arguments]
    return subprocess.run(command, capture_output=True, check=False).returncode


def stored(client: Client, name: str) -> list[tuple[NewEvent, int]]:
    """Returns each event of a stream, with the number of other events in its block."""
    stream = client.stream_info(name).stream_id
    origin = client.signed_checkpoint().splitlines()[0]
    public_key = Path("sign.key").read_text(encoding="utf-8").splitlines()[0].split()[-1]

    def other_events(offset: int) -> int:
        proof = client.prove(stream, offset, allow_other_subjects=True)
        return verify_proof(proof, public_key, origin).other_events

    return [(event.to_new_event(), other_events(event.offset)) for event in client.events(stream)]


@pytest.mark.skipif(not CLI.exists(), reason="needs the CLI")
def test_both_importers_store_the_same(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Both accept the same files, and store the same events in the same blocks."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KIMBERLITE_ADDRESS", ADDRESS)
    assert cli("key", "new", "--signing", "clinic.example/db", "sign.key") == 0
    cases = [(name, "phi", False) for name in [*FILES, "erased"]]
    cases += [("erased", "phi", True), ("plain", "non-phi", False)]
    rejected = set[str]()
    with Client.connect([ADDRESS], 1) as client:
        source = client.create_stream("source", DataClass.PHI)
        client.append(source, [NewEvent(b"a", subject="p1"), NewEvent(b"b", subject="p7")])
        client.export_events(source, "erased")
        client.erase_subject("request-1", "p7")
        for name, content in FILES.items():
            Path(name).write_bytes(content)
        for index, (name, kind, skips) in enumerate(cases):
            data_class = DataClass.PHI if kind == "phi" else DataClass.NON_PHI
            client.create_stream(f"cli{index}", data_class)
            stream = client.create_stream(f"python{index}", data_class)
            try:
                client.import_events(stream, name, skip_erased=skips, batch_events=3)
            except KimberliteError:
                rejected.add(name)
    assert rejected == INVALID
    for index, (name, _, skips) in enumerate(cases):
        options = ["--batch=3", f"--progress={index}.progress"] + ["--skip-erased"] * skips
        expected = 2 if name in INVALID and not skips else 0
        assert cli("import", f"cli{index}", name, *options) == expected, name
    with Client.connect([ADDRESS], 1) as client:
        client.signed_checkpoint()
        for index, (name, _, _) in enumerate(cases):
            events = stored(client, f"python{index}")
            assert events == stored(client, f"cli{index}"), name
            assert [others for _, others in events] == [0] * len(events), name


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
@pytest.mark.parametrize("indent", [None, 2])
def test_a_list_is_imported_by_the_named_path(encoding: str, indent: int | None) -> None:
    """The error names the path of a document's records, and "$" stores the document whole."""
    records = [{"name": "Zoë"}, {"name": "]"}, {"name": "x" * (1 << 20)}]
    bundle = {"resourceType": "Bundle", "entry": [{"resource": record} for record in records]}
    documents = {"$[*]": records, "$.Records[*]": {"Records": records}}
    with database() as client:
        for index, (path, document) in enumerate(
            [*documents.items(), ("$.entry[*].resource", bundle)]
        ):
            content = json.dumps(document, indent=indent, ensure_ascii=False).encode(encoding)
            stream = client.create_stream(f"s{index}", DataClass.PHI)
            with pytest.raises(InvalidArgumentError, match="line 1: it is a list") as refused:
                client.import_events(stream, io.BytesIO(content))
            assert f"records='{path}'" in str(refused.value)
            for new_events in (3, 0):
                done = client.import_events(
                    stream, io.BytesIO(content), records=path, first_offset=0
                )
                assert (done.events, done.new_events) == (3, new_events)
            client.import_events(stream, io.BytesIO(content), records="$")
            found = [json.loads(event.data) for event in client.events(stream)]
            assert found == [*records, document]


@pytest.mark.parametrize(
    ("content", "records", "message"),
    [
        (b'{"a":1}\n"secret\xfc"\n', None, "line 2: it is not valid UTF-8"),
        (b'{"a":1}\n"secret\0"\n', None, "line 2: it has a NUL"),
        ("1\n".encode("utf-16") + b"\0\xd8a\0", None, "line 2: it is not valid UTF-16LE"),
        (b'[1,\n"secret', "$[*]", "line 2: the input ends within"),
        (b'[1,{"data":"secret","subject":"p1"}]', "$[*]", "record 2: .* lose its subject"),
        (b"[1]", "rows", "records is invalid"),
    ],
)
def test_an_unreadable_file_names_its_line(
    content: bytes, records: str | None, message: str, tmp_path: Path
) -> None:
    """The error shows no content, and nothing is written."""
    (tmp_path / "in").write_bytes(content)
    with database() as client:
        stream = client.create_stream("s", DataClass.PHI)
        with pytest.raises(InvalidArgumentError, match=message) as refused:
            client.import_events(stream, tmp_path / "in", records=records)
        assert "secret" not in str(refused.value).replace(str(tmp_path), "")
        assert client.stream_info(stream).next_offset == 0


class Pipe(io.BytesIO):
    def seekable(self) -> bool:
        return False


def test_an_erased_event_is_refused_or_skipped() -> None:
    """Nothing is written from a source that can be read twice, and a skipping import resumes."""
    with database() as client:
        visits, file = client.create_stream("visits", DataClass.PHI), io.BytesIO()
        client.append(visits, [NewEvent(b"%d" % n, subject=f"p{n}") for n in range(3)])
        client.export_events(visits, file)
        text = file.getvalue()
        lines = [json.loads(to_cloud_event(event, "/visits")) for event in client.read(visits)]
        client.erase_subject("request-1", "p1")
        sources: list[tuple[Any, str, int]] = [
            (io.BytesIO(text), "line 2", 0),
            (gzip.GzipFile(fileobj=io.BytesIO(gzip.compress(text))), "line 2", 0),
            (from_cloud_events(json.dumps(lines)), "event 1 of the source", 0),
            (Pipe(text), "line 2", 1),
        ]
        for index, (source, place, written) in enumerate(sources):
            copy = client.create_stream(f"copy{index}", DataClass.PHI)
            with pytest.raises(RemovedError, match=f"{place}: .*erased.*skip_erased") as refused:
                client.import_events(copy, source, batch_events=1)
            assert refused.value.reason is ErrorReason.EVENT_ERASED
            assert client.stream_info(copy).next_offset == written
        for new_events, skipped in ((2, 1), (0, 0)):
            done = client.import_events("copy3", Pipe(text), first_offset=0, skip_erased=True)
            assert (done.events, done.new_events, done.skipped_events) == (3, new_events, skipped)
        found = [(event.type, event.data) for event in client.read("copy3")]
        assert found == [(None, b"0"), (SystemEventType.PLACEHOLDER, b""), (None, b"2")]
