"""A store in which n1 accepts only writes, and n2 and n3 only reads. n2 holds the data.

The first argument is what a node serves after a restart: `same`, `nothing`, `redirects`, `GET` or `PUT`.
"""

import os
import socket
import sys

HOLDER = "10.0.0.2"
mode, address = sys.argv[1:]
role = "PUT" if address == "10.0.0.1" else "GET"
if os.path.exists("started") and mode != "same":
    role = mode
open("started", "w").close()
data = {}


def respond(method, path):
    if (method, role) == ("GET", "redirects"):
        return f"HTTP/1.0 307 -\r\nLocation: http://{HOLDER}{path}\r\n\r\n"
    if method not in (role, "FORWARD"):
        return "HTTP/1.0 503 -\r\n\r\n"

    if address != HOLDER:
        with socket.create_connection((HOLDER, 80)) as holder:
            holder.sendall(f"FORWARD {path}".encode())
            return holder.makefile("rb").read().decode()

    key, is_put, value = path.partition("=")
    if is_put:
        data[key] = value
    return f"HTTP/1.0 {200 if key in data else 404} -\r\n\r\n{data.get(key, '')}"


listener = socket.create_server((address, 80))
while True:
    with listener.accept()[0] as connection:
        if request := connection.recv(4096).decode():
            connection.sendall(respond(*request.split()[:2]).encode())
