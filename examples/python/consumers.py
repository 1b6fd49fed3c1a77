"""Safe retries, conditions on a subject, reading backwards, and a subscription's state.

python consumers.py
"""

from __future__ import annotations

from kimberlite import (
    Client,
    DataClass,
    NewEvent,
    OffsetMismatchError,
    SubjectCondition,
    SubscriptionState,
)

with Client.connect(["memory:"], tenant_id=1) as client:
    accounts = client.create_stream("accounts", DataClass.NON_PHI)

    # cut-begin idempotent
    deposit = NewEvent(b'{"amount": 100}', subject="account/7", event_id="deposit-1")
    first = client.append_result(accounts, [deposit], idempotent=True)
    again = client.append_result(accounts, [deposit], idempotent=True)
    assert again == first
    assert again.repeated
    # cut-end

    # cut-begin condition
    latest = client.read(accounts, subjects="account/7", backwards=True, max_events=1)
    unchanged = SubjectCondition("account/7", latest.stream_end_offset)
    withdrawal = NewEvent(b'{"amount": -80}', subject="account/7")
    client.append(accounts, [withdrawal], conditions=[unchanged])
    try:
        client.append(accounts, [withdrawal], conditions=[unchanged])
    except OffsetMismatchError as error:
        print(f"account/7 has changed in stream {error.stream_id}")
    # cut-end
    assert client.stream_info(accounts).next_offset == 2

    # cut-begin backwards
    newest = client.read(accounts, max_events=1, backwards=True)
    older = client.read(accounts, backwards=True, before_offset=newest.resume_offset)
    assert (newest[0].offset, older[0].offset) == (1, 0)
    # cut-end

    # cut-begin state
    with client.follow(on_state=lambda state: print(state.name)) as follower:
        while follower.state is not SubscriptionState.CAUGHT_UP:
            for event in follower.next_page(timeout_ms=100) or []:
                print(event.offset, event.subject)
    print("caught up")
    # cut-end
