"""Values keep their meaning: parameters, times, JSON, and repeated column names."""

from __future__ import annotations

import copy
import dataclasses
import datetime
import decimal
import enum
import json
import pathlib
import pickle
import uuid
from typing import Any, get_type_hints

import numpy as np
import pandas as pd
import pytest
from fastapi.encoders import jsonable_encoder
from pydantic import TypeAdapter

import kimberlite
from kimberlite import (
    Client,
    InvalidArgumentError,
    NewEvent,
    Params,
    StreamId,
    dbapi,
    typed,
)

UTC = datetime.timezone.utc


class Ward(enum.Enum):
    NORTH = "north"
    FIFTH = 5


@pytest.mark.parametrize(
    ("param", "expected", "kind"),
    [
        (datetime.date(2026, 12, 21), "2026-12-21", "text"),
        (decimal.Decimal("12.34"), 12.34, "real"),
        (decimal.Decimal("5.00"), 5, "integer"),
        (decimal.Decimal("1E+30"), 1e30, "real"),
        (uuid.UUID(int=7), "00000000-0000-0000-0000-000000000007", "text"),
        (pathlib.PurePosixPath("/ward/7"), "/ward/7", "text"),
        (Ward.NORTH, "north", "text"),
        (Ward.FIFTH, 5, "integer"),
    ],
)
def test_common_parameters(client: Client, param: Any, expected: Any, kind: str) -> None:
    """Common Python values become SQL values of the type that data is compared with."""
    (row,) = client.query("SELECT ?1 AS value, typeof(?1) AS kind", [param])
    assert (row["value"], row["kind"]) == (expected, kind)


def test_named_parameters(client: Client) -> None:
    """A mapping binds by name in every kind of query, and errors name the key."""
    sql = "SELECT :ward, @none, $größe, :ward || '!'"
    params: Params = {"größe": b"\0", "none": None, "ward": Ward.NORTH}
    now = client.query(sql, params)
    past = client.query_at(sql, params, position=now.position)
    for rows in now, past, client.query_cursor(sql, params):
        assert [row.as_tuple() for row in rows] == [("north", None, b"\0", "north!")]
    assert client.query("SELECT 1", {})[0][0] == 1
    with pytest.raises(InvalidArgumentError, match='"@none" has no value'):
        client.query(sql, {"ward": 1})
    with pytest.raises(InvalidArgumentError, match=r"params\['ward'\]"):
        client.query(sql, {"ward": 2**63})
    numbered: Any = {1: 1}
    with pytest.raises(TypeError, match="a key of params"):
        client.query(sql, numbered)


def test_numbers_of_numpy(client: Client) -> None:
    """NumPy's scalars are numbers like Python's own."""
    params: list[Any] = [
        np.int64(-7),
        np.uint8(200),
        np.float32(0.5),
        np.float64(0.1),
        np.bool_(True),
    ]
    (row,) = client.query("SELECT ?, ?, ?, ?, ?", params)
    assert list(map(repr, row)) == ["-7", "200", "0.5", "0.1", "1"]


@pytest.mark.parametrize(
    ("param", "remedy"),
    [
        (datetime.datetime(2026, 12, 21), "time zone"),
        ([1, 2], r"IN \(SELECT value FROM json_each\(\?\)\)"),
        ({1, 2}, "json_each"),
        (np.array([1, 2]), r"tolist"),
        ({"patient": 7}, r"json\.dumps"),
        (object(), "datetime"),
    ],
)
def test_an_unsupported_parameter_has_a_remedy(client: Client, param: Any, remedy: str) -> None:
    with pytest.raises(TypeError, match=rf"params\[1\] .*{remedy}"):
        client.query("SELECT ?, ?", [1, param])


@pytest.mark.parametrize(
    "param",
    [pd.NaT, datetime.datetime.max.replace(tzinfo=datetime.timezone(-datetime.timedelta(hours=5)))],
)
def test_an_invalid_time_is_refused(client: Client, param: Any) -> None:
    with pytest.raises(InvalidArgumentError, match=r"params\[0\] is not a valid time"):
        client.query("SELECT ?", [param])


@pytest.mark.parametrize("digits", ["0.12345678901234567890123", "NaN", "Infinity", "1E+999"])
def test_a_decimal_loses_no_digit(client: Client, digits: str) -> None:
    """A decimal that no SQL number holds exactly is refused, without showing its value."""
    with pytest.raises(InvalidArgumentError, match=r"params\[0\] is a Decimal") as caught:
        client.query("SELECT ?", [decimal.Decimal(digits)])
    assert digits not in str(caught.value)


def test_the_form_for_a_list_works(client: Client, stream: StreamId) -> None:
    """The SQL that the error for a list recommends finds the values in the list."""
    client.append(stream, [b'{"patient": 7}', b'{"patient": 8}', b'{"patient": 9}'])
    sql = "SELECT id FROM events WHERE data ->> '$.patient' IN (SELECT value FROM json_each(?))"
    assert [row[0] for row in client.query(sql, [json.dumps([7, 9])])] == [0, 2]


