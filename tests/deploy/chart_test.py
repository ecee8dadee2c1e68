#!/usr/bin/env python3
"""The Helm chart gives, with its own values, what deploy/kubernetes/statefulset.yaml has; and other values take effect."""
import json
import os
import pathlib
import shutil
import subprocess
import sys

import yaml

SOURCE = pathlib.Path(sys.argv[1])
GO = shutil.which("go")
CHART = SOURCE / "deploy" / "kubernetes" / "chart"


def render(**changes):
    values = {**yaml.safe_load((CHART / "values.yaml").read_text()), **changes}
    done = subprocess.run([GO, "run", ".", CHART / "templates" / "kvd.yaml", json.dumps(values), "kvd"], text=True,
                          capture_output=True, cwd=SOURCE / "tests" / "deploy" / "chart", timeout=600)
    assert done.returncode == 0, done.stderr
    return {(one["kind"], one["metadata"]["name"]): one for one in yaml.safe_load_all(done.stdout)}


def main():
    ours = {(one["kind"], one["metadata"]["name"]): one
            for one in yaml.safe_load_all((SOURCE / "deploy" / "kubernetes" / "statefulset.yaml").read_text())}
    chart = render()
    chart["StatefulSet", "kvd"]["spec"]["template"]["spec"]["containers"][0].pop("imagePullPolicy")
    assert chart == ours, "the chart and statefulset.yaml differ"

    changed = render(replicas=5, clientTlsSecret="c", peerTlsSecret="p", extraFlags=["--log-format=json"],
                     storage={"size": "1Gi", "className": "fast"}, nodeSelector={"disk": "ssd"},
                     tolerations=[{"key": "db", "operator": "Exists"}])["StatefulSet", "kvd"]["spec"]
    pod = changed["template"]["spec"]
    command = pod["containers"][0]["command"]
    cluster = next(flag for flag in command if flag.startswith("--initial-cluster="))
    assert changed["replicas"] == 5 and cluster.count("https://") == 5 and cluster.endswith("kvd-4.kvd-members:2380"), cluster
    assert {"--log-format=json", "--cert-file=/etc/kvd/client/tls.crt", "--peer-cert-file=/etc/kvd/peer/tls.crt",
            "--listen-client-urls=https://0.0.0.0:2379"} <= set(command)
    assert [volume["name"] for volume in pod["volumes"]] == ["tmp", "client-tls", "peer-tls"]
    assert pod["nodeSelector"] == {"disk": "ssd"} and pod["tolerations"] == [{"key": "db", "operator": "Exists"}]
    assert changed["volumeClaimTemplates"][0]["spec"]["storageClassName"] == "fast"

    variable, volume, mount = {"name": "A", "value": "b"}, {"name": "v", "emptyDir": {}}, {"name": "v", "mountPath": "/v"}
    pod = render(extraEnv=[variable], extraVolumes=[volume], extraVolumeMounts=[mount])["StatefulSet", "kvd"]["spec"]["template"]["spec"]
    container, = pod["containers"]
    assert (container["env"][-1], pod["volumes"][-1], container["volumeMounts"][-1]) == (variable, volume, mount)


if not GO or not os.environ.get("KVD_TEST_LONG"):
    print("SKIPPED: only the long form compiles Helm's template functions, and it needs Go")
    sys.exit(77)
main()
