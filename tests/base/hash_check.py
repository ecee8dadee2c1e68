#!/usr/bin/env python3
"""Refuses a server's hash table that lacks KeyedHash (base/keyed_hash.h): a client could choose keys that collide.

    hash_check.py ROOT
"""
import pathlib
import re
import sys

# No client chooses the keys of these: they are the server's own numbers and paths, or keyed hashes already.
OWN_KEYS = {
    "api/call_table.h": {"by_path_"},
    "api/json/gateway.cc": {"by_path_"},
    "api/net/core.h": {"methods"},
    "api/net/io/parse_thread.cc": {"dropped"},
    "api/net/io/parse_thread.h": {"waiting_"},
    "proxy/callers.h": {"logins_"},
    "server/reads/long_reads.cc": {"lines", "lines_"},
    "server/call/peer_calls.cc": {"unsent", "waits"},
    "server/call/peer_calls.h": {"calls_", "status_waits_"},
    "server/call/pending_calls.cc": {"left"},
    "server/call/pending_calls.h": {"calls_"},
    "server/leases/lease_shares.cc": {"Counts"},
    "server/leases/lease_shares.h": {"Counts"},
    "server/replica/proposal_queue.cc": {"bytes_by_caller"},
    "server/replica/read_queue.h": {"asked_"},
    "store/watch/watch_hub.h": {"late_responses_"},
}
TABLE = re.compile(r"(?:using (\w+) = )?\w+::(?:unordered_\w+|\w+_hash_(?:map|set))<([^,;]*)[^;]*?[;=({]")
WEAK = re.compile(r"\b(?:absl::Hash|absl::HashOf|std::hash)\b")


def faults(text, own_keys=()):
    for match in TABLE.finditer(text):
        alias, key = match[1], match[2]
        name = alias or re.search(r"(\w*)\s*.$", match[0])[1]
        if "*" not in key and not re.search(r"\bKey(ed)?Hash\b", match[0]) and name not in own_keys:
            yield match.start(), f"{name} needs KeyedHash"
    for match in WEAK.finditer(text):
        yield match.start(), f"{match[0]} has known collisions"


def self_test():
    for bad in ("absl::flat_hash_set<std::string> keys_;", "std::unordered_map<int64_t, Lease*> by_id{};",
                "using Ids = absl::node_hash_map<int64_t,\n int>;", "return std::hash<std::string>()(user);"):
        assert list(faults(bad)), bad
    for good in ("absl::flat_hash_set<std::string, KeyedHash> keys_;", "std::unordered_set<Call*> calls_;",
                 "std::unordered_map<uint64_t, Call> own;"):
        assert not list(faults(good, {"own"})), good


def main():
    self_test()
    root, found = pathlib.Path(sys.argv[1]), 0
    for path in sorted([*root.glob("src/**/*"), *root.glob("cmd/kvd/**/*")]):
        name = str(path.relative_to(root)).removeprefix("src/")
        if path.suffix not in (".cc", ".h") or name.startswith(("base/", "client/")):
            continue
        text = path.read_text()
        for at, why in faults(text, OWN_KEYS.get(name, ())):
            found += 1
            print(f"{path}:{text.count(chr(10), 0, at) + 1}: {why}")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
