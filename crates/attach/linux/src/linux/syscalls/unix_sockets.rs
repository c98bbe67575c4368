//! The names of Unix sockets, and the descriptors and credentials that their messages carry.

use super::files::proc_entry;
use super::{Call, Fd, Ptr, decode};
use crate::error::cannot;
use crate::linux::descriptor::{Object, OpenFile, PassedFile};
use crate::linux::thread::{SyscallError, Thread};
use crate::linux::unix::{Ancillary, SenderIds, SocketName, UNNAMED, UnixSocket};
use nix::errno::Errno;
use nix::libc;
use rustix::net::{self, SendAncillaryBuffer, SendAncillaryMessage, SendFlags, SocketAddrUnix};
use std::mem::MaybeUninit;
use std::os::fd::AsFd;
use std::rc::{Rc, Weak};
use syscalls::Sysno;

/// The size of `struct cmsghdr`.
pub(super) const CONTROL_HEADER_BYTES: u64 = 16;
/// The largest number of descriptors in a message (`SCM_MAX_FD`).
const MAX_PASSED_FILES: usize = 253;
/// The size of the field that begins a `sockaddr_un`.
const FAMILY_BYTES: usize = 2;

/// The memory of a program that holds the control data of a message.
#[derive(Clone, Copy, Default)]
pub(super) struct ControlBuffer {
    pub address: Ptr,
    pub length: u64,
}

impl ControlBuffer {
    /// Returns the part of the buffer that follows its first `bytes`.
    pub(super) fn after(self, bytes: u64) -> ControlBuffer {
        ControlBuffer {
            address: self.address + bytes,
            length: self.length - bytes,
        }
    }
}

/// The control data that a program has received.
#[derive(Default)]
pub(super) struct ControlData {
    pub length: u64,
    pub is_truncated: bool,
}

/// Fails unless `name` is a `sockaddr_un` with a path or an abstract name.
pub(super) fn check_name(name: &[u8]) -> Result<(), Errno> {
    let has_valid_length = name.len() > FAMILY_BYTES && name.len() <= size_of::<libc::sockaddr_un>();
    if has_valid_length && name.starts_with(&UNNAMED) {
        Ok(())
    } else {
        Err(Errno::EINVAL)
    }
}

/// Returns a `sockaddr_un` with the family of `address`, which ends directly after the null-terminated `path`.
fn with_path(address: &[u8], path: &[u8]) -> Vec<u8> {
    [&address[..FAMILY_BYTES], path, &[0]].concat()
}

/// Returns the path in a `sockaddr_un`, unless the name is abstract or missing.
fn path_of(address: &[u8]) -> Option<String> {
    let path = address
        .get(FAMILY_BYTES..)?
        .split(|byte| *byte == 0)
        .next()
        .filter(|path| !path.is_empty())?;
    Some(String::from_utf8_lossy(path).into_owned())
}

impl Thread {
    /// Binds a socket to the `sockaddr_un` `name`, which the program has passed to `call`.
    pub(super) fn bind_unix(
        &self,
        call: Call,
        socket: &UnixSocket<PassedFile>,
        name: &[u8],
    ) -> Result<(), SyscallError> {
        decode!(call, fd: Fd);
        let asks_for_any_name = name == UNNAMED;
        if asks_for_any_name {
            return Ok(self.name_automatically(fd, socket)?);
        }

        check_name(name)?;
        if let Some(path) = path_of(name) {
            if socket.has_name() {
                let find = |path| self.execute(Sysno::access, &[path, libc::F_OK as u64]);
                return Err(match self.with_scratch(format!("{path}\0").as_bytes(), find) {
                    Ok(_) => Errno::EADDRINUSE.into(),
                    Err(SyscallError::Errno(_)) => Errno::EINVAL.into(),
                    Err(error) => error,
                });
            }

            // The kernel binds the placeholder, which creates the file. That of a pair would reject all other sockets.
            let placeholder = self.process.leader.copy_descriptor(fd)?;
            net::connect_unspec(&placeholder).map_err(cannot("disconnect a socket"))?;
            self.execute_call(call)?;
            // Give the path the form in which `find_unix_socket` looks it up.
            return Ok(self.register_name(fd, socket, with_path(name, path.as_bytes()))?);
        }

        if socket.has_name() {
            return Err(Errno::EINVAL.into());
        }
        if self.socket_named(socket, name).is_some() {
            return Err(Errno::EADDRINUSE.into());
        }
        Ok(self.register_name(fd, socket, name.to_vec())?)
    }

