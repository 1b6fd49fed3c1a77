"""The HTTP API, the foreign data wrapper and the MCP server share one database and audit trail."""

from __future__ import annotations

import json
import os
import subprocess
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from sandbox import Sandbox, column, rows
from servers import BUILT, Kimberlite, Postgres, output_of


def curl(box: Sandbox, route: str, body: object) -> Any:
    url = f"http://{box.server.addresses[0]}/v1/tenants/{box.tenant}/{route}"
    headers = f"Authorization: Bearer {box.server.tokens['admin']}\nKimberlite-Acting-For: desk"
    flags = "--fail-with-body", "--silent", "--noproxy", "*", "--header", "@-"
    return json.loads(output_of("curl", *flags, "--json", json.dumps(body), url, input=headers))


def call_tool(box: Sandbox, tool: str, **arguments: str) -> Any:
    """Calls one tool in a new MCP session, and returns its result."""
    flags = f"--address {box.server.addresses[0]} --tenant {box.tenant} --acting-for lee"
    command = [str(BUILT / "kimberlite"), "mcp", *flags.split(), "--allow-phi", "--purpose=review"]
    environment = {**os.environ, "KIMBERLITE_TOKEN": box.server.tokens["admin"]}
    client = {"name": "test", "version": "1"}
    hello = {"protocolVersion": "2025-11-25", "capabilities": {}, "clientInfo": client}
    call = {"name": tool, "arguments": arguments}
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True, env=environment) as server:
        assert server.stdin
        assert server.stdout
        for message in (
            {"id": 1, "method": "initialize", "params": hello},
            {"method": "notifications/initialized"},
            {"id": 2, "method": "tools/call", "params": call},
        ):
            print(json.dumps({"jsonrpc": "2.0", **message}), file=server.stdin, flush=True)
        server.stdout.readline()
        return json.loads(server.stdout.readline())["result"]


def mcp(box: Sandbox, tool: str, subject: str) -> list[dict[str, Any]]:
    result = call_tool(box, tool, subject=subject)
    assert not result.get("isError"), result
    table = json.loads(result["content"][0]["text"])
    return [dict(zip(table["columns"], row, strict=True)) for row in table["rows"]]


def test_a_nul_in_a_statement_leaves_the_system_tables_readable(box: Sandbox) -> None:
    box.add_visits()
    for sql in "SELECT nothing\0", "SELECT nothing":
        assert call_tool(box, "query", sql=sql)["isError"]
    warnings = box.notices()
    assert rows(box.db, "SELECT * FROM _audit")
    assert warnings == [
        'column "data" is NULL where jsonb cannot hold the data',
        'column "sql" is NULL where text cannot hold the data',
    ]
    logged = "FROM _audit WHERE event = 'query_logged'"
    assert column(box.db, f"SELECT sql {logged} ORDER BY id")[0] is None
    assert rows(box.db, "SELECT id FROM _audit WHERE sql = 'SELECT nothing' LIMIT 1")
    assert b"nothing\\u0000" in column(box.db, f"SELECT bytes {logged}")[0]


def test_an_event_is_found_audited_and_erased_through_every_door(
    cleanup: ExitStack, postgres: Postgres, tmp_path: Path
) -> None:
    """Each door finds the event, appears in its access report, and loses it with the erasure."""
    box = Sandbox(cleanup, postgres, Kimberlite(cleanup, tmp_path, config="[http]\nenabled = true"))
    curl(box, "streams", {"name": "visits", "data_class": "PHI"})
    for subject, reason in ("p7", "asthma"), ("p9", "fracture"):
        curl(box, "streams/visits/events", {"subject": subject, "data": {"reason": reason}})
    box.import_tables()

    def reasons(subject: str) -> list[list[str]]:
        events = curl(box, "read", {"stream": "visits", "subjects": [subject]})["events"]
        sql = f"SELECT data ->> 'reason' FROM visits WHERE subject = '{subject}'"
        return [
            [event["data"]["reason"] for event in events],
            box.psql(sql, "-At").split(),
            [json.loads(row["data"])["reason"] for row in mcp(box, "subject_timeline", subject)],
        ]

    assert reasons("p7") == [["asthma"]] * 3
    report = mcp(box, "subject_access_report", "p7")
    assert {row["acting_for"] for row in report} == {"desk", "admin", "lee"}
    assert mcp(box, "subject_access_report", "p9") == []

    box.client.erase_subject("request-1", "p7")
    assert reasons("p7") == [[]] * 3
    assert reasons("p9") == [["fracture"]] * 3
    assert "asthma" not in json.dumps(curl(box, "query", {"sql": "SELECT text FROM visits"}))
    assert "asthma" not in box.psql("SELECT data FROM visits")
