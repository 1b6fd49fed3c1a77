"""Methods of earlier versions, which forward to the current ones."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from kimberlite._appends import Appends, Unchanged
from kimberlite._attributes import Appendable
from kimberlite._error_base import AppendKey
from kimberlite._events import StreamId
from kimberlite._retries import checked_key

if TYPE_CHECKING:
    from kimberlite._results import AppendResult, TransactResult


class AsyncDeprecatedMethods:
    """A base class of the client."""

    async def append_with_key(
        self: Any,
        key: AppendKey,
        stream_id: StreamId | str,
        events: Iterable[Appendable],
        *,
        expected_offset: int | None = None,
        timeout_ms: int | None = None,
    ) -> AppendResult:
        """Deprecated: pass ``key`` to ``append`` or ``append_result``."""
        result: AppendResult = await self.append_result(
            stream_id,
            events,
            expected_offset=expected_offset,
            key=checked_key(key),
            timeout_ms=timeout_ms,
        )
        return result

    async def transact_with_key(
        self: Any,
        key: AppendKey,
        appends: Appends,
        *,
        unchanged: Unchanged = (),
        timeout_ms: int | None = None,
    ) -> TransactResult:
        """Deprecated: pass ``key`` to ``transact``."""
        result: TransactResult = await self.transact(
            appends, unchanged=unchanged, key=checked_key(key), timeout_ms=timeout_ms
        )
        return result
