//! Files. The kernel implements them, and the simulator replaces what would differ between runs.

use super::{Call, Fd, Outcome, Ptr, SUCCESS, SyscallResult, decode, match_call};
use crate::error::cannot;
use crate::linux::descriptor::Descriptor;
use crate::linux::file_times::special_file;
use crate::linux::sandbox::without_alias;
use crate::linux::thread::{SyscallError, Thread, Wait};
use crate::linux::{proc_files, remedies, socket_table};
use nix::errno::Errno;
use nix::libc;
use schism_sim::host::unsupported_calls::CallTreatment;
use schism_trace::EventKind;
use std::fs::Metadata;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;
use std::time::Duration;
use syscalls::Sysno;

/// The entries of a process's directory in `/proc` that do not depend on the load of the machine.
const STABLE_PROC_ENTRIES: [&str; 9] = [
    "maps",
    "exe",
    "fd",
    "cmdline",
    "comm",
    "environ",
    "uid_map",
    "gid_map",
    "setgroups",
];
/// The file that briefly holds the contents of a file in `/proc`, until the program has opened it.
const PROC_COPY: &str = "/dev/shm/.proc";
/// The alignment that `O_DIRECT` requires, in bytes.
const SECTOR_BYTES: u64 = 512;
/// The interval between attempts to lock a file.
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(10);
/// The duration of a sync that fails. It is short even on a slow disk, as an error excuses only a prompt panic.
const FAILED_SYNC_LATENCY: Duration = Duration::from_millis(1);
/// The device numbers of `/dev/random` and `/dev/urandom`.
const RANDOM_DEVICES: [u64; 2] = [libc::makedev(1, 8), libc::makedev(1, 9)];

/// Returns the entry in a thread's directory in `/proc` that leads to `path`, which may be relative to `dir_fd`.
pub(super) fn proc_entry(dir_fd: Fd, path: &str) -> String {
    match dir_fd {
        _ if path.starts_with('/') => format!("root{}", without_alias(Path::new(path)).display()),
        libc::AT_FDCWD => format!("cwd/{path}"),
        fd => format!("fd/{fd}/{path}"),
    }
}

/// Returns `true` if programs may see the real `entry` of `/proc`.
fn is_stable_proc_entry(entry: &str) -> bool {
    let is_directory = |part: &str| ["self", "task"].contains(&part) || part.bytes().all(|byte| byte.is_ascii_digit());
    entry.split('/').all(is_directory) || entry.split('/').any(|part| STABLE_PROC_ENTRIES.contains(&part))
}

/// Returns the descriptor of the calling process that a path such as `/dev/stdout` names.
fn named_descriptor(path: &str) -> Option<Fd> {
    match path {
        "/dev/stdin" => Some(0),
        "/dev/stdout" => Some(1),
        "/dev/stderr" => Some(2),
        path => ["/dev/fd/", "/proc/self/fd/"]
            .iter()
            .find_map(|dir| path.strip_prefix(dir)?.parse().ok()),
    }
}

fn is_random_device(file: &Metadata) -> bool {
    file.file_type().is_char_device() && RANDOM_DEVICES.contains(&file.rdev())
}

impl Thread {
    /// Handles the calls that open a file. The kernel does so alone only if the file needs no simulation or tracking.
    pub(super) fn open(&self, call: Call) -> SyscallResult {
        let (dir_fd, path_address, flags, mode) = match_call!(call, {
            open(path: Ptr, flags: i32, mode: u64) => (libc::AT_FDCWD, path, flags, mode),
            openat(dir_fd: Fd, path: Ptr, flags: i32, mode: u64) => (dir_fd, path, flags, mode),
            creat(path: Ptr, mode: u64) => (libc::AT_FDCWD, path, libc::O_WRONLY | libc::O_CREAT | libc::O_TRUNC, mode),
        });
        let path = self.tracee.read_path(path_address)?;
        let absolute = self.absolute_path(dir_fd, &path);

        let in_proc = absolute.as_ref().and_then(|path| path.strip_prefix("/proc").ok());
        if let Some(entry) = in_proc.and_then(Path::to_str) {
            if let Some(contents) = self.simulated_proc_file(entry) {
                return self.open_copy(&contents, flags);
            }
            if !is_stable_proc_entry(entry) {
                let name = self.name_with(format_args!("/proc/{entry}"));
                self.note_routine_call(CallTreatment::RefusedWithFallback, &name, remedies::HIDDEN_PROC_FILE);
                return Err(Errno::ENOENT.into());
            }
        }

        // A path such as `/dev/stdout` may name a simulated descriptor.
        if let Some(fd) = named_descriptor(&path)
            && self.process.file(fd).is_some()
        {
            return self.open_duplicate(fd, flags);
        }

        let target = self.tracee.proc_path(&proc_entry(dir_fd, &path)).metadata().ok();
        // Programs cannot create named pipes, so this one belongs to the machine. A read-only mount does not protect it.
        if target.as_ref().is_some_and(|target| target.file_type().is_fifo()) {
            return Err(Errno::EACCES.into());
        }
        if target.as_ref().is_some_and(is_random_device) {
            return self.open_random_device(call);
        }
        if flags & libc::O_ACCMODE != libc::O_RDONLY {
            let is_data = absolute.is_some_and(|path| self.machine.sandbox.is_in_data_dir(&path));
            if is_data && self.process.output.syncs_writes {
                let flags = flags | libc::O_DSYNC;
                let fd = self.execute(Sysno::openat, &[dir_fd as u64, path_address, flags as u64, mode])?;
                return self.track_writable(fd as Fd, flags);
            }
            return self.track_writable(self.execute_call(call)? as Fd, flags);
        }

        match absolute {
            Some(path) if self.machine.sandbox.is_machine_path(&path) => self.open_machine_file(call, &path, target),
            _ => Ok(Outcome::Passthrough),
        }
    }

