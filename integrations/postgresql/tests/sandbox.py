"""A Kimberlite tenant and a PostgreSQL database that belong to one test."""

from __future__ import annotations

import itertools
import json
import re
from contextlib import ExitStack
from typing import Any

import psycopg

from kimberlite import DataClass, NewEvent
from servers import Kimberlite, Postgres, output_of, wait_until

Connection = psycopg.Connection[Any]
_numbers = itertools.count(2)


def rows(connection: Connection, sql: str, *params: object) -> list[tuple[Any, ...]]:
    return connection.execute(sql, params or None).fetchall()


def column(connection: Connection, sql: str, *params: object) -> list[Any]:
    return [row[0] for row in rows(connection, sql, *params)]


class Sandbox:
    """`client` is Kimberlite's admin, and `db` is a superuser's session with the same token."""

    def __init__(
        self, cleanup: ExitStack, postgres: Postgres, server: Kimberlite, encoding: str = "UTF8"
    ) -> None:
        self._cleanup, self.postgres, self.server = cleanup, postgres, server
        self.tenant = next(_numbers)
        self.database = f"test_{self.tenant}"
        self.client = cleanup.enter_context(server.connect(self.tenant))
        admin = cleanup.enter_context(postgres.connect("postgres"))
        admin.execute(f"CREATE DATABASE {self.database} TEMPLATE template0 ENCODING '{encoding}'")
        cleanup.callback(admin.execute, f"DROP DATABASE {self.database} (FORCE)")
        self.db = self.connect()
        server.attach(self.db, self.tenant)

    def connect(self, user: str = "admin") -> Connection:
        return self._cleanup.enter_context(self.postgres.connect(self.database, user))

    def add_user(self, name: str, token: str | None = None) -> str:
        """Creates an ordinary user who may read all tables with a token; returns the role."""
        role = f"{name}_{self.tenant}"
        self.db.execute(f"CREATE USER {role} IN ROLE pg_read_all_data")
        if token:
            options = f"OPTIONS (token '{self.server.tokens[token]}')"
            self.db.execute(f"CREATE USER MAPPING FOR {role} SERVER kimberlite {options}")
        return role

    def append(self, stream: str, *events: NewEvent | bytes) -> int:
        """Appends to a PHI stream, which is created if it is missing; returns the position."""
        stream_id = self.client.create_stream(stream, DataClass.PHI)
        return self.client.append_result(stream_id, events).position

    def add_visits(self, count: int = 20) -> None:
        """Gives each of the subjects p0 to p9 every tenth event of `visits`, and imports it."""
        self.append("visits", *map(visit, range(count)))
        self.import_tables()

    def import_tables(self) -> None:
        """Imports both remote schemas into `public`."""
        for schema in "public", "audit":
            self.db.execute(f"IMPORT FOREIGN SCHEMA {schema} FROM SERVER kimberlite INTO public")

    def psql(self, script: str, *flags: str, user: str = "admin") -> str:
        program, url = self.postgres.programs / "psql", self.postgres.url(self.database, user)
        return output_of(program, "-Xq", "-vON_ERROR_STOP=1", *flags, url, input=script)

    def remote_sql(self, sql: str) -> list[str]:
        """Runs a query, and returns the last statement that each of its scans sent."""
        plan = "\n".join(column(self.db, f"EXPLAIN (ANALYZE) {sql}"))
        return re.findall(r"Remote SQL: (.*)", plan)

    def remote_queries(self, sql: str) -> list[int]:
        """Runs a query, and returns the number of statements that each of its scans sent."""
        plan = "\n".join(column(self.db, f"EXPLAIN (ANALYZE) {sql}"))
        return [int(count) for count in re.findall(r"Remote Queries: (\d+)", plan)]

    def switch_at_once(self, *tables: str) -> None:
        """Makes joins switch to a scan of these tables after their first lookup."""
        for table in tables:
            self.db.execute(f"ALTER TABLE {table} OPTIONS (rows '1')")

    def notices(self) -> list[str | None]:
        """Returns a list that receives the session's notices and warnings from now on."""
        messages: list[str | None] = []
        self.db.add_notice_handler(lambda notice: messages.append(notice.message_primary))
        return messages

    def subjects_seen_by(self, user: str) -> set[str]:
        """Returns the subjects that the access report lists for a PostgreSQL user."""
        report = self.client.query("SELECT subject FROM _access WHERE acting_for = ?", [user])
        return {row[0] for row in report}


def create_index(box: Sandbox, stream: str, field: str) -> None:
    box.client.create_index(stream, field)
    wait_until(lambda: box.client.query("SELECT min(ready) FROM _indexes")[0][0])


def visit(number: int) -> NewEvent:
    data = json.dumps({"mrn": f"M-{number % 10}", "room": number}).encode()
    return NewEvent(data, type="visit", subject=f"p{number % 10}")