@pytest.mark.parametrize("zone", [UTC, datetime.timezone(datetime.timedelta(hours=-7))])
def test_times_mean_the_same_moment_in_both_directions(
    client: Client, stream: StreamId, zone: datetime.timezone
) -> None:
    """A time parameter is compared correctly in any time zone, and a column returns the same
    time."""
    client.append(stream, [b"a", b"b"])
    written = client.read(stream)[0].timestamp.astimezone(zone)
    hour = datetime.timedelta(hours=1)
    count = "SELECT COUNT(*) FROM events WHERE timestamp "
    assert client.query(count + "> ?", [written - hour])[0][0] == 2
    assert client.query(count + "< ?", [written - hour])[0][0] == 0
    assert client.query(count + "BETWEEN ? AND ?", [written - hour, written + hour])[0][0] == 2
    assert client.query(count + "> ?", [written + hour])[0][0] == 0
    seconds = client.query("SELECT timestamp FROM events")[0]["timestamp"]
    assert datetime.datetime.fromtimestamp(seconds, UTC) == written.replace(microsecond=0)


def test_a_query_at_an_events_own_time_includes_the_event(client: Client, stream: StreamId) -> None:
    """A datetime, which has no nanoseconds, means the end of its microsecond."""
    for number in range(20):
        client.append(stream, [b"x"])
        event = client.read(stream, from_offset=number)[0]
        seen = client.query_at("SELECT COUNT(*) FROM events", timestamp=event.timestamp)
        assert seen[0][0] == number + 1


def test_rows_become_json(client: Client) -> None:
    """Rows can be converted to dicts and then to JSON; a whole result is refused, instead of being
    treated as pairs.
    """
    result = client.query("SELECT 7 AS patient, 'flu' AS why UNION ALL SELECT 9, 'cough'")
    whole = json.dumps([dict(row) for row in result])
    assert whole == '[{"patient": 7, "why": "flu"}, {"patient": 9, "why": "cough"}]'
    for refused in (result, client.query("SELECT 1 AS a, 2 AS b WHERE 0")):
        with pytest.raises(TypeError, match="dict"):
            dict(refused)
        with pytest.raises(TypeError):
            json.dumps(refused)


def test_a_web_framework_gets_values_or_an_error(client: Client, stream: StreamId) -> None:
    """FastAPI's encoder accepts rows, and refuses a whole result with an error that names the right
    form.
    """
    result = client.query("SELECT 7 AS patient, 'flu' AS why UNION ALL SELECT 9, 'cough'")
    assert jsonable_encoder(list(result))[1] == {"patient": 9, "why": "cough"}
    for refused in (result, client.read(stream)):
        with pytest.raises(ValueError, match=r"dict|_asdict"):
            jsonable_encoder(refused)


def test_a_repeated_column_name(client: Client) -> None:
    """Access by the name is an error that recommends AS; access by index and to the whole row
    works.
    """
    (row,) = client.query("SELECT 1 AS id, 2 AS x, 3 AS id")
    for again in (row, pickle.loads(pickle.dumps(row))):
        with pytest.raises(KeyError, match=r"several columns are called 'id'.* AS"):
            again["id"]
        assert (again["x"], again[0], again[2], tuple(again)) == (2, 1, 3, (1, 2, 3))
        assert dict(again) == again.as_dict() == {"id": 3, "x": 2}
    with client.query_cursor("SELECT 1 AS id, 3 AS id") as cursor:
        (row,) = cursor
    with pytest.raises(KeyError, match="AS"):
        row["id"]
    # Equal values leave no doubt, as with the key of a join.
    (row,) = client.query("SELECT 7 AS id, 1 AS n, 7 AS id, 2 AS n, 1 AS n")
    assert row["id"] == pickle.loads(pickle.dumps(row))["id"] == 7
    with pytest.raises(KeyError, match="AS"):
        row["n"]


@pytest.mark.parametrize("module", [kimberlite, dbapi, typed])
def test_field_annotations_can_be_evaluated(module: Any) -> None:
    """Pydantic and FastAPI evaluate them, also on the oldest Python."""
    classes = [getattr(module, name) for name in module.__all__]
    records = [c for c in classes if dataclasses.is_dataclass(c) or hasattr(c, "_fields")]
    assert records
    for record in records:
        assert get_type_hints(record).keys() >= vars(record).get("__annotations__", {}).keys()


@pytest.mark.parametrize("transaction", [False, True])
def test_copies_keep_repeated(client: Client, stream: StreamId, transaction: bool) -> None:
    """Every kind of copy reports a repeat as the result does, and still equals the first result."""
    events = [NewEvent(b"{}", event_id="payment-1")]
    first, again = (
        client.transact([(stream, events)], idempotent=True)
        if transaction
        else client.append_result(stream, events, idempotent=True)
        for _ in range(2)
    )
    unknown = dataclasses.replace(again, repeated=None)
    adapter: TypeAdapter[Any] = TypeAdapter(type(first))
    for result, repeated in [(first, False), (again, True), (unknown, None)]:
        for copied in (
            copy.copy(result),
            copy.deepcopy(result),
            dataclasses.replace(result),
            pickle.loads(pickle.dumps(result)),
            type(result)(**dataclasses.asdict(result)),
            adapter.validate_json(adapter.dump_json(result)),
        ):
            assert copied.repeated is repeated
            assert (copied, hash(copied)) == (first, hash(first))
        assert jsonable_encoder(result)["repeated"] is repeated
