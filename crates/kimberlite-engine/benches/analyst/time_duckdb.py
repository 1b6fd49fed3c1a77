"""Times a query of analyst_bench in DuckDB, and prints its CPU seconds and its number of rows.

Arguments: the directory with the TSV files, the number of runs, the query, and its subjects if any.
"""

import statistics
import sys
import time
from pathlib import Path

import duckdb

COLUMNS = "{id: BIGINT, type: TEXT, subject: TEXT, time: BIGINT, data: JSON}"


def connect(directory: Path) -> duckdb.DuckDBPyConnection:
    """Opens the database, and moves any TSV files into it."""
    db = duckdb.connect(directory / "duckdb", config={"threads": 1})
    db.execute("SET enable_progress_bar = false")
    for file in directory.glob("*.tsv"):
        source = f"read_csv(?, delim = '\t', quote = '', header = false, columns = {COLUMNS})"
        db.execute(f"CREATE TABLE {file.stem} AS FROM {source}", [str(file)])
        db.execute(f"CREATE INDEX {file.stem}_subject ON {file.stem}(subject); CHECKPOINT")
        file.unlink()
    return db


def main() -> None:
    directory, runs, sql, *subjects = sys.argv[1:]
    db = connect(Path(directory))
    sql = sql.replace("date(time, 'unixepoch')", "make_timestamp(time * 1000000)::DATE")
    seconds: list[float] = []
    rows: list[int] = []
    for params in [[subject] for subject in subjects] or [[]] * (int(runs) + 1):
        start = time.process_time()
        rows.append(len(db.execute(sql, params).fetchall()))
        seconds.append(time.process_time() - start)
    print(statistics.median(seconds[1:]), rows[0])


if __name__ == "__main__":
    main()
