"""Generates the events of a clinic, which are irregular like those of a real service."""

import asyncio
import json
from collections.abc import Sequence
from itertools import batched
from random import Random
from typing import NamedTuple
from uuid import UUID

from kimberlite import Append, Client, DataClass, NewEvent, StreamId
from kimberlite.aio import AsyncClient
from servers import TOKEN, Database

TYPES = {
    "vitals.measured": 50,
    "visit.started": 14,
    "visit.ended": 13,
    "lab.result": 10,
    "note.added": 8,
    "invoice.sent": 4.5,
    "consent.withdrawn": 0.5,
}
WARDS = ["cardiology", "emergency", "oncology", "pediatrics", "radiology", "surgery"]
WORDS = [
    *["patient", "reports", "mild", "pain", "since", "Tuesday", "no", "fever", "follow-up", "in"],
    *["two", "weeks", "dose", "reduced", "to", "5 mg", "Müller", "38.2 °C", '"stable"', "復診"],
]
# Each of the subjects on which calls are timed has this many events, at every size.
PROBE_EVENTS = 10
EVENTS_PER_SUBJECT = 10
STREAMS_PER_TRANSACTION = 250


class Visit(NamedTuple):
    subject: str
    type: str
    event_id: str
    data: bytes

    def event(self) -> NewEvent:
        return NewEvent(self.data, type=self.type, subject=self.subject, event_id=self.event_id)


def probe_subject(number: int) -> str:
    return f"patient/{number}"


def visits(count: int, probes: int = 0) -> list[Visit]:
    """A few subjects have thousands of events, and many have one. The probes are among them."""
    random = Random(count)
    numbers = [number for number in range(probes) for _ in range(PROBE_EVENTS)]
    assert len(numbers) <= count
    while len(numbers) < count:
        numbers.append(probes + int(random.random() ** 3 * count / EVENTS_PER_SUBJECT))
    random.shuffle(numbers)
    types = random.choices(list(TYPES), list(TYPES.values()), k=count)
    return [visit(random, number, type_) for number, type_ in zip(numbers, types, strict=True)]


def visit(random: Random, number: int, type_: str) -> Visit:
    subject = probe_subject(number)
    fields: dict[str, object] = {"mrn": f"mrn-{subject}", "ward": random.choice(WARDS)}
    if type_ == "note.added":
        words = min(int(random.lognormvariate(3.5, 1)) + 1, 2000)
        fields["text"] = " ".join(random.choices(WORDS, k=words))
    elif type_ == "invoice.sent":
        fields["cents"] = int(random.paretovariate(1.5) * 2000)
        fields["email"] = f"{number}@clinic.example"
    elif random.random() < 0.8:
        fields["values"] = [round(random.gauss(90, 25), 1) for _ in range(random.randint(1, 6))]
    data = json.dumps(fields, ensure_ascii=False).encode()
    return Visit(subject, type_, str(UUID(int=random.getrandbits(128), version=4)), data)


def append_visits(client: Client, stream: str, events: Sequence[Visit]) -> None:
    """Appends batches of up to a few thousand events, most of them small."""
    random = Random(0)
    start = 0
    while start < len(events):
        end = start + min(int(random.lognormvariate(4, 1.5)) + 1, 5000)
        client.append(stream, [visit.event() for visit in events[start:end]])
        start = end


def create_streams(database: Database, names: Sequence[str], tenant: int = 1) -> list[StreamId]:
    """Creates the streams with concurrent calls, which share their syncs."""

    async def create() -> list[StreamId]:
        ids: list[StreamId] = []
        async with await AsyncClient.connect(database.address.split(","), tenant, TOKEN) as client:
            for chunk in batched(names, 500, strict=False):
                calls = [client.create_stream(name, DataClass.NON_PHI) for name in chunk]
                ids += await asyncio.gather(*calls)
        return ids

    return asyncio.run(create())


def append_to_each(client: Client, streams: Sequence[StreamId], events: Sequence[NewEvent]) -> None:
    """Appends one of the events to each stream."""
    appends = [Append(stream, [event]) for stream, event in zip(streams, events, strict=True)]
    for chunk in batched(appends, STREAMS_PER_TRANSACTION, strict=False):
        client.transact(chunk)
