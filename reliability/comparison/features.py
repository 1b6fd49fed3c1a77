"""Uses each feature that leaves something in a data directory.

Text after a colon distinguishes variants.
"""

import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any

from comparison.servers import (
    SEGMENT_BYTES,
    Server,
    cluster_section,
    create_certificates,
    reserve_port,
    wait_until,
)
from kimberlite import Append, Client, DataClass, NewEvent, ParkEvent, SourcedEvent, StreamId

VIEW = "SELECT id, data ->> 'n' AS n FROM visits"


@dataclass
class Usage:
    """A running server, whose streams `visits` and `readings` the old build has filled."""

    server: Server
    client: Client
    reopened: dict[str, Any] = field(default_factory=dict)
    """The arguments of `Server` with which the old build opens the result."""

    def id(self, stream: str) -> StreamId:
        return self.client.stream_info(stream).stream_id

    def restart(self, *command: object, name: str = "data", **sections: str) -> None:
        """Runs a CLI command while the server is stopped, and starts it with further settings."""
        self.client.close()
        self.server.stop()
        if command:
            self.server.cli(*command)
        self.reopened |= {"name": name, **sections}
        self.server.name = name
        self.server.sections |= sections
        self.server.start()
        self.client = self.server.connect()


FEATURES: dict[str, Callable[[Usage], object]] = {
    "any append": lambda u: u.client.append("readings", [b"plain"]),
    "attributes": lambda u: u.client.acting_for("dr-lee", purpose="care").append(
        "visits", [NewEvent(b"{}", type="t", subject="p-9", event_id="e", metadata={"a": 1})]
    ),
    "request id": lambda u: u.client.append("readings", [b"once"], request_id="r-1"),
    "transaction": lambda u: u.client.transact(
        [Append(u.id(name), [b"{}"]) for name in ("visits", "readings")]
    ),
    "audit trail": lambda u: u.client.query("SELECT * FROM visits JOIN _audit USING (id)"),
    "view": lambda u: u.client.create_view("rows", VIEW, columns="n integer or null"),
    "view: with options": lambda u: u.client.create_view("rows", VIEW, columns="n date unit days"),
    "view: of decimals": lambda u: u.client.create_view("rows", VIEW, columns="n decimal(9, 2)"),
    "index on a JSON field": lambda u: u.client.create_index("visits", "$.n"),
    "index on a JSON field: dropped": lambda u: (
        u.client.create_index("visits", "$.n"),
        u.client.drop_index("visits", "$.n"),
    ),
    "append rule": lambda u: u.client.set_append_rule("visits", require_json=True),
    "append rule: dropped": lambda u: (
        u.client.set_append_rule("visits", require_json=True),
        u.client.set_append_rule("visits"),
    ),
    "quota": lambda u: u.client.set_quota(1, 1 << 30),
    "legal hold": lambda u: u.client.place_hold("case 1", subject="p-1"),
    "retention policy": lambda u: u.client.set_policy(
        stream=u.id("visits"), keep_for=timedelta(1), locked=True
    ),
    "policy that deletes streams": lambda u: u.client.set_policy(
        prefix="case-", expire_after=timedelta(1), whole_stream=True, delete_empty=True
    ),
    "erasure": lambda u: u.client.erase_subject("request", "p-1"),
    "tenant deletion": lambda u: u.client.delete_tenant(2),
    "clock confirmation": lambda u: u.client.confirm_clock(time.strftime("%F", time.gmtime())),
    "backup": lambda u: u.server.cli("backup", "copy", online=True),
}


def feature(name: str) -> Callable[[Callable[[Usage], object]], Callable[[Usage], object]]:
    return lambda use: FEATURES.setdefault(name, use)


def _compact(client: Client) -> None:
    wait_until("compaction", lambda: client.removal_status(compact=True).is_removed)


