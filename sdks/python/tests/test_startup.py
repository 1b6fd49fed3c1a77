"""What a new process loads, and where its warnings go without configuration."""

from __future__ import annotations

import pytest

from conftest import run_python
from kimberlite import VersionMismatchError, _native
from kimberlite._generated_abi import PROTOTYPES
from library_warning import CAUSE_WARNING

PROGRAM = (
    CAUSE_WARNING
    + """
import io, sys, time
sys.modules.pop("logging", None)
from kimberlite import Client, enable_logging
sys.stderr = io.StringIO()
{before}
with Client.connect(["memory:"], 1) as client:
    cause_warning(client, "FIRST")
    {between}
    cause_warning(client, "SECOND")
    while "SECOND" not in sys.stderr.getvalue():
        time.sleep(0.01)
print(sys.stderr.getvalue(), "logging" in sys.modules)
"""
)


def test_warnings_are_visible_without_importing_logging() -> None:
    output = run_python(PROGRAM.format(before="", between=""))
    assert "FIRST" in output
    assert output.split()[-1] == "False"


def test_warnings_reach_configured_logging() -> None:
    output = run_python(PROGRAM.format(before="import logging; logging.basicConfig()", between=""))
    assert output.count("WARNING:kimberlite:") == 2


def test_connecting_does_not_undo_turning_the_log_off() -> None:
    program = PROGRAM.format(before="enable_logging(None)", between="enable_logging()")
    assert "FIRST" not in run_python(program)


def test_every_function_can_be_declared(monkeypatch: pytest.MonkeyPatch) -> None:
    """Declarations are lazy, so the import does not reveal a missing function."""
    for name, result, arguments in PROTOTYPES:
        function = getattr(_native.quick, name)
        assert (function.restype, function.argtypes) == (result, arguments)
    monkeypatch.setitem(vars(_native.quick)["_prototypes"], "kmb_newer", PROTOTYPES[0])
    with pytest.raises(VersionMismatchError, match="no function kmb_newer"):
        _ = _native.quick.kmb_newer  # type: ignore[attr-defined]


def test_the_import_compiles_no_annotation() -> None:
    """The first one would also initialize Python's AST types, which takes milliseconds."""
    run_python("import typing; typing.compile = None; import kimberlite")
