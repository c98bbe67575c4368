"""Probes of TCP and UDP. Each that has the variants in `ENDS` is run with n1 as the client and as the server."""

import fcntl
import os
import select
import struct
import termios
import time
from socket import (
    AF_INET,
    AF_INET6,
    AI_PASSIVE,
    IPPROTO_IP,
    IPPROTO_IPV6,
    IPV6_RECVPKTINFO,
    MSG_DONTWAIT,
    MSG_ERRQUEUE,
    MSG_OOB,
    MSG_WAITALL,
    SHUT_WR,
    SO_KEEPALIVE,
    SO_LINGER,
    SO_RCVBUF,
    SO_REUSEADDR,
    SO_SNDBUF,
    SO_SNDTIMEO,
    SOCK_DGRAM,
    SOCK_STREAM,
    SOL_SOCKET,
    SOL_TCP,
    TCP_CORK,
    TCP_KEEPCNT,
    TCP_KEEPIDLE,
    TCP_KEEPINTVL,
    TCP_NODELAY,
    TCP_USER_TIMEOUT,
    create_connection,
    create_server,
    getaddrinfo,
    socket,
)

from probe import IS_N1, PEER, PORT, at, attempt, events, fault, keep, now, partition, probe, receive, send, within

ENDS = {"client": True, "server": False}
ZERO_LINGER = struct.pack("ii", 1, 0)


def listen(backlog=16):
    return keep(create_server(("", PORT), backlog=backlog))


def connect(n1_is_client=True):
    """Returns this host's end of a connection. A restarted server only listens."""
    if n1_is_client != IS_N1:
        connection = listen().accept()[0]
    elif os.path.exists("connected"):
        at(1000)
    else:
        os.mkdir("connected"), os.fsync(os.open(".", os.O_RDONLY)), at(0.4)
        connection = create_connection(PEER)
    connection.setsockopt(SOL_TCP, TCP_NODELAY, 1)
    return keep(connection)


def keep_alive(connection, idle, interval, count):
    connection.setsockopt(SOL_SOCKET, SO_KEEPALIVE, 1)
    for name, value in (TCP_KEEPIDLE, idle), (TCP_KEEPINTVL, interval), (TCP_KEEPCNT, count):
        connection.setsockopt(SOL_TCP, name, value)
    return connection


def try_connect(seconds):
    client = keep(socket())
    client.setsockopt(SOL_SOCKET, SO_SNDTIMEO, struct.pack("qq", int(seconds), int(seconds % 1 * 1e6)))
    return attempt(client.connect, PEER)


def fill(connection):
    """Writes until there has been no room for 0.3 s, and returns the number of bytes."""
    total = 0
    while events(connection, select.POLLOUT, 0.3):
        total += connection.send(bytes(16384), MSG_DONTWAIT)
    return total


def write_at(seconds, *then):
    """Returns a peer that writes a byte, and then calls the functions `then` with its connection."""

    def peer(end):
        connection = connect(end)
        at(seconds), connection.send(b"x"), time.sleep(0.1)
        [function(connection) for function in then]

    return peer


def abort(connection):
    connection.setsockopt(SOL_SOCKET, SO_LINGER, ZERO_LINGER)
    connection.close()


@probe(fault("crash", 1, target="n2"), peer=connect, variants=ENDS)
def crash_ends_an_idle_connection(end):
    connection = connect(end)
    return receive(connection, 2), send(connection), time.sleep(0.1) or send(connection)


@probe(fault("crash", 1, target="n2"), peer=connect, variants=ENDS)
def crash_with_unread_data_resets(end):
    connection = connect(end)
    return send(connection), receive(connection, 2), receive(connection), send(connection)


@probe(fault("crash", 1, target="n2"), peer=listen)
def connect_to_crashed_process():
    return at(1.5) or try_connect(1)


@probe(fault("crash", 2.5, target="n2"), peer=lambda: socket(type=SOCK_DGRAM).sendto(b"%d" % fill(connect()), PEER))
def crash_keeps_written_bytes():
    report = socket(type=SOCK_DGRAM)
    report.bind(("", PORT))
    connection, written = connect(), int(report.recv(99))
    at(3)
    return len(connection.makefile("rb").read()) == written


@probe(partition(1, 2), fault("crash", 2, target="n2"), peer=write_at(1.5), variants=ENDS)
def crash_in_partition_still_delivers(end):
    connection = connect(end)
    return receive(connection, 6), receive(connection, 1)


@probe(
    fault("crash", 1, 0.5, target="n1"),
    peer=lambda _: (connection := connect(False), connection.recv(1), connection.close()),
    variants={"plain": 0, "SO_REUSEADDR": 1},
)
def bind_after_crash(reuses):
    if not os.path.exists("listened"):
        return os.mkdir("listened") or connect(False) and None
    server = socket()
    server.setsockopt(SOL_SOCKET, SO_REUSEADDR, reuses)
    return attempt(server.bind, ("", PORT))


