"""Runs generated statements on a copy of one database, so that commit times are equal too."""

import re
import shutil
from datetime import UTC, date, datetime
from decimal import Decimal
from functools import partial
from typing import Any

from comparison import sql_schema
from comparison.observations import ROW_SEPARATOR, Observations, Side
from comparison.sql_grammar import Grammar
from kimberlite import Client, DataClass, NewEvent

PARAMETERS: dict[str, Any] = {
    "int": 7,
    "float": 2.5,
    "str": "north",
    "decimal": Decimal("1.19"),
    "datetime": datetime(2026, 1, 31, 10, 0, tzinfo=UTC),
    "date": date(2026, 1, 31),
    "bytes": b"north",
}
# The share of the statements with two tables that also run as of a past moment.
HISTORICAL_SHARE = 0.2


def prepare(side: Side, seen: Observations) -> None:
    with Client.connect([f"embedded:{side.shared}/database"], 1) as client:
        for name in sql_schema.STREAMS:
            stream = client.create_stream(name, DataClass.NON_PHI)
            for data, subject, seconds in sql_schema.events(side.random(name)):
                event = NewEvent(data, type="noted", subject=subject, time_ns=seconds * 10**9)
                client.append(stream, [event])


def observe(side: Side, seen: Observations) -> None:
    shutil.copytree(side.shared / "database", side.directory / "database")
    with Client.connect([f"embedded:{side.directory}/database"], 1) as client:
        for name, (sql, columns) in sql_schema.VIEWS.items():
            create = partial(client.create_view, name, sql, columns=columns)
            seen.try_feature(f"the view {name}", create)
        seen.try_feature("field indexes", lambda: client.create_index("refunds", "$.ward"))
        moments = client.query(
            "SELECT position, timestamp_ns FROM _events WHERE stream = 'refunds' ORDER BY id"
        )
        random = side.random("moments")
        for statement in Grammar(side.random("statements")).statements():
            sql = statement.sql
            if sql in seen.answers:
                continue
            seen.record(sql, partial(_run, client, sql), statement.parts)
            if "refunds" in sql and random.random() < HISTORICAL_SHARE:
                offset = random.randrange(len(moments))
                moment = random.choice(["position", "timestamp_ns"])
                past = partial(_run, client, sql, **{moment: moments[offset][moment]})
                case = f"{sql} -- as of the {moment} of refund {offset}"
                seen.record(case, past, [sql, *statement.parts])


def _run(client: Client, sql: str, **moment: Any) -> str:
    named = {name: PARAMETERS[name] for name in re.findall(r"(?<![\w%]):([a-z]+)", sql)}
    result = client.query_at(sql, named, **moment) if moment else client.query(sql, named)
    rows = [", ".join(map(repr, row)) for row in result]
    is_ordered = re.search(r"ORDER BY .*\bid( LIMIT \d+ OFFSET \d+)?$", sql)
    return ROW_SEPARATOR.join(rows if is_ordered else sorted(rows))
