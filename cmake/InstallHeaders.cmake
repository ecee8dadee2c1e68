# Run at install time, with `source`, `include` and `headers` set: copies the public headers of the libraries.
set(needs "#pragma once

#if __cplusplus < 202002L
#error \"The C++ client needs C++20: compile with -std=c++20. <kv/kv.h> works with any version of C and C++.\"
#endif
")
foreach(header ${headers})
  file(READ ${source}/${header} text)
  string(REGEX REPLACE "#include \"((base|client|embed)/[a-z_/]+\\.h)\"" "#include <kv/\\1>" text "${text}")
  string(REPLACE "#pragma once\n" "${needs}" text "${text}")
  message(STATUS "Installing: ${include}/${header}")
  file(WRITE ${include}/${header} "${text}")
endforeach()
