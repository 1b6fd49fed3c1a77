"""Commands on several aggregates."""

from __future__ import annotations

from collections.abc import Awaitable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Callable

from kimberlite._aggregate_relay import RelayedTransaction
from kimberlite._aggregates import AggregatePart, Command, Snapshot
from kimberlite._generated_abi import AGGREGATE_COMMITTED
from kimberlite._handles import is_plain

if TYPE_CHECKING:
    from kimberlite.aio import AsyncClient
    from kimberlite.client import Client


def execute_all(
    client: Client,
    parts: Sequence[AggregatePart[Any, Any]],
    decide: Callable[..., Sequence[Iterable[Any]]],
    *,
    request_id: str | None = None,
    metadata: Mapping[str, Any] | str | None = None,
    timeout_ms: int | None = None,
) -> list[Snapshot[Any]]:
    """Runs one command on several aggregates, and returns the new state of each.

    It loads the parts at one position, and passes their states to ``decide`` as arguments. That
    returns a list of events for each part, which commit in one transaction unless any part has
    changed. Conflicts and the options are as in ``Aggregate.execute``.
    """
    transaction = _Transaction(client, parts, request_id, timeout_ms)
    while not transaction.settle(*transaction.relay().run()):
        for command in transaction.commands:
            command.load(transaction.position)
        if transaction.is_repeated or not transaction.decide(decide(*transaction.states), metadata):
            break
    return transaction.snapshots()


async def execute_all_async(
    client: AsyncClient,
    parts: Sequence[AggregatePart[Any, Any]],
    decide: Callable[..., Sequence[Iterable[Any]] | Awaitable[Sequence[Iterable[Any]]]],
    *,
    request_id: str | None = None,
    metadata: Mapping[str, Any] | str | None = None,
    timeout_ms: int | None = None,
) -> list[Snapshot[Any]]:
    """``execute_all`` for asyncio; ``decide`` may be a coroutine function."""
    transaction = _Transaction(client, parts, request_id, timeout_ms)
    while not transaction.settle(*await transaction.relay().run_async()):
        for command in transaction.commands:
            await command.load_async(transaction.position)
        if transaction.is_repeated:
            break
        decision: Any = decide(*transaction.states)
        decision = await decision if hasattr(decision, "__await__") else decision
        if not transaction.decide(decision, metadata):
            break
    return transaction.snapshots()


class _Transaction:
    """The states of a command's parts."""

    def __init__(
        self,
        client: Client | AsyncClient,
        parts: Sequence[AggregatePart[Any, Any]],
        request_id: str | None,
        timeout_ms: int | None,
    ) -> None:
        parts = list(parts)
        if not all(isinstance(part, AggregatePart) for part in parts):
            raise TypeError("parts must be a list of results of Aggregate.part")
        self.commands = [Command(part, client, request_id, timeout_ms) for part in parts]
        self._client, self._timeout_ms, self.position = client, timeout_ms, 0

    @property
    def states(self) -> list[Any]:
        return [command.state for command in self.commands]

    @property
    def is_repeated(self) -> bool:
        return any(command.is_repeated for command in self.commands)

    def relay(self) -> RelayedTransaction:
        targets, plain = [command.target() for command in self.commands], is_plain(self._client)
        return RelayedTransaction(self._client, targets, self._timeout_ms, is_verbatim=plain)

    def settle(self, position: int, progress: list[bytes]) -> bool:
        """Takes the value of a relay, and returns whether the events have committed."""
        self.position = position
        for command, one in zip(self.commands, progress):
            command.settle(one)
        return bool(self.commands[0].flags & AGGREGATE_COMMITTED)

    def decide(self, decision: Any, metadata: Mapping[str, Any] | str | None) -> bool:
        """Applies a decision, and returns whether it has events."""
        lists: Sequence[Any] = decision
        if not isinstance(decision, (list, tuple)) or len(lists) != len(self.commands):
            count = len(self.commands)
            raise TypeError(f"decide must return {count} lists of events, one for each part")
        applied = [one.decide(events, metadata) for one, events in zip(self.commands, lists)]
        return any(applied)

    def snapshots(self) -> list[Snapshot[Any]]:
        snapshots = [command.snapshot() for command in self.commands]
        # Only the parts that got events know of an earlier command.
        first = next((one for one in snapshots if one.repeated), snapshots[0])
        for one in snapshots:
            one.commit_position, one.repeated = first.commit_position, first.repeated
        return snapshots
