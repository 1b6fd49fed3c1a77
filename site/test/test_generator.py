"""The generator keeps what GitHub shows, takes new pages, and notices every kind of dead link."""

import shutil
from pathlib import Path

import pytest

from generator import check, examples, markdown, navigation, repository_links
from generator.addresses import Links


def write(folder: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text, "utf-8")


@pytest.fixture
def links(tmp_path: Path) -> Links:
    names = ["SDK.md", "guides/troubleshooting.md", "guides/quickstart-go.md"]
    write(tmp_path / "docs", dict.fromkeys(names, "# Types\n# TIMEOUT\n# Next\n"))
    write(tmp_path, {"fuzz/README.md": "# Seeds\n", "spec/api.toml": ""})
    return Links(tmp_path, "https://git.example", "main", {"docs/SDK.md"}, ["TIMEOUT"])


@pytest.mark.parametrize(
    ("written", "resolved"),
    [
        ("../SDK.md#types", "../sdk.md#types"),
        ("troubleshooting.md#timeout", "../errors/TIMEOUT.md"),
        ("quickstart-go.md#next", "../quickstart.md#go-next"),
        ("../../spec/api.toml", "https://git.example/blob/main/spec/api.toml"),
        ("../../fuzz/", "https://git.example/tree/main/fuzz"),
        ("../../fuzz/README.md#seeds", "https://git.example/blob/main/fuzz/README.md#seeds"),
    ],
)
def test_a_link_leads_to_the_site_or_the_repository(
    links: Links, written: str, resolved: str
) -> None:
    assert links.resolve(written, "docs/guides/a.md", "guides/a.md") == resolved
    assert not links.dead


@pytest.mark.parametrize("written", ["gone.md", "../../fuzz/README.md#gone", "../../.."])
def test_a_dead_link_into_the_repository_is_noticed(links: Links, written: str) -> None:
    links.resolve(written, "docs/guides/a.md", "guides/a.md")
    assert len(links.dead) == 1


def test_links_are_checked_without_a_build(tmp_path: Path) -> None:
    page = "# A\n[a](#a) [b](b.md#gone) [c](c.md) `[d](d.md)`\n```\n[e](e.md)\n```\n"
    write(tmp_path, {"docs/a.md": page, "docs/b.md": "# B\n"})
    assert repository_links.problems(tmp_path, ["docs/a.md"]) == [
        "docs/a.md: docs/b.md has no heading #gone",
        "docs/a.md: c.md: the repository has no docs/c.md",
    ]


@pytest.mark.parametrize(
    "html",
    [
        '<a href="gone.html">',
        '<a href="b.html#gone">',
        '<a href="#gone">',
        '<a href=".">',
        '<img src="gone.svg">',
        '<script src="https://cdn.example/a.js"></script>',
    ],
)
def test_a_dead_link_in_a_finished_page_is_noticed(tmp_path: Path, html: str) -> None:
    sound = '<a href="b.html#here"><a href="https://git.example">'
    write(tmp_path, {"1.0.0/a.html": sound + html, "1.0.0/b.html": '<h1 id="here">'})
    assert len(check.problems(tmp_path)) == 1


def test_a_dead_link_of_a_reference_becomes_text(tmp_path: Path) -> None:
    sound = '<a name="1" href="#1-9">lines</a>'
    write(tmp_path, {"api/a.html": sound + '<a class="b" href="gone?a&amp;b">c</a>'})
    check.unlink_dead(tmp_path, tmp_path / "api")
    assert (tmp_path / "api/a.html").read_text("utf-8") == sound + '<a class="b">c</a>'


def test_code_is_neither_link_nor_heading() -> None:
    text = "`As[T](row)` [a](b)\n\n```sh\n# [c](d)\n```\n\n# C#\n# C++\n"
    assert markdown.with_links(text, str.upper) == text.replace("(b)", "(B)")
    assert markdown.anchors(text) == {"c", "c-1"}


def test_a_column_for_each_language_becomes_a_tab() -> None:
    table = "| a | Rust | C | Python | Go | Java |\n" + "| --- " * 6 + "|\n"
    tabs = markdown.in_dialect(table + "| b | r | c | `p \\| q` | g | j |\n").split("=== ")[1:]
    assert len(tabs) == 5
    assert tabs[0].startswith('"Python"')
    assert "| b | `p | q` |" in tabs[0]


def test_a_python_cut_gets_a_tab_for_each_language_with_that_section(tmp_path: Path) -> None:
    programs = {
        "python/read_models.py": "# cut-begin a\np\n# cut-end\n# cut-begin b\nq\n# cut-end\n",
        "go/read_models.go": "// cut-begin another\ng\n// cut-end\n",
        "java/ReadModels.java": "no\n  // cut-begin a\n  j\n    k\n  // cut-end\nno\n",
        "c/read_models.c": "/* cut-begin a */\nc\n/* cut-end */\n",
    }
    write(tmp_path / "examples", programs)
    cut = "<!-- cut:examples/python/read_models.py#{} -->\n```python\n{}\n```\n<!-- /cut -->\n"
    shared = examples.with_other_languages(tmp_path, cut.format("a", "p"))
    assert markdown.in_dialect(shared).split("=== ")[1:] == [
        '"Python"\n\n    ```python\n    p\n    ```\n\n',
        '"Java"\n\n    ```java\n    j\n      k\n    ```\n\n',
        '"C"\n\n    ```c\n    c\n    ```\n\n\n',
    ]
    assert examples.with_other_languages(tmp_path, cut.format("b", "q")) == cut.format("b", "q")


def test_a_new_page_finds_a_section(tmp_path: Path) -> None:
    write(tmp_path / "docs", {"guides/new.md": "# New", "guides/cli.md": "", "else/x.md": "# X"})
    (tmp_path / "site").mkdir()
    shutil.copy(Path(__file__).parent.parent / "navigation.toml", tmp_path / "site")
    sections = navigation.load(tmp_path)
    assert sections["Building"] == {"docs/guides/new.md": "New"}
    assert sections["Internals"] == {"docs/else/x.md": "X"}


def test_a_group_is_nested_in_its_section() -> None:
    sections = {
        "Home": {"site/pages/index.md": "Home"},
        "Reference": {"docs/reference/sql.md": "SQL"},
        "Reference/Errors": {"docs/reference/errors.md": "All"},
    }
    group = {"Errors": [{"All": "errors/index.md"}, {"TIMEOUT": "errors/TIMEOUT.md"}]}
    assert navigation.menu(sections, ["TIMEOUT"]) == [
        {"Home": "index.md"},
        {"Reference": [{"SQL": "reference/sql.md"}, group]},
    ]
