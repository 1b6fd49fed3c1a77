"""A generated query returns the same rows after it is rewritten into an equivalent form.

KIMBERLITE_SEED is the first seed, and KIMBERLITE_ROUNDS the number of seeds.
"""

from __future__ import annotations

import math
import os
import re
from collections import Counter
from collections.abc import Callable
from random import Random
from typing import Any

import pytest

from conftest import LONG
from generated_sql.queries import Queries
from generated_sql.tables import TABLES, ZONES, random_row
from kimberlite import Client, DataClass, KimberliteError

FIRST_SEED = int(os.environ.get("KIMBERLITE_SEED", "1"))
ROUNDS = int(os.environ.get("KIMBERLITE_ROUNDS", "60" if LONG else "1"))
QUERIES_PER_SEED = 60

SYNONYMS = {"ceil": "ceiling", "substr": "substring", "ltrim": "LTRIM", "floor": '"floor"'}
SHIFTS = [1, 1800, 3600, 86400]
STRING = r"'(?:[^']|'')*'"

# Ways to write a view over `{events}` whose rows are those of `SELECT id, {fields} FROM {events}`.
# `{each}` applies the second text to every field.
VIEW_FORMS = [
    ("WITH e AS (SELECT id, {each} FROM {events} UNION ALL SELECT {nulls} WHERE 0) FROM e", "{}"),
    ("WITH e AS (SELECT {nulls} WHERE 0 UNION SELECT id, {each} FROM {events}) FROM e", "{}"),
    ("WITH e AS MATERIALIZED (SELECT DISTINCT id, {each} FROM {events}) FROM e", "{}"),
    ("WITH e AS (SELECT id, {each} FROM {events} GROUP BY id) FROM e", "max({})"),
    ("WITH e AS (SELECT id, {each} FROM (SELECT * FROM {events})) FROM e", "(SELECT {})"),
    (
        "WITH e AS (SELECT id, {each} FROM {events}) FROM e",
        "first_value(iif(id >= 0, nullif({}, 'none'), 'none')) OVER (PARTITION BY id)",
    ),
]


def load(random: Random, client: Client) -> None:
    """Creates each table as a view, and again as `TABLE_N` for each of the view forms."""
    for table, columns in TABLES.items():
        events = [random_row(random, columns)[1] for _ in range(random.randint(10, 20))]
        client.append(client.create_stream(f"{table}_events", DataClass.NON_PHI), events)
        names = [column.name for column in columns]
        declared = ", ".join(f"{column.name} {column.declaration}" for column in columns)
        fields = ", ".join(f"data ->> '{name}' AS {name}" for name in names)
        client.create_view(table, f"SELECT id, {fields} FROM {table}_events", columns=declared)
        nulls = ", ".join(f"NULL AS {name}" for name in ["id", *names])
        for number, (form, field) in enumerate(VIEW_FORMS):
            each = ", ".join(field.format(f"data ->> '{name}'") + f" AS {name}" for name in names)
            view = form.format(each=each, events=f"{table}_events", nulls=nulls)
            view = view.removesuffix("FROM e") + f"SELECT id, {', '.join(names)} FROM e"
            client.create_view(f"{table}_{number}", view, columns=declared)
    zones = ", ".join(f"'{zone}' AS zone{number}" for number, zone in enumerate(ZONES))
    shifts = ", ".join(f"{shift} AS shift{shift}" for shift in SHIFTS)
    types = [f"zone{number} text" for number in range(len(ZONES))]
    types += [f"shift{shift} integer" for shift in SHIFTS]
    client.create_view("constants", f"SELECT {zones}, {shifts}", columns=", ".join(types))


def with_synonyms(sql: str, _: int) -> str:
    return re.sub(r"\b(\w+)\(", lambda call: SYNONYMS.get(call[1], call[1]) + "(", sql)


def with_negated_sums(sql: str, _: int) -> str:
    """Turns each `(a - b)` into `(a + (-b))`."""
    groups: list[list[str]] = [[]]
    for token in re.findall(rf"{STRING}| - |[()]|\w+|.", sql, re.DOTALL):
        if token == "(":
            groups.append([])
        elif token == ")":
            group = groups.pop()
            if group.count(" - ") == 1 and not {" ", ","} & set(group):
                at = group.index(" - ")
                group = [*group[:at], " + (-", *group[at + 1 :], ")"]
            groups[-1].append(f"({''.join(group)})")
        else:
            groups[-1].append(token)
    return "".join(groups[0])


def with_constants_in_columns(sql: str, _: int) -> str:
    for number, zone in enumerate(ZONES):
        sql = sql.replace(f"'{zone}'", f"(SELECT zone{number} FROM constants)")
    sql = re.sub(r"('[-+]\d+ days')", r"(SELECT \1)", sql)
    return re.sub(r" ([-+]) (1800|3600|86400)\)", r" \1 (SELECT shift\2 FROM constants))", sql)


def with_other_views(sql: str, _: int) -> str:
    number = len(sql) % len(VIEW_FORMS)
    return re.sub(rf"\b(FROM|JOIN) ({'|'.join(TABLES)})\b", rf"\1 \2_{number}", sql)


REWRITES: dict[str, Callable[[str, int], str]] = {
    "synonyms": with_synonyms,
    "a negated sum": with_negated_sums,
    "a wrapping CTE": lambda sql, _: f"WITH wrapped AS ({sql}) SELECT * FROM wrapped",
    "an empty branch": lambda sql, width: (
        f"SELECT {', '.join(['NULL'] * width)} WHERE 0 UNION ALL SELECT * FROM ({sql})"
    ),
    "constants in columns": with_constants_in_columns,
    "other views": with_other_views,
}


def rows(client: Client, sql: str, parameters: Any) -> list[list[Any]]:
    def order(row: list[Any]) -> list[tuple[bool, bool, Any]]:
        return [(it is None, isinstance(it, str), 0 if it is None else it) for it in row]

    return sorted((list(row) for row in client.query(sql, parameters)), key=order)


def are_equal(a: Any, b: Any) -> bool:
    # A sum of reals depends on the order of the rows.
    if isinstance(a, float) and isinstance(b, float):
        return math.isclose(a, b, rel_tol=1e-9, abs_tol=1e-9)
    if isinstance(a, list):
        return len(a) == len(b) and all(map(are_equal, a, b))
    return type(a) is type(b) and str(a) == str(b)


@pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + ROUNDS))
def test_equivalent_forms_have_equal_results(seed: int, client: Client) -> None:
    random, failures = Random(seed), []
    changed: Counter[str] = Counter()
    load(random, client)
    for _ in range(QUERIES_PER_SEED):
        query = Queries(random).query()
        expected = rows(client, query.kimberlite, query.parameters)
        for name, rewrite in REWRITES.items():
            sql = rewrite(query.kimberlite, len(query.columns))
            if sql == query.kimberlite:
                continue
            changed[name] += bool(expected)
            try:
                found = rows(client, sql, query.parameters)
            except KimberliteError as error:
                found = [[error]]
            if not are_equal(found, expected):
                failures.append(f"{name}: {sql}\n{query.parameters}\n{found}\nnot {expected}")
    if failures:
        shortest = "\n\n".join(sorted(failures, key=len)[:3])
        pytest.fail(f"{len(failures)} forms differ, such as:\n\n{shortest}", pytrace=False)
    assert all(changed[name] for name in REWRITES), changed
