"""ZooKeeper through kazoo: one znode per key, and an ephemeral znode as the lock.

A server serves reads from its own state, so each read follows a `sync`, as ZooKeeper's documentation advises.
"""

import contextlib
import socket

from kazoo.client import KazooClient
from kazoo.exceptions import BadVersionError, KazooException, NodeExistsError, NoNodeError
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.retry import KazooRetry

from schism_adapter import parse_value, serve

LOCK = "/lock"


class Client:
    def __init__(self, node, config, session_ms=None):
        port = config.settings["port"]
        # kazoo derives its timeouts for connecting and reading from that of the session.
        session_ms = session_ms or 4 * config.library_timeout_s * 1000
        # kazoo would wait for its whole timeout if the connection is refused.
        socket.create_connection((node, port), config.library_timeout_s).close()
        # Disable reconnection. Otherwise, a lock holder would continue in a new session without its lock. In kazoo
        # 2.11, `max_tries` includes the first attempt, and 0 means unlimited. kazoo retries commands only through
        # `KazooClient.retry`, which this adapter does not use.
        self.zk = KazooClient(f"{node}:{port}", timeout=session_ms / 1000, connection_retry=KazooRetry(max_tries=1))
        self.zk.start(config.library_timeout_s)

    def read(self, key):
        """Returns the value and version of a key."""
        self.zk.sync(f"/{key}")
        try:
            data, stat = self.zk.get(f"/{key}")
        except NoNodeError:
            return None, None
        return parse_value(data) if data else None, stat.version

    def get(self, key):
        return self.read(key)[0]

    def put(self, key, value):
        while True:
            with contextlib.suppress(NoNodeError):
                self.zk.set(f"/{key}", b"%d" % value)
                return
            with contextlib.suppress(NodeExistsError):
                self.zk.create(f"/{key}", b"%d" % value)
                return

    def delete(self, key):
        # Keep the znode. A new one would restart at version 0, and `cas` could not distinguish it from the old one.
        with contextlib.suppress(NoNodeError):
            self.zk.set(f"/{key}", b"")

    def cas(self, key, expected, value):
        while True:
            found, version = self.read(key)
            if found != expected:
                return found
            with contextlib.suppress(BadVersionError, NodeExistsError):
                if version is None:
                    self.zk.create(f"/{key}", b"%d" % value)
                else:
                    self.zk.set(f"/{key}", b"%d" % value, version)
                return found

    def close(self):
        self.zk.stop()
        self.zk.close()


class Session(Client):
    """A contender for the lock."""

    def __init__(self, node, config, session_ms):
        # The server silently reduces a session timeout that exceeds its limit (20 ticks by default), and kazoo does not
        # report the negotiated timeout.
        if session_ms > config.settings.get("max_session_ms", 40_000):
            raise ValueError(
                "lock_session_ms exceeds the server's limit; "
                "raise maxSessionTimeout and set max_session_ms in `settings` to match"
            )
        super().__init__(node, config, session_ms)
        # ZooKeeper's clients consider themselves disconnected after two thirds of the session timeout.
        self.valid_ms = session_ms * 2 // 3

    def renew(self):
        self.zk.exists("/")

    def acquire(self):
        try:
            self.zk.create(LOCK, ephemeral=True)
        except NodeExistsError:
            return False
        return True

    def release(self):
        # This cannot delete another contender's lock: ZooKeeper rejects requests from an expired session, and this
        # client never opens a second one.
        with contextlib.suppress(NoNodeError):
            self.zk.delete(LOCK)


class Monitor:
    """Uses the `srvr` command, which needs no session and therefore no quorum."""

    def __init__(self, node, config):
        self.address, self.timeout_s = (node, config.settings["port"]), config.library_timeout_s

    def status(self):
        with socket.create_connection(self.address, self.timeout_s) as server, server.makefile() as lines:
            server.sendall(b"srvr")
            fields = dict(line.strip().split(": ", 1) for line in lines if ": " in line)
        mode = fields.get("Mode")
        # The upper 32 bits of a transaction ID are the leader's epoch.
        epoch = int(fields.get("Zxid", "0"), 16) >> 32
        return {"leader": mode in ("leader", "standalone"), "ready": mode is not None, "term": epoch}

    def close(self):
        pass


serve(Client, Monitor, [KazooException, KazooTimeoutError], Session)
