"""Typed expressions in both dialects.

Every `pg=` argument is a translation that docs/reference/sql.md lists as a difference.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from datetime import timedelta, timezone
from random import Random
from typing import Any

from .tables import (
    BOOLEAN,
    DATE,
    DECIMAL,
    INTEGER,
    KINDS,
    REAL,
    TEXT,
    TIMESTAMP,
    ZONES,
    random_value,
)

COMPARISONS = ["=", "<>", "<", "<=", ">", ">=", "IS NOT DISTINCT FROM", "IS DISTINCT FROM"]
RANGES = COMPARISONS[2:6]
PERIODS = ["minute", "hour", "day", "week", "month", "quarter", "year"]
# The kinds that convert to another where they meet it.
NARROWER = {REAL: [INTEGER, DECIMAL], DECIMAL: [INTEGER], TIMESTAMP: [DATE]}


@dataclass(frozen=True)
class Sql:
    """A fragment in both dialects, and for an expression also its type."""

    kimberlite: str
    postgres: str
    kind: str = ""
    # An upper bound on the digits before the point, with which overflow is avoided.
    digits: int = 0
    scale: int = 0
    is_quotient: bool = False

    def typed(self, kind: str, digits: int = 0, scale: int = 0) -> Sql:
        return Sql(self.kimberlite, self.postgres, kind, digits, scale)

    def like(self, *others: Sql) -> Sql:
        """With the type that holds all the others; the widest kind among them decides."""
        kinds = [other.kind for other in others]
        kind = next((it for it in (REAL, DECIMAL, TIMESTAMP) if it in kinds), kinds[0])
        digits, scale = max(it.digits for it in others), max(it.scale for it in others)
        is_quotient = any(other.is_quotient for other in others)
        return replace(self.typed(kind, digits, scale), is_quotient=is_quotient)

    @property
    def may_overflow(self) -> bool:
        limit = {INTEGER: 18, REAL: 15}.get(self.kind, 38)
        return self.digits + (self.scale if self.kind == DECIMAL else 0) > limit


def sql(template: str, *parts: object, pg: str | None = None) -> Sql:
    ours = [part.kimberlite if isinstance(part, Sql) else part for part in parts]
    theirs = [part.postgres if isinstance(part, Sql) else part for part in parts]
    return Sql(template.format(*ours), (pg or template).format(*theirs))


def listed(parts: Sequence[object], separator: str = ", ") -> Sql:
    return sql(separator.join(["{}"] * len(parts)), *parts)


def quotient(value: Sql, digits: int, scale: int) -> Sql:
    """Rounds PostgreSQL's result to the fixed scale that it has in Kimberlite."""
    rounded = sql("{0}", value, scale, pg="round({}, {})")
    return replace(rounded.typed(DECIMAL, digits, scale), is_quotient=True)


@dataclass(frozen=True)
class Scope:
    """Supplies the leaves of expressions: columns, aggregates or window functions."""

    leaf: Callable[[str], Sql]
    subquery: Callable[[Scope, str], Sql] | None = None


