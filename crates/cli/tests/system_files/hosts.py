"""A store whose data is on db1, which serves while it reaches `needed` members. Other nodes forward to it."""

import socket
import sys
import time
from contextlib import suppress

hostname, members, needed, *flags = sys.argv[1:]
assert socket.gethostname() == hostname
assert socket.gethostbyaddr(socket.gethostbyname(hostname))[0] == hostname
print(f"started {hostname} with {flags} in {time.gmtime().tm_year}", flush=True)
values = {}


def send(host, request):
    with suppress(OSError), socket.create_connection((host.encode(), 80), timeout=0.2) as peer:
        peer.sendall(request)
        return peer.recv(1000)
    return b""


def respond(request):
    if request == b"ping":
        return b"pong"
    if hostname != "db1":
        return send("db1", request)
    if 1 + sum(send(member, b"ping") == b"pong" for member in members.split(",")[1:]) < int(needed):
        return b"HTTP/1.0 503 No quorum\r\n\r\n"

    _, key, *value = request.split()[1].split(b"/")
    if value:
        values[key] = value[0]
    return b"HTTP/1.0 200 OK\r\n\r\n" + values.get(key, b"")


listener = socket.create_server(("", 80))
while True:
    with suppress(OSError), listener.accept()[0] as connection:
        if request := connection.recv(1000):
            connection.sendall(respond(request))
