"""Adapts the JSON of Pydantic 2 models, so that a model reads what it or another SDK wrote.

A model's core schema is the source, because it has the aliases that a configuration gives to
nested dataclasses, and no forward references.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from datetime import timedelta
from functools import cached_property, lru_cache
from typing import Any, Callable, Final, NamedTuple, cast

from kimberlite._annotations import ANY_KEY, MismatchError, respellings, under
from kimberlite._iso_times import TIME_SPAN, format_duration, parse_duration

_MONTHS: Final = re.compile(r"[+-]?P[^T]*M")
_BASE64: Final = re.compile(r"[A-Za-z0-9+/]+={0,2}")
_NUMBERS: Final = frozenset({"int", "float", "decimal", "enum", "literal"})
_WRAPPED: Final = ("schema", "lax_schema", "json_schema", "choices")
# The types of core schemas whose JSON is never completed or adapted, unless that of a member is.
_VERBATIM: Final = frozenset(
    {"none", "bool", "int", "float", "decimal", "str", "uuid", "date", "time", "datetime", "enum"}
    | {"literal", "any", "list", "tuple", "set", "frozenset", "dict", "model-fields", "typed-dict"}
    | {"dataclass-args"}
)


class _Field(NamedTuple):
    name: str
    schema: Any
    stored: str | None
    """The key that the model writes, or None for an excluded field."""
    accepted: list[str]
    """The keys that the model reads."""
    needs_null: bool
    """Whether the model allows null, but no missing key."""


class _Context(NamedTuple):
    """What the enclosing JSON and models tell about a value that is being read."""

    unadapted: dict[int, _Context]
    """Collects the ids of the JSON values that were not adapted, because keys may be data."""
    config: Mapping[str, Any] = {}
    is_custom: bool = False
    """Whether a function of the application defines the format."""
    is_foreign: bool = False
    """Whether a key has a spelling that the model does not write."""


@lru_cache(maxsize=1024)
def shape_of(cls: Any) -> ModelShape:
    """Describes a model's JSON."""
    if not cls.__pydantic_complete__:
        cls.model_rebuild()
    return ModelShape([cls.__pydantic_core_schema__], {}, {})


@lru_cache(maxsize=1024)
def is_verbatim(cls: Any) -> bool:
    """Whether a model's own JSON needs no changes, for writing or for reading."""
    return cls.model_dump.__module__ == "pydantic.main" and shape_of(cls).is_verbatim


def dump_valid_model(model: Any) -> Any:
    """Returns the same as ``dump_model``, but may keep values that JSON cannot hold."""
    dumped = model.model_dump(mode="json", by_alias=True, warnings=False)
    if is_verbatim(model.__class__):
        return dumped
    return shape_of(model.__class__).complete(model, dumped, None)


def keyword_of(cls: Any, name: str) -> str:
    """Returns the argument for a dataclass's field, which is its alias in one of Pydantic."""
    field = getattr(cls, "__pydantic_fields__", {}).get(name)
    alias = getattr(field, "validation_alias", None)
    return next((key for key in getattr(alias, "choices", [alias]) if isinstance(key, str)), name)


def dump_model(model: Any, to_json: Callable[[Any], Any]) -> Any:
    """Returns a model's JSON, with the values of its secrets."""
    try:
        # The warnings would contain the values.
        dumped = model.model_dump(mode="json", by_alias=True, warnings=False)
    except Exception:
        for name in model.__class__.model_fields:
            try:
                model.model_dump(mode="json", include={name}, warnings=False)
            except Exception:
                if hasattr(value := getattr(model, name), "model_dump"):
                    under(name, dump_model, value, to_json)
                raise MismatchError("cannot be serialized by its model", name) from None
        raise
    return shape_of(model.__class__).complete(model, dumped, to_json)


def _schemas(value: Any) -> list[Any]:
    """Lists one schema, several, or the labeled or tagged choices of a union."""
    if isinstance(value, Mapping):
        found = cast("Any", value)
        value = [found] if isinstance(found.get("type"), str) else found.values()
    return [item[0] if item.__class__ is tuple else item for item in value or ()]


