"""Adds the native library to the wheel and sets the wheel's platform tag."""

import json
import os
import shutil
import subprocess
from pathlib import Path

from hatchling.builders.hooks.plugin.interface import BuildHookInterface
from packaging.tags import sys_tags

# Optimised, but without the settings that make a release build slow to compile.
PROFILE = "fast"
SUFFIXES = {".so", ".dylib", ".dll"}


class LibraryHook(BuildHookInterface):
    """Uses the library and tag from `cargo xtask package`, or builds the library with cargo."""

    def initialize(self, version, build_data):
        """Adds the library to the wheel. Editable installs use KIMBERLITE_LIBRARY instead."""
        root = Path(self.root).resolve()
        # A source distribution has the crates and the licence inside it.
        is_distribution = (root / "LICENSE").exists()
        repository = root / "native" if is_distribution else root.parents[1]
        library = os.environ.get("KIMBERLITE_WHEEL_LIBRARY")
        if library:
            platform = os.environ["KIMBERLITE_WHEEL_PLATFORM"]
        elif version == "editable":
            return
        else:
            library = built(repository)
            # The library is linked against this machine's C library, so it does not work with an
            # older one.
            platform = next(
                tag.platform for tag in sys_tags() if not tag.platform.startswith(("many", "musl"))
            )
        build_data["pure_python"] = False
        build_data["tag"] = f"py315-none-{platform}"
        included = build_data["force_include"]
        included[library] = f"kimberlite/_lib/{Path(library).name}"
        # A library that is built from the sources contains the engine.
        engine = os.environ.get("KIMBERLITE_WHEEL_ENGINE")
        if engine:
            included[engine] = f"kimberlite/_lib/{Path(engine).name}"
        # Hatchling takes a licence by itself only from the package's own folder.
        others = [] if is_distribution else [str(repository / "LICENSE")]
        for path in filter(None, [*others, os.environ.get("KIMBERLITE_WHEEL_NOTICES")]):
            folder = f"{self.metadata.name}-{self.metadata.version}.dist-info"
            included[path] = f"{folder}/licenses/{Path(path).name}"


def built(repository):
    """Builds the library in the repository that this package is a part of; returns its path."""
    if not (repository / "crates/kimberlite-ffi").is_dir():
        raise SystemExit(
            "kimberlite needs its native library, whose sources are missing. Install from the whole"
            " repository, for example with pip install ./sdks/python, or use a wheel."
        )
    if shutil.which("cargo") is None:
        raise SystemExit(
            "kimberlite needs its native library, but cargo, which builds it, is not on the PATH."
            " Install Rust from https://rustup.rs, or use a wheel."
        )
    command = ["cargo", "build", "--locked", "--profile", PROFILE, "--package", "kimberlite-ffi"]
    command += ["--lib", "--message-format=json-render-diagnostics"]
    done = subprocess.run(command, cwd=repository, stdout=subprocess.PIPE, check=False)  # noqa: S603
    if done.returncode:
        raise SystemExit(f"{' '.join(command)} failed in {repository}; see its errors above")
    for line in done.stdout.splitlines():
        message = json.loads(line)
        if message.get("target", {}).get("name") == "kimberlite_ffi":
            for name in message.get("filenames", ()):
                if Path(name).suffix in SUFFIXES:
                    return name
    raise SystemExit("cargo built kimberlite-ffi, but reported no shared library")
