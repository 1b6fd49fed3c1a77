"""An event decodes to the value that was encoded, or encoding fails and names the field."""

import dataclasses
import json
import random
import re
import threading
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field, make_dataclass
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum, Flag
from functools import cached_property
from ipaddress import IPv4Network
from pathlib import Path
from typing import Annotated, Any, Literal, NamedTuple, Optional, TypedDict, Union, cast
from uuid import UUID, uuid4

import pydantic
import pytest
from pydantic import AliasChoices, BaseModel, ConfigDict, Field, PrivateAttr, RootModel, SecretStr
from pydantic.alias_generators import to_camel

from kimberlite import Client, DataClass, InvalidArgumentError, NewEvent
from kimberlite.testing import recorded_event
from kimberlite.typed import Aggregate, EventCodec, EventDecodeError

FIXTURE = Path(__file__).parents[3] / "test-fixtures/typed-fields.json"


def encode(value: Any) -> bytes:
    return bytes(EventCodec({"event": type(value)}).encode(value).data)


def decode(cls: Any, data: Union[str, bytes]) -> Any:
    stored = NewEvent(data.encode() if isinstance(data, str) else data, type="event")
    return EventCodec({"event": cls}).decode(recorded_event(stored))


def record(hint: Any, value: Any) -> Any:
    return make_dataclass("Record", [("item", hint)])(value)


def model(hint: Any, value: Any, **config: Any) -> Any:
    cls = pydantic.create_model("Model", item=(hint, ...), __config__=config)  # type: ignore[call-overload]
    return cls(item=value)


def default(hint: Any, value: Any, **config: Any) -> Any:
    """Returns a model with a default, which Pydantic does not validate."""
    return pydantic.create_model("Model", item=(hint, value), __config__=config)()  # type: ignore[call-overload]


class Status(str, Enum):  # noqa: UP042
    OPEN = "open"


class Color(Enum):
    RED = "red"


class Tagged(str):
    """A string with an attribute, which JSON would lose."""

    def __init__(self, _: str) -> None:
        self.source = "SECRET"


class Access(Flag):
    READ = 1
    WRITE = 2


class Point(NamedTuple):
    x: int
    on: date


class Contact(TypedDict, total=False):
    phone_number: str


@dataclass
class Cash:
    cents: int


@dataclass
class Card(Cash):
    last_digits: str


@dataclass(frozen=True)
class Stamped:
    id: UUID = field(default_factory=uuid4, init=False)


@dataclass
class Derived:
    cents: int
    euros: float = field(init=False)
    _lock: Any = field(default_factory=threading.Lock, init=False, compare=False, repr=False)

    def __post_init__(self) -> None:
        self.euros = self.cents / 100

    @cached_property
    def label(self) -> str:
        return str(self.cents)


@dataclass
class Scaled:
    cents: int

    def __post_init__(self) -> None:
        self.cents *= 100


@dataclass
class Unlisted:
    def __post_init__(self) -> None:
        self.id = uuid4()


@dataclass
class Hidden:
    _id: UUID = field(default_factory=uuid4, init=False)


@dataclass
class Salted:
    salt: dataclasses.InitVar[int]


@pydantic.dataclasses.dataclass
class Validated:
    dose_mg: int = Field(default=0, alias="dose")
    pin_code: str = Field(default="", exclude=True, repr=False)


class Payment(BaseModel):
    cents: int


class CardPayment(Payment):
    authorization: str


class Aliased(BaseModel):
    dose_mg: int = Field(default=0, serialization_alias="dose")
    consented: bool = Field(default=True, validation_alias="mayShare")
    unit: str = Field(default="", validation_alias=AliasChoices("u", "uom"))


class Camel(BaseModel):
    model_config = ConfigDict(alias_generator=to_camel, populate_by_name=True)
    paid_by: Card
    policy_numbers: dict[str, list[SecretStr]]


class Excluding(BaseModel):
    model_config = ConfigDict(extra="forbid")
    cents: int
    pin_code: str = Field(default="", exclude=True, repr=False)

    @pydantic.computed_field  # type: ignore[prop-decorator]
    @property
    def euros(self) -> float:
        return self.cents / 100


