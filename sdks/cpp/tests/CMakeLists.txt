# The tests, the examples and the scenario driver; ../CMakePresets.json names the builds.
set(repository "${PROJECT_SOURCE_DIR}/../..")
set(library "$ENV{KIMBERLITE_LIBRARY}")
if(NOT library)
  set(target "$ENV{CARGO_TARGET_DIR}")
  if(NOT target)
    set(target "${repository}/target")
  endif()
  get_filename_component(target "${target}" ABSOLUTE BASE_DIR "${repository}")
  set(library "${target}/debug/${CMAKE_SHARED_LIBRARY_PREFIX}kimberlite_ffi${CMAKE_SHARED_LIBRARY_SUFFIX}")
endif()
if(NOT EXISTS "${library}")
  message(FATAL_ERROR "${library} is missing; build it with: cargo xtask build")
endif()

find_package(GTest REQUIRED)
find_package(Threads REQUIRED)
include(GoogleTest)
set(includes "${PROJECT_SOURCE_DIR}/include" "${repository}/crates/kimberlite-ffi")
include_directories(${includes})
link_libraries("${library}" Threads::Threads)
add_compile_options(-Wall -Wextra -Wpedantic -Wconversion -Wshadow -Werror)

add_executable(tests async_test.cpp attributes_test.cpp client_test.cpp consumer_test.cpp
  following_test.cpp options_test.cpp values_test.cpp worker_test.cpp)
target_link_libraries(tests PRIVATE GTest::gmock GTest::gtest_main)
# A sanitized program starts slowly on a busy machine.
gtest_discover_tests(tests DISCOVERY_TIMEOUT 60)

# A device's handlers report their outcomes without exceptions.
add_executable(device_tests worker_test.cpp)
target_compile_options(device_tests PRIVATE -fno-exceptions -fno-rtti)
target_link_libraries(device_tests PRIVATE GTest::gtest_main)
gtest_discover_tests(device_tests TEST_PREFIX device. DISCOVERY_TIMEOUT 60)

# `cargo xtask test scenarios` compiles its own copy.
add_executable(scenarios EXCLUDE_FROM_ALL scenarios.cpp)

# Each example has to print these words. The device's has neither exceptions nor run-time types.
# A unity build combines those without options of their own in examples.cpp.in.
function(example name words)
  set(source "${repository}/examples/cpp/${name}.cpp")
  if(CMAKE_UNITY_BUILD AND NOT ARGN)
    set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS "${source}")
    file(STRINGS "${source}" lines REGEX "^#include")
    list(JOIN lines "\n" lines)
    string(APPEND example_includes "${lines}\n")
    string(APPEND example_namespaces "namespace example_${name} {\n#include \"${name}.cpp\"\n}\n")
    string(APPEND example_calls
      "  if (name == \"${name}\") return start(example_${name}::main, argv + 1);\n")
    foreach(part example_includes example_namespaces example_calls)
      set(${part} "${${part}}" PARENT_SCOPE)
    endforeach()
    set(command $<TARGET_FILE:examples> ${name})
  else()
    add_executable(${name} "${source}")
    target_compile_options(${name} PRIVATE ${ARGN})
    set(command $<TARGET_FILE:${name}>)
  endif()
  add_test(NAME example.${name}
    COMMAND sh -c [[said=$("$@") && echo "$said" && echo "$said" | grep -qF "$0"]]
      "${words}" ${command})
endfunction()
example(readme "1 fracture")
example(quickstart "verify: valid=true, 3 events, heads equal=true")
example(crud "history: 5 events")
example(audit_trail "heads equal=true")
example(live_subscription "followed up to offset 300")
example(multi_tenant "tenant 1 sees neither")
example(attributes "visit.created patient/7")
example(transactions "the address is taken")
example(read_models "balances: 70 and 50")
example(consumers "caught up after 2 events")
example(cluster "connected: 0 streams")
example(connection_pooling "100 appends from 100 threads")
example(compliance_patterns "every pattern held")
example(troubleshooting "every error was understood")
example(governance "removed from every member")
set_tests_properties(example.governance PROPERTIES
  WORKING_DIRECTORY "${repository}/test-fixtures/proofs"
  PASS_REGULAR_EXPRESSION "proven: visits patient/7.denied.*1 erased, 1 kept.removed")
example(infusion_pump "5 doses, 2.5 ml, proven: yes" -fno-exceptions -fno-rtti)
if(CMAKE_UNITY_BUILD)
  configure_file(examples.cpp.in examples.cpp @ONLY)
  add_executable(examples "${CMAKE_CURRENT_BINARY_DIR}/examples.cpp")
  target_include_directories(examples PRIVATE "${repository}/examples/cpp")
endif()

# clang-tidy: `cmake --build --preset lint`. These three files use every header.
# The version is pinned, because each release adds checks.
list(TRANSFORM includes PREPEND -I)
function(tidy file)
  get_filename_component(name "${file}" NAME_WE)
  add_custom_target(tidy_${name}
    COMMAND clang-tidy-22 --quiet "--config-file=${PROJECT_SOURCE_DIR}/.clang-tidy" "${file}"
      ${ARGN} -- -std=c++23 ${includes}
    WORKING_DIRECTORY "${CMAKE_CURRENT_SOURCE_DIR}")
  add_dependencies(lint tidy_${name})
endfunction()
add_custom_target(lint)
# Following every path through the macros of the tests takes a minute.
tidy(async_test.cpp --checks=-clang-analyzer-*)
tidy(scenarios.cpp)
tidy("${repository}/examples/cpp/infusion_pump.cpp" --extra-arg=-fno-exceptions --extra-arg=-fno-rtti)
