"""The cost of Python's typed layer, for ``cargo xtask bench commands``.

It responds to the lines ``execute`` and ``encode`` with a ratio of this process's CPU times.
"""

from __future__ import annotations

import statistics
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from decimal import Decimal
from uuid import UUID, uuid4

from pydantic import BaseModel

from kimberlite import Client, DataClass
from kimberlite.typed import Aggregate, EventCodec

ROUNDS = 15
NEW_YEAR = datetime(2026, 1, 1, tzinfo=UTC)


@dataclass
class ItemAdded:
    sku: str
    quantity: int
    price: Decimal
    at: datetime


@dataclass
class Cart:
    items: list[ItemAdded] = field(default_factory=list)


class Line(BaseModel):
    sku: str
    quantity: int
    price: Decimal


class OrderPlaced(BaseModel):
    id: UUID
    at: datetime
    lines: list[Line]


def add_item(cart: Cart, item: ItemAdded) -> Cart:
    cart.items.append(item)
    return cart


def cpu_time(call: Callable[[], object], calls: int) -> float:
    start = time.process_time()
    for _ in range(calls):
        call()
    return (time.process_time() - start) / calls


def execute_per_load() -> float:
    """Each round has its own cart of 200 items, in a database in memory."""
    item = ItemAdded("a-1", 2, Decimal("9.95"), NEW_YEAR)
    codec = EventCodec({"item.added": ItemAdded})
    cart = Aggregate(codec, Cart, add_item)
    with Client.connect(["memory:"], 1) as client:
        stream = client.create_stream("carts", DataClass.NON_PHI)

        def ratio(subject: str) -> float:
            def execute() -> None:
                cart.execute(
                    client, stream, lambda _: [item], subject=subject, request_id=str(uuid4())
                )

            client.append(stream, [codec.encode(item, subject=subject)] * 200)
            load = cpu_time(lambda: cart.load(client, stream, subject=subject), 5)
            return cpu_time(execute, 5) / load

        return statistics.median(ratio(f"cart/{number}") for number in range(ROUNDS))


def encode_per_round_trip() -> float:
    """Pydantic's round trip serializes an order of 50 lines, parses it and compares the two."""
    lines = [Line(sku=f"sku-{n}", quantity=n, price=Decimal("9.95")) for n in range(50)]
    order = OrderPlaced(id=UUID(int=7), at=NEW_YEAR, lines=lines)
    codec = EventCodec({"order.placed": OrderPlaced})

    def round_trip() -> bool:
        return OrderPlaced.model_validate_json(order.model_dump_json()) == order

    return statistics.median(
        cpu_time(lambda: codec.encode(order), 50) / cpu_time(round_trip, 50) for _ in range(ROUNDS)
    )


MEASUREMENTS = {"execute": execute_per_load, "encode": encode_per_round_trip}

for request in sys.stdin:
    print(MEASUREMENTS[request.strip()](), flush=True)
