//! A sandbox for untrusted programs, such as course submissions.
//!
//! The sandbox has two layers:
//!
//! * The *grader* is this executable, run with a hidden subcommand. It is the first process in its own namespaces and
//!   sees only the files that programs need (`file_system_view`). It runs the simulator.
//! * Each node process runs in a *cell*, which has its own PID, mount and IPC namespaces, its own `/tmp`, resource
//!   limits and no capabilities. A cell cannot make the system calls that would let it communicate with another cell
//!   (`seccomp_filters`), and inherits only the standard streams. Each cell runs as a separate user, because the kernel
//!   exposes many per-user counters.
//!
//! When the first process of a cell exits, the rest of the cell is killed. When the grader exits, all cells are killed.
//!
//! bubblewrap provides much of this and is well maintained. However, instructors would have to install it, and it would
//! add a process to each of the many thousands of node processes needed to grade a class.

mod file_system_view;
pub(crate) mod inherited_descriptors;
mod seccomp_filters;

pub(crate) use file_system_view::{FileSystemView, SUBMISSION_DIR};

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use rustix::process::{Gid, Resource, Rlimit, Uid, getegid, geteuid, getrlimit, setrlimit};
use rustix::thread::{
    CapabilitiesSecureBits, set_capabilities_secure_bits, set_thread_gid, set_thread_groups, set_thread_uid,
};
use schism_sim::disk::linux_namespaces::sandboxed_command;
use std::ffi::OsString;
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command};
use std::{fs, thread};

/// A path to this executable that works inside the sandbox, where the real path is not visible.
pub(crate) const SELF_EXE: &str = "/proc/self/exe";

/// The limit on a process's writable memory in bytes, excluding `/tmp`. Address space is not limited, because some
/// runtimes map far more than they use.
const MAX_DATA_BYTES: u64 = 4 << 30;
/// The maximum number of processes and threads across one student's nodes.
const MAX_TASKS: u64 = 1024;
/// The ID of the `nobody` user and group.
const NOBODY_ID: u32 = 65534;
/// The first user ID for cells when the grader runs as root. No distribution assigns IDs in this range.
const CELL_UID_BASE: u32 = 1 << 30;
/// The exit code for a program that cannot be started, as in a shell.
const EXIT_CANNOT_START: u8 = 127;
/// What a cell writes to its standard output once it is set up. The program starts only afterwards, so it can neither be
/// blamed for a failure of the sandbox nor feign one.
const READY: [u8; 1] = *b"\n";

/// Returns a command that runs `program` with `subcommand` as a sandboxed grader. The grader does not outlive this
/// process.
pub(crate) fn grader_command(program: &Path, subcommand: &str) -> Command {
    // Root needs no user namespace, and runs programs as unprivileged users.
    sandboxed_command(program, subcommand, !geteuid().is_root())
}

/// Spawns a process in a new cell. The command must run this executable with the subcommand that calls [`exec`], and
/// have pipes for its standard output and error.
///
/// # Errors
/// Returns an error if the namespaces or the process cannot be created, or the cell cannot be set up.
///
/// # Panics
/// Panics if the spawning thread panics, or the standard output is not a pipe.
pub(crate) fn spawn(command: &mut Command) -> io::Result<Child> {
    // Cells need no network namespace, because the grader's network is isolated and cells cannot create sockets.
    // Creating one per cell would take longer than all other setup combined.
    let namespaces = CloneFlags::CLONE_NEWPID | CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWIPC;
    command.current_dir(SUBMISSION_DIR);

    // Use a separate thread, because a thread cannot leave the namespaces again.
    let spawned = thread::scope(|scope| {
        let spawner = scope.spawn(|| {
            unshare(namespaces)?;
            command.spawn()
        });
        spawner.join().expect("spawning a process does not panic")
    });
    // The kind of the error would be taken to concern the program.
    let mut cell = spawned.map_err(|error| io::Error::other(format!("cannot create a sandbox: {error}")))?;

    let stdout = cell.stdout.as_mut().expect("the stream is a pipe");
    if stdout.read_exact(&mut [0; READY.len()]).is_ok() {
        return Ok(cell);
    }
    let output = cell.wait_with_output()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    Err(io::Error::other(format!("{} ({})", stderr.trim(), output.status)))
}

