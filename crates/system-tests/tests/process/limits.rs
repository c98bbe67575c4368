//! A limit of the simulator aborts the run with a message that names it.

use crate::simulation::{Executable, Run, assert_passes, descendants, rerun, rerun_argument, stdout};
use schism_sim::host::Host;
use schism_sim::sim::{AbortCause, SimulationError};
use std::path::Path;
use std::process::Command;

#[track_caller]
fn assert_aborts(run: &Run, reason: &str) {
    assert_aborts_with(run, AbortCause::SimulatorLimit, reason);
}

#[track_caller]
fn assert_aborts_with(run: &Run, expected: AbortCause, reason: &str) {
    let result = run.try_output();

    let Err(SimulationError::Aborted(cause, message)) = &result else {
        panic!("{result:?}")
    };
    assert_eq!(*cause, expected, "{message}");
    assert!(message.contains(reason), "{message}");
    assert_eq!(descendants(Path::new("/proc/thread-self")), [] as [&Path; 0]);
}

#[test]
fn unsupported_features_are_named() {
    let program = Executable::compile("limits.c", &[]);
    assert_aborts(&Run::new(&[&program.path(), "stop"]), "job control");
    assert_aborts_with(
        &Run::new(&["missing-program"]),
        AbortCause::MissingRequirement,
        "`missing-program` on n1 at 0.000 s: no such executable",
    );
}

#[test]
fn shared_port_is_a_limit_and_not_an_error_of_the_program() {
    for second in ["'localhost'", "'n1'"] {
        let script = format!(
            "from socket import *
sockets = [socket(type=SOCK_DGRAM) for _ in range(2)]
for udp, host in zip(sockets, ['n1', {second}]):
    udp.setsockopt(SOL_SOCKET, SO_REUSEPORT, host == {second} == 'n1')
    udp.bind((host, 80))"
        );
        assert_aborts(
            &Run::new(&["python3", "-ISc", &script]),
            "several UDP sockets on one port",
        );
    }
}

#[test]
fn spin_that_counts_its_attempts_has_no_verdict() {
    assert_aborts(
        &Run::new(&[&Executable::compile("limits.c", &[]).path(), "count"]),
        "cannot be preempted deterministically",
    );
}

#[test]
fn only_harmless_devices_and_no_named_pipes_can_be_opened() {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let fifo = dir.path().join("fifo").display().to_string();
    stdout(Command::new("mkfifo").arg(&fifo));

    let script = format!(
        "ls /dev; echo > /dev/null && echo null; ln -s {fifo} link; \
         for f in {fifo} link; do (: <> $f) 2> /dev/null || echo refused; done"
    );
    let output = Run::new(&["sh", "-c", &script])
        .try_output()
        .unwrap()
        .replace("fuse\n", "");

    let expected = "fd full host null random shm stderr stdin stdout urandom zero null refused refused";
    let words: Vec<&str> = output.split_whitespace().collect();
    assert_eq!(words.join(" "), expected);
}

/// Kills the program (1) or its child (2). The sandbox's first process precedes them.
fn kill<const INDEX: usize>(_: &Host, _: &str) {
    let process = &descendants(Path::new("/proc/thread-self"))[INDEX];
    let pid = process.file_name().unwrap().to_str().unwrap().parse().unwrap();
    nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), nix::sys::signal::SIGKILL).unwrap();
}

#[test]
fn kill_from_outside_is_not_an_exit_status() {
    let program = Executable::compile("limits.c", &[]);
    for on_line in [kill::<1>, kill::<2>] {
        for seed in 0..5 {
            assert_aborts(
                &Run {
                    seed,
                    on_line,
                    ..Run::new(&[&program.path(), "idle"])
                },
                "killed from outside",
            );
        }
    }
}

#[test]
fn forbidden_namespaces_are_explained() {
    if let Some(path) = rerun_argument() {
        return assert_aborts_with(
            &Run::new(&[path]),
            AbortCause::MissingRequirement,
            "cannot create namespaces",
        );
    }

    let forbid = r#"echo 0 > /proc/sys/user/max_user_namespaces && exec "$@""#;
    let wrapper = ["unshare", "--map-root-user", "sh", "-c", forbid, "sh"];
    assert_passes(&mut rerun(
        &wrapper,
        "limits::forbidden_namespaces_are_explained",
        "true",
    ));
}

#[test]
fn real_network_and_files_are_out_of_reach() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    // A directory in `/tmp` would not even be visible.
    let dir = tempfile::tempdir_in("/var/tmp").unwrap();
    let path = dir.path().join("socket");
    let _unix_listener = std::os::unix::net::UnixListener::bind(&path).unwrap();

    let script = format!(
        "from socket import *
print(socket().connect_ex(('127.0.0.1', {port})) != 0, socket(AF_UNIX).connect_ex({path:?}) != 0)
open({path:?} + '.new', 'w')"
    );
    let output = Run::new(&["python3", "-ISc", &script]).output();
    assert!(output.starts_with("True True\n"), "{output}");
    assert!(output.contains("Read-only file system"), "{output}");

    listener.set_nonblocking(true).unwrap();
    assert_eq!(listener.accept().unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
}
