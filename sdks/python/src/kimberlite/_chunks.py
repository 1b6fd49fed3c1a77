"""Iterates over objects that are created a chunk at a time.

A generator that an exception passes through, such as KeyboardInterrupt, afterwards looks as if it
had reached its end. A ``__next__`` method is slow and can be interrupted after it has taken an
item. The iterators here take each item in C, and continue after an exception.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain, cycle, repeat, takewhile
from operator import getitem, length_hint
from typing import Any, Callable, Final, NoReturn, TypeVar, cast

T = TypeVar("T")

# Few enough objects to stay in the CPU cache and below the garbage collector's threshold.
CHUNK_ITEMS: Final = 256

NOTHING: Final[Iterator[Any]] = iter(())


class _Refill(chain):  # type: ignore[type-arg]  # pyright: ignore[reportMissingTypeArgument]
    """An empty iterator that fetches the next chunk whenever it is advanced.

    The base class provides an ``__iter__`` that cannot be interrupted.
    """

    fetch: Callable[[], Iterator[Any] | None]
    chunk: list[Any]

    def __next__(self) -> NoReturn:
        self.chunk[0] = self.fetch()
        raise StopIteration


def chunks(fetch: Callable[[], Iterator[T] | None], kind: Any = chain) -> Iterator[T]:
    """Chains the iterators that ``fetch`` returns until it returns None.

    After an exception ``fetch`` is called again, and must return what was not yet taken.
    """
    refill = _Refill()
    refill.fetch, refill.chunk = fetch, [NOTHING]
    # A chain ends for good if its source raises, but not if one of its parts does. The source
    # therefore runs no Python code: it alternates between the refill and the chunk that it fetched.
    parts = map(getitem, cycle(([refill], refill.chunk)), repeat(0))
    return cast("Iterator[T]", kind.from_iterable(takewhile(bool, parts)))


def in_chunks(create: Callable[[int, int], list[T]], count: int) -> Iterator[T]:
    """Iterates over ``count`` items, of which ``create(start, end)`` builds a range."""
    if count <= CHUNK_ITEMS:
        return iter(create(0, count))
    current = NOTHING, 0

    def fetch() -> Iterator[T] | None:
        nonlocal current
        items, start = current
        if not length_hint(items):
            if start == count:
                return None
            end = min(start + CHUNK_ITEMS, count)
            created = iter(create(start, end)), end
            # Another thread may have been faster.
            if current[0] is items:
                current = created
        return current[0]

    return chunks(fetch)
