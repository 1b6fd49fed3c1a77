"""What often goes wrong with native libraries in Python: forks, the GIL, Ctrl-C, exits, threads,
leaks.
"""

from __future__ import annotations

import asyncio
import gc
import os
import signal
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

import pytest

from conftest import LONG, run_python, wait_until
from kimberlite import (
    AsyncClient,
    Client,
    DataClass,
    LogLevel,
    StreamId,
    VersionMismatchError,
    _native,
)

linux = pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")


def test_fork_fails_fast_in_the_child() -> None:
    """A forked child fails with ForkedError at once instead of hanging, and can exit; the parent
    still works.
    """
    output = run_python(
        """
import os, warnings
warnings.simplefilter("ignore", DeprecationWarning)
from kimberlite import Client, DataClass, ForkedError
client = Client.connect(["memory:"], 1)
stream = client.create_stream("s", DataClass.PHI)
child = os.fork()
if child == 0:
    code = 1
    try:
        client.append(stream, [b"x"])
    except ForkedError:
        try:
            Client.connect(["memory:"], 1)
        except ForkedError:
            code = 0
    os._exit(code)
_, status = os.waitpid(child, 0)
assert os.waitstatus_to_exitcode(status) == 0
client.append(stream, [b"parent"])
assert len(client.read(stream)) == 1
client.close()
print("parent works")
"""
    )
    assert "parent works" in output


def test_importing_before_the_fork_is_fine() -> None:
    """A server can import the package in the parent and connect in its children, as with
    gunicorn."""
    output = run_python(
        """
import os, warnings
warnings.simplefilter("ignore")
from kimberlite import Client, DataClass
child = os.fork()
if child == 0:
    with Client.connect(["memory:"], 1) as client:
        stream = client.create_stream("s", DataClass.PHI)
        client.append(stream, [b"x"])
        os._exit(0 if len(client.read(stream)) == 1 else 1)
_, status = os.waitpid(child, 0)
assert status == 0, status
print("worked")
"""
    )
    assert "worked" in output


def test_a_child_that_exits_normally_ends(tmp_path: Path) -> None:
    """Children of multiprocessing, which run exit handlers, end by themselves."""
    output = run_python(
        """
import os, sys, warnings
warnings.simplefilter("ignore")
from kimberlite import Client
client = Client.connect(["memory:"], 1)
child = os.fork()
if child == 0:
    sys.exit(0)
_, status = os.waitpid(child, 0)
assert status == 0, status
client.close()
print("ended")
"""
    )
    assert "ended" in output


def test_a_forked_child_leaves_the_folder_to_others(tmp_path: Path) -> None:
    """After a program is killed, its surviving forked child does not keep the database locked."""
    program = f"""
import os, signal, time, warnings
warnings.simplefilter("ignore")
from kimberlite import Client
client = Client.connect(["embedded:{tmp_path}/database"], 1)
if os.fork() == 0:
    # A child lets go of the folder when it first runs, which may be after its parent's end.
    print(os.getpid(), flush=True)
    time.sleep(600)
    os._exit(0)
os.kill(os.getpid(), signal.SIGKILL)
"""
    with subprocess.Popen(
        [sys.executable, "-c", program], stdout=subprocess.PIPE, text=True
    ) as killed:
        assert killed.stdout is not None
        # The child keeps the pipe open, so this must not wait for its end.
        child = int(killed.stdout.readline())
    try:
        with Client.connect([f"embedded:{tmp_path}/database"], 1) as client:
            assert client.streams() == []
    finally:
        os.kill(child, signal.SIGKILL)


@linux
def test_a_new_database_is_private(tmp_path: Path) -> None:
    """The folder of an embedded database, and the parent folders created for it, are private."""
    with Client.connect([f"embedded:{tmp_path}/above/database"], 1):
        for folder in (tmp_path / "above", tmp_path / "above" / "database"):
            assert folder.stat().st_mode & 0o777 == 0o700


def test_other_threads_run_while_a_call_waits(
    client: Client, stream: StreamId, thread_waits: threading.Event
) -> None:
    """The GIL is released while a call waits."""
    with client.subscribe(stream) as subscription:
        waiter = threading.Thread(target=subscription.next_page)
        interval_s = sys.getswitchinterval()
        # Now this thread runs before the call's end only if the waiter gives up the GIL by itself.
        sys.setswitchinterval(1000)
        try:
            waiter.start()
            thread_waits.wait()
            assert waiter.is_alive()
        finally:
            sys.setswitchinterval(interval_s)
        client.append(stream, [b"x"])
        waiter.join()