class Expressions:
    def __init__(self, random: Random) -> None:
        self.random = random
        # The text refers to these as «index».
        self.parameters: list[Any] = []

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def spelled(self, value: Sql) -> str:
        """The text of an expression, or the value of a parameter as a literal."""
        text = value.kimberlite
        return repr(self.parameters[int(text[1:-1])]) if text.startswith("«") else text

    def constant(self, kind: str) -> Sql:
        digits, scale = self.random.choice([(3, 0), (3, 2), (3, 2), (2, 5), (18, 3)])
        digits, scale = (digits, scale) if kind == DECIMAL else (3, 0)
        value = random_value(self.random, kind, digits, scale)
        if kind == TIMESTAMP:
            offset = timezone(timedelta(hours=self.random.choice([0, 2, -8])))
            local = value.astimezone(offset).isoformat()
            value = self.random.choice([local, f"{value:%Y-%m-%d %H:%M:%S}"])
        elif kind in (DATE, DECIMAL):
            value = str(value)
        if self.chance(0.04):
            text, digits, scale = "NULL", 1, 0
        elif self.chance(0.3):
            self.parameters.append(value)
            text = f"«{len(self.parameters) - 1}»"
        elif kind in (TEXT, DATE, TIMESTAMP):
            text = "'" + value.replace("'", "''") + "'"
        else:
            text = f"({value})" if str(value).startswith("-") else str(value).lower()
        return sql("{0}", text, kind, pg="CAST({} AS {})").typed(kind, digits, scale)

    def operand(self, scope: Scope, kind: str, depth: int, *, is_mixed: bool = True) -> Sql:
        """A value that meets an expression of this kind."""
        if is_mixed and kind in NARROWER and self.chance(0.25):
            narrower = self.random.choice(NARROWER[kind])
            value = self.operand(scope, narrower, depth, is_mixed=False)
            # PostgreSQL rounds a long integer before it compares it with a real.
            if kind != REAL or value.digits <= 15:
                return value
        return self.constant(kind) if self.chance(0.45) else self.value(scope, kind, depth)

    def value(self, scope: Scope, kind: str, depth: int) -> Sql:
        """An expression that is not constant."""
        if depth <= 0 or self.chance(0.1 if kind == BOOLEAN else 0.3):
            return scope.leaf(kind)
        if scope.subquery and self.chance(0.12):
            return scope.subquery(scope, kind)
        build = {
            INTEGER: self.integer,
            REAL: self.real,
            DECIMAL: self.decimal,
            TEXT: self.text,
            BOOLEAN: self.predicate,
            DATE: self.date,
            TIMESTAMP: self.timestamp,
        }[kind]
        is_branching = self.chance(0.05 if kind == BOOLEAN else 0.35)
        value = self.branches(scope, kind, depth - 1) if is_branching else build(scope, depth - 1)
        return scope.leaf(kind) if value.may_overflow else value

    def branches(self, scope: Scope, kind: str, depth: int) -> Sql:
        form = self.random.choice(["coalesce", "nullif", "extreme", "searched", "simple"])
        values = [self.value(scope, kind, depth)]
        if form == "nullif":
            values.append(self.operand(scope, kind, depth, is_mixed=False))
            return sql("nullif({})", listed(values)).like(*values)
        values += [self.operand(scope, kind, depth) for _ in range(self.random.randint(1, 2))]
        self.random.shuffle(values)
        if form == "coalesce":
            result = sql("coalesce({})", listed(values))
        elif form == "extreme":
            names = self.random.choice([("min", "least"), ("max", "greatest")])
            pg = "CASE WHEN num_nulls({2}) = 0 THEN {1}({2}) END"
            result = sql("{0}({2})", *names, listed(values), pg=pg)
        else:
            base = self.value(scope, self.random.choice(KINDS), depth)
            parts: list[object] = ["CASE", base] if form == "simple" else ["CASE"]
            for value in values[1:]:
                if form == "simple":
                    test = self.equated(scope, base.kind, depth)
                else:
                    test = self.predicate(scope, depth)
                parts += ["WHEN", test, "THEN", value]
            if self.chance(0.3):
                test = self.equated(scope, base.kind if form == "simple" else BOOLEAN, depth)
                parts += ["WHEN", test, "THEN"]
            else:
                parts.append("ELSE")
            result = listed([*parts, values[0], "END"], " ")
        return result.like(*values)

    def arithmetic(self, scope: Scope, kind: str, depth: int) -> Sql:
        symbol = self.random.choice("+-*/" if kind == REAL else "++--**/%")
        # A computed real could be arbitrarily close to zero.
        depth = 0 if (kind, symbol) == (REAL, "/") else depth
        pair = [self.value(scope, kind, depth), self.operand(scope, kind, depth)]
        self.random.shuffle(pair)
        a, b = pair
        pg = "({} {} nullif({}, 0))" if symbol in "/%" else None
        result = sql("({} {} {})", a, symbol, b, pg=pg).like(a, b)
        if symbol == "/":
            digits = a.digits + (max(b.scale, 2) if kind == REAL else b.scale)
            if kind != DECIMAL:
                return result.typed(kind, digits)
            result = sql("({} / {})", a, b, pg="(CAST({} AS numeric(120, 80)) / nullif({}, 0))")
            return quotient(result, digits, max(16, a.scale, b.scale))
        if symbol != "*":
            return replace(result, digits=result.digits + 1)
        if kind == DECIMAL and result.is_quotient:
            return quotient(result, a.digits + b.digits, result.scale)
        return result.typed(kind, a.digits + b.digits, a.scale + b.scale)

    def signed(self, scope: Scope, kind: str, depth: int) -> Sql:
        value = self.value(scope, kind, depth)
        return sql(self.random.choice(["abs({})", "(-{})"]), value).like(value)

    def integer(self, scope: Scope, depth: int) -> Sql:
        form = self.random.randrange(10)
        if form < 4:
            return (self.arithmetic if form else self.signed)(scope, INTEGER, depth)
        if form < 6:
            value = self.value(scope, self.random.choice([REAL, DECIMAL]), depth)
            cast = sql("CAST({} AS BIGINT)", value, pg="CAST(trunc({}) AS BIGINT)")
            return cast.typed(INTEGER, value.digits)
        if form == 6:
            template, kind = self.random.choice(
                [("length({})", TEXT), ("CAST({} AS INT)", BOOLEAN)]
            )
            return sql(template, self.value(scope, kind, depth)).typed(INTEGER, 3)
        if form == 7:
            a, b = self.value(scope, DATE, depth), self.operand(scope, DATE, depth)
            count = sql("CAST(julianday({}) - julianday({}) AS INT)", a, b, pg="({} - {})::bigint")
            return count.typed(INTEGER, 5)
        time = self.value(scope, TIMESTAMP, depth)
        if form == 8:
            other = self.value(scope, TIMESTAMP, depth)
            pg = "extract(epoch FROM {} - {})::bigint"
            return sql("CAST({} - {} AS BIGINT)", time, other, pg=pg).typed(INTEGER, 10)
        names = self.random.choice([("Y", "year"), ("m", "month"), ("H", "hour"), ("w", "dow")])
        template = "CAST(strftime('%{0}', {2}, '{3}') AS INTEGER)"
        pg = "extract({1} FROM {2} AT TIME ZONE '{3}')::bigint"
        return sql(template, *names, time, self.random.choice(ZONES), pg=pg).typed(INTEGER, 4)

    def real(self, scope: Scope, depth: int) -> Sql:
        form = self.random.randrange(7)
        if form < 5:
            return (self.arithmetic if form else self.signed)(scope, REAL, depth)
        if form == 5:
            value = self.value(scope, DECIMAL, depth)
            return sql("CAST({} AS DOUBLE PRECISION)", value).typed(REAL, value.digits)
        value, name = self.value(scope, REAL, depth), self.random.choice(["floor", "ceil", "trunc"])
        return sql("{}({})", name, value).typed(REAL, value.digits + 1)

    def decimal(self, scope: Scope, depth: int) -> Sql:
        form, places = self.random.randrange(9), self.random.randint(-1, 5)
        if form < 5:
            return (self.arithmetic if form else self.signed)(scope, DECIMAL, depth)
        scale = max(places, 0)
        if form < 7:
            value = self.value(scope, self.random.choice([INTEGER, REAL, DECIMAL]), depth)
            pg = "CAST({} AS DECIMAL({}, {}))"
            # Only the CAST of a decimal is returned as one.
            template = pg if value.kind == DECIMAL else "decimal({}, {}, {})"
            cast = sql(template, value, value.digits + 1 + scale, scale, pg=pg)
            return cast.typed(DECIMAL, value.digits + 1, scale)
        value = self.value(scope, DECIMAL, depth)
        if form == 7:
            call = sql("{}({}, {})", self.random.choice(["round", "trunc"]), value, places)
            return call.typed(DECIMAL, value.digits + 1, scale)
        call = sql("{}({})", self.random.choice(["round", "floor", "ceil", "trunc"]), value)
        return call.typed(DECIMAL, value.digits + 1)

    def text(self, scope: Scope, depth: int) -> Sql:
        value = self.value(scope, TEXT, depth)
        if self.chance(0.2):
            return sql("({} || {})", value, self.operand(scope, TEXT, depth)).typed(TEXT)
        calls = ["upper({})", "lower({})", "trim({})", "ltrim({}, '0')", "substr({}, 1, 10)"]
        calls += ["substr({}, 2)", "replace({}, '-', '')", "CAST({} AS TEXT)"]
        return sql(self.random.choice(calls), value).typed(TEXT)

    def date(self, scope: Scope, depth: int) -> Sql:
        if self.chance(0.3):
            value, days = self.value(scope, DATE, depth), self.random.randint(-40, 40)
            return sql("date({}, '{:+} days')", value, days, pg="({} + {})").typed(DATE)
        time = self.value(scope, TIMESTAMP, depth)
        if self.chance(0.3):
            return sql("date({})", time).typed(DATE)
        pg = "date({} AT TIME ZONE '{}')"
        return sql("date({}, '{}')", time, self.random.choice(ZONES), pg=pg).typed(DATE)

    def timestamp(self, scope: Scope, depth: int) -> Sql:
        time = self.value(scope, TIMESTAMP, depth)
        if self.chance(0.3):
            shift = self.random.choice("+-"), self.random.choice([1, 1800, 3600, 86400])
            pg = "({} {} interval '{} seconds')"
            return sql("({} {} {})", time, *shift, pg=pg).typed(TIMESTAMP)
        period = self.random.choice(PERIODS)
        zone = f", '{self.random.choice(ZONES)}'" if self.chance(0.8) else ""
        return sql("date_trunc('{}', {}{})", period, time, zone).typed(TIMESTAMP)

    def equated(self, scope: Scope, kind: str, depth: int) -> Sql:
        """An operand for an equality. Kimberlite rejects one between a timestamp and a date."""
        return self.operand(scope, kind, depth, is_mixed=kind != TIMESTAMP)

    def comparison(self, scope: Scope, depth: int, width: int) -> Sql:
        symbol = self.random.choice(COMPARISONS)
        operand = self.operand if symbol in RANGES else self.equated
        values = [self.value(scope, self.random.choice(KINDS), depth) for _ in range(width)]
        sides = [listed(values), listed([operand(scope, value.kind, depth) for value in values])]
        self.random.shuffle(sides)
        return sql("(({}) {} ({}))", sides[0], symbol, sides[1])

    def predicate(self, scope: Scope, depth: int) -> Sql:
        form, negation = self.random.randrange(12), self.random.choice(["", "", "NOT "])
        value = self.value(scope, self.random.choice(KINDS), depth)
        if form < 6:
            result = self.comparison(scope, depth, 1 if form else 2)
        elif form == 6:
            bounds = [self.operand(scope, value.kind, depth) for _ in range(2)]
            low, high = map(self.spelled, bounds)
            # A range from a day to the same day is an equality with a date, which is rejected.
            if (value.kind, bounds[0].kind) == (TIMESTAMP, DATE) and low == high:
                bounds[1] = value
            result = sql("({} {}BETWEEN {} AND {})", value, negation, *bounds)
        elif form == 7:
            items = [self.equated(scope, value.kind, 0) for _ in range(self.random.randint(1, 4))]
            result = sql("({} {}IN ({}))", value, negation, listed(items))
        elif form == 8:
            result = sql("({} IS {}NULL)", value, negation)
        elif form == 9:
            pattern = self.random.choice(["n%", "%0%", "2026-01%", "_16", "%7"])
            text = self.value(scope, TEXT, depth)
            result = sql("({} {}LIKE '{}')", text, negation, pattern, pg="({} {}ILIKE '{}')")
        else:
            a, b = (self.value(scope, BOOLEAN, depth + 1) for _ in range(2))
            result = sql("({}{} {} {})", negation, a, self.random.choice(["AND", "OR", "OR"]), b)
        return result.typed(BOOLEAN)

    def label(self, scope: Scope) -> Sql:
        """A formatted value, which Kimberlite would compare by content and not as text."""
        value = self.value(scope, self.random.choice([INTEGER, DECIMAL, DATE, TIMESTAMP]), 1)
        if value.kind == TIMESTAMP:
            pg = "to_char({} AT TIME ZONE '{}', 'YYYY-MM-DD HH24:MI')"
            template = "strftime('%Y-%m-%d %H:%M', {}, '{}')"
            return sql(template, value, self.random.choice(ZONES), pg=pg).typed(TEXT)
        pg = "CAST(round({}, {}) AS TEXT)" if value.kind == DECIMAL else "CAST({} AS TEXT)"
        return sql("CAST({} AS TEXT)", value, value.scale, pg=pg).typed(TEXT)
