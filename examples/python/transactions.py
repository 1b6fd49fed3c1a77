"""Streams that change together: an order, a transfer, and a rule of uniqueness.

python transactions.py [ADDRESS [TOKEN CA_FILE]]
"""

from __future__ import annotations

import sys

from kimberlite import Append, Client, DataClass, ErrorReason, InvalidArgumentError, NewEvent


def order(client: Client) -> None:
    stock = client.create_stream("stock", DataClass.NON_PHI)
    orders = client.create_stream("orders", DataClass.NON_PHI)
    client.append(stock, [b'{"lamps": 5}'])

    # cut-begin order
    seen = client.stream_info(stock).next_offset
    result = client.transact(
        [
            Append(stock, [b'{"lamps": -1}'], expected_offset=seen),
            Append(orders, [b'{"item": "lamp"}']),
        ]
    )
    print(result.first_offsets)
    # cut-end


def transfer(client: Client) -> None:
    for name in ("account-1", "account-2", "frozen"):
        client.create_stream(name, DataClass.NON_PHI)

    # cut-begin transfer
    payer, payee, frozen = map(client.stream_info, ["account-1", "account-2", "frozen"])
    client.transact(
        [
            Append(payer.stream_id, [b'{"amount": -30}'], expected_offset=payer.next_offset),
            Append(payee.stream_id, [b'{"amount": 30}'], expected_offset=payee.next_offset),
        ],
        unchanged=[(frozen.stream_id, frozen.next_offset)],
    )
    # cut-end


def unique(client: Client) -> None:
    # cut-begin unique
    users = client.create_stream("users", DataClass.NON_PHI)
    client.create_index("users", "email", unique=True)
    for user in ("user/1", "user/2"):
        try:
            client.append(users, [NewEvent(b'{"email": "ann@example.com"}', subject=user)])
        except InvalidArgumentError as error:
            if error.reason is not ErrorReason.VALUE_TAKEN:
                raise
            print("the address is taken")
    # cut-end
    assert client.stream_info(users).next_offset == 1


def run(client: Client) -> None:
    order(client)
    transfer(client)
    unique(client)


def main(address: str, token: str | None, ca_file: str) -> None:
    with Client.connect([address], tenant_id=1, auth_token=token, tls_ca_file=ca_file) as client:
        run(client)


if __name__ == "__main__":
    arguments = sys.argv[1:]
    main(
        arguments[0] if arguments else "memory:",
        arguments[1] if len(arguments) > 1 else None,
        arguments[2] if len(arguments) > 2 else "",
    )
