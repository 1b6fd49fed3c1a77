"""The dialect works with real SQLAlchemy, pandas, Polars and JupySQL."""

from __future__ import annotations

import gc
from collections.abc import Iterator
from datetime import datetime, time, timezone
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import pandas as pd
import polars as pl
import pytest
import sqlalchemy as sa
from sqlalchemy import exc, orm
from sqlalchemy.ext.automap import automap_base

from built import SERVER
from conftest import run_python
from kimberlite import Client, DataClass, NewEvent, dbapi
from kimberlite.sqlalchemy import KimberliteDialect
from test_server import TOKEN, Server, server  # noqa: F401

SEEN = datetime(2026, 1, 30, 10, tzinfo=timezone.utc)
COUNT = sa.text("SELECT count(*) FROM visits")


@pytest.fixture
def client() -> Iterator[Client]:
    """Has more leading NULLs than Polars inspects to infer a type."""
    with Client.connect(["memory:dialect"], 1) as client:
        visits = client.create_stream("visits", DataClass.PHI)
        client.append(visits, [b"\xff"] * 120)
        client.append(visits, [NewEvent(b'{"a": {"b": 7}}', subject="patient/7", time=SEEN)])
        yield client


@pytest.fixture
def engine(client: Client) -> Iterator[sa.Engine]:
    engine = sa.create_engine("kimberlite://?address=memory:dialect", pool_pre_ping=True)
    yield engine
    # Polars 1 leaves the connection of `iter_batches` to the garbage collector.
    gc.collect()
    engine.dispose()


@pytest.fixture
def visits(engine: sa.Engine) -> sa.Table:
    return sa.Table("visits", sa.MetaData(), autoload_with=engine)


def audited(client: Client) -> list[Any]:
    return list(
        client.query("SELECT acting_for, purpose FROM _audit WHERE event = 'query_started'")
    )


def test_reflection_finds_everything_and_reads_no_events(client: Client, engine: sa.Engine) -> None:
    names = ["order", "returning", 'a "b".c', "100%s :x?", "Ärzte"]
    for name in names:
        client.append(client.create_stream(name, DataClass.PHI), [name.encode()])
    metadata = sa.MetaData()
    metadata.reflect(engine, views=True)
    assert audited(client) == []
    inspector = sa.inspect(engine)
    assert inspector.get_table_names() == sorted([*names, "visits"])
    assert inspector.has_table("VISITS")
    assert not inspector.has_table("visits", "other")
    with pytest.raises(exc.NoSuchTableError):
        sa.Table("missing", metadata, autoload_with=engine)
    with engine.connect() as connection:
        for name in names:
            assert connection.execute(metadata.tables[name].select()).one().text == name
        for name in inspector.get_view_names():
            view = metadata.tables[name]
            connection.execute(
                view.select().where(view.c.get("subject", sa.literal("")) == "x")
            ).all()
        qualified = sa.Table("visits", metadata, schema="main", autoload_with=connection)
        assert connection.execute(qualified.select()).all()[-1].time == SEEN


def test_expressions(engine: sa.Engine, visits: sa.Table) -> None:
    c, document = visits.c, sa.type_coerce(visits.c.data, sa.JSON)
    cases: list[tuple[Any, object]] = [
        (sa.func.max(c.time_ns), SEEN),
        (sa.extract("year", c.time), 2026),
        (sa.func.date(c.time, type_=sa.Date), SEEN.date()),
        (sa.func.time(c.time, type_=sa.Time) == time(10), True),
        (c.time.in_([SEEN]), True),
        (c.id.in_([]), False),
        (sa.tuple_(c.id, c.subject).in_([(120, "patient/7")]), True),
        (c.subject.ilike("PATIENT/%"), True),
        (c.id / 16, 7.5),
        (document["a"], {"b": 7}),
        (document["a", "b"], 7),
        (document["a", "b"].as_integer(), 7),
    ]
    with engine.connect() as connection:
        for expression, value in cases:
            query = sa.select(expression).where(c.time >= SEEN)
            assert connection.scalar(query) == value, str(query)
        assert connection.scalar(sa.select(c.id).order_by(c.id).offset(120)) == 120