@probe(fault("power_loss", 1, 1, target="n2"), peer=connect, variants=ENDS)
def power_loss_is_silent_until_a_write(end):
    connection = connect(end)
    return receive(connection, 3), send(connection), receive(connection, 1)


@probe(fault("power_loss", 1, 2, target="n2"), peer=connect, variants=ENDS)
def write_during_power_loss_is_reset_after_reboot(end):
    connection = connect(end)
    return at(1.5) or send(connection), receive(connection, 1), receive(connection, 5)


@probe(fault("power_loss", 1, 0.5, target="n2"), peer=connect)
def keep_alive_finds_a_reboot():
    return receive(keep_alive(connect(), 3, 1, 5), 5)


@probe(fault("power_loss", 1, target="n2"), peer=listen)
def connect_to_host_without_power():
    return at(1.5) or try_connect(1.5)


@probe(partition(1, 2), fault("power_loss", 2, target="n2"), peer=write_at(1.5), variants=ENDS)
def power_loss_discards_unsent_data(end):
    return receive(connect(end), 6)


@probe(partition(1, 5), peer=write_at(1.5), variants=ENDS)
def retransmission_backs_off(end):
    # The partition ends well between two retransmissions, which are due at about 5 s and 8 s.
    return receive(connect(end), 9), within(now(), 7, 9)


@probe(partition(1), peer=connect)
def retransmission_gives_up():
    connection = connect()
    return at(1.5) or send(connection), receive(connection, 1100), within(now(), 900, 1000)


@probe(partition(0.3), peer=listen)
def connect_gives_up():
    return at(1) or attempt(create_connection, PEER), within(now(), 120, 140)


@probe(partition(1), peer=connect, variants=ENDS)
def keep_alive_times_out(end):
    connection = keep_alive(connect(end), 1, 1, 3)
    return receive(connection, 8), within(now(), 4, 5), receive(connection), send(connection)


@probe(partition(1, 2), peer=connect)
def keep_alive_survives_a_short_partition():
    return receive(keep_alive(connect(), 1, 1, 4), 7)


@probe(partition(1), peer=lambda: connect(False))
def accepted_socket_inherits_options():
    connection = keep_alive(listen(), 1, 1, 1).accept()[0]
    return connection.getsockopt(SOL_TCP, TCP_KEEPIDLE), receive(connection, 4)


@probe(partition(1), peer=connect, variants=ENDS)
def user_timeout_ends_retransmission(end):
    connection = connect(end)
    connection.setsockopt(SOL_TCP, TCP_USER_TIMEOUT, 2000)
    return at(1.5) or send(connection), receive(connection, 6), within(now(), 3.3, 4.2)


@probe(peer=connect)
def user_timeout_ends_a_closed_window():
    connection = connect()
    connection.setsockopt(SOL_TCP, TCP_USER_TIMEOUT, 2000)
    return fill(connection) and receive(connection, 8)


@probe(partition(0.3), peer=listen)
def user_timeout_ends_connecting():
    client = socket()
    client.setsockopt(SOL_TCP, TCP_USER_TIMEOUT, 2500)
    return at(1) or attempt(client.connect, PEER), within(now(), 3, 4.5)


@probe(partition(1, 2), peer=write_at(1.5, socket.close), variants=ENDS)
def close_in_partition_still_delivers(end):
    connection = connect(end)
    return receive(connection, 6), receive(connection, 1)


@probe(partition(1, 2), peer=write_at(1.5, abort), variants=ENDS)
def reset_in_partition_is_lost(end):
    connection = connect(end)
    return receive(connection, 5), send(connection), receive(connection, 1)


@probe(partition(1), peer=connect)
def partition_fills_the_send_buffer():
    connection = connect()
    at(1.5), connection.send(bytes(100)), time.sleep(0.3)
    (queued,) = struct.unpack("i", fcntl.ioctl(connection, termios.TIOCOUTQ, bytes(4)))
    return queued, within(fill(connection) >> 10, 16, 256)


def stream_bytes(end=True):
    connection = connect(end)
    while True:
        connection.send(b"x"), time.sleep(0.1)


@probe(fault("one_way", 1, **{"from": ["n1"], "to": ["n2"]}), peer=stream_bytes, variants=ENDS)
def stream_stalls_without_acknowledgements(end):
    connection = connect(end)
    return at(3) or receive(connection), receive(connection, 2)


