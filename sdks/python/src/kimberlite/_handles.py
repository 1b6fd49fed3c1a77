"""What the synchronous and the asyncio class of a client, subscription or cursor share."""

from __future__ import annotations

import ctypes
import warnings
from _weakref import ref
from typing import TYPE_CHECKING, Any, Callable, ClassVar, NoReturn, Self

from kimberlite._arrow import schema_capsule
from kimberlite._arrow_types import typed_schema, typed_stream
from kimberlite._buffers import Buffer
from kimberlite._completions import discard_client
from kimberlite._events import Position
from kimberlite._forks import this_process
from kimberlite._generated_abi import CLOSE_TIMEOUT_MS
from kimberlite._native import check, quick, utf8
from kimberlite._overrides import acting_attributes
from kimberlite._queries import RowBuffer, cursor_arrow, cursor_schema

if TYPE_CHECKING:
    from kimberlite._before_write import BeforeWrite
    from kimberlite._results import Column


class HandleOwner:
    """An object that owns an open handle of the library, and so cannot be copied.

    Closing a copy would close the original too, and a pickled handle would mean nothing in another
    process.
    """

    _handle: int
    # This also holds if the object was not created completely.
    _closed = True

    def __reduce__(self) -> NoReturn:
        name = type(self).__name__
        raise TypeError(f"a {name} cannot be copied or pickled; share it, or create another one")

    def _described(self, details: str = "") -> str:
        state = "closed" if self._closed else "open"
        return f"<kimberlite.{type(self).__name__} {details}{state}>"


class _Acting:
    """Owns the handle that acts for a person, and keeps the connected client alive."""

    __slots__ = ("connected", "handle")

    def __init__(self, connected: AnyClient) -> None:
        self.handle = ctypes.c_void_p()
        self.connected = connected

    def close(self, _close: Any = quick.kmb_client_close, _ms: int = CLOSE_TIMEOUT_MS) -> None:
        """Releases the handle, which never waits; calling it again does nothing."""
        if self.handle:
            _close(self.handle, _ms, None)

    __del__ = close


class AnyClient(HandleOwner):
    """A client, which waits in its own way."""

    # Only a client from acting_for has this; it owns nothing else.
    _acting: _Acting | None = None
    _addresses: tuple[str, ...] = ()

    def __init__(self, handle: int, tenant_id: int) -> None:
        """Takes ownership of a connected client's handle."""
        self._process = this_process()
        self._handle = handle
        self._closed = False
        self._before_write: BeforeWrite | None = None
        self._buffers: set[ref[Buffer[Any]]] = set()
        self.tenant_id = tenant_id
        """The tenant whose data this client accesses."""

    @property
    def before_write(self) -> BeforeWrite | None:
        """The hook that was passed to ``connect``. It cannot be replaced."""
        return self._before_write

    def acting_for(self, user: str, *, purpose: str | None = None) -> Self:
        """Returns this client on behalf of a person, such as the user of a web request.

        The name and the purpose are recorded with what it writes, and in ``_audit`` with what it
        reads. It sends nothing and shares this client's connections, so make one for each request.
        It need not be closed; closing it ends nothing else, not even its subscriptions::

            doctor = client.acting_for("dr-lee", purpose="treatment")

        It has this client's class and ``before_write``. Raises TypeError if a method of this
        instance is patched.
        """
        attributes = acting_attributes(self)
        name, why = utf8(user, "user"), b"" if purpose is None else utf8(purpose, "purpose")
        acting = _Acting(self if self._acting is None else self._acting.connected)
        detail = ctypes.c_void_p()
        outputs = ctypes.byref(acting.handle), ctypes.byref(detail)
        code = quick.kmb_client_acting_for(self._handle, name, len(name), why, len(why), *outputs)
        check(code, detail)
        client = object.__new__(type(self))
        # This is one step, so that an interrupt cannot leave two owners of this client's handle.
        client.__dict__ = {**attributes, "_handle": acting.handle.value, "_acting": acting}
        return client

    def _close_borrowed(self) -> bool:
        """Closes a client from ``acting_for`` or a parent process; returns whether it is one."""
        if self._acting is None and self._process.is_current:
            return False
        self._closed = True
        if self._acting is not None:
            self._acting.close()
        return True

    def _register(self, buffer: Buffer[Any]) -> None:
        """Makes closing this client close a buffer."""
        self._buffers.add(ref(buffer, self._buffers.discard))

    def _close_buffers(self) -> None:
        # Unlike a WeakSet, a set can be copied while another thread adds to it.
        for reference in self._buffers.copy():
            if (buffer := reference()) is not None:
                buffer.close()

    def __del__(self, _warn: Any = warnings.warn, _discard: Any = discard_client) -> None:
        if not self._closed and self._acting is None and self._process.is_current:
            warning = f"unclosed {self!r}"
            self._closed = True
            _discard(self._handle)
            _warn(warning, ResourceWarning, source=self)

    def __repr__(self) -> str:
        return self._described(f"tenant_id={self.tenant_id} ")


