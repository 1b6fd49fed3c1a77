"""Starts servers and other programs. Each runs until its ExitStack closes."""

import os
import pwd
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import psycopg

from kimberlite import Client
from settings import Settings

TOKEN = "the-token-of-the-features-benchmark"
START_TIMEOUT_S = 60
CALL_TIMEOUT_MS = 300_000

# Durability keeps its defaults. No maintenance or checkpoint counts against PostgreSQL, and neither
# do parallel workers and JIT compilation, which would add CPU time at these sizes.
POSTGRES_SETTINGS = [
    "--listen_addresses=127.0.0.1",
    "--unix_socket_directories=",
    "--shared_buffers=512MB",
    "--work_mem=64MB",
    "--random_page_cost=1.1",
    "--autovacuum=off",
    "--max_wal_size=16GB",
    "--checkpoint_timeout=1h",
    "--full_page_writes=off",
    "--max_parallel_workers_per_gather=0",
    "--jit=off",
]

type Command = Sequence[str | Path]


@dataclass(frozen=True)
class Database:
    """A running server, or several that replicate. Commas separate their addresses."""

    address: str
    pids: list[int]


def run(command: Command, text: str = "", user: int | None = None) -> str:
    """Runs a program to its end with `text` as its input, and returns its output."""
    done = subprocess.run(command, input=text, capture_output=True, text=True, user=user, cwd="/")
    if done.returncode != 0:
        raise RuntimeError(f"{' '.join(map(str, command))} failed: {done.stderr}")
    return done.stdout


def run_into(command: Command, output: Path) -> None:
    """Runs a program to its end with a file as its standard output."""
    with output.open("wb") as file:
        done = subprocess.run(command, stdout=file, stderr=subprocess.PIPE, text=True)
    if done.returncode != 0:
        raise RuntimeError(f"{' '.join(map(str, command))} failed: {done.stderr}")


def free_addresses(count: int) -> list[str]:
    with ExitStack() as stack:
        # They are open together, so that no port is chosen twice.
        sockets = [
            stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)
        ]
        return [f"127.0.0.1:{listener.getsockname()[1]}" for listener in sockets]


def wait_for(what: str, condition: Callable[[], bool], timeout_s: float = START_TIMEOUT_S) -> None:
    deadline = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"{what} takes more than {timeout_s} seconds")
        time.sleep(0.02)


class Server:
    """A server process that logs to a file."""

    def __init__(
        self,
        stack: ExitStack,
        command: Command,
        log: Path,
        user: int | None = None,
        stop: signal.Signals = signal.SIGKILL,
    ) -> None:
        self.log = log
        with log.open("w") as file:
            self.process = subprocess.Popen(command, stdout=file, stderr=file, user=user, cwd="/")
        stack.callback(self.process.wait)
        stack.callback(self.process.send_signal, stop)

    def wait_until(self, is_ready: Callable[[], bool]) -> None:
        def has_started() -> bool:
            if self.process.poll() is not None:
                raise RuntimeError(f"a server does not start: {self.log.read_text()}")
            return is_ready()

        wait_for("starting a server", has_started)


class Coprocess:
    """A program that responds to each line of its input with one line."""

    def __init__(self, stack: ExitStack, command: Command) -> None:
        pipe = subprocess.PIPE
        self.process = stack.enter_context(
            subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True)
        )

    def request(self, line: str) -> str:
        assert self.process.stdin is not None and self.process.stdout is not None
        print(line, file=self.process.stdin, flush=True)
        response: str = self.process.stdout.readline()
        if not response:
            raise RuntimeError(f"{self.process.args!r} has exited")
        return response.strip()


def launch_kimberlite(
    stack: ExitStack, settings: Settings, folder: Path, address: str, config: str
) -> Server:
    """Every server has removal enabled, so each subject's events get their own blocks."""
    folder.mkdir(exist_ok=True)
    file = folder / "server.toml"
    file.write_text(
        f'listen = ["{address}"]\ndata_dir = "data"\ntenants = [1, 2]\n'
        f"[removal]\nenabled = true\n[log]\nlevel = 'warn'\n{config}"
    )
    program = settings.programs / "kimberlite-server"
    rights = ["--name=bench", "--role=admin", "--tenants=*", "--allow-removal"]
    run([program, "token", "--config", file, "--add", "--token-stdin", *rights], TOKEN)
    run([program, "init", "--config", file])
    # A scrub's CPU time would count as that of the calls.
    flags = ["--scrub-mib-per-second=0", f"--port-file={folder / 'port'}"]
    return Server(stack, [program, "--config", file, *flags], folder / "server.log")


def start_kimberlite(
    stack: ExitStack, settings: Settings, folder: Path, config: str = ""
) -> Database:
    [address] = free_addresses(1)
    server = launch_kimberlite(stack, settings, folder, address, config)
    server.wait_until((folder / "port").exists)
    return Database(address, [server.process.pid])


