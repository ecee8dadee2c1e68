# Alerts for a cluster that is scraped as job "kvd". What to do about each: docs/runbook.md.
groups:
  - name: kvd
    rules:
      - alert: KvdMemberDown
        expr: up{job="kvd"} == 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "The member could not be scraped for three minutes. The cluster works as long as a majority does."

      - alert: KvdMajorityAtRisk
        expr: sum(up{job="kvd"}) <= floor(count(up{job="kvd"}) / 2) + 1 and count(up{job="kvd"} == 0) > 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "the cluster has no member to spare"
          description: "{{ $value }} members answer, which is a bare majority or less: bring the others back, or replace them."

      - alert: KvdNoLeader
        expr: etcd_server_has_leader{job="kvd"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} knows no leader"
          description: "It can neither write nor read linearizably. Either no majority is running, or this member can't reach it."

      - alert: KvdAlarm
        expr: max by (server_id, alarm_type) (etcd_debugging_server_alarms{job="kvd"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "member {{ $labels.server_id }} has the alarm {{ $labels.alarm_type }}"
          description: "Writes are refused, or will be after the next failure. kvctl doctor names the cause."

      - alert: KvdStateDamaged
        expr: kvd_state_damaged{job="kvd"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "a table of {{ $labels.instance }} is damaged"
          description: "Some reads fail there, and it can't send snapshots or backups. Replace the member."

      - alert: KvdNoRecentBackup
        expr: max(kvd_backup_interval_seconds{job="kvd"}) > 0 and time() - max(kvd_backup_last_success_timestamp_seconds{job="kvd"}) > 2 * max(kvd_backup_interval_seconds{job="kvd"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "scheduled backups are missing"
          description: "The newest one is older than two intervals. The leader's log says why."

      - alert: KvdLogNotArchived
        expr: max(kvd_backup_log_interval_seconds{job="kvd"}) > 0 and time() - max(kvd_backup_log_last_success_timestamp_seconds{job="kvd"}) > 2 * max(kvd_backup_log_interval_seconds{job="kvd"}) + 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the newest changes are not archived"
          description: "A restore would lose them. The leader's log says why."

      - alert: KvdGapInArchivedLog
        expr: increase(kvd_backup_log_gaps_total{job="kvd"}[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "changes had left the log of {{ $labels.instance }} before they were archived"
          description: "The time from there to the next backup can't be restored."

      - alert: KvdCertificateExpires
        expr: kvd_tls_certificate_expiry_timestamp_seconds{job="kvd"} - time() < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the {{ $labels.listener }} certificate of {{ $labels.instance }} expires within 14 days"
          description: "Put a new one in the same place. The member reads it without a restart."

      - alert: KvdManyLeaderChanges
        expr: increase(etcd_server_leader_changes_seen_total{job="kvd"}[15m]) >= 4
        labels: {severity: warning}
        annotations:
          summary: "the leader changed {{ $value | printf \"%.0f\" }} times in 15 minutes, as {{ $labels.instance }} saw it"
          description: "Slow disks, too little CPU, or a network that loses heartbeats. Compare KvdSlowDisk and KvdSlowPeers."

      - alert: KvdFailedProposals
        expr: rate(etcd_server_proposals_failed_total{job="kvd"}[15m]) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "writes on {{ $labels.instance }} time out"
          description: "{{ $value | printf \"%.1f\" }} proposals per second timed out."

      - alert: KvdSlowDisk
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="kvd"}[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "the disk of {{ $labels.instance }} is slow"
          description: "One in a hundred syncs of the raft log takes {{ $value | printf \"%.2f\" }} s. A leader's heartbeats may be late."

      - alert: KvdSlowApply
        expr: increase(etcd_server_slow_apply_total{job="kvd"}[15m]) > 10 or histogram_quantile(0.99, rate(etcd_disk_backend_commit_duration_seconds_bucket{job="kvd"}[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is slow to apply committed entries"
          description: "Very large transactions, a slow disk, or too little CPU."

      - alert: KvdSlowPeers
        expr: histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket{job="kvd"}[5m])) > 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "the connection from {{ $labels.instance }} to {{ $labels.To }} is slow"
          description: "One in a hundred round trips takes {{ $value | printf \"%.2f\" }} s. This delays every write."

      - alert: KvdPeerLost
        expr: etcd_network_active_peers{job="kvd"} == 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no connection to {{ $labels.Remote }}"
          description: "If both are running, check the network between their peer addresses."

      - alert: KvdDroppedPeerMessages
        expr: rate(etcd_network_peer_sent_failures_total{job="kvd"}[5m]) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} drops messages to {{ $labels.To }}"
          description: "The peer is unreachable or too slow."

      - alert: KvdDiskNearlyFull
        expr: kvd_disk_free_bytes{job="kvd"} < 3 * kvd_disk_min_free_bytes{job="kvd"} + kvd_disk_headroom_bytes{job="kvd"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the disk of {{ $labels.instance }} has {{ $value | humanize1024 }}B left"
          description: "Below --min-free-bytes and the headroom, the member raises an alarm. Make room on that disk."

      - alert: KvdSpaceRunsOut
        expr: etcd_mvcc_db_total_size_in_bytes{job="kvd"} / etcd_server_quota_backend_bytes{job="kvd"} > 0.9
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has used 90 % of its space"
          description: "90 % of its quota, or without a quota, of the space on its disk. Compact the history, or free disk space."

      - alert: KvdSpaceWillRunOut
        expr: predict_linear(etcd_mvcc_db_total_size_in_bytes{job="kvd"}[4h], 4 * 3600) > etcd_server_quota_backend_bytes{job="kvd"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} will have used its space in four hours"
          description: "If it continues to grow as in the last four hours."

      - alert: KvdManyFailedCalls
        expr: sum by (instance, grpc_service, grpc_method) (rate(grpc_server_handled_total{job="kvd", grpc_code=~"Unknown|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m])) / sum by (instance, grpc_service, grpc_method) (rate(grpc_server_handled_total{job="kvd"}[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.grpc_method }} fails on {{ $labels.instance }}"
          description: "{{ $value | humanizePercentage }} of the calls."

      - alert: KvdSlowCalls
        expr: histogram_quantile(0.99, sum by (instance, grpc_method, le) (rate(grpc_server_handling_seconds_bucket{job="kvd", grpc_type="unary", grpc_method!~"Defragment|Lock|Campaign"}[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.grpc_method }} is slow on {{ $labels.instance }}"
          description: "One in a hundred takes {{ $value | printf \"%.2f\" }} s."

      - alert: KvdFewFileDescriptors
        expr: process_open_fds{job="kvd"} / process_max_fds{job="kvd"} > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has few file descriptors left"
          description: "Raise LimitNOFILE, or find the clients that keep connections open."

      - alert: KvdSlowWatchers
        expr: etcd_debugging_mvcc_slow_watcher_total{job="kvd"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | printf \"%.0f\" }} watchers of {{ $labels.instance }} are behind"
          description: "Clients that read more slowly than keys change. They cause reads of the history, and a compaction may end them."
