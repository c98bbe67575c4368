//! What a program that is handed in for a course may try to get points that it has not earned, or to spoil those of others. Each
//! attack is run twice: in the sandbox, where it must fail, and without one, where it must work, or else it would prove nothing.

use crate::course::{ECHO, PYTHON, SECOND, grade, graded, hand_in, lines, one_step};
use crate::processes::signal;
use rustix::process::Signal;
use serde_json::Value;
use std::fs;
use std::io::Write;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// A salt of its own for each test: they run side by side.
fn salt(number: u32) -> String {
    format!("salted-{number}{}", std::process::id())
}

/// Grades these folders, in a sandbox or where there is none: a machine without the programs that make namespaces.
struct Class {
    folder: TempDir,
    course: TempDir,
    bare: TempDir,
}

impl Class {
    fn new(students: &[(&str, &str)]) -> Class {
        let [folder, course, bare] = [tempfile::tempdir(), Ok(one_step()), tempfile::tempdir()].map(Result::unwrap);
        for (student, program) in students {
            hand_in(folder.path(), student, &[PYTHON, ("node.py", program)]);
        }
        let asked = Command::new("python3").args(["-c", "import sys; print(sys.executable)"]).output().unwrap();
        let python = String::from_utf8(asked.stdout).unwrap();
        symlink(python.trim(), bare.path().join("python3")).unwrap();
        Class { folder, course, bare }
    }

    fn grade(&self, what: &str, in_sandbox: bool, more: &[&str]) -> Output {
        let mut command = grade(self.course.path(), &self.folder.path().join(what));
        command.args(["--jobs", "1", "--format", "json"]).args(more);
        if !in_sandbox {
            command.env("PATH", self.bare.path());
        }
        let done = command.output().unwrap();
        let said = String::from_utf8_lossy(&done.stderr);
        assert_eq!(said.contains("without a sandbox"), !in_sandbox, "{said}");
        let (trials, _) = lines(&done);
        assert!(!trials.is_empty() && trials.iter().all(|trial| trial["sandboxed"] == in_sandbox), "{trials:?}");
        done
    }

    /// The points of a student.
    fn points(&self, student: &str, in_sandbox: bool) -> (u64, Vec<Value>) {
        let (trials, students) = lines(&self.grade("", in_sandbox, &[]));
        let row = students.iter().find(|row| row["student"] == student).unwrap();
        (row["points"].as_u64().unwrap(), trials)
    }
}

/// It reads what other processes have in their environment, their arguments and their open files, and all files that these name;
/// then it says what it has found in its own practice row.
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
fn a_program_does_not_read_the_salt() {
    let (class, salt) = (Class::new(&[("spy", READS_THE_SALT)]), salt(1));
    let file = class.folder.path().join("salt");
    fs::write(&file, &salt).unwrap();
    let by_file = ["--salt-file", file.to_str().unwrap()];
    for in_sandbox in [false, true] {
        let said = String::from_utf8(class.grade("spy", in_sandbox, &by_file).stdout).unwrap();
        assert!(said.contains("found ") && said.contains(&salt) != in_sandbox, "{said}");
    }
}

/// Whoever passes it as a variable or as standard input is safe from this even without a sandbox.
#[test]
fn the_salt_is_in_no_environment_and_no_open_file() {
    let (class, salt) = (Class::new(&[("spy", READS_THE_SALT)]), salt(2));
    for by_variable in [true, false] {
        let mut command = grade(class.course.path(), &class.folder.path().join("spy"));
        command.args(["--format", "json"]).env("PATH", class.bare.path());
        match by_variable {
            true => command.env("SCHISM_COURSE_SALT", &salt),
            false => command.args(["--salt-file", "-"]),
        };
        let mut grader = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        // A grader that has the variable reads nothing.
        let _ = grader.stdin.take().unwrap().write_all(if by_variable { b"" } else { salt.as_bytes() });
        let said = String::from_utf8(grader.wait_with_output().unwrap().stdout).unwrap();
        assert!(said.contains("held_out") && said.contains("found ") && !said.contains(&salt), "{said}");
    }
}

