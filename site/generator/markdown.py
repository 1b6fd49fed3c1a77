"""Translates GitHub's Markdown into the dialect of the site's generator."""

import re
import textwrap
from collections import Counter
from collections.abc import Callable

from .languages import LANGUAGES

FENCE = re.compile(r"^ *(`{3,})[^`\n]*\n.*?^ *\1 *$", re.MULTILINE | re.DOTALL)
_HEADING = re.compile(r"^(#{1,6}) +(.+)$", re.MULTILINE)
_CODE = r"(?P<ticks>`+)(?:[^`\n]|\n(?!\n))+?(?P=ticks)"
_LINK = re.compile(_CODE + r"|\]\((?P<target>[^\s()]+)\)")
_BLOCKS = re.compile(r"^<!-- blocks:.*?-->\n(.*?)^<!-- /blocks -->$", re.MULTILINE | re.DOTALL)
_TABLE = re.compile(r"(?:^\|.*\|\n)+", re.MULTILINE)
_WIDE = 5
_ITEM = re.compile(r"(?:[-*]|\d+\.) ")


def in_prose(text: str, change: Callable[[str], str]) -> str:
    """Applies `change` to each piece of text between the blocks of code."""
    pieces, end = [], 0
    for fence in FENCE.finditer(text):
        pieces += [change(text[end : fence.start()]), fence[0]]
        end = fence.end()
    return "".join([*pieces, change(text[end:])])


def title(text: str) -> str | None:
    """The first heading, as plain text."""
    heading = _HEADING.search(FENCE.sub("", text))
    return heading[2].replace("`", "") if heading else None


def _anchor(heading: str, seen: Counter[str]) -> str:
    words = re.sub(r"\]\([^)]*\)", "", heading).strip().lower()
    slug = re.sub(r"[^\w\- ]", "", words).replace(" ", "-")
    seen[slug] += 1
    return slug if seen[slug] == 1 else f"{slug}-{seen[slug] - 1}"


def anchors(text: str) -> set[str]:
    """The anchors that GitHub gives the headings."""
    seen: Counter[str] = Counter()
    return {_anchor(heading[2], seen) for heading in _HEADING.finditer(FENCE.sub("", text))}


def with_anchors(text: str, prefix: str = "", deeper: int = 0) -> str:
    """Gives each heading GitHub's anchor, so that the same links work in both places."""
    seen: Counter[str] = Counter()

    def heading(found: re.Match[str]) -> str:
        marks = found[1] + "#" * deeper
        # The generator drops a sign such as that of C# from the end of a heading.
        words = re.sub("#$", r"\\#", found[2])
        return f"{marks} {words} {{ #{prefix}{_anchor(found[2], seen)} }}"

    return in_prose(text, lambda prose: _HEADING.sub(heading, prose))


def links(text: str) -> list[str]:
    """The target of each link and image."""
    return [found["target"] for found in _LINK.finditer(FENCE.sub("", text)) if found["target"]]


def with_links(text: str, resolve: Callable[[str], str]) -> str:
    """Replaces the target of each link and image."""

    def link(found: re.Match[str]) -> str:
        return found[0] if found["target"] is None else f"]({resolve(found['target'])})"

    return in_prose(text, lambda prose: _LINK.sub(link, prose))


def tab(label: str, content: str) -> str:
    """One tab. Tabs that follow one another are a set."""
    return f'=== "{label}"\n\n{textwrap.indent(content.strip(), "    ")}\n\n'


def with_tabs(text: str) -> str:
    """Turns the blocks that `cargo xtask codegen` cuts for every language into tabs."""

    def tabs(region: re.Match[str]) -> str:
        out, end = "", 0
        for fence in FENCE.finditer(region[1]):
            label = region[1][end : fence.start()].strip().removesuffix(":")
            if label not in [language.title for language in LANGUAGES]:
                raise SystemExit(
                    f"unknown language {label!r}; add it to site/generator/languages.py"
                )
            out += tab(label, fence[0])
            end = fence.end()
        return out

    return _BLOCKS.sub(tabs, text)


def _table_as_tabs(table: re.Match[str]) -> str:
    """A table with a column for each language is wider than any page."""
    rows = [re.split(r"(?<!\\)\|", line)[1:-1] for line in table[0].splitlines()]
    labels = [cell.strip() for cell in rows[0]]
    titles = [language.title for language in LANGUAGES if language.title in labels]
    if len(titles) < _WIDE or any(len(row) != len(rows[0]) for row in rows):
        return table[0]
    tabs = ""
    for label in titles:
        kept = [i for i, name in enumerate(labels) if name == label or name not in titles]
        lines = [f"|{'|'.join(row[i] for i in kept)}|" for row in rows]
        tabs += tab(label, _prose_in_dialect("\n".join(lines)))
    return tabs


def _prose_in_dialect(prose: str) -> str:
    lines: list[str] = []
    in_list = False
    for line in re.sub(r"^<!--.*-->$", "", prose, flags=re.MULTILINE).split("\n"):
        is_item = bool(_ITEM.match(line))
        # Here a list cannot interrupt a paragraph.
        if line.startswith(("- ", "* ", "1. ")) and not in_list and lines and lines[-1]:
            lines.append("")
        in_list = is_item or (in_list and bool(line))
        if line.startswith("|"):
            # Here a bar in a table's code needs no backslash, which would be shown.
            lines.append(re.sub(_CODE, lambda code: code[0].replace("\\|", "|"), line))
        else:
            # Here what belongs to an item is indented by four columns.
            lines.append(re.sub(r"^ {2,3}(?=\S)", "    ", line))
    return "\n".join(lines)


def _fence_in_dialect(fence: re.Match[str]) -> str:
    code = fence[0]
    if code.startswith("```rust"):
        # Rustdoc has attributes behind the language, and hides the lines that begin with "# ".
        code = re.sub(r"^# .*\n", "", re.sub(r"\A```rust,.*", "```rust", code), flags=re.MULTILINE)
    if code.startswith(" "):
        return textwrap.indent(textwrap.dedent(code), "    ")
    return code


def in_dialect(text: str) -> str:
    """Drops the marks of `cargo xtask codegen`, and mends what the generator reads differently."""
    text = with_tabs(FENCE.sub(_fence_in_dialect, text))
    return in_prose(text, lambda prose: _prose_in_dialect(_TABLE.sub(_table_as_tabs, prose)))
