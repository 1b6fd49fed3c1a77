"""Clients that are generated from the OpenAPI document, against a server.

These tests download the generators, so they run only by name: `cargo xtask test http-clients`.
Each program in test-fixtures/http-clients prints a report of its calls.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from http_server import TOKEN, call, serve
from test_tutorial import ROOT

OAPI_CODEGEN = "github.com/oapi-codegen/oapi-codegen/v2/cmd/oapi-codegen@v2.9.0"
OAPI_RUNTIME = "github.com/oapi-codegen/runtime@v1.10.1"
OPENAPI_GENERATOR = "org.openapitools:openapi-generator-cli:7.27.0"
MAVEN = "mvn --batch-mode --quiet org.apache.maven.plugins:maven-dependency-plugin:3.8.1"
PROGRAMS = ROOT / "test-fixtures/http-clients"
DATA = {"name": "Müller 😀", "big": 9007199254740993, "list": [1.5, None, True]}
REPORT = {
    "stream": [True, "ward/Müller 7", "PHI"],
    "offsets": ["0", "1", "3"],
    "conflict": [409, "EVENT_ID_CONFLICT", 0, "ü"],
    "missing": ["OFFSET_OUT_OF_RANGE", "4"],
    "data": [DATA, "Åsa", [-(2**63)], "/wA="],
    "filtered": [1, "2026-03-01T12:00:00.000000001Z", DATA],
    "rows": [[[0, "Müller 😀", {"int64": "9007199254740993"}, None, 0.5]], [[4]]],
}
GSON_REPORT = [
    ["Müller 😀", 9007199254740993],
    "/wA=",
    [["Müller 😀", {"int64": "9007199254740993"}]],
    "OFFSET_MISMATCH",
]


@pytest.fixture
def origin(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """A server, whose document is openapi.json in the working directory."""
    monkeypatch.chdir(tmp_path)
    with serve(tmp_path) as url:
        Path("openapi.json").write_text(json.dumps(call(f"{url}/v1/openapi.json")))
        yield url


def run(command: str, *arguments: str | Path) -> str:
    words = [*command.split(), *map(str, arguments)]
    done = subprocess.run(words, stdout=subprocess.PIPE, encoding="utf-8", check=False)
    assert done.returncode == 0, done.stdout
    return done.stdout


def test_go(origin: str) -> None:
    """The client of oapi-codegen."""
    shutil.copy(PROGRAMS / "main.go", ".")
    Path("api").mkdir()
    run(f"go run {OAPI_CODEGEN} -generate types,client -package api -o api/api.go openapi.json")
    run("go mod init example.com/clients")
    run(f"go get {OAPI_RUNTIME}")
    run("go mod tidy")
    run("go vet .")
    assert run("gofmt -d main.go") == ""
    assert json.loads(run("go run .", origin, TOKEN)) == REPORT


@pytest.mark.parametrize(
    ("library", "program", "report"),
    [("native", "Main", REPORT), ("okhttp-gson", "GsonMain", GSON_REPORT)],
)
def test_java(origin: str, library: str, program: str, report: object) -> None:
    """The clients of openapi-generator for the JDK's HTTP client, and for its default library."""
    run(f"{MAVEN}:copy -Dartifact={OPENAPI_GENERATOR} -DoutputDirectory=. -Dmdep.stripVersion")
    run(f"java -jar openapi-generator-cli.jar generate -g java --library {library} -i openapi.json")
    run(f"{MAVEN}:copy-dependencies -DincludeScope=compile -DoutputDirectory=lib")
    path = os.pathsep.join(["lib/*", "classes"])
    javac = f"javac -encoding UTF-8 -cp {path} -d classes"
    run(javac, *Path("src/main").rglob("*.java"))
    run(f"{javac} -Xlint:all -Werror", PROGRAMS / f"{program}.java")
    assert json.loads(run(f"java -cp {path} {program}", origin, TOKEN)) == report


def test_python(origin: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """The client of openapi-python-client, which must not skip any part of the document."""
    shutil.copy(PROGRAMS / "main.py", ".")
    monkeypatch.setenv("PYTHONPATH", os.environ["KIMBERLITE_OPENAPI_PYTHON_CLIENT"])
    monkeypatch.setenv("no_proxy", "*")
    # Its default hooks would reformat the client with a ruff on the path.
    Path("config.json").write_text('{"post_hooks": []}')
    flags = "--path openapi.json --config config.json --meta none --output-path generated"
    run("", sys.executable, *f"-m openapi_python_client generate {flags} --fail-on-warning".split())
    config = f"--config={ROOT}/sdks/python/pyproject.toml"
    run("", sys.executable, "-m", "ruff", "check", config, PROGRAMS / "main.py")
    run("", sys.executable, "-m", "ruff", "format", "--check", config, PROGRAMS / "main.py")
    run("", sys.executable, "-m", "mypy", "--strict", "--follow-imports=silent", "main.py")
    assert json.loads(run("", sys.executable, "main.py", origin, TOKEN)) == REPORT
