"""A forked child connects by itself, and neither uses nor disturbs what it has inherited."""

from __future__ import annotations

import gzip
import json
import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from conftest import LONG, run_python
from library_warning import CAUSE_WARNING
from test_server import TOKEN, Server

pytestmark = pytest.mark.skipif(not hasattr(os, "fork"), reason="needs fork")

PRELUDE = """
import asyncio, faulthandler, gc, os, sys, threading, warnings
warnings.simplefilter("ignore", DeprecationWarning)
import kimberlite
from kimberlite import AsyncClient, Client, DataClass, ForkedError

ARGUMENTS = [os.environ["ADDRESS"]], 1, os.environ["TOKEN"]

def connect():
    return Client.connect(*ARGUMENTS)

def wait(child):
    assert os.waitpid(child, 0)[1] == 0, "the child failed"

def in_child(work, fork=os.fork):
    if (child := fork()) == 0:
        # A child that hangs would outlive the test.
        import signal
        signal.alarm(100)
        try:
            work()
        except BaseException:
            import traceback
            traceback.print_exc()
            os._exit(1)
        os._exit(0)
    wait(child)

def is_forked(call):
    try:
        call()
    except ForkedError:
        return True
    return False

def use_everything():
    name, stop = f"s{os.getpid()}", threading.Event()
    with connect() as client:
        stream = client.create_stream(name, DataClass.NON_PHI)
        with client.subscribe(stream) as subscription:
            assert subscription.next_page(5) is None
            assert client.append(stream, [b"blocking"]) == 0
            assert next(iter(subscription)).data == b"blocking"
        client.consume(name, lambda _: stop.set(), prefix=name, stop=stop)
        assert client.query(f"SELECT count(*) FROM {name}").columns

    async def main():
        async with await AsyncClient.connect(*ARGUMENTS) as client:
            async with await client.subscribe(stream, 1) as subscription:
                page, _ = await asyncio.gather(subscription.next_page(), client.append(stream, [b"a"]))
            assert page[0].offset == 1
            done = asyncio.Event()
            await client.consume(
                f"{name}a", lambda _: asyncio.Event().wait(), prefix=name, stop=done,
                handler_timeout_ms=5, on_error=lambda *_: done.set(),
            )

    # The parent's loop may have been running at the fork.
    asyncio.run(main())
"""


@pytest.fixture
def server(tmp_path: Path) -> Iterator[Server]:
    started = Server(tmp_path, 0)
    started.listen = f"127.0.0.1:{(tmp_path / 'port').read_text().split(':')[-1].strip()}"
    yield started
    started.kill()


def run(server: Server, program: str) -> str:
    return run_python(PRELUDE + program, ADDRESS=server.listen, TOKEN=TOKEN)


def test_children_and_grandchildren_connect(server: Server) -> None:
    run(
        server,
        """
def child():
    use_everything()
    in_child(use_everything)

with connect() as parent:
    use_everything()
    in_child(child)
    assert len(parent.streams()) == 3
""",
    )


@pytest.mark.skipif(sys.platform != "linux", reason="other systems restrict such children")
def test_a_host_may_fork_without_the_hooks_of_python(server: Server) -> None:
    """uWSGI does so by default."""
    run(
        server,
        """
import ctypes
use_everything()
in_child(use_everything, ctypes.PyDLL(None).fork)
""",
    )


