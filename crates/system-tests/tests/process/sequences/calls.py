"""The system calls of the sequences. Each function draws the arguments of the call of its name."""

import ctypes
import functools
import os
import select
import signal
import socket
import struct
from collections.abc import Callable
from typing import NamedTuple

from arguments import (
    CLOSED_FD,
    CONSTANTS,
    FILES,
    LIBC,
    NULL,
    SOCKETS,
    TCP,
    UDP,
    UNIX,
    UNTOUCHED,
    Argument,
    MissingObject,
    address,
    constant,
    memory,
    output,
    packed,
)


class Call(NamedTuple):
    name: str
    function: Callable
    arguments: Callable
    # The share of the sequences that use the call, and its weight in them.
    share: float
    may_wait: bool
    # Whether the result of a successful call is the same on every machine, unlike a process ID or a time.
    has_stable_result: bool


CALLS = []
OFTEN, SOMETIMES, SELDOM = 0.8, 0.45, 0.2
CREATION_FLAGS = "O_NONBLOCK O_CLOEXEC"
POLLABLE = (*SOCKETS, "pipe-reader", "pipe-writer", "epoll", "eventfd", "timerfd", "signalfd", "inotify")
CLOCKS = "CLOCK_REALTIME CLOCK_MONOTONIC CLOCK_BOOTTIME"


def call(number, share=SELDOM, may_wait=False, has_stable_result=True):
    """Declares the system call with this number on x86-64. Without a number, the C library makes the call."""

    def declare(arguments):
        name = arguments.__name__.rstrip("_")
        function = getattr(LIBC, name) if number is None else functools.partial(LIBC.syscall, number)
        CALLS.append(Call(name, function, arguments, share, may_wait, has_stable_result))

    return declare


def ignored(layout):
    """Returns a pointer to a structure whose contents differ between machines."""
    return output(layout, lambda *_: "written")


# Descriptors


@call(3, SOMETIMES)
def close(draw):
    fd = draw.fd()
    draw.on_success = lambda _: forget(draw, fd.words)
    return [fd]


def forget(draw, fds):
    for fd in fds:
        draw.objects.kinds.pop(fd, None)


@call(436)
def close_range(draw):
    first = draw.fd()
    last = first.words[0] + draw.choice([0, 1], [-1])
    flags = draw.flags("CLOSE_RANGE_CLOEXEC")
    if flags.text == "0":
        draw.on_success = lambda _: forget(draw, range(first.words[0], last + 1))
    return first, constant(str(last)), flags


@call(32)
def dup(draw):
    fd = draw.fd()
    draw.returns_fd(draw.kind(fd))
    return [fd]


@call(292)
def dup3(draw):
    fd = draw.fd()
    draw.returns_fd(draw.kind(fd))
    return fd, draw.one_of("4 5 20", "-1"), draw.flags("O_CLOEXEC")


@call(72, SOMETIMES)
def fcntl(draw):
    fd = draw.fd()
    command = draw.one_of("F_GETFL F_GETFL F_SETFL F_GETFD F_DUPFD_CLOEXEC F_GETPIPE_SZ F_SETPIPE_SZ", "UNKNOWN")
    match command.text:
        case "F_SETFL":
            return fd, command, draw.flags("O_APPEND", required=draw.choice(["O_NONBLOCK", "O_NONBLOCK", ""]))
        case "F_DUPFD_CLOEXEC":
            draw.returns_fd(draw.kind(fd))
            return fd, command, draw.one_of("3 10", "-1")
        case "F_SETPIPE_SZ":
            return fd, command, draw.one_of("65536", "4096")
    return fd, command


@call(16, SOMETIMES)
def ioctl(draw):
    fd, request = draw.fd(), draw.one_of("FIONREAD FIONREAD FIONBIO FIOCLEX TCGETS", "UNKNOWN")
    return fd, request, draw.pointer(packed("&1", "i", 1) if request.text == "FIONBIO" else output("i60x"))


@call(5)
def fstat(draw):
    return draw.fd(), draw.status()


@call(8, OFTEN)
def lseek(draw):
    fd = draw.fd(FILES)
    if draw.kind(fd) == "directory":
        raise MissingObject  # The positions in a directory depend on the file system.
    return fd, draw.one_of("0 3 50", "-1"), draw.one_of("SEEK_SET SEEK_CUR SEEK_END", "UNKNOWN")


@call(293)
def pipe2(draw):
    return draw.fd_pair("pipe-reader", "pipe-writer"), draw.flags("O_CLOEXEC", required="O_NONBLOCK")


