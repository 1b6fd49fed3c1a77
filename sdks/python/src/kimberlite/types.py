"""The types of arguments and results."""

from __future__ import annotations

import datetime
import os
import uuid
from collections.abc import Mapping, Sequence
from decimal import Decimal
from enum import Enum
from typing import SupportsFloat, SupportsIndex, Union

from kimberlite._appends import Append, SubjectCondition
from kimberlite._arrow import EventTable
from kimberlite._attributes import NewEvent
from kimberlite._before_write import BeforeWrite
from kimberlite._error_base import AppendKey
from kimberlite._events import (
    Event,
    Offset,
    Place,
    Position,
    SourcedEvent,
    StreamId,
)
from kimberlite._generated import AtKind, DataClass, LogLevel, Role, SubscriptionState
from kimberlite._pages import Page
from kimberlite._results import (
    AppendResult,
    Column,
    ReaderInfo,
    StreamInfo,
    TransactResult,
    Value,
    Verification,
)
from kimberlite._rows import QueryResult, Row

Param = Union[
    None,
    bool,
    int,
    float,
    str,
    bytes,
    bytearray,
    memoryview,
    datetime.datetime,
    datetime.date,
    datetime.time,
    datetime.timedelta,
    Decimal,
    uuid.UUID,
    Enum,
    "os.PathLike[str]",
    SupportsIndex,
    SupportsFloat,
]
"""A parameter of a statement; the package's README lists what each type becomes in SQL."""

Params = Union[Sequence[Param], Mapping[str, Param]]
"""All parameters of a statement: a sequence for ``?``, or a mapping for ``:name``."""

__all__ = [
    "Append",
    "AppendKey",
    "AppendResult",
    "AtKind",
    "BeforeWrite",
    "Column",
    "DataClass",
    "Event",
    "EventTable",
    "LogLevel",
    "NewEvent",
    "Offset",
    "Page",
    "Param",
    "Params",
    "Place",
    "Position",
    "QueryResult",
    "ReaderInfo",
    "Role",
    "Row",
    "SourcedEvent",
    "StreamId",
    "StreamInfo",
    "SubjectCondition",
    "SubscriptionState",
    "TransactResult",
    "Value",
    "Verification",
]
