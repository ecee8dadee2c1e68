# One file per tool.
file(GLOB parts CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*.cmake)
foreach(part ${parts})
  include(${part})
endforeach()
