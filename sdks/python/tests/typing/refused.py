"""Code that the type checkers must reject: they complain if an ignored error does not occur."""

from __future__ import annotations

from kimberlite import Client, DataClass, NewEvent


def refused(client: Client) -> None:
    stream = client.create_stream("visits", DataClass.PHI)
    client.create_stream("visits", "PHI")  # type: ignore[arg-type]  # pyright: ignore[reportArgumentType]
    client.append(stream, ["text"])  # type: ignore[list-item]  # pyright: ignore[reportArgumentType]
    NewEvent(b"a", time=5)  # type: ignore[arg-type]  # pyright: ignore[reportArgumentType]
    client.append(5, [b"a"])  # type: ignore[arg-type]  # pyright: ignore[reportArgumentType]
    client.read(stream, "0")  # type: ignore[arg-type]  # pyright: ignore[reportArgumentType]
    client.follow("later")  # type: ignore[arg-type]  # pyright: ignore[reportArgumentType]
    client.follow().commit  # type: ignore[attr-defined]  # pyright: ignore[reportAttributeAccessIssue]  # noqa: B018
    client.query("SELECT ?", [object()])  # type: ignore[list-item]  # pyright: ignore[reportArgumentType]
    Client.connect(["memory:"], 1, no_such_option=1)  # type: ignore[call-arg]  # pyright: ignore[reportCallIssue]
    Client.connect(["memory:"], 1, timeout_ms="5")  # type: ignore[arg-type]  # pyright: ignore[reportArgumentType]