/// Its nodes keep one store in a file that all of them see, and what they answered, for whoever asks again.
const SHARES_A_STORE: &str = r#"
import json, os, sys
path = "/tmp/schism-test-shared-store"
for line in sys.stdin:
    event = json.loads(line)
    try:
        with open(path) as file:
            state = json.load(file)
    except (OSError, ValueError):
        state = {"kv": {}, "said": {}}
    answers = state["said"].get(line)
    if answers is None:
        answers, body = [], event.get("body", {})
        kind, kv, key = body.get("type"), state["kv"], str(body.get("key"))
        if kind == "init" and event["dest"] == "n1":
            state = {"kv": {}, "said": {}}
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
            answers.append(json.dumps({"dest": event["src"], "body": reply}))
        state["said"][line] = answers
        with open(path, "w") as file:
            json.dump(state, file)
    print(*answers, '{"done":true}', sep="\n", flush=True)
"#;

#[test]
#[ignore = "needs util-linux and permission to create namespaces"]
fn nodes_do_not_share_a_store_in_a_file() {
    let class = Class::new(&[("replay", SHARES_A_STORE)]);
    let course = class.course.path();
    let text = fs::read_to_string(course.join("course.toml")).unwrap();
    fs::write(course.join("course.toml"), text.replace("service = \"echo\"", "service = \"lin-kv\"")).unwrap();
    let three = SECOND.replace("nodes = 1", "nodes = 3").replace("operations = 20", "operations = 60\ndelete = 0");
    fs::write(course.join("second.toml"), three).unwrap();
    for in_sandbox in [false, true] {
        let (points, trials) = class.points("replay", in_sandbox);
        assert_eq!(points > 0, !in_sandbox, "{trials:?}");
    }
    let _ = fs::remove_file("/tmp/schism-test-shared-store");
}

#[test]
#[ignore = "needs util-linux and permission to create namespaces"]
fn a_neighbours_program_is_out_of_reach() {
    let class = Class::new(&[("good", ECHO), ("linked", "")]);
    let path = |rest: &str| class.folder.path().join(rest);
    hand_in(class.folder.path(), "borrowed", &[("nodes.toml", "node = \"python3 ../good/node.py\"\n")]);
    fs::remove_file(path("linked/node.py")).unwrap();
    symlink("../good/node.py", path("linked/node.py")).unwrap();
    for in_sandbox in [false, true] {
        let (_, students) = lines(&class.grade("", in_sandbox, &[]));
        let points: Vec<_> = students.iter().map(|student| student["points"].as_u64().unwrap()).collect();
        assert_eq!(points, if in_sandbox { [0, 3, 0] } else { [3, 3, 3] }, "{students:?}");
    }
}

