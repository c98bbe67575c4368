#!/usr/bin/env bash
# Valkey 9.1.0 with `appendfsync always`: a rewrite syncs the previous log file in a background thread. If that sync fails, the server
# refuses writes until another background sync succeeds (aof_bio_fsync_status in src/bio.c). With this setting only a rewrite starts one,
# and without writes the log never grows enough for an automatic rewrite. Needs strace, permission to attach it, and micromamba.
#
# Expected: the server exits, as after other failed syncs with this setting, or recovers with the disk. Observed: 30 s later it still
# responds "MISCONF Errors writing to the AOF file", until an operator sends BGREWRITEAOF.
set -euo pipefail
directory=$(mktemp -d)
trap 'kill $(jobs -p) 2> /dev/null || true; wait; rm -rf "$directory"' EXIT
cd "$directory"
micromamba create --quiet --yes --prefix "$PWD/valkey" --channel conda-forge valkey-server=9.1.0 > /dev/null
request() { valkey/bin/valkey-cli -s socket "$@"; }
valkey/bin/valkey-server --port 0 --unixsocket "$PWD/socket" --appendonly yes --appendfsync always > /dev/null &
sleep 3
timeout 3 strace -qq -f -o /dev/null -p $! -P "$PWD/appendonlydir/appendonly.aof.1.incr.aof" -e inject=fdatasync:error=EIO:when=1 &
sleep 1
request bgrewriteaof > /dev/null
sleep 30
before=$(request set key value)
request bgrewriteaof > /dev/null
sleep 3
after=$(request set key value)
echo "before the second rewrite: $before; after it: $after"
[[ $before == MISCONF* && $after == OK ]]
