//! The names of Unix sockets, and the descriptors that their messages carry.

use super::files::proc_entry;
use super::{Fd, Ptr};
use crate::error::cannot;
use crate::linux::descriptor::{Object, OpenFile, PassedFile};
use crate::linux::thread::{SyscallError, Thread, unsupported};
use crate::linux::unix::UnixSocket;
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

/// The control data that a program has received.
#[derive(Default)]
pub(super) struct ControlData {
    pub length: u64,
    pub is_truncated: bool,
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
    fn read_unix_address(&self, address: Ptr, length: u32) -> Result<Vec<u8>, Errno> {
        self.tracee
            .read_slice(address, (length as usize).min(size_of::<libc::sockaddr_un>()))
    }

    /// Binds a socket and returns its address. The kernel binds the placeholder, which creates the file.
    pub(super) fn bind_unix(
        &self,
        file: &Rc<OpenFile>,
        fd: Fd,
        address: Ptr,
        length: u32,
    ) -> Result<Vec<u8>, SyscallError> {
        let mut name = self.read_unix_address(address, length)?;
        if name.len() <= FAMILY_BYTES {
            // The socket has asked for any name. The kernel would choose a random one, so derive an abstract name
            // instead.
            name.extend(format!("\0{:03x}{fd:02x}", self.tracee.sandbox_id()?).bytes());
        } else {
            self.execute(Sysno::bind, &[fd as u64, address, length.into()])?;
            // Give a path the form in which `find_unix_socket` looks it up.
            if let Some(path) = path_of(&name) {
                name = with_path(&name, path.as_bytes());
            }
        }

        self.machine
            .unix_sockets
            .borrow_mut()
            .insert(name.clone(), Rc::downgrade(file));
        Ok(name)
    }

    /// Returns the socket that `fd` reaches at a `sockaddr_un`. No service of the real machine is reachable.
    pub(super) fn find_unix_socket(&self, fd: Fd, address: Ptr, length: u32) -> Result<Weak<OpenFile>, SyscallError> {
        let mut name = self.read_unix_address(address, length)?;
        if let Some(path) = path_of(&name) {
            if path.starts_with('/') && !self.machine.sandbox.is_writable(path.as_ref()) {
                return Err(Errno::ENOENT.into());
            }

            // Only the kernel can resolve a path. Briefly connect the placeholder, which is the real socket behind
            // `fd`, to learn the path under which its peer was bound.
            self.execute(Sysno::connect, &[fd as u64, address, length.into()])?;
            let placeholder = self.process.leader.copy_descriptor(fd)?;
            let peer = match net::getpeername(&placeholder) {
                Ok(Some(peer)) => SocketAddrUnix::try_from(peer).ok(),
                Ok(None) | Err(_) => None,
            };
            net::connect_unspec(&placeholder).map_err(cannot("disconnect a socket"))?;

            let bound_path = peer.as_ref().and_then(SocketAddrUnix::path_bytes);
            name = with_path(&name, bound_path.unwrap_or_default());
        }

        let sockets = self.machine.unix_sockets.borrow();
        Ok(sockets.get(&name).cloned().ok_or(Errno::ECONNREFUSED)?)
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

    /// Returns the descriptors in the control data of a message that is being sent.
    pub(super) fn read_passed_files(&self, control: ControlBuffer) -> Result<Vec<PassedFile>, SyscallError> {
        let end = control.address.saturating_add(control.length);
        let mut address = control.address;
        let mut files = Vec::new();

        while end.saturating_sub(address) >= CONTROL_HEADER_BYTES {
            // Each control message is a `struct cmsghdr`, followed by its data and by padding to whole words.
            let [message_bytes, _, level, kind] = self.tracee.read::<[i32; 4]>(address)?;
            let message_bytes = message_bytes as u64;
            let data_bytes = message_bytes.checked_sub(CONTROL_HEADER_BYTES).ok_or(Errno::EINVAL)?;
            let count = data_bytes as usize / size_of::<Fd>();
            if level != libc::SOL_SOCKET || kind != libc::SCM_RIGHTS {
                return Err(unsupported("passing credentials over a Unix socket"));
            }
            if files.len() + count > MAX_PASSED_FILES {
                return Err(Errno::EINVAL.into());
            }

            for fd in self.tracee.read_slice::<Fd>(address + CONTROL_HEADER_BYTES, count)? {
                let file = self.process.leader.copy_descriptor(fd)?;
                files.push((Rc::new(file), self.process.descriptor(fd)));
            }
            address += message_bytes.next_multiple_of(8);
        }
        Ok(files)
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