/// Confines the first process of a cell and replaces that process with the program in `argv`. If `argv` is empty, only
/// checks that a cell can be set up. Returns only if no program was executed, in which case the result is the exit
/// code.
pub(crate) fn exec(mut argv: impl Iterator<Item = OsString>) -> u8 {
    let program = argv.next();
    inherited_descriptors::close_inherited();

    let fail = |reason: String| {
        // If stderr is closed, the exit code still reports the failure.
        let _ = writeln!(io::stderr(), "schism: {reason}");
        EXIT_CANNOT_START
    };
    if let Err(error) = confine().and_then(|()| report_ready()) {
        return fail(format!("cannot set up the sandbox: {error}"));
    }
    let Some(program) = program else { return 0 };

    let error = Command::new(&program).args(argv).exec();
    let name = program.display();
    fail(match error.kind() {
        ErrorKind::NotFound => format!(
            "program `{name}` not found in the sandbox, which contains only system-wide software, the \
             submission, and the directories on PATH"
        ),
        _ => format!("cannot start `{name}`: {error}"),
    })
}

fn report_ready() -> io::Result<()> {
    let mut stdout = io::stdout();
    stdout.write_all(&READY)?;
    stdout.flush()
}

/// Gives up root for a user ID of this cell, derived from the unique inode number of its PID namespace.
fn become_cell_user() -> io::Result<()> {
    let cell = fs::metadata("/proc/self/ns/pid")?.ino() as u32;

    // A cell has only this thread.
    set_thread_groups(&[])?;
    set_thread_gid(Gid::from_raw(NOBODY_ID))?;
    set_thread_uid(Uid::from_raw(CELL_UID_BASE + cell % CELL_UID_BASE))?;
    Ok(())
}

/// Returns `true` if root in this user namespace maps to an unprivileged user outside it.
fn is_mapped_root() -> bool {
    fs::read_to_string("/proc/self/uid_map").is_ok_and(|map| map.split_whitespace().nth(1) != Some("0"))
}

/// Enters a new user namespace in which the mapped root user becomes `nobody`.
fn become_nobody() -> io::Result<()> {
    let user = geteuid().as_raw();
    let group = getegid().as_raw();

    unshare(CloneFlags::CLONE_NEWUSER)?;
    fs::write("/proc/self/setgroups", "deny")?;
    fs::write("/proc/self/uid_map", format!("{NOBODY_ID} {user} 1"))?;
    fs::write("/proc/self/gid_map", format!("{NOBODY_ID} {group} 1"))
}

/// Sets up the mounts, limits and system call filters of a cell. Must be called by the cell's first process. The
/// restrictions also apply to all descendants of that process.
fn confine() -> io::Result<()> {
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    mount(Some("proc"), "/proc", Some("proc"), flags, None::<&str>)?;
    file_system_view::mount_private_tmp()?;

    // Make these processes the first victims of the OOM killer.
    fs::write("/proc/self/oom_score_adj", "1000")?;
    if is_mapped_root() {
        become_nobody()?;
    }
    set_resource_limits()?;

    // Do not grant capabilities to UID 0.
    set_capabilities_secure_bits(CapabilitiesSecureBits::NO_ROOT | CapabilitiesSecureBits::NO_ROOT_LOCKED)?;
    seccomp_filters::install_filters()?;

    // Even without capabilities, the machine's root could change the kernel's settings in `/proc`.
    if geteuid().is_root() && !is_mapped_root() {
        become_cell_user().map_err(|error| io::Error::other(format!("cannot change the user ID: {error}")))?;
    }
    Ok(())
}

/// Returns the number of tasks on the machine, or 0 if it cannot be parsed.
fn count_existing_tasks() -> io::Result<u64> {
    let load = fs::read_to_string("/proc/loadavg")?;
    // The file reads like `0.10 0.20 0.30 2/345 6789`, where 345 tasks exist.
    let field = load.split(['/', ' ']).nth(4);
    Ok(field.and_then(|tasks| tasks.parse().ok()).unwrap_or(0))
}

/// Limits the memory, tasks and core dumps of this process and its descendants.
fn set_resource_limits() -> io::Result<()> {
    // Raise the task limit by the number of existing tasks, because kernels before 5.14 count all of the user's tasks
    // on the machine towards the limit.
    let existing_tasks = count_existing_tasks()?;

    let limits = [
        (Resource::Data, MAX_DATA_BYTES),
        (Resource::Nproc, MAX_TASKS + existing_tasks),
        (Resource::Core, 0),
    ];
    for (resource, wanted) in limits {
        let allowed = getrlimit(resource)
            .maximum
            .map_or(wanted, |maximum| maximum.min(wanted));
        let limit = Rlimit {
            current: Some(allowed),
            maximum: Some(allowed),
        };
        setrlimit(resource, limit)?;
    }

    // Lift the grader's own address space limit, which is too low for some runtimes.
    let maximum = getrlimit(Resource::As).maximum;
    let lifted = Rlimit {
        current: maximum,
        maximum,
    };
    setrlimit(Resource::As, lifted)?;
    Ok(())
}
