"""Probes of durability, and of the calls that servers make."""

import ctypes
import fcntl
import mmap
import os
import select
import signal
import socket
import struct
import subprocess
import threading
import time

from probe import at, attempt, events, fault, keep, probe, receive

LIBC = ctypes.CDLL(None, use_errno=True)
POWER_LOSS = fault("power_loss", 2, 0.5, target="n1")


def checked(result):
    if result < 0:
        raise OSError(ctypes.get_errno(), "")
    return result


def across_restart(change):
    """Calls `change` with a durable file that holds "old" and, after the restart, returns what the file holds."""
    if os.path.exists("file"):
        return open("file", "rb").read(3).replace(b"\0", b"0").decode() or "empty"
    fd = os.open("file", os.O_RDWR | os.O_CREAT)
    os.pwrite(fd, b"old".ljust(4096), 0), os.fsync(fd), os.fsync(os.open(".", os.O_RDONLY))
    at(1), keep(change(fd))


def write(fd):
    os.pwrite(fd, b"new", 0)
    return fd


def write_mapping(fd):
    mapping = keep(mmap.mmap(fd, 4096))
    mapping[:3] = b"new"
    return mapping


def create(name):
    return write(os.open(name, os.O_WRONLY | os.O_CREAT))


def splice_into(fd):
    reader, writer = os.pipe()
    os.write(writer, b"new"), os.splice(reader, fd, 3, offset_dst=0), os.fsync(fd)


@probe(
    POWER_LOSS,
    variants={
        "write": write,
        "fsync": lambda fd: os.fsync(write(fd)),
        "fdatasync": lambda fd: os.fdatasync(write(fd)),
        "O_DSYNC": lambda _: write(os.open("file", os.O_WRONLY | os.O_DSYNC)),
        "RWF_DSYNC": lambda fd: os.pwritev(fd, [b"new"], 0, os.RWF_DSYNC),
        "RWF_SYNC": lambda fd: os.pwritev(fd, [b"new"], 0, os.RWF_SYNC),
        "splice": splice_into,
        "syncfs": lambda fd: LIBC.syncfs(write(fd)),
        "syncfs-elsewhere": lambda fd: (write(fd), LIBC.syncfs(os.open("/dev/shm", os.O_RDONLY))),
        "mapping": write_mapping,
        "mapping-msync": lambda fd: write_mapping(fd).flush(),
        "mapping-fsync": lambda fd: (write_mapping(fd), os.fsync(fd)),
        "mapping-syncfs": lambda fd: (write_mapping(fd), LIBC.syncfs(fd)),
        "rename": lambda _: (os.fsync(create("new")), os.rename("new", "file")),
        "rename-fsync": lambda _: (
            os.fsync(create("new")),
            os.rename("new", "file"),
            os.fsync(os.open(".", os.O_RDONLY)),
        ),
    },
)
def power_loss_after(change):
    return across_restart(change)


@probe(variants={"tmp": "/tmp", "run": "/run", "var_run": "/var/run", "run_lock": "/run/lock", "var_lock": "/var/lock"})
def temporary_directory_is_writable(parent):
    directory = f"{parent}/probe-{os.getpid()}"
    os.mkdir(directory)
    server = socket.socket(socket.AF_UNIX)
    server.bind(f"{directory}/socket"), server.listen()
    connected = attempt(socket.socket(socket.AF_UNIX).connect, f"{directory}/socket")
    is_listed = os.path.basename(directory) in os.listdir(parent)
    os.unlink(f"{directory}/socket"), os.rmdir(directory)
    return oct(os.stat(parent).st_mode), bool(LIBC.tmpfile()), connected, is_listed


@probe(
    fault("disk_errors", 1, 2, target="n1"),
    fault("power_loss", 5, 0.5, target="n1"),
    variants={"fsync": os.fsync, "fdatasync": os.fdatasync},
)
def failed_sync_is_not_repaired_by_another(sync):
    if os.path.exists("file"):
        return os.readlink("results"), across_restart(None)
    fd = create("file")
    os.fsync(os.open(".", os.O_RDONLY))
    # A real device reports that it is full, and the simulated one an I/O error.
    results = at(2.5) or attempt(sync, fd).replace("ENOSPC", "EIO"), at(4) or attempt(sync, fd), open("file").read()
    os.symlink(" ".join(results), "results"), os.fsync(os.open(".", os.O_RDONLY))


