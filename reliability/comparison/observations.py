"""The input and the output of one section's run with one build."""

import json
from collections.abc import Callable, Iterable
from dataclasses import asdict, dataclass, field
from pathlib import Path
from random import Random

ROW_SEPARATOR = " | "


@dataclass
class Answer:
    """The outcome of one case."""

    accepted: bool
    text: str
    """The result, or the error."""
    parts: list[str] = field(default_factory=list)
    """Smaller cases that this one contains. If one of them differs, only that one is reported."""


@dataclass
class Observations:
    """The answers by case, and the counts by step and metric."""

    answers: dict[str, Answer] = field(default_factory=dict)
    costs: dict[str, dict[str, int]] = field(default_factory=dict)
    lacking: dict[str, str] = field(default_factory=dict)
    """The features that the build lacks, with the error that shows it."""

    def record(self, case: str, run: Callable[[], str], parts: Iterable[str] = ()) -> Answer:
        """Runs a case, and stores its result or its error."""
        try:
            answer = Answer(True, run(), list(parts))
        except Exception as error:
            answer = Answer(False, describe(error), list(parts))
        self.answers[case] = answer
        return answer

    def try_feature(self, feature: str, use: Callable[[], object]) -> bool:
        """Returns whether the build has a feature, and records it otherwise."""
        try:
            use()
        except Exception as error:
            self.lacking[feature] = describe(error)
        return feature not in self.lacking

    def save(self, path: Path) -> None:
        path.write_text(json.dumps(asdict(self), indent=1))

    @staticmethod
    def load(path: Path) -> Observations:
        stored = json.loads(path.read_text())
        answers = {case: Answer(**answer) for case, answer in stored["answers"].items()}
        return Observations(answers, stored["costs"], stored["lacking"])


@dataclass(frozen=True)
class Side:
    """One build's run of a section."""

    programs: Path
    """The directory of the build's server and CLI."""
    directory: Path
    """An empty directory for this run."""
    shared: Path
    """A directory in which a run can leave files for the section's next run."""
    seed: int

    def random(self, purpose: str) -> Random:
        """Returns a generator that yields the same values for both builds."""
        return Random(f"{self.seed} {purpose}")


def describe(error: Exception) -> str:
    return f"{type(error).__name__}: {error}"
