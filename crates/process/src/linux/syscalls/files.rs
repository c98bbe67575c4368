//! Files. The kernel implements them, and the simulator replaces what would differ between runs.

use super::{Call, Fd, Outcome, Ptr, SUCCESS, SyscallResult, decode, match_call};
use crate::DATA_DIR;
use crate::error::cannot;
use crate::linux::descriptor::Descriptor;
use crate::linux::file_times::special_file;
use crate::linux::input_files::is_machine_path;
use crate::linux::thread::{SyscallError, Thread, Wait};
use crate::linux::{proc_files, socket_table};
use nix::errno::Errno;
use nix::libc;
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
/// The interval between attempts to lock a file, in nanoseconds.
const LOCK_RETRY_NS: u64 = 10_000_000;
/// The duration of a sync that fails. It is short even on a slow disk, as an error excuses only a prompt panic.
const FAILED_SYNC_LATENCY: Duration = Duration::from_millis(1);
/// The device numbers of `/dev/random` and `/dev/urandom`.
const RANDOM_DEVICES: [u64; 2] = [libc::makedev(1, 8), libc::makedev(1, 9)];

/// Returns the entry in a thread's directory in `/proc` that leads to `path`, which may be relative to `dir_fd`.
pub(super) fn proc_entry(dir_fd: Fd, path: &str) -> String {
    match dir_fd {
        _ if path.starts_with('/') => format!("root{path}"),
        libc::AT_FDCWD => format!("cwd/{path}"),
        fd => format!("fd/{fd}/{path}"),
    }
}