def test_the_orm_reads_but_cannot_write(engine: sa.Engine) -> None:
    base = automap_base()
    base.prepare(autoload_with=engine)
    with orm.Session(engine) as session:
        visit = session.get_one(base.classes.visits, 120)
        assert visit.time == SEEN
        session.delete(visit)
        with pytest.raises(exc.NotSupportedError, match="read-only"):
            session.commit()


@pytest.mark.parametrize("streams", [False, True])
def test_options_do_not_stay_in_the_pool(client: Client, engine: sa.Engine, streams: bool) -> None:
    stream = client.stream_info("visits").stream_id
    position = client.append_result(stream, [b""]).position
    client.append(stream, [b""])
    for moment in position, client.read(stream, 121)[0].timestamp:
        past = engine.execution_options(as_of=moment, acting_for="lee", purpose="care")
        with past.connect() as connection:
            assert connection.execution_options(stream_results=streams).scalar(COUNT) == 122
    with engine.connect() as connection:
        assert connection.scalar(COUNT) == 123
        with pytest.raises(exc.ArgumentError):
            engine.execution_options(isolation_level="SERIALIZABLE").connect()
    assert (audited(client)[0], audited(client)[-1]) == (("lee", "care"), (None, None))


def test_the_pool_replaces_a_closed_connection(engine: sa.Engine) -> None:
    with engine.connect() as connection:
        pooled: Any = connection.connection.dbapi_connection
    pooled.close()
    with engine.connect() as connection:
        assert connection.scalar(COUNT) == 121


def test_pandas(engine: sa.Engine, visits: sa.Table) -> None:
    for source in "visits", "_events", "SELECT data, time FROM visits", visits.select():
        frame = pd.read_sql(source, engine)
        assert (frame.time.dt.tz, frame.time[120], frame.time.count()) == (timezone.utc, SEEN, 1)
        assert frame.data[0] == b"\xff"
    sql = "SELECT id FROM visits WHERE subject LIKE 'p%' AND time = "
    for marker, params in ("?", (pd.Timestamp(SEEN),)), (":t", {"t": SEEN}):
        assert list(pd.read_sql(sql + marker, engine, params=params).id) == [120]
    chunks = pd.read_sql("visits", engine.execution_options(stream_results=True), chunksize=100)
    assert [len(chunk) for chunk in chunks] == [100, 21]
    with pytest.raises(exc.NotSupportedError, match="read-only"):
        frame.to_sql("copy", engine)


def test_polars(client: Client, engine: sa.Engine) -> None:
    sql = "SELECT id / 16.0, subject, time_ns, date(time) FROM visits"
    for source in engine, dbapi.Connection(client):
        row = pl.read_database(sql, source).row(120)
        assert row == (7.5, "patient/7", SEEN.replace(tzinfo=None), "2026-01-30")
        zoned = {"time_ns": pl.Datetime("us", "UTC")}
        assert pl.read_database(sql, source, schema_overrides=zoned).item(120, 2) == SEEN
        late_float = "SELECT iif(id < 120, 1, 1.5) FROM visits"
        assert pl.read_database(late_float, source, infer_schema_length=None).item(120, 0) == 1.5
        batches = pl.read_database(sql, source, iter_batches=True, batch_size=100)
        assert [len(batch) for batch in batches] == [100, 21]
        # A wrong type code would make Polars truncate these values.
        for mixed in (
            "SELECT id FROM visits WHERE id = 1 UNION ALL SELECT 1.5",
            "SELECT iif(id = 1, id, 1.5) FROM visits WHERE id IN (1, 2)",
        ):
            assert pl.read_database(mixed, source).rows() == [(1,), (1.5,)]


