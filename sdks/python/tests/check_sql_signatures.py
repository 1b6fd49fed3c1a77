"""Every operator and function in the reference meets every type of a view's column.

PostgreSQL computes the expected result, after the conversions that the reference describes. Like
check_sql_postgres.py, this runs only by name: `cargo xtask test sql-postgres`.
"""

from __future__ import annotations

import itertools
import math
import re
from collections.abc import Iterator
from dataclasses import dataclass
from decimal import Decimal
from typing import Any

import psycopg
import pytest

from built import PACKAGE
from kimberlite import (
    Client,
    DataClass,
    KimberliteError,
    LimitExceededError,
    QueryExecutionError,
    QuerySyntaxError,
)
from postgres_server import running_postgres

Connection = psycopg.Connection[tuple[Any, ...]]


@dataclass(frozen=True)
class Sample:
    """A column with one value, and that value in PostgreSQL as a number, a string and a time."""

    declaration: str
    json: str
    number: str | None
    text: str
    time: str | None = None


AT, PRECISE = "2026-01-31 10:00:00", "2026-01-31 10:20:00.25"
SAMPLES = {
    "n": Sample("integer", "7", "7", "7"),
    "ratio": Sample("real", "0.625", "0.625", "0.625"),
    "price": Sample("decimal(6, 2)", "2.50", "2.50", "2.50"),
    "digits": Sample("text", '"3"', "3", "3"),
    "words": Sample("text", '"$103"', None, "$103"),
    "ok": Sample("boolean", "true", "1", "1"),
    "due": Sample("date", '"2026-01-31"', None, "2026-01-31", "2026-01-31"),
    "seen": Sample("timestamp", f'"{AT}"', "1769853600", "1769853600", AT),
    "issued": Sample(
        "timestamp_ns", f'"{PRECISE}"', "1769854800250000000", "1769854800250000000", PRECISE
    ),
    "doc": Sample("json", '"4"', "4", "4"),
    "bytes": Sample("blob", '"5"', "5", "5"),
}
# As numbers, these are integers in Kimberlite.
INTEGERS = {"n", "digits", "ok", "seen", "issued", "doc", "bytes"}
TIMES = {"seen": "1769853600", "issued": "1769854800.25"}


def forms(rows: list[tuple[str, str, str, str]]) -> dict[str, list[tuple[str, str, str]]]:
    """Expands rows of names, argument modes, and the call in each dialect, with @ for the name."""
    found: dict[str, list[tuple[str, str, str]]] = {}
    for names, modes, ours, theirs in rows:
        for name in names.split():
            symbol = name.removesuffix("x") if name[0] in "-~" else name
            form = modes, ours.replace("@", symbol), (theirs or ours).replace("@", symbol)
            found.setdefault(name, []).append(form)
    return found


