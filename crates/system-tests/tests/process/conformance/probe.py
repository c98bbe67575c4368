"""The notation of the probes. Run with no arguments to list them as JSON, or with a name to run one.

A probe runs on the hosts n1 (10.0.0.1) and n2 (10.0.0.2), which start together. n1 runs the probe's function, prints
the words that it returns, and exits. n2 runs `peer`. Times are in seconds since the probe started in this process.

With STOP_WHEN_READY set, the process stops itself before the probe starts, and waits for SIGCONT.
"""

import errno
import json
import os
import select
import signal
import socket
import sys
import time

PORT = 7000
PROBES = {}
IS_N1 = socket.gethostname() == "n1"
PEER = ("10.0.0.2" if IS_N1 else "10.0.0.1", PORT)
OPEN = []  # Keeps sockets from being collected.
started = None


def fault(kind, at, length=None, **fields):
    """Returns a fault of a scenario. Without a length, it never ends."""
    return {"fault": kind, "at_ms": int(at * 1000), **({"for_ms": int(length * 1000)} if length else {}), **fields}


def partition(at, length=None):
    return fault("partition", at, length, groups=[["n1"], ["n2"]])


def probe(*faults, peer=None, variants=None):
    """Declares a probe, or one for each entry of `variants`, whose value both functions receive."""

    def declare(function):
        for variant, argument in (variants or {None: None}).items():
            arguments = [argument] if variants else []
            name = function.__name__ + (f"/{variant}" if variants else "")
            PROBES[name] = (function if IS_N1 else peer, arguments, faults)

    return declare


def now():
    return time.monotonic() - started


def at(seconds):
    time.sleep(max(0, seconds - now()))


def attempt(function, *arguments):
    """Returns "ok", or the name of the error."""
    try:
        function(*arguments)
    except OSError as error:
        return errno.errorcode[error.errno]
    return "ok"


def within(value, low, high):
    return f"{low}..{high}" if low <= value <= high else f"{'below' if value < low else 'above'} {low}..{high}"


def events(fd, mask=select.POLLIN | select.POLLRDHUP, seconds=0):
    """Returns the names of the events of poll(2)."""
    poller = select.poll()
    poller.register(fd, mask)
    bits = sum(bits for _, bits in poller.poll(seconds * 1000))
    return [name for name in ("IN", "OUT", "RDHUP", "HUP", "ERR") if bits & getattr(select, "POLL" + name)]


def receive(connection, seconds=0):
    """Returns the outcome of one read: "silence", "data", "end" or the name of an error."""
    if not events(connection, select.POLLIN, seconds):
        return "silence"
    try:
        return "data" if connection.recv(1 << 16, socket.MSG_DONTWAIT) else "end"
    except OSError as error:
        return errno.errorcode[error.errno]


def send(connection):
    return attempt(connection.send, b"x")


def keep(value):
    OPEN.append(value)
    return value


def main():
    global started
    if len(sys.argv) == 1:
        return print(json.dumps([{"name": name, "faults": faults} for name, (_, _, faults) in PROBES.items()]))
    function, arguments, _ = PROBES[sys.argv[1]]

    if os.environ.pop("STOP_WHEN_READY", None):
        signal.raise_signal(signal.SIGSTOP)
    started = time.monotonic()

    result = function and function(*arguments)
    if not IS_N1 or result is None:
        while True:
            signal.pause()
    words = result if isinstance(result, tuple) else (result,)
    print(*("[" + " ".join(word) + "]" if isinstance(word, list) else word for word in words), flush=True)
    os._exit(0)
