"""Times Kimberlite's features, and prints the results as Markdown tables.

`cargo xtask bench features` installs the packages and runs this program. To run it directly:

    PYTHONPATH=sdks/python/src KIMBERLITE_LIBRARY=target/release/libkimberlite_ffi.so \\
        python benches/features target/release --only consume,verify

It needs Linux, psycopg, PostgreSQL's server programs and openssl. UmaDB is measured if the package
umadb is installed, and TypeScript with --typescript.
"""

import argparse
import sys
import tempfile
from pathlib import Path

import commands
import comparison
import queries
import scaling
from settings import Settings

PEER_ROWS = [*queries.ROWS, *commands.ROWS]
SCALING_ROWS = [feature.name for feature in scaling.FEATURES]


def parse_rows(text: str) -> list[str]:
    groups = {"peers": PEER_ROWS, "scaling": SCALING_ROWS}
    rows = [row for name in text.split(",") for row in groups.get(name, [name])]
    for row in rows:
        if row not in PEER_ROWS + SCALING_ROWS:
            raise argparse.ArgumentTypeError(f"{row!r} is not a row; --help lists them")
    return rows


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="features", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("programs", type=Path, help="the directory of the server and the CLI")
    parser.add_argument(
        "--only",
        type=parse_rows,
        default="peers,scaling",
        metavar="ROWS",
        help=f"separated by commas. `peers` stands for {', '.join(PEER_ROWS)}; "
        f"`scaling` stands for {', '.join(SCALING_ROWS)}",
    )
    parser.add_argument("--folder", type=Path, help="a directory on the disk to measure")
    parser.add_argument("--rounds", type=int, default=5, help="tables show their median")
    parser.add_argument("--quick", action="store_true", help="tests the benchmark on little data")
    parser.add_argument("--check", action="store_true", help="fails if a row is missed or flagged")
    parser.add_argument("--typescript", type=Path, metavar="FILE", help="the built features.mjs")
    arguments = parser.parse_args()
    if arguments.rounds < 1:
        parser.error("--rounds must be at least 1")
    return arguments


def main() -> None:
    arguments = parse_arguments()
    with tempfile.TemporaryDirectory(prefix="features-", dir=arguments.folder) as name:
        folder = Path(name).resolve()
        # PostgreSQL may run as another user.
        folder.chmod(0o755)
        settings = Settings(
            programs=arguments.programs.resolve(),
            folder=folder,
            rows=frozenset(arguments.only),
            rounds=1 if arguments.quick else arguments.rounds,
            is_quick=arguments.quick,
            typescript=arguments.typescript,
        )
        compared = [*queries.measure(settings), *commands.measure(settings)]
        # A later failure then does not lose these figures.
        if compared:
            print(comparison.summary(compared), flush=True)
        scaled = scaling.measure(settings)
    if scaled:
        print(scaling.table(settings, scaled))
    if compared:
        print(comparison.details(compared))
    problems = [row.title for row in compared if row.is_missed]
    problems += [row.feature.title for row in scaled if row.is_flagged]
    if arguments.check and problems:
        sys.exit("missed or flagged:\n  " + "\n  ".join(problems))


main()
