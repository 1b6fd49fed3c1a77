"""Runs a build's server and CLI on loopback, and reads the server's counters from outside."""

import http.client
import os
import re
import socket
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from kimberlite import Client

TOKEN = "comparison-" + "0123456789abcdef" * 2
SEGMENT_BYTES = 32 << 20
TIMEOUT_S = 300
COMMON_SECTIONS = {
    "removal": "enabled = true\nbytes_per_second = 2000000000",
    "storage": f"segment_bytes = {SEGMENT_BYTES}",
}


def wait_until(what: str, condition: Callable[[], object], pause_s: float = 0.1) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {TIMEOUT_S} s for {what}")
        time.sleep(pause_s)


def run(*command: object, directory: Path, stdin: str = "") -> str:
    words = [str(word) for word in command]
    done = subprocess.run(
        words, cwd=directory, input=stdin, capture_output=True, text=True, timeout=TIMEOUT_S
    )
    if done.returncode:
        raise ChildProcessError(f"{' '.join(words[:2])} failed: {done.stderr}")
    return done.stdout


def create_certificates(directory: Path) -> None:
    """Writes ca.pem, and member.pem with member.key for 127.0.0.1."""
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
    member = (
        "-CA ca.pem -CAkey ca.key -addext subjectAltName=IP:127.0.0.1 "
        "-addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth,clientAuth"
    )
    for name, options in ("ca", ""), ("member", member):
        files = f"-subj /CN={name} -keyout {name}.key -out {name}.pem"
        run(*f"{request} {files} {options}".split(), directory=directory)


def cluster_section(address: int, listen: int, members: list[int]) -> str:
    return (
        f'address = "127.0.0.1:{address}"\nlisten = "127.0.0.1:{listen}"\n'
        f"members = {[f'127.0.0.1:{port}' for port in members]}\n"
        'certificate_file = "member.pem"\nkey_file = "member.key"\nca_file = "ca.pem"\n'
        "election_timeout_ms = 2000"
    )


def reserve_port() -> int:
    """Returns a port that the kernel will not assign to another socket for about a minute."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port: int = listener.getsockname()[1]
        # Closing the accepted side first leaves the port in TIME_WAIT, where a server can bind it.
        with socket.create_connection(("127.0.0.1", port)):
            listener.accept()[0].close()
    return port


class Server:
    """A server with the data directory `name`, which is killed when its `with` block ends."""

    def __init__(self, programs: Path, directory: Path, name: str = "data", **sections: str):
        self.programs, self.directory, self.name = programs, directory, name
        self.data, self.log = directory / name, directory / f"{name}.log"
        self.sections = COMMON_SECTIONS | sections
        self.port, self.admin_port = reserve_port(), reserve_port()
        self.address = f"127.0.0.1:{self.port}"
        self.process: subprocess.Popen[bytes] | None = None
        words = ["token", "--name", "admin", "--role", "admin", "--tenants", "*", "--allow-removal"]
        server = programs / "kimberlite-server"
        printed = run(server, *words, "--token-stdin", directory=directory, stdin=TOKEN)
        self._token = printed[printed.index("[[token]]\n") :]

    def __enter__(self) -> Server:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop(kill=True)

    def spawn(self) -> None:
        """Starts the process with an empty log, after `init` if it has no data directory."""
        lines = [f'data_dir = "{self.name}"', f'listen = ["{self.address}"]', "tenants = [1, 2]"]
        lines.append(f'[admin]\nlisten = ["127.0.0.1:{self.admin_port}"]')
        lines += [f"[{name}]\n{text}" for name, text in self.sections.items()]
        config = self.directory / f"{self.name}.toml"
        config.write_text("\n".join([*lines, self._token]))
        command = [f"{self.programs}/kimberlite-server", "--config", str(config)]
        if not (self.directory / self.name).exists():
            run(command[0], "init", *command[1:], directory=self.directory)
        with self.log.open("w") as log:
            command += ["--scrub-mib-per-second", "0"]
            self.process = subprocess.Popen(command, stdout=log, stderr=log)

    def start(self) -> None:
        self.spawn()
        wait_until("the server", self.is_ready)

    def stop(self, kill: bool = False) -> None:
        if self.process:
            self.process.kill() if kill else self.process.terminate()
            self.process.wait(TIMEOUT_S)
            self.process = None

    def is_ready(self) -> bool:
        assert self.process
        if self.process.poll() is not None:
            raise ChildProcessError(f"the server exited: {self.log.read_text().splitlines()[-1:]}")
        return bool(self._page("/readyz"))

    def connect(self, tenant: int = 1) -> Client:
        return Client.connect([self.address], tenant, TOKEN, timeout_ms=TIMEOUT_S * 1000)

    def cli(self, *words: object, online: bool = False) -> str:
        target = ["--address", self.address, "--token", TOKEN] if online else []
        return run(self.programs / "kimberlite", *words, *target, directory=self.directory)

    def metrics(self) -> dict[str, float]:
        """Returns the metrics without their prefix, each summed over its labels."""
        sums: dict[str, float] = {}
        pattern = r"^kimberlite_(\w+)(?:\{.*\})? (\S+)$"
        for name, value in re.findall(pattern, self._page("/metrics"), re.MULTILINE):
            sums[name] = sums.get(name, 0) + float(value)
        return sums

    def io(self) -> tuple[int, int]:
        """Returns the bytes that the process has read and written, including cached ones."""
        assert self.process
        counters: Any = Path(f"/proc/{self.process.pid}/io").read_text().split()
        return int(counters[1]), int(counters[3])

    def settle(self) -> None:
        """Waits until the process has had no I/O and no runnable thread for ten checks in a row."""
        history: list[tuple[int, int]] = []

        def is_idle() -> bool:
            if self._is_running():
                history.clear()
            history.append(self.io())
            return len(history) >= 10 and sum(history[-1]) - sum(history[-10]) < 4096

        wait_until("the end of the background work", is_idle, pause_s=0.02)

    def _is_running(self) -> bool:
        assert self.process
        tasks = f"/proc/{self.process.pid}/task"
        try:
            states = [Path(tasks, task, "stat").read_text() for task in os.listdir(tasks)]
        except OSError:
            # A thread has just exited.
            return True
        return any(state.rpartition(") ")[2][0] in "RD" for state in states)

    def _page(self, path: str) -> str:
        connection = http.client.HTTPConnection("127.0.0.1", self.admin_port, timeout=TIMEOUT_S)
        try:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.read().decode() if response.status == http.HTTPStatus.OK else ""
        except OSError, http.client.HTTPException:
            return ""
        finally:
            connection.close()
