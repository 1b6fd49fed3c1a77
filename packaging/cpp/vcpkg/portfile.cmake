# A vcpkg overlay port that installs the unpacked archive which contains it.
get_filename_component(tree "${CMAKE_CURRENT_LIST_DIR}/.." ABSOLUTE)
set(package "${CURRENT_PACKAGES_DIR}")
# The library is a release build; debug builds of programs use it, too.
set(VCPKG_BUILD_TYPE release)

file(COPY "${tree}/include" DESTINATION "${package}")
file(GLOB libraries "${tree}/lib/*kimberlite_*")
file(COPY ${libraries} DESTINATION "${package}/lib")
if(EXISTS "${tree}/bin")
  # On Windows, vcpkg copies only a program's imports to its directory, so it gets one whole DLL.
  file(INSTALL "${tree}/lib/all-in-one/kimberlite_ffi.dll" DESTINATION "${package}/bin")
endif()

# vcpkg expects the CMake files in share/NAME, one level higher than usual.
foreach(name Kimberlite kimberlite-ffi)
  file(COPY "${tree}/lib/cmake/${name}" DESTINATION "${package}/share")
  file(GLOB files "${package}/share/${name}/*.cmake")
  foreach(file ${files})
    file(READ "${file}" text)
    string(REPLACE "/../../.." "/../.." text "${text}")
    # Generated files find the prefix one folder at a time.
    string(REPLACE "get_filename_component(_IMPORT_PREFIX \"\${_IMPORT_PREFIX}\" PATH)\nif("
      "if(" text "${text}")
    file(WRITE "${file}" "${text}")
  endforeach()
endforeach()
file(READ "${tree}/LICENSE" licence)
file(READ "${tree}/THIRD-PARTY-NOTICES.txt" notices)
file(WRITE "${package}/share/kimberlite-cpp/copyright" "${licence}\n${notices}")
