"""PostgreSQL's clients find the tables, and their parameters reach Kimberlite."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
import sqlalchemy

from kimberlite import NewEvent
from sandbox import Sandbox
from servers import LONG, ROOT, output_of

needs_drivers = pytest.mark.skipif(not LONG, reason="cargo xtask test postgresql-long runs it")


@pytest.fixture
def user(box: Sandbox) -> str:
    box.add_visits()
    return box.add_user("analyst", "reader")


def test_the_guide_shows_what_psql_prints(box: Sandbox) -> None:
    box.append(
        "visits",
        NewEvent(b'{"ward": "north", "temp": 38.1}', type="admitted", subject="patient/7"),
        NewEvent(b'{"ward": "south", "temp": 36.6}', type="admitted", subject="patient/9"),
        NewEvent(b'{"ward": "north", "temp": 36.9}', type="discharged", subject="patient/7"),
    )
    box.db.execute("DROP EXTENSION kimberlite_fdw CASCADE")
    guide = (ROOT / "docs/guides/postgresql.md").read_text()
    replacements = {
        "tls://db.internal:5432": box.server.addresses[0],
        "tenant '1'": f"tenant '{box.tenant}'",
        "kmb_...": box.server.tokens["admin"],
    }
    blocks = re.findall(r"```(sql|text)\n(.*?)```", guide, re.S)
    script = "".join(text for kind, text in blocks if kind == "sql")
    for shown, actual in replacements.items():
        script = script.replace(shown, actual)

    def lines(text: str) -> list[str]:
        return [line.rstrip() for line in text.splitlines() if line]

    expected = "".join(text for kind, text in blocks if kind == "text")
    assert expected
    assert lines(box.psql(script)) == lines(expected)


def test_psql_describes_and_copies(box: Sandbox, user: str) -> None:
    assert re.search(r"data +\| jsonb", box.psql("\\d visits", user=user))
    copy = "\\copy (SELECT id, subject FROM visits WHERE id < 2) TO STDOUT CSV"
    assert box.psql(copy, user=user) == "0,p0\n1,p1\n"


def test_sqlalchemy_reflects_and_queries(box: Sandbox, user: str) -> None:
    url = box.postgres.url(box.database, user).replace("postgresql:", "postgresql+psycopg:")
    engine = sqlalchemy.create_engine(url, poolclass=sqlalchemy.NullPool)
    visits = sqlalchemy.Table("visits", sqlalchemy.MetaData(), autoload_with=engine)
    query = sqlalchemy.select(visits.c.id, visits.c.data["room"]).where(
        visits.c.subject.in_(["p3"])
    )
    with engine.connect().execution_options(yield_per=1) as connection:
        assert [tuple(row) for row in connection.execute(query)] == [(3, 3), (13, 13)]
    assert box.subjects_seen_by(user) == {"p3"}


@needs_drivers
def test_pgjdbc(box: Sandbox, user: str) -> None:
    url = f"jdbc:postgresql://127.0.0.1:{box.postgres.port}/{box.database}?user={user}"
    program = Path(__file__).with_name("Lookup.java")
    output = output_of("java", "-cp", "/usr/share/java/postgresql.jar", program, url)
    assert output == "jsonb\n" + "3 M-3\n13 M-3\n" * 12
    assert box.subjects_seen_by(user) == {"p3"}


@needs_drivers
def test_psqlodbc(box: Sandbox, user: str) -> None:
    import pyodbc

    connection = pyodbc.connect(
        f"Driver=PostgreSQL Unicode;Server=127.0.0.1;Port={box.postgres.port};"
        f"Database={box.database};Uid={user};UseDeclareFetch=1;Fetch=1"
    )
    cursor = connection.cursor()
    assert "visits" in [table.table_name for table in cursor.tables(tableType="FOREIGN TABLE")]
    found = cursor.execute("SELECT * FROM visits WHERE subject = ?", "p3").fetchall()
    connection.close()
    assert [(row.id, row.type) for row in found] == [(3, "visit"), (13, "visit")]
    assert box.subjects_seen_by(user) == {"p3"}
