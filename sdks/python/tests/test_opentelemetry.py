"""Tracing with the OpenTelemetry SDK, against the cases that all SDKs share."""

from __future__ import annotations

import asyncio
import inspect
import json
from dataclasses import make_dataclass
from pathlib import Path
from typing import Any

import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace import ReadableSpan, SpanProcessor, TracerProvider, sampling
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from conftest import run_python
from kimberlite import (
    AppendKey,
    AsyncClient,
    Client,
    DataClass,
    InvalidArgumentError,
    KimberliteError,
    NewEvent,
    StreamId,
    append_key_of,
    dbapi,
)
from kimberlite._generated import Limit
from kimberlite._span_attributes import client_attributes
from kimberlite.opentelemetry import instrument, writer_context
from kimberlite.typed import Aggregate, EventCodec

CASES = json.loads((Path(__file__).parents[3] / "test-fixtures/tracing.json").read_bytes())


class Recorder:
    """Instruments a client, and keeps its spans."""

    def __init__(self, client: Client | AsyncClient) -> None:
        self.exporter = InMemorySpanExporter()
        self.provider = TracerProvider()
        self.provider.add_span_processor(SimpleSpanProcessor(self.exporter))
        instrument(client, tracer_provider=self.provider, propagate=True)

    @property
    def spans(self) -> Any:
        return self.exporter.get_finished_spans()

    def traceparent(self) -> str:
        last = self.spans[-1].context
        return f"00-{last.trace_id:032x}-{last.span_id:016x}-{last.trace_flags:02x}"


async def done(result: Any) -> Any:
    return await result if inspect.iscoroutine(result) else result


async def tour(client: Any) -> None:
    stream = await done(client.create_stream("secret", DataClass.NON_PHI))
    await done(client.append(stream, [b"secret", b"secret"]))
    written = await done(client.transact([(stream, [b"secret"])]))
    assert all(event.metadata for event in await done(client.read(stream)))
    events = client.events(stream)
    assert len(list(events) if isinstance(client, Client) else [e async for e in events]) == 3
    await done(client.query_at("SELECT 'secret', ?", ["secret"], position=written.position))
    (await done(client.query_cursor("SELECT 1"))).close()
    with pytest.raises(KimberliteError):
        await done(client.query("SELECT FROM 'a' 'b' 'secret'"))
    (await done(client.subscribe(stream))).close()
    (await done(client.follow())).close()
    reader = await done(client.reader("secret"))
    await done(reader.commit((await done(reader.next_page()))[0]))
    reader.close()
    await done(client.list_readers())
    await done(client.delete_reader("secret"))
    await done(client.streams())
    await done(client.stream_info(stream))
    await done(client.stream_info("secret"))
    await done(client.open_producer())
    await done(client.verify(stream))
    await done(client.verify_locally(stream))
    await done(client.create_tenant(8))
    await done(client.tenants())
    await done(client.delete_tenant(8))
    await done(client.place_hold("secret", subject="secret", in_advance=True))


@pytest.mark.parametrize("kind", [Client, AsyncClient])
def test_every_call_has_its_span(kind: Any) -> None:
    """A view's calls are children of the current span, and record only the shared attributes."""

    async def main() -> Any:
        client = await done(kind.connect(["memory:?allow_removal=lazy"], tenant_id=7))
        replaced, recorder = Recorder(client), Recorder(client)
        try:
            with recorder.provider.get_tracer("test").start_as_current_span("request"):
                await tour(client.acting_for("secret"))
        finally:
            await done(client.close())
        assert not replaced.spans
        return recorder.spans

    *spans, request = asyncio.run(main())
    lines = []
    for span in spans:
        own = dict(span.attributes)
        common = [own.pop(f"db.{name}") for name in ("system.name", "namespace", "operation.name")]
        assert common == ["kimberlite", "7", span.name]
        assert (span.kind, span.parent) == (trace.SpanKind.CLIENT, request.context)
        assert span.status.is_ok == ("error.type" not in own)
        assert "secret" not in span.to_json()
        lines.append(" ".join([span.name, *(f"{name}={own[name]}" for name in sorted(own))]))
    assert lines == CASES["spans"]