# The modes are n for a number, s for a string, t for a time, and a for any value.
COMPARED = forms(
    [
        ("+ - * / %", "nn", "{} @ {}", ""),
        ("-x", "n", "@{}", ""),
        ("~x", "n", "@{}", "@trunc({})::bigint"),
        ("& |", "nn", "{} @ {}", "trunc({})::bigint @ trunc({})::bigint"),
        ("<< >>", "n", "{} @ 1", "trunc({})::bigint @ 1"),
        ("NOT", "n", "@ {}", "(@ {} <> 0)::int"),
        ("AND OR", "nn", "{} @ {}", "({} <> 0 @ {} <> 0)::int"),
        ("if iif", "n", "@({}, 1, 2)", "CASE WHEN {} <> 0 THEN 1 ELSE 2 END"),
        ("abs ceil ceiling floor round sign trunc sqrt ln log log10", "n", "@({})", ""),
        ("acos acosh asin asinh atan atanh cos cosh sin sinh tan tanh", "n", "@({})", ""),
        ("degrees radians", "n", "@({})", ""),
        ("exp", "n", "@({})", "@({}::float8)"),
        ("log2", "n", "@({})", "log(2, {})"),
        ("round", "n", "@({}, 1)", ""),
        ("atan2 pow power", "nn", "@({}, {})", "@({}::float8, {}::float8)"),
        ("mod", "n", "@(1000, {})", ""),
        ("avg sum stddev stddev_pop stddev_samp var_pop var_samp variance", "n", "@({})", ""),
        ("total", "n", "@({})", "sum({})"),
        ("median", "n", "@({})", "avg({})"),
        ("percentile percentile_cont percentile_disc", "n", "@({}, 1)", "avg({})"),
        ("||", "ss", "{} @ {}", ""),
        ("concat instr", "ss", "@({}, {})", "@({}, {})"),
        ("concat_ws", "ss", "@('-', {}, {})", ""),
        ("length lower ltrim octet_length rtrim trim upper", "s", "@({})", ""),
        ("replace", "ss", "@({}, {}, 'x')", ""),
        ("substr substring", "s", "CAST(@({}, 2, 3) AS TEXT)", ""),
        ("group_concat string_agg", "s", "@({}, ',')", "string_agg({}, ',')"),
        ("format printf", "s", "@('%s', {})", "format('%s', {})"),
        ("format printf", "n", "@('%d', {})", "trunc({})::text"),
        ("unicode", "s", "@({})", "ascii({})"),
        ("hex", "s", "@({})", "upper(encode({}::bytea, 'hex'))"),
        ("count", "a", "@({})", "@({})"),
        ("date", "t", "@({})", "{}::date::text"),
        ("date", "t", "@({}, (SELECT '+1 days'))", "({}::date + 1)::text"),
        ("time", "t", "@({})", "to_char({}, 'HH24:MI:SS')"),
        ("datetime", "t", "@({})", "to_char({}, 'YYYY-MM-DD HH24:MI:SS')"),
        ("strftime", "t", "@('%m %H', {})", "to_char({}, 'MM HH24')"),
        ("unixepoch", "t", "@({})", "floor(extract(epoch FROM {}))"),
        ("julianday", "t", "@({})", "extract(julian FROM {}) - 0.5"),
        ("date_trunc", "t", "@('hour', {})", "extract(epoch FROM @('hour', {}))"),
    ]
)

# What DESCRIBE promises for a value.
DESCRIBED: dict[str, Any] = {"number": (int, float), "real": float, "blob": bytes}
DESCRIBED |= dict.fromkeys(["integer", "boolean"], int)
DESCRIBED |= dict.fromkeys(["timestamp", "timestamp_ns"], (int, float))
DESCRIBED |= dict.fromkeys(["text", "json", "date", "calendar_date", "time", "datetime"], str)


def listed_names() -> list[str]:
    page = (PACKAGE.parents[1] / "docs/reference/sql-functions.md").read_text(encoding="utf-8")
    cells = re.findall(r"^\| (`.*?`) \|", page.partition("## Operators")[2], re.MULTILINE)
    names = re.findall(r"`([^`]+)`", " ".join(cells).replace("\\", ""))
    return sorted(set(names))


@pytest.fixture(scope="module")
def postgres() -> Iterator[Connection]:
    with running_postgres() as server, psycopg.connect(server.url, autocommit=True) as connection:
        connection.execute("CREATE FUNCTION instr(text, text) RETURNS int RETURN strpos($1, $2)")
        yield connection


@pytest.fixture
def sample(client: Client) -> Client:
    event = ", ".join(f'"{name}": {it.json}' for name, it in SAMPLES.items())
    client.append(client.create_stream("events", DataClass.NON_PHI), [f"{{{event}}}".encode()])
    fields = ", ".join(f"data ->> '{name}' AS {name}" for name in SAMPLES)
    declared = ", ".join(f"{name} {it.declaration}" for name, it in SAMPLES.items())
    client.create_view("sample", f"SELECT {fields} FROM events", columns=declared)
    return client


def run(client: Client, call: str) -> Any:
    try:
        return client.query(f"SELECT {call} FROM sample")[0][0]
    except (QuerySyntaxError, QueryExecutionError, LimitExceededError) as error:
        return error


