"""A store with only GET and SET, and its data at a fixed path: `minimal_store.py REACTION BUG`.

REACTION is what it does with any other command.
"""

import _thread
import contextlib
import os
import socket
import sys

DATA = "/var/lib/schism-test/store"
REPLIES = {
    "error": b"-what?\r\n",
    "loading": b"-LOADING\r\n",
    "nil": b"$-1\r\n",
    "ok": b"+OK\r\n",
    "number": b":0\r\n",
    "list": b"*1\r\n+other\r\n",
    "text": b"unknown command\r\n",
    "silence": b"",
}
reaction, bug = sys.argv[1:]


def execute(command, args):
    if command == b"GET":
        value = values.get(args[0])
        return b"$%d\r\n%s\r\n" % (len(value), value) if value else b"$-1\r\n"
    if command == b"DEL" and bug == "no-delete":
        return b":1\r\n"
    if command != b"SET":
        return REPLIES.get(reaction)

    log.write(b"\n%s %s ." % tuple(args))
    if bug != "no-sync":
        os.fsync(log.fileno())
    values[args[0]] = args[1]
    return b"+OK\r\n"


def serve(connection):
    with connection, connection.makefile("rb") as stream, contextlib.suppress(OSError):
        for line in stream:
            command, *args = [stream.read(int(stream.readline()[1:]) + 2)[:-2] for _ in range(int(line[1:]))]
            with mutex:
                reply = execute(command, args)
            if reply is None:
                return
            connection.sendall(reply)


assert os.environ["DATA"] == DATA
log = open(f"{DATA}/log", "a+b", buffering=0)
os.fsync(os.open(DATA, os.O_RDONLY))
log.seek(0)
values = dict(words[:2] for words in map(bytes.split, log.read().splitlines()) if words[2:] == [b"."])
mutex = _thread.allocate_lock()
listener = socket.create_server(("", 6379))
while True:
    _thread.start_new_thread(serve, (listener.accept()[0],))
