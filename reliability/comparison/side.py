"""Runs one function of a section. The environment selects the build's SDK and library."""

import importlib
import logging
import sys
import tempfile
from pathlib import Path

from comparison.observations import Observations, Side


def main(function: str, programs: str, shared: str, seed: str, output: str) -> None:
    # The generated work provokes the SDK's warnings on purpose.
    logging.getLogger("kimberlite").addHandler(logging.NullHandler())
    module, name = function.split(".")
    run = getattr(importlib.import_module(f"comparison.{module}"), name)
    seen = Observations()
    with tempfile.TemporaryDirectory(dir=shared) as directory:
        run(Side(Path(programs), Path(directory), Path(shared), int(seed)), seen)
    seen.save(Path(output))


if __name__ == "__main__":
    main(*sys.argv[1:])
