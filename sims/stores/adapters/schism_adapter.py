"""The adapter protocol of `schism` for Python clients. docs/reference/system-files.md specifies the protocol.

An adapter passes two classes to `serve`. Each is constructed with a node's address and the `Config`, and has `close()`:

* the client has `get(key)`, `put(key, value)`, `delete(key)` and `cas(key, expected, value)`, or a method for
  each operation of another model, such as `enqueue(value)` and `dequeue()`. It may omit `delete` and `cas`, and may set
  `self.node` to the address of the node that responded;
* the monitor, which is optional, has `status()`. It returns a dictionary with any of `leader`, `ready`, `term` and
  `shard`.

An instance serves one request at a time and is closed after an error. Its methods must not repeat a write whose outcome
is unknown, and must raise an error eventually if the store does not respond.
"""

import collections
import contextlib
import http.client
import json
import math
import os
import sys
import threading
import traceback

# The lower bound of `Config.library_timeout_s`. Creating a table or a session can take much longer than an operation.
TIMEOUT_S = 10


class Config(collections.namedtuple("Config", "nodes timeout_s settings")):
    """The contents of `init`. `timeout_s` is the timeout of an attempt."""

    @property
    def library_timeout_s(self):
        """The timeout for client libraries, in whole seconds. It never expires before the attempt does."""
        return max(TIMEOUT_S, math.ceil(2 * self.timeout_s))


class Refused(Exception):
    """The operation did not and will not take effect. Raise this only for specific errors that guarantee it."""


def http_json(node, port, path, method="GET", body=None, headers=None, timeout_s=TIMEOUT_S):
    """Calls a monitoring endpoint. Raises OSError unless the call succeeds."""
    with contextlib.closing(http.client.HTTPConnection(node, port, timeout=timeout_s)) as connection:
        try:
            connection.request(method, path, body and json.dumps(body), headers or {})
            response = connection.getresponse()
            text = response.read()
        except http.client.HTTPException as error:
            raise OSError(repr(error)) from error
    if response.status >= 300:
        raise OSError(f"{path}: status {response.status}")
    return json.loads(text or "null")


def parse_value(data):
    """Returns the number that a client wrote as `data`. Any other bytes are returned as text, which fails the run."""
    is_number = data.isdigit() and b"%d" % int(data) == data
    return int(data) if is_number else data.decode(errors="backslashreplace")


def serve(client, monitor=None, errors=(), session=None):
    """Serves requests until standard input ends.

    `errors` are the exceptions by which the library reports a failure of the store or the network. They and OSError
    produce an `info` response. Any other exception is a bug and terminates the adapter, so that the store is not
    blamed.

    `session` is needed for locks only. It is constructed with a node, the `Config` and the session timeout in
    milliseconds, and has `renew()`, `acquire()`, `release()`, `close()` and the attribute `valid_ms`.
    """
    server = _Server(client, monitor, session, (OSError, *errors))
    sys.stdout = sys.stderr  # Keeps stray prints out of the protocol.
    threading.excepthook = _crash
    for line in sys.stdin:
        _spawn(server.respond, json.loads(line))
    os._exit(0)


def _spawn(function, *arguments):
    threading.Thread(target=function, args=arguments, name="adapter", daemon=True).start()


def _crash(failure):
    traceback.print_exception(failure.exc_type, failure.exc_value, failure.exc_traceback)
    sys.stderr.flush()
    if failure.thread.name == "adapter":
        os._exit(1)


class _Server:
    def __init__(self, client, monitor, session, errors):
        self.client, self.monitor, self.session, self.errors = client, monitor, session, errors
        self.config = None
        self.output, self.output_lock = sys.stdout, threading.Lock()
        self.idle = {}  # (client, node) -> a connection without an outstanding request
        self.sessions = {}

    def respond(self, request):
        try:
            response = {"type": "ok", **self.handle(request)}
        except Refused as error:
            response = {"type": "fail", "error": str(error)}
        except self.errors as error:
            # A read has no side effects, so it can safely be retried on another node.
            response = {"type": "fail" if request["f"] in ("get", "read") else "info", "error": repr(error)}
        with self.output_lock:
            print(json.dumps({"id": request["id"], **response}), file=self.output, flush=True)

    def handle(self, request):
        if request["f"] == "init":
            self.config = Config(request["nodes"], request["timeout_ms"] / 1000, request["settings"])
            return {"operations": [name for name in ("get", "put", "delete", "cas") if hasattr(self.client, name)]}
        if request["f"] == "ping" or request["f"] == "status" and self.monitor is None:
            return {}
        if "session" in request:
            return self.in_session(request)
        slot = (request.get("client"), request["node"])
        connection = self.idle.pop(slot, None) or self.connect(slot, request)
        arguments = [request[name] for name in ("key", "expected", "value") if name in request]
        try:
            value = getattr(connection, request["f"])(*arguments)
        except (Refused, *self.errors):
            _spawn(self.close, connection)
            raise
        response = {"value": value, "node": getattr(connection, "node", None)}
        self.return_to_pool(slot, connection)
        return response

    def connect(self, slot, request):
        """Returns a connection, or raises Refused early enough for the harness to try another node.

        A connection that is established after the deadline is added to the pool."""
        finished, problems = threading.Event(), []

        def attempt():
            try:
                factory = self.monitor if request["f"] == "status" else self.client
                self.return_to_pool(slot, factory(request["node"], self.config))
            except (Refused, *self.errors) as error:
                problems.append(repr(error))
            finished.set()

        _spawn(attempt)
        finished.wait(0.7 * request.get("timeout_ms", self.config.library_timeout_s * 1000) / 1000)
        connection = self.idle.pop(slot, None)
        if connection is None:
            raise Refused(f"not connected: {problems or 'timeout'}")
        return connection

    def return_to_pool(self, slot, connection):
        if self.idle.setdefault(slot, connection) is not connection:
            _spawn(self.close, connection)

    def close(self, connection):
        with contextlib.suppress(*self.errors):
            connection.close()

    def in_session(self, request):
        f, number = request["f"], request["session"]
        if f == "close":
            if session := self.sessions.pop(number, None):
                self.close(session)
            return {}
        if f == "open":
            self.sessions[number] = None
            session = self.session(request["node"], self.config, request["session_ms"])
            # The harness may have given up and sent `close` meanwhile.
            if number in self.sessions:
                self.sessions[number] = session
            else:
                self.close(session)
        if not (session := self.sessions.get(number)):
            raise Refused("the session is closed")
        return {"value": None if f == "open" else getattr(session, f)(), "valid_ms": session.valid_ms}
