# The CMakeLists.txt of the archive, by which FetchContent takes it without compiling the library.
cmake_minimum_required(VERSION 4.4)
include("${CMAKE_CURRENT_LIST_DIR}/lib/cmake/kimberlite-ffi/kimberlite-ffi-config.cmake")
# Only the archive for C++ has it.
include("${CMAKE_CURRENT_LIST_DIR}/lib/cmake/Kimberlite/KimberliteTargets.cmake" OPTIONAL)

# An imported target is otherwise seen only in this folder.
foreach(name kimberlite::ffi kimberlite::ffi-static Kimberlite::Kimberlite Kimberlite::Static)
  if(TARGET ${name})
    set_target_properties(${name} PROPERTIES IMPORTED_GLOBAL TRUE)
  endif()
endforeach()