@pytest.mark.skipif(sys.platform == "win32", reason="sends a POSIX signal")
def test_ctrl_c_ends_a_waiting_call() -> None:
    """KeyboardInterrupt reaches a waiting call, and the client still works."""
    output = run_python(
        """
import os, signal, threading, time
from kimberlite import Client, DataClass

def interrupt(_number, frame):
    # A signal may arrive before the call waits, or where Python ignores a handler's exceptions, as
    # in a finalizer. So this only raises inside the waiting call, and the signal is sent until then.
    names = []
    while frame is not None:
        names.append(frame.f_code.co_name)
        frame = frame.f_back
    if "next_page" in names and "settle" not in names:
        raise KeyboardInterrupt

interrupted = threading.Event()
def send():
    while not interrupted.wait(0.05):
        os.kill(os.getpid(), signal.SIGINT)

signal.signal(signal.SIGINT, interrupt)
with Client.connect(["memory:"], 1) as client:
    stream = client.create_stream("s", DataClass.PHI)
    with client.subscribe(stream) as subscription:
        sender = threading.Thread(target=send)
        sender.start()
        try:
            subscription.next_page()
        except KeyboardInterrupt:
            print("interrupted")
        interrupted.set()
        sender.join()
        signal.signal(signal.SIGINT, signal.SIG_IGN)
        client.append(stream, [b"x"])
        assert subscription.next_page().payloads() == [b"x"]
print("works on")
"""
    )
    assert "interrupted" in output
    assert "works on" in output


@pytest.mark.parametrize("ending", ["", "sys.exit(0)", "client.close()"])
def test_exit_with_open_clients(ending: str) -> None:
    """An interpreter exits cleanly with open clients, subscriptions, waiting threads and
    logging."""
    output = run_python(
        f"""
import sys, threading, warnings
warnings.simplefilter("ignore", ResourceWarning)
import kimberlite
from kimberlite import Client, DataClass, LogLevel
kimberlite.enable_logging(LogLevel.TRACE)
client = Client.connect(["memory:"], 1)
stream = client.create_stream("s", DataClass.PHI)
subscription = client.subscribe(stream)
def wait():
    try:
        subscription.next_page()
    except Exception:
        pass
threading.Thread(target=wait, daemon=True).start()
client.append(stream, [b"x"] * 100)
pages = client.pages(stream)
next(pages)
print("ending", flush=True)
{ending}
"""
    )
    assert "ending" in output


def test_garbage_is_collected_in_the_middle_of_calls() -> None:
    """Collecting cycles of clients, subscriptions, cursors, iterators and pages does not disturb
    other calls, even if it happens at any allocation, on any thread and inside them."""
    output = run_python(
        f"""
import gc, threading, warnings
warnings.simplefilter("ignore", ResourceWarning)
from kimberlite import Client, DataClass
client = Client.connect(["memory:shared"], 1)
stream = client.create_stream("s", DataClass.NON_PHI)
client.append(stream, [b"x" * 70_000] * 3)
errors = []
rounds = {40 if LONG else 10}

def work(number):
    try:
        for i in range(rounds):
            other = Client.connect(["memory:shared"], 1)
            walk = other.pages(stream)
            next(walk)
            ring = [other, walk, other.subscribe(stream), other.query_cursor("SELECT id FROM s"),
                    other.read(stream), other.event_table(stream).__arrow_c_stream__()]
            ring.append(ring)
            del other, walk, ring
            client.append(stream, [b"%d-%d" % (number, i)])
            assert len(client.query("SELECT id FROM s LIMIT 2")) == 2
            assert client.read(stream, max_events=3).payloads() == [b"x" * 70_000] * 3
    except BaseException as error:
        errors.append(error)

gc.collect()
gc.freeze()
gc.set_threshold(1, 1, 1)
threads = [threading.Thread(target=work, args=(n,)) for n in range(4)]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
gc.set_threshold(700)
assert not errors, errors
assert client.stream_info(stream).next_offset == 3 + 4 * rounds
print("undisturbed")
"""
    )
    assert "undisturbed" in output


