cmake_minimum_required(VERSION 4.4)
project(program C)
find_package(kimberlite-ffi 0.2 REQUIRED)

add_executable(program program.c)
target_link_libraries(program PRIVATE kimberlite::ffi)

# A program with the static library does not need the shared one at run time.
add_executable(program-static program.c)
target_link_libraries(program-static PRIVATE kimberlite::ffi-static)
