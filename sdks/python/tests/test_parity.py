"""Both clients can do the same: they have the same public methods with the same parameters."""

from __future__ import annotations

import ast
import inspect
import re
from typing import Any

import pytest

import kimberlite
from generate_blocking import PACKAGE, SOURCES, generated
from kimberlite import (
    AsyncClient,
    AsyncCursor,
    AsyncEventTable,
    AsyncFollower,
    AsyncNamedReader,
    AsyncSubscription,
    Client,
    Cursor,
    EventTable,
    Follower,
    NamedReader,
    Subscription,
)

# The asynchronous counterparts of the special methods that Python's statements use.
STATEMENTS = {"__enter__": "__aenter__", "__exit__": "__aexit__", "__iter__": "__aiter__"}
# Special methods that are not compared.
INNER = {"__init__", "__del__", "__repr__", "__reduce__", "__reduce_ex__", "__copy__"}
INNER |= {"__deepcopy__", "__annotate__", "__annotate_func__"}

PAIRS = [
    (Client, AsyncClient),
    (Subscription, AsyncSubscription),
    (Follower, AsyncFollower),
    (NamedReader, AsyncNamedReader),
    (Cursor, AsyncCursor),
    (EventTable, AsyncEventTable),
]


def members(kind: type) -> dict[str, Any]:
    """Returns a class's public members and special methods, with the parameters of functions."""
    found: dict[str, Any] = {}
    for base in reversed(kind.__mro__[:-1]):
        for name in vars(base):
            member = inspect.getattr_static(kind, name)
            function = getattr(member, "__func__", member)
            # Special values are the interpreter's, which adds `__annotations__` when first asked.
            special = name.startswith("__") and callable(function) and name not in INNER
            if name.startswith("_") and not special:
                continue
            found[name] = (
                [
                    (p.name, p.kind, p.default)
                    for p in inspect.signature(function).parameters.values()
                ]
                if callable(function)
                else type(member)
            )
    return found


@pytest.mark.parametrize(("one", "other"), PAIRS)
def test_both_clients_have_the_same_methods(one: type, other: type) -> None:
    """Names, parameters, their kinds and defaults are the same; only the waiting differs."""
    expected = {STATEMENTS.get(name, name): what for name, what in members(one).items()}
    assert len(expected) > 3
    assert members(other) == expected


@pytest.mark.parametrize(("one", "other"), PAIRS)
def test_both_clients_have_the_same_documentation(one: type, other: type) -> None:
    """The texts of both differ only in the words ``await`` and ``async`` of their examples."""
    for name in (name for name in members(one) if not name.startswith("_")):
        texts = [inspect.getdoc(getattr(kind, name)) for kind in (one, other)]
        same, found = (re.sub(r"(await|async) ", "", text or "") for text in texts)
        assert found == same, name


def test_what_the_interpreter_notes_on_a_class_is_no_member() -> None:
    """Libraries that look at the class of a table leave such notes, on one of a pair only."""
    noted = type("Noted", (EventTable,), {"__annotations__": {}, "__slotnames__": []})
    assert members(noted) == members(EventTable)


@pytest.mark.parametrize(("target", "source"), SOURCES.items())
def test_the_blocking_client_is_current(target: str, source: str) -> None:
    """The generated modules match their sources, apart from formatting."""
    texts = (PACKAGE / target).read_text("utf-8"), generated(source)
    versions = len({ast.dump(ast.parse(text)) for text in texts})
    assert versions == 1, "run: python tools/generate_blocking.py"


def test_every_class_has_its_pair() -> None:
    """Every public class for asyncio is part of the comparison above."""
    made = {name for name in kimberlite.__all__ if name.startswith("Async")}
    assert made == {other.__name__ for _, other in PAIRS}


def test_the_package_has_every_error() -> None:
    """``kimberlite/__init__.py`` imports and lists each class of ``kimberlite.errors``."""
    assert set(kimberlite.errors.__all__) <= set(kimberlite.__all__)