@probe(fault("one_way", 1, 2, **{"from": ["n1"], "to": ["n2"]}), peer=stream_bytes)
def stalled_stream_resumes():
    connection = connect()
    return at(2.9) or receive(connection), receive(connection, 4)


@probe(fault("pause", 1, target="n2"), peer=listen)
def kernel_of_paused_process_responds():
    connection = at(1.5) or keep_alive(create_connection(PEER), 1, 1, 1)
    connection.setsockopt(SOL_TCP, TCP_USER_TIMEOUT, 1000)
    return send(connection), receive(connection, 4)


@probe(peer=write_at(0.5, abort), variants=ENDS)
def reset_follows_data(end):
    connection = connect(end)
    return at(1) or events(connection), receive(connection), receive(connection), receive(connection)


@probe(peer=lambda end: abort(connect(end)), variants=ENDS)
def write_reports_a_reset_once(end):
    connection = connect(end)
    return at(1) or send(connection), send(connection), receive(connection)


@probe(peer=lambda end: connect(end).close(), variants=ENDS)
def write_after_close_is_reset(end):
    connection = connect(end)
    return at(1) or events(connection), send(connection), time.sleep(0.2) or events(connection), send(connection)


@probe(peer=lambda end: connect(end).shutdown(SHUT_WR), variants=ENDS)
def half_close(end):
    connection = connect(end)
    return at(1) or events(connection), receive(connection), send(connection), time.sleep(0.2) or send(connection)


@probe(peer=connect)
def default_buffers():
    return within(fill(connect()) >> 10, 100, 8192)


@probe(peer=lambda: listen().setsockopt(SOL_SOCKET, SO_RCVBUF, 4096))
def small_buffers():
    client = socket()
    client.setsockopt(SOL_SOCKET, SO_SNDBUF, 4096)
    at(0.4), client.connect(PEER)
    return client.getsockopt(SOL_SOCKET, SO_SNDBUF), within(fill(client) >> 10, 4, 48)


@probe(peer=listen, variants={"0": 0, "3": 3})
def backlog(_):
    return at(0.4) or tuple(try_connect(0.5) for _ in range(5))


@probe(peer=lambda: (server := listen(), at(1), server.close()))
def closed_listener_resets_its_backlog():
    return at(0.4) or receive(create_connection(PEER), 2)


@probe(peer=lambda: (server := listen(), events(server, select.POLLIN, 1), at(1), server.close()))
def polled_listener_resets_its_backlog():
    return at(0.4) or receive(create_connection(PEER), 2)


@probe(peer=lambda: keep(socket()).bind(("", PORT)))
def bound_socket_does_not_accept():
    return at(0.4) or try_connect(1)


@probe(peer=lambda: (at(0.4), keep(create_connection(PEER, source_address=("", 7777)))))
def client_keeps_its_port():
    return listen().accept()[1][1]


@probe(
    variants={"addresses": ("127.0.0.1", "10.0.0.1", 0), "wildcard": ("", "10.0.0.1", 0), "SO_REUSEPORT": ("", "", 1)}
)
def two_listeners_on_one_port(variant):
    *addresses, reuses = variant

    def listen(address):
        return attempt(lambda: keep(create_server((address, PORT), reuse_port=reuses)))

    return tuple(listen(address) for address in addresses)


def send_messages(_):
    connection = connect()
    while connection.recv(1):
        connection.sendall(bytes(8000))


READS = {
    "recv": lambda connection: len(connection.recv(8000)),
    "readv": lambda connection: os.readv(connection.fileno(), [bytearray(4000), bytearray(4000)]),
    "recvmsg": lambda connection: len(connection.recvmsg(8000)[0]),
}


@probe(peer=send_messages, variants=READS)
def read_returns_part_of_a_write(read):
    connection, lengths = connect(), []
    for _ in range(40):
        connection.send(b"x")
        lengths.append(read(connection))
        connection.recv(8000 - lengths[-1], MSG_WAITALL)
    connection.send(b"x"), time.sleep(0.3)
    return min(lengths) < 8000, read(connection)


def respond_to_pairs(_):
    connection = connect()
    while connection.recv(2, MSG_WAITALL):
        connection.send(b"c")


@probe(peer=respond_to_pairs, variants={"default": 0, "TCP_NODELAY": 1})
def second_small_write_waits(is_nodelay):
    connection = connect()
    connection.setsockopt(SOL_TCP, TCP_NODELAY, is_nodelay)
    start = now()
    for _ in range(30):
        connection.send(b"a"), connection.send(b"b"), connection.recv(1)
    return (now() - start) / 30 > 0.025


@probe(
    peer=lambda: (connection := connect(), connection.setsockopt(SOL_TCP, TCP_CORK, 1), at(1), connection.send(b"x"))
)
def cork_delays_a_write():
    return receive(connect(), 2), within(now(), 1.1, 1.5)


