//! A sandbox for programs that nobody has read, such as those that are handed in for a course.
//!
//! It has two layers. The *grader*, this program in another role, is the first process of namespaces of its own and sees a
//! file system that holds what programs need and nothing else (`view`). It runs the simulator, and starts each process of
//! a node in a cell: namespaces of processes, mounts and IPC of its own, a `/tmp` of its own, without capabilities, with
//! bounds, and without the system calls by which it could talk to another cell all the same (`calls`). It is of a user of its
//! own, because the kernel counts much for each user and tells it, and it inherits no descriptor but the three streams.
//! With the first process of a cell all others end, and with the grader all cells.
//!
//! bubblewrap does much of this too, and is well kept. But whoever grades would have to install it, and it would start one
//! program more for each process of a node, of which a class has many thousands.

mod calls;
pub(crate) mod descriptors;
mod view;

pub(crate) use view::{HAND_IN, View};

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use rustix::process::{Resource, Rlimit, getegid, geteuid, getrlimit, setrlimit};
use rustix::thread::{CapabilitiesSecureBits, set_capabilities_secure_bits};
use schism::host::namespaces::contained;
use std::ffi::OsString;
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command};
use std::{fs, thread};

/// This program, wherever it lies: in a sandbox its file is not to be seen.
pub(crate) const SELF: &str = "/proc/self/exe";

/// The bytes that a process may write to, `/tmp` apart. Address space is not bounded: some runtimes map far more than they use.
const MEMORY: u64 = 4 << 30;
/// How many processes and threads the nodes of one student may have.
const TASKS: u64 = 1024;
/// Whose processes they are: nobody's.
const NOBODY: u32 = 65534;
/// The first of the users whose processes they are if the grader is root. No distribution gives these numbers to anybody.
const USERS: u32 = 1 << 30;
/// The exit code when the program cannot be started, as in a shell.
const NOT_STARTED: u8 = 127;

/// The command that runs this program, in a role, as a grader; it ends at the latest with this process.
pub(crate) fn grader(program: &Path, role: &str) -> Command {
    // Root needs no namespace of users, and hands programs on to nobody.
    contained(program, role, !geteuid().is_root())
}

/// Starts a process in a cell of its own. The command must run this program in the role that calls [`exec`].
///
/// # Errors
/// When there can be no namespaces, or no process.
pub(crate) fn spawn(command: &mut Command) -> io::Result<Child> {
    // The grader's network has no way out, and no process in a cell gets a socket: a network for each would cost more than all
    // the rest.
    let own = CloneFlags::CLONE_NEWPID | CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWIPC;
    command.current_dir(HAND_IN);
    // A thread of its own: it cannot leave them again.
    thread::scope(|scope| {
        let started = scope.spawn(|| {
            unshare(own)?;
            command.spawn()
        });
        started.join().expect("starting a process does not panic")
    })
}

/// Turns the first process of a cell into the program that it is for. Without a program it only tries whether there can be
/// a cell.
pub(crate) fn exec(mut words: impl Iterator<Item = OsString>) -> u8 {
    let program = words.next();
    descriptors::close_inherited();
    let refused = |why: String| {
        // Without anybody to tell, the exit code still says it.
        let _ = writeln!(io::stderr(), "schism: {why}");
        NOT_STARTED
    };
    if let Err(error) = close() {
        return refused(format!("there can be no sandbox: {error}"));
    }
    let Some(program) = program else { return 0 };
    let mut command = Command::new(&program);
    command.args(words);
    if geteuid().is_root() && !is_mapped() {
        // The namespace of its processes is the cell's alone, and so is its number.
        let cell = fs::metadata("/proc/self/ns/pid").map_or(0, |cell| cell.ino() as u32);
        command.uid(USERS + cell % USERS).gid(NOBODY);
    }
    let error = command.exec();
    let name = program.display();
    refused(match error.kind() {
        ErrorKind::NotFound => format!(
            "there is no program `{name}` for those who are graded: they see what is installed for everybody, what is on the \
             PATH, and the folder that was handed in"
        ),
        _ => format!("`{name}` cannot be started: {error}"),
    })
}

/// Whether root is only called so here, and somebody else outside.
fn is_mapped() -> bool {
    fs::read_to_string("/proc/self/uid_map").is_ok_and(|map| map.split_whitespace().nth(1) != Some("0"))
}

/// Makes the user who is only called root here somebody else once more: nobody, in a namespace of the cell's own.
fn rename() -> io::Result<()> {
    let (user, group) = (geteuid().as_raw(), getegid().as_raw());
    unshare(CloneFlags::CLONE_NEWUSER)?;
    fs::write("/proc/self/setgroups", "deny")?;
    fs::write("/proc/self/uid_map", format!("{NOBODY} {user} 1"))?;
    fs::write("/proc/self/gid_map", format!("{NOBODY} {group} 1"))
}

/// What only the first process of a cell can do, and what holds for it and all that it starts.
fn close() -> io::Result<()> {
    let fresh = |what, place, flags, options| mount(Some(what), place, Some(what), flags, options);
    let plain = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
    fresh("proc", "/proc", plain | MsFlags::MS_NOEXEC, None)?;
    fresh("tmpfs", "/tmp", plain, Some("mode=1777,size=256m"))?;
    // If the machine runs out of memory, these end, and nobody else.
    fs::write("/proc/self/oom_score_adj", "1000")?;
    if is_mapped() {
        rename()?;
    }
    // The kernels before 5.14 count all that the same user has on the machine.
    let load = fs::read_to_string("/proc/loadavg")?;
    let others = load.split(['/', ' ']).nth(4).and_then(|tasks| tasks.parse().ok()).unwrap_or(0);
    let most = [(Resource::Data, MEMORY), (Resource::Nproc, TASKS + others), (Resource::Core, 0)];
    for (resource, most) in most {
        let most = getrlimit(resource).maximum.map_or(most, |maximum| maximum.min(most));
        setrlimit(resource, Rlimit { current: Some(most), maximum: Some(most) })?;
    }
    // The grader's own bound, which is not for runtimes that map much.
    let maximum = getrlimit(Resource::As).maximum;
    setrlimit(Resource::As, Rlimit { current: maximum, maximum })?;
    // Who is root here gets no capabilities by that.
    set_capabilities_secure_bits(CapabilitiesSecureBits::NO_ROOT | CapabilitiesSecureBits::NO_ROOT_LOCKED)?;
    calls::restrict()
}
