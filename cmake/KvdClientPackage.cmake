# The client library for external programs: `cmake --install BUILD --component client --prefix DIR` puts the headers
# under include/kv/, libkv_client.a for C++, libkv.so for C, a CMake package (find_package(kv) with kv::client and kv::kv)
# and kv-client.pc and kv.pc there. It is not part of a plain `cmake --install`, which installs the programs.
include(GNUInstallDirs)
include(CMakePackageConfigHelpers)

# One archive holds all modules that the client needs. It takes only a small part of src/base, without the dependencies
# of the rest.
add_library(kv_client_base OBJECT ${CMAKE_SOURCE_DIR}/src/base/status.cc ${CMAKE_SOURCE_DIR}/src/base/system/thread.cc)
target_link_libraries(kv_client_base PRIVATE kvd_options)
set(client_objects
  $<TARGET_OBJECTS:kv_client> $<TARGET_OBJECTS:kv_client_base> $<TARGET_OBJECTS:kv_client_proto> $<TARGET_OBJECTS:kv_tls_check>)
set(client_deps gRPC::grpc++ protobuf::libprotobuf OpenSSL::SSL OpenSSL::Crypto Threads::Threads)

add_library(kv_client_archive STATIC ${client_objects})
set_target_properties(kv_client_archive PROPERTIES
  LINKER_LANGUAGE CXX OUTPUT_NAME kv_client EXPORT_NAME client
  ARCHIVE_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/lib/installed)
target_compile_features(kv_client_archive INTERFACE cxx_std_20)
target_link_libraries(kv_client_archive INTERFACE ${client_deps})

# Only the C interface is exported.
add_library(kv_shared SHARED ${client_objects})
set_target_properties(kv_shared PROPERTIES
  LINKER_LANGUAGE CXX OUTPUT_NAME kv EXPORT_NAME kv VERSION ${PROJECT_VERSION} SOVERSION ${PROJECT_VERSION_MAJOR}
  LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/lib LINK_DEPENDS ${CMAKE_SOURCE_DIR}/cmake/kv.map)
# A program that links it needs none of these.
foreach(dep ${client_deps})
  target_link_libraries(kv_shared PRIVATE $<BUILD_INTERFACE:${dep}>)
endforeach()
target_link_options(kv_shared PRIVATE -Wl,--version-script=${CMAKE_SOURCE_DIR}/cmake/kv.map)

# <kv/client/client.h> and <kv/kv.h> in the build tree too, so that examples look like external programs.
file(MAKE_DIRECTORY ${CMAKE_BINARY_DIR}/include/kv)
foreach(room base client embed)
  file(CREATE_LINK ${CMAKE_SOURCE_DIR}/src/${room} ${CMAKE_BINARY_DIR}/include/kv/${room} SYMBOLIC)
endforeach()
file(CREATE_LINK ${CMAKE_SOURCE_DIR}/src/client/c/kv.h ${CMAKE_BINARY_DIR}/include/kv/kv.h SYMBOLIC)

set(client_install COMPONENT client EXCLUDE_FROM_ALL)
install(TARGETS kv_client_archive EXPORT kvClientTargets
  ARCHIVE DESTINATION ${CMAKE_INSTALL_LIBDIR} ${client_install}
  INCLUDES DESTINATION ${CMAKE_INSTALL_INCLUDEDIR})
install(TARGETS kv_shared EXPORT kvCTargets
  LIBRARY DESTINATION ${CMAKE_INSTALL_LIBDIR} ${client_install}
  INCLUDES DESTINATION ${CMAKE_INSTALL_INCLUDEDIR})
foreach(set kvClientTargets kvCTargets)
  install(EXPORT ${set} NAMESPACE kv:: DESTINATION ${CMAKE_INSTALL_LIBDIR}/cmake/kv ${client_install})
endforeach()

# The installed headers find their includes under kv/, so they don't collide with a user's "base/" or "client/".
set(headers base/check.h base/status.h)
foreach(name asio/coroutines async auth cache client connection/options election lease model/txn model/types model/wait mutex range
             registry semaphore session stm watch)
  list(APPEND headers client/${name}.h)
endforeach()
function(kvd_install_headers component)
  install(CODE "set(source \"${CMAKE_SOURCE_DIR}/src\")
set(include \"\$ENV{DESTDIR}\${CMAKE_INSTALL_PREFIX}/${CMAKE_INSTALL_INCLUDEDIR}/kv\")
set(headers \"${ARGN}\")" COMPONENT ${component} EXCLUDE_FROM_ALL)
  install(SCRIPT ${CMAKE_SOURCE_DIR}/cmake/InstallHeaders.cmake COMPONENT ${component} EXCLUDE_FROM_ALL)
endfunction()
kvd_install_headers(client ${headers})
# The header of the C interface includes none of our other headers.
install(FILES ${CMAKE_SOURCE_DIR}/src/client/c/kv.h DESTINATION ${CMAKE_INSTALL_INCLUDEDIR}/kv ${client_install})

set(package ${CMAKE_BINARY_DIR}/package)
write_basic_package_version_file(${package}/kvConfigVersion.cmake COMPATIBILITY SameMinorVersion)
install(FILES ${CMAKE_SOURCE_DIR}/cmake/kvConfig.cmake ${package}/kvConfigVersion.cmake
  DESTINATION ${CMAKE_INSTALL_LIBDIR}/cmake/kv ${client_install})
function(kvd_install_pkg_config component)
  file(RELATIVE_PATH up /${CMAKE_INSTALL_LIBDIR}/pkgconfig /)
  string(REGEX REPLACE "/$" "" up "${up}")
  foreach(pc ${ARGN})
    configure_file(${CMAKE_SOURCE_DIR}/cmake/${pc}.pc.in ${CMAKE_BINARY_DIR}/package/${pc}.pc @ONLY)
    install(FILES ${CMAKE_BINARY_DIR}/package/${pc}.pc DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig
      COMPONENT ${component} EXCLUDE_FROM_ALL)
  endforeach()
endfunction()
kvd_install_pkg_config(client kv kv-client)
