"""The events and views that generated statements read, and the operands that they offer."""

import json
from dataclasses import dataclass
from random import Random

RAW = "id, timestamp, time, time_ns, subject, type, data, text"
COLUMNS = {
    "n": "integer",
    "ratio": "real",
    "ward": "text",
    "code": "text",
    "paid": "boolean",
    "seen": "timestamp",
    "seen_ns": "timestamp_ns",
    "due": "date",
    "doc": "json",
    "bytes": "blob",
    "mixed": "real or null",
}
LATER_COLUMNS = {
    "price": "decimal(12, 2)",
    "rate": "decimal(6, 4)",
    "born": "date unit days",
    "local": "timestamp zone '+01:00'",
    "serial": "integer strict",
}


def _view(stream: str, columns: dict[str, str]) -> tuple[str, str]:
    fields = [f"data {'->' if name == 'doc' else '->>'} '{name}' AS {name}" for name in columns]
    types = ", ".join(f"{name} {declared}" for name, declared in columns.items())
    return f"SELECT {RAW}, {', '.join(fields)}, data ->> 'n' AS untyped FROM {stream}", types


# Each source has the columns of those before it, so that a build without the later column types
# still runs all statements that do not need them.
SOURCES = ["{}", "{}_rows", "{}_prices"]
STREAMS = ["orders", "refunds"]
VIEWS = {
    source.format(stream): _view(stream, columns)
    for stream in STREAMS
    for source, columns in zip(SOURCES[1:], [COLUMNS, COLUMNS | LATER_COLUMNS], strict=True)
}


@dataclass(frozen=True)
class Expression:
    sql: str
    type: str
    source: int = 0
    """The index in SOURCES of the first one that has all of its columns."""
    parts: tuple[Expression, ...] = ()
    context: str = "row"
    """Whether it is computed per `row`, or is an `aggregate` or a `window` function."""


def _operands(source: int, **by_type: list[str]) -> list[Expression]:
    return [Expression(sql, kind, source) for kind, texts in by_type.items() for sql in texts]


COLUMN_OPERANDS = [
    *_operands(
        0,
        integer=["id", "(data ->> 'n')"],
        real=["(data ->> 'ratio')"],
        decimal=["CAST(data ->> 'price' AS DECIMAL(12, 2))"],
        text=["subject", "(data ->> 'ward')"],
        time=["time", "time_ns", "(data ->> 'seen')"],
        json=["data"],
        mixed=["(data ->> 'mixed')"],
    ),
    *_operands(
        1,
        integer=["n"],
        real=["ratio"],
        text=["ward", "code"],
        boolean=["paid"],
        time=["seen", "seen_ns", "due"],
        json=["doc"],
        blob=["bytes"],
    ),
    *_operands(2, decimal=["price"]),
]
CONSTANTS = _operands(
    0, integer=["3"], real=["2.5"], text=["'north'", "'12'"], time=["'2026-01-31'"], mixed=["NULL"]
)
# Every pair of these is generated, for every operator.
OPERANDS = COLUMN_OPERANDS + CONSTANTS
# These resemble one of the above, so they appear with every operator but only some partners.
FURTHER_OPERANDS = [
    *_operands(
        0,
        integer=[":int", "-1", "0", "9007199254740993"],
        real=[":float"],
        decimal=[":decimal", "decimal(data ->> 'price', 12, 2)"],
        text=[":str", "type", "(data ->> 'code')"],
        boolean=["true", "(data ->> 'paid')"],
        time=["timestamp", ":datetime", ":date", "'2026-01-31T10:00:00+01:00'", "date(time)"],
        json=["text", "(data -> 'doc')"],
        blob=[":bytes"],
    ),
    *_operands(1, integer=["untyped"], real=["mixed"]),
    *_operands(2, integer=["serial"], decimal=["rate"], time=["born", "local"]),
]


def events(random: Random) -> list[tuple[bytes, str, int]]:
    """Returns the data, subject and time of a stream's events.

    Each field has one of every notable value, so that no seed misses one. The seed combines them.
    """
    fields = {
        "n": ["7", "0", "-3", "12", "7", str(random.randrange(2, 400))],
        "ratio": ["2.5", "0.1", "-0.75", "12.0", "7", str(random.randrange(1, 9999) / 1000)],
        "ward": ['"north"', '"North"', '"south"', '""', '"north"', '" Zoë "'],
        "code": ['"0416"', '"12"', '"7"', "250.10", "3", '"2.5"'],
        "paid": ["true", "false", "true", "true", "false", "false"],
        "seen": [
            '"2026-01-31T10:00:00Z"',
            '"2026-01-31 00:00:00"',
            '"2026-02-01T00:30:00+01:00"',
            '"2024-02-29T23:59:59.250Z"',
            '"1999-12-31T12:00:00Z"',
            '"2026-01-31T10:00:00Z"',
        ],
        "due": [f'"{day}"' for day in ["2026-01-31", "2026-02-01", "2024-02-29"] * 2],
        "doc": ['{"a":1,"b":[1,2]}', "[1,2.5]", '{"a":"x"}', "[]", '{"a":null}', '{"a":2.50}'],
        "bytes": ['"north"', '"12"', '"a"', '""', '"é"', '"b"'],
        "mixed": ["7", '"7"', '"n/a"', "2.5", '"2026-01-31"', "true"],
        "price": ["2.50", "7", "-0.75", '"19.99"', "1000.10", str(random.randrange(9999) / 100)],
        "rate": ["0.0350", "0.19", "1", "0.0001", "2.5", "0"],
        "born": ["20484", "0", "5538", "-365", "20485", "19782"],
        "local": [f'"2026-01-31 {clock}"' for clock in ["11:00", "00:30", "01:00"] * 2],
        "serial": ['"7"', "3", '"12"', "0", "416", "-1"],
    }
    fields["seen_ns"] = list(fields["seen"])
    for values in fields.values():
        random.shuffle(values)
    rows = [
        "{" + ",".join(f"{json.dumps(name)}:{values[i]}" for name, values in fields.items()) + "}"
        for i in range(6)
    ]
    subjects = ["north", "7", "p-1", "p-1", "12", "p-2", "p-2"]
    times = [1769853600, 1769817600, 1769902200, 1709251199, 1769853600, 946641600, 1769904000]
    # The last event has no fields, so each of its columns is NULL.
    return list(zip((row.encode() for row in [*rows, "{}"]), subjects, times, strict=True))
