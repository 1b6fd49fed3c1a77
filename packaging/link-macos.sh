#!/bin/sh
# The linker for macOS: hands what rustc tells a C compiler to LLD, which KIMBERLITE_LLD names.
# Zig's own linker ignores the list of exports. Among the rest it exports __dso_handle, for which
# Apple's linker then refuses programs in C++.
set -euf
for argument; do
  shift
  case $argument in
    -Wl,*)
      IFS=,
      for word in ${argument#-Wl,}; do set -- "$@" "$word"; done
      unset IFS
      ;;
    -dynamiclib) set -- "$@" -dylib -headerpad_max_install_names ;;
    -mmacosx-version-min=*) set -- "$@" -platform_version macos "${argument#*=}" "${argument#*=}" ;;
    # libSystem holds libc and libm, and nothing calls libiconv.
    -Wl | -nodefaultlibs | -lc | -lm | -liconv) ;;
    *) set -- "$@" "$argument" ;;
  esac
done
# Without -S, the folders of the objects would go into the file's UUID.
exec "$KIMBERLITE_LLD" -flavor darwin -S "$@"
