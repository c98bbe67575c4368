//! The namespaces and mounts of a host.
//!
//! A sandbox gives programs the same process IDs, paths and limits in every run, a read-only view of the machine's
//! files, only harmless devices, and no network. Its first process never runs code of its own: the simulator injects
//! system calls into it to mount file systems and to start programs. When that process dies, the kernel kills the
//! others and removes the mounts. It dies with the simulator's thread (`PTRACE_O_EXITKILL`).

mod data_dir;
mod temp_dir;

use super::hardware::{CPU_COUNT, enforced_limit};
use super::injector::Arg::{Bytes, Int, Str, Strings};
use super::injector::{Arg, Injector};
use super::thread_status::signal_bit;
use super::tracee::{MAX_SIGNAL, SIGNAL_SET_BYTES, Tracee};
use super::{raw, seccomp};
use crate::command::ResolvedCommand;
use crate::error::cannot;
use crate::fixed_paths::{FIXED_ROOT, FixedPaths};
use crate::mount_point::MountNamespace;
use crate::read_only::{allow_device, harmless_devices, make_read_only};
use crate::{DATA_DIR, PROJECT_DIR, ProcessError};
use nix::libc::{self, c_ulong};
use nix::sched::{CpuSet, sched_getaffinity, sched_getcpu, sched_setaffinity};
use nix::sys::ptrace::{self, Options};
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use rustix::process::{Resource, getegid, geteuid};
use schism_sim::environment::{Diagnosis, Feature};
use std::cell::OnceCell;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use syscalls::Sysno;

pub(super) use temp_dir::without_alias;

/// The mount point of the sandbox's writable file system.
pub(super) const WRITABLE_ROOT: &str = "/dev/shm";
/// The memory for the arguments of injected calls, in bytes. It exceeds the kernel's limit on a command line.
const SCRATCH_BYTES: i64 = 64 << 20;

/// The symbolic links in `/dev`, with their targets.
const DEVICE_LINKS: [(&str, &str); 4] = [
    ("fd", "/proc/self/fd"),
    ("stdin", "fd/0"),
    ("stdout", "fd/1"),
    ("stderr", "fd/2"),
];

/// The namespaces of a host. All other processes in them must have been reaped before this is dropped.
pub(super) struct Sandbox {
    init: Injector,
    /// The real path of [`PROJECT_DIR`], once that is mounted.
    project_dir: OnceCell<PathBuf>,
    data: data_dir::DataPaths,
    imports: temp_dir::Imports,
}

impl Sandbox {
    /// Creates a sandbox with this host name and these contents of `/etc/hosts`.
    pub(super) fn new(host_name: &str, hosts: &str) -> Result<Sandbox, ProcessError> {
        Sandbox::create(host_name, hosts).map_err(|error| {
            let diagnosis = diagnose();
            // FUSE is listed for the runs that follow, but cannot have caused this error.
            if diagnosis.is_met_without_disk() {
                error
            } else {
                ProcessError::Environment(diagnosis.explain(error))
            }
        })
    }

    fn create(host_name: &str, hosts: &str) -> Result<Sandbox, ProcessError> {
        let mut sandbox = Sandbox {
            init: start_init()?,
            project_dir: OnceCell::new(),
            data: data_dir::DataPaths::default(),
            imports: temp_dir::Imports::default(),
        };
        sandbox.allocate_scratch_memory()?;
        sandbox.map_user().map_err(cannot("become root in a user namespace"))?;
        sandbox.mount_file_systems(host_name, hosts)?;
        sandbox.reset_inherited_state(host_name)?;

        // `sendfile` and Unix sockets need this later, and would pass its error on to the program.
        sandbox
            .init
            .tracee
            .copy_descriptor(0)
            .map_err(cannot("copy a file descriptor"))?;

        sandbox.install_filter()?;
        Ok(sandbox)
    }