    fn simulated_proc_file(&self, entry: &str) -> Option<String> {
        proc_files::contents(entry, &self.machine.clock, &self.process, self.tracee)
            .or_else(|| socket_table::contents(entry, &self.machine))
    }

    fn open_duplicate(&self, fd: Fd, flags: i32) -> SyscallResult {
        let command = if flags & libc::O_CLOEXEC != 0 {
            libc::F_DUPFD_CLOEXEC
        } else {
            libc::F_DUPFD
        };
        let copy = self.execute(Sysno::fcntl, &[fd as u64, command as u64])?;
        self.finish_duplicate(fd, copy)
    }

    fn open_random_device(&self, call: Call) -> SyscallResult {
        let fd = self.execute_call(call)? as Fd;
        self.process.set_descriptor(fd, Some(Descriptor::Random));
        Ok(Outcome::Return(fd as u64))
    }

    /// Ends a call that has opened `fd` for writing.
    fn track_writable(&self, fd: Fd, flags: i32) -> SyscallResult {
        let inode = self.memory_file(&format!("fd/{fd}")).map(|metadata| metadata.ino());
        self.process
            .set_descriptor(fd, Some(Descriptor::Writable { inode, flags }));

        if flags & libc::O_TRUNC != 0 || flags & libc::O_EXCL != 0 {
            self.touch(fd);
        }
        Ok(Outcome::Return(fd as u64))
    }

    /// Opens the machine's file at `path` for reading, and records it as an input of the run.
    fn open_machine_file(&self, call: Call, path: &Path, metadata: Option<Metadata>) -> SyscallResult {
        let fd = self.execute_call(call)? as Fd;
        self.process.set_descriptor(fd, Some(Descriptor::MachineFile));

        // The simulator provides some files, such as `/etc/hosts`.
        if metadata.is_some_and(|file| file.is_file() && !self.machine.file_times.is_in_memory(&file))
            && let Ok(resolved) = self.tracee.proc_path(&format!("fd/{fd}")).read_link()
        {
            self.machine.record_file(path, &resolved);
        }
        Ok(Outcome::Return(fd as u64))
    }

    /// Ends the current call by opening a file with these contents.
    fn open_copy(&self, contents: &str, flags: i32) -> SyscallResult {
        let path = self.machine.sandbox.outside_path(PROC_COPY);
        std::fs::write(&path, contents).map_err(cannot("create a file"))?;
        let open = |name| self.execute(Sysno::open, &[name, (flags & libc::O_CLOEXEC) as u64]);
        let result = self.with_scratch(format!("{PROC_COPY}\0").as_bytes(), open);
        std::fs::remove_file(&path).map_err(cannot("remove a file"))?;
        result.map(Outcome::Return)
    }

    /// Returns the metadata of the file at an entry of the thread in `/proc`, if it is in the sandbox's memory.
    fn memory_file(&self, entry: &str) -> Option<Metadata> {
        let metadata = self.tracee.proc_path(entry).metadata().ok()?;
        self.machine.file_times.is_in_memory(&metadata).then_some(metadata)
    }

    /// Sets the modification time of a file in memory. The simulated disk keeps its own times.
    pub(super) fn touch(&self, fd: Fd) {
        if let Some(Descriptor::Writable { inode: Some(inode), .. }) = self.process.descriptor(fd) {
            self.machine
                .file_times
                .set_modified(inode, self.machine.clock.read(libc::CLOCK_REALTIME));
        }
    }

