"""Draws the arguments of system calls, and describes them in words that are the same on every machine."""

import ctypes
import fcntl
import os
import resource
import select
import signal
import socket
import stat
import struct
import termios
import time
from collections.abc import Callable
from typing import NamedTuple

LIBC = ctypes.CDLL(None, use_errno=True)
LIBC.syscall.restype = ctypes.c_long

# The constants that Python lacks. No release of Linux defines the first three.
CONSTANTS = {
    "UNKNOWN_FLAG": 1 << 28,
    "UNKNOWN": 999,
    "MISSING_PROCESS": 4_000_000,
    "AT_FDCWD": -100,
    "AT_SYMLINK_NOFOLLOW": 0x100,
    "AT_REMOVEDIR": 0x200,
    "AT_EMPTY_PATH": 0x1000,
    "CLOSE_RANGE_CLOEXEC": 4,
    "EPOLL_CTL_ADD": 1,
    "EPOLL_CTL_DEL": 2,
    "EPOLL_CTL_MOD": 3,
    "FALLOC_FL_KEEP_SIZE": 1,
    "FUTEX_WAIT": 0,
    "FUTEX_WAKE": 1,
    "FUTEX_CMP_REQUEUE": 4,
    "FUTEX_WAIT_BITSET": 9,
    "FUTEX_WAKE_BITSET": 10,
    "FUTEX_PRIVATE_FLAG": 128,
    "IN_CREATE": 0x100,
    "IN_DELETE": 0x200,
    "ITIMER_REAL": 0,
    "RENAME_NOREPLACE": 1,
    "RENAME_EXCHANGE": 2,
    "TIMER_ABSTIME": 1,
}
for module in termios, time, signal, resource, select, fcntl, socket, os:
    CONSTANTS |= {name: int(value) for name, value in vars(module).items() if isinstance(value, int)}

# The probability that an argument is unusual, unless an earlier one is. If a call has several faults, POSIX lets it
# report any of them.
UNUSUAL_SHARE = 0.12
CLOSED_FD = 99
# The byte that fills a buffer before a call.
UNTOUCHED = b"\xaa"

UNIX = ("unix-stream", "unix-seqpacket", "unix-datagram")
TCP = ("tcp", "tcp6")
UDP = ("udp", "udp6")
SOCKETS = (*UNIX, *TCP, *UDP)
FILES = ("file",)


class Argument(NamedTuple):
    """One or more consecutive arguments, such as a buffer and its length."""

    text: str
    words: list
    # Receives the result of a call that has succeeded, and describes what it has written through the argument.
    on_success: Callable[[int], str | None] = lambda _: None


NULL = Argument("NULL", [0])


class MissingObject(Exception):
    """The process has no object of the kind that a call needs."""


class Objects:
    """What a process has created so far."""

    def __init__(self, seed):
        self.kinds = {}  # By descriptor.
        self.children = []
        self.timers = []
        self.bindings = set()  # The inodes of the sockets that calls have bound, with their addresses.
        self.has_edge_triggered_entry = False
        # The connections of an earlier sequence may still hold its ports.
        first_port = 2000 + 2 * (seed % 10_000)
        self.ports = {"A": first_port, "B": first_port + 1}

    def __str__(self):
        names = ", ".join(map(self.name, self.kinds))
        return f"{names} with EPOLLET" if self.has_edge_triggered_entry else names

    def name(self, fd):
        return f"{self.kinds.get(fd, 'closed')}:{fd}"

    def sockaddr(self, kind, name):
        """Returns the address `name`, which is A or B, for a kind of socket."""
        if kind in UNIX:
            return struct.pack("H", socket.AF_UNIX) + (b"A\0" if name == "A" else b"\0B")
        port = struct.pack("!H", self.ports[name])
        if kind.endswith("6"):
            ip = socket.inet_pton(socket.AF_INET6, "::ffff:127.0.0.1")
            return struct.pack("H", socket.AF_INET6) + port + bytes(4) + ip + bytes(4)
        return struct.pack("H", socket.AF_INET) + port + socket.inet_aton("127.0.0.1") + bytes(8)

    def describe_sockaddr(self, sockaddr):
        family = int.from_bytes(sockaddr[:2], "little")
        if len(sockaddr) < 4 or family not in (socket.AF_INET, socket.AF_INET6):
            return repr(sockaddr)
        names = {port: name for name, port in self.ports.items()} | {0: "0"}
        port = names.get(int.from_bytes(sockaddr[2:4], "big"), "ephemeral")
        return f"{sockaddr[4:].hex()}:{port}"