    fn allocate_scratch_memory(&mut self) -> Result<(), ProcessError> {
        let protection = libc::PROT_READ | libc::PROT_WRITE;
        let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
        let args = [0, SCRATCH_BYTES, protection.into(), flags.into(), -1].map(Int);
        let start = self.init.call("allocate memory", Sysno::mmap, &args)?;
        self.init.scratch_end = (start + SCRATCH_BYTES) as u64;
        Ok(())
    }

    /// Returns the path by which the simulator can access a file of the sandbox that is not in the data directory.
    pub(super) fn outside_path(&self, path: &str) -> PathBuf {
        self.init.tracee.proc_path(&format!("root{path}"))
    }

    /// Returns `true` if programs can create a file at `path`.
    pub(super) fn is_writable(&self, path: &Path) -> bool {
        path.starts_with(WRITABLE_ROOT) || self.is_in_data_dir(path) || self.is_temporary(path)
    }

    /// Returns `true` if `path` is one of the machine's read-only files, and not one that the simulator provides.
    pub(super) fn is_machine_path(&self, path: &Path) -> bool {
        let is_special = ["/dev", "/proc", "/sys"].iter().any(|dir| path.starts_with(dir));
        path.starts_with(FIXED_ROOT) || !(is_special || self.is_writable(path))
    }

    /// Makes the current user root in the sandbox.
    fn map_user(&self) -> io::Result<()> {
        let write = |name: &str, contents: &str| fs::write(self.init.tracee.proc_path(name), contents);
        write("setgroups", "deny")?;
        write("uid_map", &format!("0 {} 1", geteuid().as_raw()))?;
        write("gid_map", &format!("0 {} 1", getegid().as_raw()))
    }

    fn mount(&self, source: &str, target: &str, flags: c_ulong, options: &str) -> io::Result<()> {
        // Each file system that is mounted here has its type as its source.
        let args = [Str(source), Str(target), Str(source), Int(flags as i64), Str(options)];
        self.init.run(Sysno::mount, &args).map(drop)
    }

    fn mount_file_systems(&self, host_name: &str, hosts: &str) -> Result<(), ProcessError> {
        self.mount("", "/", libc::MS_REC | libc::MS_PRIVATE, "")
            .map_err(cannot("mount in a user namespace"))?;
        // A program that wrote outside the sandbox, as Python does with its bytecode cache, would change the next run.
        make_read_only(self, Path::new("/")).map_err(cannot("make files read-only"))?;
        self.mount_own_file_systems(host_name, hosts)
            .map_err(cannot("mount the file systems of a host"))
    }

    /// Mounts the file systems and files that hide those of the machine.
    fn mount_own_file_systems(&self, host_name: &str, hosts: &str) -> io::Result<()> {
        let no_flags = 0;
        self.mount_dev()?;
        self.mount("tmpfs", WRITABLE_ROOT, no_flags, "size=4g,nr_inodes=1m")?;
        self.mount("tmpfs", FIXED_ROOT, no_flags, "size=64m")?;
        self.mount_sys()?;
        self.mount(
            "proc",
            "/proc",
            libc::MS_NOSUID | libc::MS_NODEV | libc::MS_NOEXEC,
            "subset=pid",
        )?;

        fs::create_dir(self.outside_path(DATA_DIR))?;
        self.mount_temp_dirs()?;

        let files = [
            ("hosts", hosts),
            ("hostname", &format!("{host_name}\n")),
            ("nsswitch.conf", "hosts: files\n"),
        ];
        for (name, contents) in files {
            let source = format!("{WRITABLE_ROOT}/.{name}");
            let target = format!("/etc/{name}");
            // The file is created on every machine, so that later files get the same inode numbers.
            fs::write(self.outside_path(&source), contents)?;
            if Path::new(&target).exists() {
                self.mount(&source, &target, libc::MS_BIND, "")?;
            }
        }
        Ok(())
    }

