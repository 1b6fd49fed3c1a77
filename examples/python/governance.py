"""Retention, legal holds, proofs, a denied call and erasure.

kimberlite key new --signing clinic.example/db sign.key > sign.pub
python governance.py
"""

from datetime import timedelta
from pathlib import Path

from kimberlite import (
    Client,
    DataClass,
    NewEvent,
    PermissionDeniedError,
    SystemEventType,
    parse_removal_notice,
    verify_proof,
)

ADDRESS = "memory:clinic?allow_removal=true&signing_key_file=sign.key"
public_key = Path("sign.pub").read_text(encoding="utf-8")

with Client.connect([ADDRESS], tenant_id=1) as client:
    visits = client.create_stream("visits", DataClass.PHI)
    invoices = client.create_stream("invoices", DataClass.PHI)
    for stream in (visits, invoices):
        client.append(stream, [NewEvent(b"check-up", subject="patient/7")])

    # cut-begin retain
    client.set_policy(stream=invoices, keep_for=timedelta(days=2192), locked=True)
    client.place_hold("case-12", subject="patient/7")
    # Release the hold when the case closes.
    client.release_hold("case-12")
    # cut-end

    # cut-begin prove
    origin = client.signed_checkpoint().splitlines()[0]
    proof = client.prove(visits, 0)
    # The recipient needs no database.
    proven = verify_proof(proof, public_key, origin)
    print("proven:", proven.stream_name, proven.subject)
    # cut-end

    # This client lacks allow_removal, as admin tokens do by default.
    with Client.connect(["memory:clinic"], tenant_id=1) as service:
        # cut-begin denied
        user = service.acting_for("user/42", purpose="support")
        try:
            user.erase_subject("request-81", "patient/7")
        except PermissionDeniedError:
            print("denied: ask an administrator")
        # cut-end

    # cut-begin erase
    receipt = client.erase_subjects("request-81", ["patient/7"]).receipt
    print(receipt.erased, "erased,", receipt.kept, "kept")
    if client.removal_status(reference="request-81").is_removed:
        print("removed from every member")
    # cut-end

    # cut-begin notices
    copies: dict[tuple[int, int], bytes] = {}
    with client.reader("search-index", removal_notices=True, until_now=True) as reader:
        for event in reader:
            if event.type == SystemEventType.REMOVAL:
                notice = parse_removal_notice(event.data.decode())
                for removed in notice.ranges:
                    for offset in range(removed.first_offset, removed.end_offset):
                        copies.pop((notice.stream_id, offset), None)
            else:
                copies[event.stream_id, event.offset] = event.data
            reader.commit(event)
    # cut-end
    assert list(copies) == [(invoices, 0)]

    cart = client.create_stream("cart-1", DataClass.NON_PHI)
    # cut-begin expire
    age = timedelta(days=90)
    client.set_policy(prefix="cart-", expire_after=age, whole_stream=True, delete_empty=True)
    print(client.expire(dry_run=True).expired, "events are due")
    page = client.read(cart, skip_expired=True)
    # cut-end
