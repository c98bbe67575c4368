"""The objects with which a sequence starts. Random calls alone would seldom connect a socket."""

import os
import select
import signal
import socket
import struct
import time

from arguments import CONSTANTS, LIBC

FIXTURES = []
UNIX_TYPES = {
    "unix-stream": socket.SOCK_STREAM,
    "unix-seqpacket": socket.SOCK_SEQPACKET,
    "unix-datagram": socket.SOCK_DGRAM,
}


def fixture(function):
    FIXTURES.append(function)


def add(objects, rng, kind, *files):
    """Adds descriptors or sockets. Few are blocking, because each wait on Linux takes real time."""
    for file in files:
        fd = file if isinstance(file, int) else file.detach()
        os.set_blocking(fd, rng.random() < 0.1)
        objects.kinds[fd] = kind


def bind(objects, kind, new_socket, name):
    sockaddr = objects.sockaddr(kind, name)
    assert LIBC.bind(new_socket.fileno(), sockaddr, len(sockaddr)) == 0


def ip_socket(kind):
    family = socket.AF_INET6 if kind.endswith("6") else socket.AF_INET
    return socket.socket(family, socket.SOCK_STREAM if kind.startswith("tcp") else socket.SOCK_DGRAM)


@fixture
def files(objects, rng):
    os.mkdir("directory")
    os.symlink(rng.choice(["file", "directory", "missing"]), "link")
    with open("file", "w") as file:
        file.write("0123456789")
    for access in os.O_RDWR, rng.choice([os.O_RDONLY, os.O_WRONLY | os.O_APPEND]):
        add(objects, rng, "file", os.open("file", access))
    add(objects, rng, "directory", os.open("directory", os.O_RDONLY))


@fixture
def pipe(objects, rng):
    reader, writer = os.pipe()
    os.write(writer, rng.choice([b"", b"pending"]))
    add(objects, rng, "pipe-reader", reader)
    add(objects, rng, "pipe-writer", writer)


@fixture
def tcp_connection(objects, rng):
    kind = rng.choice(["tcp", "tcp", "tcp6"])
    listener, client = ip_socket(kind), ip_socket(kind)
    # Otherwise, whether a write waits for an acknowledgement would depend on timing.
    for each in listener, client:
        each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    bind(objects, kind, listener, "A")
    listener.listen()
    client.connect(listener.getsockname())
    server, _ = listener.accept()
    client.send(rng.choice([b"", b"pending"]))
    # Without the listener, there is a port that refuses connections.
    sockets = [client, server, ip_socket(kind), listener]
    add(objects, rng, kind, *sockets[: rng.choice([2, 3, 4, 4])])


@fixture
def udp_sockets(objects, rng):
    kind = rng.choice(["udp", "udp", "udp6"])
    server, client = ip_socket(kind), ip_socket(kind)
    bind(objects, kind, server, "A")
    if rng.random() < 0.5:
        client.connect(server.getsockname())
        client.send(b"pending")
    add(objects, rng, kind, server, client)


@fixture
def unix_pair(objects, rng):
    kind = rng.choice(list(UNIX_TYPES))
    first, second = socket.socketpair(type=UNIX_TYPES[kind])
    for _ in range(rng.randrange(3)):
        standard_error = [2] if rng.random() < 0.3 else []
        socket.send_fds(first, [b"pending"], standard_error)
    add(objects, rng, kind, first, second)


@fixture
def unix_server(objects, rng):
    kind = rng.choice(list(UNIX_TYPES))
    server, client = (socket.socket(socket.AF_UNIX, UNIX_TYPES[kind]) for _ in range(2))
    bind(objects, kind, server, rng.choice("AB"))
    if kind != "unix-datagram":
        server.listen()
    if rng.random() < 0.5:
        client.connect(server.getsockname())
    add(objects, rng, kind, server, client)


@fixture
def event_loop(objects, rng):
    """Creates an epoll instance that watches all earlier descriptors, and one more source of events."""
    match rng.choice(["eventfd", "timerfd", "inotify"]):
        case "eventfd":
            add(objects, rng, "eventfd", os.eventfd(rng.randrange(3)))
        case "timerfd":
            add(objects, rng, "timerfd", LIBC.timerfd_create(time.CLOCK_MONOTONIC, 0))
        case "inotify":
            add(objects, rng, "inotify", LIBC.inotify_init())

    epoll = LIBC.epoll_create1(0)
    mode = rng.choice([0, 0, select.EPOLLET, select.EPOLLONESHOT])
    objects.has_edge_triggered_entry = mode == select.EPOLLET
    for fd in objects.kinds:
        event = select.EPOLLIN | rng.choice([0, select.EPOLLOUT]) | mode
        # This fails for files and directories.
        LIBC.epoll_ctl(epoll, CONSTANTS["EPOLL_CTL_ADD"], fd, struct.pack("=IQ", event, fd))
    add(objects, rng, "epoll", epoll)


@fixture
def children(objects, rng):
    """Starts a child that has exited, and one that lives as long as its parent."""
    exited = os.fork()
    if exited == 0:
        os._exit(7)
    os.waitid(os.P_PID, exited, os.WEXITED | os.WNOWAIT)

    ready, announce = os.pipe()
    idle = os.fork()
    if idle == 0:
        pr_set_pdeathsig = 1
        LIBC.prctl(pr_set_pdeathsig, signal.SIGKILL)
        os.closerange(0, 256)
        while True:
            signal.pause()
    os.close(announce)
    os.read(ready, 1)
    os.close(ready)
    objects.children = [exited, idle]