def _fill_a_segment(client: Client) -> None:
    for _ in range(SEGMENT_BYTES // 4_000_000 + 1):
        client.append("readings", [NewEvent(b"x" * 100_000, subject="p-2")] * 40)


@feature("new database")
def _new_database(usage: Usage) -> None:
    usage.restart(name="new")
    usage.client.append("visits", [b"{}"], create_stream=DataClass.PHI)


@feature("erasure: compacted")
def _compacted_erasure(usage: Usage) -> None:
    _fill_a_segment(usage.client)
    usage.client.erase_subject("request", "p-1")
    _compact(usage.client)


@feature("expiry")
def _expiry(usage: Usage) -> None:
    usage.client.set_policy(stream=usage.id("readings"), expire_after=timedelta(seconds=1))
    wait_until("an expiry", lambda: usage.client.expire().expired)
    usage.client.set_policy(stream=usage.id("readings"), expire_after=timedelta(0))
    _compact(usage.client)


@feature("stream deletion")
def _stream_deletion(usage: Usage) -> None:
    _expiry(usage)
    usage.client.delete_stream(usage.id("readings"))
    usage.client.append("readings", [b"again"], create_stream=DataClass.NON_PHI)


@feature("compressed segment")
def _compression(usage: Usage) -> None:
    _fill_a_segment(usage.client)
    usage.restart("compress", "data", "--after-hours", "0")


@feature("copies of events in the index")
def _index_copies(usage: Usage) -> None:
    usage.restart(index='copies = "on"')
    del usage.reopened["index"]
    _fill_a_segment(usage.client)
    usage.client.append("readings", [b"after the segment"])
    usage.restart()


@feature("encryption")
def _encryption(usage: Usage) -> None:
    usage.server.cli("key", "new", "data.keys")
    with (usage.server.directory / "data.keys").open("a") as keys:
        keys.write("plaintext\n")
    usage.restart(encryption='key_file = "data.keys"')
    usage.client.append("readings", [b"secret"])


def _add_signing_key(usage: Usage) -> None:
    usage.restart("key", "new", "--signing", "a.example/db", "sign", signing='key_file = "sign"')


@feature("stream that was created while the database signs")
def _signed_stream(usage: Usage) -> None:
    _add_signing_key(usage)
    usage.client.append("trades", [b"{}"], create_stream=DataClass.NON_PHI)


@feature("signed checkpoint")
def _signing(usage: Usage) -> None:
    _add_signing_key(usage)
    usage.client.signed_checkpoint()


def _read(client: Client, notices: bool) -> None:
    with client.reader("reader", prefix="visits", removal_notices=notices) as reader:
        reader.commit(next(iter(reader)))


feature("named reader")(lambda usage: _read(usage.client, notices=False))
feature("removal notices")(lambda usage: _read(usage.client, notices=True))


def _consume(client: Client, parked: list[int]) -> None:
    """Handles `visits` up to its last event, and parks the events at these offsets."""
    stop, last = threading.Event(), client.stream_info("visits").next_offset - 1

    def handle(event: SourcedEvent) -> None:
        if event.offset == last:
            stop.set()
        if event.offset in parked:
            raise ParkEvent("cannot be handled")

    client.consume("group", handle, prefix="visits", stop=stop, partitions=1)


feature("worker group")(lambda usage: _consume(usage.client, []))
feature("worker group: with parked and waiting events")(lambda usage: _consume(usage.client, [0]))


@feature("restore of a database")
def _restore(usage: Usage) -> None:
    usage.server.cli("backup", "copy", online=True)
    usage.restart("restore", "copy", "restored", name="restored")


@feature("restore --tenant")
def _restore_tenant(usage: Usage) -> None:
    usage.server.cli("backup", "copy", online=True)
    usage.restart("restore", "copy", "restored", "--tenant", "1", name="restored")


def _move(usage: Usage, tenant: int, staying: int) -> None:
    _add_signing_key(usage)
    move = f"tenants move {tenant} moved --tenant {staying} --to 127.0.0.1:{reserve_port()} --yes"
    usage.server.cli(*move.split(), "--new-signing-key-file", "sign", online=True)


feature("tenant's move: the old database")(lambda usage: _move(usage, 2, 1))


@feature("tenant's move: the new database")
def _moved(usage: Usage) -> None:
    _move(usage, 1, 2)
    usage.restart(name="moved")


@feature("cluster")
def _cluster(usage: Usage) -> None:
    create_certificates(usage.server.directory)
    port = reserve_port()
    usage.restart(cluster=cluster_section(port, port, [port]))
    usage.client.append("readings", [b"replicated"])
