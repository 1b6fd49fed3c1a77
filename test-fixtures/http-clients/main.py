"""Appends, reads, queries and fails with the client from openapi-python-client."""

import json
import sys
from typing import TypeVar

from generated import AuthenticatedClient, models
from generated.api.default import append, create_stream, list_streams, query, read, read_by_body

T = TypeVar("T")
TENANT = "1"
STREAM = "ward/Müller 7"
DATA = {"name": "Müller 😀", "big": 9007199254740993, "list": [1.5, None, True]}
SQL = """SELECT id, data ->> 'name', data ->> 'big', NULL, 0.5 FROM _events
    WHERE data ->> 'big' = ? AND subject = ?"""
client = AuthenticatedClient(sys.argv[1], sys.argv[2], raise_on_unexpected_status=True)


def _expect(kind: type[T], result: object) -> T:
    if not isinstance(result, kind):
        raise TypeError(result)
    return result


def _send(kind: type[T], body: models.AppendRequest) -> T:
    return _expect(kind, append.sync(TENANT, STREAM, client=client, body=body))


def _rows(body: models.QueryRequest) -> object:
    return _expect(models.QueryResult, query.sync(TENANT, client=client, body=body)).rows


def _write() -> tuple[models.AppendResult, models.AppendResult, models.Problem]:
    single = models.AppendRequest(
        subject="Müller",
        event_id="ü",
        time="2026-03-01T12:00:00.000000001Z",
        data=DATA,
        metadata=models.Metadata.from_dict(DATA),
    )
    batch = models.AppendRequest(
        events=[
            models.EventInput(data="Åsa"),
            models.EventInput(data=[-(2**63)]),
            models.EventInput(data_base64="/wA="),
        ],
        conditions=[models.SubjectCondition(subject="Müller", since_offset="1")],
    )
    reused = models.AppendRequest(events=[models.EventInput(event_id="ü", data=1)], idempotent=True)
    return (
        _send(models.AppendResult, single),
        _send(models.AppendResult, batch),
        _send(models.Problem, reused),
    )


def _run() -> dict[str, object]:
    definition = models.CreateStreamRequest(name=STREAM, data_class=models.DataClass.PHI)
    result = create_stream.sync(TENANT, client=client, body=definition)
    created = _expect(models.CreateStreamResult, result)
    first, batch, conflict = _write()
    page = read.sync(TENANT, STREAM, client=client, from_offset="9007199254740993")
    missing = _expect(models.Problem, page)
    page = read_by_body.sync(TENANT, client=client, body=models.ReadRequest(stream=STREAM))
    events = _expect(models.EventPage, page).events
    page = read.sync(TENANT, STREAM, client=client, subjects=["Müller", "nobody"])
    filtered = _expect(models.EventPage, page).events
    params = [{"int64": "9007199254740993"}, "Müller"]
    rows = _rows(models.QueryRequest(sql=SQL, params=params, as_of_time=first.timestamp))
    listed = _expect(models.StreamList, list_streams.sync(TENANT, client=client)).streams[0]
    cause = _expect(list, conflict.conflicts)[0]
    metadata = _expect(models.Metadata, filtered[0].metadata).to_dict()
    return {
        "stream": [created.created, listed.name, listed.data_class],
        "offsets": [first.first_offset, batch.first_offset, batch.count],
        "conflict": [conflict.status, conflict.code, cause.index, cause.event_id],
        "missing": [missing.code, missing.value],
        "data": [events[0].data, events[1].data, events[2].data, events[3].data_base64],
        "filtered": [len(filtered), filtered[0].time, metadata],
        "rows": [rows, _rows(models.QueryRequest(sql="SELECT count(*) FROM _events"))],
    }


print(json.dumps(_run()))
