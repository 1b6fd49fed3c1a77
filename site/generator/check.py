"""Finds dead links and anchors in finished pages, and what they would load from other hosts."""

import os
from functools import cache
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
            if value and name == "id":
                self.anchors.add(value)
            elif value and name in ("href", "src"):
                self.links.add((tag, value))


def problems(site: Path) -> list[str]:
    """One line for each. The API references are targets only: their own tools check them."""
    parse = cache(_Page)
    found = []
    for file in sorted(site.rglob("*.html")):
        name = file.relative_to(site)
        if name.parts[1:2] == ("api",):
            continue
        for tag, link in sorted(parse(file).links):
            url = urlsplit(link)
            target = Path(os.path.normpath(file.parent / unquote(url.path))) if url.path else file
            if url.scheme or url.netloc:
                if tag != "a":
                    found.append(f"{name}: {link} is loaded from another host")
            # A link to a folder would show its files where no web server answers.
            elif not target.is_file() or not target.is_relative_to(site):
                found.append(f"{name}: {link} is not a file of the site")
            elif url.fragment and unquote(url.fragment) not in parse(target).anchors:
                found.append(f"{name}: {link} names no anchor of that page")
    return found
