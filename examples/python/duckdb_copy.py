"""Copies events to DuckDB for analysis, and applies later erasures and expiries to the copies.

pip install duckdb pyarrow
python duckdb_copy.py
"""

# Table names cannot be parameters.
# ruff: noqa: S608

# cut-begin record
import duckdb
from duckdb import DuckDBPyConnection as DuckDB

from kimberlite import Client, DataClass, NewEvent


def save(db: DuckDB, table: str, select: str, position: int, source: str) -> None:
    """Replaces a table, and records the position and the source of its rows."""
    db.execute("CREATE TABLE IF NOT EXISTS copies (name TEXT PRIMARY KEY, pos BIGINT, source TEXT)")
    db.begin()
    try:
        db.execute(f"CREATE OR REPLACE TABLE {table} AS {select}")
        db.execute("INSERT OR REPLACE INTO copies VALUES (?, ?, ?)", [table, position, source])
    except BaseException:
        db.rollback()
        raise
    db.commit()


def history(client: Client, position: int) -> str:
    """Identifies the history up to a position by the times of its last event and last removal."""
    sql = """SELECT (SELECT max(last_timestamp_ns) FROM _streams),
                    (SELECT max(timestamp_ns) FROM _removals)"""
    return str(tuple(client.query_at(sql, position=position)[0]))
    # cut-end


# cut-begin stream
def copy_stream(client: Client, db: DuckDB, stream: str) -> None:
    found = client.query("SELECT id, name, next_offset FROM _streams WHERE name = ?", [stream])
    stream_id, name, end = found[0]
    db.register("incoming", client.event_table(stream_id, attributes=True, skip_expired=True))
    select = f"""SELECT '{name}' AS stream, "offset" AS id, timestamp, subject, decode(data) AS text
        FROM incoming WHERE "offset" < {end} AND type IS DISTINCT FROM 'kimberlite.erased'"""
    save(db, stream, select, found.position, history(client, found.position))
    # cut-end


# cut-begin query
def copy_query(client: Client, db: DuckDB, table: str, sql: str) -> None:
    with client.query_cursor(sql, arrow_types=True) as cursor:
        db.register("incoming", cursor)
        save(db, table, "FROM incoming", cursor.position, history(client, cursor.position))
    # cut-end


# cut-begin removals
def delete_removed(db: DuckDB, table: str, position: int) -> bool:
    """Applies the removals after a position. Returns False if it cannot identify their rows."""
    later = f"SELECT 1 FROM removals r WHERE r.position > {position}"
    if not {"stream", "id"} <= set(db.table(table).columns):
        return not db.execute(f"{later} LIMIT 1").fetchall()
    db.execute(f"""DELETE FROM {table} t WHERE EXISTS (
        {later} AND r.stream = t.stream AND t.id >= r.first_offset AND t.id < r.end_offset)""")
    return True


def apply_removals(client: Client, db: DuckDB, table: str) -> bool:
    """Returns False if it had to drop the table, which you can then copy again."""
    copies = db.execute("SELECT pos, source FROM copies WHERE name = ?", [table]).fetchall()
    if not copies:
        return False
    [(position, source)] = copies
    with client.query_cursor("SELECT * FROM _removals WHERE position > ?", [position]) as cursor:
        db.register("removals", cursor.to_arrow())
        is_same = cursor.position >= position and history(client, position) == source
    if is_same and delete_removed(db, table, position):
        return True
    db.execute(f"DROP TABLE IF EXISTS {table}")
    db.execute("DELETE FROM copies WHERE name = ?", [table])
    return False
    # cut-end


# cut-begin files
def metadata(db: DuckDB, path: str) -> dict[str, str]:
    sql = "SELECT decode(key), decode(value) FROM parquet_kv_metadata(?)"
    return {k.removeprefix("kimberlite."): v for k, v in db.execute(sql, [path]).fetchall()}


def load_export(db: DuckDB, export_path: str, removals_path: str) -> None:
    export, removals = metadata(db, export_path), metadata(db, removals_path)
    if any(export[key] != removals[key] for key in ("log_id", "tenant_id")):
        raise ValueError("the export is from another database or tenant; export again")
    stream, position = export["stream"], int(export["position"])
    db.register("incoming", db.read_parquet(export_path))
    db.register("removals", db.read_parquet(removals_path))
    select = f"""SELECT '{stream}' AS stream, "offset" AS id, timestamp, subject, text
        FROM incoming WHERE type IS DISTINCT FROM 'kimberlite.erased'"""
    save(db, stream, select, position, export["log_id"])
    delete_removed(db, stream, position)
    # cut-end


def main() -> None:
    with Client.connect(["memory:?allow_removal=true"], 1) as client, duckdb.connect() as db:
        orders = client.create_stream("orders", DataClass.NON_PHI)
        for subject, total in ("ada", "19.90"), ("grace", "5.00"), ("ada", "0.10"):
            data = f'{{"total": "{total}", "due": "2026-03-01"}}'.encode()
            client.append(orders, [NewEvent(data, subject=subject)])

        # cut-begin analyze
        copy_stream(client, db, "orders")
        totals = """SELECT subject, sum(CAST(text ->> 'total' AS DECIMAL(12, 2)))
            FROM orders GROUP BY subject ORDER BY subject"""
        print(db.execute(totals).fetchall())
        # cut-end

        # cut-begin view
        client.create_view(
            "order_rows",
            """SELECT 'orders' AS stream, id, subject, data ->> 'total' AS total,
                data ->> 'due' AS due FROM orders WHERE type IS NOT 'kimberlite.erased'""",
            columns="total decimal(12, 2), due date",
        )
        copy_query(client, db, "order_rows", "SELECT * FROM order_rows")
        print(db.execute("SELECT due, sum(total) FROM order_rows GROUP BY due").fetchall())
        # cut-end

        # cut-begin events
        events = """SELECT stream, id, timestamp, type, subject, text FROM _events
            WHERE type IS NOT 'kimberlite.erased'"""
        copy_query(client, db, "events", events)
        # cut-end

        # cut-begin erase
        client.erase_subject("request-17", "ada")
        for table in "orders", "order_rows", "events":
            if apply_removals(client, db, table):
                print(table, db.execute(f"SELECT subject FROM {table}").fetchall())
        # cut-end


if __name__ == "__main__":
    main()
