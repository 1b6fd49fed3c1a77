"""Typed rows: values in the types of the fields of a ``row_type``."""

from __future__ import annotations

import dataclasses
import datetime
import decimal
import uuid
from enum import Enum
from typing import Any, Literal, NewType, Union

import pydantic
import pytest

from kimberlite import Client, InvalidArgumentError


class Kind(Enum):
    BILL = "bill"


UserId = NewType("UserId", uuid.UUID)
type Consent = bool
type Maybe[T] = T | None


class Code(str):
    __slots__ = ()


@dataclasses.dataclass
class Payment:
    """Its annotations are text, as after the import from __future__ at the top."""

    at: datetime.datetime
    day: datetime.date
    amount: decimal.Decimal
    user: UserId
    paid: bool
    kind: Kind
    due: datetime.datetime | None = None
    unknown: NotImported | None = None  # type: ignore[name-defined]  # noqa: F821
    either: int | str = 0


def test_typed_rows_have_the_fields_types(client: Client) -> None:
    """Fields get times, dates, decimals, UUIDs, booleans and enums, which SQL does not have."""
    user = "9ebc49b9-c651-41a3-a2c1-7f8a55374fbe"
    sql = (
        "SELECT 1767229200 AS at, '2026-01-05' AS day, 10.1 AS amount, ? AS user, 1 AS paid,"
        " 'bill' AS kind, '2026-01-05T10:00:00.5+01:00' AS due, '7' AS either"
    )
    utc = datetime.timezone.utc
    (row,) = client.query(sql, [user], row_type=Payment)
    assert row == Payment(
        datetime.datetime(2026, 1, 1, 1, tzinfo=utc),
        datetime.date(2026, 1, 5),
        decimal.Decimal("10.1"),
        UserId(uuid.UUID(user)),
        True,
        Kind.BILL,
        datetime.datetime(2026, 1, 5, 9, 0, 0, 500_000, tzinfo=utc),
        None,
        "7",
    )
    assert row.paid is True
    names = [field.name for field in dataclasses.fields(Payment) if field.name != "unknown"]
    nothing = ", ".join(f"NULL AS {name}" for name in names)
    (row,) = client.query(f"SELECT {nothing}", row_type=Payment)
    assert set(dataclasses.astuple(row)) == {None}


def typed_value(client: Client, column: str, field_type: Any, value: str) -> Any:
    """The value of a SQL expression in a row type's only field."""
    row_type = dataclasses.make_dataclass("Record", [(column, field_type)])
    rows: Any = client.query(f"SELECT {value} AS {column}", row_type=row_type)
    return getattr(rows[0], column)


@pytest.mark.parametrize(
    ("column", "value", "time"),
    [
        ("at", "'2026-01-05'", "2026-01-05T00:00:00+00:00"),
        ("at", "'2026-01-05 09:00'", "2026-01-05T09:00:00+00:00"),
        ("at", "'2026-01-05T09:00:00.123456789Z'", "2026-01-05T09:00:00.123456+00:00"),
        ("at", "'2026-01-05T09:00:00-0130'", "2026-01-05T10:30:00+00:00"),
        ("at", "-1", "1969-12-31T23:59:59+00:00"),
        ("at", "1767229200123456789", "2026-01-01T01:00:00.123456+00:00"),
        ("at_ms", "1767229200123", "2026-01-01T01:00:00.123000+00:00"),
        ("At_US", "-1", "1969-12-31T23:59:59.999999+00:00"),
        ("at_ns", "1000", "1970-01-01T00:00:00.000001+00:00"),
    ],
)
def test_times(client: Client, column: str, value: str, time: str) -> None:
    """Times are read by the same rules as in every SDK."""
    assert typed_value(client, column, datetime.datetime, value).isoformat() == time


@pytest.mark.parametrize(
    ("field_type", "value", "expected"),
    [
        (decimal.Decimal, "'10.10'", decimal.Decimal("10.10")),
        (decimal.Decimal, "3", decimal.Decimal(3)),
        (bool, "0", False),
        (bool, "2", True),
        (bool, "'true'", True),
        (Consent, "'false'", False),
        (NewType("Given", Consent), "'false'", False),
        (Maybe[Consent], "'false'", False),
        (Maybe[Consent], "NULL", None),
        (int, "'12'", 12),
        (int, "2.0", 2),
        (float, "3", 3.0),
        (float, "'0.1'", 0.1),
        (str, "7", "7"),
        (str, "x'61'", "a"),
        (bytes, "'a'", b"a"),
        (Code, "7", Code("7")),
        (Any, "NULL", None),
        (Literal["a", Kind.BILL], "'bill'", Kind.BILL),
        (Union[int, datetime.date], "'2026-01-05'", datetime.date(2026, 1, 5)),
        (datetime.time, "'08:30'", datetime.time(8, 30)),
        (datetime.timedelta, "'PT1H30M'", datetime.timedelta(minutes=90)),
        (list[Kind], "json_array('bill')", [Kind.BILL]),
    ],
)
def test_other_types(client: Client, field_type: Any, value: str, expected: object) -> None:
    """A value of another type is converted if nothing is lost."""
    assert repr(typed_value(client, "x", field_type, value)) == repr(expected)


