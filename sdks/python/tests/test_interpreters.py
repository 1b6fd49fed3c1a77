"""Subinterpreters work, and free-threaded builds work only with the GIL."""

from __future__ import annotations

import subprocess
import sys
import sysconfig
from importlib.util import find_spec

import pytest

from conftest import TIMEOUT_S, run_python
from library_warning import CAUSE_WARNING

# Defines run(code), which runs code in a new subinterpreter and then destroys that.
RUNNERS = {
    "legacy": """
import _testcapi
def run(code):
    assert _testcapi.run_in_subinterp(code) == 0
""",
    "isolated": """
from concurrent import interpreters
def run(code):
    interpreter = interpreters.create()
    interpreter.exec(code)
    interpreter.close()
""",
}

WORK = f"""{CAUSE_WARNING}
import asyncio, gc
from kimberlite import AsyncClient, Client, DataClass

async def main():
    async with await AsyncClient.connect(["memory:"], 1) as client:
        stream = await client.create_stream("s", DataClass.PHI)
        async with await client.subscribe(stream) as subscription:
            page, _ = await asyncio.gather(subscription.next_page(), client.append(stream, [b"1"]))
        assert page[0].data == b"1"

with Client.connect(["memory:"], 1) as client:
    cause_warning(client, "VISITS-1")
    stream = client.create_stream("visits", DataClass.PHI)
    for offset in range(50):
        assert client.append(stream, [b"1"]) == offset
    assert [event.offset for event in client.events(stream)] == list(range(50))
    assert client.query("SELECT count(*) FROM visits")[0][0] == 50
asyncio.run(main())
gc.collect()
"""


@pytest.fixture(params=RUNNERS)
def runner(request: pytest.FixtureRequest) -> str:
    if request.param == "legacy" and not find_spec("_testcapi"):
        pytest.skip("this Python cannot create such an interpreter")
    return f"WORK = {WORK!r}\n{RUNNERS[request.param]}"


def test_warnings_of_subinterpreters_reach_standard_error(runner: str) -> None:
    """The log needs no interpreter, so it outlives one, and runs no code in the main one."""
    program = f"""{runner}
import os
from concurrent.futures import ThreadPoolExecutor
reading, writing = os.pipe()
original = os.dup(2)
os.dup2(writing, 2)
try:
    run("import logging; logging.basicConfig()" + WORK)
    with ThreadPoolExecutor(3) as threads:
        list(threads.map(run, [WORK] * 3))
except BaseException:
    os.dup2(original, 2)
    raise
with open(reading) as lines:
    for _ in range(4):
        print(next(line for line in lines if "VISITS" in line), end="")
os.dup2(original, 2)
"""
    lines = run_python(program).splitlines()
    assert [line.startswith("kimberlite") for line in lines] == [True] * 4


def test_a_subinterpreter_leaves_the_log_to_the_main_one(runner: str) -> None:
    program = f"""{runner}
import logging, logging.handlers, queue
records = queue.Queue()
logging.getLogger("kimberlite").addHandler(logging.handlers.QueueHandler(records))
exec(WORK)
run("import kimberlite; kimberlite.enable_logging(None)" + WORK)
exec(WORK)
for _ in range(3):
    assert "VISITS" in records.get().getMessage()
"""
    run_python(program)


def test_a_loop_that_needs_callbacks_is_rejected_in_a_subinterpreter(runner: str) -> None:
    code = """
import asyncio
from kimberlite import AsyncClient, _loops
_loops._can_watch = lambda loop: False
try:
    asyncio.run(AsyncClient.connect(["memory:"], 1))
except RuntimeError as error:
    print(error, flush=True)
"""
    assert "SelectorEventLoop" in run_python(f"{runner}run({code!r})")


@pytest.mark.skipif(not sysconfig.get_config_var("Py_GIL_DISABLED"), reason="needs free threading")
@pytest.mark.parametrize("options", [[], ["-X", "gil=0"]])
def test_the_import_fails_without_the_gil(
    options: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("PYTHON_GIL", raising=False)
    command = [sys.executable, *options, "-c", "import kimberlite"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    assert "ImportError: Kimberlite needs the GIL" in done.stderr
    assert "PYTHON_GIL=1" in done.stderr
