"""The adapter for `server.py`. The server uses `send` too, to forward requests."""

import _thread
import json
import os
import socket
import sys

from store import LEASE_MS

PORT = 7000
TIMEOUT_S = 0.15


def send(address, request, timeout_s=TIMEOUT_S):
    """Sends a request to a server, and returns a response of the adapter protocol."""
    with socket.socket() as connection:
        connection.settimeout(timeout_s)
        if connection.connect_ex((address.encode(), PORT)):
            return {"type": "fail"}
        try:
            connection.sendall(json.dumps(request).encode() + b"\n")
            return json.loads(connection.makefile("rb").readline())
        except (OSError, ValueError):
            return {"type": "info"}


def respond(request, node):
    is_local = request["f"] in ("init", "status", "ping")
    response = {"type": "ok"} if is_local else send(node, request, 2 * TIMEOUT_S)
    os.write(1, json.dumps({**response, "id": request["id"], "valid_ms": LEASE_MS}).encode() + b"\n")


if __name__ == "__main__":
    session_nodes = {}
    for request in map(json.loads, sys.stdin):
        if request["f"] in ("get", "put"):
            assert {"client", "node", "timeout_ms", "key"} <= request.keys(), request
        if request["f"] == "open":
            session_nodes[request["session"]] = request["node"]
        _thread.start_new_thread(respond, (request, request.get("node") or session_nodes.get(request.get("session"))))