@probe(peer=connect)
def urgent_data():
    return attempt(connect().send, b"x", MSG_OOB)


@probe()
def ipv6_loopback():
    return attempt(socket(AF_INET6).bind, ("::1", PORT))


@probe()
def wildcard_addresses():
    return sorted({address[0] for *_, address in getaddrinfo(None, PORT, flags=AI_PASSIVE)})


@probe(peer=lambda: connect(n1_is_client=False))
def dual_stack_listener():
    server = create_server(("::", PORT), family=AF_INET6, dualstack_ipv6=True)
    connection, peer = server.accept()
    return server.getsockname()[0], connection.getsockname()[0], peer[0], attempt(listen)


@probe(peer=connect)
def dual_stack_client():
    client = socket(AF_INET6)
    at(0.4)
    client.connect((f"::ffff:{PEER[0]}", PORT))
    return client.getsockname()[0], *client.getpeername()


@probe()
def dual_stack_datagram():
    server, client = socket(AF_INET6, SOCK_DGRAM), socket(type=SOCK_DGRAM)
    server.setsockopt(IPPROTO_IPV6, IPV6_RECVPKTINFO, 1)
    server.bind(("::", PORT))
    client.sendto(b"x", ("127.0.0.1", PORT))

    _, [(level, kind, info)], _, sender = server.recvmsg(9, 64)
    server.sendto(b"y", sender)
    return sender[0], level, kind, info.hex(), client.recv(9)


@probe()
def ipv6_only_listener():
    server = create_server(("::", PORT), family=AF_INET6)
    over_ipv4 = attempt(create_connection, ("127.0.0.1", PORT))
    return *server.getsockname()[:2], over_ipv4, attempt(listen), events(server)


def freely_binding_socket(family, socket_type):
    ip_freebind = 15
    unbound = keep(socket(family, socket_type))
    unbound.setsockopt(IPPROTO_IP, ip_freebind, 1)
    return unbound


@probe(
    variants={
        "tcp": (AF_INET, SOCK_STREAM, "10.0.0.99"),
        "udp": (AF_INET, SOCK_DGRAM, "10.0.0.99"),
        "peer": (AF_INET, SOCK_DGRAM, PEER[0]),
        "ipv6": (AF_INET6, SOCK_STREAM, "fd00::99"),
    }
)
def address_that_the_host_lacks(variant):
    family, socket_type, ip = variant
    without_option = attempt(socket(family, socket_type).bind, (ip, PORT))
    first, second, own = (freely_binding_socket(family, socket_type) for _ in range(3))
    first.bind((ip, PORT))
    own_ip = "10.0.0.1" if family == AF_INET else "::ffff:10.0.0.1"
    others = attempt(second.bind, (ip, PORT)), attempt(own.bind, (own_ip, PORT))
    return without_option, *first.getsockname()[:2], *others


@probe()
def address_that_the_host_lacks_is_unreachable():
    listener, sender = freely_binding_socket(AF_INET, SOCK_STREAM), freely_binding_socket(AF_INET, SOCK_DGRAM)
    listener.bind(("10.0.0.99", PORT))
    listener.listen()
    sender.bind(("10.0.0.99", PORT))
    return attempt(create_connection, ("10.0.0.1", PORT)), events(listener), attempt(sender.sendto, b"x", PEER)


@probe(variants={"recv": receive, "send": send})
def udp_to_closed_port(report):
    client = socket(type=SOCK_DGRAM)
    client.connect(PEER)
    return at(0.4) or send(client), time.sleep(0.2) or events(client), report(client), receive(client)


@probe(variants={"open_port": PORT, "closed_port": PORT + 1})
def udp_error_queue(port):
    ip_recverr = 11
    sender = socket(type=SOCK_DGRAM)
    sender.setsockopt(IPPROTO_IP, ip_recverr, 1)
    sender.bind(("127.0.0.1", PORT))
    sender.sendto(b"x", ("127.0.0.1", port))
    time.sleep(0.1)
    return attempt(sender.recvmsg, 9, 256, MSG_ERRQUEUE), receive(sender)


def send_datagrams(_):
    client = socket(type=SOCK_DGRAM)
    for index in range(400):
        at(0.4 + index / 500), client.sendto(bytes(1000), PEER)


@probe(peer=send_datagrams, variants={"default": None, "SO_RCVBUF": 10_000})
def udp_overflow(size):
    server, count = socket(type=SOCK_DGRAM), 0
    size and server.setsockopt(SOL_SOCKET, SO_RCVBUF, size)
    server.bind(("", PORT)), at(2)
    while receive(server) == "data":
        count += 1
    return within(count, *((4, 20) if size else (50, 200)))
