cmake_minimum_required(VERSION 4.4)
project(clinic CXX)
include(FetchContent)
FetchContent_Declare(kimberlite
  GIT_REPOSITORY https://github.com/kimberlitedb/kimberlite GIT_TAG main SOURCE_SUBDIR sdks/cpp)
FetchContent_MakeAvailable(kimberlite)

add_executable(clinic clinic.cpp)
target_link_libraries(clinic PRIVATE Kimberlite::Kimberlite)
