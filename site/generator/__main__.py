"""What `cargo xtask site` runs, once it has built the live example and the references."""

import argparse
import json
import os
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

from . import check, errors, navigation
from .addresses import Links
from .pages import Pages

SITE = Path(__file__).resolve().parent.parent
ROOT = SITE.parent

# The site serves these files of npm's packages itself.
_INTER, _MONO = "@fontsource-variable/inter", "@fontsource-variable/jetbrains-mono"
_BORROWED = {
    "iframe-worker.js": "iframe-worker/shim/index.js",
    "iframe-worker-LICENSE.txt": "iframe-worker/LICENSE",
    "inter.woff2": f"{_INTER}/files/inter-latin-wght-normal.woff2",
    "inter-LICENSE.txt": f"{_INTER}/LICENSE",
    "jetbrains-mono.woff2": f"{_MONO}/files/jetbrains-mono-latin-wght-normal.woff2",
    "jetbrains-mono-LICENSE.txt": f"{_MONO}/LICENSE",
}

_REDIRECT = """<!doctype html>
<html lang="en">
<meta charset="utf-8">
<title>Kimberlite</title>
<meta http-equiv="refresh" content="0; url={0}">
<a href="{0}">Continue to the documentation</a>
</html>
"""


def _generate(work: Path, menu: list[object], version: str, repository: str) -> Path:
    """Runs Zensical on the pages in `work`; returns the folder that it wrote."""
    shutil.copytree(SITE / "theme", work / "theme")
    settings = tomllib.loads((SITE / "zensical.toml").read_text("utf-8"))["project"]
    settings |= {"nav": menu, "site_dir": "html", "repo_url": repository, "edit_uri": ""}
    settings["extra"]["release"] = version
    # JSON is YAML, and Python writes no TOML.
    (work / "mkdocs.yml").write_text(json.dumps(settings), "utf-8")
    subprocess.run([sys.executable, "-m", "zensical", "build"], cwd=work, check=True)
    # Both need the address of a host, which a folder does not have.
    for name in ("404.html", "sitemap.xml"):
        (work / "html" / name).unlink(missing_ok=True)
    return work / "html"


def _redirect(out: Path, version: str, names: list[str]) -> None:
    """Writes the addresses that stay from version to version: the root's, and each error's."""
    (out / "index.html").write_text(_REDIRECT.format(f"{version}/index.html"), "utf-8")
    (out / "errors").mkdir()
    for name in ["index", *names]:
        page = f"errors/{name}.html"
        (out / page).write_text(_REDIRECT.format(f"../{version}/{page}"), "utf-8")


def _refuse(problems: list[str]) -> None:
    if problems:
        raise SystemExit("\n  ".join(["mend these links in the pages' sources:", *problems]))


def main() -> None:
    """Builds the site and checks its links."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("work", type=Path, help="holds the scripts, and may hold api/LANGUAGE")
    parser.add_argument("out", type=Path, help="an empty folder")
    arguments = parser.parse_args()
    work, out = arguments.work.resolve(), arguments.out.resolve()
    package = tomllib.loads((ROOT / "Cargo.toml").read_text("utf-8"))["workspace"]["package"]
    version, repository = package["version"], package["repository"]

    sections, all_errors = navigation.load(ROOT), errors.load(ROOT)
    names = [error.name for error in all_errors]
    sources = {path for pages in sections.values() for path in pages}
    # A published version keeps pointing to the sources that it describes.
    links = Links(ROOT, repository, os.environ.get("GITHUB_SHA", "main"), sources, names)
    with_references = (work / "api").is_dir()
    Pages(links, work / "docs", with_references).write_all(all_errors)
    _refuse(links.dead)

    site = out / version
    shutil.move(_generate(work, navigation.menu(sections, names), version, repository), site)
    for name in ("live.js", "tabs.js", "verify.js"):
        shutil.copyfile(work / name, site / "assets" / name)
    for name, path in _BORROWED.items():
        shutil.copyfile(SITE / "node_modules" / path, site / "assets" / name)
    if with_references:
        shutil.copytree(work / "api", site / "api", ignore=shutil.ignore_patterns(".*"))
        check.unlink_dead(out, site / "api")
    _redirect(out, version, names)
    _refuse(check.problems(out))


main()
