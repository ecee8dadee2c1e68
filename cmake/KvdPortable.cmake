# -DKVD_PORTABLE=ON: kvd and kvctl need glibc and nothing else, so they run on every Linux whose glibc is not older than
# that of the build machine. scripts/release builds this way. Security fixes of the libraries then come with the next
# release of kvd, not with the system's updates.
#
# Debian has an archive (.a) beside most shared libraries, and the imported targets name the shared ones: exchange them.
function(kvd_archive_of path out)
  string(REGEX REPLACE "[.]so[^/]*$" ".a" archive "${path}")
  if(archive STREQUAL path OR NOT EXISTS "${archive}")
    set(archive)
  endif()
  set(${out} "${archive}" PARENT_SCOPE)
endfunction()

get_property(targets DIRECTORY PROPERTY IMPORTED_TARGETS)
foreach(target ${targets})
  get_target_property(type ${target} TYPE)
  if(NOT type STREQUAL "INTERFACE_LIBRARY")
    foreach(property IMPORTED_LOCATION IMPORTED_LOCATION_NONE IMPORTED_LOCATION_RELEASE IMPORTED_LOCATION_RELWITHDEBINFO)
      get_target_property(path ${target} ${property})
      kvd_archive_of("${path}" archive)
      if(archive)
        set_target_properties(${target} PROPERTIES ${property} ${archive})
      endif()
    endforeach()
  endif()
  get_target_property(libraries ${target} INTERFACE_LINK_LIBRARIES)
  set(exchanged)
  foreach(library ${libraries})
    kvd_archive_of("${library}" archive)
    if(archive)
      set(library ${archive})
    endif()
    list(APPEND exchanged "${library}")
  endforeach()
  if(libraries)
    set_target_properties(${target} PROPERTIES INTERFACE_LINK_LIBRARIES "${exchanged}")
  endif()
endforeach()

# The shared RocksDB brings its compression libraries along, an archive does not.
get_target_property(libraries RocksDB::rocksdb INTERFACE_LINK_LIBRARIES)
set_property(TARGET RocksDB::rocksdb-shared APPEND PROPERTY INTERFACE_LINK_LIBRARIES ${libraries})

# Those that are linked by their bare names.
foreach(name crypt re2 ncursesw tinfo)
  find_library(KVD_${name}_ARCHIVE lib${name}.a REQUIRED)
  add_library(${name} STATIC IMPORTED)
  set_target_properties(${name} PROPERTIES IMPORTED_LOCATION ${KVD_${name}_ARCHIVE})
endforeach()

set_target_properties(re2::re2 PROPERTIES INTERFACE_LINK_LIBRARIES ${KVD_re2_ARCHIVE})

# Debian has no archives of these two, but all of their code in headers.
set_target_properties(spdlog::spdlog_header_only PROPERTIES INTERFACE_LINK_LIBRARIES "Threads::Threads;fmt::fmt-header-only")
set(KVD_SPDLOG spdlog::spdlog_header_only)

add_link_options(-static-libstdc++ -static-libgcc -Wl,--as-needed)
