"""Protects events with a locked retention period and a legal hold.

python retention.py
"""

from datetime import timedelta

from kimberlite import Client, DataClass, NewEvent, RetainedError

with Client.connect(["memory:?allow_removal=true"], tenant_id=1) as client:
    trades = client.create_stream("trades", DataClass.NON_PHI)
    client.append(trades, [NewEvent(b"buy 100", subject="client/9")])

    # cut-begin protect
    client.set_policy(stream=trades, keep_for=timedelta(days=2192), locked=True)
    client.place_hold("case-12", subject="client/9")
    client.release_hold("case-12")
    # cut-end

    try:
        client.delete_tenant(1)
    except RetainedError as error:
        print(error)
