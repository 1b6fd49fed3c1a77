"""The shared cases for optional fields and stored values, with dataclasses and with models."""

import json
from dataclasses import asdict, make_dataclass
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum
from pathlib import Path
from typing import Any, Callable, Optional
from uuid import UUID

import pandas as pd
import pydantic
import pytest
from pydantic_core import core_schema

from kimberlite import Client, DataClass, InvalidArgumentError, NewEvent
from kimberlite.testing import recorded_event
from kimberlite.typed import EventCodec, EventDecodeError

SHARED = json.loads((Path(__file__).parents[3] / "test-fixtures/typed-events.json").read_bytes())
STORED = SHARED["stored_values"]

Declare = Callable[..., Any]


class Tier(Enum):
    BASIC = "basic"
    GOLD = "gold"


SAMPLED = {
    "tier": Tier, "uuid": UUID, "at": datetime, "day": date, "clock": time, "wait": timedelta,
    "price": Decimal, "active": bool, "count": int, "ratio": float, "label": str, "raw": bytes,
}  # fmt: skip


def record(**fields: Any) -> Any:
    """Declares a dataclass. A field is a type, or a tuple of a type and a default."""
    pairs: Any = [
        (name, *one) if type(one) is tuple else (name, one) for name, one in fields.items()
    ]
    return make_dataclass("Record", pairs)


def model(**fields: Any) -> Any:
    config = pydantic.ConfigDict(ser_json_bytes="base64", val_json_bytes="base64")
    pairs: Any = {name: one if type(one) is tuple else (one, ...) for name, one in fields.items()}
    return pydantic.create_model("Model", __config__=config, **pairs)


def decode(codec: EventCodec[Any], data: str) -> Any:
    return codec.decode(recorded_event(NewEvent(data.encode(), type="event")))


both_kinds = pytest.mark.parametrize("declare", [record, model])


@both_kinds
@pytest.mark.parametrize("case", SHARED["optional_fields"]["cases"], ids=lambda case: case["name"])
def test_optional_fields(declare: Declare, case: dict[str, Any]) -> None:
    payer: Any = declare(name=str, share=int, phone=Optional[str], rank=(int, 1))
    billed = declare(
        patient=str, debt=int, insured=bool, payer=payer, others=list[payer],
        note=Optional[str], discount=Optional[int],
        currency=(str, "EUR"), reminders=(int, 3), priority=(Optional[int], 5),
    )  # fmt: skip
    codec = EventCodec({"event": billed})
    if "error" in case:
        with pytest.raises(EventDecodeError, match=rf"\b{case['field']} ") as raised:
            decode(codec, case["data"])
        assert raised.value.reason.name.lower() == case["error"]
        assert "SECRET" not in f"{raised.value} {raised.value!r}"
    else:
        value = decode(codec, case["data"])
        assert (asdict(value) if declare is record else value.model_dump()) == case["decoded"]
        assert codec.decode(recorded_event(codec.encode(value))) == value


def test_a_validator_supplies_a_missing_field_before_it_counts_as_null() -> None:
    class Noted(pydantic.BaseModel):
        note: Optional[str]

        @pydantic.model_validator(mode="before")
        @classmethod
        def rename(cls, data: Any) -> Any:
            return {"note": data["remark"], **data} if "remark" in data else data

    codec = EventCodec({"event": Noted})
    assert decode(codec, '{"remark": "late"}').note == "late"
    assert decode(codec, "{}").note is None


@both_kinds
@pytest.mark.parametrize("key", SAMPLED)
def test_stored_values(client: Client, declare: Declare, key: str) -> None:
    codec = EventCodec({"event": declare(**SAMPLED)})
    samples = [decode(codec, data) for data in STORED["events"]]
    events = [codec.encode(sample) for sample in samples]
    client.append("samples", events, create_stream=DataClass.NON_PHI)
    values, hint = [getattr(sample, key) for sample in samples], SAMPLED[key]

    def query(name: str, *params: Any, **options: Any) -> Any:
        return client.query(STORED[name].replace("KEY", key), params, **options)

    for index, value in enumerate(values):
        assert [row["id"] for row in query("find", value)] == [index]
        assert [row["id"] for row in query("exclude", value)] == [1 - index]
    rows = query("read_bytes" if hint is bytes else "read", row_type=record(value=hint))
    read = [row.value for row in rows]
    assert read == values
    assert {type(value) for value in read} == {hint}


@pytest.mark.parametrize(("hint", "text"), [(time, "24:00"), (datetime, "2026-01-02T24:00:00Z")])
def test_the_hour_24_is_rejected(hint: type, text: str) -> None:
    """Python's own parser reads it as midnight."""
    codec = EventCodec({"event": record(value=hint)})
    assert decode(codec, json.dumps({"value": text.replace("24", "23")})).value.hour == 23
    with pytest.raises(EventDecodeError, match="value"):
        decode(codec, json.dumps({"value": text}))


def test_a_parameter_that_pydantic_stores_as_another_value_is_rejected(client: Client) -> None:
    class Scaled(int):
        divisor = 1

        @classmethod
        def __get_pydantic_core_schema__(cls, _source: Any, _handler: Any) -> Any:
            write = core_schema.plain_serializer_function_ser_schema(lambda n: n / cls.divisor)
            return core_schema.int_schema(serialization=write)

    class Cents(Scaled):
        divisor = 100

    assert client.query("SELECT ?", [Scaled(1990)])[0][0] == 1990
    with pytest.raises(InvalidArgumentError, match="Pydantic stores as another value"):
        client.query("SELECT ?", [Cents(1990)])


def test_a_duration_parameter_is_never_rounded(client: Client) -> None:
    assert client.query("SELECT ?", [pd.Timedelta(minutes=90)])[0][0] == "PT1H30M"
    with pytest.raises(InvalidArgumentError, match="nanoseconds"):
        client.query("SELECT ?", [pd.Timedelta(1)])


@pytest.mark.parametrize(
    ("value", "stored"),
    [
        (timedelta(hours=48), ["PT48H", "P2D", "2.00:00:00"]),
        (timedelta(hours=25, seconds=0.5), ["PT25H0.5S", "P1DT1H0.5S", "1.01:00:00.5000000"]),
        (timedelta(minutes=-90), ["-PT1H30M", "PT-1H-30M", "-01:30:00"]),
        (timedelta(days=400), ["PT9600H", "P400D", "P1Y35D"]),
        (time(23, 59, 59, 250_000), ["23:59:59.25", "23:59:59.250", "23:59:59.2500000"]),
        (time(8, 30, tzinfo=timezone.utc), ["08:30:00+00:00", "08:30:00Z"]),
    ],
)
def test_a_parameter_finds_what_any_codec_stored(
    client: Client, value: Any, stored: list[str]
) -> None:
    by_model = EventCodec({"event": (kind := model(value=type(value)))}).encode(kind(value=value))
    events = [json.dumps({"value": text}).encode() for text in ["PT2H", *stored]]
    client.append("samples", [*events, by_model.data], create_stream=DataClass.NON_PHI)
    rows = client.query("SELECT id FROM samples WHERE data ->> 'value' = :it", {"it": value})
    assert [row["id"] for row in rows] == list(range(1, len(stored) + 2))
