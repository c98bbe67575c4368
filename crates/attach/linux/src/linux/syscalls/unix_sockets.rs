//! The names of Unix sockets, and the descriptors and credentials that their messages carry.

use super::control_messages::{CONTROL_HEADER_BYTES, ControlBuffer, ControlData};
use super::{Fd, Ptr};
use crate::error::cannot;
use crate::linux::descriptor::{Object, OpenFile, PassedFile};
use crate::linux::thread::{SyscallError, Thread};
use crate::linux::unix::{Ancillary, SenderIds, SocketName, UNNAMED, UnixSocket};
use nix::errno::Errno;
use nix::libc;
use rustix::net::{self, SendAncillaryBuffer, SendAncillaryMessage, SendFlags, SocketAddrUnix};
use std::ffi::OsStr;
use std::mem::MaybeUninit;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::rc::{Rc, Weak};
use syscalls::Sysno;

/// The largest number of descriptors in a message (`SCM_MAX_FD`).
const MAX_PASSED_FILES: usize = 253;
/// The size of the field that begins a `sockaddr_un`.
const FAMILY_BYTES: usize = 2;

/// Fails unless `name` is a `sockaddr_un` with a path or an abstract name.
pub(super) fn check_name(name: &[u8]) -> Result<(), Errno> {
    let has_valid_length = name.len() > FAMILY_BYTES && name.len() <= size_of::<libc::sockaddr_un>();
    if has_valid_length && name.starts_with(&UNNAMED) {
        Ok(())
    } else {
        Err(Errno::EINVAL)
    }
}

fn abstract_name(socket: &UnixSocket<PassedFile>, name: &[u8]) -> SocketName {
    SocketName::Abstract {
        name: name.to_vec(),
        socket_type: socket.socket_type,
    }
}

/// Returns the path in a valid `sockaddr_un`, with a terminating null byte, unless the name is abstract.
fn path_of(name: &[u8]) -> Option<Vec<u8>> {
    let path = name[FAMILY_BYTES..].split(|byte| *byte == 0).next()?;
    if path.is_empty() {
        None
    } else {
        Some([path, &[0]].concat())
    }
}

impl Thread {
    /// Binds the socket `fd` to the `sockaddr_un` `name`.
    pub(super) fn bind_unix(&self, fd: Fd, socket: &UnixSocket<PassedFile>, name: &[u8]) -> Result<(), SyscallError> {
        let asks_for_any_name = name == UNNAMED;
        if asks_for_any_name {
            return Ok(self.name_automatically(fd, socket)?);
        }

        check_name(name)?;
        let Some(path) = path_of(name) else {
            return Ok(self.bind_abstract(fd, socket, name.to_vec())?);
        };
        if socket.has_name() {
            return Err(match self.find_socket_file(&path) {
                Ok(_) => Errno::EADDRINUSE.into(),
                Err(SyscallError::Errno(_)) => Errno::EINVAL.into(),
                Err(error) => error,
            });
        }

        let mode = libc::S_IFSOCK | 0o777;
        match self.with_scratch(&path, |path| self.execute(Sysno::mknod, &[path, mode.into()])) {
            Err(SyscallError::Errno(Errno::EEXIST)) => return Err(Errno::EADDRINUSE.into()),
            result => result?,
        };
        let key = self.find_socket_file(&path)?;
        Ok(self.register_name(fd, socket, key, [&UNNAMED, &path[..]].concat())?)
    }

    fn bind_abstract(&self, fd: Fd, socket: &UnixSocket<PassedFile>, name: Vec<u8>) -> Result<(), Errno> {
        let key = abstract_name(socket, &name);
        if socket.has_name() {
            return Err(Errno::EINVAL);
        }
        if self.socket_named(&key).is_some() {
            return Err(Errno::EADDRINUSE);
        }
        self.register_name(fd, socket, key, name)
    }

    /// Identifies the file at a null-terminated path. Only the thread itself can resolve a path on the simulated disk.
    fn find_socket_file(&self, path: &[u8]) -> Result<SocketName, SyscallError> {
        const STATUS_BYTES: usize = size_of::<libc::stat>();

        let status_and_path = [&[0; STATUS_BYTES], path].concat();
        self.with_scratch(&status_and_path, |status| {
            self.execute(Sysno::stat, &[status + STATUS_BYTES as u64, status])?;
            let [device, inode] = self.tracee.read(status)?;
            Ok(SocketName::File { device, inode })
        })
    }

