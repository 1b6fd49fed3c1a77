"""Adds the native libraries and the lazily imported modules to a PyInstaller bundle."""

from __future__ import annotations

from PyInstaller.utils.hooks import collect_dynamic_libs, get_module_attribute

binaries: list[tuple[str, str]] = collect_dynamic_libs("kimberlite")
hiddenimports: list[str] = [
    f"kimberlite.{module}" for module in get_module_attribute("kimberlite", "_LAZY")
]