def test_a_stream_name_is_not_recorded(client: Client, stream: StreamId) -> None:
    """Calls by name still have spans, and propagate their context."""
    recorder = Recorder(client)
    client.append("events", [b"a"])
    metadata = {"traceparent": recorder.traceparent()}
    assert client.read("events")[0].metadata == next(client.events("events")).metadata == metadata
    assert [span.name for span in recorder.spans] == ["append", "read", "read"]
    assert not any("events" in span.attributes.values() for span in recorder.spans)


def test_statements_and_addresses(client: Client) -> None:
    """Literals are masked, also where a statement is truncated; only servers have an address."""
    recorder = Recorder(client)
    for sql, masked in [*CASES["statements"], ("SELECT '" + "''s" * 9000 + "', 1", "SELECT ?")]:
        try:
            client.query(sql)
        except KimberliteError:
            pass
        assert recorder.spans[-1].attributes.get("db.query.text", "") == masked
    for address, server in CASES["addresses"]:
        found = client_attributes(1, [address])
        assert " ".join(str(found[name]) for name in found if "server" in name) == server


@pytest.mark.parametrize("streams", [False, True])
def test_a_driver_query_has_one_span(client: Client, streams: bool) -> None:
    """It ends with the rows and reports their error."""
    recorder = Recorder(client)
    late = """WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n)
        SELECT json(iif(i < 20000, 1, '{')) FROM n"""
    with dbapi.Connection(client, acting_for="lee").cursor(stream_results=streams) as cursor:
        cursor.execute("SELECT 1")
        assert len(recorder.spans) == (0 if streams else 1)
        assert list(cursor) == [(1,)]
        assert [span.attributes["db.query.text"] for span in recorder.spans] == ["SELECT ?"]
        for sql in ["SELECT 'O'SECRET'", late]:
            with pytest.raises(dbapi.Error):
                cursor.execute(sql).fetchall()
        cursor.execute("SELECT 'unread'")
    client.query("SELECT 1")
    found = [span.attributes for span in recorder.spans[1:]]
    assert [(own.get("error.type"), "db.query.text" in own) for own in found] == [
        ("QUERY_SYNTAX", False),
        ("QUERY_EXECUTION", True),
        (None, True),
        (None, True),
    ]


def test_metadata_keeps_its_bytes(client: Client, stream: StreamId) -> None:
    """The context is added only where it fits, and does not make invalid metadata valid."""
    recorder = Recorder(client)
    fits, full = (f'{{"a":"{"x" * (Limit.METADATA_BYTES - free)}"}}' for free in (80, 79))
    cases = [*CASES["metadata"], (fits, fits[:-1] + ',"traceparent":"@"}'), (full, full)]
    events = [NewEvent(b"d", subject="s", metadata=given) for given, _ in cases]
    client.append(stream, [*events, NewEvent(b"d", subject="s", event_id="1")])
    expected = [stored.replace("@", recorder.traceparent()) for _, stored in cases]
    found = [(e.data, e.subject, e.metadata_json) for e in client.read(stream)]
    assert found == [(b"d", "s", stored) for stored in [*expected, expected[0]]]
    for invalid in ['{"a":1,}', "[{}]", " ", '{"a":{}', '{"a":"}']:
        with pytest.raises(InvalidArgumentError):
            client.append(stream, [NewEvent(b"", metadata=invalid)])
    offset = client.append(stream, [bytes(Limit.EVENT_BYTES)] * 2)
    assert client.read(stream, offset, 1)[0].metadata is None


def test_the_writers_context(client: Client, stream: StreamId) -> None:
    """Only a valid top-level traceparent counts."""
    for metadata, trace_id in CASES["trace_ids"]:
        (event,) = client.read(stream, client.append(stream, [NewEvent(b"", metadata=metadata)]))
        span = trace.get_current_span(writer_context(event))
        assert span.get_span_context().trace_id == int(trace_id or "0", 16)