class Private(BaseModel):
    _token: str = PrivateAttr(default="")

    def with_token(self) -> "Private":
        self._token = "SECRET"
        return self


class Node(BaseModel):
    node_name: str = ""
    children: list["Node"] = []


class Cat(BaseModel):
    pet_kind: Literal["cat"] = "cat"
    lives_left: int = 9


class Dog(BaseModel):
    pet_kind: Literal["dog"] = "dog"


Pet = Annotated[Union[Cat, Dog], Field(discriminator="pet_kind")]
type Money = Decimal
Rounded = Annotated[float, pydantic.PlainSerializer(lambda value: round(value, 1))]
Masked = Annotated[SecretStr, pydantic.PlainSerializer(lambda _: "*" * 10)]
CACHED = Derived(5)
assert CACHED.label
CYCLE: list[Any] = []
CYCLE.append(CYCLE)


def contents(value: Any) -> Any:
    """Describes a value with its classes and secrets, independently of the codec's comparison."""
    if isinstance(value, SecretStr):
        return "secret", value.get_secret_value()
    if isinstance(value, BaseModel):
        fields = type(value).model_fields
        return type(value), [contents(getattr(value, n)) for n in fields if fields[n].repr]
    if dataclasses.is_dataclass(value):
        shown = [one.name for one in dataclasses.fields(value) if one.repr]
        return type(value), [contents(getattr(value, name)) for name in shown]
    if isinstance(value, dict):
        return [(repr(key), contents(item)) for key, item in value.items()]
    if isinstance(value, (list, tuple)):
        return type(value), [contents(item) for item in value]
    return type(value), str(value)


@pytest.mark.parametrize(
    "value",
    [
        Stamped(),
        CACHED,
        cast("Any", Validated)(dose=50, pin_code="SECRET"),
        record(Money, Decimal("1.10")),
        record(Access, Access.READ | Access.WRITE),
        record(Point, Point(1, date(2026, 3, 1))),
        record(Union[Cash, Card], Card(1, "42")),
        record(Union[Cash, Card], Cash(1)),
        record(dict[UUID, Status], {UUID(int=1): Status.OPEN}),
        record(dict[Status, int], defaultdict(int, {Status.OPEN: 1})),
        record(Aliased, Aliased(dose_mg=50)),
        Aliased.model_validate({"dose_mg": 50, "mayShare": False, "uom": "mg"}),
        Camel(paid_by=Card(1, "42"), policy_numbers={"a": [SecretStr("x"), SecretStr("")]}),
        Excluding(cents=5, pin_code="SECRET"),
        Private(),
        Node(children=[Node(node_name="a", children=[Node()])]),
        RootModel[list[SecretStr]]([SecretStr("x")]),
        model(Optional[SecretStr], "x"),
        model(Sequence[SecretStr], ["x"]),
        model(tuple[int, SecretStr], (1, "x")),
        model(Pet, Dog()),
        model(Rounded, 1.5),
        model(Contact, {"phone_number": "1"}),
        model(pydantic.HttpUrl, "https://example.com/a"),
        model(Path, "a/b"),
        model(datetime, datetime(2026, 3, 1), strict=True),
        model(bytes, b"\xff", ser_json_bytes="base64", val_json_bytes="base64"),
    ],
)
def test_ordinary_events_are_kept(value: Any) -> None:
    data = encode(value)
    assert b"SECRET" not in data
    assert contents(decode(type(value), data)) == contents(value)


