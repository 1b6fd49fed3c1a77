"""An aggregate calls the public methods of any client that could tell the difference."""

import asyncio
from collections.abc import Iterator
from dataclasses import dataclass, replace
from datetime import timedelta
from typing import Any, Callable, Optional
from unittest.mock import Mock, patch

import pytest

from conftest import wait_until
from kimberlite import (
    AsyncClient,
    Client,
    DataClass,
    EventIdConflictError,
    InvalidArgumentError,
    LimitExceededError,
    NewEvent,
    OffsetMismatchError,
    RemovedError,
    TimedOutError,
)
from kimberlite.typed import Aggregate, EventCodec


@dataclass
class Noted:
    text: str


NOTES: Aggregate[list[str], Noted] = Aggregate(
    EventCodec({"noted": Noted}),
    list[str],
    lambda state, event: [*state, event.text],
    create_stream=DataClass.NON_PHI,
)
LENIENT = replace(NOTES, skip_removed=True)
both_scopes = pytest.mark.parametrize("subject", [None, "patient/7"])


@pytest.fixture
def client() -> Iterator[Client]:
    with Client.connect(["memory:?allow_removal=true"], 1) as connected:
        yield connected


def note(*texts: str) -> Callable[[list[str]], list[Noted]]:
    return lambda _: [Noted(text) for text in texts]


def masked(events: list[NewEvent]) -> list[NewEvent]:
    """Builds new events without their ids, as a simple wrapper would."""
    return [
        NewEvent(
            e.data.replace(b"SECRET", b"***"), type=e.type, subject=e.subject, metadata=e.metadata
        )
        for e in events
    ]


def masking(append: Callable[..., Any]) -> Callable[..., Any]:
    """Wraps a method, bound or not, whose last positional argument is the events."""
    return lambda *arguments, **options: append(*arguments[:-1], masked(arguments[-1]), **options)


class Delegate:
    def __init__(self, client: Any) -> None:
        self._inner, self.append_result = client, masking(client.append_result)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._inner, name)


def subclass(base: Any) -> Any:
    return type("Masking", (base,), {"append_result": masking(base.append_result)})


@pytest.fixture(params=["subclass", "acting", "delegate", "instance", "class"])
def wrapped(request: pytest.FixtureRequest) -> Iterator[Any]:
    cls = subclass(Client) if request.param in ("subclass", "acting") else Client
    with cls.connect(["memory:"], 1) as client:
        if request.param in ("instance", "class"):
            owner = client if request.param == "instance" else Client
            with patch.object(owner, "append_result", masking(owner.append_result)):
                yield client
        elif request.param == "delegate":
            yield Delegate(client)
        else:
            yield client.acting_for("dr-lee") if request.param == "acting" else client


@both_scopes
def test_a_masking_client_stores_masked_events(wrapped: Any, subject: Optional[str]) -> None:
    """Request ids and metadata work too, with and without a snapshot."""
    request: dict[str, Any] = {"subject": subject, "request_id": "r", "metadata": {"why": "care"}}
    first = NOTES.execute(wrapped, "notes", note("SECRET", "b"), **request)
    later = NOTES.execute(wrapped, "notes", note("c"), subject=subject)
    for saved in None, later:
        again = NOTES.execute(wrapped, "notes", note("d"), snapshot=saved, **request)
        assert (again.state, again.repeated) == (["***", "b", "c"], True)
        assert again.commit_position == first.commit_position < later.commit_position
    stored = wrapped.read("notes")
    assert (stored[0].data, stored[0].metadata["why"]) == (b'{"text":"***"}', "care")
    assert not first.repeated


@both_scopes
def test_asyncio_clients_are_not_bypassed(subject: Optional[str]) -> None:
    async def run(client: Any) -> None:
        async def decide(state: list[str]) -> list[Noted]:
            if len(state) < 3:
                await NOTES.execute_async(client, "notes", note("rival"), subject=subject)
            return [Noted("SECRET")]

        saved = await NOTES.execute_async(client, "notes", decide, subject=subject, request_id="r")
        assert (await NOTES.load_async(client, "notes", subject=subject, snapshot=saved)).state[3:]
        loaded = await NOTES.load_async(client, "notes", subject=subject)
        assert loaded.state == ["rival", "rival", "rival", "***"]

    async def main() -> None:
        async with await subclass(AsyncClient).connect(["memory:"], 1) as client:
            await run(client)
        async with await AsyncClient.connect(["memory:"], 1) as client:
            await run(Delegate(client))

    asyncio.run(main())


