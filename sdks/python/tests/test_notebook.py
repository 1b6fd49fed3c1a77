"""The example notebook runs in a Jupyter kernel."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

from conftest import TIMEOUT_S

NOTEBOOK = Path(__file__).resolve().parents[3] / "examples" / "python" / "clinic.ipynb"


def outputs_of(notebook: Path) -> list[Any]:
    cells = json.loads(notebook.read_text(encoding="utf-8"))["cells"]
    return [output for cell in cells for output in cell.get("outputs", [])]


def test_notebook(tmp_path: Path) -> None:
    """It is stored without outputs, and shows the past, a chart and the accesses when it runs."""
    assert not outputs_of(NOTEBOOK)
    copy = Path(shutil.copy(NOTEBOOK, tmp_path))
    # The user's kernels and settings must not apply, and the home directory must not change.
    names = "IPYTHONDIR", "JUPYTER_DATA_DIR", "JUPYTER_CONFIG_DIR", "MPLCONFIGDIR"
    environment = {**os.environ, **dict.fromkeys(names, str(tmp_path))}
    environment.pop("MPLBACKEND", None)
    execute = [sys.executable, "-c", "from nbclient.cli import main; main()", "--inplace"]
    command = [*execute, f"--startup_timeout={TIMEOUT_S}", str(copy)]
    subprocess.run(command, cwd=tmp_path, env=environment, timeout=TIMEOUT_S, check=True)

    outputs = outputs_of(copy)
    assert not any("Warning" in "".join(output.get("text", [])) for output in outputs)
    results = [output["data"] for output in outputs if "data" in output]
    first, past, _, report = (" ".join("".join(data["text/plain"]).split()) for data in results)
    assert "patient/0 2026-01-01 09:00:00+00:00 north 15" in first
    assert past.endswith("cardiology 45 38 north 90 90 south 45 52")
    assert "image/png" in results[2]
    assert "analyst capacity planning" in report
