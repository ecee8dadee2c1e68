#!/usr/bin/env python3
"""The container image without a base (scripts/image): its digests, and its programs in a root of their own, where they
find nothing but what the image has. Exits with 77, "skipped", where changing the root is not allowed."""
import argparse
import contextlib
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


@contextlib.contextmanager
def serving(into, env, *flags):
    """Runs a member inside the image, and gives a function that runs kvctl there."""
    daemon = subprocess.Popen([*into, "kvd", "/usr/local/bin/etcd", *flags], env=env, stderr=subprocess.DEVNULL)
    try:
        wait_for("the member", 60, lambda: run([*into, "kvctl", "put", "ready", "yes"], env=env) == "OK\n")
        yield lambda *words: run([*into, "kvd", "etcdctl", *words], env=env)
    finally:
        daemon.terminate()
        assert daemon.wait(timeout=30) == 0


def check_volumes_of_etcd(into, env, root):
    mounts = pathlib.Path(root, "proc/self/mounts")
    mounts.parent.mkdir(parents=True)
    for volume, flags, data_dir in (("/var/lib/etcd", ["--name=m1"], "/var/lib/etcd/m1.etcd"),
                                    ("/var/lib/etcd", ["--data-dir=data"], "/var/lib/etcd/data"),
                                    ("/etcd-data", ["--data-dir=etcd-data/m1"], "/etcd-data/m1"),
                                    ("/default.etcd", [], "/default.etcd")):
        os.mkdir(root + volume)
        mounts.write_text(f"overlay / overlay rw 0 0\n/dev/sdb {volume} ext4 rw 0 0\n")
        run([*into, "etcdutl", "snapshot", "restore", "/tmp/backup.db", *flags], env=env)
        with serving(into, env, *flags) as kvctl:
            assert kvctl("get", "a") == "a\nb\n"
        assert os.path.isdir(root + data_dir + "/log") and not os.listdir(root + "/var/lib/kvd"), flags
        split = subprocess.run([*into, "kvd", *flags, "--wal-dir=wal"], env=env, capture_output=True, text=True, timeout=60)
        assert "--wal-dir must be an absolute path" in split.stderr, split.stderr
        shutil.rmtree(root + volume)
    os.makedirs(root + "/work/lost+found")
    mounts.write_text("/dev/sdb /work ext4 rw 0 0\n")
    for _ in range(2):  # as with `docker run --workdir`
        with serving([*into, "--wd=/work"], env):
            assert os.path.isdir(root + "/work/default.etcd/log") and not os.listdir(root + "/var/lib/kvd")
    os.makedirs(root + "/var/lib/etcd/certificates")  # its parent is not a volume
    mounts.write_text("/dev/sdb /var/lib/etcd/certificates ext4 rw 0 0\n")
    os.chown(root + "/var/lib/kvd", os.geteuid(), os.getegid())  # to restore for another user, root needs a real /proc
    run([*into, "etcdutl", "snapshot", "restore", "/tmp/backup.db"], env=env)
    assert os.path.isdir(root + "/var/lib/kvd/log")
    os.makedirs(root + "/var/lib/etcd/default.etcd")
    with serving(into, env) as kvctl:
        assert kvctl("get", "a") == "a\nb\n", "a member has left its own data"


def check_cas(into, env, root):
    """A member's https port stands for S3. Its answer is wrong, but comes only after the handshake."""
    bundle = pathlib.Path(root, "etc/ssl/certs/ca-certificates.crt")
    assert bundle.read_text().count("BEGIN CERTIFICATE") > 50
    url = f"https://127.0.0.1:{free_port()}"
    s3 = env | {"AWS_ENDPOINT_URL": url, "AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b"}

    def error():
        return subprocess.run([*into, "kvctl", "snapshot", "list", "s3://bucket"], env=s3, capture_output=True, text=True).stderr

    with serving(into, env, "--auto-tls", f"--listen-client-urls={env['KVCTL_ENDPOINTS']},{url}"):
        assert "certificate verify failed" in error(), error()
        bundle.write_text(bundle.read_text() + pathlib.Path(root, "var/lib/kvd/fixtures/client/cert.pem").read_text())
        assert "404" in error(), error()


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
        into = [shutil.which("unshare"), *(["--map-root-user"] if os.geteuid() != 0 else [])]
        if subprocess.run([*into, "--root=/", "true"], capture_output=True).returncode != 0:
            print("SKIPPED: the root can't be changed here")
            return 77
        into += [f"--root={root}", f"--wd={config['WorkingDir']}"]
        env = dict(entry.split("=", 1) for entry in config["Env"])
        client, peer = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
        # etcd's variables override the image's defaults, and a command may begin with the program.
        env |= {"ETCD_LISTEN_CLIENT_URLS": client, "ETCD_ADVERTISE_CLIENT_URLS": client, "ETCD_LISTEN_PEER_URLS": peer,
                "ETCD_DATA_DIR": "/tmp/data", "KVCTL_ENDPOINTS": client}
        assert config["Entrypoint"] == ["kvd"]
        os.mkdir(root + "/tmp/data")
        with serving(into, env, "--audit-log=/tmp/data/audit.log") as kvctl:
            kvctl("put", "a", "b")
            assert run([*into, "/usr/local/bin/etcdctl", "get", "a"], env=env) == "a\nb\n"
            assert os.path.isdir(root + "/tmp/data/log") and not os.listdir(root + "/var/lib/kvd")
            kvctl("snapshot", "save", "/tmp/backup.db")
        del env["ETCD_DATA_DIR"]
        check_volumes_of_etcd(into, env, root)
        check_cas(into, env, root)
    print("1 passed, 0 failed")
    return 0


sys.exit(main())
