"""A key-value store with a JSON interface. The first node has the data, and the others redirect to it."""

import json
import os
import sys
import time
from http.server import BaseHTTPRequestHandler, HTTPServer

address, leader = sys.argv[1:]
bug, data, count = os.environ["BUG"], {}, 0
if os.path.exists("format"):
    os.remove("format")
    open("log", "w").close()
with open("log", "r+") as log:
    data.update(map(json.loads, log))


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        global count
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        key, operation, status, body = request["key"], self.path[1:], 200, {}
        if "If-Match" in self.headers:
            request["expected"] = int(json.loads(self.headers["If-Match"]))
        location = f"http://{leader}{self.path}"
        count += 1
        is_affected = count > 10 and count % 3 == 0
        if self.headers["Token"] != "secret" or self.headers["Content-Type"] != "application/json":
            status, body = 401, {"error": "no token"}
        elif address != leader:
            status = 301 if bug == "found-after-write" else 307
        elif operation == "get":
            body = {"item": {"value": "garbage" if bug == "garbage" and is_affected else data.get(key)}}
        elif bug == "accepts-and-drops" and is_affected:
            status = 202
        elif operation == "cas" and data.get(key) != request["expected"] and bug != "blind-cas":
            status = 412
        else:
            data[key] = request.get("value")
            with open("log", "a") as log:
                print(json.dumps([key, data[key]]), file=log)
            status = 500 if bug == "error-after-write" and is_affected and data[key] else 200
            if bug == "late-error-after-put" and is_affected and operation == "put":
                time.sleep(0.1)
                status = 500
            if bug == "found-after-write" and is_affected:
                status = 302
                location = [location, "/result", "http://10.0.0.2/result"][count // 3 % 3]
        self.send_response(status)
        self.send_header("Location", location)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, *_):
        pass


HTTPServer((address, 80), Handler).serve_forever()
