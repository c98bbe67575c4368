//! Keeps the real machine from affecting a run, through the number of system calls or through their results.

use super::{Call, Fd, Outcome, Ptr, SUCCESS, SyscallResult, decode, match_call};
use crate::ProcessError;
use crate::error::cannot;
use crate::fixed_paths::FixedPaths;
use crate::linux::descriptor::Descriptor;
use crate::linux::hardware::KERNEL_RELEASE;
use crate::linux::thread::{SyscallError, Thread};
use nix::errno::Errno;
use nix::libc;
use schism_sim::host::SimStateAccess;
use schism_trace::rng;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use syscalls::Sysno;

/// The length to which the path of an executable is padded. It is the most that fits into Go's first buffer.
const EXECUTABLE_PATH_BYTES: usize = 127;

// The fields `d_off`, `d_reclen` and `d_name` of `struct linux_dirent64`.
const ENTRY_POSITION: std::ops::Range<usize> = 8..16;
const ENTRY_LENGTH: std::ops::Range<usize> = 16..18;
const ENTRY_NAME: std::ops::RangeFrom<usize> = 19..;

/// Splits the result of `getdents64` into its entries.
fn split_entries(mut bytes: &[u8]) -> Vec<&[u8]> {
    let mut entries = Vec::new();
    while let Some(&[low, high]) = bytes.get(ENTRY_LENGTH) {
        let (entry, rest) = bytes.split_at(u16::from_le_bytes([low, high]).into());
        entries.push(entry);
        bytes = rest;
    }
    entries
}

fn entry_name(entry: &[u8]) -> &[u8] {
    entry[ENTRY_NAME].split(|byte| *byte == 0).next().unwrap_or_default()
}

/// Returns a key that puts `.` and `..` first, and the other entries in the order of the hashes of their names.
fn listing_order(entry: &[u8]) -> u64 {
    match entry_name(entry) {
        b"." => 1,
        b".." => 2,
        name => rng::hash_bytes(0, name),
    }
}

impl Thread {
    /// Returns `true` if the number of such calls depends on the machine, as when a loader searches for a library. They
    /// must therefore take no time and no random number.
    pub(super) fn is_lookup(&self, call: Call) -> bool {
        let is_machine_file = |fd| matches!(self.process.descriptor(fd), Some(Descriptor::MachineFile));
        let path = |dir_fd, name| self.absolute_path(dir_fd, &self.tracee.read_path(name).ok()?);
        let sandbox = &self.machine.sandbox;
        // A search path may include `/tmp`, or a directory in it that has not been imported yet.
        let is_searched = |path: PathBuf| {
            sandbox.is_machine_path(&path) || (sandbox.is_temporary(&path) && !sandbox.is_in_data_dir(&path))
        };
        let is_on_machine = |dir_fd, name| path(dir_fd, name).is_some_and(is_searched);
        let is_outside_data_dir = |dir_fd, name| path(dir_fd, name).is_some_and(|path| !sandbox.is_in_data_dir(&path));

        match_call!(call, {
            open(name: Ptr) | creat(name: Ptr) | inotify_add_watch(_fd: Fd, name: Ptr) =>
                is_on_machine(libc::AT_FDCWD, name),
            openat(dir_fd: Fd, name: Ptr) => is_on_machine(dir_fd, name),
            stat(name: Ptr) | lstat(name: Ptr) => is_outside_data_dir(libc::AT_FDCWD, name),
            newfstatat(dir_fd: Fd, name: Ptr) | statx(dir_fd: Fd, name: Ptr) => {
                // With an empty name, the call concerns `dir_fd` itself.
                let has_name = self.tracee.read::<u8>(name).is_ok_and(|first| first != 0);
                if has_name { is_outside_data_dir(dir_fd, name) } else { is_machine_file(dir_fd) }
            },
            read(fd: Fd) | readv(fd: Fd) | fstat(fd: Fd) | ioctl(fd: Fd) | fcntl(fd: Fd) | dup(fd: Fd)
            | close(fd: Fd) => is_machine_file(fd),
            // `execvp` tries each directory of `$PATH`, and `qsort` calls `sysinfo` for its first long list.
            execve() | sysinfo() | getdents64() | uname() | getrlimit() | setrlimit() | prlimit64() => true,
            access() | faccessat() | faccessat2() | chdir() | readlink() => true,
            _ => false,
        })
    }

    /// Makes the file that `call` looks up available, if it is installed below the machine's `/tmp`.
    pub(super) fn import_named_file(&self, call: Call) -> Result<(), ProcessError> {
        let (dir_fd, name, flags) = match_call!(call, {
            open(name: Ptr, flags: i32) => (libc::AT_FDCWD, name, flags),
            openat(dir_fd: Fd, name: Ptr, flags: i32) => (dir_fd, name, flags),
            stat(name: Ptr) | lstat(name: Ptr) | access(name: Ptr) | readlink(name: Ptr) | chdir(name: Ptr)
            | execve(name: Ptr) | inotify_add_watch(_fd: Fd, name: Ptr) => (libc::AT_FDCWD, name, libc::O_RDONLY),
            newfstatat(dir_fd: Fd, name: Ptr) | faccessat(dir_fd: Fd, name: Ptr) | faccessat2(dir_fd: Fd, name: Ptr)
            | readlinkat(dir_fd: Fd, name: Ptr) | execveat(dir_fd: Fd, name: Ptr) => (dir_fd, name, libc::O_RDONLY),
            _ => return Ok(()),
        });
        if flags & (libc::O_ACCMODE | libc::O_CREAT) != libc::O_RDONLY {
            return Ok(());
        }

        // The kernel reports an invalid argument.
        let name = self.tracee.read_path(name).ok().filter(|name| !name.is_empty());
        let Some(path) = name.and_then(|name| self.absolute_path(dir_fd, &name)) else {
            return Ok(());
        };

        let sandbox = &self.machine.sandbox;
        let result = match call.number {
            Sysno::execve | Sysno::execveat => sandbox.import_program(&path),
            _ => sandbox.import_path(&path).map(drop),
        };
        result.map_err(cannot("provide software that is installed below /tmp"))
    }

