"""Tests with a server: authentication, and what callers see when it stalls, dies and restarts.

Without a server they are skipped: `cargo xtask build` builds it.
"""

from __future__ import annotations

import asyncio
import os
import signal
import socket
import subprocess
from collections.abc import Awaitable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from built import SERVER
from conftest import wait_until
from kimberlite import (
    AsyncClient,
    AuthFailedError,
    Client,
    ClusterUnavailableError,
    DataClass,
    PermissionDeniedError,
    StreamNotFoundError,
    SubscriptionState,
    TimedOutError,
    append_key_of,
)
from kimberlite.typed import Aggregate, EventCodec

pytestmark = pytest.mark.skipif(
    not SERVER.exists(),
    reason="the server is not built: cargo xtask build",
)

TOKEN = "secret"
# A default deadline that no test outlives, so that something else must end the call.
DAY_MS = 86_400_000


class Server:
    """A server process with its data in a folder."""

    def __init__(self, folder: Path, port: int) -> None:
        self.folder = folder
        self.listen = f"127.0.0.1:{port}"
        self.start()

    def start(self, *options: str) -> None:
        port_file = self.folder / "port"
        port_file.unlink(missing_ok=True)
        arguments = ["--listen", self.listen, "--dev-token", TOKEN, "--port-file", str(port_file)]
        self.process = subprocess.Popen(
            [str(SERVER), *arguments, *options, "--data-dir", str(self.folder / "data")],
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )

        def listens() -> bool:
            assert self.process.poll() is None, "the server exited"
            return port_file.exists() and bool(port_file.read_text().strip())

        wait_until(listens)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def stop(self) -> None:
        """Suspends the server; returns once it has stopped."""
        self.process.send_signal(signal.SIGSTOP)
        os.waitpid(self.process.pid, os.WUNTRACED)

    def go_on(self) -> None:
        self.process.send_signal(signal.SIGCONT)

    def connect(self) -> Client:
        return Client.connect([self.listen], 1, TOKEN, timeout_ms=DAY_MS)


@pytest.fixture
def server(tmp_path: Path) -> Iterator[Server]:
    # This socket never listens, so Linux lets the server bind the same port, but gives it to no
    # other program while the server is down.
    with socket.socket() as reserved:
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        running = Server(tmp_path, reserved.getsockname()[1])
        yield running
        running.kill()


def test_a_wrong_token_is_refused(server: Server) -> None:
    """A wrong token causes AuthFailedError, whose text does not contain the token."""
    with pytest.raises(AuthFailedError) as caught:
        Client.connect([server.listen], 1, "a wrong token")
    assert "a wrong token" not in str(caught.value)


def test_an_append_whose_outcome_is_unknown_is_settled(server: Server) -> None:
    """If an append times out while the server is suspended, its error has the key that settles
    it."""
    with server.connect() as client:
        stream = client.create_stream("events", DataClass.NON_PHI)
        client.append(stream, [b"before"])
        server.stop()
        try:
            with pytest.raises(TimedOutError) as caught:
                client.append(stream, [b"once"], timeout_ms=300)
        finally:
            server.go_on()
        key = caught.value.append_key
        assert key is not None
        settled = client.append_result(stream, [b"once"], key=key)
        assert settled == client.append_result(stream, [b"once"], key=key)
        assert client.read(stream).payloads() == [b"before", b"once"]


@pytest.mark.parametrize("timeout", ["wait_for", "timeout"])
def test_asyncio_timeouts_expose_the_key(server: Server, timeout: str) -> None:
    """Each write has its own key, even inside the handler of another write's timeout."""

    async def limited(call: Awaitable[object]) -> None:
        if timeout == "timeout":
            async with asyncio.timeout(0.2):
                await call
        else:
            await asyncio.wait_for(call, 0.2)

    async def main() -> None:
        async with await AsyncClient.connect([server.listen], 1, TOKEN) as client:
            stream = await client.create_stream("events", DataClass.NON_PHI)
            await client.append(stream, [b"a"])
            server.stop()
            try:
                await limited(client.append(stream, [b"b"]))
            except TimeoutError as error:
                first = append_key_of(error)
                with pytest.raises(TimeoutError) as caught:
                    await limited(client.transact([(stream, [b"c"])]))
                second = append_key_of(caught.value)
                with pytest.raises(TimeoutError) as caught:
                    await asyncio.wait_for(client.append(stream, [b"never sent"]), 0)
                with pytest.raises(RuntimeError, match="idempotent=True"):
                    append_key_of(caught.value)
            server.go_on()
            assert len({first, second, None}) == 3
            for _ in range(2):
                await client.append(stream, [b"b"], key=first)
                await client.transact([(stream, [b"c"])], key=second)
            assert sorted((await client.read(stream)).payloads()) == [b"a", b"b", b"c"]

    asyncio.run(main())


def test_a_subscriber_sees_the_outage(server: Server) -> None:
    """The state changes to DISCONNECTED while the server is down, and back afterwards."""
    states: list[SubscriptionState] = []
    with server.connect() as client, client.follow(on_state=states.append) as follower:

        def reaches(state: SubscriptionState) -> None:
            wait_until(lambda: follower.next_page(10) is None and states[-1:] == [state])
            assert follower.state is state

        reaches(SubscriptionState.CAUGHT_UP)
        server.kill()
        reaches(SubscriptionState.DISCONNECTED)
        server.start()
        reaches(SubscriptionState.CAUGHT_UP)