    /// Handles a call that sets the times of a file, and records the modification time of a file in memory.
    pub(super) fn set_times(&self, call: Call) -> SyscallResult {
        let (dir_fd, path, times, flags) = match_call!(call, {
            utime(path: Ptr, times: Ptr) | utimes(path: Ptr, times: Ptr) => (libc::AT_FDCWD, path, times, 0),
            utimensat(dir_fd: Fd, path: Ptr, times: Ptr, flags: i32) => (dir_fd, path, times, flags),
        });
        let path = if path == 0 {
            String::new()
        } else {
            self.tracee.read_path(path)?
        };
        let path = self.tracee.proc_path(proc_entry(dir_fd, &path).trim_end_matches('/'));
        self.execute_call(call)?;

        let file_times = &self.machine.file_times;
        let file = if flags & libc::AT_SYMLINK_NOFOLLOW == 0 {
            path.metadata()
        } else {
            path.symlink_metadata()
        };
        let Some(file) = file.ok().filter(|file| file_times.is_in_memory(file)) else {
            return SUCCESS;
        };

        let now = self.machine.clock.read(libc::CLOCK_REALTIME);
        let explicit = Duration::new(file.mtime().max(0) as u64, file.mtime_nsec() as u32);
        let modified = match call.number {
            _ if times == 0 => now,
            Sysno::utimensat => match self.tracee.read::<[i64; 4]>(times)? {
                [.., libc::UTIME_OMIT] => return SUCCESS,
                [.., libc::UTIME_NOW] => now,
                _ => explicit,
            },
            _ => explicit,
        };
        file_times.set_modified(file.ino(), modified);
        SUCCESS
    }

    /// Handles a write to a file of the kernel. It passes through, unless it reports assertions, violates the alignment
    /// of `O_DIRECT`, or must be synced.
    pub(super) async fn write_file(&mut self, call: Call) -> SyscallResult {
        decode!(call, fd: Fd);
        let requests_sync = match_call!(call, {
            pwritev2(_fd: Fd, _iov: Ptr, _count: u64, _offset: u64, _offset_high: u64, write_flags: i32) =>
                write_flags & (libc::RWF_DSYNC | libc::RWF_SYNC) != 0,
            _ => false,
        });
        let is_unaligned = match_call!(call, {
            write(_fd: Fd, _buffer: Ptr, length: u64) => !length.is_multiple_of(SECTOR_BYTES),
            pwrite64(_fd: Fd, _buffer: Ptr, length: u64, offset: u64) =>
                !length.is_multiple_of(SECTOR_BYTES) || !offset.is_multiple_of(SECTOR_BYTES),
            _ => false,
        });

        self.touch(fd);
        match self.process.descriptor(fd) {
            Some(Descriptor::Writable { inode, .. }) if inode == Some(self.machine.assertions.inode) => {
                let written = self.execute_call(call)?;
                self.machine.assertions.drain(&self.machine.host)?;
                Ok(Outcome::Return(written))
            }
            Some(Descriptor::Writable { flags, .. }) if flags & libc::O_DIRECT != 0 && is_unaligned => {
                Err(Errno::EINVAL.into())
            }
            Some(Descriptor::Writable { .. }) if requests_sync || self.is_synchronous(fd) => self.sync(call).await,
            _ => Ok(Outcome::Passthrough),
        }
    }

    /// Records a rename, which often commits a snapshot or a configuration, so that a fault can follow it.
    pub(super) fn rename(&self) -> SyscallResult {
        self.machine.host.record(EventKind::Rename);
        Ok(Outcome::Passthrough)
    }

    pub(super) fn resize(&self, call: Call) -> SyscallResult {
        decode!(call, fd: Fd, mode: i32, offset: u64, length: u64);
        self.touch(fd);

        // Databases preallocate far more than they use, so a file in memory only gets its new length.
        let is_preallocation = call.number == Sysno::fallocate && mode & !libc::FALLOC_FL_KEEP_SIZE == 0;
        let is_valid_range = (offset as i64) >= 0 && (length as i64) > 0;
        let is_writable = matches!(self.process.descriptor(fd), Some(Descriptor::Writable { .. }));
        if !is_preallocation || !is_valid_range || !is_writable {
            return Ok(Outcome::Passthrough);
        }
        let Some(metadata) = self.memory_file(&format!("fd/{fd}")) else {
            return Ok(Outcome::Passthrough);
        };

        let end = offset.saturating_add(length);
        if mode == 0 && end > metadata.len() {
            self.execute(Sysno::ftruncate, &[fd as u64, end])?;
        }
        SUCCESS
    }

    /// Returns whether `fd` was opened with `O_SYNC` or `O_DSYNC`.
    pub(super) fn is_synchronous(&self, fd: Fd) -> bool {
        matches!(self.process.descriptor(fd), Some(Descriptor::Writable { flags, .. }) if flags & libc::O_DSYNC != 0)
    }

