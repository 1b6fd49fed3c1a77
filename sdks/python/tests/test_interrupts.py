"""Interrupts at the worst moments: nothing hangs, leaks, is freed twice, is skipped or reaches
another caller.
"""

from __future__ import annotations

import asyncio
import ctypes
import gc
import select
import threading
import warnings
from pathlib import Path
from typing import Any

import pytest

from conftest import LONG, TIMEOUT_S, run_python, until
from kimberlite import (
    AsyncClient,
    Client,
    ClosedError,
    DataClass,
    Event,
    KimberliteError,
    StreamId,
    StreamNotFoundError,
    _completions,
    _loops,
    _native,
    _queues,
    _reads,
)

SIGNALLED_CALLS = 3000 if LONG else 500


class Interrupt(BaseException):
    """Replaces KeyboardInterrupt, which would stop pytest itself."""


def test_an_operation_inside_another_has_its_own_slot(
    client: Client, stream: StreamId, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A handler that runs right after a poll, before its result is used, does not change that
    result.
    """
    honest = _queues._Slot.wait
    nested: list[bool] = []

    def wait(slot: _queues._Slot) -> bool:
        arrived = honest(slot)
        if len(nested) < 50:
            nested.append(arrived)
            client.append(stream, [b"nested"])
            with pytest.raises(StreamNotFoundError):
                client.read(StreamId(999))
        return arrived

    monkeypatch.setattr(_queues._Slot, "wait", wait)
    assert client.append(stream, [b"outer"]) == 0
    client.query("SELECT 1")
    monkeypatch.undo()
    assert [event.data for event in client.events(stream)].count(b"outer") == 1


@pytest.mark.parametrize("moment", ["submit", "wait", "poll", "free", "again"])
def test_an_interrupt_at_each_step_of_a_call(
    client: Client, stream: StreamId, monkeypatch: pytest.MonkeyPatch, moment: str
) -> None:
    """An interrupt at any point is raised, leaves the slot usable, and the client still works."""
    client.append(stream, [b"x" * 1000] * 10)
    raised: list[str] = []

    def interrupting(honest: Any, *, after: bool, times: int = 1) -> Any:
        def function(*arguments: Any) -> Any:
            if not after and len(raised) < times:
                raised.append(moment)
                raise Interrupt
            result = honest(*arguments)
            if after and len(raised) < times:
                raised.append(moment)
                raise Interrupt
            return result

        return function

    with monkeypatch.context() as patch:
        if moment == "submit":
            submit = interrupting(_queues._Slot.submit, after=True)
            patch.setattr(_queues._Slot, "submit", submit)
        elif moment == "wait":
            patch.setattr(_queues._Slot, "wait", interrupting(_queues._Slot.wait, after=False))
        elif moment == "poll":
            patch.setattr(_queues._Slot, "wait", interrupting(_queues._Slot.wait, after=True))
        elif moment == "again":
            wait = interrupting(_queues._Slot.wait, after=False, times=5)
            patch.setattr(_queues._Slot, "wait", wait)
        else:
            free = interrupting(_completions.Completion.free, after=False, times=2)
            patch.setattr(_completions.Completion, "free", free)
        with pytest.raises(Interrupt):
            client.streams()
    assert raised
    for _ in range(10):
        assert len(client.read(stream)) == 10


def test_the_slot_of_a_pending_operation_is_not_reused(
    client: Client, stream: StreamId, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A slot whose operation is still pending is never reused."""
    with client.subscribe(stream) as subscription:
        before = set(map(id, _queues._idle))

        def never(_slot: _queues._Slot) -> bool:
            raise Interrupt

        with monkeypatch.context() as patch:
            patch.setattr(_queues._Slot, "wait", never)
            with pytest.raises(Interrupt):
                subscription.next_page()
        gc.collect()
        assert len(_queues._idle) == max(len(before) - 1, 0)
    assert len(client.read(stream)) == 0


def test_an_interrupted_batch_is_not_lost(
    client: Client, stream: StreamId, monkeypatch: pytest.MonkeyPatch
) -> None:
    """If a wait is interrupted after its batch arrived, the next call returns that batch."""
    client.append(stream, [b"x" * 100] * 5000)
    honest = _queues._Slot.wait
    with client.query_cursor("SELECT id FROM events ORDER BY id") as cursor:

        def wait(slot: _queues._Slot) -> bool:
            while not honest(slot):
                pass
            monkeypatch.undo()
            raise Interrupt

        monkeypatch.setattr(_queues._Slot, "wait", wait)
        with pytest.raises(Interrupt):
            cursor.next_batch()
        assert [row["id"] for row in cursor] == list(range(5000))


def test_an_interrupted_connect_or_close_leaves_nothing_open(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """After an interrupted connect or close, the client's folder is soon unlocked."""
    address = [f"embedded:{tmp_path / 'db'}"]
    honest = _queues._Slot.wait

    def wait(slot: _queues._Slot) -> bool:
        while not honest(slot):
            pass
        raise Interrupt

    with monkeypatch.context() as patch:
        patch.setattr(_queues._Slot, "wait", wait)
        with pytest.raises(Interrupt):
            Client.connect(address, 1)
    assert_lock_is_free(tmp_path / "db")
    client = Client.connect(address, 1)
    with monkeypatch.context() as patch:
        patch.setattr(_queues._Slot, "submit", interrupt)
        with pytest.raises(Interrupt):
            client.close()
    assert_lock_is_free(tmp_path / "db")


def interrupt(*_: object) -> None:
    raise Interrupt


def assert_lock_is_free(folder: Path) -> None:
    """Checks that another process can open the folder once a close in the background has ended."""
    run_python(
        f"""
import time
from kimberlite import Client, StorageError
while True:
    try:
        Client.connect(["embedded:{folder}"], 1).close()
        break
    except StorageError:
        time.sleep(0.05)
"""
    )


def test_a_collected_client_unlocks_its_folder(tmp_path: Path) -> None:
    """A client that is collected is closed in the background, without blocking its finalizer."""
    client = Client.connect([f"embedded:{tmp_path / 'db'}"], 1)
    with pytest.warns(ResourceWarning, match="unclosed"):
        del client
    assert_lock_is_free(tmp_path / "db")


def test_a_client_closes_even_if_warnings_are_errors(tmp_path: Path) -> None:
    """A client that is collected is closed even if the warning about it is raised as an error."""
    output = run_python(
        f"""
import sys
from kimberlite import Client
sys.unraisablehook = lambda error: print("raised", error.exc_type.__name__)
client = Client.connect(["embedded:{tmp_path / "db"}"], 1)
del client
"""
    )
    assert "raised ResourceWarning" in output


def test_threads_that_end_leave_no_queue_behind(client: Client, stream: StreamId) -> None:
    """Short-lived threads reuse queues."""
    before = len(_queues._idle)

    def work() -> None:
        client.append(stream, [b"x"])

    for _ in range(50):
        thread = threading.Thread(target=work)
        thread.start()
        thread.join()
    assert len(_queues._idle) <= before + 1


def test_a_collected_slot_frees_its_completion(client: Client, stream: StreamId) -> None:
    """A slot that is collected with a completion in it frees that too."""
    client.append(stream, [b"x"])
    slot = _queues._Slot()
    slot.submit(_reads.Read(client._handle, stream, 0, 10, None))
    while not slot.wait():
        pass
    assert slot.completion.result
    completion = slot.completion
    del slot
    assert not completion.result
    completion.free()


def test_a_subscription_keeps_its_client_alive() -> None:
    """A subscription or a cursor works without another reference to its client."""

    def subscription_of_a_forgotten_client() -> Any:
        client = Client.connect(["memory:"], 1)
        stream = client.create_stream("events", DataClass.NON_PHI)
        client.append(stream, [b"x"])
        return client.subscribe(stream)

    subscription = subscription_of_a_forgotten_client()
    gc.collect()
    assert subscription.next_page().payloads() == [b"x"]
    subscription._client.close()
    with pytest.raises(ClosedError):
        subscription.next_page()


def test_the_next_loop_continues_where_one_stopped(client: Client, stream: StreamId) -> None:
    """Leaving a loop over a subscription or a cursor in the middle of a page skips nothing."""
    client.append(stream, [b"%d" % i for i in range(10)])
    with client.subscribe(stream) as subscription:
        for event in subscription:
            if event.offset == 3:
                break
        page = subscription.next_page()
        assert page is not None
        assert page.first_offset == 4
        assert page.payloads() == [b"%d" % i for i in range(4, 10)]
        client.append(stream, [b"10", b"11"])
        first = next(iter(subscription))
        second = next(iter(subscription))
        assert (first.data, second.data) == (b"10", b"11")
    with client.query_cursor("SELECT id FROM events ORDER BY id") as cursor:
        for row in cursor:
            if row["id"] == 3:
                break
        rest = cursor.next_batch()
        assert rest is not None
        assert [row["id"] for row in rest] == list(range(4, 12))
        assert "id" in repr(cursor)


def count_readers(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Counts the open readers."""
    open_readers = [0]
    new, close = _reads.Reader.__init__, _reads.Reader.close

    def counted_new(self: _reads.Reader, *arguments: Any) -> None:
        new(self, *arguments)
        open_readers[0] += 1

    def counted_close(self: _reads.Reader) -> None:
        open_readers[0] -= self.handle is not None
        close(self)
        self.release()

    monkeypatch.setattr(_reads.Reader, "__init__", counted_new)
    monkeypatch.setattr(_reads.Reader, "close", counted_close)
    monkeypatch.setattr(_reads.Reader, "__del__", counted_close)
    return open_readers


def test_abandoned_iterations_close_their_readers(
    client: Client, stream: StreamId, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A loop over events that is left early closes its reader at once."""
    client.append(stream, [b"x"] * 10)
    readers = count_readers(monkeypatch)
    for event in client.events(stream, page_events=2):
        if event.offset == 3:
            assert readers == [1]
            break
    del event
    gc.collect()
    assert readers == [0]
    with pytest.raises(StreamNotFoundError):
        list(client.events(StreamId(999)))
    assert readers == [0]


def test_abandoned_async_iterations_close_their_readers(monkeypatch: pytest.MonkeyPatch) -> None:
    """aclose() of an asyncio generator closes its reader before it returns."""
    readers = count_readers(monkeypatch)

    async def main() -> None:
        async with await AsyncClient.connect(["memory:"], 1) as client:
            stream = await client.create_stream("events", DataClass.NON_PHI)
            await client.append(stream, [b"x"] * 10)
            events = client.events(stream, page_events=2)
            async for event in events:
                if event.offset == 3:
                    break
            assert readers == [1]
            await events.aclose()
            assert readers == [0]
            async for _ in client.events(stream, page_events=2):
                break
        gc.collect()

    asyncio.run(main())
    assert readers == [0]


def end_the_turn(queue: _loops.LoopQueue) -> None:
    """Makes the next call yield to the loop, even if it ends within its submission."""
    queue._turn_ends = 0.0


def test_a_cancelled_wait_keeps_its_page() -> None:
    """Cancelling tasks at every moment neither skips nor repeats an event."""

    async def main() -> None:
        async with await AsyncClient.connect(["memory:"], 1) as client:
            stream = await client.create_stream("events", DataClass.NON_PHI)
            seen: list[Event] = []
            async with await client.subscribe(stream) as subscription:
                for i in range(300):
                    await client.append(stream, [b"%d" % i])
                    task = asyncio.ensure_future(subscription.next_page())
                    for _ in range(i % 4):
                        await asyncio.sleep(0)
                    if i % 3 == 0:
                        await asyncio.sleep(0.0003)
                    task.cancel()
                    try:
                        seen += await task or []
                    except asyncio.CancelledError:
                        continue
                while len(seen) < 300:
                    seen += await subscription.next_page() or []
            assert [event.offset for event in seen] == list(range(300))

    asyncio.run(main())


def test_a_page_that_a_cancelled_wait_reports_late_is_not_held_back() -> None:
    """If a cancelled wait has taken a page and its completion is late, the next call returns that
    page without waiting for another event."""

    async def main() -> None:
        loop = asyncio.get_running_loop()
        async with await AsyncClient.connect(["memory:late"], 1) as client:
            stream = await client.create_stream("events", DataClass.NON_PHI)
            queue = client._queue
            async with await client.subscribe(stream) as subscription:
                end_the_turn(queue)
                waiting = asyncio.ensure_future(subscription.next_page())
                await until(lambda: queue._pending)
                # The loop learns of the completion only after the cancellation.
                loop.remove_reader(queue._fd)
                with Client.connect(["memory:late"], 1) as writer:
                    writer.append(stream, [b"a"])
                assert select.select([queue._fd], [], [], TIMEOUT_S)[0]
                waiting.cancel()
                with pytest.raises(asyncio.CancelledError):
                    await waiting
                loop.add_reader(queue._fd, queue._drain)
                page = await asyncio.wait_for(subscription.next_page(), TIMEOUT_S)
                assert page is not None
                assert page.payloads() == [b"a"]

    asyncio.run(main())


def test_a_result_that_came_with_the_cancellation_is_freed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """If a task is cancelled after its call ended, the call's result is freed."""

    async def main() -> None:
        async with await AsyncClient.connect(["memory:"], 1) as client:
            stream = await client.create_stream("events", DataClass.NON_PHI)
            await client.append(stream, [b"x"])
            freed: list[int] = []
            honest = _completions.Completion.free

            def free(completion: _completions.Completion) -> None:
                if completion.result:
                    freed.append(completion.kind)
                honest(completion)
                assert not completion.result

            monkeypatch.setattr(_completions.Completion, "free", free)
            queue = _loops.loop_queue()
            take = _loops.LoopQueue._take
            for start in (client.read(stream), AsyncClient.connect(["memory:"], 1)):
                task: asyncio.Future[Any] = asyncio.ensure_future(start)

                def take_and_cancel(
                    queue: _loops.LoopQueue,
                    completion: _completions.Completion,
                    task: asyncio.Future[Any] = task,
                ) -> None:
                    # The call ends and the task is cancelled in the same iteration of the loop.
                    take(queue, completion)
                    task.cancel()

                monkeypatch.setattr(_loops.LoopQueue, "_take", take_and_cancel)
                end_the_turn(queue)
                with pytest.raises(asyncio.CancelledError):
                    await task
            monkeypatch.setattr(_loops.LoopQueue, "_take", take)
            assert len(freed) == 2
            assert queue.users == 1

    asyncio.run(main())


def test_a_discarded_coroutine_frees_its_result() -> None:
    """If a coroutine is closed while it waits, its call is cancelled and no longer pending."""

    async def main() -> None:
        async with await AsyncClient.connect(["memory:"], 1) as client:
            stream = await client.create_stream("events", DataClass.NON_PHI)
            subscription = await client.subscribe(stream)
            waiting = subscription.next_page()
            waiting.send(None)
            waiting.close()
            queue = _loops.loop_queue()
            await until(lambda: not queue._pending)
            subscription.close()

    asyncio.run(main())


def test_a_client_of_another_loop_is_refused() -> None:
    """Using an asyncio client on another loop fails at once."""

    async def connect() -> AsyncClient:
        return await AsyncClient.connect(["memory:"], 1)

    async def use(client: AsyncClient) -> None:
        with pytest.raises(RuntimeError, match="another event loop"):
            await client.streams()

    loop = asyncio.new_event_loop()
    client = loop.run_until_complete(connect())
    asyncio.run(use(client))
    loop.run_until_complete(client.close())
    loop.close()
    assert not _loops._loops


def test_a_loop_closed_without_closing_its_clients() -> None:
    """A client that outlives its loop causes a warning when it is collected, and frees the loop's
    queue.
    """

    async def connect() -> AsyncClient:
        return await AsyncClient.connect(["memory:"], 1)

    client = asyncio.run(connect())
    queue = client._queue
    assert not queue.closed
    with pytest.warns(ResourceWarning, match="unclosed"):
        del client
    assert queue.closed
    assert not _loops._loops


def test_a_client_collected_on_another_thread() -> None:
    """A client that is collected on another thread is closed on its own loop."""

    async def main() -> None:
        held = [await AsyncClient.connect(["memory:"], 1)]
        queue = held[0]._queue

        def let_go() -> None:
            with warnings.catch_warnings():
                warnings.simplefilter("ignore", ResourceWarning)
                held.clear()

        thread = threading.Thread(target=let_go)
        thread.start()
        thread.join()
        await until(lambda: queue.closed)

    asyncio.run(main())


def test_a_cancelled_close_closes() -> None:
    """If closing is cancelled, the client and the queue are still closed."""

    async def main() -> None:
        client = await AsyncClient.connect(["memory:"], 1)
        end_the_turn(client._queue)
        closing = asyncio.ensure_future(client.close())
        await asyncio.sleep(0)
        closing.cancel()
        with pytest.raises(asyncio.CancelledError):
            await closing
        assert client._queue.closed
        with pytest.raises(ClosedError):
            await client.streams()

    asyncio.run(main())


def test_closing_the_queue_ends_waiting_calls() -> None:
    """A call that is still waiting when its queue is closed fails with ClosedError."""

    async def main() -> None:
        client = await AsyncClient.connect(["memory:"], 1)
        stream = await client.create_stream("events", DataClass.NON_PHI)
        subscription = await client.subscribe(stream)
        waiting = asyncio.ensure_future(subscription.next_page())
        await until(lambda: client._queue._pending)
        client._queue._close()
        with pytest.raises(ClosedError):
            await waiting
        subscription.close()
        client._closed = True
        _completions.discard_client(client._handle)

    asyncio.run(main())


def test_exit_while_callbacks_wake_a_loop() -> None:
    """An interpreter exits cleanly while the library may still call back a loop that cannot watch
    descriptors.
    """
    output = run_python(
        """
import asyncio, threading, warnings
warnings.simplefilter("ignore")
from kimberlite import AsyncClient, DataClass, _loops
_loops._can_watch = lambda loop: False
rounds = threading.Semaphore(0)
async def main():
    client = await AsyncClient.connect(["memory:"], 1)
    stream = await client.create_stream("s", DataClass.PHI)
    while True:
        await asyncio.gather(*[client.append(stream, [b"x"]) for _ in range(100)])
        rounds.release()
threading.Thread(target=lambda: asyncio.run(main()), daemon=True).start()
for _ in range(5):
    rounds.acquire()
print("ending", flush=True)
"""
    )
    assert "ending" in output


def test_signals_during_thousands_of_calls() -> None:
    """Despite many signals whose handler calls the client, every caller gets its own result."""
    output = run_python(
        f"""
import signal
from kimberlite import Client, DataClass
with Client.connect(["memory:"], 1) as client:
    stream = client.create_stream("s", DataClass.PHI)
    other = client.create_stream("other", DataClass.PHI)
    offsets, depth, allowed = [], 0, 0
    def handler(*_):
        global depth, allowed
        # Without a limit, handlers that take longer than the interval would starve the loop.
        if depth < 3 and allowed > 0:
            allowed -= 1
            depth += 1
            offsets.append(client.append(other, [b"h"]))
            depth -= 1
    signal.signal(signal.SIGALRM, handler)
    signal.setitimer(signal.ITIMER_REAL, 0.001, 0.0005)
    for i in range({SIGNALLED_CALLS}):
        allowed = 4
        assert client.append(stream, [b"%d" % i]) == i
        assert client.read(stream, i)[0].data == b"%d" % i
    signal.setitimer(signal.ITIMER_REAL, 0)
    signal.signal(signal.SIGALRM, signal.SIG_IGN)
    assert len(offsets) > 10
    assert sorted(offsets) == list(range(len(offsets)))
    print("handled")
"""
    )
    assert "handled" in output


def test_ctrl_c_in_a_storm_of_calls() -> None:
    """With KeyboardInterrupt at any point of thousands of calls, each call ends and nothing is
    lost.
    """
    output = run_python(
        f"""
import signal
from kimberlite import Client, DataClass
def handler(*_):
    global fired
    fired = True
    raise KeyboardInterrupt
with Client.connect(["memory:"], 1) as client:
    stream = client.create_stream("s", DataClass.PHI)
    client.append(stream, [b"x" * 100] * 100)
    interrupted = 0
    signal.signal(signal.SIGALRM, handler)
    for i in range({SIGNALLED_CALLS}):
        fired = False
        try:
            signal.setitimer(signal.ITIMER_REAL, 0.00001 + (i % 50) * 0.000001)
            # Python ignores an exception that is raised inside a finalizer.
            while not fired:
                assert len(client.read(stream)) == 100
        except KeyboardInterrupt:
            interrupted += 1
    signal.setitimer(signal.ITIMER_REAL, 0)
    assert interrupted > {SIGNALLED_CALLS // 3}, interrupted
    assert len(client.read(stream)) == 100
print("survived")
"""
    )
    assert "survived" in output


def test_errors_in_a_handler_free_their_detail(client: Client) -> None:
    """The detail of a failed submission is freed exactly once, and the next error has its own."""
    for _ in range(100):
        with pytest.raises(KimberliteError) as first:
            client.read(StreamId(1), max_events=0)
        assert first.value.detail
    assert isinstance(_native.quick.kmb_version(), bytes)
    assert ctypes.sizeof(_completions.Completion) == 64
