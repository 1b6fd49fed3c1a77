"""The Conan recipe of the C++ package, which packages the unpacked archive unchanged."""

import os
import re

from conan import ConanFile
from conan.tools.files import copy, load


class KimberliteCpp(ConanFile):
    name = "kimberlite-cpp"
    description = "An event database for records that must hold up later: client and embedded"
    license = "Apache-2.0"
    url = homepage = "https://github.com/kimberlitedb/kimberlite"
    topics = ("database", "event-store", "audit", "compliance")
    package_type = "shared-library"
    settings = "os", "arch"

    def set_version(self):
        header = load(self, os.path.join(self.recipe_folder, "include/kimberlite/generated.hpp"))
        self.version = re.search(r'version = "(.+)"', header).group(1)

    def package(self):
        for folder in ("include", "lib", "bin"):
            copy(self, f"{folder}/*", src=self.source_folder, dst=self.package_folder)
        for name in ("LICENSE", "THIRD-PARTY-NOTICES.txt"):
            copy(self, name, src=self.source_folder, dst=f"{self.package_folder}/licenses")

    def package_info(self):
        # The package contains its own CMake files, which also work without Conan.
        self.cpp_info.set_property("cmake_find_mode", "none")
        self.cpp_info.builddirs = ["lib/cmake/Kimberlite", "lib/cmake/kimberlite-ffi"]
        self.cpp_info.libs = ["kimberlite_ffi"]
