#!/usr/bin/env bash
# nats-server 2.9.10 (the version in Debian 12), three replicas, no faults: several concurrent `update`s of a key with the same expected
# revision can all succeed, so compare-and-set loses updates. A bucket with one replica accepts exactly one. Upstream fixed it after 2.9.20
# (nats-io/nats-server#4319); later releases were not tried here. Needs Debian 12's package lists.
#
# Expected: exactly one update per revision succeeds. Observed: of 100 rounds with 6 clients, 39 had more than one (the number varies).
set -euo pipefail
directory=$(mktemp -d)
pids=()
trap 'kill "${pids[@]}" 2> /dev/null || true; wait; rm -rf "$directory"' EXIT
cd "$directory"
python3 -m pip install --quiet --target library nats-py==2.17.0 2> /dev/null
cat > race.py << 'PYTHON'
"""Prints in how many of 100 rounds more than one update succeeded, with one replica and with three."""
import asyncio

import nats


async def race(streams, replicas):
    for _ in range(60):  # Until the cluster has a leader.
        try:
            await streams[0].create_key_value(bucket=f"r{replicas}", replicas=replicas)
            break
        except (nats.errors.Error, asyncio.TimeoutError):
            await asyncio.sleep(1)
    buckets = [await stream.key_value(f"r{replicas}") for stream in streams]
    rounds = 0
    for _ in range(100):
        revision = await buckets[0].put("key", b"old")
        results = await asyncio.gather(*(bucket.update("key", b"new", revision) for bucket in buckets), return_exceptions=True)
        winners = sum(isinstance(result, int) for result in results)
        assert winners > 0, results
        rounds += winners > 1
    return rounds


async def main():
    streams = [(await nats.connect(f"nats://127.0.0.1:{14221 + client % 3}")).jetstream() for client in range(6)]
    print(await race(streams, 1), await race(streams, 3))


asyncio.run(main())
PYTHON
apt-get download -qq 'nats-server=2.9.10-*' 2> /dev/null
dpkg --extract nats-server_*.deb server
for node in 1 2 3; do
  server/usr/sbin/nats-server --name n$node --addr 127.0.0.1 --port 1422$node --jetstream --store_dir $node --cluster_name race \
    --cluster nats://127.0.0.1:1622$node --routes "$(echo nats://127.0.0.1:1622{1,2,3} | tr ' ' ,)" 2> /dev/null &
  pids+=($!)
done
sleep 3
PYTHONPATH=library python3 race.py > rounds
read -r one three < rounds
echo "rounds with several winners: $one with one replica, $three with three"
((one == 0 && three > 0))
