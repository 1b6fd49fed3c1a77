"""Generates event classes and values as Python source, which also serves as the case's name."""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import product
from random import Random

PRELUDE = """
import dataclasses, enum, pydantic
from collections.abc import Mapping, Sequence
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Any, Literal, NamedTuple, Optional, Union
from uuid import UUID
from pydantic import BaseModel, SecretStr

class Color(enum.Enum):
    RED = "red"
class Ward(str, enum.Enum):
    NORTH = "north"
class Level(enum.IntEnum):
    HIGH = 1
class Pair(NamedTuple):
    left: int
    right: int
@dataclasses.dataclass(frozen=True)
class Point:
    x: int
@dataclasses.dataclass(frozen=True)
class Point3(Point):
    z: int = 0
class Line(BaseModel):
    amount: Decimal
"""

# Each field type with its values. Every type is also tried with the first value of every other.
VALUES = {
    "bool": ["True", "False"],
    "int": ["1", "0", "-7", "2**53 + 1", "2**70"],
    "float": ["2.5", "1.0", "0.1", "-0.0", "1e300", "float('inf')"],
    "str": ["'north'", "''", "'Zoë \\u2028'", "'1'"],
    "bytes": ["b'north'", "b''", "b'\\xff'"],
    "Decimal": ["Decimal('12.50')", "Decimal(1)", "Decimal('1E+3')", "Decimal('0.1') ** 30"],
    "datetime": [
        "datetime(2026, 1, 31, 10, tzinfo=UTC)",
        "datetime(2026, 1, 31, 0, 0, 0, 250, timezone(timedelta(hours=-5)))",
        "datetime(2026, 1, 31)",
    ],
    "date": ["date(2026, 1, 31)", "date.min"],
    "time": ["time(10, 30)", "time(0, 0, 0, 1, UTC)"],
    "timedelta": ["timedelta(seconds=1)", "timedelta(days=-1, microseconds=5)"],
    "UUID": ["UUID(int=7)"],
    "Color": ["Color.RED"],
    "Ward": ["Ward.NORTH"],
    "Level": ["Level.HIGH"],
    "Literal['red', 1]": ["'red'", "1"],
    "Any": ["None", "{'a': [1, 2.5]}"],
    "SecretStr": ["SecretStr('north')"],
    "Pair": ["Pair(1, 2)"],
    "Point": ["Point(1)", "Point3(1, 2)"],
    "Line": ["Line(amount='1.10')"],
    "list[int]": ["[1, 2]", "[]"],
    "tuple[int, ...]": ["(1, 2)", "()"],
    "set[int]": ["{1, 2}", "frozenset({1})"],
    "dict[str, int]": ["{'a': 1}", "{}"],
    "Union[int, str]": ["'2026-01-31'", "1"],
}

# Annotations and values around an inner one.
CONTAINERS = [
    ("Optional[{}]", "{}"),
    ("list[{}]", "[{}]"),
    ("Sequence[{}]", "({},)"),
    ("tuple[str, {}]", "('a', {})"),
    ("dict[str, {}]", "{{'a': {}}}"),
    ("Mapping[int, {}]", "{{1: {}}}"),
    ("dict[{}, int]", "{{{}: 1}}"),
    ("Union[{}, str]", "{}"),
]

CLASSES = {
    "dataclass": "@dataclasses.dataclass\nclass {}:",
    "pydantic dataclass": "@pydantic.dataclasses.dataclass\nclass {}:",
    "model": "class {}(BaseModel):",
    "model that validates defaults": "class {}(BaseModel, validate_default=True):",
    "model with enum values": "class {}(BaseModel, use_enum_values=True):",
}
COMMON_CLASSES = ["dataclass", "model"]
RANDOM_CASES = 1000


@dataclass(frozen=True)
class Case:
    kind: str
    annotation: str
    value: str
    is_default: bool
    outer: str = ""
    """The kind of a class that holds this one in a field."""
    parts: tuple[Case, ...] = ()

    def name(self) -> str:
        use = "=" if self.is_default else "given"
        within = f", within a {self.outer}" if self.outer else ""
        return f"{self.kind}: {self.annotation} {use} {self.value}{within}"

    def classes(self) -> str:
        """Returns source that defines the class `Event`."""
        default = ""
        if self.is_default:
            default = f" = {self.value}"
            if "dataclass" in self.kind:
                default = f" = dataclasses.field(default_factory=lambda: {self.value})"
        header = CLASSES[self.kind].format("Inner" if self.outer else "Event")
        source = f"{header}\n    field: {self.annotation}{default}\n"
        if self.outer:
            source += CLASSES[self.outer].format("Event") + "\n    inner: Inner\n"
        return source

    def instance(self) -> str:
        arguments = "" if self.is_default else f"field={self.value}"
        return f"Event(inner=Inner({arguments}))" if self.outer else f"Event({arguments})"


def cases(random: Random) -> Iterator[Case]:
    own = [(annotation, value) for annotation, values in VALUES.items() for value in values]
    foreign = [(annotation, values[0]) for annotation, values in product(VALUES, VALUES.values())]
    for kinds, fields in (list(CLASSES), own), (COMMON_CLASSES, foreign):
        for kind, (annotation, value), is_default in product(kinds, fields, [False, True]):
            yield Case(kind, annotation, value, is_default)
    for _ in range(RANDOM_CASES):
        field = random.choice(random.choice([own, own, foreign]))
        case = Case(random.choice(list(CLASSES)), *field, is_default=random.random() < 0.5)
        yield case
        for _ in range(random.randint(1, 2)):
            annotation, value = random.choice(CONTAINERS)
            annotation, value = annotation.format(case.annotation), value.format(case.value)
            case = replace(case, annotation=annotation, value=value, parts=(case, *case.parts))
            yield case
        if random.random() < 0.3:
            yield replace(case, outer=random.choice(COMMON_CLASSES), parts=(case, *case.parts))