    /// Gives the socket `fd` the `sockaddr_un` `name`, and lets others find it.
    fn register_name(
        &self,
        fd: Fd,
        socket: &UnixSocket<PassedFile>,
        key: SocketName,
        name: Vec<u8>,
    ) -> Result<(), Errno> {
        let file = self.process.file(fd).ok_or(Errno::EBADF)?;
        let mut sockets = self.machine.unix_sockets.borrow_mut();
        sockets.retain(|_, file| file.strong_count() > 0);
        sockets.insert(key, Rc::downgrade(&file));
        socket.set_address(name);
        Ok(())
    }

    fn socket_named(&self, key: &SocketName) -> Option<Rc<OpenFile>> {
        self.machine.unix_sockets.borrow().get(key)?.upgrade()
    }

    /// Gives the socket `fd` an abstract name, unless it has a name. The kernel would choose a random one.
    fn name_automatically(&self, fd: Fd, socket: &UnixSocket<PassedFile>) -> Result<(), Errno> {
        if socket.has_name() {
            return Ok(());
        }
        let text = format!("\0{:03x}{fd:02x}", self.tracee.sandbox_id()?);
        let name = [&UNNAMED, text.as_bytes()].concat();
        self.register_name(fd, socket, abstract_name(socket, &name), name)
    }

    /// Gives a name to a socket with `SO_PASSCRED` that has none, as Linux does before it connects or sends a datagram.
    pub(super) fn name_for_credentials(&self, fd: Fd, socket: &UnixSocket<PassedFile>) -> Result<(), Errno> {
        if socket.passes_credentials() {
            self.name_automatically(fd, socket)?;
        }
        Ok(())
    }

    /// Returns the socket that `socket` reaches at a `sockaddr_un`. No service of the real machine is reachable.
    pub(super) fn find_unix_socket(
        &self,
        socket: &UnixSocket<PassedFile>,
        name: &[u8],
    ) -> Result<Weak<OpenFile>, SyscallError> {
        check_name(name)?;
        let is_hidden =
            |path: &[u8]| path.starts_with(b"/") && !self.machine.sandbox.is_writable(OsStr::from_bytes(path).as_ref());
        let key = match path_of(name) {
            Some(path) if is_hidden(&path) => return Err(Errno::ENOENT.into()),
            Some(path) => self.find_socket_file(&path)?,
            None => abstract_name(socket, name),
        };

        let target = self.socket_named(&key).ok_or(Errno::ECONNREFUSED)?;
        Ok(Rc::downgrade(&target))
    }

    /// Like [`Thread::retry`], for a call that waits until the socket `target` has room.
    pub(super) async fn retry_unix<T>(
        &mut self,
        file: &OpenFile,
        target: &Weak<OpenFile>,
        flags: i32,
        mut attempt: impl FnMut(&UnixSocket<PassedFile>) -> Result<T, Errno>,
    ) -> Result<T, SyscallError> {
        self.retry_with_waker(file, libc::SO_SNDTIMEO, flags, |waker| {
            let target = target.upgrade().ok_or(Errno::ECONNREFUSED)?;
            let Object::Unix(target) = &target.object else {
                return Err(Errno::ECONNREFUSED);
            };
            if let Some(waker) = waker {
                target.wake_when_drained(waker);
            }
            attempt(target)
        })
        .await
    }

    /// Returns the descriptors and credentials of a message that is being sent with this control data.
    pub(super) fn read_ancillary(&self, control: ControlBuffer) -> Result<Ancillary<PassedFile>, SyscallError> {
        let credentials = self.process.credentials.get().unwrap_or_default();
        let own_ids = self.process.sandbox_id().map(|process| SenderIds {
            process,
            user: credentials.user.real,
            group: credentials.group.real,
        });
        let mut ancillary = Ancillary {
            own_ids,
            ..Ancillary::default()
        };

        let end = control.address.saturating_add(control.length);
        let mut address = control.address;
        while end.saturating_sub(address) >= CONTROL_HEADER_BYTES {
            // Each control message is a `struct cmsghdr`, followed by its data and by padding to whole words.
            let [message_bytes, _, level, kind] = self.tracee.read::<[i32; 4]>(address)?;
            let message_bytes = message_bytes as u64;
            if message_bytes > end - address {
                return Err(Errno::EINVAL.into());
            }
            let data_bytes = message_bytes.checked_sub(CONTROL_HEADER_BYTES).ok_or(Errno::EINVAL)? as usize;
            let data = address + CONTROL_HEADER_BYTES;

            match (level, kind) {
                (libc::SOL_SOCKET, libc::SCM_RIGHTS) => {
                    self.read_passed_files(data, data_bytes / size_of::<Fd>(), &mut ancillary.files)?
                }
                (libc::SOL_SOCKET, libc::SCM_CREDENTIALS) if data_bytes == size_of::<libc::ucred>() => {
                    ancillary.claimed_ids = Some(self.read_claimed_ids(data)?)
                }
                (libc::SOL_SOCKET, _) => return Err(Errno::EINVAL.into()),
                // Linux ignores the messages of other protocols.
                _ => {}
            }
            address += message_bytes.next_multiple_of(8);
        }
        Ok(ancillary)
    }

