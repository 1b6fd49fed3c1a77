"""Generated queries over typed views return what PostgreSQL returns for the same typed rows.

These tests need a PostgreSQL server, so they run only by name: `cargo xtask test sql-postgres`.
Each seed has its own rows and 200 queries. KIMBERLITE_SEED is the first seed, and
KIMBERLITE_ROUNDS the number of seeds.
"""

from __future__ import annotations

import math
import os
import re
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from datetime import date, datetime
from decimal import Decimal
from random import Random
from typing import Any

import psycopg
import pytest

from built import PACKAGE
from conftest import LONG
from generated_sql.queries import Queries, Query
from generated_sql.tables import DECIMAL, TABLES, random_row
from kimberlite import Client, DataClass, KimberliteError
from postgres_server import running_postgres

FIRST_SEED = int(os.environ.get("KIMBERLITE_SEED", "1"))
ROUNDS = int(os.environ.get("KIMBERLITE_ROUNDS", "250" if LONG else "2"))
SEEDS = range(FIRST_SEED, FIRST_SEED + ROUNDS)
QUERIES_PER_SEED = 200
# Only reals have a tolerance, because their sums depend on the order of the rows.
TOLERANCE = 1e-9

# What DESCRIBE may say for each of PostgreSQL's types, other than a decimal or nothing.
DESCRIPTIONS = {
    "int4": ["integer", "number"],
    "int8": ["integer", "number"],
    "float8": ["real", "number"],
    "text": ["text"],
    "bool": ["boolean", "integer", "number"],
    "date": ["calendar_date", "date"],
    "timestamptz": ["timestamp"],
}

Connection = psycopg.Connection[tuple[Any, ...]]


@pytest.fixture(scope="module")
def postgres() -> Iterator[Connection]:
    options = "-c timezone=UTC -c jit=off"
    with (
        running_postgres() as server,
        psycopg.connect(
            server.url, autocommit=True, options=options, cursor_factory=psycopg.RawCursor
        ) as connection,
    ):
        yield connection


@pytest.fixture(scope="module")
def totals() -> Iterator[Counter[str]]:
    counts: Counter[str] = Counter()
    yield counts
    print(f"\nseeds {SEEDS[0]} to {SEEDS[-1]}: {dict(counts)}")


def load(random: Random, client: Client, postgres: Connection) -> None:
    for table, columns in TABLES.items():
        rows, events = zip(*(random_row(random, columns) for _ in range(random.randint(10, 30))))
        client.append(client.create_stream(f"{table}_events", DataClass.NON_PHI), events)
        fields = ", ".join(f"data ->> '{column.name}' AS {column.name}" for column in columns)
        declared = ", ".join(f"{column.name} {column.declaration}" for column in columns)
        client.create_view(table, f"SELECT id, {fields} FROM {table}_events", columns=declared)
        types = ", ".join(f"{column.name} {column.postgres_type}" for column in columns)
        postgres.execute(f"DROP TABLE IF EXISTS {table}; CREATE TABLE {table} (id bigint, {types})")
        with postgres.cursor().copy(f"COPY {table} FROM STDIN") as copy:
            for offset, row in enumerate(rows):
                copy.write_row([offset, *row])


def plain(value: Any) -> Any:
    """One of PostgreSQL's values as Kimberlite returns it."""
    if isinstance(value, datetime):
        return int(value.timestamp())
    if isinstance(value, date):
        return value.isoformat()
    return int(value) if isinstance(value, bool) else value


def are_equal(ours: Any, theirs: Any) -> bool:
    if isinstance(ours, float) and isinstance(theirs, float):
        return math.isclose(ours, theirs, rel_tol=TOLERANCE, abs_tol=TOLERANCE)
    return type(ours) is type(theirs) and bool(ours == theirs)


def sort_key(row: Sequence[Any]) -> list[tuple[bool, bool, Any]]:
    return [(value is None, isinstance(value, str), 0 if value is None else value) for value in row]


def type_difference(query: Query, described: list[str | None], names: list[str]) -> str | None:
    for at, (column, ours, theirs) in enumerate(zip(query.columns, described, names)):
        if theirs == DECIMAL:
            agrees = str(ours).startswith("decimal(") and str(ours).endswith(f",{column.scale})")
        else:
            agrees = ours is None or ours in DESCRIPTIONS[theirs]
        if not agrees:
            return f"column {at} is described as {ours}, not {theirs} of scale {column.scale}"
    return None


