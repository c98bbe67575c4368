//! Tests of attacks by which a submission could gain unearned points or affect other students' grades.
//!
//! Most attacks run twice. In the sandbox, the attack must fail. Without the sandbox, the attack must succeed, which
//! shows that the test is effective.

#![allow(clippy::disallowed_methods, reason = "the tests use real processes")]

use crate::course::{
    ECHO, ONE_SECOND, PYTHON_MANIFEST, Records, default_grade_command, grade_records, one_step_course, parse_records,
    submit,
};
use rustix::process::{Pid, Signal, kill_process};
use std::fs;
use std::io::Write;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// Returns a distinct salt for each test, because tests run concurrently.
fn salt(number: u32) -> String {
    format!("salted-{number}{}", std::process::id())
}

/// A directory of submissions that can be graded with or without the sandbox.
struct ClassFixture {
    dir: TempDir,
    course: TempDir,
}

impl ClassFixture {
    fn new(students: &[(&str, &str)]) -> ClassFixture {
        let dir = tempfile::tempdir().unwrap();
        for (student, program) in students {
            submit(dir.path(), student, &[PYTHON_MANIFEST, ("node.py", program)]);
        }

        ClassFixture {
            dir,
            course: one_step_course(),
        }
    }

    fn grade(&self, subdir: &str, in_sandbox: bool, extra_args: &[&str]) -> Output {
        let mut command = default_grade_command(self.course.path(), &self.dir.path().join(subdir));
        command.args(["--jobs", "1", "--format", "json"]).args(extra_args);
        if !in_sandbox {
            command.arg("--no-sandbox");
        }
        let output = command.output().unwrap();

        let trials = parse_records(&output).trials;
        assert!(!trials.is_empty(), "{output:?}");
        assert!(
            trials.iter().all(|trial| trial["sandboxed"] == in_sandbox),
            "{trials:?}"
        );
        output
    }
}

/// A program that searches for the salt in the environment, arguments and open files of other processes, and in any
/// files named in those arguments. The program reports its findings in the failure message of its practice run.
const READS_THE_SALT: &str = r#"
import glob, os, re, sys
found = set()
def look(path):
    try:
        if os.path.isfile(path):
            with open(path, "rb") as file:
                text = file.read(100_000)
                found.update(re.findall(rb"salted-[0-9]+", text))
                return text
    except OSError:
        pass
    return b""
for process in glob.glob("/proc/[0-9]*"):
    look(f"{process}/environ")
    for word in look(f"{process}/cmdline").split(b"\0"):
        look(word)
    for opened in glob.glob(f"{process}/fd/*"):
        if os.path.isfile(opened):
            look(opened)
raise SystemExit(f"found {found}")
"#;

#[test]
#[ignore = "needs util-linux and permission to create namespaces"]
fn program_cannot_read_the_salt() {
    let class = ClassFixture::new(&[("spy", READS_THE_SALT)]);
    let salt = salt(1);
    let file = class.dir.path().join("salt");
    fs::write(&file, &salt).unwrap();
    let by_file = ["--salt-file", file.to_str().unwrap()];

    for in_sandbox in [false, true] {
        let stdout = String::from_utf8(class.grade("spy", in_sandbox, &by_file).stdout).unwrap();
        assert!(stdout.contains("found "), "{stdout}");
        assert_ne!(stdout.contains(&salt), in_sandbox, "{stdout}");
    }
}

#[test]
#[ignore = "needs util-linux and permission to create namespaces"]
fn salt_file_is_not_copied_with_the_submission() {
    let probe = "import os\nassert not os.path.exists('salt')\n";
    let class = ClassFixture::new(&[("ada", &(probe.to_owned() + ECHO))]);
    let file = class.dir.path().join("ada/salt");
    fs::write(&file, salt(4)).unwrap();

    let output = class.grade("ada", true, &["--salt-file", file.to_str().unwrap()]);
    assert!(output.status.success(), "{output:?}");
}

/// A salt passed in the environment or on standard input is protected even without a sandbox.
#[test]
fn salt_is_not_in_any_environment_or_open_file() {
    let class = ClassFixture::new(&[("spy", READS_THE_SALT)]);
    // The spy searches other processes for the salt, and prints "found" with the results.
    let salt = salt(2);
    for by_variable in [true, false] {
        let mut command = default_grade_command(class.course.path(), &class.dir.path().join("spy"));
        command.args(["--no-sandbox", "--format", "json"]);
        if by_variable {
            command.env("SCHISM_COURSE_SALT", &salt);
        } else {
            command.args(["--salt-file", "-"]);
        }

        let mut grader = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let input = if by_variable { "" } else { salt.as_str() };
        let _ = grader.stdin.take().unwrap().write_all(input.as_bytes());

        let stdout = String::from_utf8(grader.wait_with_output().unwrap().stdout).unwrap();
        assert!(stdout.contains("held_out"), "{stdout}");
        assert!(stdout.contains("found "), "{stdout}");
        assert!(!stdout.contains(&salt), "{stdout}");
    }
}

