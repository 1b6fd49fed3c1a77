"""The examples run as they are, and print what they should."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

EXAMPLES = Path(__file__).resolve().parents[3] / "examples" / "python"
KEYS = EXAMPLES.parents[1] / "test-fixtures" / "proofs"


def run_example(name: str, *arguments: str, cwd: Path) -> str:
    done = subprocess.run(
        [sys.executable, "-W", "error", str(EXAMPLES / name), *arguments],
        capture_output=True,
        text=True,
        timeout=120,
        cwd=cwd,
        env={**os.environ, "PYTHONIOENCODING": "utf-8"},
        check=False,
    )
    assert done.returncode == 0, f"{done.stdout}\n{done.stderr}"
    # An error that ends a thread does not change the exit code.
    assert not done.stderr
    return done.stdout


@pytest.mark.parametrize(
    ("name", "arguments", "expected"),
    [
        ("readme.py", [], "fracture"),
        ("quickstart.py", ["memory:"], "verify: valid=True, 3 events"),
        ("quickstart.py", [], "verify: valid=True, 3 events"),
        ("quickstart_asyncio.py", [], "100"),
        ("attributes.py", [], 'visit.created patient/7\n{"specversion":"1.0","id":"0-'),
        ("attributes.py", [], "1 visit.closed"),
        ("transactions.py", [], "(1, 0)\nthe address is taken"),
        ("read_models.py", [], "account-1 1 withdrawn\n{'account-1': 70, 'account-2': 50}"),
        ("consumers.py", [], "caught up"),
        ("service.py", [], "rows: 4, total: 140, parked: 1"),
        ("transfers.py", [], "then: 100, now: 65\nafter the erasure: 65"),
        ("cluster.py", [], "connected: 0 streams"),
        ("retry_asyncio.py", [], "paid at offset 0"),
        ("sql_tools.py", [], "2026-01-30 10:00:00+00:00"),
        ("indexes.py", [], "1"),
        ("views.py", [], "120.0\norder_rows 1 total real or null"),
        ("tracing.py", [], "same trace: True"),
        ("before_write.py", [], '{"card":"****1111"}'),
        ("crud.py", [], "history: 5 events"),
        ("audit_trail.py", [], "heads equal=True"),
        ("live_subscription.py", [], "followed up to offset 300"),
        ("multi_tenant.py", [], "tenant 12 sees ['Grace']\ntenant 1 sees neither"),
        ("import_export.py", [], "12000 events, 7000 of them now\nequal: True"),
        ("connection_pooling.py", [], "100 appends from 8 threads"),
        ("compliance_patterns.py", [], "every pattern held"),
        ("troubleshooting.py", [], "every error was understood"),
    ],
)
def test_example(name: str, arguments: list[str], expected: str, tmp_path: Path) -> None:
    """The program succeeds and prints the expected line."""
    assert expected in run_example(name, *arguments, cwd=tmp_path)


def test_an_address_is_freed_with_its_held_user(tmp_path: Path) -> None:
    """A hold keeps the address, and the erasure after it leaves nothing that names the user."""
    assert run_example("transfers.py", cwd=tmp_path).splitlines()[-3:] == [
        "during the hold: taken",
        "after the hold: free",
        "events that name the user: 0",
    ]


def test_billing(tmp_path: Path) -> None:
    """Each step reads its own write, and no step counts an event twice or out of order."""
    assert run_example("billing.py", cwd=tmp_path).splitlines() == [
        "a repeated request: ada owes 5000",
        "after an outage: ada owes 3000, 0 parked",
        "a poison event: 1 parked (KeyError), 1 waiting; grace owes 700",
        "after the replay: ada owes 1100",
        "after the erasure: ada owes 0, grace owes 700",
    ]


def test_governance() -> None:
    """The erasure needs permission, and keeps the event that a policy protects."""
    assert run_example("governance.py", cwd=KEYS).splitlines() == [
        "proven: visits patient/7",
        "denied: ask an administrator",
        "1 erased, 1 kept",
        "removed from every member",
        "0 events are due",
    ]


@pytest.mark.parametrize(
    ("name", "first", "second"),
    [
        ("quickstart.py", "verify: valid=True, 3 events", "verify: valid=True, 6 events"),
        ("quickstart_asyncio.py", "100", "200"),
        ("readme.py", "1 fracture", "3 fracture"),
    ],
)
def test_an_example_runs_again(name: str, first: str, second: str, tmp_path: Path) -> None:
    """A second run on the same database succeeds and adds to its data."""
    for expected in (first, second):
        lines = run_example(name, "embedded:./clinic", cwd=tmp_path).splitlines()
        assert any(line.startswith(expected) for line in lines), lines
