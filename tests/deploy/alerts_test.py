#!/usr/bin/env python3
"""Each alert of deploy/prometheus fires in its situation, and is silent in a similar one that is harmless. Prometheus's
own promtool evaluates the rules. metrics_test.py checks that members have these metrics.

    alerts_test.py DIR

If promtool is not installed, Debian's package is unpacked in DIR: installing it would start a server.
"""

import json
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

RULES = pathlib.Path(__file__).resolve().parents[2] / "deploy/prometheus/kvd-alerts.yml"
MINUTES = 30
DAY = 86400


def series(name, first, per_minute=0, **labels):
    text = ",".join(f'{label}="{value}"' for label, value in {"job": "kvd", "instance": "m1", **labels}.items())
    return [{"series": f"{name}{{{text}}}", "values": f"{first}+{per_minute}x{MINUTES}"}]


def took(name, seconds, **labels):
    """A histogram in which everything took that long."""
    return [one for bound in ("0.01", "0.1", "1", "+Inf")
            for one in series(name + "_bucket", 0, 100 if seconds <= float(bound) else 0, le=bound, **labels)]


def up(states):
    return [one for i, state in enumerate(states) for one in series("up", state, instance=f"m{i}")]


def backups(prefix, per_minute):
    """Only the leader knows of a success."""
    last = prefix + "_last_success_timestamp_seconds"
    return series(prefix + "_interval_seconds", 60) + series(last, 0, per_minute) + series(last, 0, instance="m2")


def size(first, per_minute=0):
    return series("etcd_mvcc_db_total_size_in_bytes", first, per_minute) + series("etcd_server_quota_backend_bytes", 1000)


# alert: the series for a value, a value for which it fires, one for which it does not
CASES = {
    "KvdMemberDown": (up, [1, 1, 0], [1, 1, 1]),
    "KvdMajorityAtRisk": (up, [1, 1, 1, 0, 0], [1, 1, 1, 1, 0]),
    "KvdNoLeader": (lambda v: series("etcd_server_has_leader", v), 0, 1),
    "KvdAlarm": (lambda v: series("etcd_debugging_server_alarms", v, server_id="5", alarm_type="CORRUPT"), 1, 0),
    "KvdStateDamaged": (lambda v: series("kvd_state_damaged", v), 1, 0),
    "KvdNoRecentBackup": (lambda v: backups("kvd_backup", v), 0, 60),
    "KvdLogNotArchived": (lambda v: backups("kvd_backup_log", v), 0, 60),
    "KvdGapInArchivedLog": (lambda v: series("kvd_backup_log_gaps_total", 1, v), 1, 0),
    "KvdCertificateExpires": (lambda v: series("kvd_tls_certificate_expiry_timestamp_seconds", v), 13 * DAY, 15 * DAY),
    "KvdManyLeaderChanges": (lambda v: series("etcd_server_leader_changes_seen_total", 9, v), 0.5, 0.1),
    "KvdFailedProposals": (lambda v: series("etcd_server_proposals_failed_total", 0, v), 10, 1),
    "KvdSlowDisk": (lambda v: took("etcd_disk_wal_fsync_duration_seconds", v), 1, 0.01),
    "KvdSlowApply": (lambda v: series("etcd_server_slow_apply_total", 0, v), 2, 0.5),
    "KvdSlowPeers": (lambda v: took("etcd_network_peer_round_trip_time_seconds", v), 1, 0.1),
    "KvdPeerLost": (lambda v: series("etcd_network_active_peers", v), 0, 1),
    "KvdDroppedPeerMessages": (lambda v: series("etcd_network_peer_sent_failures_total", 0, v), 600, 10),
    "KvdDiskNearlyFull": (lambda v: series("kvd_disk_free_bytes", v) + series("kvd_disk_min_free_bytes", 100) +
                          series("kvd_disk_headroom_bytes", 1000), 1250, 1350),
    "KvdSpaceRunsOut": (size, 950, 850),
    "KvdSpaceWillRunOut": (lambda v: size(100, v), 5, 1),
    "KvdManyFailedCalls": (lambda v: series("grpc_server_handled_total", 0, 90, grpc_code="OK") +
                           series("grpc_server_handled_total", 0, 10, grpc_code=v), "Unavailable", "NotFound"),
    "KvdSlowCalls": (lambda v: took("grpc_server_handling_seconds", 1, grpc_type="unary", grpc_method=v), "Put", "Lock"),
    "KvdFewFileDescriptors": (lambda v: series("process_open_fds", v) + series("process_max_fds", 100), 90, 70),
    "KvdSlowWatchers": (lambda v: series("etcd_debugging_mvcc_slow_watcher_total", v), 1, 0),
}


def unit_test(alert, given, fires):
    return {"interval": "1m", "input_series": given, "promql_expr_test": [{
        "expr": f'count(ALERTS{{alertname="{alert}", alertstate="firing"}})',
        "eval_time": f"{MINUTES}m",
        "exp_samples": [{"labels": "{}", "value": 1}] if fires else []}]}


def find_promtool(place):
    if installed := shutil.which("promtool"):
        return installed
    unpacked = place / "usr/bin/promtool"
    if not unpacked.exists():
        place.mkdir(parents=True, exist_ok=True)
        subprocess.run("apt-get -qq download prometheus && dpkg -x prometheus_*.deb . && rm prometheus_*.deb",
                       shell=True, cwd=place, check=False)
    return unpacked if unpacked.exists() else None


def main():
    alerts = set(re.findall(r"- alert: (\S+)", RULES.read_text()))
    assert alerts == set(CASES), f"the alerts and their cases differ in {alerts ^ set(CASES)}"
    promtool = find_promtool(pathlib.Path(sys.argv[1]).resolve())
    if not promtool:
        print("SKIPPED: there is no promtool")
        return 77
    tests = []
    for alert, (given, bad, harmless) in CASES.items():
        tests += [unit_test(alert, given(bad), fires=True), unit_test(alert, given(harmless), fires=False)]
    with tempfile.NamedTemporaryFile("w", suffix=".yml") as file:
        json.dump({"rule_files": [str(RULES)], "tests": tests}, file)
        file.flush()
        subprocess.run([promtool, "test", "rules", file.name], check=True)
    print(f"{len(alerts)} passed, 0 failed")
    return 0


if __name__ == "__main__":
    sys.exit(main())