def test_inherited_objects_fail_even_with_buffered_events(server: Server) -> None:
    """The child exits normally, through every ``with`` block, finalizer and exit handler."""
    run(
        server,
        """
import io
unclosed = connect()
with connect() as client:
    stream = client.create_stream("s", DataClass.NON_PHI)
    client.append(stream, [b"x"] * 3)
    page = client.read(stream)
    with client.subscribe(stream) as subscription, client.reader("r") as reader:
        cursor = client.query_cursor("SELECT id FROM s")
        iterators = [iter(one) for one in (subscription, reader, client.events(stream), cursor)]
        first = [next(one) for one in iterators]
        if (child := os.fork()) == 0:
            for one in iterators * 2:
                assert is_forked(lambda: next(one))
            assert is_forked(subscription.next_page)
            assert is_forked(lambda: reader.commit(first[1]))
            assert is_forked(lambda: client.append(stream, [b"child"]))
            assert is_forked(lambda: client.acting_for("ann").read(stream))
            assert [event.data for event in page] == [b"x"] * 3
            sys.stderr = io.StringIO()
            del unclosed
            assert not sys.stderr.getvalue()
            sys.stderr = sys.__stderr__
            use_everything()
            sys.exit()
        wait(child)
        assert [next(one)[0] for one in iterators] == [1] * 4
        assert client.append(stream, [b"parent"]) == 3
        assert [next(iterators[0]).offset for _ in range(2)] == [2, 3]
        reader.commit(first[1])
unclosed.close()
""",
    )


def test_a_child_leaves_the_event_loop_of_its_parent_alone(server: Server) -> None:
    """Both share one selector, so removing a reader in the child would remove the parent's."""
    run(
        server,
        """
async def main():
    clients = [await AsyncClient.connect(*ARGUMENTS)]
    stream = await clients[0].create_stream("s", DataClass.NON_PHI)

    async def close_inherited():
        try:
            await clients[0].streams()
        except ForkedError:
            await clients.pop().close()
        assert not clients

    def child():
        asyncio.run(close_inherited())
        gc.collect()
        use_everything()

    async with await clients[0].subscribe(stream) as subscription:
        waiting = asyncio.create_task(subscription.next_page())
        await asyncio.sleep(0)
        in_child(child)
        with connect() as other:
            other.append(stream, [b"x"])
        assert len(await waiting) == 1
    await clients[0].close()

asyncio.run(main())
""",
    )


def test_other_threads_may_be_inside_the_package(server: Server) -> None:
    run(
        server,
        f"""
from kimberlite import dbapi
client = connect()
stream = client.create_stream("busy", DataClass.NON_PHI)
client.append(stream, [b"x"] * 100)
subscription, connection = client.subscribe(stream), dbapi.Connection(client)
# The first loop is created under a lock of asyncio, which a child could inherit.
asyncio.new_event_loop().close()
sys.setswitchinterval(1e-5)
done = threading.Event()

async def read_on_a_loop():
    async with await AsyncClient.connect(*ARGUMENTS) as own:
        await own.read(stream, max_events=10)

def repeat(work):
    while not done.is_set():
        work()

threads = [threading.Thread(target=repeat, args=[work], daemon=True) for work in (
    lambda: client.append(stream, [b"x"]),
    lambda: (subscription.next_page(1), subscription.place),
    lambda: connection.cursor(acting_for="ann").execute("SELECT 1").fetchall(),
    lambda: asyncio.run(read_on_a_loop()),
)]

def child():
    assert is_forked(subscription.next_page)
    subscription.place, subscription.close(), connection.close(), client.close()
    use_everything()

[thread.start() for thread in threads]
for _ in range({20 if LONG else 3}):
    in_child(child)
assert all(thread.is_alive() for thread in threads)
done.set()
[thread.join() for thread in threads]
client.close()
""",
    )


def test_another_thread_may_be_importing_on_first_use(server: Server) -> None:
    """The thread is held inside the import of the package's ``_results``."""
    run(
        server,
        """
entered, resume = threading.Event(), threading.Event()

def hold(frame, _event, _argument):
    if frame.f_globals["__name__"] == "kimberlite._results":
        entered.set()
        resume.wait()

def first_use():
    sys.settrace(hold)
    client.query("SELECT 1").columns

def child():
    with connect() as own:
        assert own.query("SELECT 1 AS one").columns[0].name == "one"

sys.modules.pop("kimberlite._results", None)
with connect() as client:
    thread = threading.Thread(target=first_use)
    thread.start()
    entered.wait()
    try:
        in_child(child)
    finally:
        resume.set()
        thread.join()
""",
    )