# Reading and writing


def buffer_for(draw, fd):
    """Returns a buffer to read from `fd`. Signals and random bytes differ between machines."""
    return draw.buffer(len if draw.kind(fd) in ("signalfd", "random") else bytes)


@call(0, OFTEN, may_wait=True)
def read(draw):
    fd = draw.fd()
    return fd, buffer_for(draw, fd)


@call(1, OFTEN, may_wait=True)
def write(draw):
    return draw.fd(), draw.input()


@call(19, SOMETIMES, may_wait=True)
def readv(draw):
    fd = draw.fd()
    return fd, draw.vector(lambda: buffer_for(draw, fd))


@call(20, SOMETIMES, may_wait=True)
def writev(draw):
    return draw.fd(), draw.vector(draw.input)


@call(17, OFTEN)
def pread64(draw):
    fd = draw.fd(FILES)
    return fd, buffer_for(draw, fd), draw.one_of("0 3 50", "-1")


@call(18, OFTEN)
def pwrite64(draw):
    return draw.fd(FILES), draw.input(), draw.one_of("0 3 50", "-1")


@call(327, may_wait=True)
def preadv2(draw):
    fd = draw.fd()
    return fd, draw.vector(lambda: buffer_for(draw, fd)), draw.one_of("-1", "0 -2"), constant("0"), draw.flags("")


@call(328, may_wait=True)
def pwritev2(draw):
    return draw.fd(), draw.vector(draw.input), draw.one_of("-1", "0 -2"), constant("0"), draw.flags("RWF_DSYNC")


def offset(draw):
    value = draw.choice([0, 3], [-1])
    word = ctypes.c_long(value)
    return Argument(f"&{value}", [ctypes.byref(word)], lambda _: f"&{word.value}")


@call(40, OFTEN, may_wait=True)
def sendfile(draw):
    sink, source = draw.fd((*SOCKETS, "pipe-writer", "file")), draw.fd(FILES)
    return sink, source, draw.optional(offset(draw)), draw.one_of("4 100", "0")


@call(275, OFTEN, may_wait=True)
def splice(draw):
    streams = (*TCP, "unix-stream", "file")
    if draw.rng.random() < 0.5:
        source, sink = draw.fd(["pipe-reader"]), draw.fd((*streams, "pipe-writer"))
    else:
        source, sink = draw.fd(streams), draw.fd(["pipe-writer"])
    source_offset, sink_offset = (draw.choice([NULL], [offset(draw)]) for _ in range(2))
    return source, source_offset, sink, sink_offset, draw.one_of("4 100", "0"), draw.flags("SPLICE_F_NONBLOCK")


# Files


@call(257, SOMETIMES)
def openat(draw):
    def add(fd):
        draw.objects.kinds[fd] = "directory" if os.path.isdir(fd) else "file"

    draw.on_success = add
    access = draw.choice(["O_RDONLY", "O_WRONLY", "O_RDWR"])
    # What `O_CREAT` does with `O_DIRECTORY` has changed in Linux 6.4.
    flags = draw.choice(["O_CREAT O_EXCL O_TRUNC O_APPEND O_DSYNC", "O_CREAT", "O_DIRECTORY O_NOFOLLOW"])
    return draw.dir_fd(), draw.path(), draw.flags(flags, required=access), constant("420")


@call(2)
def open_(draw):
    draw.returns_fd("random")
    return Argument('"/dev/urandom"', [b"/dev/urandom"]), draw.flags(CREATION_FLAGS, required="O_RDONLY")


@call(4)
def stat(draw):
    return draw.path(), draw.status()


@call(6)
def lstat(draw):
    return draw.path(), draw.status()


def path_or_descriptor(draw):
    """Returns a directory and a path, or a descriptor of any kind without a path."""
    if draw.rng.random() < 0.3:
        return draw.fd(), draw.choice([Argument('""', [b""]), NULL])
    return draw.dir_fd(), draw.path()


def path_flags(draw, path):
    # Only Linux 6.11 and later accept a null path with `AT_EMPTY_PATH`.
    return draw.flags("AT_SYMLINK_NOFOLLOW" if path is NULL else "AT_SYMLINK_NOFOLLOW AT_EMPTY_PATH")


@call(262, SOMETIMES)
def newfstatat(draw):
    fd, path = path_or_descriptor(draw)
    return fd, path, draw.status(), path_flags(draw, path)


