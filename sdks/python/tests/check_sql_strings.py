"""Generated strings meet every row of the table of signatures, by each way that leads to SQL.

Each result must be PostgreSQL's or an error, and a valid number or time must have a result. Like
check_sql_postgres.py, this runs only by name: `cargo xtask test sql-postgres`.
KIMBERLITE_SEED is the first seed, and KIMBERLITE_ROUNDS the number of seeds.
"""

from __future__ import annotations

import itertools
import json
import math
import os
import re
from collections.abc import Iterator
from dataclasses import dataclass
from decimal import Decimal
from random import Random
from typing import Any

import psycopg
import pytest

from built import PACKAGE
from check_sql_signatures import COMPARED, SAMPLES, Connection, agree
from conftest import LONG
from kimberlite import (
    Client,
    DataClass,
    InvalidArgumentError,
    KimberliteError,
    NewEvent,
    QueryExecutionError,
    QuerySyntaxError,
)
from postgres_server import running_postgres

FIRST_SEED = int(os.environ.get("KIMBERLITE_SEED", "1"))
ROUNDS = int(os.environ.get("KIMBERLITE_ROUNDS", "20" if LONG else "1"))
SEEDS = range(FIRST_SEED, FIRST_SEED + ROUNDS)

ROUTES = ["(data ->> 'x')", "(data -> 'x')", "subject", "untyped", "declared", ":x"]
# What exports and people do to a number or a time.
NUMBER_FLAWS = [
    "${}",
    "{} kg",
    "{}%",
    "({})",
    "1,{}00.50",
    "{},5",
    "{}-",
    "1 {}00",
    "{}.1.2",
    "<{}",
]
NUMBER_FLAWS += ["{}e", "--{}", "\N{MINUS SIGN}{}", "{}\N{NO-BREAK SPACE}", "PT{}M", "{}/2", "n/a"]
NUMBER_SPELLINGS = ["{}", " {} ", "+{}", "00{}", "{}.25", "{}.50", "{}e0", "{}0E-1"]
TIME_FLAWS = ["{}-02-30", "{}-04-31 10:00", "{}-13-01", "{}-01-31 25:00", "{}-01-31x", "in {}", "?"]
TIME_SPELLINGS = ["{}-01-31", "{}-02-28 10:30:00", "{}-12-31T23:59:59", "{}0131", "Jan 31, {}"]

# A value of each kind of argument in the reference.
ARGUMENTS = {
    "any": "'day'",
    "string": "'day'",
    "number": "2",
    "condition": "1",
    "moment": "seen",
    "integer": "n",
    "whole": "(n + 1)",
    "real": "ratio",
    "constant": "3",
    "decimal": "price",
    "timestamp": "seen",
    "time": "seen",
    "duration": "(seen - (seen - 60))",
    "periods": "(seen / 3600)",
    "Julian day": "julianday(seen)",
    "calendar": "due",
    "text": "words",
    "blob": "bytes",
}
CASTS = [("n", f"CAST({{}} AS {it})", "{}") for it in ["NUMERIC", "REAL", "DECIMAL(12, 2)"]]
# A listed difference: a CAST to an integer truncates.
CASTS += [("n", "CAST({} AS INTEGER)", "trunc({})")]


@dataclass(frozen=True)
class String:
    """An event's string, and the number and time that PostgreSQL reads in it."""

    offset: int
    text: str
    number: Decimal | None
    time: str | None