def test_a_child_forwards_its_log_at_the_inherited_level(server: Server) -> None:
    run(
        server,
        CAUSE_WARNING
        + """
import logging, logging.handlers, queue
records = queue.SimpleQueue()
logging.getLogger("kimberlite").addHandler(logging.handlers.QueueHandler(records))

def warn(name):
    with connect() as client:
        cause_warning(client, name.upper())

def hear(name):
    warn(name)
    assert name.upper() in records.get().getMessage()

def silent_child():
    warn("silent")
    kimberlite.enable_logging(kimberlite.LogLevel.WARN)
    hear("enabled")

hear("parent")
if (child := os.fork()) == 0:
    hear("child")
    in_child(lambda: hear("grandchild"))
    sys.exit()
wait(child)
hear("again")
kimberlite.enable_logging(None)
in_child(silent_child)
""",
    )


def test_a_fork_waits_for_the_message_that_is_being_written(server: Server) -> None:
    """Otherwise the child would inherit the lock of the handler's stream."""
    run(
        server,
        CAUSE_WARNING
        + """
import logging
from kimberlite import _logging
_logging._FORK_WAIT_S = 100
stream, entered, forking = threading.Lock(), threading.Event(), threading.Event()

class Slow(logging.Handler):
    def emit(self, record):
        with stream:
            entered.set()
            forking.wait()

logging.getLogger("kimberlite").addHandler(Slow())
sys.setswitchinterval(100)
os.register_at_fork(before=forking.set)
with connect() as client:
    cause_warning(client, "s")
    entered.wait()
    in_child(lambda: os._exit(stream.locked()))
""",
    )


def test_a_pool_replaces_inherited_connections(server: Server) -> None:
    run(
        server,
        """
import sqlalchemy
from kimberlite import dbapi
import kimberlite.sqlalchemy
engine = sqlalchemy.create_engine(f"kimberlite://:{ARGUMENTS[2]}@{ARGUMENTS[0][0]}/1")
connection = dbapi.connect(*ARGUMENTS)

def select():
    with engine.connect() as pooled:
        assert pooled.exec_driver_sql("SELECT 7").scalar() == 7

def child():
    select()
    try:
        connection.cursor()
    except dbapi.InterfaceError as error:
        assert isinstance(error.__cause__, ForkedError)
        connection.close()
    assert connection.closed

select()
in_child(child)
select()
assert connection.cursor().execute("SELECT 1").fetchall() == [(1,)]
connection.close()
engine.dispose()
""",
    )


@pytest.mark.parametrize("name", ["events.ndjson", "events.ndjson.gz"])
def test_a_child_does_not_write_to_an_export(server: Server, tmp_path: Path, name: str) -> None:
    """The child's exit closes its copy of the file, whose buffer has the first events."""
    path = tmp_path / name
    run(
        server,
        f"""
def fork(_progress):
    if (child := os.fork()) == 0:
        sys.exit()
    wait(child)

with connect() as client:
    client.append("s", [b"x"] * 4, create_stream=DataClass.NON_PHI)
    client.export_events("s", {str(path)!r}, page_events=2, progress=fork)
""",
    )
    data = gzip.decompress(path.read_bytes()) if name.endswith(".gz") else path.read_bytes()
    assert [json.loads(line)["offset"] for line in data.splitlines()] == [0, 1, 2, 3]


def test_a_child_opens_an_embedded_database_unless_its_parent_has_one_open(
    server: Server, tmp_path: Path
) -> None:
    run(
        server,
        f"""
def append():
    with Client.connect(["embedded:" + {str(tmp_path / "own")!r}], 1) as client:
        return client.append("s", [b"x"], create_stream=DataClass.NON_PHI)

assert append() == 0
in_child(append)
with Client.connect(["memory:"], 1):
    in_child(lambda: os._exit(not is_forked(append)))
    in_child(use_everything)
assert append() == 2
""",
    )