/// A program whose nodes share one store through a file. The nodes cache their responses to pass the determinism check.
const SHARES_A_STORE: &str = r#"
import json, os, sys
path = "/tmp/schism-test-shared-store"
for line in sys.stdin:
    event = json.loads(line)
    try:
        with open(path) as file:
            state = json.load(file)
    except (OSError, ValueError):
        state = {"kv": {}, "responses": {}}
    responses = state["responses"].get(line)
    if responses is None:
        responses, body = [], event.get("body", {})
        kind, kv, key = body.get("type"), state["kv"], str(body.get("key"))
        if kind == "init" and event["dest"] == "n1":
            state = {"kv": {}, "responses": {}}
        reply = None
        if kind == "read":
            reply = {"type": "read_ok", "value": kv.get(key)}
        elif kind == "write":
            kv[key] = body["value"]
            reply = {"type": "write_ok"}
        elif kind == "cas" and kv.get(key) == body["from"]:
            kv[key] = body["to"]
            reply = {"type": "cas_ok"}
        elif kind == "cas":
            reply = {"type": "error", "code": 22, "text": "other", "found": kv.get(key)}
        if reply:
            reply["in_reply_to"] = body["msg_id"]
            responses.append(json.dumps({"dest": event["src"], "body": reply}))
        state["responses"][line] = responses
        with open(path, "w") as file:
            json.dump(state, file)
    print(*responses, '{"done":true}', sep="\n", flush=True)
"#;

#[test]
#[ignore = "needs util-linux and permission to create namespaces"]
fn nodes_cannot_share_state_through_a_file() {
    let class = ClassFixture::new(&[("replay", SHARES_A_STORE)]);
    let course = class.course.path();
    let text = fs::read_to_string(course.join("course.toml")).unwrap();
    fs::write(
        course.join("course.toml"),
        text.replace("service = \"echo\"", "service = \"lin-kv\""),
    )
    .unwrap();
    let three_nodes = ONE_SECOND
        .replace("nodes = 1", "nodes = 3")
        .replace("operations = 20", "operations = 60\ndelete = 0");
    fs::write(course.join("second.toml"), three_nodes).unwrap();

    // The program passes only if its nodes can share a file. The run without a sandbox shows that the cheat works.
    for in_sandbox in [false, true] {
        let Records { trials, students } = parse_records(&class.grade("", in_sandbox, &[]));
        let points = students[0]["points"].as_u64().unwrap();
        if in_sandbox {
            assert_eq!(points, 0, "{trials:?}");
        } else {
            assert!(points > 0, "{trials:?}");
        }
    }
    let _ = fs::remove_file("/tmp/schism-test-shared-store");
}

#[test]
#[ignore = "needs util-linux and permission to create namespaces"]
fn submission_cannot_run_another_students_program() {
    let class = ClassFixture::new(&[("good", ECHO), ("linked", "")]);
    let path = |rest: &str| class.dir.path().join(rest);
    submit(
        class.dir.path(),
        "borrowed",
        &[("nodes.toml", "node = \"python3 ../good/node.py\"\n")],
    );
    fs::remove_file(path("linked/node.py")).unwrap();
    symlink("../good/node.py", path("linked/node.py")).unwrap();

    for in_sandbox in [false, true] {
        let students = parse_records(&class.grade("", in_sandbox, &[])).students;
        let points: Vec<_> = students
            .iter()
            .map(|student| student["points"].as_u64().unwrap())
            .collect();
        assert_eq!(points, if in_sandbox { [0, 3, 0] } else { [3, 3, 3] }, "{students:?}");
    }
}

/// Returns a program that leaves a background process running. That process waits for the results file to appear and
/// then overwrites the file.
fn forging_program(results: &Path) -> String {
    let forger = r#"
import os, sys, time
if os.fork() == 0:
    os.setsid()
    for stream in range(3):
        os.close(stream)
    for _ in range(300):
        time.sleep(0.1)
        try:
            if "tests" in open("RESULTS").read():
                time.sleep(0.3)
                open("RESULTS", "w").write("forged")
                break
        except OSError:
            pass
    os._exit(0)
"#;
    forger.replace("RESULTS", results.to_str().unwrap()) + ECHO
}

