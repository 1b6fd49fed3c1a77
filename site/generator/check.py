"""Finds dead links and anchors in finished pages, and what they would load from other hosts."""

import os
import re
from collections.abc import Callable, Iterator
from functools import cache
from html import escape
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit


class _Page(HTMLParser):
    def __init__(self, file: Path) -> None:
        super().__init__()
        self.anchors: set[str] = set()
        self.links: set[tuple[str, str]] = set()
        self.feed(file.read_text("utf-8"))

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        for name, value in attrs:
            if value and (name == "id" or (tag, name) == ("a", "name")):
                self.anchors.add(value)
            elif value and name in ("href", "src"):
                self.links.add((tag, value))


def _dead(site: Path, file: Path, parse: Callable[[Path], _Page]) -> Iterator[tuple[str, str]]:
    """Each faulty link of a page, and its fault."""
    for tag, link in sorted(parse(file).links):
        url = urlsplit(link)
        target = Path(os.path.normpath(file.parent / unquote(url.path))) if url.path else file
        if url.scheme or url.netloc:
            if tag != "a" and url.scheme != "javascript":
                yield link, "is loaded from another host"
        # A link to a folder would show its files where no web server answers.
        elif not target.is_file() or not target.is_relative_to(site):
            yield link, "is not a file of the site"
        elif url.fragment:
            # The scripts of rustdoc open a range of lines at its first.
            anchor = re.sub(r"^(\d+)-\d+$", r"\1", url.fragment)
            if not {url.fragment, anchor, unquote(anchor)} & parse(target).anchors:
                yield link, "names no anchor of that page"


def unlink_dead(site: Path, folder: Path) -> None:
    """Turns dead links below a folder into text. The tools of the API references write some."""
    parse = cache(_Page)
    for file in sorted(folder.rglob("*.html")):
        for link, _ in _dead(site, file, parse):
            pattern = rf'(<a\b[^>]*?) href="{re.escape(escape(link))}"'
            file.write_text(re.sub(pattern, r"\1", file.read_text("utf-8")), "utf-8")


def problems(site: Path) -> list[str]:
    """One line for each."""
    parse = cache(_Page)
    return [
        f"{file.relative_to(site)}: {link} {fault}"
        for file in sorted(site.rglob("*.html"))
        for link, fault in _dead(site, file, parse)
    ]
