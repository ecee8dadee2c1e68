#!/usr/bin/env python3
"""Makes a release, and starts its tarball, its package and its image where none of the build's libraries are.

usage: release_test.py SOURCE [DIST]    DIST: a release that exists already
"""
import os
import pathlib
import sys
import tempfile

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "harness"))
from containers import Failure, Skipped, need_engine, quietly, run, say, wait_for  # noqa: E402

FOREIGN = "trixie"
NAME = f"kvd-release-test-{os.getpid()}"


def serves(what, dist, image, *command):
    run(["docker", "run", "-d", "--name", NAME, "--network=none", "-v", f"{dist}:/dist:ro", image, *command])
    try:
        wait_for(what, 120, lambda: run(["docker", "exec", NAME, "kvctl", "put", "from", what]))
        if (value := run(["docker", "exec", NAME, "kvctl", "get", "from", "--print-value-only"]).strip()) != what:
            raise Failure(f"{what} answered {value!r}")
        say(f"{what} serves")
    except Failure:
        os.system(f"docker logs --tail 20 {NAME}")
        raise
    finally:
        quietly(["docker", "rm", "-fv", NAME])


def main(source, dist=None):
    need_engine()
    if dist is None:
        run([f"{source}/scripts/release"], timeout=3000)
    dist = pathlib.Path(dist or f"{source}/build/portable/dist").resolve()
    run(["sha256sum", "--check", "SHA256SUMS"], cwd=dist)
    images = [NAME]
    try:
        with tempfile.TemporaryDirectory() as work:
            run([f"{source}/tests/compose/make_base", f"{work}/root.tar", FOREIGN], timeout=1200)
            run(["docker", "import", f"{work}/root.tar", NAME])
        serves("the tarball", dist, NAME, "sh", "-c", "tar -xf /dist/*.tar.gz -C /usr/local/bin --strip-components=1 && kvd")
        serves("the package", dist, NAME, "sh", "-c", "dpkg -i /dist/*.deb && kvd")
        images.append(run(["docker", "load", "-q", "-i", str(next(dist.glob("*-image.tar")))]).split()[-1])
        serves("the image", dist, images[-1])
    finally:
        quietly(["docker", "rmi", *images])


if __name__ == "__main__":
    try:
        main(*sys.argv[1:])
    except Skipped as why:
        print(f"SKIPPED: {why}")
        sys.exit(77)