@call(439)
def faccessat2(draw):
    fd, path = path_or_descriptor(draw)
    return fd, path, draw.flags("R_OK W_OK"), path_flags(draw, path)


@call(267)
def readlinkat(draw):
    return *path_or_descriptor(draw), draw.buffer()


@call(89, has_stable_result=False)
def readlink(draw):
    fd = draw.fd(POLLABLE)
    path = Argument(f"/proc/self/fd/{fd.text}", [f"/proc/self/fd/{fd.words[0]}".encode()])
    # The target has an inode number, or the path of the test's directory.
    return path, draw.buffer(lambda target: b"/" if target[:1] == b"/" else target.split(b":")[0])


@call(258)
def mkdirat(draw):
    return draw.dir_fd(), draw.path(), constant("493")


@call(263)
def unlinkat(draw):
    return draw.dir_fd(), draw.path(), draw.flags("AT_REMOVEDIR")


@call(316)
def renameat2(draw):
    flags = draw.one_of("0 0 RENAME_NOREPLACE RENAME_EXCHANGE", "UNKNOWN_FLAG")
    return draw.dir_fd(), draw.path(), draw.dir_fd(), draw.path(), flags


@call(265)
def linkat(draw):
    return draw.dir_fd(), draw.path(), draw.dir_fd(), draw.path(), draw.flags("")


@call(266)
def symlinkat(draw):
    return draw.path(), draw.dir_fd(), draw.path()


@call(260)
def fchownat(draw):
    return draw.dir_fd(), draw.path(), constant("0"), constant("-1"), draw.flags("AT_SYMLINK_NOFOLLOW")


@call(280)
def utimensat(draw):
    fraction = draw.choice([0, (1 << 30) - 1, (1 << 30) - 2], [-1])
    times = draw.optional(packed(f"&{fraction}", "4q", 5, fraction, 7, fraction))
    return draw.dir_fd(), draw.path(), times, draw.flags("AT_SYMLINK_NOFOLLOW")


def entry_names(entries):
    names = []
    while entries:
        length = int.from_bytes(entries[16:18], "little")
        names.append(entries[19:length].split(b"\0")[0])
        entries = entries[length:]
    return sorted(names)


@call(217, OFTEN)
def getdents64(draw):
    fd = draw.fd(["directory"])
    # Whether a listing that has begun shows later changes is unspecified.
    if draw.kind(fd) == "directory":
        os.lseek(fd.words[0], 0, os.SEEK_SET)
    size = draw.choice([4096], [0, 8])
    contents = memory(bytes(size))
    buffer = Argument("buffer", [contents], lambda length: str(entry_names(contents.raw[:length])))
    return fd, draw.pointer(buffer), constant(str(size))


@call(77, OFTEN)
def ftruncate(draw):
    return draw.fd(FILES), draw.one_of("0 3 50", "-1")


@call(285, OFTEN)
def fallocate(draw):
    return draw.fd(FILES), draw.flags("FALLOC_FL_KEEP_SIZE"), draw.one_of("0 5", "-1"), draw.one_of("1 40", "0 -1")


@call(74, OFTEN)
def fsync(draw):
    return [draw.fd((*FILES, "directory"))]


@call(306, OFTEN)
def syncfs(draw):
    return [draw.fd(FILES)]


@call(73, OFTEN, may_wait=True)
def flock(draw):
    return draw.fd(FILES), draw.one_of("LOCK_SH+LOCK_NB LOCK_EX+LOCK_NB LOCK_EX LOCK_UN", "0 UNKNOWN_FLAG")


@call(294)
def inotify_init1(draw):
    draw.returns_fd("inotify")
    return [draw.flags("O_CLOEXEC", required="O_NONBLOCK")]


@call(254, OFTEN)
def inotify_add_watch(draw):
    return draw.fd(["inotify"]), draw.path(), draw.one_of("IN_CREATE+IN_DELETE", "0")


# Sockets

SOCKET_KINDS = {
    ("AF_INET", "SOCK_STREAM"): "tcp",
    ("AF_INET6", "SOCK_STREAM"): "tcp6",
    ("AF_INET", "SOCK_DGRAM"): "udp",
    ("AF_INET6", "SOCK_DGRAM"): "udp6",
    ("AF_UNIX", "SOCK_STREAM"): "unix-stream",
    ("AF_UNIX", "SOCK_SEQPACKET"): "unix-seqpacket",
    ("AF_UNIX", "SOCK_DGRAM"): "unix-datagram",
}


