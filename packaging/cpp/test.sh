#!/bin/sh
# Builds and runs the quickstart with an unpacked C++ package: with CMake, FetchContent, pkg-config, Conan and the vcpkg port.
# README.md shows the same commands. Usage: test.sh PREFIX
set -eu

prefix=$(cd "$1" && pwd)
here=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d "${TMPDIR:-/tmp}/kimberlite-package.XXXXXX")
trap 'rm -rf "$work"' EXIT
cp "$prefix/quickstart.cpp" "$work/clinic.cpp"
cp "$here/CMakeLists.txt" "$work/"
cd "$work"

check_output() {
  "$1" "memory:" | grep -q "verify: valid=true, 3 events, heads equal=true" || {
    echo "$2: the quickstart did not verify its events" >&2
    exit 1
  }
  echo "$2: passed"
}

quietly() {
  "$@" >log 2>&1 || { cat log >&2; exit 1; }
}

with_cmake() {
  # cut-begin cmake
  cmake -S . -B build -DCMAKE_PREFIX_PATH="$prefix"
  cmake --build build
  # cut-end
}
quietly with_cmake
check_output build/clinic CMake

with_fetch_content() {
  mkdir fetch
  cp clinic.cpp fetch/
  tar -cf package.tar -C "$prefix" CMakeLists.txt include lib
  fetch="include(FetchContent)\nFetchContent_Declare(kimberlite URL $work/package.tar)\nFetchContent_MakeAvailable(kimberlite)"
  awk -v fetch="$fetch" '{ print /^find_package/ ? fetch : $0 }' CMakeLists.txt >fetch/CMakeLists.txt
  cmake -S fetch -B fetch-build
  cmake --build fetch-build
}
quietly with_fetch_content
check_output fetch-build/clinic FetchContent

with_pkg_config() {
  # pkg-config prints several words, which must be split.
  # shellcheck disable=SC2046
  {
    # cut-begin pkg-config
    export PKG_CONFIG_PATH="$prefix/lib/pkgconfig"
    c++ -std=c++23 clinic.cpp -o clinic $(pkg-config --cflags --libs kimberlite-cpp) \
      -Wl,-rpath,"$(pkg-config --variable=libdir kimberlite-ffi)"
    # cut-end
  }
}
quietly with_pkg_config
check_output ./clinic pkg-config

# <windows.h> defines these two macros. Standard headers come first, because only Microsoft's bear them.
grep -h '^#include <[a-z_]*>' "$prefix"/include/kimberlite/*.hpp >macros.cpp
printf '#define min(a, b) 0\n#define max(a, b) 0\n#include <kimberlite/kimberlite.hpp>\n' >>macros.cpp
quietly c++ -std=c++23 -fsyntax-only -I"$prefix/include" macros.cpp

with_conan() {
  export CONAN_HOME="$work/conan"
  # cut-begin conan
  conan profile detect --exist-ok
  conan export-pkg "$prefix"
  conan install --requires "kimberlite-cpp/[>=0.2]" -g CMakeToolchain --output-folder conan-build
  cmake -S . -B conan-build -DCMAKE_TOOLCHAIN_FILE=conan_toolchain.cmake -DCMAKE_BUILD_TYPE=Release
  cmake --build conan-build
  # cut-end
}
quietly with_conan
check_output conan-build/clinic Conan
quietly ls "$work"/conan/p/b/*/p/licenses/THIRD-PARTY-NOTICES.txt
if conan export-pkg "$prefix" --settings arch=riscv64 >log 2>&1 || ! grep -q "on riscv64; take" log; then
  cat log >&2
  echo "Conan did not refuse the tree for another platform" >&2
  exit 1
fi

# This does not need vcpkg itself, because its port is a CMake script.
with_vcpkg() {
  cmake -DCURRENT_PACKAGES_DIR="$work/installed" -P "$prefix/vcpkg/portfile.cmake"
  cmake -S . -B vcpkg-build -DCMAKE_PREFIX_PATH="$work/installed"
  cmake --build vcpkg-build
}
quietly with_vcpkg
check_output vcpkg-build/clinic "vcpkg's port"
quietly grep "Third-party notices" "$work/installed/share/kimberlite-cpp/copyright"
