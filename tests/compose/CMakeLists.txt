# Builds deploy/'s image from the programs of this build, and tests a cluster of three containers. Reported as skipped
# if no Docker engine answers.
find_package(Python3 REQUIRED COMPONENTS Interpreter)
if(TARGET kvd AND TARGET kvctl)
  add_test(NAME compose_base
    COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/prepare_base.py ${CMAKE_SOURCE_DIR} ${CMAKE_BINARY_DIR})
  set_tests_properties(compose_base PROPERTIES TIMEOUT 1500 SKIP_RETURN_CODE 77 LABELS compose COST 1)
  add_test(NAME compose
    COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/compose_test.py
      --source ${CMAKE_SOURCE_DIR} --build ${CMAKE_BINARY_DIR})
  set_tests_properties(compose PROPERTIES TIMEOUT 1500 SKIP_RETURN_CODE 77 LABELS "compose;containers" RUN_SERIAL TRUE)
endif()
