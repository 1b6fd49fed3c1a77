"""Retries an append after asyncio's own timeout, without duplicating it.

python retry_asyncio.py
"""

from __future__ import annotations

import asyncio

from kimberlite import AsyncClient, DataClass, StreamId, append_key_of


async def pay(client: AsyncClient, payments: StreamId) -> int:
    # cut-begin retry
    key = None
    while True:
        try:
            return await asyncio.wait_for(client.append(payments, [b"pay 30"], key=key), 5)
        except asyncio.TimeoutError as error:
            key = append_key_of(error) or key
    # cut-end


async def main() -> None:
    async with await AsyncClient.connect(["memory:"], tenant_id=1) as client:
        payments = await client.create_stream("payments", DataClass.NON_PHI)
        print(f"paid at offset {await pay(client, payments)}")


asyncio.run(main())
