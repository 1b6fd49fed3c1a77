"""A server with the HTTP API, for the tests of other projects' clients."""

from __future__ import annotations

import json
import subprocess
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import built
from conftest import TIMEOUT_S, wait_until

TOKEN = "http-test-token"


@contextmanager
def serve(folder: Path, options: str = "") -> Iterator[str]:
    """Runs a server in memory, and yields its origin. `options` continues the section `[http]`."""
    (folder / "server.toml").write_text(f"[http]\nenabled = true\n{options}")
    flags = (
        f"--config server.toml --memory --listen 127.0.0.1:0 --port-file port --dev-token {TOKEN}"
    )
    port = folder / "port"
    with subprocess.Popen([built.SERVER, *flags.split(), "--log-level=warn"], cwd=folder) as server:
        try:
            wait_until(lambda: port.exists() and port.read_text().endswith("\n"))
            yield f"http://127.0.0.1:{port.read_text().split()[0].rsplit(':')[-1]}"
        finally:
            server.terminate()
    assert server.returncode == 0


def fetch(url: str, body: bytes | None = None, headers: dict[str, str] | None = None) -> bytes:
    request = urllib.request.Request(
        url, body, {"Authorization": f"Bearer {TOKEN}", **(headers or {})}
    )
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with direct.open(request, timeout=TIMEOUT_S) as response:
        return bytes(response.read())


def call(url: str, body: bytes | None = None, headers: dict[str, str] | None = None) -> Any:
    return json.loads(fetch(url, body, headers))