def test_calls_while_the_interpreter_ends() -> None:
    """Exit handlers can call a client, and objects that outlive their modules are finalized
    quietly.
    """
    output = run_python(
        """
import atexit, sys, warnings
warnings.simplefilter("ignore", ResourceWarning)
from kimberlite import Client, DataClass
client = Client.connect(["memory:"], 1)
stream = client.create_stream("s", DataClass.NON_PHI)
atexit.register(lambda: print("appended at", client.append(stream, [b"at exit"])))

class Late:
    def __init__(self):
        self.kept = [client, client.subscribe(stream), client.query_cursor("SELECT 1"),
                     client.pages(stream), client.query("SELECT id FROM s")]

    def __del__(self):
        try:
            self.kept[0].append(stream, [b"late"])
        except Exception:
            pass
        sys.__stdout__.write("late\\n")

# It stays until the interpreter itself is taken down.
sys.late = Late()
"""
    )
    assert "appended at 0" in output


def test_exit_of_a_loop_with_pending_calls() -> None:
    """The interpreter can exit after an event loop has ended with pending calls."""
    output = run_python(
        """
import asyncio, warnings
warnings.simplefilter("ignore")
from kimberlite import AsyncClient, DataClass
async def main():
    client = await AsyncClient.connect(["memory:"], 1)
    stream = await client.create_stream("s", DataClass.PHI)
    subscription = await client.subscribe(stream)
    asyncio.ensure_future(subscription.next_page())
    while not client._queue._pending:
        await asyncio.sleep(0)
asyncio.run(main())
print("ended")
"""
    )
    assert "ended" in output


def test_calls_inside_a_signal_handler() -> None:
    """A signal handler can call the client while the same thread waits in a call."""
    if sys.platform == "win32":
        pytest.skip("sends a POSIX signal")
    output = run_python(
        """
import signal
from kimberlite import Client, DataClass, _queues
original = _queues._Slot.wait
def signal_and_wait(slot):
    _queues._Slot.wait = original
    signal.raise_signal(signal.SIGUSR1)
    return original(slot)
with Client.connect(["memory:"], 1) as client:
    stream = client.create_stream("s", DataClass.PHI)
    signal.signal(signal.SIGUSR1, lambda *_: client.append(stream, [b"from the handler"]))
    with client.subscribe(stream) as subscription:
        _queues._Slot.wait = signal_and_wait
        print(subscription.next_page().payloads())
"""
    )
    assert "from the handler" in output