@pytest.mark.parametrize(
    ("field_type", "value", "message"),
    [
        (
            datetime.datetime,
            "1767229200123",
            "an integer that is not a time in seconds.* x_ms, x_us",
        ),
        (
            datetime.datetime,
            "1767229200.5",
            "a floating-point number, not a time.* type is datetime",
        ),
        (datetime.datetime, "'5.1.2026'", "text, not a time.* type is datetime"),
        (datetime.datetime, "'2026-13-01'", "text, not a time.* type is datetime"),
        (datetime.datetime, "'0001-01-01T00:00+01:00'", "text, not a time.* type is datetime"),
        (datetime.datetime, "x'00'", "bytes, not a time.* type is datetime"),
        (datetime.date, "1767229200", "an integer, not a date such as .* type is date"),
        (decimal.Decimal, "'NaN'", "text, not a number.* type is Decimal"),
        (decimal.Decimal, "'x'", "text, not a number.* type is Decimal"),
        (decimal.Decimal, "x'31'", "bytes, not a number.* type is Decimal"),
        (bool, "'x'", "text, not a boolean.* type is bool"),
        (uuid.UUID, "'x'", "text, not a UUID.* type is UUID"),
        (uuid.UUID, "1", "an integer, not a UUID.* type is UUID"),
        (str, "x'ff'", "bytes, not text"),
        (int, "2.5", "a floating-point number, not an integer"),
        (int, "'1e999999999'", "text, not an integer"),
        (float, "9007199254740993", "an integer, not a floating-point number"),
        (float, "'0.12345678901234567890'", "text, not a floating-point number"),
        (datetime.timedelta, "90", "an integer, not a duration"),
        (Literal["a"], "'b'", "text, not one of its values"),
        (list[int], "'[true]'", "text, not one of its values"),
        (complex, "'1'", "text, not one of its values; the field x's type is complex"),
        (Union[bool, decimal.Decimal], "1", "an integer, not one of its values"),
        (Kind, "'x'", "text, not one of its values.* type is Kind"),
    ],
)
def test_values_that_do_not_fit(client: Client, field_type: Any, value: str, message: str) -> None:
    """The error names the column, what it holds, and the field's type."""
    with pytest.raises(InvalidArgumentError, match=f"the column x holds {message}"):
        typed_value(client, "x", field_type, value)


def test_a_row_type_may_convert_itself(client: Client) -> None:
    """A class with __post_init__ gets the values that SQL returned."""

    @dataclasses.dataclass
    class Converting:
        at: datetime.datetime

        def __post_init__(self) -> None:
            self.at = datetime.datetime.fromtimestamp(self.at, datetime.timezone.utc)  # type: ignore[arg-type]

    (row,) = client.query("SELECT 0 AS at", row_type=Converting)
    assert row.at == datetime.datetime(1970, 1, 1, tzinfo=datetime.timezone.utc)


@dataclasses.dataclass(frozen=True)
class Checked:
    """Its __post_init__ converts nothing."""

    consented: bool
    fee: decimal.Decimal = decimal.Decimal(0)
    may_share: bool = dataclasses.field(init=False)
    room_number: int = dataclasses.field(init=False, default=0)
    note: str = None  # type: ignore[assignment]

    def __post_init__(self) -> None:
        if self.fee < 0:
            raise ValueError("negative")
        object.__setattr__(self, "may_share", self.consented)


@pytest.mark.parametrize("more", ["", ", '1.5' AS fee", ", NULL AS note"])
def test_post_init_does_not_prevent_conversion(client: Client, more: str) -> None:
    """Fields that a class leaves alone are converted, and so are those outside __init__."""
    (row,) = client.query(f"SELECT 'false' AS consented, '7' AS roomNumber{more}", row_type=Checked)
    assert (row.consented, row.may_share, row.room_number) == (False, False, 7)


def test_row_errors(client: Client) -> None:
    """A class's own error reaches the caller, and two spellings of a field are rejected."""
    with pytest.raises(ValueError, match="negative"):
        client.query("SELECT 1 AS consented, '-1' AS fee", row_type=Checked)
    with pytest.raises(TypeError, match="room_number matches two names"):
        client.query("SELECT 1 AS consented, 1 AS roomNumber, 2 AS ROOM_NUMBER", row_type=Checked)


@pydantic.dataclasses.dataclass
class Validated:
    dose_mg: int = pydantic.Field(default=0, alias="dose")


def test_a_pydantic_dataclass_gets_its_aliased_fields(client: Client) -> None:
    """Pydantic would ignore an argument with the field's own name."""
    assert client.query("SELECT '50' AS dose_mg", row_type=Validated)[0].dose_mg == 50
