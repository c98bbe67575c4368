"""Serves the store in one protocol: `server.py PROTOCOL NODE OWNER_ADDRESS DEFECT [MODEL]`."""

import _thread
import json
import os
import socket
import sys
import time

from adapter import PORT, send
from store import Store

protocol, node, owner, defect, model = [*sys.argv[1:], "kv"][:5]


def recover():
    """Returns the saved values. Discards a torn tail, and makes the rest durable before anyone can read it."""
    disk, length = {}, 0
    log.seek(0)
    for line in log.read().split(b"\n")[:-1]:
        try:
            disk.update([json.loads(line)])
        except ValueError:
            break
        length += len(line) + 1
    log.truncate(length)
    os.fsync(log.fileno())
    os.fsync(os.open(".", os.O_RDONLY))
    return disk


def save(key, value):
    log.write(json.dumps([key, value]).encode() + b"\n")
    os.fsync(log.fileno())


def execute(request):
    """Returns a response of the adapter protocol."""
    with mutex:
        store.count_request()
        if store.is_owner:
            return {"type": "ok", "value": store.execute(**request)}
    return send(owner, request)


def number(text):
    return int(text) if text else None


def serve_adapter(line, _):
    return json.dumps(execute(json.loads(line))) + "\n"


def serve_http(line, stream):
    while stream.readline().strip():
        pass
    _, f, key, value, expected = line.split()[1].split("/")
    response = execute({"f": f, "key": key, "value": number(value), "expected": number(expected)})
    status = {"ok": 200, "fail": 503, "info": 500}[response["type"]]
    if status == 200 and f == "cas" and response["value"] != number(expected):
        status = 409
    body = json.dumps(response.get("value"))
    return f"HTTP/1.1 {status} Status\r\nContent-Length: {len(body)}\r\n\r\n{body}"


def redis_error(response):
    return "-MASTERDOWN no link\r\n" if response["type"] == "fail" else "-ERR timeout\r\n"


def redis_value(value):
    if isinstance(value, list):
        return f"*{len(value)}\r\n" + "".join(map(redis_value, value))
    return "$-1\r\n" if value is None else f"${len(str(value))}\r\n{value}\r\n"


def serve_redis_model(command, args):
    if command in ("INCRBY", "SADD", "RPUSH"):
        response = execute({"f": "add", "value": int(args[1])})
    else:
        response = execute({"f": {"GET": "read", "SMEMBERS": "read", "LRANGE": "read", "LPOP": "dequeue"}[command]})
    return redis_value(response["value"]) if response["type"] == "ok" else redis_error(response)


def serve_redis(line, stream):
    command, *args = [stream.read(int(stream.readline()[1:]) + 2)[:-2].decode() for _ in range(int(line[1:]))]
    if command == "ROLE":
        return "*1\r\n+master\r\n" if store.is_owner else "*1\r\n+slave\r\n"
    if command == "INFO":
        return "-ERR unknown command\r\n"
    if model != "kv":
        return serve_redis_model(command, args)
    key, expected, value = args[2:] if command == "EVAL" else (args[0], "", "".join(args[1:]))
    f = {"GET": "get", "SET": "put", "DEL": "delete", "EVAL": "cas"}[command]
    response = execute({"f": f, "key": key, "value": number(value), "expected": number(expected)})
    if response["type"] != "ok":
        return redis_error(response)
    if f in ("put", "delete"):
        return "+OK\r\n"
    found = response["value"]
    reply = redis_value(found)
    return f"*2\r\n:{int(found == number(expected))}\r\n{reply}" if f == "cas" else reply


def serve_connection(connection, serve):
    with connection, connection.makefile("rb") as stream:
        try:
            for line in stream:
                connection.sendall(serve(line.decode(), stream).encode())
        except OSError:
            pass


def listen(port, serve):
    listener = socket.create_server(("", port))
    while True:
        _thread.start_new_thread(serve_connection, (listener.accept()[0], serve))


log, mutex = open("log", "a+b", buffering=0), _thread.allocate_lock()
store = Store(node, defect, model, recover(), save)
while store.is_dead:
    time.sleep(60)
if protocol != "adapter":
    _thread.start_new_thread(listen, {"http": (80, serve_http), "redis": (6379, serve_redis)}[protocol])
listen(PORT, serve_adapter)
