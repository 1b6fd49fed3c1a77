"""Only roles with a grant can query the past, and SET LOCAL is safe behind PgBouncer."""

from __future__ import annotations

import os
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

import psycopg
import pytest
from psycopg.errors import InsufficientPrivilege

from kimberlite import NewEvent
from sandbox import Connection, Sandbox, column, rows
from servers import Kimberlite, Postgres, reserve_address, wait_until

RESEARCH = "SELECT subject FROM research ORDER BY 1"
PRESENT, PAST = ["p1"], ["p1", "p2"]


@pytest.fixture(scope="module", params=["preloaded", "loaded by a query"])
def host(request: pytest.FixtureRequest, postgres: Postgres) -> Iterator[Postgres]:
    """Before the library is loaded, PostgreSQL lets anyone set its parameters."""
    if request.param == "preloaded":
        yield postgres
        return
    with tempfile.TemporaryDirectory() as directory, ExitStack() as cleanup:
        yield Postgres(cleanup, Path(directory), preload=False)


def add_research(box: Sandbox) -> tuple[str, int]:
    """Returns an analyst, and the position before p2 withdrew from the view `research`."""
    box.append("consents", b"{}")
    earlier = box.append("visits", *(NewEvent(b"{}", subject=subject) for subject in PAST))
    box.append("consents", NewEvent(b"{}", subject="p2", type="withdrawn"))
    box.import_tables()
    box.db.execute(
        "CREATE VIEW research WITH (security_barrier) AS SELECT subject FROM visits"
        " WHERE subject NOT IN (SELECT subject FROM consents WHERE type = 'withdrawn');"
        "GRANT CREATE ON SCHEMA public TO PUBLIC"
    )
    return box.add_user("analyst"), earlier


def test_as_of_needs_a_grant(cleanup: ExitStack, host: Postgres, server: Kimberlite) -> None:
    box = Sandbox(cleanup, host, server)
    user, earlier = add_research(box)
    setting = f"kimberlite.as_of = '{earlier}'"
    function = (
        "CREATE OR REPLACE FUNCTION past() RETURNS SETOF text LANGUAGE plpgsql"
        f" SET {setting} AS 'BEGIN RETURN QUERY {RESEARCH}; END'"
    )
    url = host.url(box.database, user)

    def attempt(first: str, query: str = RESEARCH, options: str = "") -> list[str]:
        with psycopg.connect(url, options=options) as session:
            session.execute(first)
            return column(session, query)

    ways = [
        (f"SET {setting}",),
        (f"SET LOCAL {setting}",),
        (f'SET "Kimberlite"."AS_OF" = {earlier}',),
        (f"SELECT set_config('kimberlite.as_of', '{earlier}', true)",),
        (f"{RESEARCH}; SET {setting}",),
        (f"{RESEARCH}; UPDATE pg_settings SET setting = {earlier} WHERE name LIKE '%.as_of'",),
        (function, "SELECT past()"),
        ("SELECT", RESEARCH, f"-c kimberlite.as_of={earlier}"),
    ]
    box.db.execute(f"ALTER DATABASE {box.database} OWNER TO {user}")
    stored = [f"ALTER ROLE {user} SET {setting}", f"ALTER DATABASE {box.database} SET {setting}"]
    for way in [*ways, *((sql,) for sql in stored)]:
        with pytest.raises(psycopg.Error, match="permission denied to set parameter"):
            attempt(*way)
    assert attempt("SET kimberlite.purpose = 'study'") == PRESENT

    box.db.execute(f"GRANT SET ON PARAMETER kimberlite.as_of TO {user}")
    assert [attempt(*way) for way in ways] == [PAST] * len(ways)
    box.db.execute(f"REVOKE SET ON PARAMETER kimberlite.as_of FROM {user}")
    with pytest.raises(InsufficientPrivilege):
        attempt("SELECT", "SELECT past()")

    # A superuser can lend the right to one function, or fix a role's view of the past.
    box.db.execute(f"DROP FUNCTION past; {function} SECURITY DEFINER")
    assert attempt("SELECT", "SELECT past()") == PAST
    assert attempt("SELECT past()") == PRESENT
    box.db.execute(stored[0])
    assert attempt("SELECT") == PAST
    with pytest.raises(InsufficientPrivilege):
        attempt("SET kimberlite.as_of = ''")