def new_socket(draw, families):
    """Returns the kind of a new socket, and the arguments that create it."""
    family, socket_type = draw.rng.choice([key for key in SOCKET_KINDS if key[0] in families])
    arguments = (
        draw.one_of(family, "UNKNOWN AF_UNSPEC"),
        draw.flags("SOCK_CLOEXEC", required=f"{draw.choice([socket_type], ['0', '15'])} SOCK_NONBLOCK"),
        draw.one_of("0", "UNKNOWN 253"),
    )
    return SOCKET_KINDS[family, socket_type], arguments


@call(41)
def socket_(draw):
    kind, arguments = new_socket(draw, ["AF_INET", "AF_INET6", "AF_UNIX"])
    draw.returns_fd(kind)
    return arguments


@call(53)
def socketpair(draw):
    kind, arguments = new_socket(draw, draw.choice([["AF_UNIX"]], [["AF_INET"]]))
    return *arguments, draw.fd_pair(kind, kind)


def binding(fd, name):
    """Returns a socket and an address, in a form that is the same for all descriptors of the socket."""
    return os.fstat(fd.words[0]).st_ino, name.text


@call(49, SOMETIMES)
def bind(draw):
    fd = draw.fd(SOCKETS)
    name = draw.sockaddr(fd)
    draw.on_success = lambda _: draw.objects.bindings.add(binding(fd, name))
    return fd, name


@call(42, OFTEN, may_wait=True)
def connect(draw):
    fd = draw.fd(SOCKETS)
    peer = draw.sockaddr(fd)
    if draw.kind(fd) in TCP and binding(fd, peer) in draw.objects.bindings:
        raise MissingObject  # Linux would connect the socket to itself.
    return fd, peer


@call(50, SOMETIMES)
def listen(draw):
    return draw.fd(SOCKETS), draw.one_of("16", "-1")


@call(288, OFTEN, may_wait=True)
def accept4(draw):
    fd = draw.fd(SOCKETS)
    draw.returns_fd(draw.kind(fd))
    return fd, draw.sockaddr_output(), draw.flags("SOCK_CLOEXEC", required="SOCK_NONBLOCK")


@call(48, SOMETIMES)
def shutdown(draw):
    return draw.fd(SOCKETS), draw.one_of("SHUT_RD SHUT_WR SHUT_RDWR", "UNKNOWN")


@call(51, SOMETIMES)
def getsockname(draw):
    return draw.fd(SOCKETS), draw.sockaddr_output()


@call(52, SOMETIMES)
def getpeername(draw):
    return draw.fd(SOCKETS), draw.sockaddr_output()


# The options that can be set, with the usual values. The sizes of buffers depend on the settings of the machine.
OPTIONS = {
    ("SOL_SOCKET", "SO_KEEPALIVE"): [0, 1, 2],
    ("SOL_SOCKET", "SO_BROADCAST"): [0, 1, 2],
    ("SOL_SOCKET", "SO_PRIORITY"): [0, 3],
    ("SOL_SOCKET", "SO_RCVLOWAT"): [1],
    ("SOL_SOCKET", "SO_LINGER"): [(0, 0), (1, 0)],
    ("SOL_SOCKET", "SO_RCVTIMEO"): [(0, 0, 0, 0), (100, 0, 0, 0)],
    ("SOL_SOCKET", "SO_SNDTIMEO"): [(0, 0, 0, 0), (100, 0, 0, 0)],
    ("SOL_IP", "IP_TOS"): [0, 16],
    ("SOL_IP", "IP_TTL"): [1, 64],
    ("IPPROTO_IPV6", "IPV6_TCLASS"): [0, 16],
    ("IPPROTO_IPV6", "IPV6_UNICAST_HOPS"): [1, 64],
    ("SOL_TCP", "TCP_NODELAY"): [1, 2],
    ("SOL_TCP", "TCP_KEEPIDLE"): [100],
    ("SOL_TCP", "TCP_KEEPINTVL"): [100],
    ("SOL_TCP", "TCP_KEEPCNT"): [3],
    ("SOL_TCP", "TCP_USER_TIMEOUT"): [0, 100_000],
}
READ_ONLY_OPTIONS = ["SO_TYPE", "SO_DOMAIN", "SO_PROTOCOL", "SO_ACCEPTCONN", "SO_ERROR", "SO_ERROR", "SO_ERROR"]
UNKNOWN_OPTIONS = [(level, "UNKNOWN") for level in ("SOL_SOCKET", "SOL_IP", "SOL_TCP", "UNKNOWN")]


