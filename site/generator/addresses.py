"""Where a file of the repository is on the site, and what becomes of a link to it."""

import posixpath
import re
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from urllib.parse import unquote, urlsplit

from . import markdown
from .languages import LANGUAGES

TROUBLESHOOTING = "docs/guides/troubleshooting.md"
ERRORS = "docs/reference/errors.md"
QUICKSTARTS = {f"docs/guides/quickstart-{language.key}.md": language for language in LANGUAGES}
IMAGES = (".svg", ".png", ".jpg")

_MOVED = {
    "README.md": "overview.md",
    "docs/README.md": "contents.md",
    ERRORS: "errors/index.md",
    **{language.readme: f"languages/{language.key}.md" for language in LANGUAGES},
    **dict.fromkeys(QUICKSTARTS, "quickstart.md"),
}


def address(source: str) -> str:
    """The path of a page or an image in the generator's folder."""
    return _MOVED.get(source) or re.sub(r"^(docs|site/pages)/", "", source).lower()


def error_address(name: str) -> str:
    """The path of an error's page. The name is spelt as the error spells it."""
    return f"errors/{name}.md"


def _locate(source: str, target: str) -> tuple[str, str]:
    """The path from the root and the anchor of a relative link in the file `source`."""
    url = urlsplit(target)
    path = posixpath.join(posixpath.dirname(source), unquote(url.path)) if url.path else source
    return posixpath.normpath(path).lstrip("/"), url.fragment


@cache
def _anchors(file: Path) -> set[str]:
    return markdown.anchors(file.read_text("utf-8"))


def dead_link(root: Path, source: str, target: str) -> str | None:
    """Says why a link in the file `source` leads nowhere in the repository, if it does."""
    url = urlsplit(target)
    if url.scheme or url.netloc:
        return None
    path, anchor = _locate(source, target)
    if path.startswith("..") or not (root / path).exists():
        return f"{source}: {target}: the repository has no {path}"
    if anchor and path.endswith(".md") and anchor not in _anchors(root / path):
        return f"{source}: {path} has no heading #{anchor}"
    return None


@dataclass
class Links:
    """Resolves relative links, and collects those that lead nowhere in the repository."""

    root: Path
    repository: str
    revision: str
    pages: set[str]
    """The files that are pages of the site."""
    errors: list[str]
    images: set[str] = field(default_factory=set)
    """The images that the pages show."""
    dead: list[str] = field(default_factory=list)

    def resolve(self, target: str, source: str, page: str) -> str:
        """The target of a link that was written in the file `source` and stands in `page`."""
        url = urlsplit(target)
        if url.scheme or url.netloc:
            return target
        if problem := dead_link(self.root, source, target):
            self.dead.append(problem)
            return target
        path, anchor = _locate(source, target)
        if path == TROUBLESHOOTING and anchor.upper() in self.errors:
            found, anchor = error_address(anchor.upper()), ""
        elif path in QUICKSTARTS:
            key = QUICKSTARTS[path].key
            found, anchor = address(path), f"{key}-{anchor}" if anchor else key
        elif path in self.pages:
            found = address(path)
        elif path.endswith(IMAGES):
            self.images.add(path)
            found = address(path)
        else:
            return self._in_repository(path, anchor)
        relative = posixpath.relpath(found, posixpath.dirname(page) or ".")
        return f"{relative}#{anchor}" if anchor else relative

    def _in_repository(self, path: str, anchor: str) -> str:
        file = self.root / path
        url = f"{self.repository}/{'tree' if file.is_dir() else 'blob'}/{self.revision}/{path}"
        return f"{url}#{anchor}" if anchor else url
