"""Displays query results as HTML tables of bounded size."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Sequence
from html import escape
from itertools import islice
from typing import Any, Final

MAX_ROWS: Final = 50
_MAX_COLUMNS: Final = 30
_MAX_CHARACTERS: Final = 200


def _cell(value: object) -> str:
    if value is None:
        return "<i>NULL</i>"
    text = str(value[: _MAX_CHARACTERS + 1] if isinstance(value, (str, bytes)) else value)
    if len(text) > _MAX_CHARACTERS:
        text = text[:_MAX_CHARACTERS] + "…"
    # Notebooks typeset text between dollar signs as math, except in code elements.
    return f"<code>{escape(text)}</code>"


def _row(tag: str, values: Iterable[object]) -> str:
    cells = "".join(f"<{tag}>{_cell(value)}</{tag}>" for value in islice(values, _MAX_COLUMNS))
    return f"<tr>{cells}</tr>"


def table(names: Sequence[str], rows: Sequence[Any], total: int) -> str:
    """Formats the first rows of a result. Objects of a row type show their own fields."""
    first: object = rows[0] if rows else None
    names = getattr(first, "_fields", names)
    if dataclasses.is_dataclass(first):
        names = [field.name for field in dataclasses.fields(first) if field.repr]
        rows = [[getattr(row, name, None) for name in names] for row in rows]
    summary = "1 row" if total == 1 else f"{total:,} rows"
    if len(rows) < total:
        summary = f"{len(rows)} of {summary}"
    if len(names) > _MAX_COLUMNS:
        summary += f", {_MAX_COLUMNS} of {len(names):,} columns"
    body = "".join(_row("td", row) for row in rows)
    return f"<table><thead>{_row('th', names)}</thead><tbody>{body}</tbody></table><p>{summary}</p>"
