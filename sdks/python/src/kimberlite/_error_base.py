"""The base class of all errors; its subclasses are generated."""

# Annotations are not postponed here, because typing would compile them and slow down the import.
from typing import ClassVar, NamedTuple, Optional

from kimberlite._generated_abi import ERROR_PAGES, UNKNOWN_CODE
from kimberlite._generated_reasons import ErrorReason


class AppendKey(NamedTuple):
    """Identifies an append whose outcome is unknown.

    Pass it as ``key`` to ``append`` or ``transact`` with the same arguments. The call returns the
    result of the first attempt, or appends the events now, but never twice.
    """

    producer_id: int
    sequence: int


class KimberliteError(Exception):
    """An error that Kimberlite reports.

    Each kind of error has its own subclass. ``detail`` names the field or limit that was wrong and
    says what to do; it never contains a token, event data or a parameter's value.
    """

    code: int = UNKNOWN_CODE
    """The error's number, the same in every language."""

    name: str = "UNKNOWN"
    """The error's name, the same in every language."""

    message: ClassVar[str] = "An error that this version does not know."
    """What the error means."""

    retryable: bool = False
    """Whether a new call may succeed later, without the risk of doing anything twice."""

    def __init__(
        self,
        detail: str = "",
        *,
        value: int = 0,
        retry_after_ms: int = 0,
        append_key: Optional[AppendKey] = None,
        stream_id: Optional[int] = None,
        reason: ErrorReason = ErrorReason.UNSPECIFIED,
    ) -> None:
        super().__init__(detail)
        self.detail = detail
        """Which field or limit was wrong, and how."""
        self.value = value
        """Depending on the error, the actual next offset, the byte offset in the statement, or the
        limit; otherwise 0.
        """
        self.retry_after_ms = retry_after_ms
        """How long to wait before trying again, in milliseconds, if the error is retryable."""
        self.append_key = append_key
        """If an append was sent and its outcome is unknown, the key to retry it with."""
        self.stream_id = stream_id
        """The conflicting stream of an OffsetMismatchError or EventIdConflictError."""
        self.reason = reason
        """The cause, where the error has several. Use it instead of matching the detail."""

    @property
    def help_url(self) -> str:
        """The address of the page with the error's causes and remedies."""
        return f"{ERROR_PAGES}{self.name}.html"

    def __str__(self) -> str:
        text = f"{self.name} ({self.code}): {self.message}"
        return f"{text} {self.detail}" if self.detail else text