def start_cluster(stack: ExitStack, settings: Settings, folder: Path) -> Database:
    """Starts three members, and waits until all of them vote."""
    folder.mkdir()
    certificate = folder / "member.pem"
    key = folder / "member.key"
    request = (
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=member "
        "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
    )
    run([*request.split(), "-out", certificate, "-keyout", key])
    free = free_addresses(6)
    addresses = free[:3]
    links = free[3:]
    members = {}
    for number, (address, link) in enumerate(zip(addresses, links, strict=True)):
        config = (
            f"[cluster]\nmembers = {links}\naddress = '{link}'\nkey_file = '{key}'\n"
            f"certificate_file = '{certificate}'\nca_file = '{certificate}'\n"
        )
        own = folder / str(number)
        members[own] = launch_kimberlite(stack, settings, own, address, config)
    for own, member in members.items():
        member.wait_until((own / "port").exists)
    cluster = Database(",".join(addresses), [member.process.pid for member in members.values()])
    status = cli_command(settings, cluster, ["cluster", "status", "--format=ndjson"])
    wait_for("forming the cluster", lambda: run(status).count('"follower"') == 2)
    return cluster


def cli_command(settings: Settings, database: Database, arguments: Command) -> Command:
    token_file = settings.folder / "token"
    if not token_file.exists():
        token_file.touch(0o600)
        token_file.write_text(TOKEN)
    connection = [f"--address={database.address}", f"--token-file={token_file}"]
    return [settings.programs / "kimberlite", *arguments, *connection]


def connect(stack: ExitStack, database: Database, tenant: int = 1) -> Client:
    addresses = database.address.split(",")
    client = Client.connect(addresses, tenant, TOKEN, timeout_ms=CALL_TIMEOUT_MS)
    return stack.enter_context(client)


def postgres_program(name: str) -> Path:
    """Debian leaves PostgreSQL's programs out of PATH, which may also link to only some of them."""
    debian = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"), reverse=True)
    for initdb in [shutil.which("initdb"), *debian]:
        if initdb is not None:
            return Path(initdb).resolve().with_name(name)
    raise RuntimeError("initdb was not found; install PostgreSQL")


def launch_postgres(stack: ExitStack, data: Path, create: Sequence[str]) -> Database:
    """`create` is the program that fills the data directory, with its arguments."""
    # PostgreSQL does not run as root.
    user = pwd.getpwnam("postgres").pw_uid if os.geteuid() == 0 else None
    data.mkdir(0o700)
    if user is not None:
        shutil.chown(data, user)
    run([postgres_program(create[0]), "-D", data, *create[1:]], user=user)
    [address] = free_addresses(1)
    port = address.rpartition(":")[2]
    command: Command = [postgres_program("postgres"), "-D", data, "-p", port, *POSTGRES_SETTINGS]
    # Unlike SIGKILL, this signal also ends the children and frees the shared memory.
    server = Server(stack, command, data.with_suffix(".log"), user, signal.SIGQUIT)
    url = f"postgresql://bench@{address}/postgres"
    server.wait_until(lambda: psycopg.pq.PGconn.ping(url.encode()) == psycopg.pq.Ping.OK)
    return Database(url, [server.process.pid])


def start_postgres(stack: ExitStack, data: Path) -> Database:
    flags = ["--auth=trust", "--username=bench", "--encoding=UTF8", "--no-locale", "--no-sync"]
    return launch_postgres(stack, data, ["initdb", *flags])


def add_standbys(stack: ExitStack, primary: Database, folder: Path) -> Database:
    """Starts two copies. From then on, a commit waits until one of them has synced it."""
    copy = ["pg_basebackup", "--write-recovery-conf", "--checkpoint=fast", "-d", primary.address]
    pids = list(primary.pids)
    for name in ["standby-1", "standby-2"]:
        pids += launch_postgres(stack, folder / name, copy).pids
    with psycopg.connect(primary.address, autocommit=True) as connection:
        connection.execute("ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (*)'")
        connection.execute("SELECT pg_reload_conf()")
        ready = (
            "SELECT FROM pg_stat_replication WHERE sync_state = 'quorum' AND state = 'streaming'"
        )
        wait_for("starting the standbys", lambda: connection.execute(ready).rowcount == 2)
    return Database(primary.address, pids)


def start_umadb(stack: ExitStack, folder: Path) -> Database:
    """UmaDB syncs its file before it acknowledges an append, and has no setting for that."""
    folder.mkdir()
    [address] = free_addresses(1)
    program = [sys.executable, "-c", "from umadb.umadb_server_cli import main; main()"]
    flags = ["--listen", address, "--db-path", str(folder)]
    server = Server(stack, [*program, *flags], folder.with_suffix(".log"))

    def is_listening() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", int(address.rpartition(":")[2]))) == 0

    server.wait_until(is_listening)
    return Database(f"http://{address}", [server.process.pid])