def option(draw, fd, more=()):
    """Returns an option of a level that the socket `fd` has or, if unusual, any other."""
    kind = draw.kind(fd)
    levels = ["SOL_SOCKET"]
    levels += ["SOL_IP"] if kind in TCP + UDP else []
    levels += ["SOL_TCP"] if kind in TCP else []
    levels += ["IPPROTO_IPV6"] if kind.endswith("6") else []
    fitting = [key for key in OPTIONS if key[0] in levels] + [("SOL_SOCKET", name) for name in more]
    return draw.choice(fitting, [*OPTIONS, *UNKNOWN_OPTIONS, ("SOL_SOCKET", "SO_TYPE")])


@call(54, SOMETIMES)
def setsockopt(draw):
    fd = draw.fd(SOCKETS)
    key = option(draw, fd)
    value = draw.choice(OPTIONS.get(key, [0, 1]))
    integers = value if isinstance(value, tuple) else (draw.choice([value], [-2]),)
    pointer = draw.pointer(packed(f"&{list(integers)}", f"{len(integers)}i", *integers))
    return fd, *map(constant, key), pointer, draw.one_of(str(4 * len(integers)), "0 2 -1")


@call(55, OFTEN)
def getsockopt(draw):
    fd = draw.fd(SOCKETS)
    return fd, *map(constant, option(draw, fd, READ_ONLY_OPTIONS)), draw.sized_output([4, 16], bytes.hex)


def destination(draw, fd):
    if draw.kind(fd) in (*UDP, "unix-datagram") and draw.rng.random() < 0.6 or draw.is_unusual():
        return draw.sockaddr(fd)
    return Argument("NULL[0]", [0, 0])


SEND_FLAGS = "MSG_DONTWAIT MSG_NOSIGNAL"
RECEIVE_FLAGS = "MSG_DONTWAIT MSG_PEEK MSG_TRUNC MSG_WAITALL"


@call(44, OFTEN, may_wait=True)
def sendto(draw):
    fd = draw.fd(SOCKETS)
    return fd, draw.input(), draw.flags(SEND_FLAGS), destination(draw, fd)


@call(45, OFTEN, may_wait=True)
def recvfrom(draw):
    return draw.fd(SOCKETS), draw.buffer(), draw.flags(RECEIVE_FLAGS), draw.sockaddr_output()


def message(name, vector, control, on_success=lambda *_: None):
    """Returns a pointer to a `struct mmsghdr`. `on_success` receives its lengths and flags."""
    parts = name, vector, control
    header = memory(struct.pack("8Q", *(address(word) % 2**64 for part in parts for word in part.words), 0, 0))

    # The closure also keeps the memory of the parts alive.
    def describe(result, _parts=parts):
        return on_success(result, *struct.unpack("8xI28xQi4xI4x", header.raw))

    return Argument(f"{{{', '.join(part.text for part in parts)}}}", [header], describe)


def outgoing_message(draw, fd):
    control = Argument("NULL[0]", [0, 0])
    if draw.kind(fd) in UNIX and draw.rng.random() < 0.3:
        passed = draw.choice([2], [CLOSED_FD])
        rights = struct.pack("Qiii4x", draw.choice([20], [8, 200]), socket.SOL_SOCKET, socket.SCM_RIGHTS, passed)
        control = Argument(f"SCM_RIGHTS[{passed}; {rights[0]}]", [memory(rights), len(rights)])
    return draw.pointer(message(destination(draw, fd), draw.vector(draw.input), control))


def incoming_message(draw, is_batch):
    name = memory(UNTOUCHED * draw.choice([128, 8]))
    vector = draw.vector(draw.buffer)
    control = memory(bytes(draw.choice([64, 64, 0])))

    def describe(result, name_bytes, control_bytes, flags, message_bytes):
        length = message_bytes if is_batch else result
        sender = draw.objects.describe_sockaddr(name.raw[:name_bytes])
        rights = control.raw[:control_bytes].hex()
        return f"{vector.on_success(length)} {name_bytes}:{sender} control={rights} flags={flags:#x}"

    def sized(buffer):
        return Argument(f"buffer[{len(buffer)}]", [buffer, len(buffer)])

    return draw.pointer(message(sized(name), vector, sized(control), describe))


@call(46, OFTEN, may_wait=True)
def sendmsg(draw):
    fd = draw.fd(SOCKETS)
    return fd, outgoing_message(draw, fd), draw.flags(SEND_FLAGS)


