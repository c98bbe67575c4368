#!/usr/bin/env bash
# Valkey 9.1.0 with `appendfsync always`: if the log ends inside a command of a transaction, the server removes that command but keeps
# the MULTI before it, and appends later writes to the open transaction. The next start reverts the incomplete transaction, and with
# it those writes. Shortening the log stands for a power loss during a write that was never acknowledged. Needs micromamba.
#
# Expected: the first start removes the whole transaction, as it does if the log ends between two of its commands.
# Observed: a write that was acknowledged and synced after the first start is absent after a clean restart. Redis 6.2.5 and
# 7.0.15 do the same.
set -euo pipefail
directory=$(mktemp -d)
trap 'kill $(jobs -p) 2> /dev/null || true; wait; rm -rf "$directory"' EXIT
cd "$directory"
micromamba create --quiet --yes --prefix "$PWD/valkey" --channel conda-forge valkey-server=9.1.0 > /dev/null
client() { valkey/bin/valkey-cli -s socket --no-raw "$@"; }
start() {
  valkey/bin/valkey-server --port 0 --unixsocket "$PWD/socket" --save '' --appendonly yes --appendfsync always > output &
  sleep 2
}
stop() { kill $! && wait $!; }

# read_after_two_starts BYTES: removes the end of a transaction, restarts, writes a key, restarts, and reads it.
read_after_two_starts() {
  rm -rf appendonlydir
  start
  printf 'multi\nset a 1\nset b 2\nexec\n' | client > /dev/null
  stop
  truncate --size "-$1" appendonlydir/appendonly.aof.1.incr.aof
  start
  [[ $(client set price 1999) == OK ]]
  stop
  start
  value=$(client get price)
  stop
  echo "$1 bytes removed: GET returns $value"
}
# EXEC has 14 bytes.
read_after_two_starts 14
[[ $value == '"1999"' ]]
read_after_two_starts 20
[[ $value == '(nil)' ]]
