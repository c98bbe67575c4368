#!/usr/bin/env bash
# Valkey 9.1.0 with `appendonly yes`: if a power loss tears the last record of the log inside its value, the server starts without a
# warning and serves a value that no client wrote. The log has no checksums, and the loader discards the two bytes after an argument
# without comparing them with CR LF (loadSingleAppendOnlyFile in src/aof.c). valkey-check-aof does compare them.
# Zeroing the file's last sector stands for the power loss. Needs micromamba.
#
# Expected: the server refuses the log, as it does if the zeros start at a record, or drops the record.
# Observed: GET returns as many zero bytes as the value had, although valkey-check-aof reports that the log is not valid.
set -euo pipefail
directory=$(mktemp -d)
trap 'kill $(jobs -p) 2> /dev/null || true; wait; rm -rf "$directory"' EXIT
cd "$directory"
micromamba create --quiet --yes --prefix "$PWD/valkey" --channel conda-forge valkey-server=9.1.0 > /dev/null
log=appendonlydir/appendonly.aof.1.incr.aof
client() { valkey/bin/valkey-cli -s socket --no-raw "$@"; }
start() {
  valkey/bin/valkey-server --port 0 --unixsocket "$PWD/socket" --appendonly yes --appendfsync always > output &
  sleep 2
}
start
# The padding makes the next value start at the second sector.
client set padding "$(printf '%0427d' 0)" > /dev/null
client set price 1999 > /dev/null
kill -KILL $!
wait $! 2> /dev/null || true
[[ $(tail -c +513 "$log") == $'1999\r' ]]
dd if=/dev/zero of="$log" bs=1 seek=512 count=6 conv=notrunc status=none
verdict=$(valkey/bin/valkey-check-aof "$log" | tail -n 1 || true)
start
value=$(client get price)
echo "GET: $value; valkey-check-aof: $verdict"
[[ $value == '"\x00\x00\x00\x00"' && $verdict == *"is not valid"* ]]
