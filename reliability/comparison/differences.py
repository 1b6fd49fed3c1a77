"""Reads differences.toml, which lists the intended differences from each old commit."""

import re
import tomllib
from dataclasses import dataclass, replace
from pathlib import Path

from comparison.observations import ROW_SEPARATOR, Answer


@dataclass(frozen=True)
class Correction:
    """Cases whose old result was wrong. The patterns are regular expressions."""

    section: str
    case: str
    old: str
    new: str
    wrong_result: str
    is_inherited: bool = False
    """Whether it is listed for a later commit, so that the old build may lack the fault."""

    def __post_init__(self) -> None:
        if not self.wrong_result.strip():
            raise ValueError("a correction must describe the wrong result")
        if sum(not re.search(pattern, "x") for pattern in (self.case, self.old, self.new)) < 2:
            raise ValueError(f"two of case, old and new must be specific: {self.wrong_result}")

    def matches(self, case: str, old: Answer, new: Answer) -> bool:
        """Whether the case matches, and both patterns match one row that differs."""
        before, after = old.text.split(ROW_SEPARATOR), new.text.split(ROW_SEPARATOR)
        if len(before) != len(after):
            before, after = [old.text], [new.text]
        return re.search(self.case, case) is not None and any(
            a != b and re.search(self.old, a) and re.search(self.new, b)
            for a, b in zip(before, after, strict=True)
        )


@dataclass(frozen=True)
class Rise:
    """A cost that may rise, up to `factor` times the old count plus `plus`."""

    section: str
    step: str
    metric: str
    reason: str
    factor: float = 1.0
    plus: int = 0
    is_inherited: bool = False

    def __post_init__(self) -> None:
        if not self.reason.strip() or re.search(self.step, "x"):
            raise ValueError("a rise must name its steps and give a reason")

    def allows(self, step: str, metric: str, old: int, new: int) -> bool:
        is_named = metric == self.metric and re.search(self.step, step) is not None
        return is_named and new <= old * self.factor + self.plus


Difference = Correction | Rise
KINDS: dict[str, type[Difference]] = {"correction": Correction, "rise": Rise}


def load(path: Path, commit: str, sections: list[str]) -> list[Difference]:
    """Validates the whole file, and returns the entries for one commit and the later ones."""
    found: list[Difference] = []
    is_reached = False
    for prefix, tables in tomllib.loads(path.read_text()).items():
        is_own = commit.startswith(prefix)
        is_reached |= is_own
        for kind, entries in tables.items():
            for fields in entries:
                try:
                    entry = KINDS[kind](**fields)
                    if entry.section not in sections:
                        raise ValueError(f"there is no section {entry.section!r}")
                except (KeyError, TypeError, ValueError, re.error) as error:
                    raise ValueError(f"{path}: [[{prefix}.{kind}]] is invalid: {error}") from None
                if is_reached:
                    found.append(replace(entry, is_inherited=not is_own))
    return found
