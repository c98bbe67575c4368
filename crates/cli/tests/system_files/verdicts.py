"""A key-value store without replication. The first argument selects its behaviour."""

import os
import signal
import socket
import sys
import time
import traceback

mode, address = sys.argv[1:]
is_restart = os.path.exists("log")
log = open("log", "a+")
log.seek(0)
data = dict(line.rstrip("\n").split(" ") for line in log)
if mode == "slow-start":
    time.sleep(20)
if (mode, address) == ("late-second-owner", "10.0.0.3"):
    time.sleep(2)
    mode = "second-owner"
if mode == "never-ready":
    print("waiting for a licence", flush=True)
    time.sleep(1000)
if mode == "refused-call" and is_restart:
    os.copy_file_range(log.fileno(), os.open("backup", os.O_WRONLY | os.O_CREAT), 100, 0)
if mode == "flush-on-stop":
    signal.signal(signal.SIGTERM, lambda *_: (time.sleep(0.1), log.flush(), os._exit(0)))
if mode == "abort-on-stop":
    signal.signal(signal.SIGTERM, lambda *_: os.abort())
if mode.startswith("exit-after-") and address == "10.0.0.3":
    signal.signal(signal.SIGALRM, lambda *_: os._exit(3))
    if not is_restart:
        signal.setitimer(signal.ITIMER_REAL, float(mode.removeprefix("exit-after-")))
if mode == "dead" and is_restart:
    time.sleep(1000)


def respond(method, key, value):
    # The warm-up uses only k0.
    if (mode, key) != ("independent", "k1") and mode != "second-owner" and address != "10.0.0.1":
        return 503, ""
    if (method, key, mode) == ("GET", "k1", "unreadable-key") and is_restart:
        return 500, ""
    if method == "GET":
        return (200, data[key]) if data.get(key) else (404, "")
    if method == "DELETE" and mode == "no-deletes" and is_restart:
        return 503, ""
    if mode != "forgetful":
        data[key] = value
        print(key, value, file=log, flush=mode != "flush-on-stop")
    if value == "41" and mode == "exit":
        sys.exit(3)
    if value == "41" and mode == "child-crash" and os.fork() == 0:
        os.abort()
    if value == "41" and mode == "child-exception" and os.fork() == 0:
        _ = 1 / 0
    if value == "41" and mode == "failed-helper":
        try:
            _ = 1 / 0
        except ZeroDivisionError:
            traceback.print_exc()
        os.system("exit 1")
    return 200, ""


listener = socket.create_server((address, 80))
while True:
    with listener.accept()[0] as connection:
        request = connection.recv(4096).decode()
        if request:
            method, path = request.split()[:2]
            status, body = respond(method, *path[1:].partition("=")[::2])
            connection.sendall(f"HTTP/1.0 {status} -\r\n\r\n{body}".encode())
