#!/usr/bin/env bash
# kazoo 2.11.0, the Python client for ZooKeeper: `KazooRetry(max_tries=0)` now removes the retry limit instead of
# disabling retries. Up to 2.10.0, `max_tries` counted retries. It now counts attempts and is compared for equality
# after the first one, but the docstring is unchanged. A client that uses 0 as its `connection_retry` now reconnects,
# possibly with a new session and without its ephemeral nodes.
#
# Fix: use `max_tries=1` from 2.11.0 on.
#
# Expected: 0 makes one attempt and 1 makes two. Observed: this holds in 2.10.0. In 2.11.0, 0 retries until success and
# 1 makes one attempt.
set -euo pipefail
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cat > "$directory/attempts.py" << 'PYTHON'
"""Prints how often a command that succeeds at its sixth attempt is called, for max_tries of 0, 1 and 2."""
from unittest.mock import Mock

from kazoo.exceptions import ConnectionLoss
from kazoo.retry import KazooRetry, RetryFailedError

for max_tries in range(3):
    command = Mock(side_effect=[ConnectionLoss] * 5 + ["done"])
    try:
        KazooRetry(max_tries=max_tries, delay=0.001)(command)
    except RetryFailedError:
        pass
    print(command.call_count, end=" ")
PYTHON
attempts() {
  python3 -m pip install --quiet --target "$directory/$1" "kazoo==$1" 2> /dev/null
  PYTHONPATH=$directory/$1 python3 "$directory/attempts.py"
}
old=$(attempts 2.10.0) new=$(attempts 2.11.0)
echo "attempts with max_tries 0, 1 and 2: ${old}in 2.10.0, ${new}in 2.11.0"
[[ $old == "1 2 3 " && $new == "6 1 2 " ]]
