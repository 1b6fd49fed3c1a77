"""The HTTP API with curl, jq, PHP, requests, the CloudEvents SDK, Chromium and schemathesis.

These tests need those tools, so they run only by name: `cargo xtask test http`.
"""

from __future__ import annotations

import base64
import json
import os
import queue
import shlex
import subprocess
import sys
import threading
from collections.abc import Iterator
from datetime import datetime, timezone
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest
import requests
from cloudevents.core.bindings import http as binding
from cloudevents.core.v1.event import CloudEvent

import built
from conftest import TIMEOUT_S
from http_server import TOKEN, call, fetch, serve
from test_tutorial import ROOT, check_transcript

JSON = {"Content-Type": "application/json"}
# Subscribes, appends, waits for that event, and posts what it saw to the page's own server.
PAGE = b"""<!doctype html><script type="module">
const { api, token } = Object.fromEntries(new URLSearchParams(location.hash.slice(1)));
const headers = { Authorization: `Bearer ${token}`, 'Content-Type': 'application/json' };
const post = (path, body, more) =>
  fetch(`${api}/${path}`, { method: 'POST', headers: { ...headers, ...more }, body: JSON.stringify(body) });
async function run() {
  const subscription = await post('subscribe', { subjects: ['patient/7'], from_now: true });
  const event = { subject: 'patient/7', data: 'hello', create_stream: 'PHI' };
  await post('streams/visits/events', event, { 'Kimberlite-Acting-For': encodeURIComponent('Zo\\u00eb') });
  const reader = subscription.body.pipeThrough(new TextDecoderStream()).getReader();
  let text = '';
  while (text.split('\\n\\n').length < 3) text += (await reader.read()).value;
  const seen = JSON.parse(text.split('\\n\\n')[1].split('data: ')[1]);
  const conflict = await (await post('streams/visits/events', { data: 1, expected_offset: 0 })).json();
  const { rows } = await (await post('query', { sql: 'SELECT 9007199254740993' })).json();
  return [seen.data, seen.acting_for, conflict.code, `${BigInt(rows[0][0].int64) + 1n}`];
}
fetch('/', { method: 'POST', body: JSON.stringify(await run().catch((error) => error.name)) });
</script>"""
REPORTS: queue.Queue[object] = queue.Queue()


