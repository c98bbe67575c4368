"""raft.py with a common bug: the leader serves reads locally without confirming its leadership with a majority. A deposed
leader therefore serves stale reads.

    cargo nodes sweep chaos --system "nodes:python3 examples/nodes/python/raft_local_reads.py" --seeds 4
"""

from raft import Raft, node


def read_locally(raft, message):
    if raft.role != "leader":
        return raft.refuse(message)
    node.reply(message, type="read_ok", value=raft.kv.get(str(message["body"]["key"])))


Raft.on_read = read_locally
node.run()
