#!/usr/bin/env python3
"""The container image without a base (scripts/image): its digests, and its programs in a root of their own, where they
find nothing but what the image has. Exits with 77, "skipped", where changing the root is not allowed."""
import argparse
import hashlib
import io
import json
import os
import pathlib
import shutil
import subprocess
import sys
import tarfile
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).parent.parent / "harness"))
from containers import run, wait_for
from ports import free_port


def read_image(path):
    """The image's configuration and its files, once all digests have been checked."""
    with tarfile.open(path) as image:
        def blob(entry):
            content = image.extractfile("blobs/sha256/" + entry["digest"].removeprefix("sha256:")).read()
            assert "sha256:" + hashlib.sha256(content).hexdigest() == entry["digest"] and len(content) == entry["size"]
            return content

        manifest = json.loads(blob(json.load(image.extractfile("index.json"))["manifests"][0]))
        config = json.loads(blob(manifest["config"]))
        files = tarfile.open(fileobj=io.BytesIO(blob(manifest["layers"][0])), mode="r:gz")
        for_docker, = json.load(image.extractfile("manifest.json"))
        assert for_docker["Config"].endswith(manifest["config"]["digest"].removeprefix("sha256:"))
    files.fileobj.seek(0)
    assert config["rootfs"]["diff_ids"] == ["sha256:" + hashlib.sha256(files.fileobj.read()).hexdigest()]
    return config["config"], files


def main():
    parser = argparse.ArgumentParser()
    for name in ("source", "kvd", "kvctl"):
        parser.add_argument(f"--{name}", required=True)
    args = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="kvd-image-") as folder:
        once, again, root, kvd, kvctl = (os.path.join(folder, name) for name in ("1.tar", "2.tar", "root", "kvd", "kvctl"))
        for program, stripped in ((args.kvd, kvd), (args.kvctl, kvctl)):
            run(["strip", "-o", stripped, program])
        for path in (once, again):
            run([os.path.join(args.source, "scripts", "image"), path, "test", kvd, kvctl])
        with open(once, "rb") as one, open(again, "rb") as other:
            assert one.read() == other.read(), "the same programs give another image"
        config, files = read_image(once)
        assert files.getmember("var/lib/kvd").uid == 2379 and files.getmember("tmp").mode == 0o1777
        assert files.getmember("usr/local/bin/etcd").linkname == "kvd"
        assert files.getmember("usr/local/bin/etcdutl").linkname == "kvctl"
        files.extractall(root)

        # By their paths: the variables below are for the inside.
        into = [shutil.which("chroot")]
        if os.geteuid() != 0:
            into = [shutil.which("unshare"), "--map-root-user", *into]
        if subprocess.run([*into, "/", "true"], capture_output=True).returncode != 0:
            print("SKIPPED: the root can't be changed here")
            return 77
        into.append(root)
        env = dict(entry.split("=", 1) for entry in config["Env"])
        client, peer = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
        # etcd's variables override the image's defaults, and a command may begin with the program.
        env |= {"ETCD_LISTEN_CLIENT_URLS": client, "ETCD_ADVERTISE_CLIENT_URLS": client, "ETCD_LISTEN_PEER_URLS": peer,
                "ETCD_DATA_DIR": "/tmp/data", "KVCTL_ENDPOINTS": client}
        daemon = subprocess.Popen([*into, *config["Entrypoint"], "/usr/local/bin/etcd"], env=env, stderr=subprocess.DEVNULL)
        try:
            wait_for("a put", 30, lambda: run([*into, "/usr/local/bin/kvctl", "put", "a", "b"], env=env) == "OK\n")
            assert run([*into, "/usr/local/bin/etcdctl", "get", "a"], env=env) == "a\nb\n"
            assert os.path.isdir(root + "/tmp/data/log") and not os.listdir(root + "/var/lib/kvd")
            run([*into, *config["Entrypoint"], "etcdctl", "snapshot", "save", "/tmp/backup.db"], env=env)
            del env["ETCD_DATA_DIR"]
            run([*into, "etcdutl", "snapshot", "restore", "/tmp/backup.db"], env=env)
            assert os.path.isdir(root + "/var/lib/kvd/log")
        finally:
            daemon.terminate()
            assert daemon.wait(timeout=30) == 0
    print("1 passed, 0 failed")
    return 0


sys.exit(main())