class Page(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()
        self.wfile.write(PAGE)

    def do_POST(self) -> None:
        REPORTS.put(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        self.send_response(204)
        self.end_headers()


@pytest.fixture
def page_port() -> Iterator[int]:
    with ThreadingHTTPServer(("127.0.0.1", 0), Page) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server.server_port
        server.shutdown()


@pytest.fixture
def origin(tmp_path: Path, page_port: int) -> Iterator[str]:
    """A server in memory that allows the page at 127.0.0.1, but not at localhost."""
    options = (
        f"allowed_origins = ['http://127.0.0.1:{page_port}']\n"
        "[limits]\nauth_failures_burst = 1000000\n"
    )
    with serve(tmp_path, options) as url:
        yield url


def test_guide(tmp_path: Path) -> None:
    """The guide's curl commands print the output that it shows."""
    commands = (ROOT / "examples/cli/http.sh").read_text("utf-8")
    setup = f'PATH={shlex.quote(str(built.FOLDER.resolve()))}:"$PATH"\nexport no_proxy="*"\n'
    check_transcript("docs/guides/http-api.md", setup + commands, tmp_path)


@pytest.mark.parametrize(
    ("media_type", "data", "stored"),
    [
        ("application/json", {"dose": 10**30}, {"data": {"dose": 10**30}}),
        ("text/plain", "hello", {"data_base64": "aGVsbG8="}),
        ("application/octet-stream", b"\xff\x00", {"data_base64": "/wA="}),
    ],
)
def test_cloud_events_sdk(origin: str, media_type: str, data: Any, stored: dict[str, Any]) -> None:
    """The SDK's binary and structured messages, and a batch of the latter, store the same event."""
    subject, time = 'Zoë "7" 100%', datetime(2026, 3, 1, 12, tzinfo=timezone.utc)
    metadata = {"source": "/lab", "datacontenttype": media_type, "ward": "b 2"}
    event = CloudEvent({"id": "1", "type": "t", "subject": subject, "time": time, **metadata}, data)
    binary, structured = binding.to_binary_event(event), binding.to_structured_event(event)
    url = f"{origin}/v1/tenants/1/streams/labs/events"
    call(f"{url}?create_stream=PHI", binary.body, binary.headers)
    call(url, structured.body, structured.headers)
    call(url, b"[%b]" % structured.body, {"Content-Type": "application/cloudevents-batch+json"})
    expected = {"event_id": "1", "type": "t", "subject": subject, "metadata": metadata, **stored}
    expected["time"] = "2026-03-01T12:00:00.000000000Z"
    found = [{name: event[name] for name in expected} for event in call(url)["events"]]
    assert found == [expected] * 3


@pytest.mark.parametrize(
    "parser",
    [
        ["jq", "-c", "."],
        ["php", "-r", "echo json_encode(json_decode(fgets(STDIN), flags: JSON_THROW_ON_ERROR));"],
        [sys.executable, "-m", "json.tool"],
    ],
    ids=["jq", "php", "python"],
)
def test_parsers_read_every_event(origin: str, parser: list[str]) -> None:
    """Reads, subscriptions and queries stay readable, and return each event exactly."""

    def parse(text: bytes) -> Any:
        done = subprocess.run(parser, input=text, stdout=subprocess.PIPE, check=True)
        return json.loads(done.stdout)

    def nested(depth: int) -> str:
        return '{"a":' * depth + "1" + "}" * depth

    portable = [r'{"a":"Müller \ud83d\ude00 \\ud83d \u0000"}', nested(60)]
    others = [r'{"a":"\ud83d"}', r'{"a":"\ude00\ud83d"}', r'{"\udfff":1}', r'{"\u0000":1}']
    others += [nested(600), '{"a":1e999}', '{"a":' + "9" * 5000 + "}", '{"a":1,"a":2}']
    url = f"{origin}/v1/tenants/1"
    for text in portable + others:
        body = f'{{"data":{text},"metadata":{text},"create_stream":"PHI"}}'
        call(f"{url}/streams/visits/events", body.encode(), JSON)
    events = parse(fetch(f"{url}/streams/visits/events"))["events"]
    for name in "data", "metadata":
        assert [event[name] for event in events[:2]] == [json.loads(text) for text in portable]
        encoded = [event[f"{name}_base64"] for event in events[2:]]
        assert [base64.b64decode(text).decode() for text in encoded] == others
    lines = fetch(f"{url}/subscribe?until_now=true").splitlines()
    assert [parse(line[5:]) for line in lines if line.startswith(b"data:")][1:-1] == events
    sql = "SELECT text, metadata, data ->> 'a', data -> 'a' FROM visits"
    rows = parse(fetch(f"{url}/query", json.dumps({"sql": sql}).encode(), JSON))["rows"]
    assert [row[:2] for row in rows] == [[text, text] for text in portable + others]


def test_requests_decodes_text(origin: str) -> None:
    """The usual ways to read a response with `requests` return the text that was stored."""
    url, names = f"{origin}/v1/tenants/1", ["Müller", "Åsa", "a\u0085b\u2028c\u2029d"]
    for name in names:
        event = {"data": name, "create_stream": "PHI"}
        call(f"{url}/streams/visits/events", json.dumps(event, ensure_ascii=False).encode(), JSON)
    with requests.Session() as session:
        session.trust_env = False
        session.headers["Authorization"] = f"Bearer {TOKEN}"
        feed = session.get(f"{url}/subscribe?until_now=true", stream=True, timeout=TIMEOUT_S)
        lines = [str(line) for line in feed.iter_lines(decode_unicode=True)]
        received = [json.loads(line[5:]) for line in lines if line.startswith("data:")][1:-1]
        page = session.get(f"{url}/streams/visits/events", timeout=TIMEOUT_S)
        problem = session.get(f"{url}/streams/Müller/events", timeout=TIMEOUT_S)
    assert [event["data"] for event in received] == names
    assert json.loads(page.text)["events"] == received
    assert "Müller" in json.loads(problem.text)["detail"]


@pytest.mark.parametrize(
    ("host", "report"),
    [
        ("127.0.0.1", ["hello", "Zoë", "OFFSET_MISMATCH", "9007199254740994"]),
        ("localhost", "TypeError"),
    ],
)
def test_browser(origin: str, page_port: int, tmp_path: Path, host: str, report: object) -> None:
    """A page of an allowed origin appends, subscribes and reads errors. Another page cannot."""
    flags = (
        "--headless --no-sandbox --disable-gpu --disable-quic --no-first-run --no-proxy-server "
        "--disable-background-networking --disable-component-update --disable-sync"
    )
    url = f"http://{host}:{page_port}/#api={origin}/v1/tenants/1&token={TOKEN}"
    program, profile = os.environ["KIMBERLITE_CHROMIUM"], f"--user-data-dir={tmp_path}/profile"
    with subprocess.Popen([program, *flags.split(), profile, url]) as browser:
        try:
            assert REPORTS.get(timeout=TIMEOUT_S) == report
        finally:
            browser.terminate()
    assert len(call(f"{origin}/v1/tenants/1/streams")["streams"]) == (host == "127.0.0.1")


def test_schemathesis(origin: str, tmp_path: Path) -> None:
    """Generated requests cause no server error, and every response matches the OpenAPI document."""
    event = {"type": "t", "subject": "s", "data": [1], "metadata": {}, "create_stream": "PHI"}
    url = f"{origin}/v1/tenants/1/streams/visits/events"
    call(url, json.dumps(event).encode(), JSON)
    document = call(f"{origin}/v1/openapi.json")
    # The document leaves out that a request's decimal strings may be numbers.
    for name, schema in document["components"]["schemas"].items():
        for field in (
            schema["properties"].values() if name.endswith(("Request", "Condition")) else ()
        ):
            if field.get("pattern") == "^[0-9]+$":
                field["anyOf"] = [{"type": field.pop("type")}, {"type": "integer", "minimum": 0}]
        # A request waits for a position that the database has not reached.
        if name.endswith("Request"):
            schema["properties"].pop("min_position", None)
    for operation in (it for path in document["paths"].values() for it in path.values()):
        parameters = operation.get("parameters", [])
        operation["parameters"] = [it for it in parameters if it.get("name") != "min_position"]
    (tmp_path / "openapi.json").write_text(json.dumps(document))
    (tmp_path / "schemathesis.toml").write_text(
        '[parameters]\n"path.tenant" = "1"\n"path.stream" = "visits"\n'
    )
    checks = (
        "not_a_server_error,status_code_conformance,content_type_conformance,"
        "response_schema_conformance,negative_data_rejection,ignored_auth"
    )
    # A subscription never ends, so it has no response to check.
    flags = (
        f"run openapi.json --url {origin} --checks {checks} --phases fuzzing --max-examples 25 "
        "--seed 1 --generation-database none --exclude-path-regex subscribe"
    )
    tool, header = os.environ["KIMBERLITE_SCHEMATHESIS"], f"Authorization: Bearer {TOKEN}"
    command = [sys.executable, f"{tool}/bin/schemathesis", *flags.split(), "--header", header]
    environment = {**os.environ, "PYTHONPATH": tool, "no_proxy": "*"}
    subprocess.run(command, cwd=tmp_path, env=environment, check=True)