@probe(
    fault("disk_errors", 1, 1, target="n1"),
    fault("power_loss", 3, 0.5, target="n1"),
    variants={"once": id, "repeated": os.fsync},
)
def length_after_failed_sync(afterwards):
    if os.path.exists("file"):
        return os.path.getsize("file")
    fd = os.open("file", os.O_WRONLY | os.O_CREAT)
    os.fsync(fd), os.write(fd, b"new")
    at(1.5), attempt(os.fsync, fd), at(2.5), afterwards(fd)


@probe(POWER_LOSS)
def power_loss_clears_shared_memory():
    is_restart = os.path.exists("file")
    result = attempt(lambda: checked(LIBC.shmget(7, 4096, 0 if is_restart else 0o1600)))
    return across_restart(id) and result


@probe(POWER_LOSS, variants={"aligned": 4096, "unaligned": 3})
def direct_write(length):
    return attempt(os.write, os.open("file", os.O_WRONLY | os.O_CREAT | os.O_DIRECT), mmap.mmap(-1, length))


@probe(
    fault("pause", 1, 1, target="n1"),
    variants={
        "epoll_wait": lambda: checked(
            LIBC.epoll_wait(keep(select.epoll()).fileno(), ctypes.create_string_buffer(12), 1, 3000)
        ),
        "poll": lambda: checked(LIBC.poll(None, 0, 3000)),
    },
)
def pause_interrupts(wait):
    return attempt(wait)


@probe(variants={"self": lambda: os.kill(os.getpid(), signal.SIGUSR1), "timer": lambda: signal.setitimer(0, 0.2)})
def signalfd(send_signal):
    signals = {signal.SIGUSR1, signal.SIGALRM}
    signal.pthread_sigmask(signal.SIG_BLOCK, signals)
    fd = LIBC.signalfd(-1, struct.pack("Q120x", sum(1 << number - 1 for number in signals)), os.O_NONBLOCK)
    poller = select.epoll()
    poller.register(fd, select.EPOLLIN)
    before = attempt(os.read, fd, 128), len(poller.poll(0))
    send_signal()
    return *before, len(poller.poll(1)), os.read(fd, 128)[0], events(fd)


@probe(variants={"signal": 0, "thread": 4})
def posix_timer(method):
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
    timer, event = ctypes.c_void_p(), struct.pack("qiii44x", 42, signal.SIGUSR1, method, os.getpid())
    checked(LIBC.timer_create(time.CLOCK_MONOTONIC, event, ctypes.byref(timer)))
    checked(LIBC.timer_settime(timer, 0, struct.pack("4q", 0, 200_000_000, 0, 200_000_000), None))
    time.sleep(0.7)
    return signal.sigwaitinfo([signal.SIGUSR1]).si_code, LIBC.timer_getoverrun(timer), LIBC.timer_delete(timer)


@probe(variants={"path": "socket", "abstract": "\0name"})
def unix_listener(name):
    server, client = socket.socket(socket.AF_UNIX), socket.socket(socket.AF_UNIX)
    before = attempt(client.connect, name)
    server.bind(name)
    refused, taken = attempt(client.connect, name), attempt(socket.socket(socket.AF_UNIX).bind, name)
    server.listen(), client.connect(name), client.send(b"x")
    connection = server.accept()[0]
    (process, _, _) = struct.unpack("3i", connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
    is_named = client.getpeername() == server.getsockname()
    return (
        before,
        refused,
        taken,
        is_named,
        process == os.getpid(),
        connection.close() or receive(client),
        receive(client),
    )


UNIX_TYPES = {"stream": socket.SOCK_STREAM, "seqpacket": socket.SOCK_SEQPACKET, "datagram": socket.SOCK_DGRAM}


@probe(variants=UNIX_TYPES)
def unix_socket_passes_descriptors(socket_type):
    (first, second), (reader, writer) = socket.socketpair(type=socket_type), os.pipe()
    fd = create("file")
    socket.send_fds(first, [b"x"], [writer, fd]), socket.send_fds(first, [b"y"], [reader])
    os.close(writer), os.close(fd)
    data, (writer, fd), flags, _ = socket.recv_fds(second, 9, 4)
    os.write(writer, b"piped"), os.close(writer)
    truncated = second.recvmsg(9)[2] == socket.MSG_CTRUNC
    return data, flags, os.read(reader, 9), os.read(reader, 9), os.fstat(fd).st_size, truncated


def pass_credentials(unix_socket):
    unix_socket.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)


