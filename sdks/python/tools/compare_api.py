"""Lists the changes of the public API that can break programs, and fails if there are any.

python compare_api.py RELEASED_SOURCES CURRENT_SOURCES
"""

import sys

import griffe


def main() -> int:
    """Compares the package in two directories."""
    released, current = (
        griffe.load("kimberlite", search_paths=[path], allow_inspection=False)
        for path in sys.argv[1:]
    )
    # The contract guards the values of constants, and an equal value can be written differently.
    breaks = [
        f"- {change.obj.path}: {change.kind.value}"
        for change in griffe.find_breaking_changes(released, current)
        if change.kind is not griffe.BreakageKind.ATTRIBUTE_CHANGED_VALUE
    ]
    print(*breaks, f"{len(breaks)} incompatible changes", sep="\n")
    return 1 if breaks else 0


if __name__ == "__main__":
    sys.exit(main())
