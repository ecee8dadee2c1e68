# Code that has no threads and does I/O only through the store. The simulator runs it unchanged.
kvd_library(kv_server_core
  SOURCES apply/alarms.cc apply/applier.cc apply/commands.cc leases/lease_calls.cc leases/lessor.cc cluster/member_changes.cc members/identity.cc members/reconfiguration.cc replica/log_truncation.cc replica/log_write.cc members/membership.cc call/peer_calls.cc call/pending_calls.cc replica/paced_proposals.cc replica/proposal_queue.cc replica/read_queue.cc replica/replica.cc apply/request_shape.cc
  DEPS kv_base kv_proto kv_raft_core kv_store absl::any_invocable absl::flat_hash_map
  PRIVATE_DEPS OpenSSL::Crypto absl::strings)

# Work on a data directory without a running member: offline backups and restores. kvctl uses it too.
kvd_library(kv_server_offline
  SOURCES data/backup_checkpoint.cc data/cold_state.cc data/data_directory.cc data/etcd_backup.cc data/etcd_data.cc data/etcd_log.cc data/etcd_members.cc data/etcd_snapshot.cc data/etcd_trial.cc cluster/first_members.cc data/known_commit.cc data/restore.cc snapshots/snapshot_files.cc data/log_file.cc data/log_replay.cc data/open_backup.cc
  DEPS kv_server_core kv_base kv_proto kv_raft_core kv_raft_log kv_store kv_backup_file kv_archive
  PRIVATE_DEPS kv_dns OpenSSL::Crypto nlohmann_json::nlohmann_json absl::strings)

# The proxy uses it too.
kvd_library(kv_call_turns SOURCES call/call_turns.cc call/shared_pace.cc call/write_window.cc DEPS kv_accept kv_base kv_proto absl::any_invocable)

kvd_library(kv_server
  SOURCES auth/auth_room.cc auth/authorizer.cc guards/auto_compaction.cc data/backups.cc data/scheduled_backups.cc auth/basic_logins.cc cluster/bootstrap.cc guards/corruption_check.cc guards/damage_check.cc guards/defragmenter.cc members/downgrade.cc
          cluster/force_new_cluster.cc cluster/join.cc guards/maintenance_metrics.cc cluster/member_changes_thread.cc cluster/peer_http.cc members/peer_hosts.cc members/peer_table.cc members/removal.cc
          recipes/elections.cc replica/apply_pipeline.cc replica/engine.cc cluster/first_start_inquiry.cc snapshots/incoming_snapshot.cc auth/jwt.cc call/leaderless.cc leases/lease_shares.cc leases/lease_thread.cc recipes/locks.cc apply/long_commands.cc reads/long_reads.cc call/compared_values.cc call/read_weight.cc auth/known_logins.cc auth/login_limit.cc member.cc
          member_auth.cc member_cluster.cc member_guards.cc member_history.cc member_keys.cc member_leases.cc member_maintenance.cc
          member_metrics.cc member_nodes.cc member_start.cc member_stats.cc member_writes.cc
          recipes/own_watch.cc auth/passwords.cc streams/range_stream.cc auth/simple_tokens.cc apply/slow_calls.cc
          snapshots/piece_window.cc snapshots/snapshot_metrics.cc snapshots/snapshot_receiver.cc snapshots/snapshot_sender.cc guards/space_guard.cc call/transfers.cc recipes/turn.cc cluster/unused_flags.cc streams/watch_stream.cc data/log_archiver.cc members/quorum_report.cc
          apply/log_search.cc auth/catch_up.cc
          auth/signed_tokens.cc auth/right_passwords.cc auth/secret_hash.cc guards/quota_garbage.cc
  DEPS kv_server_core kv_server_offline kv_call_turns kv_accept kv_base kv_proto kv_raft_core kv_raft_log kv_raft_transport kv_store kv_archive absl::any_invocable
  PRIVATE_DEPS kv_dns OpenSSL::Crypto crypt nlohmann_json::nlohmann_json absl::strings absl::time)
# As in src/archive: the linker keeps only one of the two copies of Beast's parser of answers.
set_source_files_properties(cluster/peer_http.cc PROPERTIES COMPILE_DEFINITIONS BOOST_DISABLE_ASSERTS)