def constant(text):
    """Returns an argument such as `O_RDWR+O_CREAT` or `-1`."""
    values = [CONSTANTS[name] if name in CONSTANTS else int(name) for name in text.split("+")]
    return Argument(text, [sum(values)])


def memory(contents):
    return ctypes.create_string_buffer(contents, len(contents))


def packed(text, layout, *values):
    return Argument(text, [memory(struct.pack(layout, *values))])


def output(layout, describe=lambda *values: values):
    """Returns a pointer to a structure that the call fills."""
    buffer = memory(UNTOUCHED * struct.calcsize(layout))
    return Argument("&out", [buffer], lambda _: str(describe(*struct.unpack(layout, buffer.raw))))


def data(size):
    return (b"abcdefghijklmnopqrstuvwxyz" * size)[:size]


def describe_status(links, mode, size):
    """Describes the parts of a `struct stat` that do not depend on the file system."""
    return f"{mode:o} {links} {size}" if stat.S_ISREG(mode) else f"{mode:o}"


class Draw:
    """Chooses the arguments of one call. At most one of them is unusual."""

    def __init__(self, rng, objects):
        self.rng = rng
        self.objects = objects
        self.has_unusual = False
        # Updates `objects` after a call that has succeeded, given its result.
        self.on_success = lambda _: None

    def is_unusual(self):
        if self.has_unusual or self.rng.random() >= UNUSUAL_SHARE:
            return False
        self.has_unusual = True
        return True

    def choice(self, usual, unusual=()):
        return self.rng.choice(unusual if unusual and self.is_unusual() else usual)

    def one_of(self, usual, unusual=""):
        return constant(self.choice(usual.split(), unusual.split()))

    def flags(self, names, required="", unknown="UNKNOWN_FLAG"):
        chosen = required.split() + [name for name in names.split() if self.rng.random() < 0.3]
        if self.is_unusual():
            chosen.append(unknown)
        return constant("+".join(chosen) or "0")

    def pointer(self, argument):
        return self.choice([argument], [NULL])

    def optional(self, argument):
        return self.choice([argument, NULL])

    def fd(self, kinds=None):
        """Returns an open descriptor of one of `kinds` or, if unusual, any other."""
        all_fds = list(self.objects.kinds)
        fitting = [fd for fd in all_fds if kinds is None or self.objects.kinds[fd] in kinds]
        if not fitting:
            raise MissingObject
        fd = self.choice(fitting, [*all_fds, CLOSED_FD])
        return Argument(self.objects.name(fd), [fd])

    def kind(self, fd):
        return self.objects.kinds.get(fd.words[0], "closed")

    def returns_fd(self, kind):
        self.on_success = lambda fd: self.objects.kinds.update({fd: kind})

    def fd_pair(self, *kinds):
        """Returns a pointer to two new descriptors."""

        def add(*fds):
            self.objects.kinds.update(zip(fds, kinds, strict=True))
            return fds

        return self.pointer(output("ii", add))

    def dir_fd(self):
        has_directory = "directory" in self.objects.kinds.values()
        if (has_directory and self.rng.random() < 0.3) or (self.objects.kinds and self.rng.random() < 0.1):
            return self.fd(["directory"]) if has_directory else self.unusual_fd()
        return constant("AT_FDCWD")

    def unusual_fd(self):
        if self.has_unusual:
            return constant("AT_FDCWD")
        self.has_unusual = True
        return self.fd()

    def path(self):
        """Returns a path below the current directory. Fixtures create some of the usual ones."""
        unusual = ["missing/file", "file/file", "file/", "", "long", None]
        name = self.choice(["file", "file", "other", "directory", "directory/file", "link", "."], unusual)
        if name is None:
            return NULL
        return Argument(f'"{name}"', [b"x" * 300 if name == "long" else name.encode()])

    def status(self):
        return self.pointer(output("16xQI20xq88x", describe_status))

    def timespec(self, seconds=0, fraction=1, fractions_per_second=10**9):
        """Returns a pointer to a `struct timespec` or `struct timeval`."""
        time = self.choice([(seconds, fraction), (0, 0)], [(-1, 0), (0, -1), (0, fractions_per_second)])
        return packed(str(time), "qq", *time)

    def input(self):
        """Returns a buffer with data, and its length."""
        size = self.choice([1, 8, 8, 20], [0])
        buffer = self.pointer(Argument("data", [memory(data(size))]))
        return Argument(f"{buffer.text}[{size}]", [*buffer.words, size])

    def buffer(self, describe=bytes):
        """Returns a buffer that the call fills, and its length."""
        size = self.choice([1, 8, 128, 128], [0])
        contents = memory(UNTOUCHED * size)
        buffer = self.pointer(Argument("buffer", [contents]))

        def on_success(length):
            return str(describe(contents.raw[:length]))

        return Argument(f"{buffer.text}[{size}]", [*buffer.words, size], on_success)

    def vector(self, part):
        """Returns an array of `struct iovec` with buffers from `part`, and its length."""
        parts = [part() for _ in range(self.choice([1, 2], [0]))]
        entries = b"".join(struct.pack("QQ", address(base), size) for _, (base, size), _ in parts)
        array = self.pointer(Argument(f"[{' '.join(part.text for part in parts)}]", [memory(entries)]))

        def on_success(length):
            descriptions = []
            for part in parts:
                descriptions.append(part.on_success(length))
                length = max(0, length - part.words[1])
            return " ".join(filter(None, descriptions))

        return Argument(f"{array.text}*{len(parts)}", [*array.words, len(parts)], on_success)

    def sockaddr(self, fd):
        """Returns an address for the socket `fd`, and its length."""
        name = self.rng.choice("AB")
        sockaddr = self.objects.sockaddr(self.kind(fd), name)
        variants = [
            (f"{name}[1]", sockaddr, 1),
            (f"{name}[0]", sockaddr, 0),
            (f"{name}[200]", sockaddr.ljust(200, b"\0"), 200),
            ("AF_UNSPEC", bytes(2) + sockaddr[2:], len(sockaddr)),
            ("UNKNOWN_FAMILY", b"\xe7\x03" + sockaddr[2:], len(sockaddr)),
            ("NULL", None, len(sockaddr)),
        ]
        text, contents, length = self.choice([(name, sockaddr, len(sockaddr))], variants)
        return Argument(text, [memory(contents) if contents else 0, length])

    def sized_output(self, sizes, describe):
        """Returns a buffer that the call fills, and a pointer to its length, which the call updates."""
        size = self.choice(sizes, [0, 1, -1])
        contents = memory(UNTOUCHED * max(size, 0))
        length = ctypes.c_int(size)
        buffer = self.pointer(Argument("buffer", [contents]))
        pointer = self.pointer(Argument(f"&{size}", [ctypes.byref(length)]))

        def on_success(_):
            return f"{length.value}:{describe(contents.raw[: max(length.value, 0)])}"

        return Argument(f"{buffer.text}, {pointer.text}", buffer.words + pointer.words, on_success)

    def sockaddr_output(self):
        return self.sized_output([128, 128, 8], self.objects.describe_sockaddr)

    def signal_set(self):
        """Returns a pointer to a set with SIGUSR1, which is blocked."""
        return self.pointer(packed("{SIGUSR1}", "Q", 1 << (signal.SIGUSR1 - 1)))

    def signal_set_size(self):
        return self.one_of("8", "0 16")

    def process(self):
        return self.one_of("0", "MISSING_PROCESS")


def address(word):
    return word if isinstance(word, int) else ctypes.addressof(word)
