#!/usr/bin/env python3
"""Gets the base image while other tests run, so that the tests in containers, which run alone, need not wait for it.

usage: prepare_base.py SOURCE BUILD
"""
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "harness"))
from containers import Skipped, base_tar, need_engine  # noqa: E402

try:
    need_engine()
    base_tar(Path(sys.argv[1]), Path(sys.argv[2]))
except Skipped as reason:
    print(f"SKIPPED: {reason}")
    sys.exit(77)