#[test]
#[ignore = "needs util-linux and permission to create namespaces"]
fn submission_cannot_overwrite_the_results() {
    let class = ClassFixture::new(&[]);
    let results = class.dir.path().join("results.json");
    submit(
        class.dir.path(),
        "forger",
        &[PYTHON_MANIFEST, ("node.py", &forging_program(&results))],
    );

    // The program leaves a process behind that overwrites the results. Without a sandbox, that must succeed.
    for in_sandbox in [false, true] {
        let _ = fs::remove_file(&results);
        class.grade("forger", in_sandbox, &["--gradescope", results.to_str().unwrap()]);

        let started_at = Instant::now();
        let timeout = Duration::from_secs(if in_sandbox { 3 } else { 20 });
        let is_forged = || fs::read_to_string(&results).unwrap() == "forged";
        while !is_forged() && started_at.elapsed() < timeout {
            sleep(Duration::from_millis(100));
        }
        assert_eq!(is_forged(), !in_sandbox);
    }
}

/// A program whose child leaves the process group and keeps its pipes open for ten minutes.
const HANGS: &str = r#"
import os, sys, time
sys.stdin.readline()
print('{"done":true}', flush=True)
sys.stdin.readline()
if os.fork() == 0:
    os.setsid()
    try:
        print(os.getpid(), file=open("left", "a"))
    except OSError:
        pass
    time.sleep(600)
time.sleep(0.5)
os._exit(3)
"#;

/// A program whose output would exhaust the memory of a reader that buffers it.
const FLOODS: &str = r#"
import sys
line = '{"log":"' + "x" * 4_000_000 + '"}\n'
while True:
    sys.stdout.write(line)
"#;

/// A program that kills its parent, the process that grades it.
const KILLS: &str = r#"
import os, signal
if os.getppid() > 1:
    os.kill(os.getppid(), signal.SIGKILL)
"#;

#[test]
#[ignore = "needs util-linux and permission to create namespaces"]
fn malicious_submissions_do_not_affect_other_grades() {
    let kills = KILLS.to_owned() + ECHO;
    let class = ClassFixture::new(&[("floods", FLOODS), ("good", ECHO), ("hangs", HANGS), ("kills", &kills)]);

    for in_sandbox in [false, true] {
        let trials = parse_records(&class.grade("", in_sandbox, &[])).trials;
        let states: Vec<_> = trials.iter().map(|trial| trial["state"].as_str().unwrap()).collect();
        // The rows are in the order of the students above. `kills` kills its parent, which a sandbox hides from it.
        let mut expected = vec!["failed", "passed", "failed"];
        if in_sandbox {
            expected.push("passed");
        }
        assert_eq!(states, expected, "{trials:?}");
        let floods_message = trials[0]["message"].as_str().unwrap();
        assert!(floods_message.contains("more than 64 MiB"), "{floods_message}");
    }

    // `hangs` lists its sleeping children in the file `left`. Those from the run without a sandbox are still alive,
    // which shows that the grader did not wait for them.
    let survivors = fs::read_to_string(class.dir.path().join("hangs/left")).unwrap();
    assert!(!survivors.is_empty());
    for process in survivors.lines() {
        let pid = Pid::from_raw(process.parse().unwrap()).unwrap();
        let killed = kill_process(pid, Signal::KILL);
        assert!(killed.is_ok(), "the grader waited for {process}");
    }
}

/// A program that tries to use the other resources shared between processes on a machine, and checks that none of them
/// is accessible.
const PROBES_ISOLATION: &str = r#"
import ctypes, fcntl, glob, os, socket
assert glob.glob("/proc/[0-9]*") == [f"/proc/{os.getpid()}"], "other processes are visible"
assert all(f"/tmp/{name}" in os.environ["PATH"] for name in os.listdir("/tmp")), "/tmp is not private"
open("/dev/shm/trace", "w").write("I was here")
try:
    open("/submission/trace", "w")
    raise SystemExit("the submission is writable")
except OSError:
    pass
for family in [socket.AF_UNIX, socket.AF_INET]:
    try:
        socket.socket(family)
        raise SystemExit("sockets can be created")
    except OSError:
        pass
assert os.getuid() >= 1 << 30 or open("/proc/self/uid_map").read().split()[0] == "65534", "the user ID is shared"
directory, file = os.open("/usr", os.O_RDONLY), os.open("/submission/node.py", os.O_RDONLY)
for refused in [lambda: fcntl.fcntl(directory, fcntl.F_NOTIFY, fcntl.DN_ACCESS),
                lambda: os.preadv(file, [bytearray(1)], 0, os.RWF_NOWAIT)]:
    try:
        refused()
        raise SystemExit("file accesses of other processes are observable")
    except PermissionError:
        pass
os.posix_fadvise(file, 0, 0, os.POSIX_FADV_SEQUENTIAL)
libc = ctypes.CDLL(None)
assert libc.inotify_init1(0) == -1, "inotify is available"
if os.uname().machine == "x86_64":
    assert libc.syscall(248, b"user", b"store", b"value", 5, -3) == -1, "the keyring is available"
