"""Random typed rows, and the JSON events from which a view must recover them."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import dataclass
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from random import Random
from typing import Any
from zoneinfo import ZoneInfo

INTEGER, REAL, DECIMAL, TEXT = "bigint", "float8", "numeric", "text"
BOOLEAN, DATE, TIMESTAMP = "bool", "date", "timestamptz"
KINDS = [INTEGER, REAL, DECIMAL, TEXT, BOOLEAN, DATE, TIMESTAMP]

# Lord Howe changes its clocks by half an hour, and São Paulo skipped midnight.
ZONES = [
    "Europe/Berlin",
    "America/New_York",
    "America/Sao_Paulo",
    "Asia/Kathmandu",
    "Australia/Lord_Howe",
]
# Clock changes in those zones, the ends of months and years, and times before 1970, in UTC.
INSTANTS = [
    "2026-03-29 01:00",
    "2026-10-25 01:00",
    "2026-11-01 06:00",
    "2017-10-15 03:00",
    "2018-02-18 02:00",
    "2026-04-04 15:00",
    "2024-03-01 00:00",
    "2026-01-01 00:00",
    "1970-01-01 00:00",
    "1969-10-26 06:00",
    "1931-07-01 00:00",
]
# Many of these are equal as numbers or as times, but not as text.
CODES = [
    *["0416", "416", "416.0", "007", "7", "10", "9", "1e3", "1000", "-5", " 7", ""],
    *["2026-01-31", "20260131", "2026-01-31T00:00:00Z", "2026-01", "01/02/2026", "31.1.2026"],
    *["north", "North", "E11.9", "it's", "true", "null"],
]


def random_value(random: Random, kind: str, digits: int = 3, scale: int = 2) -> Any:
    """A value below 10 ** digits. Small ones repeat often, so that equalities match."""
    if kind == INTEGER:
        limit = random.choice([4, 4, 10**digits])
        return random.randrange(1 - limit, limit)
    if kind == REAL:
        return random.choice([random.randint(-6, 6) / 2, random.randint(-9999, 9999) / 100])
    if kind == DECIMAL:
        limit = 10 ** (digits + scale)
        common = random.randint(-6, 6) * 10**scale // random.choice([1, 2, 8])
        units = random.choice([common, common, random.randrange(1 - limit, limit)])
        return Decimal(f"{units}e-{scale}")
    if kind in (TEXT, BOOLEAN):
        return random.choice(CODES) if kind == TEXT else random.random() < 0.5
    instant = datetime.fromisoformat(random.choice(INSTANTS)).replace(tzinfo=timezone.utc)
    if kind == DATE:
        return instant.date() + timedelta(days=random.choice([-1, 0, 0]))
    shift = random.choice([0, 0, 0, -1, 1800, -1800, random.randint(-90_000, 90_000)])
    return instant + timedelta(seconds=shift)


# Each notation turns a value into JSON text.
Notation = Callable[[Random, Any], str]


def number(random: Random, value: Any) -> str:
    text = str(value)
    return random.choice([text, text, f'"{text}"'])


def code(random: Random, value: str) -> str:
    is_number = value in ("416", "416.0", "1e3", "7", "-5") and random.random() < 0.5
    return value if is_number else json.dumps(value)


def flag(random: Random, value: bool) -> str:
    return random.choice(["true", "1", '"yes"', '"t"'] if value else ["false", "0", '"no"', '"f"'])


def pattern(*patterns: str) -> Notation:
    return lambda random, value: f'"{value.strftime(random.choice(patterns))}"'


def days(_: Random, value: date) -> str:
    return str((value - date(1970, 1, 1)).days)


def unix(per_second: int) -> Notation:
    return lambda random, value: str(
        int(value.timestamp()) * per_second + random.randrange(per_second)
    )


def with_offset(random: Random, value: datetime) -> str:
    offset = timezone(timedelta(minutes=random.choice([0, 60, -300, 345])))
    return f'"{value.astimezone(offset).isoformat()}"'


def local_time(zone: str) -> Notation:
    def write(random: Random, value: datetime) -> str:
        local = value.astimezone(ZoneInfo(zone))
        # A repeated local time means its first occurrence.
        return with_offset(random, value) if local.fold else f'"{local:%Y-%m-%d %H:%M:%S}"'

    return write


def during_day(zone: str) -> Notation:
    def write(random: Random, value: date) -> str:
        hour = random.choice([0, 12, 23])
        local = datetime(value.year, value.month, value.day, hour, 30, tzinfo=ZoneInfo(zone))
        return with_offset(random, local)

    return write


@dataclass(frozen=True)
class Column:
    name: str
    kind: str
    declaration: str
    notation: Notation
    digits: int = 3
    scale: int = 0

    @property
    def postgres_type(self) -> str:
        return self.declaration if self.kind == DECIMAL else self.kind


def decimal(name: str, precision: int, scale: int) -> Column:
    declaration = f"decimal({precision}, {scale})"
    return Column(name, DECIMAL, declaration, number, precision - scale, scale)


COMMON = [
    Column("n", INTEGER, "integer", number),
    Column("ratio", REAL, "real", number),
    Column("code", TEXT, "text", code),
    Column("ok", BOOLEAN, "boolean", flag),
]
TABLES = {
    "orders": [
        *COMMON,
        Column("big", INTEGER, "integer", number, digits=17),
        decimal("price", 6, 2),
        decimal("wide", 26, 6),
        Column("born", DATE, "date unit days", days),
        Column("due", DATE, "date", pattern("%Y-%m-%d", "%Y%m%d")),
        Column("seen", TIMESTAMP, "timestamp unit ms", unix(1000)),
        Column("paid", TIMESTAMP, f"timestamp zone '{ZONES[0]}'", local_time(ZONES[0])),
    ],
    "rates": [
        *COMMON,
        Column("label", TEXT, "text", code),
        decimal("rate", 7, 4),
        decimal("units", 20, 0),
        Column("due", DATE, "date format 'mdy'", pattern("%m/%d/%Y")),
        Column("seen", TIMESTAMP, "timestamp", with_offset),
        Column("ended", TIMESTAMP, "timestamp unit s", unix(1)),
    ],
    "stays": [
        *COMMON,
        Column("weight", REAL, "real", number),
        decimal("price", 5, 3),
        decimal("tiny", 20, 18),
        Column("due", DATE, f"date zone '{ZONES[1]}'", during_day(ZONES[1])),
        Column("seen", TIMESTAMP, "timestamp format '%d%m%Y %H.%M.%S'", pattern("%d%m%Y %H.%M.%S")),
        Column("ended", TIMESTAMP, f"timestamp zone '{ZONES[4]}'", local_time(ZONES[4])),
    ],
}


def random_row(random: Random, columns: list[Column]) -> tuple[list[Any], bytes]:
    """The typed values, and their event. A NULL is a JSON null or a missing field."""
    values, fields = [], []
    for column in columns:
        value = random_value(random, column.kind, column.digits, column.scale)
        if random.random() < 0.15:
            value = None
            fields += random.choice([[], [f'"{column.name}": null']])
        else:
            fields.append(f'"{column.name}": {column.notation(random, value)}')
        values.append(value)
    return values, ("{" + ", ".join(fields) + "}").encode()
