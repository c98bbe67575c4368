"""transactions.py with a common shortcut: any node serves read-only transactions from its own state, which may lag behind
the leader's. Each such transaction sees a consistent but possibly stale snapshot, so the store is serializable but not strictly
serializable.

    cargo nodes sweep chaos --system "nodes/txn-list-append:python3 examples/nodes/python/transactions_local_reads.py" --seeds 4
"""

from transactions import Raft, node, on_txn, run


def on_txn_or_read(raft, message):
    steps = message["body"]["txn"]
    if all(kind == "r" for kind, _, _ in steps):
        node.reply(message, **run(raft.kv, steps))
    else:
        on_txn(raft, message)


Raft.on_txn = on_txn_or_read
node.run()
