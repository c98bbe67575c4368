"""An in-memory key-value store (`server BUG`) and its adapter (no arguments), each with optional injected bugs."""

import ctypes
import itertools
import os
import pathlib
import socketserver
import sys
import threading
import time
from xmlrpc.client import Marshaller, ServerProxy
from xmlrpc.server import SimpleXMLRPCServer

PORT = 7000
# More than the requests with which the clients warm up before the scenario starts.
WARM_UP_OPERATIONS = 10
# Values are 64-bit integers. Python can read this XML-RPC extension but cannot write it.
Marshaller.dispatch[int] = lambda _, value, write: write(f"<value><i8>{value}</i8></value>")
operations = itertools.count(1)


def run_server(bug):
    data, lock = {}, threading.Lock()
    serving = pathlib.Path("serving")
    if bug == "cannot-start" or bug == "cannot-restart" and serving.exists():
        sys.exit("the log is corrupt")

    def execute(f, key, expected, value):
        """Returns the value that the key held."""
        with lock:
            number, found = next(operations), data.get(key)
            is_write = f in ("put", "delete") or f == "cas" and found == expected
            if is_write and not (bug == "loses-writes" and number > WARM_UP_OPERATIONS and number % 3 == 0):
                data[key] = value
        if number > WARM_UP_OPERATIONS and bug in ("cannot-restart", "stops-responding"):
            serving.touch()
        if bug == "responds-late" and number % 15 == 0:
            time.sleep(0.6)
        if bug == "stops-responding" and number > WARM_UP_OPERATIONS:
            time.sleep(3600)
        return found

    class Server(socketserver.ThreadingMixIn, SimpleXMLRPCServer):
        pass

    server = Server(("", PORT), logRequests=False, allow_none=True)
    server.register_function(execute)
    server.register_function(lambda: {"leader": True, "ready": True}, "status")
    server.serve_forever()


class Client:
    def __init__(self, node, config):
        self.server = ServerProxy(f"http://{node}:{PORT}", allow_none=True)
        self.bug = config.settings["bug"]

    def get(self, key):
        if next(operations) == 5:
            if self.bug == "exits":
                raise ValueError("a bug in the adapter")
            if self.bug == "hangs":
                ctypes.PyDLL(None).pause()  # Holds the interpreter's lock.
            if self.bug == "prints-garbage":
                os.write(1, b"garbage\n")
            if self.bug == "returns-text":
                return "seven"
        return self.server.execute("get", key, None, None)

    def put(self, key, value):
        self.server.execute("put", key, None, value)

    def delete(self, key):
        self.server.execute("delete", key, None, None)

    def cas(self, key, expected, value):
        return self.server.execute("cas", key, expected, value)

    def status(self):
        return self.server.status()

    def close(self):
        pass


if sys.argv[1:2] == ["server"]:
    run_server(sys.argv[2])
else:
    from schism_adapter import serve

    serve(Client, Client)