    /// Returns `path` relative to the directory `dir_fd`, without resolving its links.
    pub(super) fn absolute_path(&self, dir_fd: Fd, path: &str) -> Option<PathBuf> {
        let dir = match dir_fd {
            _ if path.starts_with('/') => return Some(path.into()),
            libc::AT_FDCWD => "cwd".to_owned(),
            fd => format!("fd/{fd}"),
        };
        Some(self.tracee.proc_path(&dir).read_link().ok()?.join(path))
    }

    /// Handles `readlink`, with which a program finds its executable. The length of that path affects the heap, and with
    /// it the later calls of a runtime such as Go's, so it is padded with leading slashes. A fixed path would break the
    /// programs that derive their installation directory from it.
    pub(super) fn read_executable_link(&self, link: Ptr, buffer: Ptr, capacity: i32) -> SyscallResult {
        if capacity < EXECUTABLE_PATH_BYTES as i32 || self.tracee.read_path(link).as_deref() != Ok("/proc/self/exe") {
            return Ok(Outcome::Passthrough);
        }

        let executable = self.short_executable_path().map_err(cannot("identify a program"))?;
        let executable = executable.as_os_str().as_bytes();
        let mut path = vec![b'/'; EXECUTABLE_PATH_BYTES.saturating_sub(executable.len())];
        path.extend(executable);
        path.truncate(capacity as usize);

        self.tracee.write_slice(buffer, &path)?;
        Ok(Outcome::Return(path.len() as u64))
    }

    /// Returns a path of the thread's executable that is, if possible, at most [`EXECUTABLE_PATH_BYTES`] long.
    fn short_executable_path(&self) -> std::io::Result<PathBuf> {
        let real = self.tracee.proc_path("exe").read_link()?;
        if real.as_os_str().len() <= EXECUTABLE_PATH_BYTES {
            return Ok(real);
        }

        let mut paths = FixedPaths::default();
        let short = paths.shorten(&real, EXECUTABLE_PATH_BYTES);
        self.machine.sandbox.provide(&paths)?;
        Ok(short)
    }

    /// Handles `getdents64`. The order of a real file system depends on its type and history, so the entries of each
    /// call are sorted by the hash of their names, as on ext4. Imported entries of the machine are left out.
    pub(super) fn list_directory(&self, call: Call) -> SyscallResult {
        decode!(call, fd: Fd, buffer: Ptr);
        let length = self.execute_call(call)?;
        let bytes = self.tracee.read_slice::<u8>(buffer, length as usize)?;
        let mut entries = split_entries(&bytes);

        let sandbox = &self.machine.sandbox;
        if sandbox.has_imports()
            && !entries.is_empty()
            && let Some(dir) = self.absolute_path(fd, "")
        {
            entries.retain(|entry| !sandbox.is_imported(&dir.join(OsStr::from_bytes(entry_name(entry)))));
            // An empty result would mean the end of the directory.
            if entries.is_empty() {
                return Ok(Outcome::Retry);
            }
        }

        let mut sorted: Vec<Vec<u8>> = entries.iter().map(|entry| entry.to_vec()).collect();
        sorted.sort_by_cached_key(|entry| listing_order(entry));
        // The position in the last entry must still be that of the next call.
        for (entry, real) in sorted.iter_mut().zip(entries) {
            entry[ENTRY_POSITION].copy_from_slice(&real[ENTRY_POSITION]);
        }

        let listing = sorted.concat();
        self.tracee.write_slice(buffer, &listing)?;
        Ok(Outcome::Return(listing.len() as u64))
    }

    pub(super) fn uname(&self, address: Ptr) -> SyscallResult {
        let host = &self.machine.host;
        let hostname = host
            .sim_state()
            .with_active_faults(|active| active.topology().dns_name(host.id()).to_owned());

        let fields = ["Linux", hostname.as_str(), KERNEL_RELEASE, "#1 SMP", "x86_64", "(none)"];
        // Each field of `struct utsname` has 65 bytes.
        let padded = fields.map(|field| format!("{field:\0<65}")).concat();
        self.tracee.write_slice(address, padded.as_bytes())?;
        SUCCESS
    }

    /// Gets and sets a resource limit of the calling process. Either address may be null.
    pub(super) fn resource_limit(&self, resource: u32, new: Ptr, old: Ptr) -> SyscallResult {
        let mut limits = self.process.limits.get();
        let previous = *limits.get(resource as usize).ok_or(Errno::EINVAL)?;

        if let Some([soft, hard]) = self.tracee.read_optional::<[u64; 2]>(new)? {
            let [_, previous_hard] = previous;
            if soft > hard {
                return Err(Errno::EINVAL.into());
            }
            if hard > previous_hard {
                return Err(Errno::EPERM.into());
            }

            match self.execute(Sysno::setrlimit, &[resource.into(), new]) {
                // The kernel refuses if the real user's hard limit is lower. That stays in force, but the program sees
                // the limit that it requested on every machine.
                Ok(_) | Err(SyscallError::Errno(_)) => limits[resource as usize] = [soft, hard],
                Err(error) => return Err(error),
            }
        }

        self.process.limits.set(limits);
        self.tracee.write_optional(old, previous)?;
        SUCCESS
    }
}