@dataclass(frozen=True)
class Strings:
    client: Client
    postgres: Connection
    random: Random
    numbers: list[String]
    times: list[String]

    def ours(self, call: str, string: String) -> Any:
        sql = f"SELECT {call} FROM strings, sample WHERE strings.id = {string.offset}"
        try:
            return self.client.query(sql, {"x": string.text} if ":x" in call else ())[0][0]
        except (InvalidArgumentError, QuerySyntaxError, QueryExecutionError) as error:
            return error

    def theirs(self, expression: str) -> Any:
        try:
            return self.postgres.execute(f"SELECT {expression}").fetchall()[0][0]
        except psycopg.DataError as error:
            return error

    def draw(self, is_time: bool) -> Iterator[tuple[str, String, bool]]:
        """Yields each route with a valid and an invalid string, and which of them it is."""
        for route, is_valid in itertools.product(ROUTES, [True, False]):
            pool = self.times if is_time else self.numbers
            pool = [it for it in pool if ((it.time if is_time else it.number) is None) != is_valid]
            yield route, self.random.choice(pool), is_valid


@pytest.fixture(scope="module")
def postgres() -> Iterator[Connection]:
    with running_postgres() as server, psycopg.connect(server.url, autocommit=True) as connection:
        connection.execute("CREATE FUNCTION instr(text, text) RETURNS int RETURN strpos($1, $2)")
        yield connection


@pytest.fixture(params=SEEDS)
def strings(request: pytest.FixtureRequest, client: Client, postgres: Connection) -> Strings:
    random = Random(request.param)
    numbers = [it.format(random.randint(1, 12)) for it in NUMBER_FLAWS + NUMBER_SPELLINGS * 2]
    times = [it.format(random.randint(1990, 2040)) for it in TIME_FLAWS + TIME_SPELLINGS]
    events = [NewEvent(json.dumps({"x": it}).encode(), subject=it) for it in numbers + times]
    client.append(client.create_stream("events", DataClass.NON_PHI), events)
    fields = "id, data, subject, data ->> 'x' AS untyped, data ->> 'x' AS declared"
    client.create_view("strings", f"SELECT {fields} FROM events", columns="declared text")
    row = ", ".join(f"'{it.json}' ->> '$' AS {name}" for name, it in SAMPLES.items())
    declared = ", ".join(f"{name} {it.declaration}" for name, it in SAMPLES.items())
    client.create_view("sample", f"SELECT {row}", columns=declared)

    def read(text: str, casts: str) -> Any:
        try:
            return postgres.execute(f"SELECT '{text}'::{casts}").fetchall()[0][0]
        except psycopg.DataError:
            return None

    stored = [
        String(offset, text, read(text, "numeric"), read(text, "timestamp::text"))
        for offset, text in enumerate(numbers + times)
    ]
    return Strings(client, postgres, random, stored[: len(numbers)], stored[len(numbers) :])


def is_rejected(found: Any, string: String) -> bool:
    """Whether a result is an error that hides the value. Short ones can be part of any message."""
    if not isinstance(found, KimberliteError):
        return False
    return len(string.text) < 5 or string.text not in str(found)


def test_results_are_postgresqls_or_errors(strings: Strings) -> None:
    failures = []
    forms = [form for all_ in COMPARED.values() for form in all_ if form[0] != "a"]
    for modes, ours, theirs in forms + CASTS:
        mode = modes[0]
        for position in range(len(modes)):
            for route, string, is_valid in strings.draw(mode == "t"):
                # As a string, the result of -> has quotes in both systems.
                text = string.text
                text = json.dumps(text) if mode == "s" and route == ROUTES[1] else text
                cast = {"n": "numeric", "t": "timestamp", "s": "text"}[mode]
                other = "2.5" if mode == "n" else "'0'"
                mine = [route if at == position else other for at in range(len(modes))]
                given = f"'{text}'::{cast}"
                others = [given if it == route else f"{other}::{cast}" for it in mine]
                call = ours.format(*mine)
                found = strings.ours(call, string)
                expected = strings.theirs(theirs.format(*others))
                if not is_valid and mode != "s":
                    is_right = is_rejected(found, string)
                elif isinstance(expected, psycopg.DataError):
                    # Outside a function's domain, the result is NULL or infinite.
                    is_right = found in (None, math.inf, -math.inf)
                else:
                    # A listed difference: only A to Z have a case.
                    is_right = agree(found, expected) or (mode == "s" and not text.isascii())
                if not is_right:
                    failures.append(f"{call} of {string.text!r} is {found!r}, not {expected!r}")
    assert not failures, f"{len(failures)} results differ:\n" + "\n".join(failures[:40])


