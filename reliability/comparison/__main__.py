"""Runs the sections with both builds, and prints what differs.

KIMBERLITE_SEED selects the work, and KIMBERLITE_SECTIONS the sections, as in `sql,costs`.
"""

import argparse
import os
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from comparison import differences, judge
from comparison.observations import Observations

PACKAGE = Path(__file__).resolve().parent
DEFAULT_SEED = 1
PRINTED_FAILURES = 25


@dataclass(frozen=True)
class Section:
    """The functions that run, in order. Each build's last one supplies its observations."""

    runs: tuple[tuple[str, str], ...] = (("old", "observe"), ("new", "observe"))
    min_accepted: float = 0.0
    """The share of the cases that the old build must accept for the comparison to count."""


# The longest come first.
SECTIONS = {
    "joins": Section(),
    "sql": Section((("old", "prepare"), ("old", "observe"), ("new", "observe")), 0.5),
    "costs": Section(),
    "misreading": Section((("old", "prepare"), ("new", "use"), ("old", "reopen"))),
    "backups": Section(),
    "codec": Section(min_accepted=0.15),
    "clients": Section(min_accepted=0.5),
}


@dataclass(frozen=True)
class Build:
    programs: Path
    sources: Path

    def environment(self) -> dict[str, str]:
        return {
            **{name: value for name, value in os.environ.items() if "KIMBERLITE" not in name},
            "KIMBERLITE_LIBRARY": str(self.programs / "libkimberlite_ffi.so"),
            "PYTHONPATH": f"{self.sources}/sdks/python/src:{PACKAGE.parent}",
            # The order of a set's items must not differ between the processes.
            "PYTHONHASHSEED": "0",
        }


@dataclass(frozen=True)
class Comparison:
    builds: dict[str, Build]
    seed: int
    output: Path

    def observe(self, name: str) -> None:
        """Writes each build's observations of a section to the output directory."""
        with tempfile.TemporaryDirectory(dir=self.output) as shared:
            for side, function in SECTIONS[name].runs:
                build, file = self.builds[side], self.output / f"{name}-{side}.json"
                command = [sys.executable, "-m", "comparison.side", f"{name}.{function}"]
                command += [str(build.programs), shared, str(self.seed), str(file)]
                if code := subprocess.run(command, env=build.environment()).returncode:
                    raise ChildProcessError(f"{function} exited with {code} for the {side} build")

    def judge(self, name: str) -> judge.Verdict:
        old, new = (Observations.load(self.output / f"{name}-{s}.json") for s in ("old", "new"))
        if name == "misreading":
            return judge.misreading(old, new)
        listed = differences.load(PACKAGE / "differences.toml", list(SECTIONS))
        listed = [entry for entry in listed if entry.section == name]
        # Another seed may not generate the cases that an entry is for.
        is_complete = self.seed == DEFAULT_SEED
        return judge.section(old, new, listed, SECTIONS[name].min_accepted, is_complete)

    def run(self, name: str) -> bool:
        """Prints a section's verdict, and returns whether it passed."""
        started = time.monotonic()
        try:
            self.observe(name)
            verdict = self.judge(name)
        except ChildProcessError as error:
            verdict = judge.Verdict(failures=[str(error)])
        failures = [f"FAILED {failure}" for failure in verdict.failures]
        report = self.output / f"{name}.txt"
        report.write_text("\n".join([*verdict.notes, *failures, ""]))
        lines = [f"--- {name}, seed {self.seed}: {time.monotonic() - started:.0f} s"]
        lines += verdict.notes + failures[:PRINTED_FAILURES]
        if len(failures) > PRINTED_FAILURES:
            lines.append(f"{report} has all {len(failures)} failures")
        print("\n".join(lines), flush=True)
        return not failures


def main() -> None:
    parser = argparse.ArgumentParser(prog="comparison", description=__doc__)
    parser.add_argument("--output", required=True, type=Path, help="a directory for the results")
    for side in "--old", "--new":
        parser.add_argument(
            side, required=True, nargs=2, type=Path, metavar=("PROGRAMS", "SOURCES")
        )
    arguments = parser.parse_args()
    names = os.environ.get("KIMBERLITE_SECTIONS", ",".join(SECTIONS)).split(",")
    if not SECTIONS.keys() >= set(names):
        parser.error(f"KIMBERLITE_SECTIONS takes these names: {','.join(SECTIONS)}")
    seed = os.environ.get("KIMBERLITE_SEED", str(DEFAULT_SEED))
    if not seed.isdecimal():
        parser.error("KIMBERLITE_SEED must be a number")
    builds = {"old": Build(*arguments.old), "new": Build(*arguments.new)}
    comparison = Comparison(builds, int(seed), arguments.output)
    with ThreadPoolExecutor(2) as pool:
        passed = list(pool.map(comparison.run, names))
    if failed := [name for name, has_passed in zip(names, passed, strict=True) if not has_passed]:
        sys.exit(f"the builds differ in these sections: {', '.join(failed)}")


if __name__ == "__main__":
    main()