@pytest.mark.parametrize(
    ("value", "read"),
    [
        (record(float, 5), 5.0),
        (record(list[float], [5]), [5.0]),
        (record(str, Status.OPEN), "open"),
        (record(list[Status], ["open"]), [Status.OPEN]),
        (record(Sequence[int], (1,)), [1]),
        (record(tuple[int, date], Point(1, date.min)), (1, date.min)),
        (record(Any, Status.OPEN), "open"),
        (record(Color, "red"), Color.RED),
        (default(Decimal, 0), Decimal(0)),
        (default(Optional[Decimal], 0.1), Decimal("0.1")),
        (default(dict[str, Decimal], {"a": "1.50"}), {"a": Decimal("1.50")}),
        (default(float, 0), 0.0),
        (default(bool, 0), False),
        (default(Status, "open"), Status.OPEN),
        (default(Status, Status.OPEN, use_enum_values=True), "open"),
        (default(Color, Color.RED, use_enum_values=True), "red"),
        (default(set[Color], ["red"]), {Color.RED}),
        (default(list[tuple[int, int]], ()), []),
        (default(tuple[Decimal, ...], [1]), (Decimal(1),)),
        (default(date, "2026-03-01"), date(2026, 3, 1)),
        (default(Payment, {"cents": 1}), Payment(cents=1)),
        (model(pydantic.IPvAnyNetwork, "192.0.2.1/32"), IPv4Network("192.0.2.1/32")),
    ],
)
def test_equal_values_take_the_declared_class(value: Any, read: Any) -> None:
    assert repr(decode(type(value), encode(value)).item) == repr(read)


@pytest.mark.parametrize(
    ("value", "path"),
    [
        (Scaled(1), "cents"),
        (Unlisted(), "id"),
        (Hidden(), "_id"),
        (Salted(1), "salt"),
        (record(list[Cash], [Cash(1), Card(1, "SECRET")]), "item[1]"),
        (record(float, 2**53 + 1), "item"),
        (record(float, float("nan")), "item"),
        (record(str, "SECRET\ud800"), "item"),
        (record(str, UUID(int=1)), "item"),
        (record(Any, {"SECRET": (1,)}), "item[*]"),
        (record(Any, {1: "SECRET"}), "item"),
        (record(Any, [object()]), "item[0]"),
        (record(Any, Cash(1)), "item"),
        (record(dict[str, int], {"SECRET": "SECRET"}), "item[*]"),
        (Private().with_token(), "_token"),
        (model(Payment, CardPayment(cents=1, authorization="SECRET")), "item"),
        (model(list[Rounded], [1.5, 1.25]), "item[1]"),
        (model(Masked, "SECRET"), "item"),
        (model(Any, SecretStr("SECRET")), "item"),
        (model(Any, Color.RED), "item"),
        (record(str, Tagged("a")), "item"),
        (record(bytes, "AAAA"), "item"),
        (record(Union[list[int], tuple[str, ...]], (1,)), "item"),
        (default(set[int], [1, 1]), "item"),
        (record(float, 10**23), "item"),
        (default(datetime, "2026-03-01T00:00:00.123456789Z"), "item"),
        (default(date, "2026-03-01T00:00:00+05:00"), "item"),
        (default(float, Decimal("0.12345678901234567890")), "item"),
        (default(Payment, {"cents": 1, "SECRET": 1}), "item[*]"),
        (model(float, float("inf")), "item"),
        (model(bytes, b"SECRET\xff"), "item"),
        (model(Annotated[str, Field(exclude=True)], "SECRET"), "item"),
        (model(Annotated[int, pydantic.AfterValidator(lambda n: n + 1)], 1), "item"),
        (Payment.model_construct(cents="SECRET"), "cents"),
    ],
)
def test_a_value_that_would_change_is_rejected(client: Client, value: Any, path: str) -> None:
    codec = EventCodec({"event": type(value)})
    history = Aggregate(codec, int, lambda count, _: count + 1, create_stream=DataClass.PHI)
    with pytest.raises(InvalidArgumentError, match=re.escape(f"the field {path} ")) as raised:
        history.execute(client, "history", lambda _: [value])
    assert "SECRET" not in str(raised.value)
    assert raised.value.__context__ is None
    assert history.load(client, "history").state == 0


def test_a_cycle_is_rejected() -> None:
    with pytest.raises(InvalidArgumentError, match=r"the field item.{0,200} contains itself"):
        encode(record(Any, CYCLE))