def signature_rows() -> Iterator[tuple[list[str], list[str]]]:
    page = (PACKAGE.parents[1] / "docs/reference/sql-functions.md").read_text(encoding="utf-8")
    table = page.partition("## Operators")[2]
    for names, arguments in re.findall(r"^\| (`.*?`) \| ([\w, ]+) \|", table, re.MULTILINE):
        yield re.findall(r"`([^`]+)`", names.replace("\\", "")), arguments.split(", ")


def calls(name: str, kinds: list[str]) -> Iterator[tuple[str, str]]:
    """Yields calls with @ for one argument that must be a number or a time, and its kind."""
    for count in range(1, 4):
        padded = (kinds + kinds[-1:] * 2)[:count]
        for position, kind in enumerate(padded):
            if kind not in ("number", "condition", "moment"):
                continue
            # After `1 OR`, SQLite would not read the other operand.
            values = ["0" if name == "OR" else ARGUMENTS[it] for it in padded]
            values[position] = "@"
            if name == "NOT" or (name.endswith("x") and len(name) == 2):
                yield from [(f"{name.removesuffix('x')} @", kind)] * (count == 1)
            elif not name.islower():
                yield from [(f" {name} ".join(values), kind)] * (count == 2)
            else:
                call = f'"{name}"({", ".join(values)})'
                yield from [(call, kind), (f"{call} OVER ()", kind)]


def test_each_row_reads_what_postgresql_reads(strings: Strings) -> None:
    """This includes the functions that PostgreSQL lacks: a string counts as its value there."""
    failures = []
    for names, kinds in signature_rows():
        tried = 0
        for call, kind in (it for name in names for it in calls(name, kinds)):
            is_time = kind == "moment"
            control = strings.ours(call.replace("@", "seen" if is_time else "1"), strings.times[0])
            if isinstance(control, KimberliteError) and "year" not in str(control):
                continue
            tried += 1
            for route, string, is_valid in strings.draw(is_time):
                found = strings.ours(call.replace("@", route), string)
                if is_valid:
                    # Only a string of digits is an integer.
                    is_whole = re.fullmatch(r" *\+?\d+ *", string.text)
                    number = string.number if is_whole else float(string.number or 0)
                    value = f"'{string.time}'" if is_time else f"(SELECT {number})"
                    expected = strings.ours(call.replace("@", value), string)
                    is_right = agree(found, expected) or isinstance(expected, KimberliteError)
                    # A decimal's number of places cannot be quoted JSON text.
                    if route == ROUTES[1] and call.startswith(('"round"(price', '"trunc"(price')):
                        is_right |= isinstance(found, KimberliteError)
                    is_right |= "random" in call and not isinstance(found, KimberliteError)
                else:
                    expected = "an error"
                    is_right = is_rejected(found, string)
                if not is_right:
                    shown = call.replace("@", route)
                    failures.append(f"{shown} of {string.text!r} is {found!r}, not {expected!r}")
        if not tried and {"number", "condition", "moment"} & set(kinds):
            failures.append(f"no call is valid for {names} of {kinds}")
    assert not failures, f"{len(failures)} results differ:\n" + "\n".join(failures[:40])


