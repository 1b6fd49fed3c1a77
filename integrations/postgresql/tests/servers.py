"""Private PostgreSQL and Kimberlite servers for the tests."""

from __future__ import annotations

import os
import re
import shutil
import socket
import subprocess
import time
import urllib.request
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import psycopg

from kimberlite import Client

EXTENSION = Path(__file__).resolve().parents[1]
ROOT = EXTENSION.parents[1]
BUILT = Path(os.environ.get("CARGO_TARGET_DIR") or ROOT / "target") / "debug"
PG_CONFIG = os.environ.get("PG_CONFIG", "pg_config")
LONG = os.environ.get("KIMBERLITE_LONG") == "1"
# The deadline of a wait, which only turns a hang into a failure.
TIMEOUT_S = 120
# A leaked query must not time out while a test waits for it to end.
NEVER_MS = 3_600_000
WARNINGS = "-Wall -Wextra -Wmissing-prototypes -Wno-unused-parameter -Werror"
# The flags of each token, which is valid for all tenants.
TOKENS = {
    "admin": "--role admin --allow-removal",
    "reader": "--role reader --require-actor",
    "nurse": "--role writer --grant read:visits --grant append:billing",
    "auditor": "--role auditor",
}


def output_of(*command: object, **options: Any) -> str:
    """Runs a command that must succeed."""
    words = list(map(str, command))
    result = subprocess.run(words, capture_output=True, text=True, timeout=TIMEOUT_S, **options)
    assert result.returncode == 0, f"{words} failed:\n{result.stdout}{result.stderr}"
    return str(result.stdout)


def wait_until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        assert time.monotonic() < deadline, "timed out waiting for the condition"
        time.sleep(0.01)


def reserve_address(cleanup: ExitStack) -> str:
    """Returns an address that refuses connections, and that only our own server can bind."""
    reserved = cleanup.enter_context(socket.socket())
    reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reserved.bind(("127.0.0.1", 0))
    return f"127.0.0.1:{reserved.getsockname()[1]}"


def create_certificate(directory: Path) -> None:
    """Writes member.pem, which is self-signed for 127.0.0.1, and member.key."""
    command = (
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=member"
        " -keyout member.key -out member.pem -addext subjectAltName=IP:127.0.0.1"
        " -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth,clientAuth"
    )
    output_of(*command.split(), cwd=directory)


def _pg_config(name: str) -> Path:
    return Path(output_of(PG_CONFIG, f"--{name}").strip())


class Postgres:
    """A server with the wrapper installed, which needs no change to system directories.

    PostgreSQL finds its files relative to its program. It therefore runs from a copy in a tree of
    links to the installed files.
    """

    def __init__(
        self, cleanup: ExitStack, directory: Path, built: Path = BUILT, *, preload: bool = True
    ) -> None:
        self.directory = directory
        self.programs = _pg_config("bindir")
        self.port = int(reserve_address(cleanup).rpartition(":")[2])
        self._install(built)
        # PostgreSQL refuses to run as root.
        self._user = "nobody" if os.geteuid() == 0 else None
        if self._user:
            shutil.chown(directory, self._user)
        self._run(
            "initdb", "--username=admin", "--auth=trust", "--no-sync", "--no-locale", "-EUTF8"
        )
        settings = (
            f"listen_addresses = '127.0.0.1'\nport = {self.port}\nunix_socket_directories = ''\n"
            "fsync = off\njit = off\nautovacuum = off\ntimezone = UTC\n"
            f"statement_timeout = '{TIMEOUT_S}s'\n"
        )
        if preload:
            settings += "shared_preload_libraries = kimberlite_fdw\n"
        # conda-forge's server cannot be relocated, but version 18 has settings for these paths.
        if int((directory / "data/PG_VERSION").read_text()) >= 18:
            settings += f"dynamic_library_path = '{self._in_tree(_pg_config('pkglibdir'))}'\n"
            settings += f"extension_control_path = '{self._in_tree(_pg_config('sharedir'))}'\n"
        (directory / "data/postgresql.auto.conf").write_text(settings)
        server = self._in_tree(self.programs) / "postgres"
        try:
            self._run("pg_ctl", "start", "--log=log", "-p", str(server))
        except AssertionError as error:
            raise AssertionError(self.log()) from error
        cleanup.callback(self._run, "pg_ctl", "stop", "--mode=immediate")

    def _in_tree(self, path: Path) -> Path:
        return self.directory / "tree" / path.relative_to("/")

    def _install(self, built: Path) -> None:
        for name in "pkglibdir", "sharedir":
            source = _pg_config(name)
            # The wrapper's files go here and into `extension`, and must not replace linked ones.
            for parent in filter(Path.exists, [source, source / "extension"]):
                self._in_tree(parent).mkdir(parents=True)
                for path in parent.iterdir():
                    if not path.name.startswith(("extension", "kimberlite_fdw")):
                        self._in_tree(path).symlink_to(path)
        self._in_tree(self.programs).mkdir(parents=True, exist_ok=True)
        shutil.copy(self.programs / "postgres", self._in_tree(self.programs))

        # The layout is that of the C archive, so the Makefile's default paths are tested.
        archive = self.directory / "archive"
        source = archive / "postgresql"
        shutil.copytree(EXTENSION, source, ignore=shutil.ignore_patterns("tests", ".*", "*o"))
        (archive / "include").mkdir()
        shutil.copy(ROOT / "crates/kimberlite-ffi/kimberlite-ffi.h", archive / "include")
        (archive / "lib").symlink_to(built.resolve())
        # conda-forge's headers expect a header that glibc has since removed, and its
        # default flags need a newer compiler.
        (archive / "include/xlocale.h").write_text("#include <locale.h>\n")
        headers = _pg_config("includedir-server")
        flags = f"-O2 -fno-strict-aliasing -fwrapv -isystem {headers} {WARNINGS}"
        variables = f"PG_CONFIG={PG_CONFIG}", f"DESTDIR={self.directory}/tree", f"CFLAGS={flags}"
        output_of("make", "-j2", "install", "CC=cc", *variables, cwd=source)
        (archive / "lib").unlink()

    def _run(self, program: str, *arguments: str) -> None:
        # The wrapper must not use the server's environment.
        environment = {**os.environ, "KIMBERLITE_TOKEN": "ambient", "PGDATA": "data"}
        command = self.programs / program, *arguments
        output_of(*command, cwd=self.directory, user=self._user, env=environment)

    def url(self, database: str, user: str = "admin") -> str:
        return f"postgresql://{user}@127.0.0.1:{self.port}/{database}"

    def connect(self, database: str, user: str = "admin") -> psycopg.Connection[Any]:
        return psycopg.connect(self.url(database, user), autocommit=True, client_encoding="UTF8")

    def log(self) -> str:
        return (self.directory / "log").read_text(errors="replace")


