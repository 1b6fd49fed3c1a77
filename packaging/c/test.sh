#!/bin/sh
# Builds and runs a program with an installed C package: with pkg-config and CMake, and with the shared
# and the static library. README.md shows the same commands. Usage: test.sh PREFIX
set -eu

prefix=$(cd "$1" && pwd)
here=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d "${TMPDIR:-/tmp}/kimberlite-package.XXXXXX")
trap 'rm -rf "$work"' EXIT
# The commands below call cc, which stands for $CC if it is set.
cc() { command "${CC:-cc}" "$@"; }

for name in include/kimberlite-ffi.h lib/libkimberlite_ffi.a lib/pkgconfig/kimberlite-ffi.pc; do
  [ -f "$prefix/$name" ] || { echo "$prefix has no $name" >&2; exit 1; }
done
cp "$here/example.c" "$work/program.c"
cp "$here/CMakeLists.txt" "$work/"
cd "$work"

# Whether a program needs the shared library at run time.
needs_library() {
  if command -v readelf >/dev/null; then
    readelf -d "$1" | grep -q libkimberlite_ffi
  elif command -v otool >/dev/null; then
    otool -L "$1" | grep -q libkimberlite_ffi
  else
    [ "$2" = shared ]
  fi
}

runs() {
  "$1"
  if needs_library "$1" "$2"; then found=shared; else found=static; fi
  [ "$found" = "$2" ] || { echo "$1 was linked with the $found library" >&2; exit 1; }
}

if command -v pkg-config >/dev/null; then
  # pkg-config prints several words, which must be split.
  # shellcheck disable=SC2046
  {
    # cut-begin shared
    export PKG_CONFIG_PATH="$prefix/lib/pkgconfig"
    cc program.c -o program $(pkg-config --cflags --libs kimberlite-ffi) \
      -Wl,-rpath,"$(pkg-config --variable=libdir kimberlite-ffi)"
    # cut-end
    runs ./program shared
    # The all-in-one library needs no other file. Packages of the development build lack it.
    if [ -f "$prefix/lib/all-in-one/libkimberlite_ffi.so" ]; then
      mkdir alone
      cp "$prefix/lib/all-in-one/libkimberlite_ffi.so" alone/
      cc program.c -o program $(pkg-config --cflags --libs kimberlite-ffi) -Wl,-rpath,"$work/alone"
      runs ./program shared
    fi
    # cut-begin static
    cc program.c -o program $(pkg-config --cflags --libs kimberlite-ffi-static)
    # cut-end
    runs ./program static
    # A program's own SQLite neither clashes with the library's nor is called by it.
    printf 'void abort(void);\nvoid sqlite3_open_v2(void) { abort(); }\n' >own_sqlite.c
    cc program.c own_sqlite.c -o program $(pkg-config --cflags --libs kimberlite-ffi-static)
    runs ./program static
    if [ "$(uname)" = Linux ]; then
      # glibc warns of its functions that load libraries.
      cc -static program.c -o program $(pkg-config --cflags --libs kimberlite-ffi-static) 2>log || { cat log; exit 1; }
      runs ./program static
    fi
  }
  echo "pkg-config: passed"
else
  echo "pkg-config is not installed: skipped"
fi

if command -v cmake >/dev/null; then
  {
    # cut-begin cmake
    cmake -S . -B build -DCMAKE_PREFIX_PATH="$prefix"
    cmake --build build
    # cut-end
  } >log 2>&1 || { cat log; exit 1; }
  runs build/program shared
  runs build/program-static static
  if [ "$(uname -sm)" = "Linux x86_64" ]; then
    cmake -S . -B other -DCMAKE_PREFIX_PATH="$prefix" -DCMAKE_SYSTEM_NAME=Linux -DCMAKE_SYSTEM_PROCESSOR=aarch64 >log 2>&1
    grep -q aarch64-linux log || { echo "CMake did not warn of another processor" >&2; exit 1; }
  fi
  # FetchContent takes only an archive, which unlike the tree of install.sh has the quickstart.
  if [ -f "$prefix/quickstart.c" ]; then
    fetch="include(FetchContent)\nFetchContent_Declare(kimberlite SOURCE_DIR $prefix)\nFetchContent_MakeAvailable(kimberlite)"
    awk -v fetch="$fetch" '{ print /^find_package/ ? fetch : $0 }' "$here/CMakeLists.txt" >CMakeLists.txt
    { cmake -S . -B fetched && cmake --build fetched; } >log 2>&1 || { cat log; exit 1; }
    runs fetched/program shared
  fi
  echo "CMake: passed"
else
  echo "CMake is not installed: skipped"
fi
