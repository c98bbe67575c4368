"""MongoDB through PyMongo: one document per key, in a replica set that the first node initiates.

Settings: `port`, and optionally `w`, `read_concern` and `replica_set` (the set's `settings` document).
"""

import contextlib
import threading

from pymongo import MongoClient, errors, monitoring
from pymongo.read_concern import ReadConcern
from pymongo.write_concern import WriteConcern

from schism_adapter import Refused, serve

REPLICA_SET = "schism"
# Error codes which mean that the server was not primary and did nothing. Other errors, such as 11602 on stepping down,
# may occur after the write.
NOT_PRIMARY = {10058, 10107, 13435}


def driver_options(config):
    """The history must show each attempt, so the driver must not retry."""
    timeout_ms = config.library_timeout_s * 1000
    return {
        "retryWrites": False,
        "retryReads": False,
        # By default, the driver waits for servers to announce changes. One that has lost power never does, so the
        # driver would fail to find the new primary for half a minute, and the run would blame the store.
        "serverMonitoringMode": "poll",
        "heartbeatFrequencyMS": 500,
        "socketTimeoutMS": timeout_ms,
        "connectTimeoutMS": 2 * timeout_ms,
        "serverSelectionTimeoutMS": int(config.timeout_s * 500),
    }


class LastServer(monitoring.CommandListener, threading.local):
    """The server to which this thread sent its last command."""

    def started(self, event):
        self.address = event.connection_id[0]

    def succeeded(self, event):
        pass

    def failed(self, event):
        pass


class Client:
    """A client that follows the primary, as an application does. A direct connection could read from a secondary."""

    driver, driver_lock, last_server = None, threading.Lock(), LastServer()

    def __init__(self, _node, config):
        settings = config.settings
        with Client.driver_lock:
            if Client.driver is None:
                Client.driver = MongoClient(
                    config.nodes,
                    settings["port"],
                    replicaSet=REPLICA_SET,
                    event_listeners=[Client.last_server],
                    **driver_options(config),
                )
        self.keys = Client.driver.schism.get_collection(
            "kv", write_concern=WriteConcern(settings.get("w")), read_concern=ReadConcern(settings.get("read_concern"))
        )

    @contextlib.contextmanager
    def command(self):
        try:
            yield
        except errors.ServerSelectionTimeoutError as error:
            raise Refused("no primary") from error
        except errors.NotPrimaryError as error:
            if (error.details or {}).get("code") in NOT_PRIMARY:
                raise Refused("not primary") from error
            raise
        self.node = Client.last_server.address

    def get(self, key):
        with self.command():
            return (self.keys.find_one({"_id": key}) or {}).get("v")

    def write(self, query, value, upsert):
        """Returns whether a document matched or was inserted.

        The counter makes every write change the document. A write that changes nothing is not replicated, so a deposed
        primary would acknowledge it from stale data."""
        with self.command():
            result = self.keys.update_one(query, {"$set": {"v": value}, "$inc": {"writes": 1}}, upsert=upsert)
        return bool(result.matched_count) or result.upserted_id is not None

    def put(self, key, value):
        self.write({"_id": key}, value, upsert=True)

    def delete(self, key):
        self.put(key, None)

    def cas(self, key, expected, value):
        while True:
            with contextlib.suppress(errors.DuplicateKeyError):
                if self.write({"_id": key, "v": expected}, value, upsert=expected is None):
                    return expected
            # A mismatch is a read, so it must use the read concern.
            if (found := self.get(key)) != expected:
                return found

    def close(self):
        pass


class Monitor:
    def __init__(self, node, config):
        self.config, self.is_first = config, node == config.nodes[0]
        self.driver = MongoClient(node, config.settings["port"], directConnection=True, **driver_options(config))

    def status(self):
        hello, settings = self.driver.admin.command("hello"), self.config.settings
        if self.is_first and "setName" not in hello:
            members = [{"_id": i, "host": f"{node}:{settings['port']}"} for i, node in enumerate(self.config.nodes)]
            replica_set = {"_id": REPLICA_SET, "members": members, "settings": settings.get("replica_set", {})}
            self.driver.admin.command("replSetInitiate", replica_set)
        is_primary = hello.get("isWritablePrimary", False)
        return {"leader": is_primary, "ready": is_primary or hello.get("secondary", False)}

    def close(self):
        self.driver.close()


serve(Client, Monitor, [errors.PyMongoError])
