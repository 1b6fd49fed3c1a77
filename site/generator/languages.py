"""The languages, in the order of their tabs."""

from typing import NamedTuple


class Language(NamedTuple):
    """A language and where its texts are."""

    key: str
    """As in docs/guides/quickstart-KEY.md; also the folder of its API reference."""
    title: str
    """The label of its tabs. Tabs with the same label switch together."""
    readme: str
    sample: tuple[str, str] | None
    """A page, and the text in it before the program that the start page shows."""


def _with_sample(key: str, title: str, readme: str) -> Language:
    return Language(key, title, readme, (readme, f"<!-- cut:examples/{key}/"))


_RUST = "crates/kimberlite/README.md"

LANGUAGES = [
    _with_sample("python", "Python", "sdks/python/README.md"),
    _with_sample("typescript", "TypeScript", "sdks/typescript/README.md"),
    _with_sample("go", "Go", "sdks/go/README.md"),
    _with_sample("java", "Java", "sdks/java/README.md"),
    _with_sample("csharp", "C#", "sdks/csharp/README.md"),
    _with_sample("cpp", "C++", "sdks/cpp/README.md"),
    Language("rust", "Rust", _RUST, (_RUST, "## Quickstart")),
    Language("c", "C", "packaging/c/README.md", ("docs/guides/quickstart-c.md", ".c#main -->")),
    Language("wasm", "Browsers", "sdks/wasm/README.md", None),
]
