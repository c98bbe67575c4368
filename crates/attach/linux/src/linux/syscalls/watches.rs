//! Watching files for changes.

use super::files::proc_entry;
use super::{Fd, Outcome, Ptr, SyscallResult};
use crate::ProcessError;
use crate::error::cannot;
use crate::linux::descriptor::Object;
use crate::linux::inotify::Inotify;
use crate::linux::thread::{SyscallError, Thread};
use nix::errno::Errno;
use nix::libc;
use std::rc::Rc;
use syscalls::Sysno;

/// Returns the error for a limit that the program shares with the user's other processes. The program must not see it,
/// because it depends on what else is running.
fn exhausted(setting: &str) -> SyscallError {
    let message = format!("the machine's limit for inotify is reached; raise `sysctl fs.inotify.{setting}`");
    ProcessError::Environment(message).into()
}

impl Thread {
    pub(super) fn create_inotify(&self, flags: i32) -> SyscallResult {
        let fd = match self.execute(Sysno::inotify_init1, &[(flags | libc::IN_NONBLOCK) as u64]) {
            Err(SyscallError::Errno(Errno::EMFILE)) => return Err(exhausted("max_user_instances")),
            result => result? as Fd,
        };

        let file = self
            .process
            .leader
            .copy_descriptor(fd)
            .map_err(cannot("copy a file descriptor"))?;
        let inotify = Rc::new(Inotify::new(file));
        self.machine
            .inotify_instances
            .borrow_mut()
            .push(Rc::downgrade(&inotify));

        self.install_object(fd, Object::Inotify(inotify), flags);
        Ok(Outcome::Return(fd as u64))
    }

    pub(super) fn add_watch(&self, fd: Fd, path: Ptr, mut mask: u32) -> SyscallResult {
        let entry = proc_entry(libc::AT_FDCWD, &self.tracee.read_path(path)?);
        // This fails for the simulated disk, whose files only processes in the sandbox may `stat`.
        let target = self.tracee.proc_path(&entry).metadata();
        let is_machine_file = target.is_ok_and(|file| !self.machine.file_times.is_in_memory(&file));

        // Processes outside the simulation must not cause events. The kernel rejects a mask without any.
        if is_machine_file {
            mask &= !libc::IN_ALL_EVENTS;
            mask |= libc::IN_UNMOUNT;
        }

        match self.execute(Sysno::inotify_add_watch, &[fd as u64, path, mask.into()]) {
            Err(SyscallError::Errno(Errno::ENOSPC)) => Err(exhausted("max_user_watches")),
            result => result.map(Outcome::Return),
        }
    }
}
