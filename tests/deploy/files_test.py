#!/usr/bin/env python3
"""Checks the files in deploy/: with their own programs if these are installed (promtool, systemd-analyze, docker
compose), and always with the checks that need no program."""

import argparse
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile


def run(args, **more):
    return subprocess.run(args, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=60, **more)


def check_dashboard(deploy):
    dashboard = json.loads((deploy / "grafana" / "kvd.json").read_text())
    ids = [panel["id"] for panel in dashboard["panels"]]
    assert len(ids) == len(set(ids)), "two panels have one id"
    graphs = [panel for panel in dashboard["panels"] if panel["type"] != "row"]
    assert graphs
    places = set()
    for panel in graphs:
        assert panel["targets"], f"{panel['title']} shows nothing"
        for target in panel["targets"]:
            text = target["expr"]
            assert text.count("(") == text.count(")") and text.count("{") == text.count("}"), text
        place = (panel["gridPos"]["x"], panel["gridPos"]["y"])
        assert place not in places, f"{panel['title']} lies on another"
        places.add(place)


def check_named_tests(source):
    """Each test that these pages name exists."""
    for page in ("security.md", "guarantees.md"):
        text = (source / "docs" / page).read_text()
        named = re.findall(r"\]\(\.\./(tests/\S+?)\) `([\w.]+)`", text)
        assert len(named) >= 20 and text.count("`](") == 0, page
        for path, name in named:
            test = (source / path).read_text()
            begin = r"(TEST(_F|_P)?\(\w+, |def |func |chaos_test\(|add_test\(NAME )"
            assert re.search(rf"{begin}{re.escape(name)}\b", test), f"docs/{page}: no {name} in {path}"


def check_prometheus(deploy):
    rules = (deploy / "prometheus" / "kvd-alerts.yml").read_text()
    alerts = re.findall(r"- alert: (\S+)", rules)
    pages = re.findall(r"^### (Kvd\S+)$", (deploy.parent / "docs" / "runbook.md").read_text(), re.M)
    assert sorted(pages) == sorted(alerts), f"docs/runbook.md and the alerts differ in {set(pages) ^ set(alerts)}"
    assert len(alerts) == len(set(alerts)) == rules.count("expr:") == rules.count("severity:") == rules.count("summary:")
    if promtool := shutil.which("promtool"):
        for args in (["check", "rules", "kvd-alerts.yml"], ["check", "config", "prometheus.yml"]):
            done = run([promtool, *args], cwd=deploy / "prometheus")
            assert done.returncode == 0, done.stdout
        return "promtool"
    return None


def check_service(deploy):
    unit = (deploy / "kvd.service").read_text()
    for line in ["User=kvd", "ProtectSystem=strict", "NoNewPrivileges=yes", "StateDirectory=kvd",
                 "Restart=on-failure", "LimitNOFILE=65536"]:
        assert f"\n{line}\n" in unit, line
    if not shutil.which("systemd-analyze"):
        return None
    with tempfile.TemporaryDirectory() as folder:
        # The unit must be valid even if the program is not installed.
        copy = pathlib.Path(folder) / "kvd.service"
        copy.write_text(unit.replace("/usr/bin/kvd", "/bin/true"))
        done = run(["systemd-analyze", "verify", "--man=no", str(copy)])
        assert done.returncode == 0 and not done.stdout.strip(), done.stdout
        rated = run(["systemd-analyze", "security", "--offline=true", "--threshold=20", str(copy)])
        assert rated.returncode == 0, rated.stdout[-400:]
    return "systemd-analyze"


def check_hosts(deploy):
    """The three hosts' settings differ only in the host's identity."""
    hosts = []
    for i in (1, 2, 3):
        settings = {}
        for line in (deploy / "three-hosts" / f"host{i}.env").read_text().splitlines():
            if line and not line.startswith("#"):
                name, value = line.split("=", 1)
                settings[name] = value
        hosts.append(settings)
    for name in ("KVD_INITIAL_CLUSTER", "KVD_INITIAL_CLUSTER_TOKEN", "KVD_INITIAL_CLUSTER_STATE"):
        assert len({host[name] for host in hosts}) == 1, name
    members = dict(pair.split("=", 1) for pair in hosts[0]["KVD_INITIAL_CLUSTER"].split(","))
    assert {host["KVD_NAME"]: host["KVD_INITIAL_ADVERTISE_PEER_URLS"] for host in hosts} == members


def check_kubernetes(deploy):
    """The StatefulSet's members, ports and probes fit together."""
    text = (deploy / "kubernetes" / "statefulset.yaml").read_text()
    replicas = int(re.search(r"replicas: (\d+)", text)[1])
    cluster = re.search(r"--initial-cluster=(\S+)", text)[1]
    peer = re.search(r"--initial-advertise-peer-urls=(\S+)", text)[1]
    assert cluster.split(",") == [f"kvd-{i}=" + peer.replace("$(POD_NAME)", f"kvd-{i}") for i in range(replicas)]
    ports = dict(re.findall(r"name: (\w+), containerPort: (\d+)", text))
    for flag, name in (("listen-client-urls", "client"), ("listen-peer-urls", "peer"), ("listen-metrics-urls", "metrics")):
        assert f"--{flag}=http://0.0.0.0:{ports[name]}\n" in text, flag
    assert text.count("port: metrics}") == 3


def check_compose(deploy):
    for tool in (["docker", "compose"], ["docker-compose"]):
        if shutil.which(tool[0]) and run([*tool, "version"]).returncode == 0:
            done = run([*tool, "-f", str(deploy / "docker-compose.yml"), "config", "-q"], env={**os.environ})
            assert done.returncode == 0, done.stdout
            return " ".join(tool)
    return None


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--source", type=pathlib.Path, required=True)
    source = parser.parse_args().source
    deploy = source / "deploy"
    check_named_tests(source)
    check_dashboard(deploy)
    check_hosts(deploy)
    check_kubernetes(deploy)
    used = [tool for tool in (check_prometheus(deploy), check_service(deploy), check_compose(deploy)) if tool]
    print("checked by", ", ".join(used) if used else "no other program")
    print("1 passed, 0 failed")


if __name__ == "__main__":
    sys.exit(main())
