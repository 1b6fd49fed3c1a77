"""What a run measures, and where."""

from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Settings:
    programs: Path
    folder: Path
    rows: frozenset[str]
    rounds: int
    is_quick: bool
    typescript: Path | None

    def amount[T](self, full: T, quick: T) -> T:
        return quick if self.is_quick else full