@call(47, OFTEN, may_wait=True)
def recvmsg(draw):
    return draw.fd(SOCKETS), incoming_message(draw, is_batch=False), draw.flags(RECEIVE_FLAGS)


@call(307, SOMETIMES, may_wait=True)
def sendmmsg(draw):
    fd = draw.fd(SOCKETS)
    return fd, outgoing_message(draw, fd), draw.one_of("1", "0"), draw.flags(SEND_FLAGS)


@call(299, SOMETIMES, may_wait=True)
def recvmmsg(draw):
    return draw.fd(SOCKETS), incoming_message(draw, is_batch=True), draw.one_of("1", "0"), draw.flags("MSG_PEEK"), NULL


# Waiting

POLL_EVENTS = "POLLIN POLLOUT POLLRDHUP POLLPRI"


def poll_entries(draw):
    fd = draw.fd()
    events = draw.flags(POLL_EVENTS, required=draw.choice(["POLLIN", "POLLIN POLLOUT POLLRDHUP", ""]), unknown="16384")
    bits = sum({CONSTANTS.get(name) or int(name) for name in events.text.split("+")})
    entries = memory(struct.pack("ihhihh", *fd.words, bits, -1, -1, select.POLLIN, -1))
    array = Argument(
        f"[{fd.text} {bits:#x}]", [entries], lambda _: "{:#x} {:#x}".format(*struct.unpack("6xh6xh", entries))
    )
    return draw.pointer(array), draw.one_of("2", "0 -1")


@call(7, OFTEN)
def poll(draw):
    return *poll_entries(draw), constant("0")


@call(271)
def ppoll(draw):
    return *poll_entries(draw), draw.timespec(fraction=0), draw.signal_set(), draw.signal_set_size()


def descriptor_set(draw):
    fd = draw.fd()
    # Linux ignores the descriptors beyond the end of its table, which has at least 64 entries.
    number = min(fd.words[0], 63)
    bits = memory(struct.pack("Q", 1 << number))
    return draw.optional(Argument(f"{{{fd.text}}}", [bits], lambda _: "ready" if any(bits.raw) else "idle"))


@call(23, SOMETIMES)
def select_(draw):
    sets = [descriptor_set(draw) for _ in range(3)]
    time = draw.choice([(0, 0)], [(-1, 0), (0, -1)])
    return draw.one_of("64", "0 -1"), *sets, packed(str(time), "qq", *time)


@call(213)
def epoll_create(draw):
    draw.returns_fd("epoll")
    return [draw.one_of("1", "0 -1")]


@call(291)
def epoll_create1(draw):
    draw.returns_fd("epoll")
    return [draw.flags("EPOLL_CLOEXEC")]


@call(233, OFTEN)
def epoll_ctl(draw):
    epoll, fd = draw.fd(["epoll"]), draw.fd(POLLABLE)
    operation = draw.one_of("EPOLL_CTL_ADD EPOLL_CTL_ADD EPOLL_CTL_MOD EPOLL_CTL_DEL", "UNKNOWN")
    events = draw.flags("EPOLLOUT EPOLLRDHUP EPOLLET EPOLLONESHOT", required="EPOLLIN", unknown="EPOLLEXCLUSIVE")
    return epoll, operation, fd, draw.pointer(packed(events.text, "=IQ", *events.words, *fd.words))


def ready_events(draw):
    contents = memory(bytes(12 * 32))

    def describe(count):
        events = sorted((fd, bits) for bits, fd in struct.iter_unpack("=IQ", contents.raw[: 12 * count]))
        return " ".join(f"{draw.objects.name(fd)}={bits:#x}" for fd, bits in events)

    return draw.pointer(Argument("buffer", [contents], describe)), draw.one_of("32", "0 -1")


@call(232, OFTEN)
def epoll_wait(draw):
    return draw.fd(["epoll"]), *ready_events(draw), constant("0")


@call(441, OFTEN)
def epoll_pwait2(draw):
    return draw.fd(["epoll"]), *ready_events(draw), draw.timespec(fraction=0), draw.signal_set(), draw.signal_set_size()


@call(290)
def eventfd2(draw):
    draw.returns_fd("eventfd")
    return draw.one_of("0 2"), draw.flags("EFD_SEMAPHORE O_CLOEXEC", required="O_NONBLOCK")