    /// Performs a call that makes data durable. That happens only after the disk's latency, so the power can fail
    /// first. What other threads write meanwhile is not covered.
    pub(super) async fn sync(&mut self, call: Call) -> SyscallResult {
        decode!(call, _address: Ptr, _length: usize, flags: i32);
        if call.number == Sysno::msync && flags & libc::MS_SYNC == 0 {
            return Ok(Outcome::Passthrough);
        }

        let host = &self.machine.host;
        let (result, finish) = host.start_syncs(|| self.execute_sync(call));
        if let Err(SyscallError::Errno(_)) = result {
            tokio::time::sleep(FAILED_SYNC_LATENCY).await;
        }
        let result = result?;

        tokio::time::sleep(host.disk_latency()).await;
        finish();
        host.record(EventKind::Sync { writes: 1 });
        Ok(Outcome::Return(result))
    }

    fn execute_sync(&self, call: Call) -> Result<u64, SyscallError> {
        decode!(call, fd: Fd);
        let is_in_memory = matches!(
            self.process.descriptor(fd),
            Some(Descriptor::Writable { inode: Some(_), .. })
        );

        match call.number {
            // The kernel would sync the real disks instead.
            Sysno::sync => self.sync_data_dir(None),
            Sysno::syncfs => self.sync_data_dir(Some(fd)),
            // A file in memory has nothing to sync.
            Sysno::fsync | Sysno::fdatasync if is_in_memory => Ok(0),
            _ => self.execute_call(call),
        }
    }

    /// Syncs the data directory, unless `fd` is on another file system. Without `fd`, it hides errors, like sync(2).
    fn sync_data_dir(&self, fd: Option<Fd>) -> Result<u64, SyscallError> {
        if let Some(fd) = fd {
            let link = self.tracee.proc_path(&format!("fd/{fd}"));
            let path = link.read_link().map_err(|_| Errno::EBADF)?;
            if !self.machine.sandbox.is_in_data_dir(&path) {
                return Ok(0);
            }
        }
        if !self.machine.has_simulated_disk {
            return Ok(0);
        }

        let sync = || -> std::io::Result<bool> {
            self.machine.sandbox.write_back()?;
            Ok(self.machine.host.sync_data_dir())
        };
        let has_succeeded = self.with_disk(sync).map_err(cannot("sync the data directory"))?;
        if has_succeeded || fd.is_none() {
            Ok(0)
        } else {
            Err(Errno::EIO.into())
        }
    }

    /// Performs a call that locks a file. `nonblocking` is the variant of its command that does not wait.
    pub(super) async fn lock_file(&mut self, call: Call, nonblocking: i32, lock: Ptr) -> SyscallResult {
        decode!(call, fd: Fd, command: i32);
        match self.execute(call.number, &[fd as u64, nonblocking as u64, lock]) {
            Err(SyscallError::Errno(Errno::EAGAIN | Errno::EACCES)) if command != nonblocking => {
                let wait = Wait {
                    is_restartable: true,
                    ..Wait::until(self.deadline_after(Some(LOCK_RETRY_INTERVAL)))
                };
                self.idle(wait).await?;
                Ok(Outcome::Retry)
            }
            result => result.map(Outcome::Return),
        }
    }

    /// Handles the `stat` calls. Unless the file is simulated, the kernel's answer is made the same in every run.
    pub(super) fn stat(&self, call: Call) -> SyscallResult {
        let (simulated, address) = match_call!(call, {
            stat(path: Ptr, status: Ptr) => (self.linked_file(libc::AT_FDCWD, path), status),
            lstat(_path: Ptr, status: Ptr) => (None, status),
            fstat(fd: Fd, status: Ptr) => (self.process.file(fd), status),
            newfstatat(dir_fd: Fd, path: Ptr, status: Ptr, flags: i32) => {
                let has_path = self.tracee.read_optional::<u8>(path)?.is_some_and(|first| first != 0);
                // Without the flag, the kernel rejects a null path with `EFAULT` and an empty one with `ENOENT`. Rust's
                // standard library relies on the former when it tests for `statx`.
                if !has_path && flags & libc::AT_EMPTY_PATH != 0 {
                    (self.process.file(dir_fd), status)
                } else if flags & libc::AT_SYMLINK_NOFOLLOW == 0 {
                    (self.linked_file(dir_fd, path), status)
                } else {
                    (None, status)
                }
            },
        });

        let stat = match simulated {
            Some(file) => special_file(file.object.mode(), file.inode),
            None => {
                self.execute_call(call)?;
                let mut stat = self.tracee.read(address)?;
                self.machine
                    .file_times
                    .normalize(&mut stat, self.process.credentials.get());
                stat
            }
        };

        self.tracee.write(address, stat)?;
        SUCCESS
    }
}
