"""Detects the overrides and patches of a client that an aggregate or an acting client would skip.

Such code may mask or reject data, so skipping it silently would be a disclosure.
"""

from __future__ import annotations

from types import FunctionType, MethodType
from typing import Any, Final, TypeVar

ClientT = TypeVar("ClientT")

LOAD_METHODS: Final = ("read",)
"""The methods whose work a load does without calling them."""

COMMAND_METHODS: Final = ("append", "append_result", "transact", *LOAD_METHODS)
"""The methods whose work a command does without calling them."""

_ADVICE: Final = (
    "To inspect, change or reject events, pass before_write to connect. Otherwise, use a client"
    " without this change."
)

_ORIGINALS: Final[dict[str, set[object]]] = {}


def remember_methods(cls: type[ClientT]) -> type[ClientT]:
    """Notes a client's public methods, before a program can replace them."""
    for base in cls.__mro__:
        for name, member in vars(base).items():
            if type(member) is FunctionType and not name.startswith("_"):
                _ORIGINALS.setdefault(name, set()).add(member)
    return cls


def _is_original(method: Any, name: str, client: object) -> bool:
    # An instrumenting proxy can forward __func__ and __class__, but not its real type.
    is_method = type(method) is MethodType
    return is_method and method.__func__ in _ORIGINALS[name] and method.__self__ is client


def unwrapped(client: object, names: tuple[str, ...]) -> Any:
    """Returns the client behind any proxies. Raises TypeError if one of the methods is replaced."""
    if not hasattr(client, "read"):
        raise TypeError(f"client must be a Client or an AsyncClient, not {type(client).__name__}")
    owner = None
    for name in names:
        method = getattr(client, name, None)
        if owner is None:
            owner = getattr(method, "__self__", None)
        if not _is_original(method, name, owner):
            raise TypeError(
                f"this client overrides, wraps or patches {name}, which an aggregate does not call."
                f" {_ADVICE}"
            )
    return owner


def acting_attributes(client: object) -> dict[str, Any]:
    """Returns the attributes for an acting client. Raises TypeError if one of them is a patch.

    A patch of an instance calls that instance, so its calls would not name the person.
    """
    attributes = vars(client).copy()
    for name in attributes.keys() & _ORIGINALS.keys():
        # Undoing a patch can leave the bound method behind.
        method = attributes.pop(name)
        is_unpatched = type(method) is MethodType and method.__func__ is getattr(type(client), name)
        if not (is_unpatched and method.__self__ is client) and name not in ("acting_for", "close"):
            raise TypeError(
                f"this client has a patch of {name}, which a client from acting_for cannot share."
                f" {_ADVICE}"
            )
    return attributes
