"""ovsdb-server through its JSON-RPC protocol (RFC 7047), as a log with one row for each record.

Each operation is one transaction, which is sent once. Like Open vSwitch's own clients, this one uses only the leader.
"""

import json
import socket

from schism_adapter import Refused, serve


def increment(table, column):
    return {"op": "mutate", "table": table, "where": [], "mutations": [[column, "+=", 1]]}


class Connection:
    def __init__(self, node, config):
        self.socket = socket.create_connection((node, config.settings["port"]), config.library_timeout_s)
        self.received = ""

    def status(self):
        where = [["name", "==", "log"]]
        select = {"op": "select", "table": "Database", "where": where, "columns": ["leader", "connected"]}
        (selected,) = self.transact("_Server", select)
        (database,) = selected["rows"]
        return {"leader": database["leader"], "ready": database["connected"]}

    def transact(self, database, *operations):
        """Returns the result of each operation. Raises OSError if the transaction failed or may have failed."""
        self.send({"id": 0, "method": "transact", "params": [database, *operations]})
        message = self.receive()
        # The server closes a connection that does not answer its probes.
        while message.get("method") == "echo":
            self.send({"id": message["id"], "result": message["params"], "error": None})
            message = self.receive()

        if message["error"] or any(result is None or "error" in result for result in message["result"]):
            raise OSError(f"the transaction failed: {message}")
        return message["result"]

    def send(self, message):
        self.socket.sendall(json.dumps(message).encode())

    def receive(self):
        """Returns the next message. The protocol has no framing, so a message ends where its JSON is complete."""
        while True:
            try:
                message, end = json.JSONDecoder().raw_decode(self.received)
            except json.JSONDecodeError:
                data = self.socket.recv(65536)
                if not data:
                    raise ConnectionError("the server closed the connection") from None
                self.received += data.decode()
            else:
                self.received = self.received[end:].lstrip()
                return message

    def close(self):
        self.socket.close()


class Client(Connection):
    def append(self, record):
        # Rows have no order, so each counts the records that were appended after it.
        self.commit(increment("Record", "age"), {"op": "insert", "table": "Record", "row": {"value": record}})

    def read(self):
        # A server answers a transaction that changes nothing from its own copy, which may be stale. One with a change
        # commits through Raft, and only if no other has committed since the state that it read.
        select = {"op": "select", "table": "Record", "where": [], "columns": ["value", "age"]}
        selected, _ = self.commit(select, increment("Reads", "count"))
        oldest_first = sorted(selected["rows"], key=lambda row: row["age"], reverse=True)
        return [row["value"] for row in oldest_first]

    def commit(self, *operations):
        try:
            status = self.status()
        except OSError as error:
            raise Refused(f"no status: {error}") from error
        if not (status["leader"] and status["ready"]):
            raise Refused("not the leader")
        return self.transact("log", *operations)


serve(Client, Connection)