def receive_credentials(receiver):
    """Returns the bytes of one read, and the process, user and group that sent them."""
    data, [(_, _, ucred)], _, _ = receiver.recvmsg(9, 64)
    process, user, group = struct.unpack("3I", ucred)
    return data, {0: "none", os.getpid(): "self"}.get(process, "other"), user, group


@probe(variants=UNIX_TYPES)
def unix_socket_reports_each_sender(socket_type):
    sender, receiver = socket.socketpair(type=socket_type)
    sender.send(b"early")
    pass_credentials(receiver)
    sender.send(b"own")
    if os.fork() == 0:
        os.setgid(7)
        os.setuid(8)
        sender.send(b"child")
        os._exit(0)
    os.wait()
    return tuple(receive_credentials(receiver) for _ in range(3))


@probe(variants={"listener": True, "connection": False})
def unix_connection_reports_its_sender(is_set_on_listener):
    server, client = socket.socket(socket.AF_UNIX), socket.socket(socket.AF_UNIX)
    if is_set_on_listener:
        pass_credentials(server)
    server.bind("server")
    server.listen()
    client.connect("server")
    client.send(b"x")
    connection = server.accept()[0]
    is_inherited = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED)
    pass_credentials(connection)
    client.close()
    return is_inherited, receive_credentials(connection), receive_credentials(connection)


@probe(variants={"root": 0, "user": 8})
def unix_socket_sends_chosen_credentials(user):
    sender, receiver = socket.socketpair()
    pass_credentials(receiver)
    os.setuid(user)

    def claim(*ids):
        ucred = struct.pack(f"{len(ids)}i", *ids)
        result = attempt(sender.sendmsg, [b"x"], [(socket.SOL_SOCKET, socket.SCM_CREDENTIALS, ucred)])
        return receive_credentials(receiver) if result == "ok" else result

    own, missing = os.getpid(), 2**30
    return claim(own, user, 0), claim(own, 5, 6), claim(missing, user, 0), claim(own, -1, 0), claim(own, user)


@probe(variants={"none": 0, "partial": 24, "credentials": 32, "both": 64})
def credentials_and_descriptors_share_a_buffer(capacity):
    sender, receiver = socket.socketpair()
    pass_credentials(receiver)
    socket.send_fds(sender, [b"x"], [sender.fileno()])
    _, messages, flags, _ = receiver.recvmsg(9, capacity)
    return [f"{kind}:{len(data)}" for _, kind, data in messages], flags


@probe()
def unix_socket_with_credentials_gets_a_name():
    server, client = (socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) for _ in range(2))
    server.bind("server")
    pass_credentials(client)
    client.sendto(b"x", "server")
    server.sendto(b"y", server.recvfrom(9)[1])
    return len(client.getsockname()), receive_credentials(client)


@probe()
def splice_between_sockets():
    (first, second), (reader, writer) = socket.socketpair(), os.pipe()
    first.send(b"abc")
    moved = os.splice(second.fileno(), writer, 2), os.splice(reader, second.fileno(), 99)
    return *moved, first.recv(9), second.recv(9), attempt(os.splice, first.fileno(), second.fileno(), 1)


@probe()
def interfaces():
    request = struct.pack("40s", b"eth0")
    address = socket.inet_ntoa(fcntl.ioctl(socket.socket(), 0x8915, request)[20:24])  # SIOCGIFADDR
    listed = subprocess.check_output(["hostname", "-I"], text=True).split()[0]
    return [name for _, name in socket.if_nameindex()], address, listed


@probe()
def process_status():
    child = subprocess.Popen(["sleep", "9"])
    fields = open(f"/proc/{child.pid}/stat").read().split()
    listed = subprocess.check_output(["ps", "-o", "comm=,ppid=", "-p", str(child.pid)], text=True).split()
    child.kill()
    return len(fields), fields[3] == str(os.getpid()), listed == ["sleep", str(os.getpid())]


@probe()
def process_cpu_time():
    sum(range(5_000_000))
    return os.times().user > 0


IN_MODIFY, IN_CLOSE_WRITE, IN_MOVE, IN_CREATE, IN_DELETE = 0x2, 0x8, 0xC0, 0x100, 0x200


