cmake_minimum_required(VERSION 4.4)
project(clinic CXX)
find_package(Kimberlite 0.2 REQUIRED)

add_executable(clinic clinic.cpp)
target_link_libraries(clinic PRIVATE Kimberlite::Kimberlite)
