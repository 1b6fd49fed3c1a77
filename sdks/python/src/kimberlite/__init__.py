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

from kimberlite._appends import Append, SubjectCondition
from kimberlite._arrow import AsyncEventTable, EventTable
from kimberlite._attributes import NewEvent
from kimberlite._events import Event, Offset, Place, Position, SourcedEvent, StreamId
from kimberlite._generated import (
    AtKind,
    ClientOptions,
    DataClass,
    LogLevel,
    Role,
    SubscriptionState,
)
from kimberlite._logging import enable_logging
from kimberlite._pages import Page
from kimberlite._retries import append_key_of
from kimberlite._rows import QueryResult, Row, Value
from kimberlite.client import Client, Cursor, Follower, NamedReader, Subscription, version
from kimberlite.errors import (
    AppendKey,
    AuthFailedError,
    CallCancelledError,
    ClosedError,
    ClusterUnavailableError,
    ConnectionFailedError,
    CorruptionError,
    EventIdConflictError,
    ForkedError,
    InternalError,
    InvalidArgumentError,
    InvalidDataClassError,
    InvalidUtf8Error,
    KeyUnavailableError,
    KimberliteError,
    LimitExceededError,
    NullPointerError,
    OffsetMismatchError,
    OffsetOutOfRangeError,
    OverloadedError,
    PanicError,
    PermissionDeniedError,
    ProducerExpiredError,
    ProofInvalidError,
    ProtocolError,
    QueryExecutionError,
    QuerySyntaxError,
    ReaderTakenError,
    RetainedError,
    StorageError,
    StreamExistsError,
    StreamNotFoundError,
    TenantNotFoundError,
    TimedOutError,
    UnknownError,
    VersionMismatchError,
)

if TYPE_CHECKING:
    from kimberlite._cloud_events import from_cloud_events, to_cloud_event
    from kimberlite._progress import Progress
    from kimberlite._results import (
        AppendResult,
        Column,
        ReaderInfo,
        StreamInfo,
        TransactResult,
        Verification,
    )
    from kimberlite._transfers import Transferred
    from kimberlite.aio import (
        AsyncClient,
        AsyncCursor,
        AsyncFollower,
        AsyncNamedReader,
        AsyncSubscription,
    )
    from kimberlite.types import Param, Params
else:
    # These modules import slow parts of the standard library, so they load on first use.
    _LAZY = {
        "_cloud_events": "from_cloud_events to_cloud_event",
        "_progress": "Progress",
        "_results": "AppendResult Column ReaderInfo StreamInfo TransactResult Verification",
        "_transfers": "Transferred",
        "aio": "AsyncClient AsyncCursor AsyncFollower AsyncNamedReader AsyncSubscription",
        "types": "Param Params",
    }

    def __getattr__(name: str) -> object:
        from importlib import import_module

        if name in _LAZY:
            return import_module(f"kimberlite.{name}")
        for module, names in _LAZY.items():
            if name in names.split():
                globals()[name] = found = getattr(import_module(f"kimberlite.{module}"), name)
                return found
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")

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
    "EventIdConflictError",
    "EventTable",
    "Follower",
    "ForkedError",
    "InternalError",
    "InvalidArgumentError",
    "InvalidDataClassError",
    "InvalidUtf8Error",
    "KeyUnavailableError",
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
    "ProofInvalidError",
    "ProtocolError",
    "QueryExecutionError",
    "QueryResult",
    "QuerySyntaxError",
    "ReaderInfo",
    "ReaderTakenError",
    "RetainedError",
    "Role",
    "Row",
    "SourcedEvent",
    "StorageError",
    "StreamExistsError",
    "StreamId",
    "StreamInfo",
    "StreamNotFoundError",
    "SubjectCondition",
    "Subscription",
    "SubscriptionState",
    "TenantNotFoundError",
    "TimedOutError",
    "TransactResult",
    "Transferred",
    "UnknownError",
    "Value",
    "Verification",
    "VersionMismatchError",
    "append_key_of",
    "enable_logging",
    "from_cloud_events",
    "to_cloud_event",
]
