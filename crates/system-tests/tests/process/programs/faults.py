"""Prints what a program observes of faults. The argument is the function for n1 and its arguments. n2 is a server."""

import ctypes
import errno
import mmap
import os
import sys
import time
from socket import create_connection, create_server, gethostname, socket


def attempt(call, *args):
    try:
        return call(*args)
    except OSError as error:
        return errno.errorcode.get(error.errno, "unknown host")


ORIGIN = time.monotonic() - (time.time() - float(os.environ["START_TIME"]))


def now():
    """Returns the seconds since the start of the run."""
    return time.monotonic() - ORIGIN


def sleep_until(second):
    # A sleep keeps the rate that the clock had when it began.
    while (remaining := second - now()) > 0:
        time.sleep(min(remaining, 0.05))


def serve():
    with create_server(("localhost", 81)), create_server((gethostname(), 80)) as listener:
        while True:
            connection, _ = listener.accept()
            while isinstance(data := attempt(connection.recv, 9), bytes) and data:
                connection.send(data)


def addresses():
    sleep_until(0.5)
    for address in ("localhost", 80), ("n2", 81), ("192.0.2.1", 80), ("example.com", 80):
        print(attempt(socket().connect, address))
    client = create_connection(("n2", 80))
    print(client.getsockname()[0], client.getpeername())


def echo():
    sleep_until(0.5)
    client = create_connection(("n2", 80))
    sleep_until(1.1)
    client.send(b"hello")
    print(client.recv(9), "late" if now() > 2 else "at once", attempt(socket().connect, ("n2", 80)))


def reset():
    sleep_until(0.5)
    print(attempt(create_connection(("n2", 80)).recv, 9), attempt(socket().connect, ("n2", 80)))


def clocks():
    libc, by_syscall, start = ctypes.CDLL(None), (ctypes.c_long * 2)(), time.time()
    for second in 1.5, 4:
        sleep_until(second)
        libc.syscall(228, time.CLOCK_REALTIME, by_syscall)
        assert 0 < time.time_ns() - (by_syscall[0] * 10**9 + by_syscall[1]) < 10**7
        assert 0 <= libc.time(None) - by_syscall[0] <= 1
        print(round(time.time() - start - now()))


def absolute_waits():
    """Prints how long two waits for a time of the wall clock take, and whether a timer notices the step."""
    libc, cancel_on_set = ctypes.CDLL(None), 3
    timer, until = libc.timerfd_create(time.CLOCK_REALTIME, os.O_NONBLOCK), int(time.time()) + 30
    libc.timerfd_settime(timer, cancel_on_set, (ctypes.c_long * 4)(0, 0, until + 999, 0), None)
    libc.clock_nanosleep(time.CLOCK_REALTIME, 1, (ctypes.c_long * 2)(until, 0), None)
    print(round(now()), time.sleep(0.01) or attempt(os.read, timer, 8))


def uptime():
    """Prints whether the monotonic clock has advanced across a restart, and what remains of the temporary files."""
    temporary = [os.path.join(directory, "file") for directory in ("/dev/shm", os.environ["TMPDIR"], "/var/run")]
    if os.path.exists("uptime"):
        return print(time.monotonic() > float(open("uptime").read()), *map(os.path.exists, temporary))
    for path in "uptime", *temporary:
        with open(path, "w") as file:
            print(time.monotonic(), file=file, flush=True), os.fsync(file)
    time.sleep(9)


def new_file():
    if now() > 1:
        return print(os.path.exists("new"))
    os.fsync(os.open("new", os.O_CREAT | os.O_WRONLY))
    time.sleep(9)


def damage():
    """Prints the number of changed bits and the length of two files after a restart."""
    if os.path.exists("log"):
        contents = [open(name, "rb").read() for name in ("log", "snapshot")]
        return print(*((sum(bin(byte ^ 1).count("1") for byte in data), len(data) == 99) for data in contents))
    for name in "log", "snapshot":
        open(name, "wb").write(b"\1" * 99)
    time.sleep(9)


def durability():
    """Overwrites durable files in several ways, and prints them after a restart."""
    if now() > 1:
        return print(*(f"{name}={open(name).read()}" for name in sorted(os.listdir())))
    files = {}
    for name in "config", "dsync", "fsync", "mmap", "msync", "write":
        files[name] = os.open(name, os.O_CREAT | os.O_RDWR | (os.O_DSYNC if name == "dsync" else 0))
        os.write(files[name], b"old")
    os.sync()
    maps = {name: mmap.mmap(files[name], 3) for name in ("mmap", "msync")}
    for name in "config", "dsync", "fsync", "write":
        os.pwrite(files[name], b"new", 0)
    maps["mmap"][:] = maps["msync"][:] = b"new"
    os.fsync(files["config"]), os.fsync(files["fsync"]), maps["msync"].flush()
    time.sleep(9)


def log():
    """Appends a byte every 100 ms, and prints the size after each sync and at each start."""
    file = os.open("config", os.O_WRONLY | os.O_APPEND)
    print("start", os.fstat(file).st_size)
    while now() < 1.5:
        time.sleep(0.1)
        os.write(file, b"x"), os.fsync(file)
        print("synced", os.fstat(file).st_size)


def sync():
    file = os.open("config", os.O_WRONLY)
    for second in 1.1, 3:
        sleep_until(second)
        print(attempt(lambda: (os.write(file, bytes(9999)), os.fsync(file))[0]), round(now() - second, 1))


def synchronous_write():
    file = os.open("config", os.O_WRONLY | os.O_DSYNC)
    sleep_until(1.1)
    print(os.write(file, b"x"), round(now() - 1.1, 1))


def overlapping_sync(way):
    """Makes change `a` before a sync and change `b` during it. Prints the result, and after a restart, the changes."""
    if now() > 1:
        return print(open("config").read().strip("-") + "".join(sorted(set(os.listdir()) - {"config"})) or "none")
    from threading import Timer

    file, libc = os.open("config", os.O_RDWR), ctypes.CDLL(None, use_errno=True)
    os.write(file, b"--"), os.sync()
    mapping, directory = mmap.mmap(file, 2), os.open(".", os.O_RDONLY)
    synchronous = os.open("config", os.O_WRONLY | os.O_DSYNC)
    change = {
        "directory": lambda _, name: os.mkdir(name),
        "msync": lambda offset, name: mapping.__setitem__(offset, ord(name)),
    }.get(way, lambda offset, name: os.pwrite(file, name.encode(), offset))
    sync = {
        "fsync": lambda: os.fsync(file),
        "fdatasync": lambda: os.fdatasync(file),
        "directory": lambda: os.fsync(directory),
        "msync": mapping.flush,
        "dsync": lambda: os.write(synchronous, b"a"),
        "sync": os.sync,
        "syncfs": lambda: libc.syncfs(file) and errno.errorcode[ctypes.get_errno()],
    }[way]
    change(0, "a")
    sleep_until(1.1)
    Timer(0.1, attempt, [change, 1, "b"]).start()
    print("EIO" if attempt(sync) == "EIO" else "ok", round(now() - 1.1, 1))
    time.sleep(9)


function, *arguments = sys.argv[1].split()
serve() if gethostname() == "n2" else globals()[function](*arguments)
