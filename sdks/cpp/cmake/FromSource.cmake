# Builds the C library with cargo, as a part of the build that uses it, for FetchContent and
# add_subdirectory, which have the whole repository. It defines the same targets as an installed
# package: kimberlite::ffi and kimberlite::ffi-static.
find_program(KIMBERLITE_CARGO cargo HINTS "$ENV{HOME}/.cargo/bin" "$ENV{USERPROFILE}/.cargo/bin"
  DOC "Cargo, which builds Kimberlite's library")
if(NOT KIMBERLITE_CARGO)
  message(FATAL_ERROR "Kimberlite's library is written in Rust, and cargo, which builds it, was not found. Install Rust "
    "from https://rustup.rs, or name a package's tree in CMAKE_PREFIX_PATH.")
endif()
set(KIMBERLITE_CARGO_TARGET "${CMAKE_CURRENT_BINARY_DIR}/cargo" CACHE PATH
  "Where cargo builds Kimberlite's library")

# Fast at run time, and built in half the time of a release.
set(_profile fast)
set(_built "${KIMBERLITE_CARGO_TARGET}/${_profile}")
set(_libraries "${_built}/${CMAKE_SHARED_LIBRARY_PREFIX}kimberlite_ffi${CMAKE_SHARED_LIBRARY_SUFFIX}"
  "${_built}/${CMAKE_STATIC_LIBRARY_PREFIX}kimberlite_ffi${CMAKE_STATIC_LIBRARY_SUFFIX}")
# Cargo itself decides what has to be rebuilt.
add_custom_target(kimberlite-cargo
  COMMAND "${KIMBERLITE_CARGO}" build --locked --quiet --profile ${_profile} --package kimberlite-ffi --lib
    --target-dir "${KIMBERLITE_CARGO_TARGET}"
  WORKING_DIRECTORY "${KIMBERLITE_REPOSITORY}"
  BYPRODUCTS ${_libraries}
  COMMENT "Building Kimberlite's library with cargo, which takes minutes the first time"
  VERBATIM)

if(WIN32)
  set(_system ws2_32 ntdll userenv bcrypt advapi32 crypt32 secur32 ncrypt)
elseif(APPLE)
  set(_system "-framework CoreFoundation" "-framework Security")
else()
  set(_system m dl)
endif()
add_library(kimberlite::ffi SHARED IMPORTED GLOBAL)
add_library(kimberlite::ffi-static STATIC IMPORTED GLOBAL)
set_target_properties(kimberlite::ffi-static PROPERTIES
  INTERFACE_LINK_LIBRARIES "Threads::Threads;${_system}")
if(WIN32)
  set_target_properties(kimberlite::ffi PROPERTIES IMPORTED_IMPLIB "${_built}/kimberlite_ffi.dll.lib")
endif()
foreach(_target ffi ffi-static)
  list(GET _libraries 0 _library)
  list(REMOVE_AT _libraries 0)
  set_target_properties(kimberlite::${_target} PROPERTIES
    IMPORTED_LOCATION "${_library}"
    INTERFACE_INCLUDE_DIRECTORIES "${KIMBERLITE_REPOSITORY}/crates/kimberlite-ffi")
  add_dependencies(kimberlite::${_target} kimberlite-cargo)
endforeach()
