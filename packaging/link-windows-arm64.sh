#!/bin/sh
# The linker for Windows on arm64. rustc passes a library's exports as -Wl,FILE.def, which
# cargo-zigbuild drops, so that every symbol would be exported. Zig takes that file as an input.
set -eu
for argument; do
  shift
  case $argument in
    -Wl,*.def)
      exports=$(dirname "${argument#-Wl,}")/exports.def
      cp "${argument#-Wl,}" "$exports"
      set -- "$@" "$exports"
      ;;
    *) set -- "$@" "$argument" ;;
  esac
done
exec cargo-zigbuild zig cc -- -g -fno-sanitize=all -target aarch64-windows-gnu "$@"
