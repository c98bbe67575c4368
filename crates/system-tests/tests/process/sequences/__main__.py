"""Executes seeded sequences of system calls, and prints each call with its result.

Usage: sequences linux|simulator FIRST_SEED COUNT

On Linux, run it in new user, mount, network and PID namespaces, so that it reaches only its own files, processes and
sockets. Each sequence has a new process and an empty directory.
"""

import contextlib
import ctypes
import errno
import fcntl
import os
import random
import shutil
import signal
import socket
import struct
import sys
import time
import traceback

from arguments import LIBC, Draw, MissingObject, Objects
from calls import CALLS
from fixtures import FIXTURES

CALLS_PER_SEQUENCE = 30
# The time after which a call's effects have arrived, in seconds. Linux delivers loopback packets during the call.
SETTLING_S = {"linux": 0.0001, "simulator": 0.005}
# The time after which a signal ends a call that waits, in nanoseconds.
PATIENCE_NS = 20_000_000


class Interrupter:
    """While active, sends signals that make a waiting call fail with EINTR."""

    def __init__(self):
        signal.signal(signal.SIGALRM, lambda *_: None)
        self.timer = ctypes.c_void_p()
        assert LIBC.timer_create(time.CLOCK_MONOTONIC, None, ctypes.byref(self.timer)) == 0

    def set_period(self, nanoseconds):
        assert LIBC.timer_settime(self.timer, 0, struct.pack("4q", 0, nanoseconds, 0, nanoseconds), None) == 0

    def __enter__(self):
        self.set_period(PATIENCE_NS)

    def __exit__(self, *_):
        self.set_period(0)


def execute(call, draw, interrupter):
    """Makes one call with arguments from `draw`. Returns the line that describes it."""
    arguments = call.arguments(draw)
    words = [word for argument in arguments for word in argument.words]
    words = [ctypes.c_long(word) if isinstance(word, int) else word for word in words]
    with interrupter if call.may_wait else contextlib.nullcontext():
        result = call.function(*words)
        error = ctypes.get_errno()

    if result < 0:
        outcome = [errno.errorcode[error]]
    else:
        outcome = [str(result) if call.has_stable_result else "ok"]
        outcome += [argument.on_success(result) for argument in arguments]
        outcome.append(draw.on_success(result))
    if signal.sigtimedwait([signal.SIGPIPE], 0):
        outcome.append("SIGPIPE")

    texts = ", ".join(argument.text for argument in arguments)
    mark = "unusual " if draw.has_unusual else ""
    return f"{mark}{call.name}({texts}) = {' '.join(filter(None, outcome))}"


def run_sequence(seed, settling_s):
    """Yields the lines of one sequence. It starts with a few fixtures, and uses a part of the calls."""
    rng = random.Random(seed)
    objects = Objects(seed)
    interrupter = Interrupter()
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGPIPE, signal.SIGUSR1])

    for fixture in rng.sample(FIXTURES, rng.randint(1, 3)):
        fixture(objects, rng)
    time.sleep(settling_s)
    yield f"# {objects}"

    calls = [call for call in CALLS if rng.random() < call.share]
    remaining = CALLS_PER_SEQUENCE
    for call in rng.choices(calls, [call.share for call in calls], k=10 * CALLS_PER_SEQUENCE):
        try:
            yield execute(call, Draw(rng, objects), interrupter)
        except MissingObject:
            continue
        time.sleep(settling_s)
        remaining -= 1
        if remaining == 0:
            break


def run_in_child(seed, settling_s):
    os.setsid()
    os.chdir("sequence")
    try:
        for line in run_sequence(seed, settling_s):
            os.write(1, f"{line}\n".encode())
    except Exception:
        traceback.print_exc()
        os._exit(1)
    os._exit(0)


def prepare_namespaces():
    """Gives the namespaces on Linux what a simulated host has: a loopback interface, and a directory in memory."""
    siocsifflags, iff_up = 0x8914, 1
    with socket.socket() as any_socket:
        fcntl.ioctl(any_socket, siocsifflags, struct.pack("16sH22x", b"lo", iff_up))
    assert LIBC.mount(b"none", b".", b"tmpfs", 0, None) == 0
    os.chdir(os.getcwd())


def main():
    kernel, first_seed, count = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
    if kernel == "linux":
        prepare_namespaces()
    os.umask(0o022)
    os.closerange(3, 256)

    for seed in range(first_seed, first_seed + count):
        print(f"seed {seed}", flush=True)
        os.mkdir("sequence")
        child = os.fork()
        if child == 0:
            run_in_child(seed, SETTLING_S[kernel])
        _, status = os.waitpid(child, 0)
        print(f"exit() = {os.waitstatus_to_exitcode(status)}", flush=True)
        shutil.rmtree("sequence")


main()
