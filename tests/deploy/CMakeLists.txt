# What operators rely on: the metrics that etcd's dashboards and alerts use and those that ours use, and that the files in
# deploy/ are valid.
find_package(Python3 REQUIRED COMPONENTS Interpreter)
if(TARGET kvd)
  add_test(NAME metrics_names
    COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/metrics_test.py --kvd $<TARGET_FILE:kvd>
      --source ${CMAKE_SOURCE_DIR})
  set_tests_properties(metrics_names PROPERTIES TIMEOUT 300 LABELS deploy)
endif()
# The package, in containers with systemd. Reported as skipped where such containers can't run.
if(TARGET kvd AND TARGET kvctl AND NOT KVD_SANITIZE)
  add_test(NAME deploy_package
    COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/package_test.py
      --source ${CMAKE_SOURCE_DIR} --build ${CMAKE_BINARY_DIR})
  set_tests_properties(deploy_package PROPERTIES TIMEOUT 1500 SKIP_RETURN_CODE 77 LABELS "deploy;containers" RUN_SERIAL TRUE)
endif()
if(TARGET kvd AND TARGET kvctl AND NOT KVD_SANITIZE)
  add_test(NAME deploy_image
    COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/image_test.py --source ${CMAKE_SOURCE_DIR}
      --kvd $<TARGET_FILE:kvd> --kvctl $<TARGET_FILE:kvctl>)
  set_tests_properties(deploy_image PROPERTIES TIMEOUT 300 SKIP_RETURN_CODE 77 LABELS deploy)
endif()
add_test(NAME deploy_release COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/release_test.py ${CMAKE_SOURCE_DIR})
set_tests_properties(deploy_release PROPERTIES TIMEOUT 4500 SKIP_RETURN_CODE 77 LABELS long)
add_test(NAME deploy_chart
  COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/chart_test.py ${CMAKE_SOURCE_DIR})
set_tests_properties(deploy_chart PROPERTIES TIMEOUT 900 SKIP_RETURN_CODE 77 LABELS deploy)
add_test(NAME deploy_files
  COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/files_test.py --source ${CMAKE_SOURCE_DIR})
set_tests_properties(deploy_files PROPERTIES TIMEOUT 300 LABELS deploy)
add_test(NAME deploy_alerts
  COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/alerts_test.py ${CMAKE_CURRENT_BINARY_DIR}/prometheus)
set_tests_properties(deploy_alerts PROPERTIES TIMEOUT 300 SKIP_RETURN_CODE 77 LABELS deploy)
if(TARGET kvd AND TARGET kvctl)
  add_test(NAME readme_tour
    COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/tour_test.py $<TARGET_FILE:kvd> $<TARGET_FILE:kvctl>)
  set_tests_properties(readme_tour PROPERTIES TIMEOUT 300 SKIP_RETURN_CODE 77 LABELS deploy)
endif()
