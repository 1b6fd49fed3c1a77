"""Converts SQLAlchemy URLs to the arguments of ``dbapi.connect``.

Errors never quote a value, because a malformed URL can have its token anywhere.
"""

from __future__ import annotations

import re
from contextlib import suppress
from datetime import datetime
from typing import Any

from sqlalchemy import URL
from sqlalchemy.exc import ArgumentError

from kimberlite._generated import DEFAULT_PORT, OPTION_DEFAULTS


def connect_arguments(url: URL) -> dict[str, Any]:
    """Returns the keyword arguments that a URL specifies."""
    if url.username or "@" in (url.host or ""):
        raise ArgumentError(
            "the URL must be kimberlite://:TOKEN@HOST:PORT/TENANT?OPTION=VALUE,"
            " with special characters percent-encoded"
        )
    arguments: dict[str, Any] = {
        "addresses": _addresses(url),
        "tenant_id": _number(url.database or "1", "tenant"),
        "auth_token": url.password,
    }
    for name, value in url.difference_update_query(["address", "tls"]).query.items():
        if not isinstance(value, str):
            raise ArgumentError(f"the URL repeats the option {name}")
        if name == "as_of":
            arguments[name] = _moment(value)
        elif isinstance(OPTION_DEFAULTS.get(name), bool):
            arguments[name] = _boolean(value, name)
        elif isinstance(OPTION_DEFAULTS.get(name), int):
            arguments[name] = _number(value, name)
        elif name in (*OPTION_DEFAULTS, "acting_for", "purpose"):
            arguments[name] = value
        else:
            raise ArgumentError(f"the URL has the unknown option {name}")
    return arguments


def _addresses(url: URL) -> list[str]:
    addresses = list(url.normalized_query.get("address", ()))
    if url.host:
        host = f"[{url.host}]" if ":" in url.host else url.host
        addresses.insert(0, f"{host}:{DEFAULT_PORT if url.port is None else url.port}")
    if "tls" not in url.query:
        return addresses
    if _boolean(url.query["tls"], "tls"):
        return [f"tls://{address.removeprefix('tls://')}" for address in addresses]
    has_scheme = re.compile(r"://|^:?memory:|^embedded:", re.IGNORECASE).search
    return [address if has_scheme(address) else f"tcp://{address}" for address in addresses]


def _boolean(text: object, name: str) -> bool:
    if text not in ("true", "false"):
        raise ArgumentError(f"the option {name} must be true or false")
    return text == "true"


def _number(text: str, name: str) -> int:
    if not text.isdecimal():
        raise ArgumentError(f"the URL's {name} must be a positive integer")
    return int(text)


def _moment(text: str) -> int | datetime:
    if text.isdecimal():
        return int(text)
    with suppress(ValueError):
        moment = datetime.fromisoformat(text)
        if moment.tzinfo is not None:
            return moment
    raise ArgumentError(
        "as_of must be a position or a time such as 2026-01-31T10:00:00Z; write + as %2B"
    )
