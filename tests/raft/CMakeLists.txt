# One file per part.
foreach(part core log transport)
  include(${CMAKE_CURRENT_SOURCE_DIR}/${part}.cmake OPTIONAL)
endforeach()
