"""A counter. Each connection sends a number to add, and receives the total."""

import os
import socket
import sys

address, path = sys.argv[1:]
log = os.open(path, os.O_RDWR | os.O_CREAT | os.O_APPEND)
os.sync()
listener = socket.create_server((address, 80))
print("serving with", open("config").read(), flush=True)
while True:
    with listener.accept()[0] as connection:
        os.write(log, b"." * int(connection.recv(100)))
        if os.environ["SYNC"] == "true":
            os.fsync(log)
        connection.sendall(b"%d" % os.fstat(log).st_size)
