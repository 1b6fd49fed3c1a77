"""The package's modules form layers: none imports itself through others."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

import pytest

PACKAGE = Path(__file__).resolve().parents[1] / "src" / "kimberlite"


def imported_names(source: str) -> Iterator[str]:
    """Yields each imported name in full, also from functions and ``TYPE_CHECKING`` blocks."""
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            module = ".".join(filter(None, ["kimberlite" if node.level else "", node.module]))
            yield from (f"{module}.{alias.name}" for alias in node.names)


def check_layers(sources: dict[str, str]) -> None:
    """Raises CycleError, which lists the modules of a cycle."""
    order: TopologicalSorter[str] = TopologicalSorter()
    for module, source in sources.items():
        for name in imported_names(source):
            package, first, *_ = f"{name}.".split(".")
            if package == "kimberlite":
                order.add(module, first if first in sources else "__init__")
    order.prepare()


def test_the_package_has_no_import_cycle() -> None:
    """Deferred imports count too, because they hide a cycle without removing it."""
    sources = {path.stem: path.read_text("utf-8") for path in PACKAGE.glob("*.py")}
    assert "_operations" in sources
    check_layers(sources)


@pytest.mark.parametrize(
    "source",
    [
        "import kimberlite.b",
        "from kimberlite import b as other",
        "from kimberlite import Client",
        "from . import b",
        "def f():\n    from .b import x",
        "if TYPE_CHECKING:\n    from kimberlite.b import X",
    ],
)
def test_every_form_of_import_counts(source: str) -> None:
    """The check finds a cycle however its last import is written."""
    others = {"__init__": "from kimberlite.b import Client", "b": "from kimberlite.a import y"}
    check_layers({**others, "a": "import b"})
    with pytest.raises(CycleError):
        check_layers({**others, "a": source})