def test_writes_without_context(client: Client, stream: StreamId) -> None:
    """Idempotent writes have a context; keyed, unsampled and unpropagated ones do not."""
    recorder = Recorder(client)
    key = AppendKey(client.open_producer(), 1)
    for _ in range(2):
        assert client.append(stream, [NewEvent(b"", event_id="1")], idempotent=True) == 0
        assert client.append(stream, [b"keyed"], key=key) == 1
        client.import_events(stream, [b"imported"], first_offset=2)
    instrument(client, tracer_provider=recorder.provider)
    client.append(stream, [b"default"])
    instrument(client, tracer_provider=TracerProvider(sampling.ALWAYS_OFF), propagate=True)
    client.append(stream, [b"unsampled"])
    assert [list(e.metadata or ()) for e in client.read(stream)] == [["traceparent"]] + [[]] * 4


def test_a_retry_repeats_the_first_context() -> None:
    """The database accepts the key of a cancelled append only with identical events."""

    async def main() -> None:
        async with await AsyncClient.connect(["memory:"], tenant_id=1) as client:
            stream = await client.create_stream("s", DataClass.NON_PHI)
            recorder, events = Recorder(client), [bytes(1 << 20)]
            task = asyncio.current_task()
            assert task is not None
            # An append can finish before its cancellation.
            for offset in range(200):
                task.cancel()
                with pytest.raises(asyncio.CancelledError) as cancelled:
                    await client.append(stream, events)
                assert recorder.spans[-1].attributes["error.type"] == "CANCELLED"
                key, first = append_key_of(cancelled.value), recorder.traceparent()
                assert await client.append(stream, events, key=key) == offset
                if key not in (None, (0, 0)):
                    assert (await client.read(stream, offset))[0].metadata == {"traceparent": first}
                    return
            pytest.fail("no append had an unknown outcome")

    asyncio.run(main())


def test_an_interrupted_exporter(client: Client, stream: StreamId) -> None:
    """Ctrl-C after the commit still yields a key that prevents a duplicate."""

    class Interrupt(SpanProcessor):
        def on_end(self, span: ReadableSpan) -> None:
            raise KeyboardInterrupt

    Recorder(client).provider.add_span_processor(Interrupt())
    with pytest.raises(KeyboardInterrupt) as interrupted:
        client.append(stream, [b"once"])
    Recorder(client)
    client.append(stream, [b"once"], key=append_key_of(interrupted.value))
    assert len(client.read(stream)) == 1


def test_the_package_imports_no_tracing() -> None:
    """Programs without tracing do not load it."""
    assert "opentelemetry" not in run_python("import sys, kimberlite; print(*sys.modules)")


def test_a_command_is_one_read_and_one_append(client: Client, stream: StreamId) -> None:
    """Its event has both the subject's sequence number and the context of the append."""
    noted: Any = make_dataclass("Noted", [])
    notes = Aggregate[int, Any](EventCodec({"n": noted}), int, lambda count, _: count + 1)
    recorder = Recorder(client)
    notes.execute(client, stream, lambda _: [noted()], subject="a")
    assert [span.name for span in recorder.spans] == ["read", "append"]
    metadata = {"subjectsequence": 0, "traceparent": recorder.traceparent()}
    assert client.read(stream)[0].metadata == metadata


def test_each_call_of_a_command_has_a_span(client: Client, stream: StreamId) -> None:
    """Tracing does not change events, so they keep their subject check."""
    noted: Any = make_dataclass("Noted", [])
    notes = Aggregate[int, Any](EventCodec({"n": noted}), int, lambda count, _: count + 1)
    saved = notes.execute(client, stream, lambda _: [noted(), noted()], subject="a")
    recorder = Recorder(client)
    notes.execute(client, stream, lambda _: [noted()], subject="a", snapshot=saved)
    assert [span.name for span in recorder.spans] == ["read", "append"]
    _, plain, traced = (event.metadata or {} for event in client.read(stream))
    assert traced["subjectcheck"] == plain["subjectcheck"]
