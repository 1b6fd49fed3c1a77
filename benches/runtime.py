"""An empty program of Python's runtime.

As a program it only answers each line of standard input, with ``--asyncio`` inside an event loop.
"""

from __future__ import annotations

import sys


def main() -> None:
    for _ in sys.stdin:
        print(0, flush=True)


async def asynchronous() -> None:
    main()


if __name__ == "__main__":
    if "--asyncio" in sys.argv:
        import asyncio

        asyncio.run(asynchronous())
    else:
        main()
