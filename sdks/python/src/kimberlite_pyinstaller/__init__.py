"""Tells PyInstaller where its hook for this package is.

This is outside the package, so that PyInstaller does not load the library while it looks for hooks.
"""

from __future__ import annotations

from pathlib import Path


def hook_directories() -> list[str]:
    """Returns the directories with hooks."""
    return [str(Path(__file__).parent)]
