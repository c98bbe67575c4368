//! The links in `/proc/PID/fd`. For a simulated file, the kernel's link describes the placeholder, whose inode number
//! differs between runs.

use super::{Fd, Outcome, Ptr, SyscallResult};
use crate::linux::descriptor::OpenFile;
use crate::linux::thread::Thread;
use nix::errno::Errno;
use std::rc::Rc;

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

    pub(super) fn read_link(&self, dir_fd: Fd, link: Ptr, buffer: Ptr, capacity: i32) -> SyscallResult {
        if capacity <= 0 {
            return Err(Errno::EINVAL.into());
        }
        let Some(file) = self.linked_file(dir_fd, link) else {
            return self.read_executable_link(link, buffer, capacity);
        };

        let mut target = file.link_target();
        target.truncate(capacity as usize);
        self.tracee.write_slice(buffer, target.as_bytes())?;
        Ok(Outcome::Return(target.len() as u64))
    }
}
