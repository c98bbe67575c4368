#!/usr/bin/env python3
"""A key-value server on PySyncObj: `pysyncobj-server DATA_DIR ADDRESS ALL_ADDRESSES [--local-reads]`.

It implements the few Redis commands that schism's Redis client sends, so it needs no adapter.
"""

import socketserver
import sys

from pysyncobj import SyncObj, SyncObjConf, SyncObjException, replicated


class Store(SyncObj):
    def __init__(self, data_dir, address, addresses):
        config = SyncObjConf(
            journalFile=f"{data_dir}/journal",
            fullDumpFile=f"{data_dir}/dump",
            # With the default periods, an operation takes about as long as the clients of `chaos` wait.
            autoTickPeriod=0.02,
            appendEntriesPeriod=0.04,
            connectionRetryTime=1,
        )
        super().__init__(f"{address}:7000", [f"{other}:7000" for other in addresses if other != address], config)
        self.values = {}

    # PySyncObj has no linearizable read, so a read goes through the log like a write.
    @replicated
    def get(self, key):
        return self.values.get(key)

    @replicated
    def put(self, key, value):
        self.values[key] = value

    @replicated
    def compare_and_set(self, key, expected, value):
        found = self.values.get(key)
        if found == expected:
            self.values[key] = value
        return found


def bulk_string(value):
    return "$-1\r\n" if value is None else f"${len(value)}\r\n{value}\r\n"


def execute(command):
    match command:
        case ["GET", key]:
            return bulk_string(store.values.get(key) if "--local-reads" in sys.argv else store.get(key, sync=True))
        case ["SET", key, value]:
            store.put(key, value, sync=True)
        case ["DEL", key]:
            store.put(key, None, sync=True)
        # The client's only script is compare-and-set.
        case ["EVAL", _, _, key, expected, value]:
            found = store.compare_and_set(key, expected or None, value, sync=True)
            return f"*2\r\n:{int(found == (expected or None))}\r\n{bulk_string(found)}"
        case ["ROLE"]:
            return "*1\r\n" + bulk_string("master" if store._isLeader() else "slave")
        case _:
            return "-ERR unknown command\r\n"
    return "+OK\r\n"


class Connection(socketserver.StreamRequestHandler):
    def handle(self):
        while header := self.rfile.readline():
            command = [self.read_argument() for _ in range(int(header[1:]))]
            try:
                reply = execute(command)
            except SyncObjException as error:
                # The client treats `ERR` as indeterminate. A command can take effect even after `LEADER_CHANGED`.
                reply = f"-ERR {error.errorCode}\r\n"
            self.wfile.write(reply.encode())

    def read_argument(self):
        length = int(self.rfile.readline()[1:])
        return self.rfile.read(length + 2)[:length].decode()


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    request_queue_size = 128


store = Store(sys.argv[1], sys.argv[2], sys.argv[3].split(","))
Server(("0.0.0.0", 6379), Connection).serve_forever()