    /// Appends the files of the `count` descriptors at `address` to `files`.
    fn read_passed_files(&self, address: Ptr, count: usize, files: &mut Vec<PassedFile>) -> Result<(), SyscallError> {
        if files.len() + count > MAX_PASSED_FILES {
            return Err(Errno::EINVAL.into());
        }

        for fd in self.tracee.read_slice::<Fd>(address, count)? {
            let file = self.process.leader.copy_descriptor(fd)?;
            files.push((Rc::new(file), self.process.descriptor(fd)));
        }
        Ok(())
    }

    /// Reads the `struct ucred` that the process wants to send. Only root may claim IDs other than its own.
    fn read_claimed_ids(&self, address: Ptr) -> Result<SenderIds, Errno> {
        let [process, user, group] = self.tracee.read::<[u32; 3]>(address)?;
        if user == u32::MAX || group == u32::MAX {
            return Err(Errno::EINVAL);
        }

        let own = self.process.credentials.get().unwrap_or_default();
        let is_own_process = self.process.sandbox_id() == Some(process);
        let are_own_ids = is_own_process && own.user.contains(user) && own.group.contains(group);
        if !are_own_ids && own.user.effective != 0 {
            return Err(Errno::EPERM);
        }

        self.machine.process(process).ok_or(Errno::ESRCH)?;
        Ok(SenderIds { process, user, group })
    }

    /// Gives the thread descriptors for the files of a message that it has received on `fd`.
    ///
    /// Only the kernel can add a descriptor to a process, so the placeholder sends the files to itself.
    pub(super) fn install_passed_files(
        &self,
        fd: Fd,
        files: Vec<PassedFile>,
        control: ControlBuffer,
        flags: i32,
    ) -> Result<ControlData, SyscallError> {
        self.send_to_placeholder(fd, &files)
            .map_err(cannot("pass a descriptor"))?;
        let received = self.receive_control_data(fd, control, flags)?;
        if received.length == 0 {
            return Ok(received);
        }

        // The header of the control message starts with its length.
        let message_bytes = self.tracee.read_optional::<u64>(control.address)?.unwrap_or(0);
        let count = message_bytes.saturating_sub(CONTROL_HEADER_BYTES) as usize / size_of::<Fd>();
        let new_fds = self
            .tracee
            .read_slice::<Fd>(control.address + CONTROL_HEADER_BYTES, count)?;
        for (new_fd, (_, descriptor)) in new_fds.into_iter().zip(files) {
            self.process.set_descriptor(new_fd, descriptor);
        }
        Ok(received)
    }

    /// Has the kernel receive a message without bytes from the placeholder `fd`.
    fn receive_control_data(&self, fd: Fd, control: ControlBuffer, flags: i32) -> Result<ControlData, SyscallError> {
        let flags = (flags & libc::MSG_CMSG_CLOEXEC) | libc::MSG_DONTWAIT;
        let header = [0, 0, 0, 0, control.address, control.length, 0];
        let [.., length, result_flags] = self.with_scratch(bytemuck::cast_slice(&header), |address| {
            self.execute(Sysno::recvmsg, &[fd as u64, address, flags as u64])?;
            Ok(self.tracee.read::<[u64; 7]>(address)?)
        })?;

        Ok(ControlData {
            length,
            is_truncated: result_flags as i32 & libc::MSG_CTRUNC != 0,
        })
    }

    fn send_to_placeholder(&self, fd: Fd, files: &[PassedFile]) -> std::io::Result<()> {
        let placeholder = self.process.leader.copy_descriptor(fd)?;
        net::connect_unspec(&placeholder)?;
        // This changes nothing if the placeholder has a name.
        net::bind(&placeholder, &SocketAddrUnix::new_unnamed())?;
        let address = net::getsockname(&placeholder)?;

        let descriptors: Vec<_> = files.iter().map(|(file, _)| file.as_fd()).collect();
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(MAX_PASSED_FILES))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(SendAncillaryMessage::ScmRights(&descriptors));
        net::sendmsg_addr(&placeholder, &address, &[], &mut control, SendFlags::DONTWAIT)?;
        Ok(())
    }
}
