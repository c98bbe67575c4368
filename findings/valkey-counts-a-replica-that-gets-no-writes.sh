#!/usr/bin/env bash
# Valkey 9.1.0 with `min-replicas-to-write 1`: after a diskless synchronization, which is the default, a primary counts the replica as
# soon as it has sent the snapshot. It sends further writes only once the replica has loaded the snapshot and acknowledged that.
#
# Expected: with this setting, a write is at least sent to a replica. Observed: the primary acknowledges a write while the replica loads.
# If the primary is killed 0.5 s later, the replica never gets the write. With `repl-diskless-sync no`, it does.
set -euo pipefail
directory=$(mktemp -d)
trap 'kill $(jobs -p) 2> /dev/null || true; wait; rm -rf "$directory"' EXIT
cd "$directory"
micromamba create --quiet --yes --prefix "$directory/valkey" --channel conda-forge valkey-server=9.1.0 > /dev/null
PATH=$directory/valkey/bin:$PATH

# eventually PATTERN PORT COMMAND...: repeats the command until its response matches.
eventually() {
  for _ in {1..200}; do
    [[ $(valkey-cli -p "${@:2}" 2>&1) == $1 ]] && return
    sleep 0.05
  done
  return 1
}

for diskless in yes no; do
  mkdir -p $diskless/{primary,replica}
  valkey-server --port 17301 --dir $diskless/primary --repl-diskless-sync $diskless --repl-diskless-sync-delay 0 > /dev/null &
  primary=$!
  eventually OK 17301 set early 1
  eventually OK 17301 config set min-replicas-to-write 1
  eventually 'NOREPLICAS*' 17301 set late 1
  # The delay stands for a large snapshot.
  valkey-server --port 17302 --dir $diskless/replica --replicaof 127.0.0.1 17301 --key-load-delay 3000000 > /dev/null &
  replica=$!
  eventually OK 17301 set late 1
  sleep 0.5
  kill -KILL $primary
  wait $primary 2> /dev/null || true
  eventually 1 17302 get early
  sleep 1
  echo "repl-diskless-sync $diskless: the replica has $(valkey-cli -p 17302 exists late) of 1 acknowledged writes" | tee -a seen
  kill $replica
  wait $replica
done
grep -q 'yes: the replica has 0' seen && grep -q 'no: the replica has 1' seen
