"""List transactions (`txn-list-append`) on top of raft.py. Each transaction is one log entry and takes effect when the entry
is applied. Transactions therefore execute one at a time in log order, which gives strict serializability.

    cargo nodes sweep chaos --system "nodes/txn-list-append:python3 examples/nodes/python/transactions.py" --seeds 20
"""

from copy import copy

from raft import Raft, node, raft


def run(state, steps):
    """Executes the steps and returns a response with the results of the reads."""
    results = []
    for kind, key, value in steps:
        if kind == "r":
            value = copy(state.get(str(key)))
        else:
            state.setdefault(str(key), []).append(value)
        results.append([kind, key, value])
    return {"type": "txn_ok", "txn": results}


def on_txn(raft, message):
    # Commands in raft.py have a single key, which a transaction does not use.
    body = {**message["body"], "key": None}
    raft.on_write({**message, "body": body}, "txn", [body["txn"]])


Raft.on_txn = on_txn
Raft.write = lambda raft, kind, key, values: run(raft.kv, values[0])
node.on("txn")(lambda message: raft.on_txn(message))

if __name__ == "__main__":
    node.run()