@pytest.mark.parametrize(
    ("value", "stored"),
    [
        (record(timedelta, timedelta(minutes=90)), "PT1H30M"),
        (record(timedelta, timedelta(0)), "PT0S"),
        (record(timedelta, timedelta(seconds=-10.5)), "-PT10.5S"),
        (model(timedelta, timedelta(days=400)), "PT9600H"),
        (record(time, time(8, 30)), "08:30:00"),
        (model(SecretStr, "x"), "x"),
    ],
)
def test_stored_forms(value: Any, stored: str) -> None:
    assert json.loads(encode(value)) == {"item": stored}


def test_released_events_still_decode() -> None:
    """The JSON is what c4f462cc stored."""
    assert decode(Derived, '{"cents":5}').euros == 0.05
    assert isinstance(decode(Stamped, "{}").id, UUID)
    assert decode(type(model(SecretStr, "")), '{"item":"**********"}').item == SecretStr("*" * 10)
    assert decode(type(model(timedelta, 0)), '{"item":"P1Y35D"}').item == timedelta(days=400)
    assert decode(type(model(bytes, b"")), '{"item":"AP8="}').item == b"AP8="
    aliased = decode(Aliased, '{"dose":50,"consented":false,"unit":"mg"}')
    assert (aliased.dose_mg, aliased.consented, aliased.unit) == (50, False, "mg")
    camel = decode(Camel, '{"paidBy":{"cents":1,"lastDigits":"42"},"policyNumbers":{}}')
    assert camel.paid_by == Card(1, "42")


def test_other_spellings() -> None:
    pet = decode(type(model(Pet, Dog())), '{"Item":{"petKind":"cat","livesLeft":3}}')
    assert pet.item == Cat(lives_left=3)
    assert decode(Node, '{"children":[{"NodeName":"a"}]}').children[0].node_name == "a"
    contact = decode(type(model(Contact, {})), '{"item":{"phoneNumber":"1"}}')
    assert contact.item == {"phone_number": "1"}
    assert decode(Cash, '{"cents":1,"Cents":2}') == Cash(1)
    with pytest.raises(EventDecodeError, match="its data is rejected"):
        decode(Excluding, '{"cents":1,"pinCode":"1"}')
    twins = make_dataclass("Twins", [("a_b", int, 0), ("ab", int, 0)])
    assert decode(twins, '{"ab":1,"other":2}') == twins(0, 1)
    with pytest.raises(EventDecodeError, match="field ab matches the same name"):
        decode(twins, '{"AB":1}')


def reader(hint: Any, **config: Any) -> Any:
    return pydantic.create_model("Reader", my_item=(hint, ...), __config__=config)  # type: ignore[call-overload]


@pytest.mark.parametrize(
    ("hint", "stored"),
    [
        (timedelta, "5400000000"),
        (Optional[timedelta], "1.5"),
        (Union[timedelta, str], "1000"),
        (list[timedelta], "[1000]"),
        (dict[str, timedelta], '{"a":1000}'),
        (make_dataclass("Wait", [("wait", timedelta)]), '{"wait":1000}'),
    ],
)
def test_a_number_is_not_read_as_seconds(hint: Any, stored: str) -> None:
    data = f'{{"my_item":{stored}}}'
    with pytest.raises(EventDecodeError, match=r"field my_item\S* is a number without a unit"):
        decode(reader(hint), data)
    with pytest.raises(EventDecodeError, match=r"field item\.my_item"):
        decode(type(record(reader(hint), None)), f'{{"item":{data}}}')
    # Such a model has always stored seconds.
    seconds = reader(hint, ser_json_timedelta="float")
    assert decode(seconds, data) == seconds.model_validate_json(data)


class Delayed(BaseModel):
    wait: timedelta
    place: Optional[Point] = None

    @pydantic.model_validator(mode="before")
    @classmethod
    def _unchanged(cls, data: Any) -> Any:
        return data


@pytest.mark.parametrize("hint", [Delayed, Union[Delayed, dict[str, str]]])
def test_a_number_is_rejected_behind_a_validator_and_in_a_union(hint: Any) -> None:
    with pytest.raises(EventDecodeError, match=r"field my_item\.wait is a number"):
        decode(reader(hint), '{"my_item":{"wait":1000}}')
    valid = decode(reader(hint), '{"my_item":{"wait":"PT1S","place":[1,"2026-03-01"]}}')
    assert valid.my_item.wait == timedelta(seconds=1)


