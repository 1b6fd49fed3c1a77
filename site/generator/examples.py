"""Adds the other languages to a guide's Python examples.

A guide cuts a section from `examples/python/NAME.py`. Every language whose program of that name has
the same section gets a tab. The programs are cut as `xtask/codegen/src/regions.rs` cuts them.
"""

import re
import textwrap
from itertools import takewhile
from pathlib import Path

from .languages import LANGUAGES

_PYTHON_CUT = re.compile(
    r"^<!-- cut:examples/python/(?P<program>\w+)\.py(?:#(?P<section>\S+))? -->\n.*?^<!-- /cut -->$",
    re.MULTILINE | re.DOTALL,
)
_EXTENSIONS = {
    "python": "py",
    "typescript": "ts",
    "go": "go",
    "java": "java",
    "csharp": "cs",
    "cpp": "cpp",
    "rust": "rs",
    "c": "c",
}


def _section(root: Path, key: str, program: str, section: str) -> str | None:
    """Returns a section of a language's program, or None if the language lacks either."""
    if key not in _EXTENSIONS:
        return None
    name = program.title().replace("_", "") if key in ("java", "csharp") else program
    file = root / "examples" / key / f"{name}.{_EXTENSIONS[key]}"
    if not file.is_file():
        return None
    lines = iter(file.read_text("utf-8").splitlines())
    for line in lines:
        _, mark, rest = line.partition("cut-begin")
        if mark and rest.removesuffix("*/").strip() == section:
            code = takewhile(lambda inside: "cut-end" not in inside, lines)
            return textwrap.dedent("\n".join(code)).strip("\n")
    return None


def with_other_languages(root: Path, text: str) -> str:
    """Turns each Python cut that other languages share into a `blocks` region, which gets tabs."""

    def blocks(cut: re.Match[str]) -> str:
        shown = [
            f"{language.title}:\n\n```{language.key}\n{code}\n```\n\n"
            for language in LANGUAGES
            if (code := _section(root, language.key, cut["program"], cut["section"] or ""))
        ]
        if len(shown) <= 1:
            return cut[0]
        return f"<!-- blocks:{cut['program']} -->\n{''.join(shown)}<!-- /blocks -->"

    return _PYTHON_CUT.sub(blocks, text)