@call(202)
def futex(draw):
    words = memory(struct.pack("ii", 1, 1))
    word = draw.choice([Argument("&1", [words])], [NULL, Argument("unaligned", [ctypes.byref(words, 1)])])
    name = draw.choice("FUTEX_WAIT FUTEX_WAKE FUTEX_WAIT_BITSET FUTEX_WAKE_BITSET FUTEX_CMP_REQUEUE".split(), ["99"])
    operation = draw.flags("FUTEX_PRIVATE_FLAG", required=name)
    value = draw.one_of("0 1")
    if name == "FUTEX_CMP_REQUEUE":
        return word, operation, value, constant("1"), packed("&0", "i", 0), draw.one_of("0 1")
    return word, operation, value, draw.timespec(), NULL, draw.one_of("-1", "0")


# Time


@call(228)
def clock_gettime(draw):
    return draw.one_of(f"{CLOCKS} CLOCK_MONOTONIC_RAW CLOCK_THREAD_CPUTIME_ID", "UNKNOWN 10"), draw.pointer(
        ignored("qq")
    )


@call(None)
def clock_gettime_(draw):
    """Reads a clock through the vDSO, which does not check its pointer."""
    return draw.one_of(CLOCKS, "UNKNOWN 10"), ignored("qq")


@call(96)
def gettimeofday(draw):
    return draw.optional(ignored("qq")), draw.optional(output("ii", lambda *zone: zone[0] % 15 == 0))


@call(35)
def nanosleep(draw):
    return draw.pointer(draw.timespec()), draw.optional(output("qq"))


@call(230)
def clock_nanosleep(draw):
    clock = draw.one_of(CLOCKS, "UNKNOWN CLOCK_MONOTONIC_RAW CLOCK_THREAD_CPUTIME_ID")
    return clock, draw.flags("TIMER_ABSTIME"), draw.pointer(draw.timespec()), NULL


def new_setting(draw, *first_expiries):
    """Returns a pointer to a `struct itimerspec`. Within a sequence, the timer expires at once or not at all."""
    first = draw.choice([(0, 0), (2**31 - 1, 0), *first_expiries], [(-1, 0), (0, 10**9)])
    return draw.pointer(packed(str(first), "4q", 0, 0, *first))


def old_setting():
    return output("4q", lambda *setting: "armed" if any(setting) else "disarmed")


@call(283)
def timerfd_create(draw):
    draw.returns_fd("timerfd")
    return draw.one_of(CLOCKS, "UNKNOWN CLOCK_MONOTONIC_RAW"), draw.flags("O_CLOEXEC", required="O_NONBLOCK")


@call(286, OFTEN)
def timerfd_settime(draw):
    return draw.fd(["timerfd"]), draw.flags("TIMER_ABSTIME"), new_setting(draw, (0, 1)), draw.optional(old_setting())


@call(287, OFTEN)
def timerfd_gettime(draw):
    return draw.fd(["timerfd"]), draw.pointer(old_setting())


@call(222)
def timer_create(draw):
    sigev_signal, sigev_none = 0, 1
    number, method = draw.choice([(signal.SIGUSR1.value, sigev_signal), (0, sigev_none)], [(99, 0), (10, 99)])
    event = packed(f"&({number}, {method})", "qii48x", 0, number, method)
    timer = output("i", draw.objects.timers.append)
    return draw.one_of(CLOCKS, "UNKNOWN CLOCK_MONOTONIC_RAW"), event, draw.pointer(timer)


def timer_id(draw):
    """Returns a timer that exists. Whether the ID of a deleted one is used again is unspecified."""
    if not draw.objects.timers:
        raise MissingObject
    return draw.choice([Argument("timer", [draw.objects.timers[-1]])], [constant("UNKNOWN")])


@call(223, OFTEN)
def timer_settime(draw):
    return timer_id(draw), draw.flags("TIMER_ABSTIME"), new_setting(draw), NULL


@call(224, OFTEN)
def timer_gettime(draw):
    return timer_id(draw), draw.pointer(ignored("4q"))


@call(226, SOMETIMES)
def timer_delete(draw):
    draw.on_success = lambda _: draw.objects.timers.clear()
    return [timer_id(draw)]


@call(38)
def setitimer(draw):
    first = draw.choice([(0, 0), (1000, 0)], [(-1, 0), (1000, 10**6)])
    return draw.one_of("ITIMER_REAL", "UNKNOWN"), packed(str(first), "4q", 0, 0, *first), draw.optional(old_setting())


@call(36)
def getitimer(draw):
    return draw.one_of("ITIMER_REAL", "UNKNOWN"), draw.pointer(old_setting())


# Signals and processes


