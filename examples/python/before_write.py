"""Masks card numbers and requires a subject, in every write of a client."""

# cut-begin
import copy
import re

from kimberlite import Client, DataClass, NewEvent, StreamId


def protect(event: NewEvent, stream: StreamId | str) -> NewEvent:
    if event.subject is None:
        raise ValueError(f"an event for stream {stream} has no subject")
    return copy.replace(event, data=re.sub(rb"\b\d{12}(\d{4})\b", rb"****\1", event.data))


with Client.connect(["memory:"], 1, before_write=protect) as client:
    payment = NewEvent(b'{"card":"4111111111111111"}', subject="customer/7")
    client.acting_for("ann").append("payments", [payment], create_stream=DataClass.NON_PHI)
    print(client.read("payments")[0].data.decode())  # {"card":"****1111"}
# cut-end
