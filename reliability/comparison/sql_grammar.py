"""Generates statements: first each form with each type of operand, then random combinations."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import product
from random import Random

from comparison.sql_functions import (
    AGGREGATES,
    ARITHMETIC,
    FORMS,
    PAIRED,
    ROW_FORMS,
    WINDOWS,
    Form,
)
from comparison.sql_schema import (
    COLUMN_OPERANDS,
    FURTHER_OPERANDS,
    OPERANDS,
    SOURCES,
    Expression,
)

RANDOM_EXPRESSIONS = 400
RANDOM_QUERIES = 400
NUMBERS = ("integer", "real", "decimal", "number")
TYPES = sorted({operand.type for operand in OPERANDS})
ALL_OPERANDS = OPERANDS + FURTHER_OPERANDS

# {a} and {b} have the same type, {p} is a condition and {g} an aggregate. {t} and {u} are tables
# with the same columns. A statement with a final ORDER BY must determine the order of all rows.
QUERIES = [
    "SELECT id FROM {t} WHERE {p}",
    "SELECT id FROM {t} WHERE {a} = {b}",
    "SELECT id FROM {t} ORDER BY {a}, id",
    "SELECT id FROM {t} ORDER BY {a} DESC NULLS FIRST, id LIMIT 3 OFFSET 1",
    "SELECT count(*) FROM (SELECT DISTINCT {a} FROM {t})",
    "SELECT {a} AS k, count(*) FROM {t} GROUP BY 1",
    "SELECT min(id), {g} AS v FROM {t} GROUP BY {a} HAVING count(*) > 0",
    "SELECT {a} AS v FROM {t} UNION ALL SELECT {b} FROM {u}",
    "SELECT {a} AS v FROM {t} UNION SELECT {b} FROM {u}",
    "SELECT {a} AS v FROM {t} INTERSECT SELECT {b} FROM {u}",
    "SELECT {a} AS v FROM {t} EXCEPT SELECT {b} FROM {u}",
    "SELECT id FROM {t} WHERE {a} IN (SELECT {b} FROM {u})",
    "WITH c AS (SELECT id, {a} AS k FROM {t}) SELECT id FROM c WHERE k > (SELECT min(k) FROM c)",
    "WITH RECURSIVE c(i, v) AS (SELECT id, {a} FROM {t} UNION ALL SELECT i + 4, v FROM c "
    "WHERE i < 6) SELECT i, v FROM c",
    "SELECT t.id, e.value FROM (SELECT id, json_array({a}) AS j FROM {t}) t, json_each(j) e",
    "SELECT t.id, e.fullkey FROM (SELECT id, json_array({a}) AS j FROM {t}) t, json_tree(j) e",
]
_SIDES = "WITH l AS (SELECT id, {a} AS k FROM {t}), r AS (SELECT id, {b} AS k FROM {u}) "
QUERIES += [
    _SIDES + query
    for query in [
        "SELECT l.id, r.id FROM l JOIN r ON l.k = r.k",
        "SELECT l.id, r.id FROM l LEFT JOIN r ON l.k < r.k AND l.id % 2 = r.id % 2",
        "SELECT l.id, r.id FROM l FULL JOIN r USING (k)",
        "SELECT id FROM l WHERE NOT EXISTS (SELECT 1 FROM r WHERE r.k = l.k)",
        "SELECT id, (SELECT id FROM r WHERE r.k <= l.k ORDER BY r.k DESC, id LIMIT 1) AS v FROM l",
    ]
]


@dataclass(frozen=True)
class Statement:
    sql: str
    parts: tuple[str, ...] = ()
    """The statements that select its subexpressions."""


def apply(form: Form, arguments: Sequence[Expression]) -> Expression:
    result = form.result
    if result == "same":
        result = arguments[form.arguments.index("same")].type
    contexts = {form.context, *(argument.context for argument in arguments)} - {"row"}
    return Expression(
        form.template.format(*(argument.sql for argument in arguments)),
        result,
        max((argument.source for argument in arguments), default=0),
        tuple(arguments),
        contexts.pop() if contexts else "row",
    )


def select(expression: Expression, source: int | None = None) -> Iterator[Statement]:
    """Yields a statement for each subexpression, and finally one for the expression."""
    source = expression.source if source is None else source
    parts = [statement for part in expression.parts for statement in select(part, source)]
    yield from parts
    order = "" if expression.context == "aggregate" else " ORDER BY id"
    sql = f"SELECT {expression.sql} AS v FROM {SOURCES[source].format('orders')}{order}"
    yield Statement(sql, tuple(part.sql for part in parts))


def _matches(actual: str, wanted: str) -> bool:
    return actual == wanted or (wanted == "number" and actual in NUMBERS)


class Grammar:
    def __init__(self, random: Random) -> None:
        self.random = random

    def statements(self) -> Iterator[Statement]:
        for expression in self._expressions():
            yield from select(expression)
        for form in FORMS:
            *parts, whole = select(self._call(form, 0))
            yield from [*parts, whole, Statement(f"DESCRIBE {whole.sql}", (whole.sql,))]
        for query, operand in product(QUERIES, COLUMN_OPERANDS):
            yield from self._query(query, operand, 0)
        for _ in range(RANDOM_QUERIES):
            key = self._expression(self.random.choice(TYPES), 1)
            yield from self._query(self.random.choice(QUERIES), key, 1)

    def _expressions(self) -> Iterator[Expression]:
        for form, left, right in product(PAIRED, OPERANDS, OPERANDS):
            yield apply(form, [left, right])
        for form in FORMS:
            operands = FURTHER_OPERANDS if form in PAIRED else OPERANDS
            for position, operand in product(range(len(form.arguments)), operands):
                arguments = self._arguments(form, 0, operand.type)
                arguments[position] = operand
                yield apply(form, arguments)
        # A function's result has a type too, which only a further operation reveals.
        for form, partner in product(FORMS, COLUMN_OPERANDS):
            if form.result in NUMBERS and partner.type in NUMBERS:
                yield self._combine(self.random.choice(ARITHMETIC), self._call(form, 0), partner)
            elif form.result in (partner.type, "same"):
                call = apply(form, self._arguments(form, 0, partner.type))
                yield self._combine(self.random.choice(PAIRED), call, partner)
        for _ in range(RANDOM_EXPRESSIONS):
            yield self._call(self.random.choice(ROW_FORMS + AGGREGATES + WINDOWS), 2)

    def _combine(self, operator: Form, call: Expression, partner: Expression) -> Expression:
        if call.context == "aggregate":
            partner = apply(Form("max({})", ("same",), "same", "aggregate"), [partner])
        return apply(operator, self.random.sample([call, partner], 2))

    def _call(self, form: Form, depth: int) -> Expression:
        return apply(form, self._arguments(form, depth, self.random.choice(TYPES)))

    def _arguments(self, form: Form, depth: int, same: str) -> list[Expression]:
        return [self._expression(same if t == "same" else t, depth) for t in form.arguments]

    def _expression(self, wanted: str, depth: int) -> Expression:
        if depth == 0 or self.random.random() < 0.3:
            return self.random.choice([o for o in ALL_OPERANDS if _matches(o.type, wanted)])
        forms = [form for form in ROW_FORMS if _matches(form.result, wanted)]
        forms += [form for form in ROW_FORMS if form.result == "same"]
        form = self.random.choice(forms)
        return apply(form, self._arguments(form, depth - 1, wanted))

    def _query(self, query: str, key: Expression, depth: int) -> Iterator[Statement]:
        holes = {
            "a": key,
            "b": self._expression(key.type, depth),
            "p": self._expression("boolean", depth + 1),
            "g": self._call(self.random.choice(AGGREGATES), 0),
        }
        holes = {name: value for name, value in holes.items() if f"{{{name}}}" in query}
        source = max(value.source for value in holes.values())
        parts = [statement for value in holes.values() for statement in select(value, source)]
        texts = {name: value.sql for name, value in holes.items()}
        tables = {"t": SOURCES[source].format("orders"), "u": SOURCES[source].format("refunds")}
        yield from parts
        yield Statement(query.format(**texts, **tables), tuple(part.sql for part in parts))
