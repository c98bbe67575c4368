"""A replicated key-value store: `server.py --listen ADDRESS:PORT --peers URL,... [--bug NAME]`.

Clients send GET and PUT requests for /keys/KEY to any node. Each key is a linearizable register (Attiya, Bar-Noy and
Dolev, "Sharing Memory Robustly in Message-Passing Systems", JACM 1995): an operation reads the newest record from a
majority of the replicas, and then stores a record on a majority. A record is a pair [version, value].
"""

import argparse
import json
import os
import queue
import threading
import urllib.request
from http.client import HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

parser = argparse.ArgumentParser()
parser.add_argument("--listen", required=True)
parser.add_argument("--peers", required=True, help="the URLs of all replicas, including this one")
parser.add_argument("--bug", choices=["none", "local-reads", "no-sync"], default="none")
args = parser.parse_args()

EMPTY = [0, ""]
TIMEOUT_S = 0.3
peers, lock, records = args.peers.split(","), threading.Lock(), {}
log = open("log", "a+b", buffering=0)


def recover():
    """Reads the log, and truncates it at the first line that a power loss has damaged."""
    log.seek(0)
    length = 0
    for line in log.readall().split(b"\n")[:-1]:
        try:
            key, record = json.loads(line)
        except ValueError:
            break
        records[key] = max(record, records.get(key, EMPTY))
        length += len(line) + 1
    log.truncate(length)
    # The previous process may have crashed before it synced the last line, or the new file's directory entry.
    os.fsync(log.fileno())
    os.fsync(os.open(".", os.O_RDONLY))


def merge(key, record):
    """Stores `record` if it is newer than this replica's, and returns the newer of the two."""
    with lock:
        if record > records.get(key, EMPTY):
            try:
                log.write(json.dumps([key, record]).encode() + b"\n")
                if args.bug != "no-sync":
                    os.fsync(log.fileno())
            except OSError:
                os._exit(1)  # The contents of the log are now unknown.
            records[key] = record
        return records.get(key, EMPTY)


def exchange(key, record):
    """Offers `record` to all replicas. Returns the records that a majority then holds, or None."""
    responses = queue.Queue()

    def offer(peer):
        try:
            with urllib.request.urlopen(f"{peer}/replica/{key}", json.dumps(record).encode(), TIMEOUT_S) as response:
                responses.put(json.load(response))
        except (OSError, ValueError, HTTPException):
            responses.put(None)

    for peer in peers:
        threading.Thread(target=offer, args=(peer,), daemon=True).start()
    held = []
    for _ in peers:
        held += filter(None, [responses.get()])
        if len(held) > len(peers) // 2:
            return held
    return None


class Handler(BaseHTTPRequestHandler):
    def read_request(self):
        """Returns the key and the body. A connection that closes early must not store a partial value."""
        length = int(self.headers.get("Content-Length", 0))
        body = self.rfile.read(length)
        if len(body) < length:
            raise ConnectionError("the request is incomplete")
        return self.path.rsplit("/", 1)[1], body.decode()

    def respond(self, status, body=""):
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())

    def do_GET(self):
        key, _ = self.read_request()
        held = [merge(key, EMPTY)] if args.bug == "local-reads" else exchange(key, EMPTY)
        # A later read must not return an older record, so a majority must hold this one first.
        if not held or min(held) != max(held) and not exchange(key, max(held)):
            return self.respond(503)
        version, value = max(held)
        self.respond(200 if version else 404, value)

    def do_PUT(self):
        """Responds with 503 if the write had no effect, and with 504 if it may have one."""
        key, value = self.read_request()
        if not (held := exchange(key, EMPTY)):
            return self.respond(503)
        self.respond(200 if exchange(key, [max(held)[0] + 1, value]) else 504)

    def do_POST(self):
        key, record = self.read_request()
        self.respond(200, json.dumps(merge(key, json.loads(record))))

    def log_message(self, *_):
        pass


class Server(ThreadingHTTPServer):
    request_queue_size = 128


recover()
address, port = args.listen.split(":")
Server((address, int(port)), Handler).serve_forever()
