"""A dual-primary store without consensus: two primaries serve their own clients and replicate to each other.

The lower half of the nodes redirects clients to n1, and the upper half to the last node. Each primary responds
immediately and replicates asynchronously. Conflicts are resolved in favour of the higher version. A sweep shows the
lost writes:

    cargo run -- sweep split-brain --system "nodes:python3 examples/nodes/python/dual_primary.py" --seeds 5
"""

from node import Error, Node

node = Node()
kv = {}  # key -> [value, version]
version = 0


@node.on_init
def start():
    for key, value in node.disk.items():
        kv[key] = value
    primaries = [node.ids[0], node.ids[-1]]
    is_primary = node.id in primaries
    node.role("primary" if is_primary else "backup", 0)
    if is_primary:
        gossip()


def own_primary():
    is_lower_half = node.ids.index(node.id) < (len(node.ids) + 1) // 2
    return node.ids[0] if is_lower_half else node.ids[-1]


def gossip():
    node.broadcast(type="replicate", kv=kv)
    node.after(node.timing["heartbeat_ms"], "gossip", gossip)


@node.on("replicate")
def replicate(message):
    for key, (value, stamp) in message["body"]["kv"].items():
        # The last writer wins.
        if stamp > kv.get(key, [None, [0, ""]])[1]:
            put(key, value, stamp)
    node.sync()


def put(key, value, stamp):
    global version
    version = max(version, stamp[0])
    kv[key] = [value, stamp]
    node.save(key, kv[key])


def serve(message, execute):
    if node.id != own_primary():
        raise Error(Error.TEMPORARILY_UNAVAILABLE, "not a primary", leader=own_primary())
    execute(str(message["body"]["key"]), message["body"])


def current(key):
    return kv.get(key, [None])[0]


@node.on("read")
def read(message):
    serve(message, lambda key, body: node.reply(message, type="read_ok", value=current(key)))


@node.on("write")
def write(message):
    def execute(key, body):
        put(key, body["value"], [version + 1, node.id])
        node.sync()
        node.reply(message, type="write_ok")
        node.broadcast(type="replicate", kv={key: kv[key]})

    serve(message, execute)


@node.on("cas")
def cas(message):
    def execute(key, body):
        found = current(key)
        if found != body["from"]:
            raise Error(Error.PRECONDITION_FAILED, f"found {found}", found=found)
        put(key, body["to"], [version + 1, node.id])
        node.sync()
        node.reply(message, type="cas_ok")
        node.broadcast(type="replicate", kv={key: kv[key]})

    serve(message, execute)


node.run()