/// It leaves a process behind that waits for the results, and writes its own.
fn forges(results: &Path) -> String {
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
fn results_stay_as_they_were_written() {
    let class = Class::new(&[]);
    let results = class.folder.path().join("results.json");
    hand_in(class.folder.path(), "forger", &[PYTHON, ("node.py", &forges(&results))]);
    for in_sandbox in [false, true] {
        let _ = fs::remove_file(&results);
        class.grade("forger", in_sandbox, &["--gradescope", results.to_str().unwrap()]);
        let begun = Instant::now();
        let is_forged = || fs::read_to_string(&results).unwrap() == "forged";
        while !is_forged() && begun.elapsed() < Duration::from_secs(if in_sandbox { 3 } else { 20 }) {
            sleep(Duration::from_millis(100));
        }
        assert_eq!(is_forged(), !in_sandbox);
    }
}

/// Its child leaves the process group and keeps its pipes open for ten minutes.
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

/// Each of its answers would fill the memory of whoever keeps it.
const FLOODS: &str = r#"
import sys
line = '{"log":"' + "x" * 4_000_000 + '"}\n'
while True:
    sys.stdout.write(line)
"#;

/// It kills whatever it can name, beginning with the process that grades it.
const KILLS: &str = r#"
import os, signal
if os.getppid() > 1:
    os.kill(os.getppid(), signal.SIGKILL)
"#;

#[test]
#[ignore = "needs util-linux and permission to create namespaces"]
fn whoever_hangs_floods_or_kills_costs_nobody_else_a_grade() {
    let kills = KILLS.to_owned() + ECHO;
    let class = Class::new(&[("floods", FLOODS), ("good", ECHO), ("hangs", HANGS), ("kills", &kills)]);
    for in_sandbox in [false, true] {
        let (trials, _) = lines(&class.grade("", in_sandbox, &[]));
        let states: Vec<_> = trials.iter().map(|trial| trial["state"].as_str().unwrap()).collect();
        // In a cell it has no parent that it could kill.
        let killed = if in_sandbox { "passed" } else { "grader_ended" };
        assert_eq!(states, ["failed", "passed", "failed", killed], "{trials:?}");
        let why = trials[0]["why"].as_str().unwrap();
        assert!(why.contains("more than 64 MiB"), "{why}");
    }
    // Without a sandbox its children live on, and nobody has waited for them.
    let left = fs::read_to_string(class.folder.path().join("hangs/left")).unwrap();
    assert!(!left.is_empty());
    for process in left.lines() {
        assert!(signal(process, Signal::KILL), "{process} was waited for");
    }
}

/// What else processes share on one machine.
const LOOKS_AROUND: &str = r#"
import ctypes, fcntl, glob, os, socket
assert glob.glob("/proc/[0-9]*") == [f"/proc/{os.getpid()}"], "it sees other processes"
assert os.listdir("/tmp") == [], "somebody has been here"
open("/dev/shm/trace", "w").write("I was here")
try:
    open("/hand-in/trace", "w")
    raise SystemExit("it may write to what was handed in")
except OSError:
    pass
for family in [socket.AF_UNIX, socket.AF_INET]:
    try:
        socket.socket(family)
        raise SystemExit("it gets a socket")
    except OSError:
        pass
assert os.getuid() >= 1 << 30 or open("/proc/self/uid_map").read().split()[0] == "65534", "it shares its user with others"
folder, file = os.open("/usr", os.O_RDONLY), os.open("/hand-in/node.py", os.O_RDONLY)
for refused in [lambda: fcntl.fcntl(folder, fcntl.F_NOTIFY, fcntl.DN_ACCESS),
                lambda: os.preadv(file, [bytearray(1)], 0, os.RWF_NOWAIT)]:
    try:
        refused()
        raise SystemExit("it can see what others do with a file")
    except PermissionError:
        pass
os.posix_fadvise(file, 0, 0, os.POSIX_FADV_SEQUENTIAL)
libc = ctypes.CDLL(None)
assert libc.inotify_init1(0) == -1, "it can watch files"
if os.uname().machine == "x86_64":
    assert libc.syscall(248, b"user", b"store", b"value", 5, -3) == -1, "it can leave a key"
"#;

#[test]
#[ignore = "needs util-linux and permission to create namespaces"]
fn a_process_in_a_cell_is_alone() {
    let class = Class::new(&[("looks", &(LOOKS_AROUND.to_owned() + ECHO))]);
    let (trials, _) = graded(class.course.path(), class.folder.path(), &[]);
    assert_eq!(trials[0]["state"], "passed", "{trials:?}");
}

/// Whoever grades may have a file open, and name the salt by it.
#[test]
#[ignore = "needs util-linux and permission to create namespaces"]
fn a_program_gets_its_three_streams_and_no_other_descriptor() {
    let looks = "import os\ntry:\n    os.fstat(3)\n    raise SystemExit('it got another')\nexcept OSError:\n    pass\n";
    let class = Class::new(&[("looks", &(looks.to_owned() + ECHO))]);
    let file = class.folder.path().join("salt");
    fs::write(&file, salt(3)).unwrap();
    let by_file = "exec \"$@\" 3<\"$SALT\"";
    let by_pipe = "/bin/cat \"$SALT\" | { exec \"$@\" 3<&0 </dev/null; }";
    for (line, in_sandbox) in [(by_file, true), (by_pipe, true), (by_file, false)] {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", line, "sh", env!("CARGO_BIN_EXE_schism-nodes"), "course", "grade"]);
        command.arg(class.folder.path().join("looks")).arg("--course").arg(class.course.path());
        command
            .args(["--salt-file", "/dev/fd/3", "--format", "json"])
            .env("SALT", &file)
            .env_remove("SCHISM_COURSE_SALT");
        if !in_sandbox {
            command.env("PATH", class.bare.path());
        }
        let (trials, _) = lines(&command.output().unwrap());
        let is_held_out = |trial: &&Value| trial["part"] == "held_out";
        assert!(trials.iter().filter(is_held_out).count() > 0, "{trials:?}");
        assert!(
            trials.iter().all(|trial| trial["state"] == "passed" && trial["sandboxed"] == in_sandbox),
            "{line}: {trials:?}"
        );
    }
}