def translated(name: str, modes: str, theirs: str, columns: tuple[str, ...]) -> str | None:
    """The call in PostgreSQL; None if an argument is not a number, so that the call must fail."""
    if "n" in modes:
        numbers = [SAMPLES[column].number for column in columns]
        if name in "+-" and set(columns) == set(TIMES):
            numbers = [TIMES[column] for column in columns]
        if name in ("NOT", "AND", "OR", "if", "iif", "format", "printf"):
            numbers = ["2026" if it == "due" else SAMPLES[it].number for it in columns]
        if None in numbers:
            return None
        # Integers are divided as such, and only a real or a decimal keeps its fraction in `%`.
        cast = "bigint" if name in "/%" and set(columns) <= INTEGERS else "numeric"
        return theirs.format(*(f"({number})::{cast}" for number in numbers))
    if modes == "t":
        return theirs.format(f"'{SAMPLES[columns[0]].time}'::timestamp")
    return theirs.format(*(f"'{SAMPLES[column].text}'::text" for column in columns))


def agree(ours: Any, theirs: Any) -> bool:
    if isinstance(ours, (int, float, Decimal)) and isinstance(theirs, (int, float, Decimal)):
        return math.isclose(ours, theirs, rel_tol=1e-9, abs_tol=1e-12)
    return bool(ours == theirs)


def test_results_match_postgresql(sample: Client, postgres: Connection) -> None:
    assert not set(COMPARED) - set(listed_names())
    failures, compared = [], 0
    for name, (modes, ours, theirs) in ((n, it) for n, all_ in COMPARED.items() for it in all_):
        usable = [column for column, it in SAMPLES.items() if modes != "t" or it.time]
        for columns in itertools.product(usable, repeat=len(modes)):
            call = ours.format(*columns)
            found, query = run(sample, call), translated(name, modes, theirs, columns)
            try:
                expected = query and postgres.execute(f"SELECT {query}").fetchall()[0][0]
            except psycopg.DataError:
                # Outside a function's domain, the result is NULL, infinite or rounded to 0.
                is_right = found in (None, math.inf, -math.inf) or (found, name[:3]) == (0, "pow")
                expected = "no number"
            else:
                is_right = agree(found, expected) if query else isinstance(found, KimberliteError)
                compared += 1
            # A decimal has at most 38 digits, and a real too few for these times.
            overflows = isinstance(found, KimberliteError) and "overflows" in str(found)
            is_rounded = name == "%" and set(columns) == {"issued", "ratio"}
            if not (is_right or overflows or is_rounded):
                failures.append(f"{call} is {found!r}, not {expected!r}")
    assert not failures, "\n".join(failures[:40])
    assert compared > 2000


# The arguments that no column can supply, with a column in place of {}.
ARGUMENTS = {
    "decimal": "{}, 30, 3",
    "date_trunc": "'day', {}",
    "likelihood": "{}, 0.5",
    "parse_duration": "{}, 'ms'",
    "unbase64": "'YWJj'",
    "unhex": "hex({})",
    "json_array_insert jsonb_array_insert": "'[]', '$[0]', {}",
    "json_extract jsonb_extract": "{}, '$'",
    "replace": "{}, '0', 'x'",
}


@pytest.mark.parametrize("name", [name for name in listed_names() if name.islower()])
def test_results_have_their_described_type(name: str, sample: Client) -> None:
    """This includes the functions that PostgreSQL lacks, and those that only choose a value."""
    lists = ["", *SAMPLES, *map(", ".join, itertools.product(SAMPLES, repeat=2))]
    for names, arguments in ARGUMENTS.items():
        lists += [arguments.format(column) for column in SAMPLES if name in names.split()]
    if name in ("lag", "lead"):
        lists += [f"{a}, 1, {b}" for a, b in itertools.product(SAMPLES, repeat=2)]
    answered = 0
    for arguments in SAMPLES if name[0] in "+-~" else lists:
        call = name[0] + arguments if name[0] in "+-~" else f'"{name}"({arguments})'
        if "window function" in str(value := run(sample, call)):
            value = run(sample, call := f"{call} OVER ()")
        if value is not None and not isinstance(value, KimberliteError):
            answered += 1
            described = str(sample.query(f"DESCRIBE SELECT {call} FROM sample")[0][1])
            expected = Decimal if described.startswith("decimal") else DESCRIBED.get(described)
            assert isinstance(value, expected or object), f"{call} is {value!r}, not {described}"
    # The sample deviation of one row is NULL, and only some builds of SQLite have soundex.
    assert answered or name in ("stddev", "stddev_samp", "variance", "var_samp", "soundex")
