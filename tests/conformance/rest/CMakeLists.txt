# The v2 keys API as curl sees it: the same requests to Debian's etcd and to kvd, Debian's Python client for it, and
# keys shared with gRPC, which only kvd has.
find_program(KVD_ETCD etcd)
# Debian's packages belong to Debian's Python, whichever other comes first in PATH.
function(rest_test name script)
  add_test(NAME rest.${name} COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/${script} ${ARGN})
  set_tests_properties(rest.${name} PROPERTIES LABELS rest TIMEOUT 600 SKIP_RETURN_CODE 77)
endfunction()

if(KVD_ETCD)
  # The tests themselves: etcd against etcd is equal, a wrong answer is detected, and Debian's client works with it.
  rest_test(Etcd_equals_itself random_test.py --b ${KVD_ETCD} --seeds 2 --long-seeds 50)
  rest_test(Notices_a_wrong_value random_test.py --b ${KVD_ETCD} --plant)
  set_tests_properties(rest.Notices_a_wrong_value PROPERTIES
    PASS_REGULAR_EXPRESSION "seed 1: MISMATCH.*1 seeds, 1 with a difference")
  rest_test(Python_etcd_on_etcd python_etcd_test.py ${KVD_ETCD})
endif()

if(TARGET kvd)
  set(kvd $<TARGET_FILE:kvd>)
  if(KVD_ETCD)
    rest_test(Random_requests random_test.py --b ${kvd} --seeds 10 --long-seeds 200)
    rest_test(Random_requests_to_three_members random_test.py --b ${kvd} --members 3 --seed 500 --seeds 3 --long-seeds 50)
  endif()
  rest_test(Python_etcd_on_kvd python_etcd_test.py ${kvd})
  rest_test(Keys_shared_with_grpc shared_keys_test.py ${kvd})
endif()
