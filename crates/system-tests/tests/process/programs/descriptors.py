"""Prints how sockets, pipes and files behave. The output must not depend on timing."""

import errno
import fcntl
import os
import select
import signal
import struct
import threading
import time
import zlib
from select import EPOLLET, EPOLLIN, EPOLLONESHOT, POLLIN, POLLOUT, POLLRDHUP
from socket import (
    MSG_DONTWAIT,
    MSG_PEEK,
    MSG_WAITALL,
    SHUT_RDWR,
    SO_ERROR,
    SO_LINGER,
    SO_RCVTIMEO,
    SO_SNDTIMEO,
    SOCK_DGRAM,
    SOCK_NONBLOCK,
    SOCK_STREAM,
    SOL_SOCKET,
    create_server,
    socket,
    socketpair,
)


def case(steps):
    print(steps.__name__, *steps(), sep=" | ", flush=True)


def attempt(call, *args):
    try:
        return call(*args)
    except OSError as error:
        return errno.errorcode[error.errno]


def events(file, interest=POLLIN | POLLOUT | POLLRDHUP, timeout_ms=0):
    poller = select.poll()
    poller.register(file, interest)
    return sum(ready for _, ready in poller.poll(timeout_ms))


def connected(client=None):
    with create_server(("127.0.0.1", 0)) as listener:
        client = client or socket()
        client.connect(listener.getsockname())
        return client, listener.accept()[0]


def fill(sender):
    """Sends until the peer's buffers are full too, and returns the number of bytes."""
    total = 0
    while events(sender, POLLOUT, 50):
        total += sender.send(bytes(1 << 16), MSG_DONTWAIT)
    return total


def in_thread(call, *args):
    """Starts a call, and returns a function that waits for its result."""
    results = []
    thread = threading.Thread(target=lambda: results.append(attempt(call, *args)))
    thread.start()
    time.sleep(0.02)
    return lambda: thread.join() or results[0]


@case
def connecting():
    listener = create_server(("127.0.0.1", 0))
    address = listener.getsockname()
    yield attempt(socket().bind, address), attempt(socket().bind, ("192.0.2.1", 0)), attempt(socket().recv, 1)
    for _ in "accepted", "refused":
        client = socket(type=SOCK_STREAM | SOCK_NONBLOCK)
        yield attempt(client.connect, address), events(client, timeout_ms=-1), client.getsockopt(SOL_SOCKET, SO_ERROR)
        listener.close()
    yield attempt(socket().connect, address)
    client, server = connected()
    yield client.getsockname() == server.getpeername(), attempt(client.connect, address)


@case
def shutdown_interrupts_accept():
    listener = create_server(("127.0.0.1", 0))
    accepted = in_thread(listener.accept)
    yield attempt(listener.shutdown, SHUT_RDWR), accepted()


@case
def close_with_unread_data_resets():
    client, server = connected()
    client.send(b"unread")
    server.recv(1)
    server.close()
    yield events(client, timeout_ms=-1, interest=POLLIN), attempt(client.recv, 9), attempt(client.send, b"x")


@case
def zero_linger_resets():
    for later in (1, 0), (0, 0):
        client = socket()
        client.setsockopt(SOL_SOCKET, SO_LINGER, struct.pack("ii", 1, 0))
        client, server = connected(client)
        if later != (1, 0):
            client.setsockopt(SOL_SOCKET, SO_LINGER, struct.pack("ii", *later))
        client.close()
        yield attempt(server.recv, 9)


@case
def reset_unblocks_writer():
    client, server = connected()
    fill(client), fill(server)
    server.close()
    yield attempt(client.sendall, bytes(1 << 25)) in ("EPIPE", "ECONNRESET")


@case
def writes_to_closed_peer_fail():
    client, server = connected()
    server.close()
    yield client.recv(9), client.send(b"x")
    while (result := attempt(client.send, b"x")) == 1:
        time.sleep(0.01)
    yield result


@case
def back_pressure():
    client, server = connected()
    total = fill(client)
    client.close()
    yield len(server.makefile("rb").read()) == total


@case
def large_transfer():
    (client, server), data = connected(), b"".join(b"%d" % number for number in range(200_000))
    sent = in_thread(client.sendmsg, [data[:7], b"", data[7:]])
    yield server.recv(5, MSG_PEEK), zlib.crc32(server.recv(len(data), MSG_WAITALL)), sent()


