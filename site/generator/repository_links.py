"""Checks the relative links of Markdown files as GitHub resolves them, without building the site.

git ls-files -z | python -m generator.repository_links ROOT
"""

import sys
from pathlib import Path

from . import markdown
from .addresses import dead_link


def problems(root: Path, pages: list[str]) -> list[str]:
    """Returns one line for each dead link. The pages are paths from the root."""
    found: list[str] = []
    for page in pages:
        for target in markdown.links((root / page).read_text("utf-8")):
            if problem := dead_link(root, page, target):
                found.append(problem)
    return found


def main() -> None:
    """Checks the Markdown files among those that standard input lists."""
    root = Path(sys.argv[1])
    pages = [path for path in sys.stdin.read().split("\0") if path.endswith(".md")]
    if dead := problems(root, pages):
        sys.exit("\n  ".join(["fix these links:", *dead]))
    print(f"the links of {len(pages)} pages are valid")


if __name__ == "__main__":
    main()
