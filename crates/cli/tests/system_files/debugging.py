"""A single server that syncs and renames its file for each write, and reports assertions as an Antithesis SDK does."""

import faulthandler
import json
import mmap
import os
import signal
from socketserver import StreamRequestHandler, TCPServer

bug, data = os.environ["BUG"], json.load(open("data")) if os.path.exists("data") else {}
faulthandler.register(signal.SIGUSR1)


def report(assert_type, message, condition):
    assertion = dict(assert_type=assert_type, message=message, condition=condition, hit=True, must_hit=True)
    with open(os.environ["ANTITHESIS_SDK_LOCAL_OUTPUT"], "a") as output:
        print(json.dumps({"antithesis_assert": assertion}), file=output)


if bug == "unsynced-installation" and os.path.exists("id"):
    report("always", "the installation is intact", open("id").read() == "n1")
elif bug == "unsynced-installation":
    id_file = os.open("id", os.O_CREAT | os.O_RDWR)
    os.write(id_file, b"n?")
    id_mapping = mmap.mmap(id_file, 2)
    id_mapping[1:] = b"1"


class Handler(StreamRequestHandler):
    """Parses only what the client sends. Importing http.server at each restart would take most of the tests' time."""

    def handle(self):
        if not (request := self.rfile.readline()):
            return
        method, self.path, _ = request.decode().split()
        self.headers = dict(line.decode().lower().split(":", 1) for line in iter(self.rfile.readline, b"\r\n"))
        if method == "PUT":
            self.do_PUT()
        else:
            self.do_GET()

    def do_GET(self):
        report("sometimes", "a key is present", self.path in data)
        report("sometimes", "there are many keys", len(data) > 100)
        self.respond(data.get(self.path, ""))

    def do_PUT(self):
        data[self.path] = self.rfile.read(int(self.headers["content-length"])).decode()
        report("always", "the value is not 7", bug != "assertion" or data[self.path] != "7")
        with open("next", "w") as file:
            json.dump(data, file)
            file.flush()
            os.fsync(file.fileno())
        os.rename("next", "data")
        if bug != "no-directory-sync":
            directory = os.open(".", os.O_RDONLY)
            os.fsync(directory)
            os.close(directory)
        print("stored", self.path, data[self.path], flush=True)
        self.respond("")

    def respond(self, body):
        self.end_headers()
        self.wfile.write(body.encode())

    def end_headers(self):
        self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n")


TCPServer.allow_reuse_address = True
TCPServer(("0.0.0.0", 80), Handler).serve_forever()