@pytest.mark.parametrize("method", ["fork", "forkserver"])
def test_multiprocessing(server: Server, tmp_path: Path, method: str) -> None:
    """The module connects when it is imported, so the fork server does too."""
    (tmp_path / "jobs.py").write_text(f"""{PRELUDE}
with connect() as checked:
    checked.create_stream("jobs", DataClass.NON_PHI)
IMPORTED_BY = os.getpid()

def job(number):
    assert IMPORTED_BY != os.getpid()
    use_everything()
    with connect() as client:
        return client.append("jobs", [b"%d" % number])
""")
    run(
        server,
        f"""
import multiprocessing
os.environ["PYTHONPATH"] += os.pathsep + {str(tmp_path)!r}
sys.path.append({str(tmp_path)!r})
import jobs
context = multiprocessing.get_context({method!r})
context.set_forkserver_preload(["jobs"])
with context.Pool(2, maxtasksperchild=1) as pool:
    assert sorted(pool.map(jobs.job, range(3), 1)) == [0, 1, 2]
""",
    )


def test_sibling_children_share_no_random_numbers(server: Server, tmp_path: Path) -> None:
    """Their parent has seeded the generators of SQL and of the salts of removable blocks."""
    output = run(
        server,
        f"""
def use(name):
    with Client.connect(["embedded:" + {str(tmp_path)!r} + f"/{{name}}?allow_removal=true"], 1) as client:
        client.append("s", [b"x"], create_stream=DataClass.PHI)
        print(client.query("SELECT random()")[0][0])

use("parent")
in_child(lambda: use("first"))
in_child(lambda: use("second"))
""",
    )
    assert len(set(output.split())) == 3
    salts: list[bytes] = []
    for name in "parent", "first", "second":
        files = [path.read_bytes() for path in (tmp_path / name).rglob("*") if path.is_file()]
        found = re.findall(rb"(?s)\x7e\x10\0\0\0(.{16})", b"".join(files))
        assert found
        salts += set(found)
    assert len(set(salts)) == len(salts)


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
def test_a_child_keeps_no_file_of_an_embedded_database(tmp_path: Path) -> None:
    """It would keep erased events on the disk. The parent opens, replaces and closes files during
    the forks, and a grandchild keeps the files that reuse the descriptors' numbers."""
    program = """
import glob
from kimberlite import NewEvent
directory = os.path.realpath(os.environ["DIRECTORY"])

def database_files():
    paths = [os.path.realpath(link) for link in glob.glob("/proc/self/fd/*")]
    return [path for path in paths if path.startswith(directory + "/")]

def child():
    assert database_files() == [], database_files()
    os.closerange(3, 200)
    own = [os.open(sys.executable, os.O_RDONLY) for _ in range(50)]
    def grandchild():
        assert all(os.pread(descriptor, 1, 0) for descriptor in own)
    in_child(grandchild)

with Client.connect([f"embedded:{directory}?allow_removal=true"], 1) as client:
    visits = client.create_stream("visits", DataClass.PHI)
    client.append(visits, [NewEvent(b"{}", subject=f"patient/{n}") for n in range(6)])
    erased = []
    def erase():
        for n in range(5):
            erased.append(client.erase_subject(f"request-{n}", f"patient/{n}"))
            client.read(visits)
    eraser = threading.Thread(target=erase)
    eraser.start()
    while eraser.is_alive():
        in_child(child)
    assert len(erased) == 5 and any("segment-" in path for path in database_files())
    in_child(child)
    assert client.read(visits)[5].subject == "patient/5"
"""
    run_python(PRELUDE + program, ADDRESS="", TOKEN="", DIRECTORY=str(tmp_path / "db"))
