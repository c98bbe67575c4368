#!/usr/bin/env bash
# Valkey 9.1.0 with `appendonly yes` and otherwise default settings, on ext4 with default options: after a power loss, the server can
# refuse to start until an operator repairs its log. ext4 can commit the length of a file before the bytes that were appended to its last
# block, so the log ends in zeros. `aof-load-truncated yes` covers only a log that ends early (loadSingleAppendOnlyFile in src/aof.c).
# A copy of the disk image stands for the power loss. Needs root, loop devices and micromamba.
#
# Expected: the server starts without the last second of writes. Observed: it exits with 1 and "Bad file format reading the append only file".
set -euo pipefail
directory=$(mktemp -d)
trap 'kill $(jobs -p) 2> /dev/null || true; wait; umount -q "$directory"/{before,after} || true; rm -rf "$directory"' EXIT
cd "$directory"
micromamba create --quiet --yes --prefix "$PWD/valkey" --channel conda-forge valkey-server=9.1.0 > /dev/null
server=(valkey/bin/valkey-server --port 0 --unixsocket "$PWD/socket" --appendonly yes)
truncate -s 16m disk
mkfs.ext4 -q -b 4096 disk
mkdir before after
mount disk before
"${server[@]}" --dir before > /dev/null &
sleep 3
# The first write is synced at once, and the second only a second later.
valkey/bin/valkey-cli -s socket set first 1 > /dev/null
sleep 0.2
valkey/bin/valkey-cli -s socket set second 2 > /dev/null
# Any other program's sync commits the journal, as does ext4's own timer.
dd if=/dev/zero of=before/unrelated count=1 conv=fsync status=none
cp disk copy
kill $!
wait
mount copy after
code=0
timeout 5 "${server[@]}" --dir after > output || code=$?
echo "exit code $code: $(tail -n 1 output)"
((code == 1)) && grep -q 'Bad file format reading the append only file' output