    /// Replaces `/dev` with one that has only the [`harmless_devices`].
    fn mount_dev(&self) -> io::Result<()> {
        // Relative paths still lead to the machine's devices after the mount.
        self.init.run(Sysno::chdir, &[Str("/dev")])?;
        self.mount("tmpfs", "/dev", 0, "size=64k,mode=755")?;

        for device in harmless_devices() {
            self.create_file(&device.to_string_lossy(), &[])
                .map_err(io::Error::other)?;
            let original = device.strip_prefix("/dev").map_err(io::Error::other)?;
            allow_device(self, original, &device)?;
        }

        for (name, target) in DEVICE_LINKS {
            symlink(target, self.outside_path("/dev").join(name))?;
        }
        fs::create_dir(self.outside_path(WRITABLE_ROOT))?;
        fs::create_dir(self.outside_path(FIXED_ROOT))?;

        self.change_mounts(Path::new("/dev"), libc::MOUNT_ATTR_RDONLY, 0)
    }

    /// Replaces `/sys` with one that lists only the CPUs.
    fn mount_sys(&self) -> io::Result<()> {
        self.mount("tmpfs", "/sys", 0, "size=64k")?;
        let dir = "/sys/devices/system/cpu";
        fs::create_dir_all(self.outside_path(dir))?;
        for name in ["online", "possible", "present"] {
            self.create_file(&format!("{dir}/{name}"), format!("0-{}\n", CPU_COUNT - 1).as_bytes())
                .map_err(io::Error::other)?;
        }
        self.mount("", "/sys", libc::MS_REMOUNT | libc::MS_BIND | libc::MS_RDONLY, "")
    }

    /// Replaces everything that a program would otherwise inherit from the simulator's process.
    fn reset_inherited_state(&self, host_name: &str) -> Result<(), ProcessError> {
        let call = |syscall, args: &[Arg]| self.init.call("prepare a sandbox", syscall, args);
        call(Sysno::sethostname, &[Str(host_name), Int(host_name.len() as i64)])?;
        call(Sysno::setsid, &[])?;
        call(Sysno::chdir, &[Str("/")])?;
        call(Sysno::umask, &[Int(0o022)])?;

        // Make addresses repeatable, and make `rdtsc` trap so that it can be emulated.
        call(Sysno::personality, &[Int(libc::ADDR_NO_RANDOMIZE.into())])?;
        call(
            Sysno::prctl,
            &[Int(libc::PR_SET_TSC.into()), Int(libc::PR_TSC_SIGSEGV.into())],
        )?;
        // Clearing huge pages would take much of a short run's time.
        call(Sysno::prctl, &[Int(libc::PR_SET_THP_DISABLE.into()), Int(1)])?;

        self.reset_signals()?;

        // Close all descriptors. The three new sockets then get the numbers 0, 1 and 2.
        call(Sysno::close_range, &[Int(0), Int(i32::MAX.into())])?;
        for _placeholder_of_standard_stream in 0..3 {
            call(
                Sysno::socket,
                &[Int(libc::AF_UNIX.into()), Int(libc::SOCK_STREAM.into())],
            )?;
        }

        for resource in [Resource::Nofile, Resource::Stack, Resource::Core] {
            let soft_and_hard = [enforced_limit(resource); 2];
            let limits = Bytes(bytemuck::cast_slice(&soft_and_hard));
            call(Sysno::setrlimit, &[Int(resource as i64), limits])?;
        }
        Ok(())
    }

    /// Unblocks all signals, and restores the default action of those that are ignored.
    fn reset_signals(&self) -> Result<(), ProcessError> {
        const EMPTY_SET: [u8; 8] = [0; 8];
        const DEFAULT_ACTION: [u8; 32] = [0; 32];
        let set = |syscall, selector: i32, new: &[u8]| {
            let args = [Int(selector.into()), Bytes(new), Int(0), Int(SIGNAL_SET_BYTES)];
            self.init.call("prepare a sandbox", syscall, &args)
        };

        set(Sysno::rt_sigprocmask, libc::SIG_SETMASK, &EMPTY_SET)?;

        let ignored = self.init.tracee.signals()?.ignored;
        for signal in (1..=MAX_SIGNAL).filter(|signal| ignored & signal_bit(*signal) != 0) {
            set(Sysno::rt_sigaction, signal, &DEFAULT_ACTION)?;
        }
        Ok(())
    }

