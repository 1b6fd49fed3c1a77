"""Typed events, and a command that cannot overdraw an account."""

from __future__ import annotations

from dataclasses import dataclass

from kimberlite import DataClass, NewEvent
from kimberlite.testing import database, recorded_event
from kimberlite.typed import Aggregate, EventCodec


# cut-begin define
@dataclass
class Deposited:
    amount: int


@dataclass
class Withdrawn:
    amount: int


def evolve(balance: int, event: Deposited | Withdrawn) -> int:
    return balance + (event.amount if isinstance(event, Deposited) else -event.amount)


def withdraw(balance: int, amount: int) -> list[Withdrawn]:
    if balance < amount:
        raise ValueError("insufficient funds")
    return [Withdrawn(amount)]


codec: EventCodec[Deposited | Withdrawn] = EventCodec(
    {"deposited": Deposited, "withdrawn": Withdrawn},
    upcasters={"credited": ("deposited", lambda old: {"amount": 100 * old["euros"]})},
)
account = Aggregate(codec, initial=lambda: 0, evolve=evolve)
# cut-end

with database() as client:
    # cut-begin execute
    client.create_stream("accounts", DataClass.NON_PHI)
    account.execute(client, "accounts", lambda _: [Deposited(100)], subject="account/7")
    result = account.execute(client, "accounts", lambda b: withdraw(b, 30), subject="account/7")
    print("balance:", result.state)
    # cut-end

# cut-begin test
assert withdraw(100, 30) == [Withdrawn(30)]
assert codec.decode(recorded_event(NewEvent(b'{"euros": 2}', type="credited"))) == Deposited(200)
# cut-end
