"""Retries an append after asyncio's own timeout, without duplicating it.

python retry_asyncio.py
"""

from __future__ import annotations

import asyncio
from contextlib import suppress

from kimberlite import AsyncClient, DataClass, NewEvent, StreamId


async def pay(client: AsyncClient, payments: StreamId) -> int:
    # cut-begin retry
    payment = NewEvent(b"pay 30", event_id="payment-17")
    while True:
        with suppress(TimeoutError):
            return await asyncio.wait_for(client.append(payments, [payment], idempotent=True), 5)
    # cut-end


async def main() -> None:
    async with await AsyncClient.connect(["memory:"], tenant_id=1) as client:
        payments = await client.create_stream("payments", DataClass.NON_PHI)
        print(f"paid at offset {await pay(client, payments)}")


asyncio.run(main())