    fn install_filter(&self) -> Result<(), ProcessError> {
        let filter = seccomp::filter();
        let address = self.init.scratch_end - SCRATCH_BYTES as u64;
        self.init
            .tracee
            .write_slice(address, &filter)
            .map_err(cannot("copy the seccomp filter"))?;

        let program = [filter.len() as u64, address];
        let mode = libc::SECCOMP_SET_MODE_FILTER.into();
        let flags = libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW as i64;
        let args = [Int(mode), Int(flags), Bytes(bytemuck::cast_slice(&program))];
        self.init
            .call("install a seccomp filter", Sysno::seccomp, &args)
            .map(drop)
    }

    pub(super) fn project_dir(&self) -> Option<&Path> {
        self.project_dir.get().map(PathBuf::as_path)
    }

    /// Creates the links of `paths` and mounts its project directory, unless an earlier command has done so.
    pub(super) fn provide(&self, paths: &FixedPaths) -> io::Result<()> {
        let remount = |flags| self.mount("", FIXED_ROOT, libc::MS_REMOUNT | libc::MS_BIND | flags, "");
        remount(0)?;
        let created = self.create_fixed_paths(paths);
        remount(libc::MS_RDONLY).and(created)
    }

    fn create_fixed_paths(&self, paths: &FixedPaths) -> io::Result<()> {
        for (path, target) in &paths.links {
            self.create_link(path, target)?;
        }

        let Some(dir) = &paths.project_dir else {
            return Ok(());
        };
        let dir = fs::canonicalize(dir)?;
        match self.project_dir() {
            None => self.mount_project(dir),
            Some(mounted) if mounted == dir => Ok(()),
            Some(_) => Err(io::Error::other("a host has two project directories")),
        }
    }

    /// Creates a symbolic link and its directory, unless they exist.
    fn create_link(&self, path: &Path, target: &Path) -> io::Result<()> {
        let path = self.outside_path(&path.to_string_lossy());
        if let Some(dir) = path.parent() {
            fs::create_dir_all(dir)?;
        }
        if path.symlink_metadata().is_ok() {
            Ok(())
        } else {
            symlink(target, path)
        }
    }

    /// Mounts `dir` at [`PROJECT_DIR`], and links the entries of its real ancestors into the fixed ones.
    fn mount_project(&self, dir: PathBuf) -> io::Result<()> {
        fs::create_dir_all(self.outside_path(PROJECT_DIR))?;
        self.bind(&temp_dir::mount_source(&dir), Path::new(PROJECT_DIR))?;
        if dir == Path::new("/") {
            for hidden in temp_dir::existing_temp_dirs() {
                let in_project = format!("{PROJECT_DIR}{}", hidden.display());
                self.bind(&temp_dir::mount_source(hidden), Path::new(&in_project))?;
            }
        }

        let ancestors = Path::new(PROJECT_DIR)
            .ancestors()
            .take_while(|fixed| *fixed != Path::new(FIXED_ROOT));
        for (fixed, real) in ancestors.zip(dir.ancestors()).skip(1) {
            // The user may not be allowed to list an ancestor.
            let Ok(entries) = fs::read_dir(real) else { continue };
            for entry in entries.flatten() {
                self.create_link(&fixed.join(entry.file_name()), &entry.path())?;
            }
        }

        self.project_dir.get_or_init(|| dir);
        Ok(())
    }