def difference(
    query: Query, client: Client, postgres: Connection, counts: Counter[str]
) -> str | None:
    counts["queries"] += 1
    try:
        cursor = postgres.execute(query.postgres, query.parameters, prepare=False)
    except psycopg.Error as error:
        return f"PostgreSQL fails: {error}"
    theirs = [[plain(value) for value in row] for row in cursor]
    names = [postgres.adapters.types[column.type_code].name for column in cursor.description or []]
    try:
        ours = [list(row) for row in client.query(query.kimberlite, query.parameters)]
        # Describing a query takes almost as long as running it.
        is_described = counts["queries"] % 4 == 0
        types = (
            client.query(f"DESCRIBE {query.kimberlite}", query.parameters) if is_described else []
        )
    except KimberliteError as error:
        return f"Kimberlite fails: {error}"
    described: list[Any] = [row[1] for row in types]
    counts.update({"queries with rows": int(bool(theirs)), "rows": len(theirs)})
    counts.update({"described columns": len(described), "without a type": described.count(None)})
    if found := type_difference(query, described, names):
        return found
    decimals = [(at, query.columns[at].scale) for at, name in enumerate(names) if name == DECIMAL]
    for row in ours:
        for at, scale in decimals:
            if isinstance(value := row[at], (str, Decimal)):
                row[at] = number = Decimal(value)
                if number.as_tuple().exponent != -scale:
                    return f"{value} does not have the scale {scale}"
    if not query.is_ordered:
        ours, theirs = sorted(ours, key=sort_key), sorted(theirs, key=sort_key)
    for at, (a, b) in enumerate(zip(ours, theirs)):
        if not all(map(are_equal, a, b)):
            return f"row {at} is {a}, not {b}"
    return None if len(ours) == len(theirs) else f"{len(ours)} rows, not {len(theirs)}"


@pytest.mark.parametrize("seed", SEEDS)
def test_generated_queries(
    seed: int, client: Client, postgres: Connection, totals: Counter[str]
) -> None:
    random, failures = Random(seed), []
    counts: Counter[str] = Counter()
    load(random, client, postgres)
    for _ in range(QUERIES_PER_SEED):
        query = Queries(random).query()
        if found := difference(query, client, postgres, counts):
            failures.append(f"{found}\n{query.kimberlite}\n{query.postgres}\n{query.parameters}")
    totals.update(counts, differences=len(failures))
    if failures:
        shortest = "\n\n".join(sorted(failures, key=len)[:5])
        pytest.fail(f"{len(failures)} queries differ, such as:\n\n{shortest}", pytrace=False)
    # Empty results would agree for no reason.
    assert counts["queries with rows"] > 0.6 * QUERIES_PER_SEED


def test_listed_differences(client: Client, postgres: Connection) -> None:
    """Each example in the reference's table has both of the results that it shows."""
    page = (PACKAGE.parents[1] / "docs/reference/sql.md").read_text(encoding="utf-8")
    table = page.split("## Differences from PostgreSQL")[1].split("\n## ")[0]
    examples = re.findall(r"\| `([^`]+)` \| `?([^`|]+)`? \| `?([^`|]+)`? \|\n", table)
    assert len(examples) == table.count("\n|") - 2
    row = "7 AS n, 2.5 AS ratio, 2.50 AS price, '2026-01-31' AS due, '2026-01-31 10:00' AS seen"
    columns = "n integer, ratio real, price decimal(6, 2), due date, seen timestamp"
    client.create_view("sample", f"SELECT {row}", columns=columns)
    types = "n bigint, ratio float8, price decimal(6, 2), due date, seen timestamptz"
    postgres.execute(f"CREATE TABLE sample ({types}); INSERT INTO sample SELECT {row}")

    def shown(run: Callable[[str], Any], example: str) -> str:
        try:
            rows = run(f"SELECT {example}" + ("" if " FROM " in example else " FROM sample"))
        except KimberliteError, psycopg.Error:
            return "error"
        return str(next(iter(rows))[0]).replace("None", "NULL")

    found = [(it, shown(client.query, it), shown(postgres.execute, it)) for it, _, _ in examples]
    assert found == examples