NOTEBOOK = """
import warnings
warnings.simplefilter("ignore")
from IPython.core.interactiveshell import InteractiveShell
import kimberlite.sqlalchemy
from kimberlite import Client, DataClass

client = Client.connect(["memory:notebook"], 1)
visits = client.create_stream("visits", DataClass.PHI)
client.append(visits, [b"{}"] * 30)
shell = InteractiveShell.instance()
magic = shell.run_line_magic
magic("load_ext", "sql")
magic("sql", "kimberlite://?address=memory:notebook")
# Displayed results stay partly unread, and must not use up the query threads.
results = [magic("sql", "SELECT id, timestamp_ns AS at FROM visits") for _ in range(9)]
assert results[-1].DataFrame()["at"][29] == client.read(visits)[29].timestamp
assert "+00:00" in results[0]._repr_html_()
client.append(visits, [b"{}"])
shell.run_cell_magic("sql", "--save late", "SELECT * FROM visits WHERE id > 28")
assert magic("sql", "SELECT count(*) FROM late").DataFrame().iloc[0, 0] == 2
assert "visits" in str(magic("sqlcmd", "tables"))
assert "subject" in str(magic("sqlcmd", "columns --table visits"))
assert "<table>" in shell.display_formatter.format(client.query("SELECT 1"))[0]["text/html"]
"""


@pytest.mark.skipif(find_spec("sql") is None, reason="JupySQL is in requirements-dev.txt")
def test_jupysql(tmp_path: Path) -> None:
    run_python(
        NOTEBOOK,
        IPYTHONDIR=str(tmp_path),
        PLOOMBER_HOME_DIR=str(tmp_path),
        PLOOMBER_STATS_ENABLED="false",
        PLOOMBER_VERSION_CHECK_DISABLED="true",
    )


@pytest.mark.skipif(not SERVER.exists(), reason="the server is not built: cargo xtask build")
def test_a_connection_survives_a_server_restart(server: Server) -> None:  # noqa: F811
    with pytest.raises(exc.OperationalError, match="AUTH_FAILED"):
        sa.create_engine(f"kimberlite://:wrong@{server.listen}").connect()
    engine = sa.create_engine(f"kimberlite://:{TOKEN}@{server.listen}/1")
    assert TOKEN not in repr(engine)
    with engine.connect() as connection:
        server.kill()
        server.start()
        assert connection.scalar(sa.select(1)) == 1
    engine.dispose()


def test_urls() -> None:
    url = "kimberlite://:a%2Fb%40@[::1]:7/42?tls=true&address=b:8&timeout_ms=5&as_of=2026-01-30T10:00:00Z"
    assert KimberliteDialect().create_connect_args(sa.make_url(url))[1] == {
        "addresses": ["tls://[::1]:7", "tls://b:8"],
        "tenant_id": 42,
        "auth_token": "a/b@",
        "timeout_ms": 5,
        "as_of": SEEN,
    }


def test_only_tls_false_opts_out_of_tls() -> None:
    for rest, addresses in [
        ("h:1?tls_ca_file=ca.pem", ["h:1"]),
        ("h:1?tls=false&address=tls://b", ["tcp://h:1", "tls://b"]),
        ("?tls=false&address=embedded:./d", ["embedded:./d"]),
    ]:
        url = sa.make_url(f"kimberlite://{rest}")
        assert KimberliteDialect().create_connect_args(url)[1]["addresses"] == addresses


@pytest.mark.parametrize(
    "rest",
    [
        "secret@h",
        ":a@secret@h",
        "h/x",
        "h?tls=yes",
        "h?timeout_ms=5s",
        "h?auth_token=secret",
        "h?as_of=2026-01-01",
        "h?purpose=a&purpose=b",
    ],
)
def test_bad_urls_do_not_reveal_tokens(rest: str) -> None:
    with pytest.raises(exc.ArgumentError) as caught:
        sa.create_engine(f"kimberlite://{rest}")
    assert "secret" not in str(caught.value)
