#!/usr/bin/env bash
# PySyncObj 0.3.17, three nodes: a command that fails with `LEADER_CHANGED` can be committed, although config.py describes
# the error as "leader has changed without command commit" and has a separate `UNKNOWN_OUTCOME`. A follower reports it for
# every forwarded command whose response it has not read when its election timeout expires (`SyncObj.__onLeaderChanged`).
# A caller that retries after this error applies its command twice.
#
# Expected: the increment fails and the counters stay at 0. Observed: it fails, and every counter is 1.
set -euo pipefail
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cd "$directory"
python3 -m pip install --quiet --target library pysyncobj==0.3.17 2> /dev/null
PYTHONPATH=library timeout 60 python3 - << 'PYTHON'
import time

from pysyncobj import FAIL_REASON, SyncObj, SyncObjConf
from pysyncobj.batteries import ReplCounter

addresses = [f"127.0.0.1:{port}" for port in (14321, 14322, 14323)]
counters = [ReplCounter() for _ in addresses]
nodes = [SyncObj(address, addresses, SyncObjConf(autoTick=False), [counter]) for address, counter in zip(addresses, counters)]


def run(nodes, until):
    while not until():
        for node in nodes:
            node.doTick(0.01)


run(nodes, lambda: all(node.isReady() for node in nodes))
follower, counter = next((node, counter) for node, counter in zip(nodes, counters) if not node._isLeader())
errors = []
counter.inc(callback=lambda _, error: errors.append(error))
follower.doTick()  # Forwards the command. The follower then stalls for longer than its election timeout.
resume = time.monotonic() + 2
run([node for node in nodes if node is not follower], lambda: time.monotonic() > resume)
run(nodes, lambda: errors and all(counter.get() for counter in counters))
values = [counter.get() for counter in counters]
print(f"failed with LEADER_CHANGED: {errors == [FAIL_REASON.LEADER_CHANGED]}, counters: {values}")
assert errors == [FAIL_REASON.LEADER_CHANGED] and values == [1, 1, 1]
PYTHON
