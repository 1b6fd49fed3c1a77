"""Encodes and decodes generated values with Python's `EventCodec`."""

import json
import sys
import warnings
from decimal import Decimal
from functools import partial
from types import ModuleType
from typing import Any

from comparison.codec_grammar import PRELUDE, Case, cases
from comparison.observations import Observations, Side
from kimberlite import NewEvent
from kimberlite.testing import recorded_event
from kimberlite.typed import EventCodec


def observe(side: Side, seen: Observations) -> None:
    # Pydantic warns of every value that does not have its field's type.
    warnings.simplefilter("ignore")
    # The SDK looks up a class's module to resolve its annotations.
    module = sys.modules["generated"] = ModuleType("generated")
    exec(PRELUDE, vars(module))
    # The old build runs first, and leaves the bytes that both builds decode.
    file = side.shared / "encoded.json"
    earlier: dict[str, str] | None = json.loads(file.read_text()) if file.exists() else None
    encoded: dict[str, str] = {}
    for case in cases(side.random("values")):
        name, parts = case.name(), [part.name() for part in case.parts]
        if f"encode {name}" in seen.answers:
            continue
        encode = partial(_encode, case, vars(module), encoded)
        seen.record(f"encode {name}", encode, (f"encode {part}" for part in parts))
        if data := (encoded if earlier is None else earlier).get(name):
            decode = partial(_decode, vars(module), data)
            seen.record(f"decode {name}", decode, (f"decode {part}" for part in parts))
    file.write_text(json.dumps(encoded))


def _encode(case: Case, names: dict[str, Any], encoded: dict[str, str]) -> str:
    """Defines the case's class in `names`, and describes the round trip of its value."""
    names.pop("Event", None)
    exec(case.classes(), names)
    value = eval(case.instance(), names)
    codec = EventCodec({"event": names["Event"]})
    event = codec.encode(value)
    encoded[case.name()] = data = bytes(event.data).decode()
    decoded = codec.decode(recorded_event(event))
    outcome = "an equal value" if decoded == value else "another value"
    return f"stores {_meaning(data)}, and reads {outcome}: {decoded!r}"


def _decode(names: dict[str, Any], data: str) -> str:
    event = recorded_event(NewEvent(data.encode(), type="event"))
    return repr(EventCodec({"event": names["Event"]}).decode(event))


def _meaning(data: str) -> str:
    """Ignores spaces, escapes and the order of keys, but keeps the digits of numbers."""
    return repr(json.loads(data, parse_float=Decimal, object_pairs_hook=lambda p: dict(sorted(p))))