def read_watch_events(fd):
    """Returns the mask, the cookie and the name of each queued event of inotify."""
    data, result = os.read(fd, 4096), []
    while data:
        _, mask, cookie, length = struct.unpack_from("iIII", data)
        result.append((mask, cookie, data[16 : 16 + length].rstrip(b"\0").decode()))
        data = data[16 + length :]
    return result


@probe()
def inotify():
    fd = checked(LIBC.inotify_init1(os.O_NONBLOCK))
    watch = checked(LIBC.inotify_add_watch(fd, b".", IN_MODIFY | IN_CLOSE_WRITE | IN_MOVE | IN_CREATE | IN_DELETE))
    before = attempt(os.read, fd, 4096)

    os.close(write(create("old")))
    os.rename("old", "new")
    os.unlink("new")
    checked(LIBC.inotify_rm_watch(fd, watch))

    with_short_buffer = attempt(os.read, fd, 4)
    queued = read_watch_events(fd)
    moved_from, moved_to = (cookie for _, cookie, _ in queued if cookie)
    return before, with_short_buffer, [f"{mask:x}:{name}" for mask, _, name in queued], moved_from == moved_to


def wait_with_epoll(fd):
    poller = select.epoll()
    poller.register(fd, select.EPOLLIN | select.EPOLLET)
    poller.poll()


# The fault puts the directory on a disk.
@probe(POWER_LOSS, variants={"read": lambda _: None, "epoll": wait_with_epoll})
def inotify_wakes(wait):
    fd = checked(LIBC.inotify_init())
    checked(LIBC.inotify_add_watch(fd, b".", IN_CREATE))
    threading.Timer(0.2, os.mkdir, ["directory"]).start()
    wait(fd)
    return [name for _, _, name in read_watch_events(fd)]


@probe(variants={"unassigned": lambda: checked(LIBC.syscall(400)), "mkfifo": lambda: os.mkfifo("pipe")})
def unknown_call(call):
    return attempt(call)


@probe(variants={"after-sleep": lambda: time.sleep(0.01), "after-lookup": lambda: os.stat("/usr")})
def delay_calibration(prepare):
    def duration_ns(count):
        start = time.monotonic_ns()
        sum(range(count))
        return time.monotonic_ns() - start

    prepare()
    return any(duration_ns(2**power) > 5000 for power in range(22))


def submit_writes(fd, flags=0, event_fd=None):
    """Writes "new" with two requests of kernel AIO, and returns the number of requests and the result of each."""
    context, events = ctypes.c_ulong(), ctypes.create_string_buffer(64)
    checked(LIBC.syscall(206, 2, ctypes.byref(context)))
    data = keep(ctypes.create_string_buffer(b"new"))

    def fields(offset, length):
        return (
            offset,
            0,
            flags,
            1,
            0,
            fd,
            ctypes.addressof(data) + offset,
            length,
            offset,
            0,
            bool(event_fd),
            event_fd or 0,
        )

    requests = [ctypes.create_string_buffer(struct.pack("QIIHhIQQqQII", *fields(*part))) for part in [(0, 1), (1, 2)]]
    submitted = checked(LIBC.syscall(209, context, 2, (ctypes.c_void_p * 2)(*map(ctypes.addressof, requests))))
    checked(LIBC.syscall(208, context, 2, 2, events, None))
    return submitted, *(f"{data}:{result}" for data, _, result, _ in sorted(struct.iter_unpack("QQqq", events)))


@probe()
def kernel_aio():
    fd, event_fd = os.open("file", os.O_RDWR | os.O_CREAT), os.eventfd(0)
    return *submit_writes(fd, event_fd=event_fd), os.eventfd_read(event_fd), os.read(fd, 9), attempt(submit_writes, 99)


@probe()
def wait_for_destroyed_aio_context():
    context = ctypes.c_ulong()
    checked(LIBC.syscall(206, 1, ctypes.byref(context)))
    threading.Timer(0.2, LIBC.syscall, [207, context]).start()
    return attempt(lambda: checked(LIBC.syscall(208, context, 1, 1, ctypes.create_string_buffer(32), None)))


@probe(POWER_LOSS, variants={"write": 0, "RWF_DSYNC": os.RWF_DSYNC})
def power_loss_after_kernel_aio(flags):
    return across_restart(lambda fd: submit_writes(fd, flags))