def _is_nullable(schema: Any) -> bool:
    if schema["type"].startswith("function-") and "schema" in schema:
        return _is_nullable(schema["schema"])
    return bool(schema["type"] == "nullable")


def _is_application(function: Any) -> bool:
    module = getattr(getattr(function, "func", function), "__module__", None) or ""
    return function is not None and not module.startswith("pydantic.")


@lru_cache(maxsize=1024)
def _warn_of_base64(model: str | None) -> None:
    logging.getLogger("kimberlite").warning(
        "the model %s treats a bytes field as UTF-8 text, but other SDKs use Base64. Set"
        " ser_json_bytes and val_json_bytes to 'base64' to share it, or to 'utf8' to keep text",
        model,
    )


def _reject_misread(value: Any, data: Any, unadapted: dict[int, _Context]) -> None:
    """Validates the JSON that was not adapted, now that the classes of its values are known."""
    context = unadapted.get(id(data))
    if context and not context.is_custom and hasattr(value.__class__, "model_fields"):
        shape_of(value.__class__)._adapt(data, context)  # pyright: ignore[reportPrivateUsage]
    if getattr(value.__class__, "__pydantic_root_model__", False):
        value = value.root
    fields = getattr(value.__class__, "model_fields", getattr(value, "__dataclass_fields__", None))
    if data.__class__ is list and isinstance(value, (list, tuple)):
        for index, pair in enumerate(zip(cast("Any", value), data)):
            under(index, _reject_misread, *pair, unadapted)
    elif data.__class__ is dict and fields:
        keys = {name: keyword_of(value.__class__, name) for name in fields}
        # A validator may have set a field from another key.
        given = getattr(value, "model_fields_set", data)
        absent = [n for n in fields if n not in given and not getattr(fields[n], "exclude", False)]
        for name in respellings(absent, data, {keys[n] for n in fields if n not in absent}):
            raise MismatchError("needs its exact name in a union with a dict or a serializer", name)
        for name, key in keys.items():
            item = data.get(key, data.get(name))
            under(name, _reject_misread, getattr(value, name, None), item, unadapted)
    elif data.__class__ is dict and isinstance(value, Mapping):
        for pair in zip(cast("Any", value).values(), data.values()):
            under(ANY_KEY, _reject_misread, *pair, unadapted)


