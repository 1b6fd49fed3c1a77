"""Kimberlite: an event database for records that must stand up to scrutiny.

Connect with ``Client.connect`` or, on asyncio, ``AsyncClient.connect``::

    from kimberlite import Client, DataClass

    with Client.connect(["embedded:./clinic"], tenant_id=1) as client:
        visits = client.create_stream("visits", DataClass.PHI)
        client.append(visits, [b'{"patient": 7, "reason": "check-up"}'])
        for row in client.query("SELECT id, data ->> '$.reason' AS reason FROM visits"):
            print(row["id"], row["reason"])

Every error is a subclass of ``KimberliteError``. See ``help(Client)`` for details.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kimberlite._arrow import AsyncEventTable
from kimberlite._cloud_events import from_cloud_events, to_cloud_event
from kimberlite._generated import ClientOptions
from kimberlite._logging import enable_logging
from kimberlite._progress import Progress
from kimberlite._transfers import Transferred
from kimberlite.client import Client, Cursor, Follower, NamedReader, Subscription, version
from kimberlite.errors import (
    AppendKey,
    AuthFailedError,
    CallCancelledError,
    ClosedError,
    ClusterUnavailableError,
    ConnectionFailedError,
    CorruptionError,
    ForkedError,
    InternalError,
    InvalidArgumentError,
    InvalidDataClassError,
    InvalidUtf8Error,
    KimberliteError,
    LimitExceededError,
    NullPointerError,
    OffsetMismatchError,
    OffsetOutOfRangeError,
    OverloadedError,
    PanicError,
    PermissionDeniedError,
    ProducerExpiredError,
    ProtocolError,
    QueryExecutionError,
    QuerySyntaxError,
    ReaderTakenError,
    StorageError,
    StreamExistsError,
    StreamNotFoundError,
    TenantNotFoundError,
    TimedOutError,
    UnknownError,
    VersionMismatchError,
)
from kimberlite.types import (
    Append,
    AppendResult,
    AtKind,
    Column,
    DataClass,
    Event,
    EventTable,
    LogLevel,
    NewEvent,
    Offset,
    Page,
    Param,
    Params,
    Place,
    Position,
    QueryResult,
    ReaderInfo,
    Role,
    Row,
    SourcedEvent,
    StreamId,
    StreamInfo,
    TransactResult,
    Value,
    Verification,
)

if TYPE_CHECKING:
    from kimberlite.aio import (
        AsyncClient,
        AsyncCursor,
        AsyncFollower,
        AsyncNamedReader,
        AsyncSubscription,
    )
else:

    def __getattr__(name: str) -> object:
        """Loads asyncio, and with it OpenSSL, only in programs that use them."""
        if not (name.startswith("Async") and name in __all__):
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from kimberlite import aio  # noqa: PLC0415

        globals()[name] = found = getattr(aio, name)
        return found

    def __dir__() -> list[str]:
        return sorted({*globals(), *__all__})


__version__ = version()

__all__ = [
    "Append",
    "AppendKey",
    "AppendResult",
    "AsyncClient",
    "AsyncCursor",
    "AsyncEventTable",
    "AsyncFollower",
    "AsyncNamedReader",
    "AsyncSubscription",
    "AtKind",
    "AuthFailedError",
    "CallCancelledError",
    "Client",
    "ClientOptions",
    "ClosedError",
    "ClusterUnavailableError",
    "Column",
    "ConnectionFailedError",
    "CorruptionError",
    "Cursor",
    "DataClass",
    "Event",
    "EventTable",
    "Follower",
    "ForkedError",
    "InternalError",
    "InvalidArgumentError",
    "InvalidDataClassError",
    "InvalidUtf8Error",
    "KimberliteError",
    "LimitExceededError",
    "LogLevel",
    "NamedReader",
    "NewEvent",
    "NullPointerError",
    "Offset",
    "OffsetMismatchError",
    "OffsetOutOfRangeError",
    "OverloadedError",
    "Page",
    "PanicError",
    "Param",
    "Params",
    "PermissionDeniedError",
    "Place",
    "Position",
    "ProducerExpiredError",
    "Progress",
    "ProtocolError",
    "QueryExecutionError",
    "QueryResult",
    "QuerySyntaxError",
    "ReaderInfo",
    "ReaderTakenError",
    "Role",
    "Row",
    "SourcedEvent",
    "StorageError",
    "StreamExistsError",
    "StreamId",
    "StreamInfo",
    "StreamNotFoundError",
    "Subscription",
    "TenantNotFoundError",
    "TimedOutError",
    "TransactResult",
    "Transferred",
    "UnknownError",
    "Value",
    "Verification",
    "VersionMismatchError",
    "enable_logging",
    "from_cloud_events",
    "to_cloud_event",
]