def test_a_validator_or_a_union_may_take_the_number() -> None:
    nanoseconds = pydantic.BeforeValidator(lambda number: timedelta(microseconds=number / 1000))
    data = '{"my_item":2000000000}'
    assert decode(reader(Annotated[timedelta, nanoseconds]), data).my_item == timedelta(seconds=2)
    assert decode(reader(Union[timedelta, int]), data).my_item == 2_000_000_000


def test_base64_in_a_model_without_a_format(caplog: pytest.LogCaptureFixture) -> None:
    foreign = '{"myItem":"AP8="}'
    for hint in bytes, Optional[bytes], pydantic.SecretBytes:
        with pytest.raises(EventDecodeError, match="field my_item may be Base64"):
            decode(reader(hint), foreign)
    with pytest.raises(EventDecodeError, match=r"field my_item\[0\] may be Base64"):
        decode(reader(list[bytes]), '{"myItem":["AP8="]}')
    with pytest.raises(EventDecodeError, match="field my_item may be Base64"):
        decode(reader(bytes, ser_json_bytes="base64"), '{"my_item":"AP8="}')
    assert decode(reader(bytes, val_json_bytes="base64"), foreign).my_item == b"\0\xff"
    assert decode(reader(pydantic.Base64Bytes), foreign).my_item == b"\0\xff"
    assert decode(reader(bytes, val_json_bytes="utf8"), foreign).my_item == b"AP8="
    assert decode(reader(bytes), '{"myItem":"a b"}').my_item == b"a b"
    assert not caplog.records
    for _ in range(2):
        assert decode(reader(bytes), '{"my_item":"test"}').my_item == b"test"
    (warning,) = caplog.messages
    assert "the model Reader" in warning


class Ward(BaseModel):
    ward_name: str
    bed_count: int = 0


@dataclass
class Room:
    ward_name: str
    bed_count: int = 0


class PlainWard(Ward):
    @pydantic.model_serializer
    def _stored(self) -> dict[str, Any]:
        return dict(self)


PLAIN = pydantic.PlainSerializer(lambda value: value)


@pytest.mark.parametrize(
    ("hint", "template"),
    [
        (Union[Ward, dict[str, int]], "%s"),
        (Union[Room, dict[str, int]], "%s"),
        (list[Union[Ward, dict[str, int]]], "[%s]"),
        (Annotated[Ward, PLAIN], "%s"),
        (Annotated[dict[str, list[Ward]], PLAIN], '{"a":[%s]}'),
        (PlainWard, "%s"),
    ],
)
def test_a_spelling_that_cannot_be_matched_fails(hint: Any, template: str) -> None:
    cls, data = reader(hint), f'{{"my_item":{template}}}'
    with pytest.raises(EventDecodeError, match=r"field my_item\S*\.bed_count needs its exact name"):
        decode(cls, data % '{"ward_name":"a","bedCount":3}')
    for exact in '{"ward_name":"a"}', '{"ward_name":"a","bed_count":3,"bedCount":4}':
        assert decode(cls, data % exact) == cls.model_validate_json(data % exact)


def test_the_keys_of_a_dict_in_a_union_are_kept() -> None:
    value = model(Union[Ward, dict[str, int]], {"bedCount": 3})
    assert decode(type(value), encode(value)).item == {"bedCount": 3}


def define(is_model: bool, required: dict[str, Any], optional: dict[str, Any]) -> Any:
    if is_model:
        config: Any = {"ser_json_bytes": "base64", "val_json_bytes": "base64"}
        fields: Any = {name: (hint, ...) for name, hint in required.items()}
        fields.update({name: (Optional[hint], None) for name, hint in optional.items()})
        return pydantic.create_model("Model", __config__=config, **fields)
    defaults = [(name, Optional[hint], None) for name, hint in optional.items()]
    return make_dataclass("Record", [*required.items(), *defaults])