    /// Mounts a new FUSE file system on the data directory, and returns the device from which to read its requests.
    pub(super) fn mount_fuse(&self) -> io::Result<File> {
        self.unmount_fuse();
        // The kernel accepts only a device that was opened in the user namespace of the mount.
        let (fd, _) = self
            .init
            .run(Sysno::open, &[Str("/dev/fuse"), Int(libc::O_RDWR.into())])?;

        let options = format!("fd={fd},rootmode=40000,user_id=0,group_id=0,default_permissions,allow_other");
        self.mount(
            "fuse",
            &self.data.mount_point,
            libc::MS_NOSUID | libc::MS_NODEV | libc::MS_NOATIME,
            &options,
        )?;

        let device = self.init.tracee.copy_descriptor(fd as i32)?;
        self.init.run(Sysno::close, &[Int(fd as i64)])?;
        Ok(device)
    }

    /// Returns the device number of the FUSE file system. Only processes in the sandbox may `stat` its files.
    pub(super) fn data_device(&self) -> io::Result<u64> {
        let parse = |line: &str| {
            let fields: Vec<&str> = line.split(' ').collect();
            let [_, _, device, _, mount_point, ..] = fields[..] else {
                return None;
            };
            if mount_point.replace(r"\040", " ") != self.data.mount_point {
                return None;
            }

            let (major, minor) = device.split_once(':')?;
            Some(libc::makedev(major.parse().ok()?, minor.parse().ok()?))
        };

        let mounts = fs::read(self.init.tracee.proc_path("mountinfo"))?;
        let device = String::from_utf8_lossy(&mounts).lines().rev().find_map(parse);
        device.ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    /// Removes the FUSE file system, if any, and discards the pages that the kernel has not written back.
    fn unmount_fuse(&self) {
        let _ = self.init.run(
            Sysno::umount2,
            &[
                Str(&self.data.mount_point),
                Int((libc::MNT_FORCE | libc::MNT_DETACH).into()),
            ],
        );
    }

    /// Has the kernel write the modified pages of shared mappings to the data directory.
    pub(super) fn write_back(&self) -> io::Result<()> {
        let (fd, _) = self
            .init
            .run(Sysno::open, &[Str(&self.data.mount_point), Int(libc::O_RDONLY.into())])?;
        // A program learns of an error from its own next sync.
        let _ = self.init.run(Sysno::syncfs, &[Int(fd as i64)]);
        // The kernel sends requests in order, so all writes have been handled once this one has.
        self.init.run(
            Sysno::fstatfs,
            &[Int(fd as i64), Bytes(&[0; size_of::<libc::statfs>()])],
        )?;
        self.init.run(Sysno::close, &[Int(fd as i64)]).map(drop)
    }

    pub(super) fn has_file(&self, path: &str) -> bool {
        self.init
            .run(Sysno::access, &[Str(path), Int(libc::F_OK.into())])
            .is_ok()
    }

    /// Has the sandbox create a file. A descriptor of the simulator could be inherited by a process that another thread is
    /// starting, and would then prevent making the mount read-only.
    pub(super) fn create_file(&self, path: &str, contents: &[u8]) -> Result<(), ProcessError> {
        let call = |syscall, args: &[Arg]| self.init.call("create a file", syscall, args);
        let fd = call(Sysno::creat, &[Str(path), Int(0o644)])?;
        call(Sysno::write, &[Int(fd), Bytes(contents), Int(contents.len() as i64)])?;
        call(Sysno::close, &[Int(fd)]).map(drop)
    }

    /// Starts a program, and returns its process at [`Stop::Exec`](super::tracee::Stop::Exec).
    pub(super) fn exec(&self, command: &ResolvedCommand) -> Result<Tracee, ProcessError> {
        self.import_path(&command.current_dir)
            .map_err(cannot("find the working directory"))?;
        self.import_program(Path::new(&command.args[0]))
            .map_err(cannot("find the program"))?;

        let child = self
            .init
            .clone_process(libc::SIGCHLD)
            .map_err(cannot("create a process"))?;

        if let Err(error) = load_program(&child, command) {
            kill_and_reap(child.tracee);
            return Err(error);
        }
        Ok(child.tracee)
    }

    /// Removes the zombies whose parent is the sandbox's first process.
    pub(super) fn reap_orphans(&self) {
        let args = [Int(-1), Int(0), Int((libc::WNOHANG | libc::__WALL).into())];
        loop {
            let has_reaped = self.init.run(Sysno::wait4, &args).is_ok_and(|(pid, _)| pid > 0);
            if !has_reaped {
                return;
            }
        }
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        self.unmount_fuse();
        kill_and_reap(self.init.tracee);
        raw::remove_traps();
    }
}

fn load_program(child: &Injector, command: &ResolvedCommand) -> Result<(), ProcessError> {
    child.call(
        "enter the working directory",
        Sysno::chdir,
        &[Str(&command.current_dir.to_string_lossy())],
    )?;
    child.call("create a process group", Sysno::setsid, &[])?;
    let args = [Str(&command.args[0]), Strings(&command.args), Strings(&command.env)];
    child.call("execute the program", Sysno::execve, &args).map(drop)
}

fn kill_and_reap(process: Tracee) {
    process.kill(Signal::SIGKILL);
    process.reap();
}

/// Checks what the machine lacks. The processes that this starts must not inherit the traps.
pub(super) fn diagnose() -> Diagnosis {
    raw::remove_traps();
    Diagnosis::new(Feature::Programs)
}

/// Starts the first process of new namespaces, as a traced child of this thread.
fn start_init() -> Result<Injector, ProcessError> {
    // Any executable will do, because none of its code runs.
    let mut command = Command::new("/proc/self/exe");
    command
        .env_clear()
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .process_group(0);
    raw::trace_from_start(&mut command);
    let parent = command.spawn().map_err(cannot("start a traced process"))?;
    let parent = Tracee(Pid::from_raw(parent.id() as i32));

    let init = clone_into_namespaces(parent);
    kill_and_reap(parent);
    init
}

/// Makes a new traced process create a sibling in new namespaces.
fn clone_into_namespaces(parent: Tracee) -> Result<Injector, ProcessError> {
    parent.wait()?;

    let children = Options::PTRACE_O_TRACECLONE | Options::PTRACE_O_TRACEFORK | Options::PTRACE_O_TRACEVFORK;
    let events = Options::PTRACE_O_TRACEEXEC | Options::PTRACE_O_TRACEEXIT | Options::PTRACE_O_TRACESECCOMP;
    let options = children | events | Options::PTRACE_O_TRACESYSGOOD | Options::PTRACE_O_EXITKILL;
    ptrace::setoptions(parent.0, options).map_err(cannot("trace a process"))?;

    let namespaces = libc::CLONE_NEWUSER | libc::CLONE_NEWPID | libc::CLONE_NEWNS | libc::CLONE_NEWNET;
    let flags = namespaces | libc::CLONE_NEWUTS | libc::CLONE_NEWIPC | libc::CLONE_PARENT | libc::SIGCHLD;
    Injector::new(parent)?
        .clone_process(flags)
        .map_err(cannot("create namespaces"))
}

/// A guard that keeps this thread, and the processes that it starts, on one CPU. Only one of them runs at a time, and a
/// switch is several times faster on the same CPU.
pub struct CpuPin {
    /// The CPUs to restore, unless the thread was already pinned.
    previous: Option<CpuSet>,
}

impl Default for CpuPin {
    fn default() -> CpuPin {
        CpuPin {
            previous: pin_to_current_cpu(),
        }
    }
}

/// Restricts this thread to the CPU on which it runs. Returns its previous CPUs if that has changed them.
fn pin_to_current_cpu() -> Option<CpuSet> {
    let previous = sched_getaffinity(Pid::from_raw(0)).ok()?;

    let mut current = CpuSet::new();
    current.set(sched_getcpu().ok()?).ok()?;
    sched_setaffinity(Pid::from_raw(0), &current).ok()?;
    (previous != current).then_some(previous)
}

impl Drop for CpuPin {
    fn drop(&mut self) {
        if let Some(previous) = &self.previous {
            // The affinity affects only the speed.
            let _ = sched_setaffinity(Pid::from_raw(0), previous);
        }
    }
}
