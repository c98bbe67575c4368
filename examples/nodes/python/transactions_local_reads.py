"""transactions.py with a common shortcut: any node serves read-only transactions from its own state, which may lag behind
the leader's. Each such transaction sees a consistent but possibly stale snapshot, so the store is serializable but not strictly
serializable.

    cargo run -- sweep chaos --system "nodes/txn-list-append:python3 examples/nodes/python/transactions_local_reads.py" --seeds 4
"""

from transactions import Transactions, execute, node, run


class LocalReads(Transactions):
    def on_txn(self, src, body):
        if all(kind == "r" for kind, _, _ in body["txn"]):
            node.reply({"src": src, "body": body}, **execute(self.store.kv, body["txn"]))
        else:
            super().on_txn(src, body)


run(LocalReads())
