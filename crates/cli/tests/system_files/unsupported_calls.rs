//! A failure after a system call that the simulator refuses or approximates names that call.

use super::verdicts::{assert_run, write_store};
use super::{edit, exit};
use tempfile::TempDir;

/// The words with which the report of a violation shares the blame.
const CAVEAT: &str = "may have caused this failure";
/// Calls `statx` without libc's fallback.
const RAW_STATX: &str = "libc.syscall(332, -100, b'.', 0, 0, ctypes.create_string_buffer(256))";
/// Calls `statx` through libc, which falls back to `newfstatat`.
const STATX: &str = "libc.statx(-100, b'.', 0, 0, ctypes.create_string_buffer(256))";

/// Creates a store that executes the Python statement `at_start`, and later `while_serving`.
fn write_store_with(at_start: &str, while_serving: &str) -> TempDir {
    let dir = write_store("");
    edit(&dir, "short.toml", "get = 1,", "get = 0,");

    let start = format!("import ctypes, fcntl, struct, threading\nlibc = ctypes.CDLL(None)\n{at_start}\nlog.seek(0)");
    edit(&dir, "verdicts.py", "log.seek(0)", &start);
    edit(&dir, "verdicts.py", "sys.exit(3)", while_serving);
    dir
}

#[test]
fn refused_call_is_named_with_its_arguments_and_a_remedy() {
    let udp = "socket.socket(type=socket.SOCK_DGRAM)";
    let cases = [
        (
            "socket.socket(socket.AF_PACKET, socket.SOCK_RAW)".to_owned(),
            "socket(AF_PACKET, SOCK_RAW): raw sockets are not simulated; configure",
        ),
        (
            "socket.socket(socket.AF_INET, socket.SOCK_RAW, 112)".to_owned(),
            "socket(AF_INET, SOCK_RAW, IPPROTO_VRRP): raw sockets",
        ),
        (
            "socket.socket(socket.AF_VSOCK)".to_owned(),
            "socket(AF_VSOCK, SOCK_STREAM): this protocol",
        ),
        (
            format!("{udp}.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, bytes([239, 1, 1, 1, 0, 0, 0, 0]))"),
            "setsockopt(IPPROTO_IP, IP_ADD_MEMBERSHIP): multicast and broadcast are not simulated; list",
        ),
        (
            format!("{udp}.sendto(b'', ('224.0.0.18', 9))"),
            "sendto(224.0.0.18): multicast",
        ),
        (
            format!("fcntl.ioctl({udp}, 0x8916, struct.pack('40s', b'eth0:1'))"),
            "ioctl(SIOCSIFADDR): a host cannot get a second address",
        ),
        (
            "socket.socket(socket.AF_NETLINK, socket.SOCK_RAW).send(struct.pack('IHH16x', 24, 20, 1))".to_owned(),
            "sendto(AF_NETLINK, RTM_NEWADDR): a host cannot get a second address",
        ),
    ];

    for (statement, expected) in cases {
        let dir = write_store_with(&statement, "pass");
        assert_run(
            &dir,
            "exit",
            exit::HARNESS,
            &format!("the simulator refused {expected}"),
        );
    }
}

#[test]
fn exit_after_an_approximated_call_names_it_and_remains_a_violation() {
    let approximated = "os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(1))\n\
        socket.socket().setsockopt(socket.IPPROTO_TCP, socket.TCP_DEFER_ACCEPT, 1)\n\
        fcntl.fcntl(os.pipe()[0], fcntl.F_SETPIPE_SZ, 1 << 20)";
    let dir = write_store_with(approximated, "sys.exit(3)");

    let report = assert_run(&dir, "exit", 1, CAVEAT);
    for name in [
        "sched_setscheduler(SCHED_RR)",
        "setsockopt(IPPROTO_TCP, TCP_DEFER_ACCEPT)",
        "fcntl(F_SETPIPE_SZ)",
    ] {
        assert!(report.contains(&format!("approximated {name}: ")), "{report}");
    }
}

#[test]
fn crash_soon_after_a_fallback_names_the_call_and_remains_a_violation() {
    let dir = write_store_with("", &format!("{STATX}; os.abort()"));
    let report = assert_run(&dir, "exit", 1, CAVEAT);
    assert!(report.contains("refused statx: "), "{report}");
}

#[test]
fn panic_that_does_not_end_the_process_names_the_call_before_it() {
    let panic = r#"os.write(2, b"thread 'worker' panicked at store.rs:1:1:\n")"#;
    let dir = write_store_with("", &format!("{STATX}; {panic}"));
    assert_run(&dir, "exit", 1, "refused statx: ");
}

#[test]
fn crash_of_a_program_without_a_fallback_has_no_verdict() {
    let dir = write_store_with("", &format!("{RAW_STATX}; os.abort()"));
    assert_run(&dir, "exit", exit::HARNESS, "the simulator refused statx: ");
}

#[test]
fn routine_calls_are_reported_neither_with_a_pass_nor_with_a_later_crash() {
    let routine = format!("threading.Thread().start(); {STATX}; {RAW_STATX}");
    let dir = write_store_with(&routine, &format!("{routine}; os.abort()"));

    for (mode, code, expected) in [("correct", 0, "pass"), ("exit", 1, "SIGABRT")] {
        let report = assert_run(&dir, mode, code, expected);
        assert!(!report.contains("simulator refused"), "{report}");
    }
}

#[test]
fn no_call_excuses_a_wrong_response() {
    let dir = write_store_with("os.nice(1); os.system('mkfifo pipe')", "pass");
    edit(&dir, "short.toml", "get = 0,", "get = 30,");

    let report = assert_run(&dir, "forgetful", 1, "refused mknod");
    assert!(!report.contains(CAVEAT), "{report}");
}
