# Each part of the module lists its own sources: core/ is pure, the rest does I/O.
add_subdirectory(core)
foreach(part log transport)
  include(${CMAKE_CURRENT_SOURCE_DIR}/${part}.cmake OPTIONAL)
endforeach()
