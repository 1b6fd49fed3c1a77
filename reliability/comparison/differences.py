"""Reads differences.toml, which lists the intended differences from the last release."""

import re
import tomllib
from dataclasses import dataclass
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

    def __post_init__(self) -> None:
        if not self.reason.strip() or re.search(self.step, "x"):
            raise ValueError("a rise must name its steps and give a reason")

    def allows(self, step: str, metric: str, old: int, new: int) -> bool:
        is_named = metric == self.metric and re.search(self.step, step) is not None
        return is_named and new <= old * self.factor + self.plus


Difference = Correction | Rise
KINDS: dict[str, type[Difference]] = {"correction": Correction, "rise": Rise}


def load(path: Path, sections: list[str]) -> list[Difference]:
    """Validates the file, and returns its entries."""
    found: list[Difference] = []
    for kind, entries in tomllib.loads(path.read_text()).items():
        for fields in entries:
            try:
                entry = KINDS[kind](**fields)
                if entry.section not in sections:
                    raise ValueError(f"there is no section {entry.section!r}")
            except (KeyError, TypeError, ValueError, re.error) as error:
                raise ValueError(f"{path}: [[{kind}]] is invalid: {error}") from None
            found.append(entry)
    return found
