"""Reads cells as times."""

from dataclasses import astuple, make_dataclass
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any

import pytest

from kimberlite import Client, DataClass, InvalidArgumentError

CASES = (Path(__file__).parents[3] / "test-fixtures/times.tsv").read_text().splitlines()
EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)


@pytest.mark.parametrize("case", CASES)
def test_shared_times(client: Client, case: str) -> None:
    """Every SDK reads the same time, or none."""
    sql, expected = case.split("\t")
    row_type: type[Any] = make_dataclass("Time", [(sql.split()[-1], datetime)])
    if expected == "error":
        with pytest.raises(InvalidArgumentError):
            client.query(sql, row_type=row_type)
    else:
        (row,) = client.query(sql, row_type=row_type)
        assert astuple(row) == (EPOCH + timedelta(microseconds=int(expected)),)


def test_times_stay_with_their_cells(client: Client) -> None:
    """Columns are converted whole, and NULL must not shift them."""
    row_type: type[Any] = make_dataclass("Times", [("a", datetime), ("b", datetime)])
    sql = "SELECT NULL a, 0 b UNION ALL SELECT '1970-01-02', NULL"
    rows = [astuple(row) for row in client.query(sql, row_type=row_type)]
    assert rows == [(None, EPOCH), (EPOCH + timedelta(days=1), None)]
    assert not client.query(sql + " LIMIT 0", row_type=row_type)


def test_reads_take_a_time(client: Client) -> None:
    """An event's own time includes it, and neither 0 nor an early date means the present."""
    stream = client.create_stream("past", DataClass.NON_PHI)
    client.append(stream, [b"a"])
    (first,) = client.read(stream)
    assert len(client.read(stream, as_of=first.timestamp)) == 1
    client.append(stream, [b"b"])
    assert len(list(client.events(stream, as_of=first.timestamp, page_events=1))) == 1
    for early in (0, EPOCH, EPOCH - timedelta(days=1)):
        assert len(client.read(stream, as_of=early)) == 0
    assert len(client.read(stream, as_of_time_ns=0)) == 0
    with pytest.raises(TypeError, match="time zone"):
        client.read(stream, as_of=first.timestamp.replace(tzinfo=None))
