"""OpenTelemetry tracing. It requires ``pip install "kimberlite[opentelemetry]"``."""

from __future__ import annotations

from asyncio import CancelledError
from collections.abc import Generator
from contextlib import contextmanager
from contextvars import ContextVar
from types import SimpleNamespace
from typing import Any, Callable, Final

from opentelemetry import trace
from opentelemetry.context import Context, get_current
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from kimberlite._buffers import BatchBuffer
from kimberlite._completions import Operation
from kimberlite._error_base import KimberliteError
from kimberlite._events import Event
from kimberlite._query_span import QuerySpan
from kimberlite._reads import PageBuffer
from kimberlite._retries import Write
from kimberlite._span_attributes import (
    Attributes,
    client_attributes,
    describe,
    statement_attributes,
    stream_attributes,
)
from kimberlite.aio import AsyncClient
from kimberlite.client import Client, version

_IN_DRIVER_SPAN: Final = ContextVar("kimberlite_in_driver_span", default=False)


def instrument(
    client: Client | AsyncClient,
    *,
    tracer_provider: trace.TracerProvider | None = None,
    propagate: bool = False,
) -> None:
    """Records a span for each call of a client, and of the objects that it creates afterwards.

    ``tracer_provider`` defaults to the global one. With ``propagate``, sampled writes add a
    ``traceparent`` to the metadata of their events. A retry with the key of an error must then
    come from the same process. Calling this function again replaces the settings.
    """
    if not isinstance(client, (Client, AsyncClient)):
        raise TypeError(f"client must be a Client or an AsyncClient, not {type(client).__name__}")
    if not isinstance(propagate, bool):
        raise TypeError(f"propagate must be a bool, not {type(propagate).__name__}")
    kind = _BlockingQueue if isinstance(client, Client) else _AsyncQueue
    internals: Any = client
    internals._queue = kind(
        getattr(internals._queue, "untraced", internals._queue),
        trace.get_tracer("kimberlite", version(), tracer_provider),
        client_attributes(client.tenant_id, internals._addresses),
        propagate,
    )


def writer_context(event: Event) -> Context:
    """Returns the current context with the span that wrote an event, for use as a parent or link.

    If the event has no valid ``traceparent``, the context is unchanged.
    """
    try:
        traceparent = (event.metadata or {}).get("traceparent")
    except RecursionError, ValueError:
        # Python rejects some valid JSON, such as very long integers.
        traceparent = None
    carrier = {"traceparent": traceparent} if isinstance(traceparent, str) else {}
    return TraceContextTextMapPropagator().extract(carrier, get_current())


def _error_attributes(error: BaseException) -> Attributes:
    """Omits the message, which can quote SQL."""
    if isinstance(error, (KimberliteError, CancelledError)):
        name = error.name if isinstance(error, KimberliteError) else "CANCELLED"
        return {"error.type": name, "db.response.status_code": name}
    return {"error.type": type(error).__qualname__}


def _record_error(span: trace.Span, error: BaseException) -> None:
    span.set_attributes(_error_attributes(error))
    span.set_status(trace.StatusCode.ERROR)


class _DriverSpan(QuerySpan):
    def __init__(self, span: trace.Span) -> None:
        self._span = span

    @contextmanager
    def covering(self) -> Generator[None, None, None]:
        token = _IN_DRIVER_SPAN.set(True)
        try:
            yield
        except BaseException as error:
            self.end(error)
            raise
        finally:
            _IN_DRIVER_SPAN.reset(token)

    def compiled(self, sql: str) -> None:
        self._span.set_attributes(statement_attributes(sql))

    def end(self, error: BaseException | None = None) -> None:
        span, self._span = self._span, trace.INVALID_SPAN
        if error is not None:
            _record_error(span, error)
        span.end()


class _TracedQueue:
    """Replaces a client's queue, so that other clients run no tracing code."""

    def __init__(
        self, untraced: Any, tracer: trace.Tracer, attributes: Attributes, propagate: bool
    ) -> None:
        self.untraced = untraced
        self._tracer = tracer
        self._attributes = attributes
        self._propagate = propagate

    def __getattr__(self, name: str) -> Any:
        return getattr(self.untraced, name)

    def _start(self, name: str, own: Attributes) -> trace.Span:
        attributes = {**self._attributes, "db.operation.name": name, **own}
        return self._tracer.start_span(name, kind=trace.SpanKind.CLIENT, attributes=attributes)

    def query_span(self) -> QuerySpan:
        return _DriverSpan(self._start("query", {}))

    @contextmanager
    def _span(self, name: str, own: Attributes) -> Generator[trace.Span, None, None]:
        span = self._start(name, own)
        try:
            yield span
        except BaseException as error:
            _record_error(span, error)
            raise
        finally:
            span.end()

    @contextmanager
    def _call(self, operation: Operation[Any], propagate: bool) -> Generator[None, None, None]:
        name, attributes = describe(operation)
        if name is None or (name == "query" and _IN_DRIVER_SPAN.get()):
            yield
        elif isinstance(operation, Write):
            if operation.count > 1:
                attributes["db.operation.batch.size"] = operation.count
            with self._span(name, attributes) as span:
                ids = span.get_span_context()
                if propagate and operation.count and ids.is_valid and ids.trace_flags.sampled:
                    operation.trace(
                        f"00-{ids.trace_id:032x}-{ids.span_id:016x}-{ids.trace_flags:02x}"
                    )
                yield
        else:
            arguments: tuple[Any, ...] = operation.arguments
            with self._span(name, attributes) as span:
                yield
                if name == "query":
                    span.set_attributes(statement_attributes(arguments[0].decode()))

    async def step(self, step: Operation[Any] | Callable[[], Any], /) -> Any:
        if callable(step):
            return await self.untraced.step(step)
        # A resumed import compares the stream with its source.
        with self._call(step, propagate=False):
            return await self.untraced.step(step)

    def fetcher(self, buffer: BatchBuffer) -> Any:
        fetcher = self.untraced.fetcher(buffer)
        if not isinstance(buffer, PageBuffer):
            return fetcher
        attributes = stream_attributes(buffer.stream_id)
        return SimpleNamespace(fetch=lambda: self._fetch(fetcher, attributes))

    def _fetch(self, fetcher: Any, attributes: Attributes) -> Any:
        raise NotImplementedError


class _BlockingQueue(_TracedQueue):
    def run(self, operation: Operation[Any]) -> Any:
        try:
            with self._call(operation, self._propagate):
                return self.untraced.run(operation)
        except BaseException as error:
            # An interrupt while the span ends must also report that the write has committed.
            operation.annotate(error)
            raise

    def _fetch(self, fetcher: Any, attributes: Attributes) -> None:
        with self._span("read", attributes):
            fetcher.fetch()


class _AsyncQueue(_TracedQueue):
    async def run(self, operation: Operation[Any]) -> Any:
        try:
            with self._call(operation, self._propagate):
                return await self.untraced.run(operation)
        except BaseException as error:
            operation.annotate(error)
            raise

    async def _fetch(self, fetcher: Any, attributes: Attributes) -> None:
        with self._span("read", attributes):
            await fetcher.fetch()


__all__ = ["instrument", "writer_context"]
