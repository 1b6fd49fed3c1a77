"""Writes the folder of Markdown that the generator reads."""

import re
import shutil
from pathlib import Path

from . import errors, examples, markdown
from .addresses import ERRORS, QUICKSTARTS, TROUBLESHOOTING, Links, address, error_address
from .languages import LANGUAGES

# Where a reference's index.html is missing or nearly empty.
_FIRST_PAGES = {
    "rust": "kimberlite/index.html",
    "typescript": "modules/index.html",
    "csharp": "annotated.html",
}

_TOOLS = {
    "python": "Sphinx",
    "typescript": "TypeDoc",
    "java": "Javadoc",
    "csharp": "Doxygen",
    "cpp": "Doxygen",
    "rust": "rustdoc",
    "wasm": "TypeDoc",
}
# The references that are pages of the site.
_PAGES = {
    "c": "[The C ABI](reference/c-abi.md)",
    "go": "[Overview of the API](languages/go.md#overview), "
    "[pkg.go.dev](https://pkg.go.dev/github.com/kimberlitedb/kimberlite-go)",
    "csharp": "[Overview of the API](languages/csharp.md#overview)",
}


class Pages:
    """The pages of one build."""

    def __init__(self, links: Links, folder: Path, with_references: bool) -> None:
        self._links = links
        self._folder = folder
        self._with_references = with_references

    def write_all(self, all_errors: list[errors.Error]) -> None:
        """Writes the pages, and copies the images that they show."""
        for source in sorted(self._links.pages):
            text = self._read(source)
            if source == TROUBLESHOOTING:
                text = errors.guide_with_links(text)
            elif source == ERRORS:
                text = errors.table_with_links(text, all_errors)
            text = self._translate(text, source, address(source))
            self._write(address(source), self._with_reference(text, source))
        guide = self._read(TROUBLESHOOTING)
        for error in all_errors:
            page = error_address(error.name)
            self._write(page, self._translate(errors.page(error, guide), TROUBLESHOOTING, page))
        for image in self._links.images:
            shutil.copyfile(self._links.root / image, self._place(address(image)))

    def _read(self, source: str) -> str:
        return (self._links.root / source).read_text("utf-8")

    def _place(self, page: str) -> Path:
        file = self._folder / page
        if file.exists():
            raise SystemExit(f"two files would be the site's {page}; rename one of them")
        file.parent.mkdir(parents=True, exist_ok=True)
        return file

    def _write(self, page: str, text: str) -> None:
        parts = {
            "samples": self._samples,
            "quickstarts": self._quickstarts,
            "references": self._references,
        }
        text = re.sub(rf"^%({'|'.join(parts)})%$", lambda m: parts[m[1]](), text, flags=re.M)
        self._place(page).write_text(text, "utf-8")

    def _translate(self, text: str, source: str, page: str) -> str:
        if source.startswith("docs/guides/") and source not in QUICKSTARTS:
            text = examples.with_other_languages(self._links.root, text)
        text = markdown.with_links(text, lambda target: self._links.resolve(target, source, page))
        if source in QUICKSTARTS:
            language = QUICKSTARTS[source]
            body = markdown.with_anchors(text.partition("\n")[2], f"{language.key}-", deeper=1)
            # The tab shows the language; links and search results need a heading.
            heading = f"## {language.title} {{ #{language.key} .tab-heading }}\n"
            return heading + markdown.in_dialect(body)
        # The site's own pages are written in the dialect.
        is_own = source.startswith("site/")
        return text if is_own else markdown.in_dialect(markdown.with_anchors(text))

    def _reference(self, key: str) -> str | None:
        if not self._with_references or key not in _TOOLS:
            return None
        return f"api/{key}/{_FIRST_PAGES.get(key, 'index.html')}"

    def _with_reference(self, text: str, source: str) -> str:
        """Replaces a README's link to the published API reference with a button to this build's."""
        for language in LANGUAGES:
            if language.readme == source and (path := self._reference(language.key)):
                button = f"[API reference](../{path}){{ .md-button }}\n"
                return re.sub(r"^\[API reference\](.+\n)+", button, text, count=1, flags=re.M)
        return text

    def _quickstarts(self) -> str:
        return "".join(
            markdown.tab(language.title, self._translate(self._read(path), path, address(path)))
            for path, language in QUICKSTARTS.items()
        )

    def _samples(self) -> str:
        tabs = ""
        for language in LANGUAGES:
            if language.sample:
                source, mark = language.sample
                program = markdown.FENCE.search(self._read(source).partition(mark)[2])
                if program is None:
                    cure = "change the sample in site/generator/languages.py"
                    raise SystemExit(f"{source} has no program after {mark!r}; {cure}")
                tabs += markdown.tab(language.title, program[0])
        return tabs

    def _references(self) -> str:
        rows = ["| language | package | first program | API reference |", "| --- " * 4 + "|"]
        for key, title, _, _ in LANGUAGES:
            reference = _PAGES.get(key, f"[In the package's page](languages/{key}.md)")
            if path := self._reference(key):
                reference = f"[{_TOOLS[key]}]({path})"
            package = f"[Install and use](languages/{key}.md)"
            rows.append(
                f"| {title} | {package} | [Quickstart](quickstart.md#{key}) | {reference} |"
            )
        return "\n".join(rows)
