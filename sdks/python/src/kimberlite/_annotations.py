"""Resolves the annotations of a class, and matches stored names to its fields."""

from __future__ import annotations

import annotationlib
import ast
import inspect
import sys
import typing
from collections.abc import Collection, Iterable
from typing import Annotated, Any, Final, Union, get_args, get_origin, get_type_hints

_FOLD: Final = str.maketrans("ABCDEFGHIJKLMNOPQRSTUVWXYZ", "abcdefghijklmnopqrstuvwxyz", "_-")

ANY_KEY: Final = "[*]"
"""Stands for a dict's key or a set's item in a path, because those are data."""


class MismatchError(Exception):
    """A problem whose description contains no data."""

    def __init__(self, problem: str, *path: str | int) -> None:
        steps = (
            f"[{s}]" if isinstance(s, int) else s if s == ANY_KEY else f".{s}" for s in path[:32]
        )
        subject = f"the field {''.join(steps).lstrip('.')}" if path else "its data"
        super().__init__(f"{subject} {problem}")
        self.problem, self.path = problem, path


def under(step: str | int, function: typing.Callable[..., Any], *arguments: Any) -> Any:
    """Calls a function for a field or an item, and adds that step to the path of any error."""
    try:
        return function(*arguments)
    except MismatchError as error:
        raise MismatchError(error.problem, step, *error.path) from None
    except RecursionError:
        raise MismatchError("is nested too deeply, or contains itself", step) from None
    except Exception:
        raise MismatchError("does not match its annotation", step) from None


def respellings(
    fields: Iterable[str], keys: Iterable[str], exact: Collection[str]
) -> dict[str, str]:
    """Finds the keys of absent fields, ignoring case, ``_`` and ``-``; returns them by field.

    The keys in ``exact`` belong to other fields. An ambiguous match raises MismatchError.
    """
    candidates: dict[str, list[str]] = {}
    for key in keys:
        if key not in exact:
            candidates.setdefault(key.translate(_FOLD), []).append(key)
    found: dict[str, str] = {}
    for field in fields:
        for key in candidates.get(field.translate(_FOLD), ()):
            if field in found:
                raise MismatchError("matches two names that differ only in spelling", field)
            if key in found.values():
                raise MismatchError("matches the same name as another field", field)
            found[field] = key
    return found


def field_type(cls: Any, name: str, default: Any = None) -> Any:
    """Returns a field's type. If it is unknown, returns ``default`` or else raises TypeError."""
    try:
        owner = next((base for base in cls.__mro__ if name in _own_annotations(base)), None)
        if owner is None:
            return Any
        hint = _own_annotations(owner)[name]
        # A field's default must not hide a type of the same name, as in `date: date = None`.
        scope: dict[str, Any] = {"typing": typing, "__union__": Union, **vars(owner)}
        scope[owner.__name__] = owner
        scope.update(getattr(sys.modules.get(owner.__module__), "__dict__", {}))
        scope.update({p.__name__: p for p in getattr(owner, "__type_params__", ())})
        if isinstance(text := getattr(hint, "__forward_arg__", hint), str):
            hint = ast.unparse(_Unions().visit(ast.parse(text, mode="eval")))
        holder = type("Holder", (), {"__annotations__": {name: hint}})
        return get_type_hints(holder, scope, scope)[name]
    except Exception as error:  # Annotations may be any expression.
        if default is not None:
            return default
        raise TypeError(
            f"the type of {cls.__name__}.{name} is unknown at run time ({error}); define or import"
            " it at the top of the module, or use Any"
        ) from None


def signature(function: Any, *, follow_wrapped: bool = True) -> inspect.Signature:
    """Returns a signature, even if its annotations have names that only type checkers import."""
    return inspect.signature(
        function, follow_wrapped=follow_wrapped, annotation_format=annotationlib.Format.FORWARDREF
    )


def _own_annotations(cls: Any) -> Any:
    # Reading __annotations__ evaluates all of them, so one unknown name would hide the others.
    return annotationlib.get_annotations(cls, format=annotationlib.Format.FORWARDREF)


class _Unions(ast.NodeTransformer):
    """Rewrites ``X | Y``, which Python cannot evaluate if a member is quoted."""

    def visit_BinOp(self, node: ast.BinOp) -> ast.AST:
        self.generic_visit(node)
        union = ast.Subscript(ast.Name("__union__"), ast.Tuple([node.left, node.right]))
        return union if isinstance(node.op, ast.BitOr) else node


def members(hint: Any) -> tuple[Any, ...]:
    """Returns the types that an annotation allows, behind unions, aliases and NewType."""
    origin, args = get_origin(hint), get_args(hint)
    alias: Any = origin or hint
    if origin is Union:
        return tuple(member for arg in args for member in members(arg))
    if origin is Annotated or getattr(origin, "_name", None) in (
        "Final",
        "Required",
        "NotRequired",
    ):
        return members(args[0])
    if hasattr(hint, "__supertype__"):
        return members(hint.__supertype__)
    if type(alias).__name__ == "TypeAliasType":
        value: Any = alias.__value__
        given = dict(zip(alias.__type_params__, args))
        if given and hasattr(value, "__parameters__") and value.__parameters__:
            value = value[tuple(given[parameter] for parameter in value.__parameters__)]
        return members(given.get(value, value) if isinstance(value, typing.TypeVar) else value)
    return (type(None) if hint is None else unfrozen(hint),)


def unfrozen(cls: Any) -> Any:
    """Returns the real class if freezegun has replaced ``date`` or ``datetime`` in every module."""
    return cls.__base__ if getattr(cls, "__module__", None) == "freezegun.api" else cls
