#!/usr/bin/env bash
# etcd 3.5.30 does not apply --raft-read-timeout (5 s by default) to the streams on which it receives Raft messages. A stream therefore
# outlasts a partition, and delivers nothing until TCP's next retransmission. etcd 3.4.23 closes it and connects again.
# NewTimeoutTransport (client/pkg/transport) puts the timeout in the field Dial of an http.Transport that also has DialContext, which
# takes priority in Go.
# Needs root, iproute2, nftables and a Debian mirror.
#
# Expected: both releases close their streams during a partition of 15 s, and serve a write within a few election timeouts of its end.
# Observed: 3.4.23 closes 12 streams and serves a write after 1 to 2 s. 3.5.30 closes none and serves a write after 13 s.
set -euo pipefail

# A private network namespace keeps the packet filter away from the machine's own traffic.
namespace=etcd-read-timeout-$$
directory=$(mktemp -d)
stop() { kill -9 $(jobs -p) || true; wait $(jobs -p) || true; } 2> /dev/null
trap 'stop; rm -rf "$directory"; ip netns delete "$namespace"' EXIT
ip netns add "$namespace"
ip -netns "$namespace" link set lo up
in_namespace=(ip netns exec "$namespace")

cd "$directory"
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)
for package in server_3.4.23-4+b4 server_3.5.30-2 client_3.5.30-2; do
  curl --fail --silent --output package.deb "${mirror}pool/main/e/etcd/etcd-${package}_amd64.deb"
  dpkg --extract package.deb "${package%-*}"
done

wait_for_write() {
  for _ in {1..100}; do
    if "${in_namespace[@]}" client_3.5.30/usr/bin/etcdctl --command-timeout 500ms --endpoints 127.0.0.1:23711 put key value &> put.log; then
      return
    fi
    sleep 0.1
  done
  cat put.log >&2
  return 1
}

declare -A closed_streams recovery_s
for version in 3.4.23 3.5.30; do
  for node in 1 2 3; do
    "${in_namespace[@]}" "server_$version/usr/bin/etcd" --name "n$node" --data-dir "$version.$node" --logger zap \
      --{listen,initial-advertise}-peer-urls="http://127.0.0.1:2381$node" --{listen,advertise}-client-urls="http://127.0.0.1:2371$node" \
      --initial-cluster n1=http://127.0.0.1:23811,n2=http://127.0.0.1:23812,n3=http://127.0.0.1:23813 2> "$node.log" &
  done
  wait_for_write

  "${in_namespace[@]}" nft --file - << 'RULES'
table ip partition {
  chain input {
    type filter hook input priority 0
    tcp sport 23811-23813 drop
    tcp dport 23811-23813 drop
  }
}
RULES
  sleep 15
  closed_streams[$version]=$(cat {1,2,3}.log | grep --count 'lost TCP streaming connection.*i/o timeout' || true)

  "${in_namespace[@]}" nft delete table ip partition
  healed_at=$SECONDS
  wait_for_write
  recovery_s[$version]=$((SECONDS - healed_at))

  echo "etcd $version closed ${closed_streams[$version]} streams, and served a write ${recovery_s[$version]} s after the partition"
  stop
done

((closed_streams[3.4.23] > 0))
((closed_streams[3.5.30] == 0))
((recovery_s[3.5.30] > recovery_s[3.4.23]))