@probe(variants={"loopback": "127.0.0.1", "ethernet": "10.0.0.1"})
def packet_info(address):
    server = socket.socket(type=socket.SOCK_DGRAM)
    server.setsockopt(socket.IPPROTO_IP, 8, 1), server.bind(("0.0.0.0", 5353))
    [keep(socket.socket(type=socket.SOCK_DGRAM)).sendto(b"x", (address, 5353)) for _ in range(2)]
    ((level, kind, info),) = server.recvmsg(9, 64)[1]
    index, *addresses = struct.unpack("i4s4s", info)
    return (
        level,
        kind,
        socket.if_indextoname(index),
        *map(socket.inet_ntoa, addresses),
        server.recvmsg(9)[2] == socket.MSG_CTRUNC,
    )


@probe()
def socket_tables():
    server, datagrams = socket.create_server(("10.0.0.1", 4444)), socket.socket(type=socket.SOCK_DGRAM)
    (
        datagrams.bind(("0.0.0.0", 4444)),
        keep(socket.create_connection(("10.0.0.1", 4444), source_address=("10.0.0.1", 5555))),
    )
    keep(server.accept())

    def rows(name):
        return sorted("/".join(row.split()[1:4]) for row in open(f"/proc/net/{name}").readlines()[1:])

    return rows("tcp"), rows("udp")


@probe(variants={"tcp": socket.AF_INET, "tcp6": socket.AF_INET6})
def socket_inode(family):
    fd = keep(socket.create_server(("", 4444), family=family)).fileno()
    (row,) = open("/proc/net/tcp" if family == socket.AF_INET else "/proc/net/tcp6").readlines()[1:]
    _, address, *_, inode = row.split()[:10]

    link = f"/proc/{os.getpid()}/fd/{fd}"
    seen_by_other_process = subprocess.check_output(["readlink", link], text=True).strip()
    return (
        address,
        seen_by_other_process == f"socket:[{inode}]",
        os.fstat(fd).st_ino == os.stat(link).st_ino == int(inode),
        os.fstat(keep(socket.socket()).fileno()).st_ino != int(inode),
    )


@probe(variants={"permanently": os.setuid, "temporarily": os.seteuid})
def other_user(become):
    os.mkdir("home"), os.chown("home", 65534, 65533), os.chdir("home")
    os.setgroups([]), os.setgid(65533), become(65534)
    os.close(create("file"))
    child = subprocess.check_output(["/usr/bin/id", "-u"], text=True).strip()
    return *os.getresuid(), os.getegid(), *os.stat("file")[4:6], child, attempt(os.setgroups, []), attempt(os.setuid, 0)


@probe(variants={"by-parent": "sleep 0.1", "by-itself": "kill -STOP $$"})
def stopped_process(script):
    child = subprocess.Popen(["sh", "-c", "exec " * script.startswith("sleep") + script])
    script.startswith("sleep") and child.send_signal(signal.SIGSTOP)
    time.sleep(0.5)
    return child.poll(), child.send_signal(signal.SIGCONT) or child.wait()


@probe(variants={"child": lambda child: child, "any": lambda _: -1, "group": lambda _: 0})
def wait_for_stopped_child(select_child):
    child = keep(subprocess.Popen(["sh", "-c", "sleep 0.2; kill -STOP $$; exec sleep 9"])).pid
    waited_for, stopped = os.waitpid(select_child(child), os.WUNTRACED)
    again, _ = os.waitpid(child, os.WUNTRACED | os.WNOHANG)

    os.kill(child, signal.SIGCONT)
    info = os.waitid(os.P_PID, child, os.WCONTINUED | os.WNOWAIT)
    _, continued = os.waitpid(child, os.WCONTINUED)

    os.kill(child, signal.SIGKILL)
    return waited_for == info.si_pid == child, hex(stopped), again, info.si_code, info.si_status, hex(continued)


@probe(variants={"default": 0, "SA_NOCLDSTOP": 1})
def signal_for_stopped_child(flags):
    sa_siginfo, codes = 4, []
    handler_type = ctypes.CFUNCTYPE(None, ctypes.c_int, ctypes.POINTER(ctypes.c_int))
    handler = keep(handler_type(lambda _, info: codes.append(str(info[2]))))
    action = struct.pack("P128xi12x", ctypes.cast(handler, ctypes.c_void_p).value, flags | sa_siginfo)
    checked(LIBC.sigaction(signal.SIGCHLD, action, None))

    child = subprocess.Popen(["sleep", "9"])
    for number in signal.SIGSTOP, signal.SIGCONT, signal.SIGKILL:
        LIBC.kill(child.pid, number)
        time.sleep(0.2)
    return codes