@pytest.mark.parametrize("is_model", [False, True])
@pytest.mark.parametrize("case", json.loads(FIXTURE.read_bytes())["cases"])
def test_shared_case(case: dict[str, Any], is_model: bool) -> None:
    team = define(is_model, {}, {"team_lead": str})
    teams = {"care_team": team, "past_teams": list[team], "labels": dict[str, str]}  # type: ignore[valid-type]
    times = {"taken_on": date, "time_of_day": time, "wait_time": timedelta}
    cls = {
        "admitted": define(is_model, {"patient_id": str}, {"room_number": int, **teams}),
        "measured": define(is_model, {"sample_id": int}, {"raw_data": bytes, **times}),
    }[case["type"]]
    if "error" in case:
        with pytest.raises(EventDecodeError, match=case["field"]) as raised:
            decode(cls, case["data"])
        assert raised.value.reason.name.lower() == case["error"]
        assert "SECRET" not in str(raised.value)
        return
    value = decode(cls, case["data"])
    expected = dict(case["decoded"])
    for name, hint in {"raw_data": bytes, **times}.items():
        if name in expected:
            config = ConfigDict(val_json_bytes="base64")
            reader = pydantic.TypeAdapter[Any](hint, config=config)
            expected[name] = reader.validate_json(json.dumps(expected[name]))
    found = value.model_dump() if is_model else dataclasses.asdict(value)
    assert {name: item for name, item in found.items() if item is not None} == expected


LEAVES: list[tuple[Any, list[Any]]] = [
    (bool, [True, False]),
    (int, [0, -(2**63), 2**64]),
    (float, [0.1, -0.0, 1e300]),
    (str, ["", 'Zoë "😀"\0']),
    (Decimal, [Decimal("0.10"), Decimal("-12345678901234567890.123")]),
    (UUID, [UUID(int=7)]),
    (Status, [Status.OPEN]),
    (date, [date.min, date.max]),
    (time, [time.max, time(8, 30, tzinfo=timezone.utc)]),
    (timedelta, [timedelta(0), timedelta(-400, 1, 1), timedelta(microseconds=-1)]),
    (datetime, [datetime(2026, 3, 1, 1, 2, 3, 4, timezone(timedelta(hours=-2)))]),
    (bytes, [b"", b"\xff\xfe"]),
]


def generate(rng: random.Random, depth: int, is_ordinary: bool) -> tuple[Any, Any]:
    """Returns a type and a value. Unless it is ordinary, its type may not describe it uniquely."""
    if depth == 0:
        hint, values = rng.choice(LEAVES)
        return hint, rng.choice(values)
    hint, value = generate(rng, rng.randrange(depth), is_ordinary)
    other, second = generate(rng, rng.randrange(depth), is_ordinary)
    shapes: list[tuple[Any, Any]] = [
        (list[hint], [value]),  # type: ignore[valid-type]
        (tuple[hint, other], (value, second)),  # type: ignore[valid-type]
        (dict[str, hint], {"Some_key": value}),  # type: ignore[valid-type]
        (Optional[hint], rng.choice([value, None])),
    ]
    if not is_ordinary:
        shapes += [(Any, value), (Union[other, hint], value)]
    return rng.choice(shapes)


@pytest.mark.parametrize("is_model", [False, True])
def test_generated_classes(is_model: bool) -> None:
    rng, rejected = random.Random(74), 0
    for index in range(200):
        is_ordinary = index % 2 == 0
        hint, item = generate(rng, 3, is_ordinary)
        inner = define(is_model, {"inner_item": hint}, {})
        value = define(is_model, {"outer": list[inner]}, {})(outer=[inner(inner_item=item)])  # type: ignore[valid-type]
        try:
            data = encode(value)
        except InvalidArgumentError as error:
            rejected += 1
            assert not is_ordinary, (hint, item)
            assert "the field outer[0].inner_item" in str(error)  # noqa: PT017
        else:
            decoded = decode(type(value), data)
            assert decoded == value
            # Unless its field names the enum, a member is read as its equal string.
            if is_ordinary or "Status" not in repr(item):
                assert contents(decoded) == contents(value)
    assert rejected