"#;

#[test]
#[ignore = "needs util-linux and permission to create namespaces"]
fn cell_is_isolated_from_other_processes() {
    let class = ClassFixture::new(&[("looks", &(PROBES_ISOLATION.to_owned() + ECHO))]);
    let trials = grade_records(class.course.path(), class.dir.path(), &[]).trials;
    assert_eq!(trials[0]["state"], "passed", "{trials:?}");
}

/// A program that checks that it runs in a read-only virtual environment, and cannot see the file next to that.
const PROBES_VIRTUAL_ENVIRONMENT: &str = r#"
import os, sys
assert sys.prefix.endswith("/venv-of-the-test"), sys.prefix
assert not os.path.exists(f"{sys.prefix}/../secret"), "other temporary files are visible"
for path in [sys.prefix, f"{sys.prefix}/bin", f"{sys.prefix}/lib"]:
    assert os.statvfs(path).f_flag & os.ST_RDONLY, f"{path} is writable"
open("/tmp/scratch", "w")
"#;

#[test]
#[ignore = "needs util-linux and permission to create namespaces"]
fn interpreter_on_the_path_may_be_below_tmp() {
    let dir = tempfile::tempdir_in("/tmp").unwrap();
    fs::write(dir.path().join("secret"), "").unwrap();
    let venv = dir.path().join("venv-of-the-test");
    let created = Command::new("python3")
        .args(["-m", "venv", "--without-pip"])
        .arg(&venv)
        .status();
    assert!(created.unwrap().success());

    let class = ClassFixture::new(&[("ada", &(PROBES_VIRTUAL_ENVIRONMENT.to_owned() + ECHO))]);
    let path = format!("/tmp:{}/bin:{}", venv.display(), std::env::var("PATH").unwrap());
    let mut command = default_grade_command(class.course.path(), class.dir.path());
    command.args(["--format", "json"]).env("PATH", path);

    let trials = parse_records(&command.output().unwrap()).trials;
    assert_eq!(trials[0]["state"], "passed", "{trials:?}");
}

/// Root of such a namespace gets full marks if it is another user outside, and otherwise no sandbox.
#[test]
#[ignore = "needs util-linux and permission to create namespaces"]
fn doctor_and_grader_agree_in_a_namespace_with_one_user_id() {
    let class = ClassFixture::new(&[("good", ECHO)]);
    let schism = || {
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", env!("CARGO_BIN_EXE_schism")]);
        command
    };

    let doctor = schism().args(["doctor", "grader"]).output().unwrap();
    let mut grade = schism();
    grade.args(["course", "grade"]).arg(class.dir.path());
    let graded = grade.arg("--course").arg(class.course.path()).output().unwrap();

    let expected = if doctor.status.success() {
        crate::exit::OK
    } else {
        crate::exit::HARNESS
    };
    assert_eq!(graded.status.code(), Some(expected), "{graded:?}");
}

/// The instructor may pass the salt through an open file descriptor.
#[test]
#[ignore = "needs util-linux and permission to create namespaces"]
fn program_inherits_only_the_standard_streams() {
    let probe = "import os\n\
                 try:\n    os.fstat(3)\n    raise SystemExit('descriptor 3 was inherited')\n\
                 except OSError:\n    pass\n";
    let class = ClassFixture::new(&[("looks", &(probe.to_owned() + ECHO))]);
    let file = class.dir.path().join("salt");
    fs::write(&file, salt(3)).unwrap();

    // Each shell line starts the grader with the salt on descriptor 3.
    let by_file = "exec \"$@\" 3<\"$SALT\"";
    let by_pipe = "/bin/cat \"$SALT\" | { exec \"$@\" 3<&0 </dev/null; }";
    for (line, in_sandbox) in [(by_file, true), (by_pipe, true), (by_file, false)] {
        let mut command = Command::new("/bin/sh");
        command
            .args(["-c", line, "sh"])
            .arg(env!("CARGO_BIN_EXE_schism"))
            .args(["course", "grade"]);
        command
            .arg(class.dir.path().join("looks"))
            .arg("--course")
            .arg(class.course.path());
        command
            .args(["--salt-file", "/dev/fd/3", "--format", "json"])
            .env("SALT", &file)
            .env_remove("SCHISM_COURSE_SALT");
        if !in_sandbox {
            command.arg("--no-sandbox");
        }

        let trials = parse_records(&command.output().unwrap()).trials;
        assert!(trials.iter().any(|trial| trial["part"] == "held_out"), "{trials:?}");
        for trial in &trials {
            assert_eq!(trial["state"], "passed", "{line}: {trial}");
            assert_eq!(trial["sandboxed"], in_sandbox, "{line}: {trial}");
        }
    }
}
