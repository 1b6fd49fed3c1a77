"""Builds the reference with Sphinx: `python -m sphinx -W docs OUT`, with the package importable."""

from docutils import nodes
from sphinx import addnodes
from sphinx.application import Sphinx

import kimberlite

project = "kimberlite"
author = "The Kimberlite authors"
release = kimberlite.__version__
extensions = ["sphinx.ext.autodoc", "sphinx.ext.viewcode"]
html_theme = "alabaster"
html_title = f"Kimberlite for Python {release}"
autodoc_member_order = "bysource"
autodoc_typehints = "signature"
# Types that only type checkers import are shown by name.
autodoc_type_aliases = {
    "Appendable": "bytes | bytearray | memoryview | NewEvent",
    "Data": "bytes | bytearray | memoryview",
}
suppress_warnings = ["autodoc.mocked_object"]


def resolve_builtins_exactly(_app: Sphinx, doctree: nodes.document) -> None:
    """Keeps the type ``bytes`` from linking to attributes of that name."""
    for node in doctree.findall(addnodes.pending_xref):
        if node["reftarget"] == "bytes":
            node.attributes.pop("refspecific", None)


def setup(app: Sphinx) -> None:
    """Registers the hooks."""
    app.connect("doctree-read", resolve_builtins_exactly)
