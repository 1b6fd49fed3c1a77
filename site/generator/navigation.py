"""Sorts the pages into the sections of navigation.toml."""

import tomllib
from pathlib import Path

from . import markdown
from .addresses import ERRORS, QUICKSTARTS, address, error_address

Sections = dict[str, dict[str, str]]
"""For each section's title, the paths of its pages with their titles."""


def load(root: Path) -> Sections:
    """The sections. The quickstarts are in none: they are the tabs of one page."""
    settings = tomllib.loads((root / "site/navigation.toml").read_text("utf-8"))
    named = {name for section in settings["section"] for name in section["pages"]}
    taken = set(QUICKSTARTS)
    sections: Sections = {}
    for section in settings["section"]:
        pages = sections[section["title"]] = {}
        for pattern in section["pages"]:
            for file in sorted(root.glob(pattern)):
                path = file.relative_to(root).as_posix()
                if path in taken or (path in named and path != pattern):
                    continue
                taken.add(path)
                heading = markdown.title(file.read_text("utf-8")) or file.stem
                pages[path] = settings["titles"].get(path, heading)
    return sections


def menu(sections: Sections, errors: list[str]) -> list[object]:
    """The menu as Zensical takes it. A section with one page is a link to that page."""
    tabs: dict[str, list[object]] = {}
    for section, pages in sections.items():
        entries: list[object] = [{title: address(path)} for path, title in pages.items()]
        if ERRORS in pages:
            entries += [{name: error_address(name)} for name in errors]
        tab, _, group = section.partition("/")
        if group:
            tabs[tab].append({group: entries})
        else:
            tabs[tab] = entries
    return [entries[0] if len(entries) == 1 else {tab: entries} for tab, entries in tabs.items()]
