"""Events that say what they are: attributes, CloudEvents in JSON, filters, and who wrote them.

python attributes.py [ADDRESS [TOKEN CA_FILE]]
"""

from __future__ import annotations

import sys
from datetime import datetime, timezone

from kimberlite import Client, DataClass, NewEvent, from_cloud_events, to_cloud_event


def run(client: Client) -> None:
    visits = client.create_stream("visits", DataClass.PHI)

    # cut-begin append
    visit = NewEvent(
        b'{"room": 7}',
        type="visit.created",
        subject="patient/7",
        time=datetime(2026, 3, 1, 12, 0, tzinfo=timezone.utc),
    )
    client.append(visits, [visit])
    # cut-end

    # cut-begin read
    for event in client.events(visits):
        print(event.type, event.subject)
    # cut-end

    # cut-begin cloudevents
    received = """{"specversion": "1.0", "id": "e-2", "source": "/desk",
        "type": "visit.closed", "subject": "patient/7", "data": {"room": 7}}"""
    client.append(visits, from_cloud_events(received))
    print(to_cloud_event(client.read(visits)[0], source="/clinic/visits"))
    # cut-end

    # cut-begin filter
    for event in client.events(visits, subjects=["patient/7"]):
        print(event.offset, event.type)
    # cut-end

    # cut-begin acting
    doctor = client.acting_for("dr-lee", purpose="treatment")
    doctor.append(visits, [NewEvent(b"{}", type="note.added", subject="patient/7")])
    # cut-end
    assert client.read(visits, types=["note.added"])[0].acting_for == "dr-lee"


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
