"""Detects a callback that returned without running its body."""

from types import AsyncGeneratorType, GeneratorType


def reject_generator(result: object) -> None:
    if type(result) in (GeneratorType, AsyncGeneratorType):
        raise TypeError("a callback returned a generator, which never runs; remove its yield")