def test_a_denied_value_does_not_return(
    cleanup: ExitStack, host: Postgres, server: Kimberlite
) -> None:
    box = Sandbox(cleanup, host, server)
    user, earlier = add_research(box)
    analyst = box.connect(user)
    with pytest.raises(InsufficientPrivilege):
        analyst.execute(f"SET kimberlite.as_of = {earlier}; COMMIT; {RESEARCH}")
    assert column(analyst, RESEARCH) == PRESENT

    # Another value hides this one while the library is loaded.
    analyst = box.connect(user)
    hidden = f"SET kimberlite.as_of = {earlier}; SAVEPOINT s; SET LOCAL kimberlite.as_of = ''"
    with suppress(InsufficientPrivilege):
        analyst.execute(f"BEGIN; {hidden}; {RESEARCH}; ROLLBACK TO s")
    analyst.execute("COMMIT")
    assert column(analyst, RESEARCH) == PRESENT

    # If such a connection is accepted at all, a retry must not return the present instead.
    url, options = host.url(box.database, user), f"-c kimberlite.as_of={earlier}"
    with suppress(psycopg.OperationalError), psycopg.connect(url, options=options) as session:
        for _ in range(2):
            with pytest.raises(InsufficientPrivilege), session.transaction():
                rows(session, RESEARCH)


def test_only_the_purpose_is_open_to_all_roles(box: Sandbox) -> None:
    settings = "SELECT name, context FROM pg_settings WHERE name LIKE 'kimberlite%' ORDER BY 1"
    assert rows(box.db, settings) == [
        ("kimberlite.as_of", "superuser"),
        ("kimberlite.purpose", "user"),
    ]


def start_pgbouncer(cleanup: ExitStack, box: Sandbox, user: str) -> str:
    """Returns the URL of a transaction pool in which all clients share one session."""
    directory = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
    directory.chmod(0o755)
    host, port = reserve_address(cleanup).split(":")
    (directory / "pgbouncer.ini").write_text(
        f"[databases]\npool = host=127.0.0.1 port={box.postgres.port} dbname={box.database}"
        f" user={user}\n[pgbouncer]\nlisten_addr = {host}\nlisten_port = {port}\n"
        "unix_socket_dir =\nauth_type = any\npool_mode = transaction\ndefault_pool_size = 1\n"
    )
    command = [shutil.which("pgbouncer") or "/usr/sbin/pgbouncer", "pgbouncer.ini"]
    # PgBouncer refuses to run as root.
    process = subprocess.Popen(command, cwd=directory, user="nobody" if os.geteuid() == 0 else None)
    cleanup.enter_context(process)
    cleanup.callback(process.kill)

    def is_listening() -> bool:
        assert process.poll() is None, "PgBouncer exited"
        with socket.socket() as probe:
            return probe.connect_ex((host, int(port))) == 0

    wait_until(is_listening)
    return f"postgresql://{user}@{host}:{port}/pool"


def test_set_local_does_not_reach_other_clients_of_pgbouncer(
    cleanup: ExitStack, box: Sandbox
) -> None:
    user, earlier = add_research(box)
    box.db.execute(f"GRANT SET ON PARAMETER kimberlite.as_of TO {user}")
    url = start_pgbouncer(cleanup, box, user)

    def connect() -> Connection:
        return cleanup.enter_context(psycopg.connect(url, autocommit=True, prepare_threshold=None))

    historian, other = connect(), connect()
    with historian.transaction():
        historian.execute(f"SET LOCAL kimberlite.as_of = {earlier}")
        historian.execute("SET LOCAL kimberlite.purpose = 'history'")
        assert column(historian, RESEARCH) == PAST
    assert column(other, RESEARCH) == PRESENT
    purposes = "SELECT purpose FROM _audit WHERE event = 'query_started' ORDER BY id"
    assert column(box.db, purposes) == ["history", "history", None, None]
    # Plain SET shows that the two clients do share a session.
    historian.execute(f"SET kimberlite.as_of = {earlier}")
    assert column(other, RESEARCH) == PAST
