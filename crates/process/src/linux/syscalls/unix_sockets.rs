//! The names of Unix sockets, and the descriptors that their messages carry.

use super::files::proc_entry;
use super::{Fd, Ptr};
use crate::error::cannot;
use crate::linux::descriptor::{Object, OpenFile, PassedFile};
use crate::linux::sandbox::WRITABLE_ROOT;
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
const CONTROL_HEADER_BYTES: u64 = 16;
/// The largest number of descriptors in a message (`SCM_MAX_FD`).
const MAX_PASSED_FILES: usize = 253;

/// Returns the path in a `sockaddr_un`, unless the name is abstract or missing.
fn path_of(address: &[u8]) -> Option<String> {
    let path = address
        .get(2..)?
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
        match path_of(&name) {
            // The kernel would choose a random name.
            _ if name.len() <= 2 => name.extend(format!("\0{:03x}{fd:02x}", self.tracee.sandbox_id()?).bytes()),
            path => {
                self.execute(Sysno::bind, &[fd as u64, address, length.into()])?;
                name = path.map_or(name.clone(), |path| [&name[..2], path.as_bytes(), &[0]].concat());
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
        match path_of(&name) {
            Some(path) if path.starts_with('/') && !path.starts_with(WRITABLE_ROOT) => return Err(Errno::ENOENT.into()),
            // Only the kernel can resolve a path. It connects the placeholders, and reports the name that was bound.
            Some(_) => {
                self.execute(Sysno::connect, &[fd as u64, address, length.into()])?;
                let placeholder = self.process.leader.copy_descriptor(fd)?;
                let peer = net::getpeername(&placeholder)
                    .ok()
                    .flatten()
                    .and_then(|peer| SocketAddrUnix::try_from(peer).ok());
                net::connect_unspec(&placeholder).map_err(cannot("disconnect a socket"))?;
                name = [
                    &name[..2],
                    peer.as_ref().and_then(SocketAddrUnix::path_bytes).unwrap_or_default(),
                    &[0],
                ]
                .concat();
            }
            None => {}
        }
        Ok(self
            .machine
            .unix_sockets
            .borrow()
            .get(&name)
            .cloned()
            .ok_or(Errno::ECONNREFUSED)?)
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
            waker.into_iter().for_each(|waker| target.wake_when_drained(waker));
            attempt(target)
        })
        .await
    }

    /// Returns the descriptors in the control data of a message that is being sent.
    pub(super) fn read_passed_files(&self, [mut address, length]: [u64; 2]) -> Result<Vec<PassedFile>, SyscallError> {
        let (mut files, end) = (Vec::new(), address.saturating_add(length));
        while end.saturating_sub(address) >= CONTROL_HEADER_BYTES {
            let [bytes, _, level, kind] = self.tracee.read::<[i32; 4]>(address)?;
            let count =
                (bytes as u64).checked_sub(CONTROL_HEADER_BYTES).ok_or(Errno::EINVAL)? as usize / size_of::<i32>();
            if (level, kind) != (libc::SOL_SOCKET, libc::SCM_RIGHTS) {
                return Err(unsupported("passing credentials over a Unix socket"));
            }
            if files.len() + count > MAX_PASSED_FILES {
                return Err(Errno::EINVAL.into());
            }
            for fd in self.tracee.read_slice::<Fd>(address + CONTROL_HEADER_BYTES, count)? {
                files.push((
                    Rc::new(self.process.leader.copy_descriptor(fd)?),
                    self.process.descriptor(fd),
                ));
            }
            address += (bytes as u64).next_multiple_of(8);
        }
        Ok(files)
    }

    /// Gives the thread descriptors for the files of a message that it has received on `fd`. `control` is the address and
    /// the size of its buffer. Returns the length of the control data, and whether that is truncated.
    ///
    /// Only the kernel can add a descriptor to a process, so the placeholder sends the files to itself.
    pub(super) fn install_passed_files(
        &self,
        fd: Fd,
        files: Vec<PassedFile>,
        control: [u64; 2],
        flags: i32,
    ) -> Result<(u64, bool), SyscallError> {
        self.send_to_placeholder(fd, &files)
            .map_err(cannot("pass a descriptor"))?;
        let flags = flags & libc::MSG_CMSG_CLOEXEC | libc::MSG_DONTWAIT;
        let header = [0, 0, 0, 0, control[0], control[1], 0];
        let [.., length, result_flags] = self.with_scratch(bytemuck::cast_slice(&header), |address| {
            self.execute(Sysno::recvmsg, &[fd as u64, address, flags as u64])?;
            Ok(self.tracee.read::<[u64; 7]>(address)?)
        })?;
        let control_bytes = self
            .tracee
            .read_optional::<u64>(if length > 0 { control[0] } else { 0 })?
            .unwrap_or(0);
        let count = control_bytes.saturating_sub(CONTROL_HEADER_BYTES) as usize / size_of::<i32>();
        for (fd, (_, descriptor)) in self
            .tracee
            .read_slice::<Fd>(control[0] + CONTROL_HEADER_BYTES, count)?
            .into_iter()
            .zip(files)
        {
            self.process.set_descriptor(fd, descriptor);
        }
        Ok((length, result_flags as i32 & libc::MSG_CTRUNC != 0))
    }

    fn send_to_placeholder(&self, fd: Fd, files: &[PassedFile]) -> std::io::Result<()> {
        let placeholder = self.process.leader.copy_descriptor(fd)?;
        net::connect_unspec(&placeholder)?;
        // This changes nothing if the placeholder has a name.
        net::bind(&placeholder, &SocketAddrUnix::new_unnamed())?;
        let mut address = SocketAddrUnix::try_from(net::getsockname(&placeholder)?)?;
        if let Some(path) = address.path_bytes() {
            address = SocketAddrUnix::new(
                self.tracee
                    .proc_path(&proc_entry(libc::AT_FDCWD, &String::from_utf8_lossy(path))),
            )?;
        }
        let descriptors: Vec<_> = files.iter().map(|(file, _)| file.as_fd()).collect();
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(MAX_PASSED_FILES))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(SendAncillaryMessage::ScmRights(&descriptors));
        net::sendmsg_addr(&placeholder, &address, &[], &mut control, SendFlags::DONTWAIT)?;
        Ok(())
    }
}