def test_ctrl_c_while_the_server_is_suspended(server: Server) -> None:
    """An interrupt ends a call to a server that does not respond."""

    class Interrupt(BaseException):
        pass

    def interrupt(*_: object) -> None:
        raise Interrupt

    def interrupted_call(client: Client) -> None:
        signal.setitimer(signal.ITIMER_REAL, 0.1)
        client.streams()

    with server.connect() as client:
        server.stop()
        before = signal.signal(signal.SIGALRM, interrupt)
        try:
            with pytest.raises(Interrupt):
                interrupted_call(client)
        finally:
            signal.setitimer(signal.ITIMER_REAL, 0)
            signal.signal(signal.SIGALRM, before)
            server.go_on()
        assert client.streams() == []


def test_a_subscription_survives_a_restart(server: Server) -> None:
    """After the server is killed and restarted, a subscription continues without losing or
    reordering events.
    """
    with server.connect() as client:
        stream = client.create_stream("events", DataClass.NON_PHI)
        client.append(stream, [b"%d" % i for i in range(100)])
        with client.subscribe(stream) as subscription:
            events = iter(subscription)
            seen = [next(events).offset for _ in range(50)]
            server.kill()
            # The client tries to reconnect while the server is down.
            with pytest.raises((ClusterUnavailableError, TimedOutError)):
                client.streams(timeout_ms=300)
            server.start()
            client.append(stream, [b"%d" % i for i in range(100, 200)])
            seen += [next(events).offset for _ in range(150)]
        assert seen == list(range(200))


def test_a_dead_server_is_reported_within_the_deadline(server: Server) -> None:
    """If the server no longer responds, the call fails within its deadline."""
    with server.connect() as client:
        stream = client.create_stream("events", DataClass.NON_PHI)
        server.kill()
        with pytest.raises((ClusterUnavailableError, TimedOutError)):
            client.append(stream, [b"x"], timeout_ms=500)


def test_many_asyncio_clients(server: Server) -> None:
    """Twenty clients on one loop append at the same time, and each event is stored once."""

    async def work(number: int) -> None:
        async with await AsyncClient.connect([server.listen], 1, TOKEN) as client:
            stream = await client.create_stream("events", DataClass.NON_PHI)
            await asyncio.gather(
                *[client.append(stream, [b"%d-%d" % (number, i)]) for i in range(50)]
            )

    async def main() -> None:
        await asyncio.gather(*[work(number) for number in range(20)])

    asyncio.run(main())
    with server.connect() as client:
        stream = client.create_stream("events", DataClass.NON_PHI)
        found = [event.data for event in client.events(stream, page_events=300)]
    assert sorted(found) == sorted(b"%d-%d" % (n, i) for n in range(20) for i in range(50))
    assert client.tenant_id == 1


@pytest.mark.parametrize("wrapper", ["wait_for", "shield", "gather"])
def test_a_wrapped_write_is_never_reported_as_unsent(server: Server, wrapper: str) -> None:
    """Which wrappers pass the key on depends on the version of Python."""

    async def main() -> None:
        async with await AsyncClient.connect([server.listen], 1, TOKEN) as client:
            stream = await client.create_stream("events", DataClass.NON_PHI)
            await client.append(stream, [b"a"])
            server.stop()
            arguments = [60] if wrapper == "wait_for" else []
            write = getattr(asyncio, wrapper)(client.append(stream, [b"b"]), *arguments)
            with pytest.raises(TimeoutError) as caught:
                await asyncio.wait_for(write, 0.2)
            server.go_on()
            with suppress(RuntimeError):
                assert append_key_of(caught.value) is not None

    asyncio.run(main())


def test_a_token_with_grants_notices_erasures_after_a_snapshot(server: Server) -> None:
    @dataclass
    class Visited:
        pass

    config = server.folder / "kimberlite.toml"
    config.write_text("[removal]\nenabled = true\n")

    def token(role: str, option: str) -> str:
        names = [f"--name={role}", f"--role={role}", "--tenants=1", f"--config={config}"]
        output = subprocess.check_output([SERVER, "token", *names, "--add", option], text=True)
        return next(word for word in output.split() if word.startswith("kmb"))

    tokens = token("admin", "--allow-removal"), token("writer", "--grant=read,append:visits")
    server.kill()
    server.start(f"--config={config}")
    admin, writer = (Client.connect([server.listen], 1, each) for each in tokens)
    visits = Aggregate[int, Visited](
        EventCodec({"visited": Visited}), int, lambda count, _: count + 1, skip_removed=True
    )
    with admin, writer:
        stream = admin.create_stream("visits", DataClass.PHI)
        saved = visits.execute(writer, "visits", lambda _: [Visited(), Visited()])
        admin.erase_offsets("request", stream, [0])
        assert (saved.state, visits.load(writer, "visits", snapshot=saved).state) == (2, 1)

        # A name outside the grants fails in the same way whether or not the stream exists.
        admin.create_stream("present", DataClass.PHI)
        creating = replace(visits, create_stream=DataClass.PHI)
        for name in "present", "missing":
            with pytest.raises(PermissionDeniedError, match=f'stream "{name}" needs a read grant'):
                creating.load(writer, name, subject="a")
            with pytest.raises(StreamNotFoundError, match=f'"{name}"'):
                writer.verify(name)
            with pytest.raises(StreamNotFoundError, match=f'"{name}"'):
                writer.transact([("visits", [b"a"]), (name, [b"a"])])
        assert writer.verify("visits").count == 2


def test_a_worker_stops_while_joining_an_unreachable_server(server: Server) -> None:
    def stop_soon() -> Mock:
        return Mock(is_set=Mock(side_effect=[False, True]))

    async def main() -> None:
        async with await AsyncClient.connect([server.listen], 1, TOKEN) as client:
            server.kill()
            await client.consume("g", id, stop=stop_soon())

    with server.connect() as blocking:
        asyncio.run(main())
        blocking.consume("g", id, stop=stop_soon(), timeout_ms=30_000)