impl Thread {
    pub(super) fn open(&self, call: Call) -> SyscallResult {
        let (dir_fd, path, flags) = match_call!(call, {
            open(path: Ptr, flags: i32) => (libc::AT_FDCWD, path, flags),
            openat(dir_fd: Fd, path: Ptr, flags: i32) => (dir_fd, path, flags),
            creat(path: Ptr) => (libc::AT_FDCWD, path, libc::O_WRONLY | libc::O_CREAT | libc::O_TRUNC),
        });
        let path = self.tracee.read_path(path)?;
        let absolute = self.absolute_path(dir_fd, &path);
        if let Some(entry) = absolute
            .as_ref()
            .and_then(|path| path.strip_prefix("/proc").ok()?.to_str())
        {
            let contents = proc_files::contents(entry, &self.machine.clock, &self.process, self.tracee);
            if let Some(contents) = contents.or_else(|| socket_table::contents(entry, &self.machine)) {
                return self.open_copy(&contents, flags);
            }
            let is_directory =
                |part: &str| ["self", "task"].contains(&part) || part.bytes().all(|byte| byte.is_ascii_digit());
            if !entry.split('/').all(is_directory) && !entry.split('/').any(|part| STABLE_PROC_ENTRIES.contains(&part))
            {
                return Err(Errno::ENOENT.into());
            }
        }
        let own_fd = match path.as_str() {
            "/dev/stdin" => Some(0),
            "/dev/stdout" => Some(1),
            "/dev/stderr" => Some(2),
            path => ["/dev/fd/", "/proc/self/fd/"]
                .iter()
                .find_map(|dir| path.strip_prefix(dir)?.parse().ok()),
        };
        if let Some(fd) = own_fd.filter(|fd| self.process.file(*fd).is_some()) {
            let command = if flags & libc::O_CLOEXEC != 0 {
                libc::F_DUPFD_CLOEXEC
            } else {
                libc::F_DUPFD
            };
            return self.finish_duplicate(fd, self.execute(Sysno::fcntl, &[fd as u64, command as u64])?);
        }
        let target = self.tracee.proc_path(&proc_entry(dir_fd, &path)).metadata().ok();
        // Programs cannot create named pipes, so this one belongs to the machine. A read-only mount does not protect it.
        if target.as_ref().is_some_and(|target| target.file_type().is_fifo()) {
            return Err(Errno::EACCES.into());
        }
        let is_random = (target.as_ref())
            .is_some_and(|target| target.file_type().is_char_device() && RANDOM_DEVICES.contains(&target.rdev()));
        if !is_random && flags & libc::O_ACCMODE == libc::O_RDONLY {
            return match absolute.filter(|path| is_machine_path(path)) {
                Some(path) => self.open_machine_file(call, &path, target),
                None => Ok(Outcome::Passthrough),
            };
        }
        let fd = self.execute_call(call)? as Fd;
        let descriptor = if is_random {
            Descriptor::Random
        } else {
            self.describe_writable(fd, flags)
        };
        self.process.set_descriptor(fd, Some(descriptor));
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

    fn describe_writable(&self, fd: Fd, flags: i32) -> Descriptor {
        let inode = self.memory_file(&format!("fd/{fd}")).map(|metadata| metadata.ino());
        Descriptor::Writable { inode, flags }
    }

    /// Sets the modification time of a file in memory. The simulated disk keeps its own times.
    pub(super) fn touch(&self, fd: Fd) {
        if let Some(Descriptor::Writable { inode: Some(inode), .. }) = self.process.descriptor(fd) {
            self.machine
                .file_times
                .set_modified(inode, self.machine.clock.read(libc::CLOCK_REALTIME));
        }
    }

    /// Handles a call that sets the times of a file. The kernel keeps an explicit time, but would use the real clock
    /// for the current one.
    pub(super) fn set_times(&self, dir_fd: Fd, path: Ptr) -> SyscallResult {
        let path = if path == 0 {
            String::new()
        } else {
            self.tracee.read_path(path)?
        };
        if let Some(file) = self.memory_file(proc_entry(dir_fd, &path).trim_end_matches('/')) {
            self.machine
                .file_times
                .set_modified(file.ino(), self.machine.clock.read(libc::CLOCK_REALTIME));
        }
        Ok(Outcome::Passthrough)
    }

    pub(super) async fn write_file(&mut self, call: Call) -> SyscallResult {
        decode!(call, fd: Fd, _buffer: Ptr, length: u64, offset: u64, _offset_high: u64, flags: i32);
        let is_synced = call.number == Sysno::pwritev2 && flags & (libc::RWF_DSYNC | libc::RWF_SYNC) != 0;
        let is_unaligned = match call.number {
            Sysno::write => !length.is_multiple_of(SECTOR_BYTES),
            Sysno::pwrite64 => !(length | offset).is_multiple_of(SECTOR_BYTES),
            _ => false,
        };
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
            Some(Descriptor::Writable { .. }) if is_synced || self.is_synchronous(fd) => self.sync(call).await,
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
        let Some(metadata) = is_preallocation
            .then(|| self.memory_file(&format!("fd/{fd}")))
            .flatten()
        else {
            return Ok(Outcome::Passthrough);
        };
        match offset.saturating_add(length) {
            end if mode == 0 && end > metadata.len() => self.execute(Sysno::ftruncate, &[fd as u64, end]).and(SUCCESS),
            _ => SUCCESS,
        }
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
        decode!(call, fd: Fd);
        let host = &self.machine.host;
        let (result, finish) = host.start_syncs(|| match call.number {
            // The kernel would sync the real disks instead.
            Sysno::sync | Sysno::syncfs => self.sync_data_dir((call.number == Sysno::syncfs).then_some(fd)),
            // A file in memory has nothing to sync.
            Sysno::fsync | Sysno::fdatasync
                if matches!(
                    self.process.descriptor(fd),
                    Some(Descriptor::Writable { inode: Some(_), .. })
                ) =>
            {
                Ok(0)
            }
            _ => self.execute_call(call),
        });
        if let Err(SyscallError::Errno(_)) = result {
            tokio::time::sleep(FAILED_SYNC_LATENCY).await;
        }
        let result = result?;
        tokio::time::sleep(host.disk_latency()).await;
        finish();
        host.record(EventKind::Sync { writes: 1 });
        Ok(Outcome::Return(result))
    }

    /// Syncs the data directory, unless `fd` is on another file system. Without `fd`, it hides errors, like sync(2).
    fn sync_data_dir(&self, fd: Option<Fd>) -> Result<u64, SyscallError> {
        let path = fd
            .map(|fd| {
                self.tracee
                    .proc_path(&format!("fd/{fd}"))
                    .read_link()
                    .map_err(|_| Errno::EBADF)
            })
            .transpose()?;
        if !self.machine.has_simulated_disk || path.is_some_and(|path| !path.starts_with(DATA_DIR)) {
            return Ok(0);
        }
        let sync = || {
            self.machine
                .sandbox
                .write_back()
                .map(|()| self.machine.host.sync_data_dir())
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
                    ..Wait::until(self.deadline_after(Some(LOCK_RETRY_NS)))
                };
                self.block(wait, |_| None::<()>).await.and(Ok(Outcome::Retry))
            }
            result => result.map(Outcome::Return),
        }
    }

    pub(super) fn stat(&self, call: Call) -> SyscallResult {
        let is_empty = |path| {
            self.tracee
                .read_optional::<u8>(path)
                .map(|first| first.is_none_or(|byte| byte == 0))
        };
        let (fd, address) = match_call!(call, {
            stat(_path: Ptr, status: Ptr) | lstat(_path: Ptr, status: Ptr) => (None, status),
            fstat(fd: Fd, status: Ptr) => (Some(fd), status),
            newfstatat(dir_fd: Fd, path: Ptr, status: Ptr) => (is_empty(path)?.then_some(dir_fd), status),
        });
        let stat = match fd.and_then(|fd| self.process.file(fd)) {
            Some(file) => special_file(if file.object.is_socket() {
                libc::S_IFSOCK
            } else {
                libc::S_IFIFO
            }),
            None => {
                self.execute_call(call)?;
                let mut stat = self.tracee.read(address)?;
                self.machine.file_times.normalize(
                    &mut stat,
                    self.process.credentials.get().map(|ids| ids.map(|[_, id, _]| id)),
                );
                stat
            }
        };
        self.tracee.write(address, stat)?;
        SUCCESS
    }
}
