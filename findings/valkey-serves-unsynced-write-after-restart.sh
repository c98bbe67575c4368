#!/usr/bin/env bash
# Valkey 9.1.0 with `appendfsync always`, on ext4: if the server is killed between writing a command and syncing it, its successor loads
# the command from the page cache and serves it without a sync (loadAppendOnlyFiles in src/aof.c). A power loss then removes a value that
# clients have read. The write itself was never acknowledged.
# A copy of the disk image stands for the power loss. Needs root, loop devices, strace and micromamba.
#
# Expected: with this setting, a value that a client has read is durable. Observed: "value" before the power loss, and nothing after it.
set -euo pipefail
directory=$(mktemp -d)
trap 'kill $(jobs -p) 2> /dev/null || true; wait; umount -q "$directory"/{before,after} || true; rm -rf "$directory"' EXIT
cd "$directory"
micromamba create --quiet --yes --prefix "$PWD/valkey" --channel conda-forge valkey-server=9.1.0 > /dev/null
start() {
  valkey/bin/valkey-server --port 0 --unixsocket "$PWD/socket" --appendonly yes --appendfsync always --dir "$1" > /dev/null &
  server=$!
  sleep 3
}
request() { valkey/bin/valkey-cli -s socket "$@"; }
truncate -s 16m disk
mkfs.ext4 -q -b 4096 disk
mkdir before after
mount disk before
start before
# This sends SIGKILL in place of the next sync.
strace -qq -o /dev/null -p $server -e inject=fdatasync:retval=0:signal=KILL &
sleep 1
{ request set key value || wait; } 2> /dev/null
start before
before=$(request get key)
cp disk copy
kill $server
wait
mount copy after
start after
after=$(request get key)
echo "before the power loss: \"$before\"; after it: \"$after\""
[[ $before == value && -z $after ]]
