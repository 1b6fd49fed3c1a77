"""A name that only type checkers import affects nothing but the annotation that has it."""

from __future__ import annotations

import sys
import threading
from decimal import Decimal
from types import ModuleType
from typing import Any

import pytest

from kimberlite import Client, DataClass, InvalidArgumentError
from kimberlite.typed import Aggregate, EventCodec

SOURCE = """
import decimal, queue
from dataclasses import dataclass, field
from decimal import Decimal
from typing import TYPE_CHECKING, ClassVar, NamedTuple, Optional

if TYPE_CHECKING:
    from fractions import Fraction

@dataclass
class Plain:
    fee: Decimal
    paid: bool
    share: UNKNOWN = None

@dataclass(frozen=True)
class Base:
    registry: ClassVar[Fraction]
    fee: Decimal

@dataclass(frozen=True)
class Derived(Base):
    paid: bool

class Named(NamedTuple):
    fee: Decimal
    paid: bool
    share: UNKNOWN = None

@dataclass
class Cached:
    fee: Decimal
    paid: bool
    _share: UNKNOWN = field(default=None, init=False, compare=False)

@dataclass(init=False)
class Constructed:
    fee: Decimal
    paid: bool

    def __init__(self, fee: Decimal, paid: bool, share: UNKNOWN = None) -> None:
        self.fee, self.paid = fee, paid

@dataclass
class Nested:
    bill: Cached

def handler(stop):
    def handle(event: UNKNOWN) -> None:
        stop.set()
    return handle
"""

UNKNOWN = ["Fraction | None", "Optional[list[Fraction]]", "decimal.OnlyInStubs", "Decimal[int]"]
FEE = Decimal("1.10")


@pytest.fixture(params=UNKNOWN)
def source(request: pytest.FixtureRequest) -> str:
    return SOURCE.replace("UNKNOWN", request.param)


@pytest.fixture(params=["strings", "deferred"])
def module(request: pytest.FixtureRequest, source: str, monkeypatch: pytest.MonkeyPatch) -> Any:
    if request.param == "strings":
        source = f"from __future__ import annotations{source}"
    created = ModuleType("annotated")
    monkeypatch.setitem(sys.modules, created.__name__, created)
    exec(compile(source, "annotated.py", "exec", dont_inherit=True), vars(created))
    return created


def test_the_other_fields_of_a_row_are_converted(client: Client, module: Any) -> None:
    for name in "Plain", "Derived", "Named", "Cached", "Constructed":
        row_type = getattr(module, name)
        (row,) = client.query("SELECT '1.10' AS fee, 'false' AS paid", row_type=row_type)
        assert (row.fee, row.paid) == (FEE, False), name
        with pytest.raises(InvalidArgumentError, match="fee"):
            client.query("SELECT 'free' AS fee, 0 AS paid", row_type=row_type)
    sql = """SELECT '{"fee": "1.10", "paid": true}' AS bill"""
    assert client.query(sql, row_type=module.Nested)[0].bill == module.Cached(FEE, True)


def test_a_column_needs_the_type_of_its_field(client: Client, module: Any) -> None:
    for _ in range(2):
        with pytest.raises(TypeError, match=r"Plain\.share is unknown at run time"):
            client.query("SELECT '1.10' AS fee, 1 AS paid, '1/2' AS share", row_type=module.Plain)


def test_events_and_aggregates_need_only_the_types_of_stored_fields(
    client: Client, module: Any
) -> None:
    values = [cls(FEE, True) for cls in (module.Derived, module.Cached, module.Constructed)]
    values.append(module.Nested(values[1]))
    codec = EventCodec({type(value).__name__: type(value) for value in values})
    bills: Aggregate[Any, Any] = Aggregate(codec, tuple, lambda state, event: (*state, event))
    stream = client.create_stream("bills", DataClass.NON_PHI)
    bills.execute(client, stream, lambda _: values)
    assert bills.load(client, stream).state == tuple(values)
    with pytest.raises(TypeError, match=r"the type of Plain\.share is unknown"):
        EventCodec({"plain": module.Plain})


def test_a_handler_may_have_any_annotation(client: Client, module: Any) -> None:
    client.append("bills", [b"{}"], create_stream=DataClass.NON_PHI)
    stop = threading.Event()
    client.consume("billing", module.handler(stop), stop=stop)
    assert stop.is_set()
