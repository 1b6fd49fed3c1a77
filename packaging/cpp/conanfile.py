"""The Conan recipe of the C++ package, which packages the unpacked archive unchanged."""

from conan import ConanFile
from conan.errors import ConanInvalidConfiguration
from conan.tools.files import copy

PLATFORM = "@PLATFORM@"
CONAN_NAMES = {"aarch64": "armv8", "linux": "Linux", "macos": "Macos", "windows": "Windows"}


class KimberliteCpp(ConanFile):
    name = "kimberlite-cpp"
    version = "@VERSION@"
    description = "A compliance-first event database: client and embedded"
    license = "Apache-2.0"
    url = homepage = "https://github.com/kimberlitedb/kimberlite"
    topics = ("database", "event-store", "audit", "compliance")
    package_type = "shared-library"
    settings = "os", "arch"

    def validate(self) -> None:
        arch, system = (CONAN_NAMES.get(part, part) for part in PLATFORM.split("-")[:2])
        if self.settings.arch != arch or self.settings.os != system:
            raise ConanInvalidConfiguration(
                f"this archive is for {system} on {arch}, but the profile for {self.settings.os} "
                f"on {self.settings.arch}; take that platform's archive, or another profile"
            )

    def package(self) -> None:
        for folder in ("include", "lib", "bin"):
            copy(self, f"{folder}/*", src=self.source_folder, dst=self.package_folder)
        for name in ("LICENSE", "THIRD-PARTY-NOTICES.txt"):
            copy(self, name, src=self.source_folder, dst=f"{self.package_folder}/licenses")

    def package_info(self) -> None:
        # The package contains its own CMake files, which also work without Conan.
        self.cpp_info.set_property("cmake_find_mode", "none")
        self.cpp_info.builddirs = ["lib/cmake/Kimberlite", "lib/cmake/kimberlite-ffi"]
        self.cpp_info.libs = ["kimberlite_ffi"]