def test_one_client_on_many_threads(client: Client, stream: StreamId) -> None:
    """Many threads can use a client at once, and no event is lost or duplicated."""
    errors: list[BaseException] = []

    def work(number: int) -> None:
        try:
            for i in range(100):
                client.append(stream, [b"%d-%d" % (number, i)])
                client.read(stream, max_events=10)
        except BaseException as error:
            errors.append(error)

    threads = [threading.Thread(target=work, args=(n,)) for n in range(16)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert not errors
    found = {event.data for event in client.events(stream)}
    assert found == {b"%d-%d" % (n, i) for n in range(16) for i in range(100)}


def threads_of_the_library() -> list[str]:
    names: list[str] = []
    for task in Path("/proc/self/task").iterdir():
        try:
            names.append((task / "comm").read_text().strip())
        except FileNotFoundError, ProcessLookupError:
            continue  # The thread has ended meanwhile.
    return [name for name in names if name.startswith("kimberlite")]


@linux
def test_threads_do_not_grow_with_clients() -> None:
    """The library has only a few named threads, however many clients there are."""
    clients = [Client.connect(["memory:shared"], 1) for _ in range(20)]
    for one in clients:
        one.create_stream("s", DataClass.PHI)
        one.query("SELECT COUNT(*) FROM s")
    # Two for the runtime and one for logs; for each database one to commit, one to prepare segments
    # and at most two for queries.
    most = 7
    # Threads that opened or closed a database may still be ending.
    try:
        wait_until(lambda: 0 < len(threads_of_the_library()) <= most)
    finally:
        for one in clients:
            one.close()


def resident_bytes() -> int:
    pages = int(Path("/proc/self/statm").read_text().split()[1])
    return pages * os.sysconf("SC_PAGE_SIZE")


@linux
def test_cancelled_calls_do_not_leak() -> None:
    """Thousands of cancelled reads, subscriptions and connects leak no memory, threads or files."""

    async def cancelled(call: Any, turns: int) -> None:
        task = asyncio.ensure_future(call)
        for _ in range(turns):
            await asyncio.sleep(0)
        task.cancel()
        try:
            left = await task
        except asyncio.CancelledError:
            return
        if isinstance(left, AsyncClient):
            await left.close()

    async def work(client: AsyncClient, stream: StreamId, rounds: int) -> None:
        for i in range(rounds):
            await cancelled(client.read(stream), i % 3)
            await cancelled(client.subscribe(stream), i % 3)
            await cancelled(client.query_cursor("SELECT id FROM events"), i % 3)
            await cancelled(AsyncClient.connect(["memory:shared"], 1), i % 4)
            async for _ in client.events(stream):
                break

    async def main() -> None:
        async with await AsyncClient.connect(["memory:"], 1) as client:
            stream = await client.create_stream("events", DataClass.NON_PHI)
            await client.append(stream, [b"x" * 1000] * 100)
            await work(client, stream, 100)
            gc.collect()
            memory, files = resident_bytes(), len(os.listdir("/proc/self/fd"))
            await work(client, stream, 500)
            gc.collect()
            assert resident_bytes() - memory < 16 * 1024 * 1024
            assert len(os.listdir("/proc/self/fd")) <= files + 2

    asyncio.run(main())


@linux
def test_calls_and_clients_do_not_leak(client: Client, stream: StreamId) -> None:
    """Thousands of calls, errors and connects leak no memory."""
    client.append(stream, [b"x" * 1000] * 100)

    def work(rounds: int) -> None:
        for _ in range(rounds):
            client.read(stream, max_events=100)
            client.query("SELECT id, data FROM events LIMIT 10")
            client.streams()
            try:
                client.read(StreamId(999))
            except Exception:
                pass
            with Client.connect(["memory:"], 1) as other:
                other.create_stream("s", DataClass.PHI)

    work(50)
    gc.collect()
    before = resident_bytes()
    work(400)
    gc.collect()
    assert resident_bytes() - before < 16 * 1024 * 1024


def test_a_missing_library_is_named(tmp_path: Path) -> None:
    """If the library is missing, the import error names each path that was tried and what to do."""
    missing = tmp_path / "nowhere.so"
    done = subprocess.run(
        [sys.executable, "-c", "import kimberlite"],
        env={**os.environ, "KIMBERLITE_LIBRARY": str(missing)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 1
    assert str(missing) in done.stderr
    assert "KIMBERLITE_LIBRARY" in done.stderr


def test_the_library_is_looked_for_inside_the_package(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Without the environment variable, the library inside the package is used."""
    monkeypatch.delenv("KIMBERLITE_LIBRARY", raising=False)
    (path,) = _native._candidates()
    assert Path(path).parent.name == "_lib"


def test_another_abi_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    """A library with another ABI version is refused; the error has both versions and the path."""
    monkeypatch.setattr(_native, "ABI_VERSION", 99)
    with pytest.raises(VersionMismatchError, match=r"99.*has 2"):
        _native.Library(_native.library.path)


def test_log_levels_are_checked() -> None:
    """An invalid level is refused before the library is called."""
    import kimberlite

    with pytest.raises(ValueError, match="9"):
        kimberlite.enable_logging(9)  # type: ignore[arg-type]
    kimberlite.enable_logging(LogLevel.ERROR)
    kimberlite.enable_logging(None)


def test_other_greenlets_run_while_one_waits() -> None:
    """With gevent, a waiting call lets the greenlet run that it waits for."""
    code = """
from gevent import monkey
monkey.patch_all()
import gevent
from kimberlite import Client, DataClass
with Client.connect(["memory:"], tenant_id=1) as client:
    stream = client.create_stream("events", DataClass.NON_PHI)
    with client.subscribe(stream) as subscription:
        # It cannot start before this greenlet yields.
        appending = gevent.spawn(client.append, stream, [b"awaited"])
        print(subscription.next_page().payloads())
        appending.get()
"""
    assert run_python(code).strip() == "[b'awaited']"