class ModelShape:
    """Describes the JSON at one place in a model. It merges the members of a union."""

    def __init__(self, schemas: Iterable[Any], definitions: Any, known: Any) -> None:
        self._definitions, self._known = definitions, known
        # Whether the application has its own serializer here, and its own validator of raw JSON.
        self._is_custom = self._converts = False
        # Pydantic's own serializers count too, such as that of a secret.
        self._has_serializer = False
        self._members = [member for schema in schemas for member in self._unwrap(schema, {})]
        self._types = {schema["type"] for schema, _ in self._members}
        self._config = {key: value for _, config in self._members for key, value in config.items()}

    def _unwrap(self, schema: Any, config: Any) -> Iterator[tuple[Any, Any]]:
        self._definitions.update({one["ref"]: one for one in schema.get("definitions", ())})
        serializer = schema.get("serialization", {})
        is_validator = schema["type"].startswith("function-")
        validator = schema["function"]["function"] if is_validator else None
        # Base64Bytes and its relatives have an encoder.
        self._converts |= hasattr(getattr(validator, "__self__", None), "encoder")
        self._converts |= schema["type"] != "function-after" and _is_application(validator)
        self._is_custom |= _is_application(serializer.get("function"))
        self._has_serializer |= "function" in serializer
        if serializer.get("type") == "function-plain" and _is_application(serializer["function"]):
            # The application has its own format here.
            yield {"type": "any"}, config
        elif schema["type"] == "definition-ref":
            yield from self._unwrap(self._definitions[schema["schema_ref"]], config)
        elif wrapped := next((schema[key] for key in _WRAPPED if key in schema), None):
            for inner in _schemas(wrapped):
                yield from self._unwrap(inner, schema.get("config", config))
        else:
            yield schema, schema.get("config", config)

    def _child(self, schemas: list[Any]) -> ModelShape:
        # Sharing the shapes bounds their number in a model that refers to itself.
        if (key := tuple(dict.fromkeys(map(id, schemas)))) not in self._known:
            self._known[key] = ModelShape(schemas, self._definitions, self._known)
        return cast("ModelShape", self._known[key])

    @cached_property
    def _fields(self) -> list[_Field]:
        fields: list[_Field] = []
        for schema, config in () if self._types & {"any", "dict"} else self._members:
            declared = schema.get("fields", {})
            if isinstance(declared, list):
                declared = {field["name"]: field for field in cast("Any", declared)}
            for name, field in declared.items():
                alias = config.get("validate_by_alias", True) and field.get("validation_alias")
                paths: Any = alias if alias and alias[0].__class__ is list else [alias or name]
                accepted = [path if isinstance(path, str) else path[0] for path in paths]
                if config.get("populate_by_name") or config.get("validate_by_name"):
                    accepted.append(name)
                stored = field.get("serialization_alias") or name
                stored = None if field.get("serialization_exclude") else stored
                needs_null = field.get("required", True) and _is_nullable(field["schema"])
                fields.append(_Field(name, field["schema"], stored, accepted, needs_null))
        return fields

    @cached_property
    def _by_key(self) -> dict[str, tuple[str, ModelShape]]:
        """The name and the shape of the field for each key that a model reads."""
        return {
            key: (field.name, self._child([f.schema for f in self._fields if key in f.accepted]))
            for field in self._fields
            for key in field.accepted
        }

    @cached_property
    def _nested(self) -> list[tuple[str, str, ModelShape]]:
        """The keys, names and shapes of the fields whose values may need to be adapted."""
        return [
            (key, name, shape)
            for key, (name, shape) in self._by_key.items()
            if shape._fields
            or shape._items
            or shape._is_opaque
            or shape._types & {"timedelta", "bytes"}
        ]

    @cached_property
    def _is_opaque(self) -> bool:
        """Whether an object here may be a model, although its keys cannot be treated as fields."""
        has_fields = any("fields" in schema for schema, _ in self._members)
        return not self._fields and (has_fields or (self._is_custom and "any" in self._types))

    @cached_property
    def _computed(self) -> set[str]:
        """The keys that a model writes, but would reject or keep as extra fields."""
        return {
            field.get("alias") or field["property_name"]
            for schema, config in self._members
            if config.get("extra_fields_behavior") in ("allow", "forbid")
            for field in schema.get("computed_fields", ())
        } - self._by_key.keys()

    @cached_property
    def _own_keys(self) -> set[str]:
        """The keys that a model reads or writes."""
        return {*self._by_key, *self._computed, *(f.stored or f.name for f in self._fields)}

    @cached_property
    def _items(self) -> dict[type[Any], list[ModelShape]]:
        """The shapes of the values of dicts, and of the items of lists or tuples by position."""
        items: dict[type[Any], list[ModelShape]] = {}
        for kind, key in (dict, "values_schema"), (list, "items_schema"):
            found = [one for schema, _ in self._members if (one := _schemas(schema.get(key)))]
            for index in range(max(map(len, found), default=0)):
                shape = self._child([one[min(index, len(one) - 1)] for one in found])
                items.setdefault(kind, []).append(shape)
        return items

    @cached_property
    def is_verbatim(self) -> bool:
        """Whether Pydantic's JSON here and below needs neither ``complete`` nor ``_adapt``."""
        shapes = [self]
        # The loop also visits the shapes that it adds.
        for shape in shapes:
            if not shape._is_verbatim_itself():
                return False
            children = [child for _, child in shape._by_key.values()]
            children += [child for items in shape._items.values() for child in items]
            shapes += [child for child in dict.fromkeys(children) if child not in shapes]
        return True

    def _is_verbatim_itself(self) -> bool:
        allows_extras = any(
            "allow" in (schema.get("extra_behavior"), config.get("extra_fields_behavior"))
            for schema, config in self._members
        )
        return (
            self._types <= _VERBATIM
            and not (self._has_serializer or self._is_opaque or self._computed or allows_extras)
            and all(
                field.stored is None or field.stored in field.accepted for field in self._fields
            )
        )

    def _steps(self, data: Any) -> list[tuple[Any, Any, ModelShape]]:
        """Returns the key, the step in a path, and the shape of each item of a collection."""
        if not (shapes := self._items.get(data.__class__)):
            return []
        if data.__class__ is dict:
            return [(key, ANY_KEY, shapes[0]) for key in data]
        return [(i, i, shapes[min(i, len(shapes) - 1)]) for i in range(len(data))]

    def complete(self, value: Any, dumped: Any, to_json: Callable[[Any], Any] | None) -> Any:
        """Replaces the asterisks of secrets, and years in durations, which other SDKs reject.

        With ``to_json``, it also passes every other value to that function.
        """
        if to_json is None and self.is_verbatim:
            return dumped
        kind = dumped.__class__
        if getattr(value.__class__, "__pydantic_root_model__", False):
            value = value.root
        if kind is str and "any" not in self._types:
            if dumped == "*" * 10 and hasattr(value, "get_secret_value"):
                secret = value.get_secret_value()
                dumped = secret.decode() if isinstance(secret, bytes) else secret
            elif value.__class__ is timedelta and "Y" in dumped:
                dumped = format_duration(value)
        if kind is dict and self._fields:
            for name, _, stored, accepted, _ in self._fields:
                if stored in dumped:
                    item = (
                        value.get(name) if kind is value.__class__ else getattr(value, name, None)
                    )
                    shape = self._by_key[accepted[0]][1]
                    dumped[stored] = under(name, shape.complete, item, dumped[stored], to_json)
        elif kind in self._items and isinstance(value, Collection):
            values = cast("Any", value)
            items = values.values() if isinstance(value, Mapping) else values
            for (key, step, shape), item in zip(self._steps(dumped), items):
                dumped[key] = under(step, shape.complete, item, dumped[key], to_json)
        elif to_json is not None:
            # This rejects NaN and surrogates while the field's path is known.
            return to_json(dumped)
        return dumped

    def read(self, parsed: Any, validate: Callable[[Any], Any]) -> Any:
        """Returns what a model's validator makes of the adapted JSON."""
        context = _Context({})
        adapted = self._adapt(parsed, context)
        try:
            value = self._validate(validate, adapted)
        except MismatchError:
            # This comes second, because a validator may derive a missing field from other keys.
            if (completed := self._with_nulls(adapted)) == adapted:
                raise
            value = self._validate(validate, adapted := completed)
        if context.unadapted:
            _reject_misread(value, adapted, context.unadapted)
        return value

    def _with_nulls(self, data: Any) -> Any:
        """Returns adapted JSON in which each missing nullable field is null."""
        if data.__class__ is dict and self._fields:
            # In a union, the member is not known yet, and another one may require the field.
            is_union = sum("fields" in schema for schema, _ in self._members) > 1
            absent = [f for f in self._fields if data.keys().isdisjoint(f.accepted)]
            nulls = {f.accepted[0]: None for f in absent if f.needs_null and not is_union}
            completed = {**data, **nulls}
            steps = [step for step in self._nested if step[0] in data]
        elif steps := self._steps(data):
            completed = data.copy()
        else:
            return data
        for key, _, shape in steps:
            completed[key] = shape._with_nulls(data[key])
        return completed

    def _adapt(self, data: Any, context: _Context) -> Any:
        """Returns JSON with the keys that the models read. Unchanged JSON is returned itself."""
        kind = data.__class__
        if self._config or self._is_custom:
            is_custom = context.is_custom or self._is_custom
            config = self._config or context.config
            context = _Context(context.unadapted, config, is_custom, context.is_foreign)
        if kind not in (dict, list):
            if not (context.is_custom or self._converts or "any" in self._types):
                self._check_scalar(data, context)
        elif self._is_opaque:
            context.unadapted[id(data)] = context
        if kind is str and self._types - {"none"} == {"timedelta"}:
            if _MONTHS.match(data):
                raise MismatchError("is a duration in months, whose length varies")
            return format_duration(parse_duration(data)) if TIME_SPAN.fullmatch(data) else data
        if kind is list and self._holds_flat_objects(data):
            return data
        if kind is dict and self._fields:
            adapted = data if data.keys() <= self._by_key.keys() else self._renamed(data)
            if adapted is not data and not data.keys() - adapted.keys() <= self._own_keys:
                context = context._replace(is_foreign=True)
            steps = [step for step in self._nested if step[0] in adapted]
        else:
            adapted, steps = data, self._steps(data)
        for key, step, shape in steps:
            if (item := under(step, shape._adapt, adapted[key], context)) is not adapted[key]:
                adapted = data.copy() if adapted is data else adapted
                adapted[key] = item
        return adapted

    def _holds_flat_objects(self, data: list[Any]) -> bool:
        """Whether a list's items need no visit, because they have known keys and no nested ones."""
        shapes = self._items.get(list, ())
        if len(shapes) != 1 or not shapes[0]._fields or shapes[0]._nested:
            return False
        return {*map(type, data)} == {dict} and shapes[0]._by_key.keys() >= set[str]().union(*data)

    def _check_scalar(self, data: Any, context: _Context) -> None:
        """Rejects the forms of other SDKs that a model would read as another value."""
        config, types = context.config, self._types
        if data.__class__ in (int, float) and "timedelta" in types and types.isdisjoint(_NUMBERS):
            forms = config.get("ser_json_timedelta"), config.get("ser_json_temporal")
            if {None, "iso8601"}.issuperset(forms):
                raise MismatchError("is a number without a unit, instead of an ISO 8601 duration")
        elif data.__class__ is str and "bytes" in types and "str" not in types:
            if "val_json_bytes" in config or len(data) % 4 or not _BASE64.fullmatch(data):
                return
            if context.is_foreign or config.get("ser_json_bytes", "utf8") != "utf8":
                raise MismatchError("may be Base64, but its model does not set val_json_bytes")
            # The model may have stored exactly these bytes, so they must stay readable.
            _warn_of_base64(config.get("title"))

    def _renamed(self, data: dict[str, Any]) -> dict[str, Any]:
        absent = {
            field.stored: field
            for field in self._fields
            if field.stored and data.keys().isdisjoint(field.accepted)
        }
        found = {key: key for key in absent if key in data and key not in self._by_key}
        found.update(respellings([key for key in absent if key not in found], data, self._own_keys))
        if not found and self._computed.isdisjoint(data):
            return data
        names = {key: absent[stored].accepted[0] for stored, key in found.items()}
        return {names.get(key, key): data[key] for key in data if key not in self._computed}

    def _validate(self, validate: Callable[[Any], Any], data: Any) -> Any:
        """Calls a model's validator, and replaces its error with one that contains no data."""
        try:
            return validate(data)
        except ValueError as error:
            # Pydantic wraps the ValueError of a validator in its ValidationError.
            first = cast("Any", error).errors()[0]
        path: list[str | int] = []
        shape = self
        # Other steps are keys of dicts, unknown keys, or the tags of a union's members.
        for step in first["loc"]:
            if step in shape._by_key:
                name, shape = shape._by_key[step]
                path.append(name)
            elif items := shape._items.get(list if isinstance(step, int) else dict):
                path.append(step if isinstance(step, int) else ANY_KEY)
                shape = items[min(step, len(items) - 1) if isinstance(step, int) else 0]
        problem = "is missing" if first["type"] == "missing" else "is rejected by the model"
        raise MismatchError(problem, *path)