@case
def timeouts():
    client, server = connected()
    for option in SO_RCVTIMEO, SO_SNDTIMEO:
        client.setsockopt(SOL_SOCKET, option, struct.pack("ll", 0, 30_000))
    start = time.monotonic()
    yield attempt(client.recv, 1), time.monotonic() - start > 0.02, attempt(client.sendall, bytes(1 << 25))


@case
def datagrams():
    a, b = socket(type=SOCK_DGRAM), socket(type=SOCK_DGRAM)
    b.bind(("127.0.0.1", 0))
    reply = in_thread(a.recv, 9)
    yield [attempt(a.sendto, data, b.getsockname()) for data in (b"truncated", b"", bytes(65_508))]
    yield b.recv(2, MSG_PEEK), b.recvmsg(5)[:3]
    empty, sender = b.recvfrom(9)
    yield empty, attempt(b.recv, 9, MSG_DONTWAIT), attempt(b.send, b"x"), b.connect(sender), b.send(b"reply"), reply()


@case
def pipes():
    reader, writer = os.pipe2(os.O_NONBLOCK)
    yield events(reader), events(writer), attempt(os.read, reader, 1), attempt(os.read, writer, 1)
    yield os.write(writer, bytes(1 << 20)), events(writer), attempt(os.write, writer, b"x")
    copy = os.dup(writer)
    yield os.close(writer), events(reader), os.close(copy), events(reader)
    yield len(os.read(reader, 1 << 20)), events(reader), os.read(reader, 1), attempt(os.lseek, reader, 0, 0)
    reader, writer = os.pipe()
    yield os.close(reader), events(writer), attempt(os.write, writer, b"x")


@case
def epoll_modes():
    for mode in 0, EPOLLET, EPOLLONESHOT:
        (a, b), epoll = socketpair(), select.epoll()
        epoll.register(a, EPOLLIN | mode)

        def ready(epoll=epoll):
            return len(epoll.poll(0))

        yield ready(), b.send(b"x"), events(epoll), ready(), ready(), b.send(b"x"), ready()
        yield epoll.modify(a, EPOLLIN | mode), ready(), attempt(epoll.register, a), a.close(), ready()
    yield attempt(epoll.unregister, b), attempt(epoll.register, open(__file__))


@case
def select_and_eventfd():
    for flags in 0, os.EFD_SEMAPHORE:
        counter = os.eventfd(0, flags)
        selected = in_thread(select.select, [counter], [], [counter])
        yield os.eventfd_write(counter, 2), list(map(len, selected())), os.eventfd_read(counter), events(counter)


@case
def file_locks():
    for lock in fcntl.flock, fcntl.lockf:
        held, (parent, child) = open("lock", "w"), socketpair()
        lock(held, fcntl.LOCK_EX)
        if os.fork() == 0:
            other = open("lock", "w")
            child.send(attempt(lock, other, fcntl.LOCK_EX | fcntl.LOCK_NB).encode())
            lock(other, fcntl.LOCK_EX)
            os._exit(os.path.exists("released"))
        yield parent.recv(99), time.sleep(0.02), os.mkdir("released"), lock(held, fcntl.LOCK_UN), os.wait()[1]
        os.rmdir("released")


@case
def file_times():
    file = os.open("times", os.O_CREAT | os.O_WRONLY | os.O_TRUNC)
    for change in (os.write, file, b"x"), (os.ftruncate, file, 9), (os.utime, "times"), (os.utime, file):
        before = os.stat("times").st_mtime
        time.sleep(0.03)
        attempt(*change)
        yield before < os.fstat(file).st_mtime < time.time() + 0.01
    yield os.utime("times", (5, 7)), os.stat("times").st_mtime


@case
def port_is_free_once_its_owner_is_reaped():
    for _ in range(5):
        listener = create_server(("127.0.0.1", 0))
        address, child = listener.getsockname(), os.fork()
        if child == 0:
            listener.accept()
        listener.close(), time.sleep(0.02), os.kill(child, signal.SIGKILL)
        yield os.wait()[1], attempt(socket().bind, address)
