"""Reads from docs/guides/upgrading.md which features prevent going back to a release."""

import re
import subprocess
from dataclasses import dataclass
from pathlib import Path

HEADING = "Go back to an earlier release"


@dataclass(frozen=True)
class Release:
    history: list[str]
    """The release's commit, followed by its ancestors."""
    version: tuple[int, ...]

    @staticmethod
    def of(commit: str, programs: Path) -> "Release":
        directory = Path(__file__).parent
        history = subprocess.check_output(["git", "rev-list", commit], cwd=directory, text=True)
        version = subprocess.check_output([programs / "kimberlite-server", "--version"], text=True)
        return Release(history.split(), _version(version.split()[1]))

    def is_at_least(self, cell: str) -> bool:
        """Compares this release with the commit or version at the start of a table cell."""
        if version := re.match(r"`?(\d+\.\d+\.\d+)", cell):
            return self.version >= _version(version[1])
        if commit := re.match(r"`([0-9a-f]{7,40})`", cell):
            return any(ancestor.startswith(commit[1]) for ancestor in self.history)
        raise ValueError(f"under {HEADING!r}, {cell!r} starts with neither a commit nor a version")


def obstacles(page: str, release: Release) -> list[str]:
    """Returns the page's descriptions of the features that the release cannot open."""
    rows = re.findall(r"^\|(.*?)\|(.*?)\|", _section(page, HEADING), re.MULTILINE)[2:]
    if rows:
        return [feature for feature, oldest in rows if not release.is_at_least(oldest.strip())]
    # The pages of the first five releases have no table, but notes for each release.
    notes = _section(page, f"From commit {release.history[0][:8]}").split("\n- ")
    return [note for note in (" ".join(n.split()) for n in notes) if "cannot open" in note]


def _section(page: str, heading: str) -> str:
    return page.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]


def _version(text: str) -> tuple[int, ...]:
    return tuple(map(int, text.split(".")))
