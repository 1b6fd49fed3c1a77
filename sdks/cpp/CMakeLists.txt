# The header-only library Kimberlite::Kimberlite. It uses the C library: that of a package in
# CMAKE_PREFIX_PATH (packaging/cpp/README.md), or else one that cargo builds here, if this folder is
# part of the repository, as with FetchContent.
cmake_minimum_required(VERSION 4.4)
file(STRINGS "${CMAKE_CURRENT_LIST_DIR}/include/kimberlite/generated.hpp" version REGEX "version = ")
string(REGEX MATCH "[0-9]+\\.[0-9]+\\.[0-9]+" version "${version}")
project(Kimberlite VERSION ${version} LANGUAGES CXX)

# The presets of this folder build the tests instead, with the library of a build beside them.
if(KIMBERLITE_TESTS)
  enable_testing()
  add_subdirectory(tests)
  return()
endif()

include(CMakePackageConfigHelpers)
include(GNUInstallDirs)
find_package(Threads REQUIRED)
get_filename_component(KIMBERLITE_REPOSITORY "${CMAKE_CURRENT_LIST_DIR}/../.." ABSOLUTE)
find_package(kimberlite-ffi ${PROJECT_VERSION_MAJOR}.${PROJECT_VERSION_MINOR} QUIET)
if(KIMBERLITE_HEADERS_ONLY AND NOT kimberlite-ffi_FOUND)
  # A package is made for another system; its users' CMake finds the library there.
  add_library(kimberlite::ffi INTERFACE IMPORTED)
  add_library(kimberlite::ffi-static INTERFACE IMPORTED)
elseif(NOT kimberlite-ffi_FOUND AND EXISTS "${KIMBERLITE_REPOSITORY}/crates/kimberlite-ffi/Cargo.toml")
  include(cmake/FromSource.cmake)
elseif(NOT kimberlite-ffi_FOUND)
  message(FATAL_ERROR "The C library kimberlite-ffi was not found; name its package's tree in CMAKE_PREFIX_PATH.")
endif()

# Programs with Kimberlite::Static do not need the library at run time.
foreach(name Kimberlite Static)
  add_library(${name} INTERFACE)
  add_library(Kimberlite::${name} ALIAS ${name})
  target_compile_features(${name} INTERFACE cxx_std_23)
  target_include_directories(${name} INTERFACE
    "$<BUILD_INTERFACE:${CMAKE_CURRENT_LIST_DIR}/include>"
    "$<INSTALL_INTERFACE:${CMAKE_INSTALL_INCLUDEDIR}>")
endforeach()
target_link_libraries(Kimberlite INTERFACE kimberlite::ffi Threads::Threads)
target_link_libraries(Static INTERFACE kimberlite::ffi-static Threads::Threads)

# A program that includes this project only installs itself.
if(NOT CMAKE_SOURCE_DIR STREQUAL CMAKE_CURRENT_SOURCE_DIR)
  return()
endif()

set(config "${CMAKE_INSTALL_LIBDIR}/cmake/Kimberlite")
configure_package_config_file(cmake/KimberliteConfig.cmake.in KimberliteConfig.cmake
  INSTALL_DESTINATION "${config}")
write_basic_package_version_file(KimberliteConfigVersion.cmake COMPATIBILITY SameMinorVersion
  ARCH_INDEPENDENT)
configure_file(cmake/kimberlite-cpp.pc.in kimberlite-cpp.pc @ONLY)

install(TARGETS Kimberlite Static EXPORT KimberliteTargets)
install(EXPORT KimberliteTargets NAMESPACE Kimberlite:: DESTINATION "${config}")
install(DIRECTORY include/kimberlite DESTINATION "${CMAKE_INSTALL_INCLUDEDIR}")
install(FILES "${CMAKE_CURRENT_BINARY_DIR}/KimberliteConfig.cmake"
  "${CMAKE_CURRENT_BINARY_DIR}/KimberliteConfigVersion.cmake" DESTINATION "${config}")
install(FILES "${CMAKE_CURRENT_BINARY_DIR}/kimberlite-cpp.pc"
  DESTINATION "${CMAKE_INSTALL_LIBDIR}/pkgconfig")
