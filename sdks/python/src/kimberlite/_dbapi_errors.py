"""The exceptions of PEP 249, and the translation of Kimberlite's errors to them."""

from __future__ import annotations

from collections.abc import Generator
from contextlib import contextmanager
from typing import Final

from kimberlite import errors


class Warning(UserWarning):  # noqa: A001 -- PEP 249 defines the name.
    """Required by PEP 249; this driver issues none."""


class Error(Exception):
    """The base class. If the database reported the error, ``__cause__`` is a KimberliteError."""


class InterfaceError(Error):
    """The connection or cursor is closed, or belongs to another process."""


class DatabaseError(Error):
    """The base class of errors that concern the database."""


class DataError(DatabaseError):
    """A value could not be converted."""


class OperationalError(DatabaseError):
    """The database is unavailable, denied access, or could not run the statement."""


class IntegrityError(DatabaseError):
    """Never raised, because SQL is read-only."""


class InternalError(DatabaseError):
    """The database found corrupt data or a bug."""


class ProgrammingError(DatabaseError):
    """The statement, a parameter or an option is invalid."""


class NotSupportedError(DatabaseError):
    """The operation would write."""


_CLASSES: Final[dict[type[errors.KimberliteError], type[Error]]] = {
    errors.ClosedError: InterfaceError,
    errors.ForkedError: InterfaceError,
    errors.InvalidUtf8Error: DataError,
    errors.CorruptionError: InternalError,
    errors.InternalError: InternalError,
    errors.PanicError: InternalError,
    errors.InvalidArgumentError: ProgrammingError,
    errors.QuerySyntaxError: ProgrammingError,
    errors.StreamNotFoundError: ProgrammingError,
}

READ_ONLY: Final = "SQL is read-only; write with Client.append or Client.import_events"


@contextmanager
def translated() -> Generator[None, None, None]:
    """Raises the client's errors as those of PEP 249."""
    try:
        yield
    except errors.KimberliteError as error:
        raise _CLASSES.get(type(error), OperationalError)(str(error)) from error
    except TypeError as error:
        raise ProgrammingError(str(error)) from error
