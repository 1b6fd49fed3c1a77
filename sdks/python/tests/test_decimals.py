"""Decimals keep all their digits in rows, parameters, drivers, data frames and files."""

from __future__ import annotations

import asyncio
import subprocess
from collections.abc import Iterator
from decimal import Decimal
from io import BytesIO
from typing import Any, NamedTuple, Union

import polars as pl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import sqlalchemy as sa

import kimberlite.sqlalchemy  # noqa: F401
from built import CLI
from kimberlite import AsyncClient, Client, DataClass, InvalidArgumentError, dbapi

ADDRESS = "memory:decimals"
LONG = Decimal("123456789012345678901234567890123456.78")
AMOUNTS = [None, Decimal("-12.50"), LONG]
SQL = "SELECT amount FROM ledger ORDER BY amount"


@pytest.fixture
def client() -> Iterator[Client]:
    with Client.connect([ADDRESS], 1) as client:
        entries = client.create_stream("entries", DataClass.NON_PHI)
        client.append(entries, [b"{}", b'{"a": -12.5}', f'{{"a": {LONG}}}'.encode()])
        view = "SELECT data ->> 'a' AS amount FROM entries"
        client.create_view("ledger", view, columns="amount decimal(38, 2)")
        yield client


def test_rows(client: Client) -> None:
    """Every way to read rows gives a Decimal with the column's scale."""

    async def awaited() -> list[Any]:
        async with await AsyncClient.connect([ADDRESS], 1) as other:
            return list(await other.query(SQL))

    for rows in client.query(SQL), client.query_cursor(SQL), asyncio.run(awaited()):
        assert repr([row["amount"] for row in rows]) == repr(AMOUNTS)
    assert not list(client.query(SQL + " LIMIT 0"))


def test_typed_rows(client: Client) -> None:
    """A float is the nearest one, but an integer is never truncated."""

    class Fields(NamedTuple):
        exact: Decimal
        third: float
        text: str
        whole: int
        either: Union[int, float]

    sql = """SELECT x AS exact, x / 3 AS third, x / 1e9 AS text, x AS whole, x AS either
    FROM (SELECT decimal(?, 9, 2) AS x)"""
    row = client.query(sql, [100], row_type=Fields)[0]
    assert repr(row) == repr(Fields(Decimal("100.00"), 100 / 3, "0.0000001000000000", 100, 100))
    with pytest.raises(InvalidArgumentError, match="whole holds a decimal, not an integer"):
        client.query(sql, [0.5], row_type=Fields)


@pytest.mark.parametrize(
    "digits",
    [*map(Decimal, ["0.1", "7.000", "1E+20"]), "123456789012345.67", "-1234567890123456789012.30"],
)
def test_parameters(client: Client, digits: Decimal | str) -> None:
    """A Decimal, or a longer string, is exact in arithmetic, and still matches a JSON number."""
    sql = f"SELECT decimal(0, 9, 2) + ?1, '{{\"a\": {digits}}}' ->> 'a' = ?1"
    assert client.query(sql, [digits])[0] == (Decimal(digits), 1)


def test_columns(client: Client) -> None:
    """Arrow has decimal128, unless the consumer asks for another type that fits."""
    for source in client.query, client.query_cursor:
        table = source(SQL).to_arrow()
        assert (table[0].type, table[0].to_pylist()) == (pa.decimal128(38, 2), AMOUNTS)
        assert source(SQL, arrow_types=True).to_arrow() == table
        assert source(SQL + " LIMIT 0").to_arrow().schema == table.schema
        assert source(SQL).to_polars()["amount"].to_list() == AMOUNTS
        assert source(SQL).to_pandas()["amount"].tolist()[1:] == AMOUNTS[1:]
        for kind, value in (
            (pa.float64(), -12.5),
            (pa.string(), "-12.50"),
            (pa.decimal128(3, 1), -12.5),
        ):
            schema = pa.schema([("amount", kind)])
            reader = pa.RecordBatchReader.from_stream(source(SQL + " LIMIT 2"), schema)
            assert reader.read_all()[0].to_pylist() == [None, value]
    for kind in pa.int64(), pa.decimal128(9, 0), pa.decimal128(3, 2):
        with pytest.raises(InvalidArgumentError, match="row 1"):
            pa.RecordBatchReader.from_stream(client.query(SQL), pa.schema([("amount", kind)]))


@pytest.mark.usefixtures("client")
def test_drivers() -> None:
    """DB-API and SQLAlchemy report the size, and pass no decimal through a float."""
    with dbapi.connect([ADDRESS]) as connection:
        cursor = connection.cursor().execute(SQL)
        (column,) = cursor.description or ()
        assert (column.type_code, column.precision, column.scale) == ("DECIMAL", 38, 2)
        assert column.type_code == dbapi.NUMBER
        assert [row[0] for row in cursor] == AMOUNTS
        assert pl.read_database(SQL, connection)["amount"].to_list() == AMOUNTS
    engine = sa.create_engine(f"kimberlite://?address={ADDRESS}", poolclass=sa.NullPool)
    amount = sa.Table("ledger", sa.MetaData(), autoload_with=engine).c.amount
    assert str(amount.type) == "DECIMAL(38, 2)"
    with engine.connect() as db:
        assert db.scalar(sa.select(amount).where(amount == LONG)) == LONG
        least = sa.func.min(amount)
        others = sa.type_coerce(least, sa.Float), sa.literal(0.5, sa.Numeric(4, 2))
        row = db.execute(sa.select(sa.cast(least, sa.Numeric(9, 3)), *others)).one()
        assert repr(tuple(row)) == repr((Decimal("-12.500"), -12.5, Decimal("0.50")))


@pytest.mark.skipif(not CLI.exists(), reason="needs the CLI")
@pytest.mark.parametrize("name", ["arrow", "parquet"])
def test_files(name: str) -> None:
    """The CLI's files have decimal128 columns."""
    sql = f"""SELECT decimal(value, 38, 2) AS a, decimal(key, 3, 1) AS b
    FROM json_each('[null, "-12.5", "{LONG}"]')"""
    command = [str(CLI), "query", sql, "--format", name, "--address", "memory:"]
    data = BytesIO(subprocess.run(command, capture_output=True, check=True).stdout)
    table = pq.read_table(data) if name == "parquet" else pa.ipc.open_file(data).read_all()
    assert table.schema.types == [pa.decimal128(38, 2), pa.decimal128(3, 1)]
    assert table.to_pydict() == {"a": AMOUNTS, "b": [0, 1, 2]}
