"""A FastAPI service with a background worker.

KIMBERLITE_ADDRESS=localhost:5432 KIMBERLITE_TOKEN=secret uvicorn fastapi_app:app --workers 2
"""

# cut-begin
import asyncio
import json
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from fastapi import FastAPI, Request

from kimberlite import AsyncClient, DataClass, Event, NewEvent


async def remind(event: Event) -> None:
    print(f"reminder for visit {event.offset}", flush=True)


@asynccontextmanager
async def lifespan(_app: FastAPI) -> AsyncIterator[dict[str, AsyncClient]]:
    address, token = os.environ["KIMBERLITE_ADDRESS"], os.environ.get("KIMBERLITE_TOKEN")
    async with await AsyncClient.connect([address], tenant_id=1, auth_token=token) as client:
        await client.create_stream("visits", DataClass.PHI)
        stop = asyncio.Event()
        worker = asyncio.create_task(
            client.consume("reminders", remind, types="visit.booked", stop=stop)
        )
        try:
            yield {"client": client}
        finally:
            stop.set()
            await worker


app = FastAPI(lifespan=lifespan)


@app.post("/patients/{patient}/visits")
async def book(request: Request, patient: int, reason: str) -> dict[str, int]:
    client: AsyncClient = request.state.client
    data = json.dumps({"reason": reason}).encode()
    event = NewEvent(data, type="visit.booked", subject=f"patient/{patient}")
    return {"offset": await client.append("visits", [event])}
    # cut-end