class AnySubscription(HandleOwner):
    """A subscription, or with its own function to close it, a cursor."""

    _close_handle: ClassVar[Any] = quick.kmb_subscription_close
    # Whether a consumer of Arrow's C stream owns the handle.
    _exported = False

    def __init__(self, client: AnyClient, handle: int, buffer: Buffer[Any]) -> None:
        """Takes ownership of an open handle, whose results wait in the buffer."""
        self._handle = handle
        self._closed = False
        # Keeps the client alive: without this reference it could be collected, which closes the
        # handle too.
        self._client = client
        self._buffer = buffer
        client._register(buffer)  # pyright: ignore[reportPrivateUsage] -- of this module

    def close(self) -> None:
        """Ends the subscription; a waiting call fails with ClosedError.

        Closing it again does nothing.
        """
        if not self._closed:
            self._buffer.close()
            self._close_handle(self._handle, None)
            self._closed = True

    def __del__(self) -> None:
        if not (self._closed or self._exported):
            self._close_handle(self._handle, None)

    def __repr__(self) -> str:
        return self._described()


class AnyCursor(AnySubscription):
    """A cursor."""

    _close_handle = quick.kmb_cursor_close
    _kinds: tuple[str | None, ...] = ()

    def __init__(self, client: AnyClient, handle: int) -> None:
        """Created by a client's ``query_cursor``."""
        schema, position = cursor_schema(handle)
        self.columns: tuple[Column, ...] = schema.columns
        """The columns in order."""
        self.position: Position = position
        """The position that the rows reflect."""
        self._buffer: RowBuffer
        super().__init__(client, handle, RowBuffer(handle))

    def __arrow_c_schema__(self) -> object:
        """Returns the Arrow schema as a PyCapsule. It may block to read ahead, but consumes no row.

        Without this method, DuckDB would open and release the stream to learn its schema.
        """
        return typed_schema(schema_capsule(self._handle), self._kinds)

    def _export(self, requested_schema: object | None) -> object:
        """Returns the remaining rows as a PyCapsule, which then owns them."""
        waiting = self._buffer.holds_rows
        stream = cursor_arrow(self._handle, waiting, requested_schema)
        self._exported = True
        return stream

    def _typed(self, stream: object) -> object:
        return typed_stream(lambda _schema: stream, self._kinds, None)

    def _stoppable(self) -> tuple[object, Callable[[], object]]:
        return self._export(None), lambda: quick.kmb_cursor_close(self._handle, None)

    def close(self) -> None:
        """Stops the query. Closing it again does nothing."""
        super().close()

    def __repr__(self) -> str:
        names = ", ".join(column.name for column in self.columns)
        return self._described(f"columns=[{names}] ")


__all__ = ["AnyClient", "AnyCursor", "AnySubscription"]
