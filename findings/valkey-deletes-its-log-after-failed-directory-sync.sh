#!/usr/bin/env bash
# Valkey 9.1.0 with `appendonly yes`: a rewrite of the log ends by renaming a new manifest into place and syncing the directory. If only
# that sync fails, the server deletes the new base file, although the manifest already names it (backgroundRewriteDoneHandler in
# src/aof.c). It goes on acknowledging writes, but cannot load them again unless another rewrite succeeds first. The old base file remains,
# so an operator can repair the manifest. Needs strace, permission to attach it, and micromamba.
#
# Expected: a failed rewrite leaves the old log in use. Observed: after a clean shutdown, the server exits with 1 and
# "Unable to obtain the AOF file appendonly.aof.2.base.rdb length".
set -euo pipefail
directory=$(mktemp -d)
trap 'kill $(jobs -p) 2> /dev/null || true; wait; rm -rf "$directory"' EXIT
cd "$directory"
micromamba create --quiet --yes --prefix "$PWD/valkey" --channel conda-forge valkey-server=9.1.0 > /dev/null
server=(valkey/bin/valkey-server --port 0 --unixsocket "$PWD/socket" --appendonly yes)
request() { valkey/bin/valkey-cli -s socket "$@"; }
"${server[@]}" > /dev/null &
sleep 3
# A rewrite syncs the directory once at its start, and once at its end.
strace -qq -o /dev/null -p $! -P "$PWD/appendonlydir" -e inject=fsync,fdatasync:error=EIO:when=2 &
sleep 1
request bgrewriteaof > /dev/null
sleep 3
[[ $(request set key value) == OK ]]
request shutdown
wait
code=0
timeout 5 "${server[@]}" > output || code=$?
echo "exit code $code: $(tail -n 1 output)"
((code == 1)) && grep -q 'Unable to obtain the AOF file' output && [[ -e appendonlydir/appendonly.aof.1.base.rdb ]]
