"""Whole queries whose results are determined, apart from the order of unsorted rows."""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from random import Random
from typing import Any

from .expressions import RANGES, Expressions, Scope, Sql, listed, quotient, sql
from .tables import BOOLEAN, DATE, DECIMAL, INTEGER, KINDS, REAL, TABLES, TEXT, TIMESTAMP

JOINS = ["JOIN", "JOIN", "LEFT JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"]
FRAMES = [
    "",
    "RANGE BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING",
    "GROUPS BETWEEN 1 PRECEDING AND 1 FOLLOWING",
    "GROUPS BETWEEN 2 PRECEDING AND CURRENT ROW EXCLUDE GROUP",
]


@dataclass(frozen=True)
class Query:
    kimberlite: str
    postgres: str
    parameters: list[Any]
    columns: list[Sql]
    is_ordered: bool


@dataclass(frozen=True)
class Source:
    """A FROM clause. The `keys` identify a row, and the `columns` include every kind."""

    clause: Sql
    keys: list[Sql]
    columns: list[Sql]


def aliased(columns: list[Sql]) -> Sql:
    return listed([sql("{} AS c{}", column, index) for index, column in enumerate(columns)])


class Queries(Expressions):
    def __init__(self, random: Random) -> None:
        super().__init__(random)
        self.names = 0
        self.ctes: list[Sql] = []

    def name(self) -> str:
        self.names += 1
        return f"t{self.names}"

    def kind(self) -> str:
        return self.random.choice([*KINDS, DECIMAL, DECIMAL, TIMESTAMP])

    def scope(self, *sources: Source, has_subqueries: bool = False) -> Scope:
        columns = [column for source in sources for column in source.columns]
        return Scope(
            lambda kind: self.random.choice([it for it in columns if it.kind == kind]),
            self.subquery if has_subqueries else None,
        )

    def table(self) -> Source:
        table, name = self.random.choice(list(TABLES)), self.name()
        columns = [
            sql("{}.{}", name, it.name).typed(it.kind, it.digits, it.scale) for it in TABLES[table]
        ]
        return Source(sql("{} {}", table, name), [sql("{}.id", name).typed(INTEGER, 2)], columns)

    def derived(self) -> Source:
        """A subquery or CTE, through which the types must pass."""
        inner, name, form = self.table(), self.name(), self.random.randrange(4)
        scope, key, tail = self.scope(inner), inner.keys[0], self.where(inner, 0.3)
        if form == 0:
            key = self.value(scope, self.kind(), 1)
            scope, tail = self.grouped(scope, [key]), sql("{} GROUP BY 1", tail)
        elif form == 1:
            scope = self.windowed(inner)
        columns = [key, *(self.value(scope, kind, self.random.randrange(2)) for kind in KINDS)]
        query = sql("SELECT {} FROM {}{}", aliased(columns), inner.clause, tail)
        if form == 2:
            other = self.table()
            others = [sql("{} + 100", other.keys[0]).typed(INTEGER, 3)]
            others += [self.branch_for(column, self.scope(other)) for column in columns[1:]]
            query = sql("{} UNION ALL SELECT {} FROM {}", query, listed(others), other.clause)
            columns = [a.like(a, b) for a, b in zip(columns, others)]
        clause = sql("({}) {}", query, name)
        if self.chance(0.5):
            self.ctes.append(sql("{} AS ({})", name, query))
            clause = sql(name)
        outer = [sql("{}.c{}", name, index).like(it) for index, it in enumerate(columns)]
        return Source(clause, outer[:1], outer)

    def branch_for(self, column: Sql, scope: Scope) -> Sql:
        """The corresponding column of a later SELECT in a compound query."""
        other = self.operand(scope, column.kind, 1)
        return self.branch_for(column, scope) if other.like(column, other).may_overflow else other

    def link(self, outer: Scope, inner: Scope, *, needs_equality: bool = False) -> Sql:
        """The condition of a join or a correlated subquery."""
        terms, form = [], self.random.randrange(4)
        if form or needs_equality:
            kind, depth = self.kind(), int(self.chance(0.3) and not needs_equality)
            other = INTEGER if kind == DECIMAL and self.chance(0.2) else kind
            sides = self.value(outer, kind, depth), self.value(inner, other, depth)
            terms.append(sql("{} = {}", *sides))
        if form < 2 or not terms:
            kind = self.random.choice([INTEGER, REAL, DECIMAL, TEXT, DATE, TIMESTAMP, TIMESTAMP])
            a, b = self.random.sample([outer, inner], 2)
            value, low = a.leaf(kind), b.leaf(kind)
            if self.chance(0.5):
                terms.append(sql("{} {} {}", value, self.random.choice(RANGES), low))
            else:
                terms.append(sql("{} BETWEEN {} AND {}", value, low, self.operand(b, kind, 1)))
        if self.chance(0.15):
            terms.append(self.predicate(self.random.choice([outer, inner]), 0))
        return listed(terms, " AND " if needs_equality or self.chance(0.9) else " OR ")

    def source(self) -> Source:
        count = self.random.choice([1, 1, 1, 1, 2, 2, 2, 3])
        first, *others = (
            self.derived() if self.chance(0.2) else self.table() for _ in range(count)
        )
        for other in others:
            join = self.random.choice(JOINS)
            # PostgreSQL needs an equality for a full join. It also keeps three tables small.
            needs_equality = join == "FULL JOIN" or count == 3
            link = self.link(self.scope(first), self.scope(other), needs_equality=needs_equality)
            clause = sql("{} {} {} ON {}", first.clause, join, other.clause, link)
            first = Source(clause, first.keys + other.keys, first.columns + other.columns)
        return first

    def where(self, source: Source, probability: float) -> Sql:
        if not self.chance(probability):
            return sql("")
        return sql(" WHERE {}", self.value(self.scope(source, has_subqueries=True), BOOLEAN, 2))

    def subquery(self, outer: Scope, kind: str) -> Sql:
        outer, source = replace(outer, subquery=None), self.table()
        inner = self.scope(source)
        condition = self.link(outer, inner) if self.chance(0.8) else self.predicate(inner, 0)
        rest = sql("FROM {} WHERE {}", source.clause, condition)
        if kind == BOOLEAN:
            negation = self.random.choice(["", "NOT "])
            if self.chance(0.4):
                return sql("({}EXISTS (SELECT 1 {}))", negation, rest).typed(BOOLEAN)
            values = [self.value(outer, self.kind(), 1) for _ in range(self.random.randint(1, 2))]
            items = listed([self.equated(inner, value.kind, 1) for value in values])
            test = sql("(({}) {}IN (SELECT {} {}))", listed(values), negation, items, rest)
            return test.typed(BOOLEAN)
        if self.chance(0.5):
            value = self.aggregate(inner, kind)
            return sql("(SELECT {} {})", value, rest).like(value)
        value, order = (
            self.value(inner, kind, 1),
            self.order([inner.leaf(self.kind()), *source.keys]),
        )
        return sql("(SELECT {} {} ORDER BY {} LIMIT 1)", value, rest, order).like(value)

    def order(self, terms: list[Any]) -> Sql:
        def sort(term: object) -> Sql:
            direction, nulls = self.random.choice([("", "FIRST"), (" DESC", "LAST")])
            if self.chance(0.3):
                return sql("{}{} NULLS {}", term, direction, self.random.choice(["FIRST", "LAST"]))
            return sql("{}{}", term, direction, nulls, pg="{}{} NULLS {}")

        return listed([sort(term) for term in terms])

    def aggregate(self, scope: Scope, kind: str, over: Sql | None = None) -> Sql:
        """An aggregate whose result does not depend on the order of its rows."""
        tail = sql(" FILTER (WHERE {})", self.predicate(scope, 0)) if self.chance(0.15) else sql("")
        tail = sql("{} OVER ({})", tail, over) if over else tail
        distinct = "DISTINCT " if not over and self.chance(0.25) else ""
        if kind == BOOLEAN or (kind == INTEGER and self.chance(0.4)):
            counted = sql("{}{}", distinct, self.value(scope, self.kind(), 1))
            count = sql("count({}){}", counted if self.chance(0.7) else "*", tail)
            return (sql("({} > 1)", count) if kind == BOOLEAN else count).typed(kind, 5)
        value = self.value(scope, kind, self.random.randrange(3))
        sums = {INTEGER: ["sum"] * 2, DECIMAL: ["sum", "sum", "avg"]}.get(kind, [])
        name = self.random.choice(["min", "max", *sums])
        pg = "CAST({}({}{}){} AS BIGINT)" if (kind, name) == (INTEGER, "sum") else None
        result = sql("{}({}{}){}", name, distinct, value, tail, pg=pg).like(value)
        if name == "avg":
            pg = "avg({}CAST({} AS numeric(120, 80))){}"
            result = sql("avg({}{}){}", distinct, value, tail, pg=pg)
            result = quotient(result, value.digits, max(16, value.scale))
        elif name == "sum":
            result = replace(result, digits=value.digits + 4)
        return sql("max({}){}", value, tail).like(value) if result.may_overflow else result

    def statistic(self, scope: Scope) -> Sql:
        """An aggregate with rounding errors, which therefore must not decide anything."""
        name = self.random.choice(["sum", "avg", "stddev", "var_pop"])
        kinds = {"sum": [REAL], "avg": [REAL, INTEGER]}.get(name, [REAL, INTEGER, DECIMAL])
        value = scope.leaf(self.random.choice(kinds))
        value = value if value.digits < 6 else scope.leaf(REAL)
        return sql("{}({})", name, value, pg="CAST({}({}) AS float8)").typed(REAL)

    def grouped(self, rows: Scope, keys: list[Sql]) -> Scope:
        def leaf(kind: str) -> Sql:
            own = [key for key in keys if key.kind == kind]
            return (
                self.random.choice(own) if own and self.chance(0.3) else self.aggregate(rows, kind)
            )

        return Scope(leaf)

    def windowed(self, source: Source) -> Scope:
        rows = self.scope(source)
        return Scope(
            lambda kind: self.window(source, kind) if self.chance(0.6) else rows.leaf(kind)
        )

    def window(self, source: Source, kind: str) -> Sql:
        rows, form = self.scope(source), self.random.randrange(6)
        partition = sql("PARTITION BY {} ", self.value(rows, self.kind(), 1))
        start = sql("{}ORDER BY", partition if self.chance(0.6) else "")
        key = self.value(rows, self.kind(), 1)
        with_ties = sql("{} {}", start, self.order([key]))
        unique = sql("{} {}", start, self.order([key, *source.keys]))
        if form == 0 and kind == INTEGER:
            name = self.random.choice(["rank()", "dense_rank()", "row_number()", "ntile(3)"])
            return sql("{} OVER ({})", name, with_ties if "rank" in name else unique).typed(kind, 5)
        if form < 2:
            values = [self.value(rows, kind, 1)]
            calls = ["lag({})", "first_value({})", "last_value({})", "nth_value({}, 2)"]
            call = self.random.choice([*calls, "lead({}, 2, {})", "lag({}, 1, {})"])
            values += [self.branch_for(values[0], rows)] if call.endswith(", {})") else []
            return sql(call + " OVER ({})", *values, unique).like(*values)
        if form == 2:
            over = sql("{} ROWS BETWEEN 2 PRECEDING AND 1 FOLLOWING", unique)
        elif form == 3:
            key = self.value(rows, self.random.choice([INTEGER, TIMESTAMP]), 1)
            distance = sql("3600", pg="interval '1 hour'") if key.kind == TIMESTAMP else sql("2")
            over = sql("{} {} RANGE {} PRECEDING", start, self.order([key]), distance)
        else:
            over = sql("{} {}", with_ties, self.random.choice(FRAMES))
        return self.aggregate(rows, kind, over)

    def results(self, scope: Scope, depth: int) -> list[Sql]:
        return [
            self.label(scope) if self.chance(0.05) else self.value(scope, self.kind(), depth)
            for _ in range(self.random.randint(1, 3))
        ]

    def select(self) -> tuple[Sql, list[Sql], int]:
        """A query, its columns, and how many of the first ones are exact."""
        source, form = self.source(), self.random.randrange(10)
        rows, distinct = self.scope(source), ""
        rest = sql("FROM {}{}", source.clause, self.where(source, 0.5))
        statistics = []
        if form < 4:
            columns = self.results(
                self.scope(source, has_subqueries=True), self.random.randint(1, 3)
            )
            distinct = "DISTINCT " if self.chance(0.3) else ""
        elif form < 7:
            keys = [self.value(rows, self.kind(), 1) for _ in range(self.random.randrange(3))]
            groups = self.grouped(rows, keys)
            columns = [*keys, *self.results(groups, 1)]
            statistics = [self.statistic(rows)] if self.chance(0.3) else []
            if keys:
                terms = [self.random.choice([key, at + 1]) for at, key in enumerate(keys)]
                rest = sql("{} GROUP BY {}", rest, listed(terms))
                if self.chance(0.4):
                    rest = sql("{} HAVING {}", rest, self.predicate(groups, 0))
        elif form < 9:
            columns = [*source.keys, *self.results(self.windowed(source), 1)]
        else:
            columns = [self.value(rows, self.kind(), 1) for _ in range(self.random.randint(1, 2))]
        query = sql("SELECT {}{} {}", distinct, aliased(columns + statistics), rest)
        if form == 9:
            other = self.table()
            others = [self.branch_for(column, self.scope(other)) for column in columns]
            word = self.random.choice(["UNION", "UNION ALL", "INTERSECT", "EXCEPT"])
            query = sql("{} {} SELECT {} FROM {}", query, word, listed(others), other.clause)
            columns = [a.like(a, b) for a, b in zip(columns, others)]
        return query, columns + statistics, len(columns)

    def query(self) -> Query:
        query, columns, exact = self.select()
        is_ordered = self.chance(0.5)
        if is_ordered:
            terms = [self.random.choice([f"c{at}", at + 1]) for at in range(exact)]
            self.random.shuffle(terms)
            limit = self.random.choice(["", " LIMIT 5", " LIMIT 7 OFFSET 1"])
            query = sql("{} ORDER BY {}{}", query, self.order(terms), limit)
        if self.ctes:
            query = sql("WITH {} {}", listed(self.ctes), query)
        used = list(dict.fromkeys(re.findall(r"«(\d+)»", query.kimberlite)))

        def numbered(text: str, sign: str) -> str:
            return re.sub(r"«(\d+)»", lambda found: f"{sign}{used.index(found[1]) + 1}", text)

        texts = numbered(query.kimberlite, "?"), numbered(query.postgres, "$")
        return Query(*texts, [self.parameters[int(at)] for at in used], columns, is_ordered)
