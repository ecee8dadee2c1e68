kvd_library(kv_api_audit SOURCES audit_file.cc audit_log.cc audit_rules.cc syslog_socket.cc DEPS kv_call_table kv_api_json)
