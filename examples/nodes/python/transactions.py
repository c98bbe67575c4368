"""List transactions (`txn-list-append`) on top of the course's Raft. Each transaction is one log entry and takes effect
when the entry is applied. Transactions therefore execute one at a time in log order, which gives strict serializability.

    cargo run -- sweep chaos --system "nodes/txn-list-append:python3 examples/nodes/python/transactions.py" --seeds 20
"""

import sys

sys.path.append(f"{sys.path[0]}/../../course/solutions")

from elections import node, run
from snapshots import Snapshots
from store import Store


def execute(state, steps):
    """Executes the steps and returns a response with the results of the reads."""
    results = []
    for kind, key, value in steps:
        if kind == "r":
            value = state.get(str(key))
        else:
            state[str(key)] = state.get(str(key), []) + [value]
        results.append([kind, key, value])
    return {"type": "txn_ok", "txn": results}


Store.apply_update = lambda store, kind, key, values: execute(store.kv, values[0])


class Transactions(Snapshots):
    def on_txn(self, src, body):
        # Replicate the transaction as a write whose value is the list of steps.
        self.serve({"src": src, "body": {**body, "type": "write", "key": None, "value": body["txn"]}})


if __name__ == "__main__":
    run(Transactions())
