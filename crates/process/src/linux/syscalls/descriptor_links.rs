//! The links in `/proc/PID/fd`. For a simulated file, the kernel's link describes the placeholder, whose inode number
//! differs between runs.

use super::{Call, Fd, Outcome, Ptr, SyscallResult, decode, match_call};
use crate::linux::descriptor::OpenFile;
use crate::linux::thread::Thread;
use nix::libc::AT_FDCWD;
use std::rc::Rc;
use syscalls::Sysno;

impl Thread {
    /// Returns the simulated file that a path such as `/proc/7/fd/3` names.
    pub(super) fn linked_file(&self, dir_fd: Fd, path: Ptr) -> Option<Rc<OpenFile>> {
        let path = self.tracee.read_path(path).ok()?;
        let fd = path.rsplit('/').next()?.parse().ok()?;

        let absolute = self.absolute_path(dir_fd, &path)?;
        let components: Vec<&str> = absolute.iter().filter_map(|name| name.to_str()).collect();
        match components[..] {
            ["/", "dev", "fd", _] | ["/", "proc", "self" | "thread-self", .., "fd", _] => self.process.file(fd),
            ["/", "proc", pid, .., "fd", _] => self.machine.process(pid.parse().ok()?)?.file(fd),
            _ => None,
        }
    }

    /// Handles `readlink` and `readlinkat`.
    pub(super) fn read_link(&self, call: Call) -> SyscallResult {
        let (file, buffer, capacity) = match_call!(call, {
            readlink(path: Ptr, buffer: Ptr, capacity: u32) => (self.linked_file(AT_FDCWD, path), buffer, capacity),
            readlinkat(dir_fd: Fd, path: Ptr, buffer: Ptr, capacity: u32) =>
                (self.linked_file(dir_fd, path), buffer, capacity),
        });

        let mut target = match file {
            Some(file) => file.link_target(),
            None if call.number == Sysno::readlinkat => return self.read_executable_link(call),
            None => return Ok(Outcome::Passthrough),
        };
        target.truncate(capacity as usize);
        self.tracee.write_slice(buffer, target.as_bytes())?;
        Ok(Outcome::Return(target.len() as u64))
    }
}