class Kimberlite:
    """A server, or a cluster, with the tokens of TOKENS. `config` has further TOML sections."""

    def __init__(
        self,
        cleanup: ExitStack,
        directory: Path,
        *,
        members: int = 1,
        config: str = "",
        built: Path = BUILT,
    ) -> None:
        program = built / "kimberlite-server"
        self.addresses, self._admin, links = (
            [reserve_address(cleanup) for _ in range(members)] for _ in range(3)
        )
        self.tokens: dict[str, str] = {}
        for name, flags in TOKENS.items():
            text = output_of(program, "token", "--name", name, "--tenants", "*", *flags.split())
            self.tokens[name] = re.findall(r"kmb_\S+", text)[0]
            config += "\n" + text[text.index("[[token]]") :]
        if members > 1:
            create_certificate(directory)
        self.processes: list[subprocess.Popen[bytes]] = []
        for index, address in enumerate(self.addresses):
            text = (
                f"listen = ['{address}']\ndata_dir = 'data-{index}'\ntenants = [1]\n{config}\n"
                f"[admin]\nlisten = ['{self._admin[index]}']\n[removal]\nenabled = true\n"
                f"[query]\ntimeout_ms = {NEVER_MS}\n"
            )
            if members > 1:
                text += (
                    f"[cluster]\nmembers = {links}\naddress = '{links[index]}'\n"
                    "certificate_file = 'member.pem'\nkey_file = 'member.key'\n"
                    "ca_file = 'member.pem'\n"
                )
            path = directory / f"server-{index}.toml"
            path.write_text(text)
            if index == 0:
                output_of(program, "init", "--config", path)
            log = cleanup.enter_context(path.with_suffix(".log").open("w"))
            process = subprocess.Popen([program, "--config", path], stdout=log, stderr=log)
            self.processes.append(cleanup.enter_context(process))
            cleanup.callback(process.kill)
        wait_until(lambda: all(map(self._is_ready, range(members))))

    def _get(self, member: int, path: str) -> str:
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(f"http://{self._admin[member]}{path}", timeout=TIMEOUT_S) as response:
            return str(response.read().decode())

    def _is_ready(self, member: int) -> bool:
        assert self.processes[member].poll() is None, "the server exited; see its log"
        try:
            self._get(member, "/readyz")
        except OSError as error:
            if isinstance(error, urllib.error.HTTPError):
                error.close()
            return False
        return True

    def metric(self, name: str, member: int = 0, labels: str = "") -> float:
        """Returns the sum of a metric over the series whose labels start with `labels`."""
        pattern = rf"^{name}(?:{{{labels}.*}})? (\S+)$"
        values = re.findall(pattern, self._get(member, "/metrics"), re.M)
        assert values, f"there is no metric {name}"
        return sum(map(float, values))

    def connect(self, tenant: int = 1) -> Client:
        """Connects as the admin, and creates the tenant if it is missing."""
        options: Any = {"timeout_ms": TIMEOUT_S * 1000}
        with Client.connect(self.addresses, 1, self.tokens["admin"], **options) as first:
            first.create_tenant(tenant)
        return Client.connect(self.addresses, tenant, self.tokens["admin"], **options)

    def attach(self, connection: psycopg.Connection[Any], tenant: int = 1) -> None:
        """Creates the foreign server `kimberlite`, with the admin's token for the current user."""
        connection.execute(
            "CREATE EXTENSION kimberlite_fdw;"
            "CREATE SERVER kimberlite FOREIGN DATA WRAPPER kimberlite_fdw"
            f" OPTIONS (addresses '{','.join(self.addresses)}', tenant '{tenant}',"
            f" timeout_ms '{NEVER_MS}');"
            "CREATE USER MAPPING FOR CURRENT_USER SERVER kimberlite"
            f" OPTIONS (token '{self.tokens['admin']}')"
        )
