#!/usr/bin/env bash
# etcd 3.5.30 on ext4 with default options: a member that loses power just after it has installed a snapshot can restart with its old
# data, report no error, and serve that data to linearizable reads from then on. It renames the snapshot over its database without syncing
# the directory (openSnapshotBackend in server/etcdserver/backend.go). Closing the old database then syncs the snapshot's index into the old
# file (applySnapshot in server.go). If the rename is lost, recovery takes that file to be current.
# The two snapshot options only reduce the number of writes that are needed. A copy of the disk image stands for the power loss.
# Needs root, loop devices and a Debian mirror.
#
# Expected: all members return the acknowledged value. Observed: n1 and n2 return "new", and n3 returns "old", even after a later write.
set -euo pipefail
directory=$(mktemp -d)
stop() { kill -9 $(jobs -p) || true; wait; umount -q "$directory/3" || true; } 2> /dev/null
trap 'stop; rm -rf "$directory"' EXIT
cd "$directory"
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)
for part in server client; do
  curl --fail --silent --output package.deb "${mirror}pool/main/e/etcd/etcd-${part}_3.5.30-2_amd64.deb"
  dpkg --extract package.deb .
done

start() {
  usr/bin/etcd --name "n$1" --data-dir "$1/data" --snapshot-count 20 --experimental-snapshot-catchup-entries 5 \
    --{listen,initial-advertise}-peer-urls="http://127.0.0.1:2381$1" --{listen,advertise}-client-urls="http://127.0.0.1:2371$1" \
    --initial-cluster n1=http://127.0.0.1:23811,n2=http://127.0.0.1:23812,n3=http://127.0.0.1:23813 2> "$1.log" &
}
request() { usr/bin/etcdctl --dial-timeout 20s --command-timeout 20s --endpoints "127.0.0.1:2371$1" "${@:2}"; }
get() { request "$1" get key --consistency l --print-value-only; }

# Any commit of ext4's journal makes the rename durable, so not every attempt loses it.
for attempt in {1..10}; do
  rm -rf 1 2 3 disk && mkdir 3
  truncate -s 256m disk && mkfs.ext4 -q -b 4096 disk && mount disk 3
  start 1 && start 2 && start 3
  for _ in {1..10}; do request 3 put key old > /dev/null; done
  kill $! && wait $! || true
  for _ in {1..50}; do request 1 put key new > /dev/null; done
  start 3
  timeout 30 bash -c 'until grep -q "closed old backend file" 3.log; do sleep 0.05; done'
  kill -STOP $!
  cp disk copy
  { kill -9 $! && wait $! || true; } 2> /dev/null
  umount 3 && mv copy disk && mount disk 3
  start 3
  request 3 put later write > /dev/null
  values="$(get 1) $(get 2) $(get 3)"
  echo "attempt $attempt: n1, n2 and n3 return $values"
  [[ $values == "new new old" ]] && exit
  stop
done
exit 1
