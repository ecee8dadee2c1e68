# All but main() is a library, so that the tests can call it.
kvd_library(kvctl_commands
  SOURCES
    commands/auth_commands.cc print/auth_printer.cc commands/extra/bench_command.cc print/bench_report.cc commands/check_commands.cc print/check_report.cc session/child_process.cc session/client_options.cc line/command_line.cc commands/commands.cc line/completion.cc commands/completion_command.cc commands/concurrency_commands.cc
    commands/defrag_command.cc session/dns_discovery.cc transfer/dump.cc transfer/dump_builder.cc transfer/dump_json.cc transfer/dump_yaml.cc commands/extra/edit_command.cc commands/endpoint_commands.cc line/exit.cc commands/extra/explore_commands.cc print/fields_printer.cc line/flags.cc session/globals.cc text/go_format.cc commands/guard_commands.cc
    transfer/importer.cc print/json_printer.cc text/json_text.cc session/key_pages.cc text/key_tree.cc commands/key_value_commands.cc load/latencies.cc commands/lease_commands.cc text/line_diff.cc load/load.cc line/manual.cc commands/member_commands.cc load/metrics_reader.cc transfer/repeater.cc transfer/user_copy.cc transfer/user_follower.cc transfer/lease_copy.cc transfer/migration.cc commands/extra/migrate_command.cc transfer/mirror.cc commands/mirror_command.cc session/password_prompt.cc text/progress.cc print/protobuf_printer.cc commands/extra/search_command.cc
    line/requests.cc print/rows.cc session/signals.cc print/simple_printer.cc commands/snapshot_commands.cc transfer/snapshot_file.cc print/table_printer.cc
    text/terminal.cc text/terminal_filter.cc commands/extra/top_command.cc print/top_report.cc print/terminal_printer.cc print/terminal_table.cc
    commands/extra/transfer_commands.cc line/txn_parser.cc commands/watch_command.cc line/watch_request.cc
    cluster/cause.cc commands/extra/config_command.cc session/contexts.cc commands/extra/doctor_command.cc cluster/findings.cc text/key_sizes.cc session/keyboard.cc session/live_completion.cc
    print/member_tables.cc session/password_source.cc cluster/sampler.cc commands/extra/stats_command.cc browse/browse_command.cc browse/browser.cc browse/full_screen.cc session/key_folder.cc
    commands/extra/template_command.cc template/functions.cc template/parser.cc template/renderer.cc template/written_file.cc
    commands/extra/activity_commands.cc commands/extra/history_command.cc session/watched_history.cc cluster/busy_clients.cc cluster/busy_prefixes.cc
    commands/extra/register_command.cc cluster/health_check.cc transfer/kept_backups.cc text/time_text.cc
    transfer/following_kvd.cc transfer/restored_etcd.cc transfer/etcd_revision.cc transfer/lease_keeper.cc
    text/screen_fit.cc session/readable_ranges.cc
  DEPS kv_client
  PRIVATE_DEPS kv_client_proto kv_server_offline kv_archive kv_tls kv_man kv_yaml CLI11::CLI11 nlohmann_json::nlohmann_json yaml-cpp re2 OpenSSL::SSL OpenSSL::Crypto kv_dns ${ncursesw_LIBRARIES})
# The macros of ncurses would change the sources that follow it in a group.
set_source_files_properties(browse/full_screen.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
target_include_directories(kvctl_commands PUBLIC ${CMAKE_SOURCE_DIR}/cmd)
# The API version is that of the etcd whose calls are known, as kvd reports it.
target_compile_definitions(kvctl_commands PRIVATE KVD_VERSION="${PROJECT_VERSION}" KVD_API_VERSION="3.6")

add_executable(kvctl main.cc)
target_link_libraries(kvctl PRIVATE kvctl_commands)
install(TARGETS kvctl RUNTIME)
kvd_manual(kvctl 1)