def test_orders_are_postgresqls_or_errors(strings: Strings) -> None:
    """JSON strings have a result only if it is right both as text and, if they can be, numbers."""
    answered = 0
    for _ in range(150):
        a, b = strings.random.sample(strings.numbers, 2)
        field = strings.random.choice(["data ->> 'x'", "untyped"])
        operand = f"(SELECT {field} FROM strings WHERE id = {b.offset})"
        both = f"FROM strings WHERE id IN ({a.offset}, {b.offset})"
        for ours, theirs in [
            (f"{field} < {operand}", "{} < {}"),
            (f"{field} >= '{b.text}'", "{} >= {}"),
            (f"max({field}, {operand})", "greatest({}, {})"),
            (f"(SELECT min({field}) {both})", "least({}, {})"),
        ]:
            found = strings.ours(ours, a)
            if isinstance(found, KimberliteError):
                # Only numbers and formatted amounts have another order than their text.
                has_digits = all(any(map(str.isdigit, it.text)) for it in (a, b))
                is_amount = has_digits and "formatted numbers" in str(found)
                are_numbers = None not in (a.number, b.number)
                assert are_numbers or is_amount, f"{ours} of {a} and {b}: {found}"
                continue
            answered += 1
            texts = [f"'{it.text}' COLLATE \"C\"" for it in (a, b)]
            assert found == strings.theirs(theirs.format(*texts)), f"{ours} of {a} and {b}"
            if a.number is not None and b.number is not None:
                expected = strings.theirs(theirs.format(a.number, b.number))
                assert Decimal(found) == expected, f"{ours} of {a} and {b}"
    assert answered > 300


# Expressions on text that both systems have. PostgreSQL needs a cast where branches differ.
ON_TEXT = [(it, it) for it in ["{}", "lower({})", "trim({})", "substr('p/' || {}, 3)", "{} || ''"]]
ON_TEXT += [(it, it) for it in ["coalesce({}, '')", "nullif({}, 'x')", "concat({}, '')"]]
ON_TEXT += [("coalesce({}, 0)", "coalesce({}, 0::text)"), ("max({}, '')", "greatest({}, '')")]
ON_TEXT += [("(SELECT {} UNION SELECT 0 WHERE 0)", "(SELECT {} UNION SELECT '0' WHERE false)")]


def test_text_equals_a_number_only_as_text(strings: Strings) -> None:
    """The result is that of PostgreSQL for the number's digits, or the numbers are in doubt."""
    found_rows = 0
    for (ours, theirs), column in itertools.product(ON_TEXT, ["subject", "declared"]):
        for string in strings.numbers:
            number = strings.random.choice([string.number or 3, 3])
            digits = format(Decimal(number).normalize(), "f")
            operand = strings.random.choice([digits, f"(SELECT {digits})"])
            call = f"{ours.format(column)} = {operand}"
            found = strings.ours(call, string)
            if isinstance(found, KimberliteError):
                is_respelled = string.number is not None and string.text != digits
                lost_digits = "." in digits and operand != digits
                assert is_respelled or lost_digits, f"{call} of {string.text!r}: {found}"
                continue
            text = theirs.format(f"'{string.text}'::text")
            assert found == strings.theirs(f"{text} = '{digits}'"), f"{call} of {string.text!r}"
            found_rows += found
    assert found_rows > 0


def test_string_functions_read_json_as_postgresql(strings: Strings) -> None:
    """Booleans and numbers count as their JSON text."""
    forms = [form for all_ in COMPARED.values() for form in all_ if form[0][0] == "s"]
    forms += [("s", "{} LIKE 't%'", "({} LIKE 't%')::int")]
    for value, (modes, ours, theirs) in itertools.product(["true", "false", "1", "2.50"], forms):
        others = ["'0'"] * (len(modes) - 1)
        call = ours.format(f"('[{value}]' ->> 0)", *others)
        expected = strings.theirs(theirs.format(f"('[{value}]'::jsonb ->> 0)", *others))
        assert strings.ours(call, strings.numbers[0]) == expected, call


def test_errors_name_the_event(strings: Strings) -> None:
    for route, string, is_valid in strings.draw(False):
        if not is_valid and route != ":x":
            found = strings.ours(f"sum({route})", string)
            assert f'offset {string.offset} of the stream "events"' in str(found), route
