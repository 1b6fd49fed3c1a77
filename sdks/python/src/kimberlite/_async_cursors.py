"""Iteration over the batches of a query or of a stream."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterator
from contextlib import suppress
from typing import Any, Self, TypeVar, cast

from kimberlite._arrow import AsyncArrowSource
from kimberlite._arrow_types import typed_stream
from kimberlite._async_runtime import AsyncQueue, iterate
from kimberlite._buffers import BatchBuffer
from kimberlite._completions import Operation
from kimberlite._generated import InvalidArgumentError, QuerySyntaxError
from kimberlite._handles import AnyClient, AnyCursor
from kimberlite._rows import Row

T = TypeVar("T")


async def with_arrow_types(queue: AsyncQueue, describe: Operation[Any], query: Operation[T]) -> T:
    """Runs a query, and gives its result or cursor the column types from DESCRIBE."""
    kinds: tuple[str | None, ...] = ()
    # If the statement itself is wrong, running it reports the error with the right byte offset.
    with suppress(QuerySyntaxError):
        kinds = tuple(row["type"] for row in await queue.run(describe))
    result = await queue.run(query)
    source: Any = result
    if len(kinds) != len(source.columns):
        if isinstance(result, AnyCursor):
            result.close()
        raise InvalidArgumentError("arrow_types needs a SELECT, and a server that has DESCRIBE")
    source._kinds = kinds
    return result


class AsyncBatches:
    """Offers the items of a buffer, and refills it."""

    def __init__(self, queue: AsyncQueue, buffer: BatchBuffer) -> None:
        self._queue = queue
        self._buffer = buffer
        self._fetcher = queue.fetcher(buffer)

    async def offer(self, whole: bool) -> Iterator[Any] | None:
        """Offers the next items, or the rest of their batch as one item; None at the end."""
        await self._queue.checkpoint()
        while (items := self._buffer.advance(whole)) is None and not self._buffer.ended:
            await self._fetcher.fetch()
        return items


class AsyncCursor(AnyCursor, AsyncArrowSource):
    """A query's rows, read in batches. Iterate over it, or pass it to an Arrow consumer."""

    def __init__(self, client: AnyClient, queue: AsyncQueue, handle: int) -> None:
        """Created by ``AsyncClient.query_cursor``."""
        super().__init__(client, handle)
        self._queue = queue
        self._batches = AsyncBatches(queue, self._buffer)

    async def next_batch(self) -> list[Row] | None:
        """Returns the next rows, or None after the last."""
        while (offered := await self._batches.offer(True)) is not None:
            for batch in offered:
                return cast("list[Row]", batch)
        return None

    def __arrow_c_stream__(self, requested_schema: object | None = None) -> object:
        """Returns the remaining rows as a PyCapsule of Arrow's C stream, which then owns them.

        A column has its declared type, or otherwise the type of its first values. To fix the types,
        use CAST or ``pyarrow.RecordBatchReader.from_stream(cursor, schema)``. Consuming the capsule
        blocks the thread and ignores Ctrl-C. On asyncio, use ``to_arrow()``, ``to_pandas()`` or
        ``to_polars()`` instead; cancelling one of these stops the query.
        """
        return typed_stream(self._export, self._kinds, requested_schema)

    def __aiter__(self) -> AsyncGenerator[Row, None]:
        # The function refers to this cursor, which would be closed if it were collected.
        return iterate(self._queue, lambda: self._batches.offer(False), self._buffer.withdraw)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()