    /// Makes the socket `fd` reachable at a `sockaddr_un`.
    fn register_name(&self, fd: Fd, socket: &UnixSocket<PassedFile>, name: Vec<u8>) -> Result<(), Errno> {
        let file = self.process.file(fd).ok_or(Errno::EBADF)?;
        let key = SocketName::new(&name, socket.socket_type);
        self.machine.unix_sockets.borrow_mut().insert(key, Rc::downgrade(&file));
        socket.set_address(name);
        Ok(())
    }

    /// Returns the open socket that has registered `name`, as `socket` sees that name.
    fn socket_named(&self, socket: &UnixSocket<PassedFile>, name: &[u8]) -> Option<Rc<OpenFile>> {
        let key = SocketName::new(name, socket.socket_type);
        self.machine.unix_sockets.borrow().get(&key)?.upgrade()
    }

    /// Gives the socket `fd` an abstract name, unless it has a name. The kernel would choose a random one.
    fn name_automatically(&self, fd: Fd, socket: &UnixSocket<PassedFile>) -> Result<(), Errno> {
        if socket.has_name() {
            return Ok(());
        }
        let name = format!("\0{:03x}{fd:02x}", self.tracee.sandbox_id()?);
        self.register_name(fd, socket, [&UNNAMED, name.as_bytes()].concat())
    }

    /// Gives a name to a socket with `SO_PASSCRED` that has none, as Linux does before it connects or sends a datagram.
    pub(super) fn name_for_credentials(&self, fd: Fd, socket: &UnixSocket<PassedFile>) -> Result<(), Errno> {
        if socket.passes_credentials() {
            self.name_automatically(fd, socket)?;
        }
        Ok(())
    }

    /// Returns the socket that the socket `fd` reaches at a `sockaddr_un`. No service of the real machine is reachable.
    pub(super) fn find_unix_socket(
        &self,
        fd: Fd,
        socket: &UnixSocket<PassedFile>,
        name: &[u8],
    ) -> Result<Weak<OpenFile>, SyscallError> {
        check_name(name)?;
        let mut name = name.to_vec();
        if let Some(path) = path_of(&name) {
            if path.starts_with('/') && !self.machine.sandbox.is_writable(path.as_ref()) {
                return Err(Errno::ENOENT.into());
            }

            // Only the kernel can resolve a path. Briefly connect the placeholder, which is the real socket behind
            // `fd`, to learn the path under which its peer was bound.
            self.with_scratch(&name, |address| {
                self.execute(Sysno::connect, &[fd as u64, address, name.len() as u64])
            })?;
            let placeholder = self.process.leader.copy_descriptor(fd)?;
            let peer = match net::getpeername(&placeholder) {
                Ok(Some(peer)) => SocketAddrUnix::try_from(peer).ok(),
                Ok(None) | Err(_) => None,
            };
            net::connect_unspec(&placeholder).map_err(cannot("disconnect a socket"))?;

            let bound_path = peer.as_ref().and_then(SocketAddrUnix::path_bytes);
            name = with_path(&name, bound_path.unwrap_or_default());
        }

        let target = self.socket_named(socket, &name).ok_or(Errno::ECONNREFUSED)?;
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

        let mut address = SocketAddrUnix::try_from(net::getsockname(&placeholder)?)?;
        if let Some(path) = address.path_bytes() {
            let entry = proc_entry(libc::AT_FDCWD, &String::from_utf8_lossy(path));
            address = SocketAddrUnix::new(self.tracee.proc_path(&entry))?;
        }

        let descriptors: Vec<_> = files.iter().map(|(file, _)| file.as_fd()).collect();
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(MAX_PASSED_FILES))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(SendAncillaryMessage::ScmRights(&descriptors));
        net::sendmsg_addr(&placeholder, &address, &[], &mut control, SendFlags::DONTWAIT)?;
        Ok(())
    }
}