def test_a_wrapper_sees_reads_and_queries(client: Client) -> None:
    spy = Mock(wraps=client)
    saved = NOTES.execute(spy, "notes", note("a"), subject="a", timeout_ms=99_000)
    NOTES.execute(
        spy, "notes", note(), subject="a", snapshot=saved, request_id="r", timeout_ms=99_000
    )
    names = [call[0] for call in spy.method_calls]
    assert names == ["read", "append_result", "read", "query", "read"]
    assert {call.kwargs["timeout_ms"] for call in spy.method_calls} == {99_000}


class Redacted:
    """A page whose events have other data than the stored ones."""

    def __init__(self, page: Any) -> None:
        self._page = page

    def __getattr__(self, name: str) -> Any:
        return getattr(self._page, name)

    def __iter__(self) -> Iterator[Any]:
        return (event._replace(data=b'{"text":"redacted"}') for event in self._page)


def test_changed_data_does_not_hide_an_erasure(client: Client) -> None:
    """The subject check covers the data, which a wrapper may change in either direction."""
    reader = Mock(wraps=client)
    reader.read = lambda *arguments, **options: Redacted(client.read(*arguments, **options))
    NOTES.execute(client, "notes", note("a", "b"), subject="plain")
    NOTES.execute(Delegate(client), "notes", note("a", "SECRET"), subject="masked")  # type: ignore[arg-type]
    assert NOTES.load(reader, "notes", subject="plain").state == ["redacted"] * 2
    client.erase_offsets("request", client.stream_info("notes").stream_id, [0, 2])
    for loader, subject in (reader, "plain"), (client, "masked"):
        with pytest.raises(RemovedError, match="skip_removed"):
            NOTES.load(loader, "notes", subject=subject)
    assert LENIENT.execute(reader, "notes", note("c"), subject="plain").state == ["redacted", "c"]
    with pytest.raises(RemovedError):
        NOTES.load(client, "notes", subject="plain")


@both_scopes
@pytest.mark.parametrize("request_id", ["r", "r" * 200])
def test_a_wrapper_gets_the_results_of_a_plain_client(
    client: Client, subject: Optional[str], request_id: str
) -> None:
    spy = Mock(wraps=client)
    request: dict[str, Any] = {"subject": subject, "request_id": request_id}
    NOTES.execute(spy, "notes", note(*map(str, range(1001))), subject=subject)
    done = NOTES.execute(spy, "notes", note("last"), **request)
    plain = NOTES.execute(client, "notes", note("again"), **request)
    assert (plain.repeated, plain.commit_position) == (True, done.commit_position)
    assert NOTES.execute(spy, "notes", note("again"), **request) == plain
    client.erase_stream("request", client.stream_info("notes").stream_id)
    with pytest.raises(EventIdConflictError):
        LENIENT.execute(spy, "notes", note("again"), **request)


def test_a_new_subject_loads_after_an_expiry(client: Client) -> None:
    spy = Mock(wraps=client)
    saved = NOTES.execute(spy, "notes", note("a"), subject="old")
    stream = client.stream_info("notes").stream_id
    client.set_policy(stream=stream, expire_after=timedelta(milliseconds=1))
    wait_until(lambda: client.expire() and not client.read(stream, skip_expired=True))
    assert NOTES.load(spy, "notes", subject="new").state == []
    with pytest.raises(RemovedError):
        NOTES.load(spy, "notes", subject="old", snapshot=saved)


@pytest.mark.parametrize(
    ("error", "calls"), [(TimedOutError(), 1), (KeyError(), 1), (OffsetMismatchError(), 3)]
)
def test_the_error_of_an_override_is_raised(client: Client, error: Exception, calls: int) -> None:
    with patch.object(client, "append_result", side_effect=error) as append:
        with pytest.raises(type(error)) as raised:
            replace(NOTES, max_attempts=3).execute(client, "notes", note("a"))
        assert (raised.value, append.call_count) == (error, calls)


@pytest.mark.parametrize(
    "options", [{"subject": ""}, {"request_id": "r" * 201}, {"subject": "a", "metadata": "[]"}]
)
def test_invalid_arguments_are_rejected(client: Client, options: dict[str, Any]) -> None:
    with pytest.raises((InvalidArgumentError, LimitExceededError), match=list(options)[-1]):
        NOTES.execute(Mock(wraps=client), "notes", note("a"), **options)