@call(62, SOMETIMES)
def kill(draw):
    target = draw.choice([Argument("self", [os.getpid()])], [constant("MISSING_PROCESS")])
    return target, draw.one_of("0 SIGUSR1", "UNKNOWN")


@call(128)
def rt_sigtimedwait(draw):
    info = draw.optional(output("iii116x"))
    return draw.signal_set(), info, draw.timespec(fraction=0), draw.signal_set_size()


@call(13)
def rt_sigaction(draw):
    action = draw.optional(packed("SIG_DFL", "4q", 0, 0, 0, 0))
    return draw.one_of("SIGCHLD SIGSEGV", "SIGKILL"), action, draw.optional(output("q24x")), draw.signal_set_size()


@call(289)
def signalfd4(draw):
    draw.returns_fd("signalfd")
    fd = draw.fd(["signalfd"]) if draw.rng.random() < 0.3 else constant("-1")
    return fd, draw.signal_set(), draw.signal_set_size(), draw.flags("O_CLOEXEC", required="O_NONBLOCK")


def child(draw):
    children = [Argument(name, [pid]) for name, pid in zip(["exited", "idle"], draw.objects.children, strict=False)]
    return draw.choice([*children, constant("-1")], [constant("MISSING_PROCESS")])


@call(61, may_wait=True, has_stable_result=False)
def wait4(draw):
    flags = draw.flags("WUNTRACED WCONTINUED", required=draw.choice(["WNOHANG"], [""]))
    return child(draw), draw.optional(output("i")), flags, draw.optional(ignored("18q"))


@call(247)
def waitid(draw):
    selected = child(draw)
    id_type = draw.one_of("P_ALL" if selected.text == "-1" else "P_PID", "UNKNOWN")
    flags = draw.flags("WSTOPPED WNOWAIT", required=draw.choice(["WNOHANG WEXITED"], ["WNOHANG"]))
    return id_type, selected, draw.optional(output("iii12xi100x")), flags, draw.optional(ignored("18q"))


# The machine


@call(318)
def getrandom(draw):
    return draw.buffer(len), draw.flags("GRND_NONBLOCK GRND_RANDOM")


@call(63)
def uname(draw):
    return [draw.pointer(output("65s325x", lambda system: system.rstrip(b"\0")))]


@call(99)
def sysinfo(draw):
    return [draw.pointer(ignored("14q"))]


@call(98)
def getrusage(draw):
    return draw.one_of("RUSAGE_SELF RUSAGE_CHILDREN RUSAGE_THREAD", "UNKNOWN"), draw.pointer(ignored("18q"))


@call(97)
def getrlimit(draw):
    return draw.one_of("RLIMIT_NOFILE RLIMIT_STACK", "UNKNOWN"), draw.pointer(ignored("qq"))


@call(302)
def prlimit64(draw):
    limit = draw.choice([(0, 0)], [(1, 0)])
    new, old = draw.optional(packed(str(limit), "qq", *limit)), draw.optional(ignored("qq"))
    return draw.process(), draw.one_of("RLIMIT_CORE", "UNKNOWN"), new, old


@call(204, has_stable_result=False)
def sched_getaffinity(draw):
    return draw.process(), draw.one_of("1024", "0 1027"), draw.pointer(ignored("1032x"))


@call(203)
def sched_setaffinity(draw):
    return (
        draw.process(),
        constant("128"),
        draw.choice([Argument("all", [b"\xff" * 128])], [Argument("none", [bytes(128)]), NULL]),
    )


@call(143)
def sched_getparam(draw):
    return draw.process(), draw.pointer(output("i"))


@call(145)
def sched_getscheduler(draw):
    return [draw.process()]


@call(140, has_stable_result=False)
def getpriority(draw):
    return draw.one_of("PRIO_PROCESS", "UNKNOWN"), draw.process()


@call(141)
def setpriority(draw):
    # The process keeps its priority, which it could not raise again.
    return draw.one_of("PRIO_PROCESS", "UNKNOWN"), draw.process(), Argument("same", [os.nice(0)])


@call(309)
def getcpu(draw):
    return draw.optional(ignored("i")), draw.optional(ignored("i")), NULL


@call(118)
def getresuid(draw):
    return [draw.pointer(output("i")) for _ in range(3)]


@call(206)
def io_setup(draw):
    """Asks for a context as a test for the feature does. A real one would take Linux long to free."""
    return draw.choice(
        [(constant("0"), packed("&0", "q", 0)), (constant("1"), packed("&1", "q", 1)), (constant("1"), NULL)]
    )
