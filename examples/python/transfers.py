"""Commands on several subjects, summaries, versions, past states and unique values."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Union

from kimberlite import (
    Client,
    DataClass,
    ErrorReason,
    InvalidArgumentError,
    OffsetMismatchError,
    RemovedError,
)
from kimberlite.testing import database
from kimberlite.typed import Aggregate, EventCodec, execute_all


@dataclass
class Moved:
    amount: int


# cut-begin summary
@dataclass
class Closed:
    balance: int


def evolve(balance: int, event: Moved | Closed) -> int:
    return event.balance if isinstance(event, Closed) else balance + event.amount


codec: EventCodec[Union[Moved, Closed]] = EventCodec({"moved": Moved, "closed": Closed})
account = Aggregate(codec, int, evolve, create_stream=DataClass.NON_PHI, summary_type="closed")


def close_month(client: Client, subject: str) -> None:
    account.execute(client, "accounts", lambda balance: [Closed(balance)], subject=subject)
    # cut-end


# cut-begin transfer
def transfer(client: Client, source: str, target: str, amount: int, request_id: str) -> None:
    def decide(balance: int, _target_balance: int) -> list[list[Moved]]:
        if balance < amount:
            raise ValueError("insufficient funds")
        return [[Moved(-amount)], [Moved(amount)]]

    parts = [account.part("accounts", subject=source), account.part("accounts", subject=target)]
    body = f"{source} {target} {amount}"
    execute_all(client, parts, decide, request_id=request_id, fingerprint=body)
    # cut-end


# cut-begin fee
def charge_fee(client: Client, subject: str, fee: int) -> None:
    def decide(balance: int, _fees: None) -> list[list[Moved]]:
        if balance < fee:
            raise ValueError("insufficient funds")
        return [[Moved(-fee)], [Moved(fee)]]

    fees = account.append_only("accounts", subject="account/fees")
    execute_all(client, [account.part("accounts", subject=subject), fees], decide)
    # cut-end


# cut-begin unique
@dataclass
class Registered:
    email: str


user: Aggregate[str, Registered] = Aggregate(
    EventCodec({"registered": Registered}), str, lambda _, event: event.email
)


def set_up(admin: Client) -> None:
    admin.create_stream("users", DataClass.PHI)
    admin.create_index("users", "email", unique=True)


def register(client: Client, subject: str, email: str) -> None:
    """Gives a user an address, and frees the previous one."""
    try:
        user.execute(client, "users", lambda _: [Registered(email.lower())], subject=subject)
    except InvalidArgumentError as error:
        if error.reason is ErrorReason.VALUE_TAKEN:
            raise ValueError("the address is taken") from error
        raise


def forget(client: Client, subject: str, reference: str) -> None:
    client.erase_subject(reference, subject)
    # cut-end


def demonstrate(client: Client) -> None:
    opened = account.execute(client, "accounts", lambda _: [Moved(100)], subject="account/1")
    for _ in range(2):
        transfer(client, "account/1", "account/2", 30, "order-17")
    close_month(client, "account/1")
    charge_fee(client, "account/2", 1)

    try:
        # cut-begin version
        shown = account.load(client, "accounts", subject="account/1")  # Send shown.version along.
        transfer(client, "account/1", "account/2", 5, "order-18")  # Someone else comes first.
        account.execute(
            client,
            "accounts",
            lambda balance: [Moved(-balance)],
            subject="account/1",
            expected_version=shown.version,
        )  # Raises OffsetMismatchError.
        # cut-end
    except OffsetMismatchError:
        print("the form is stale")

    # cut-begin past
    then = account.load(client, "accounts", subject="account/1", as_of=opened.commit_position)
    # cut-end
    print(f"then: {then.state}, now: {account.load(client, 'accounts', subject='account/1').state}")

    client.erase_offsets("ticket-1", "accounts", [0])
    try:
        account.load(client, "accounts", subject="account/1")
    except RemovedError:
        # cut-begin recover
        lenient = replace(account, skip_removed=True)
        lenient.execute(client, "accounts", lambda balance: [Closed(balance)], subject="account/1")
        # cut-end
    print(f"after the erasure: {account.load(client, 'accounts', subject='account/1').state}")


def try_address(client: Client, when: str) -> None:
    try:
        register(client, "user/2", "Ann@example.org")
        print(f"{when}: free")
    except ValueError:
        print(f"{when}: taken")


def forget_under_a_hold(client: Client) -> None:
    set_up(client)
    register(client, "user/1", "ann@example.org")
    client.place_hold("case-1", subject="user/1")
    forget(client, "user/1", "ticket-2")
    try_address(client, "during the hold")
    client.release_hold("case-1")
    forget(client, "user/1", "ticket-2")
    try_address(client, "after the hold")
    named = client.query("SELECT id FROM _events WHERE subject || text LIKE '%user/1%'")
    print(f"events that name the user: {len(named)}")


if __name__ == "__main__":
    with database() as connected:
        demonstrate(connected)
        forget_under_a_hold(connected)
