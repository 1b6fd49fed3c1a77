"""Queries through SQLAlchemy, pandas, Polars and the DB-API.

pip install "kimberlite[sqlalchemy,pandas,polars]"
python sql_tools.py
"""

from datetime import datetime, timezone

import pandas as pd
import polars as pl
import sqlalchemy as sa

import kimberlite.sqlalchemy  # noqa: F401 -- Needed only if the package is not installed.
from kimberlite import Client, DataClass, NewEvent, dbapi

url = "kimberlite://?address=memory:clinic"

with Client.connect(["memory:clinic"], tenant_id=1) as client:
    seen = datetime(2026, 1, 30, 10, tzinfo=timezone.utc)
    stream = client.create_stream("visits", DataClass.PHI)
    client.append(stream, [NewEvent(b"{}", subject="patient/7", time=seen)])

    # cut-begin frames
    engine = sa.create_engine(url).execution_options(acting_for="dr-lee", purpose="research")
    print(pd.read_sql("SELECT subject, max(time) AS last_seen FROM visits GROUP BY 1", engine))

    visits = sa.Table("visits", sa.MetaData(), autoload_with=engine)
    query = sa.select(visits.c.subject, visits.c.time)
    print(pl.read_database(query, engine, infer_schema_length=None))
    # cut-end
    engine.dispose()

    # cut-begin dbapi
    with dbapi.connect(["memory:clinic"], tenant_id=1) as connection:
        cursor = connection.cursor()
        cursor.execute("SELECT id, time FROM visits WHERE subject = ?", ["patient/7"])
        print(cursor.fetchall())
    # cut-end
