"""NATS JetStream through nats-py.

As in JetStream's key-value buckets, each key is a subject, and the subject's last message is the key's value. An
empty message marks a deleted key. The library gives each request its own reply subject, so it discards late
replies.
"""

import asyncio
import concurrent.futures
import threading

import nats
from nats.js.errors import APIError

from schism_adapter import TIMEOUT_S, Refused, http_json, parse_value, serve

STREAM = "KV_schism"
NO_MESSAGE, NO_STREAM = 10037, 10059
# The only errors which mean that a message was not stored. Recent servers use the second for a concurrent write.
WRONG_LAST_SEQUENCE = {10071, 10164}

loop = asyncio.new_event_loop()
threading.Thread(target=loop.run_forever, daemon=True).start()


def wait(coroutine):
    return asyncio.run_coroutine_threadsafe(coroutine, loop).result()


async def ignore(_error):
    """Ignores a connection error. The affected requests fail with their own errors."""


class Client:
    def __init__(self, node, config):
        url = f"nats://{node}:{config.settings['port']}"
        # After a reconnect the library would send buffered messages, possibly to another node.
        self.connection = wait(nats.connect(url, allow_reconnect=False, error_cb=ignore))
        self.stream = self.connection.jetstream(timeout=TIMEOUT_S)

    def last(self, key):
        """Returns the sequence number of the key's last message (0 if there is none) and its value."""
        try:
            message = wait(self.stream.get_last_msg(STREAM, f"{STREAM}.{key}"))
        except APIError as error:
            if error.err_code == NO_MESSAGE:
                return 0, None
            raise Refused(str(error)) from error
        return message.seq, parse_value(message.data) if message.data else None

    def publish(self, key, text, headers=None):
        wait(self.stream.publish(f"{STREAM}.{key}", text.encode(), headers=headers))

    def get(self, key):
        return self.last(key)[1]

    def put(self, key, value):
        self.publish(key, str(value))

    def delete(self, key):
        self.publish(key, "")

    def cas(self, key, expected, value):
        while True:
            sequence, found = self.last(key)
            if found != expected:
                return found
            try:
                self.publish(key, str(value), {"Nats-Expected-Last-Subject-Sequence": str(sequence)})
                return found
            except APIError as error:
                if error.err_code not in WRONG_LAST_SEQUENCE:
                    raise

    def close(self):
        wait(self.connection.close())


class Monitor(Client):
    def __init__(self, node, config):
        super().__init__(node, config)
        self.node, self.config = node, config

    def status(self):
        # Use the monitoring port, which reports this node's own view. The JetStream API is always served by the leader.
        report = http_json(self.node, self.config.settings["monitoring_port"], "/jsz?accounts=true&streams=true")
        if report.get("disabled"):
            return {"leader": False, "ready": False}
        streams = [s for account in report.get("account_details") or [] for s in account.get("stream_detail") or []]
        if not streams:
            return {"leader": False, "ready": self.has_stream()}
        cluster, name = streams[0].get("cluster") or {}, f"n{self.config.nodes.index(self.node) + 1}"
        leader = cluster.get("leader") if cluster.get("name") else name  # A single server has no cluster.
        # Only the leader knows whether the replicas are current.
        is_current = leader != name or all(replica.get("current") for replica in cluster.get("replicas") or [])
        return {"leader": leader == name, "ready": bool(leader) and is_current}

    def has_stream(self):
        """Returns whether the stream already exists. If it does not, creates it."""
        try:
            wait(self.stream.stream_info(STREAM))
            return True
        except APIError as error:
            if error.err_code != NO_STREAM:
                raise
        replicas = min(len(self.config.nodes), 3)
        wait(self.stream.add_stream(name=STREAM, subjects=[f"{STREAM}.>"], num_replicas=replicas, max_msgs_per_subject=1))
        return False


# The library cancels pending requests when the connection closes.
serve(Client, Monitor, [nats.errors.Error, asyncio.TimeoutError, concurrent.futures.CancelledError])
