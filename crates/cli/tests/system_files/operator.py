"""A store in which one node, the owner, serves, and the programs that operate it. The first argument selects one.

The others refuse with status 200. An owner serves only while its agent keeps renewing its lease.
"""

# Importing http.server and urllib in each process would take most of the tests' time.
import json
import os
import socket
import socketserver
import sys
import time

program, *arguments = sys.argv[1:]


def post(node, path, body=None):
    content = json.dumps(body)
    with socket.create_connection((node, 80), timeout=0.3) as connection:
        connection.sendall(f"POST /{path} HTTP/1.0\r\nContent-Length: {len(content)}\r\n\r\n{content}".encode())
        if not (response := connection.makefile("rb").read()):
            raise ConnectionError("no response")
    return json.loads(response.partition(b"\r\n\r\n")[2])


def serve(founder, *flags):
    state = {"values": None, "lease": 0, "members": None}
    os.path.exists("formatted") or sys.exit("not formatted")
    print("joins" if "--join" in flags else "founds", founder, *flags, flush=True)
    time.sleep(3 if "--join" in flags else 0)

    def respond(verb, argument, body):
        if verb in ("init", "take"):
            state["values"] = body or {}
        elif verb == "renew":
            state["lease"] = time.monotonic() + 0.5
        elif state["values"] is None or time.monotonic() > state["lease"] and "ignore-lease" not in flags:
            return {"error": {"code": 7, "text": "not the owner"}}
        elif verb == "get":
            return {"value": state["values"].get(argument)}
        elif verb == "put":
            state["values"][argument] = body
        elif verb == "copy":
            return {"values": state["values"]}
        elif verb == "give":
            values, state["values"] = state["values"], None
            return {"values": values}
        return {}

    class Handler(socketserver.StreamRequestHandler):
        def handle(self):
            if not (request := self.rfile.readline()):
                return
            _, path, _ = request.decode().split()
            headers = dict(line.decode().lower().split(":", 1) for line in iter(self.rfile.readline, b"\r\n"))

            body = json.loads(self.rfile.read(int(headers.get("content-length", 0))) or "null")
            if path.startswith("/redirect/"):
                location = "http://" + path.removeprefix("/redirect/")
                self.wfile.write(f"HTTP/1.0 307 Temporary Redirect\r\nLocation: {location}\r\n\r\n".encode())
                return

            reply = json.dumps(respond(*(path + "/").split("/")[1:3], body)).encode()
            self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n" + reply)

    socketserver.TCPServer.allow_reuse_address = True
    socketserver.ThreadingTCPServer(("0.0.0.0", 80), Handler).serve_forever()


def agent():
    while True:
        try:
            post("localhost", "renew")
        except OSError:
            pass
        time.sleep(0.2)


def move(peer, *flags):
    """Moves the data to `peer`. With a bug, two nodes serve until the last step."""
    if "copy-first" in flags:
        post(peer, "take", post("localhost", "copy")["values"])
        time.sleep(0.6)
        post("localhost", "give")
    else:
        post(peer, "take", post("localhost", "give")["values"])


globals()[program](*arguments)
