//! Sockets, apart from reading and writing.

use super::{Call, Fd, Outcome, Ptr, SUCCESS, SyscallResult, decode, match_call};
use crate::linux::descriptor::{Object, OpenFile, encode_address};
use crate::linux::interfaces::{NETLINK_PORT, netlink_address};
use crate::linux::socket_options::{self, OptionKey};
use crate::linux::thread::{SyscallError, Thread, unsupported};
use crate::linux::udp::UdpSocket;
use crate::linux::unix::{self, UnixSocket};
use nix::errno::Errno;
use nix::libc;
use schism_sim::net::TcpOptions;
use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::Rc;
use syscalls::Sysno;

/// The bits of a socket type that are not flags.
const TYPE_MASK: i32 = 0xf;
/// The length of the longest socket option that is stored, in bytes.
const MAX_OPTION_BYTES: usize = 256;

impl Thread {
    pub(super) fn read_address(&self, address: Ptr) -> Result<SocketAddr, Errno> {
        let [family_low, family_high, port_high, port_low, ip @ ..] = self.tracee.read::<[u8; 8]>(address)?;
        if i32::from(u16::from_le_bytes([family_low, family_high])) != libc::AF_INET {
            return Err(Errno::EAFNOSUPPORT);
        }
        Ok((ip, u16::from_be_bytes([port_high, port_low])).into())
    }

    /// Writes as much of `value` as fits in a buffer, and its length to `length_address`. Does nothing if `address` is
    /// null.
    pub(super) fn write_sized(&self, address: Ptr, length_address: Ptr, value: &[u8]) -> Result<(), Errno> {
        if address == 0 {
            return Ok(());
        }
        let length = value.len().min(self.tracee.read::<u32>(length_address)? as usize);
        self.tracee.write_slice(address, &value[..length])?;
        self.tracee.write(length_address, length as u32)
    }

    fn socket_file(&self, fd: Fd) -> Result<Rc<OpenFile>, Errno> {
        self.process
            .file(fd)
            .filter(|file| file.object.is_socket())
            .ok_or_else(|| self.descriptor_error(fd, Errno::ENOTSOCK))
    }

    pub(super) fn socket(&self, family: i32, flags: i32, protocol: i32) -> SyscallResult {
        let object = match (family, flags & TYPE_MASK, protocol) {
            (libc::AF_INET, libc::SOCK_STREAM, 0 | libc::IPPROTO_TCP) => Object::Tcp(Rc::default()),
            (libc::AF_INET, libc::SOCK_DGRAM, 0 | libc::IPPROTO_UDP) => Object::Udp(RefCell::default()),
            (libc::AF_UNIX, socket_type, _) => {
                Object::Unix(UnixSocket::new(socket_type, self.process.leader.sandbox_id()?))
            }
            (libc::AF_NETLINK, _, libc::NETLINK_ROUTE) => {
                let socket = UnixSocket::new(libc::SOCK_DGRAM, 0);
                socket.set_address(netlink_address(NETLINK_PORT));
                Object::Netlink(socket)
            }
            // Programs expect these errors from a kernel without IPv6, or without a protocol such as MPTCP.
            (libc::AF_INET6, ..) => return Err(Errno::EAFNOSUPPORT.into()),
            (libc::AF_INET, libc::SOCK_STREAM, _) => return Err(Errno::EPROTONOSUPPORT.into()),
            _ => return self.refuse("socket", Errno::EAFNOSUPPORT, false),
        };
        self.open_object(object, flags)
    }

    pub(super) fn socketpair(&self, flags: i32, array: Ptr) -> SyscallResult {
        let owner = self.process.leader.sandbox_id()?;
        let sockets = [(); 2].map(|()| UnixSocket::new(flags & TYPE_MASK, owner));
        sockets[0].join(&sockets[1]);
        self.open_pair(sockets.map(Object::Unix), array, flags)
    }

    pub(super) fn configure_socket(&self, call: Call) -> SyscallResult {
        decode!(call, fd: Fd);
        let file = self.socket_file(fd)?;
        match_call!(call, {
            bind(fd: Fd, name: Ptr, length: u32) => match &file.object {
                Object::Tcp(socket) => socket.bind(self.read_address(name)?)?,
                Object::Udp(socket) => self.bind_udp(&file, self.read_address(name)?, socket)?,
                Object::Unix(socket) => socket.set_address(self.bind_unix(&file, fd, name, length)?),
                // The interfaces never change, so there is nothing to subscribe to.
                _ => {}
            },
            listen(_fd: Fd, backlog: u32) => match &file.object {
                Object::Tcp(socket) => socket.listen(backlog)?,
                Object::Unix(socket) => socket.listen(backlog)?,
                _ => return Err(Errno::EOPNOTSUPP.into()),
            },
            shutdown(_fd: Fd, how: i32) => match &file.object {
                Object::Tcp(socket) => socket.shutdown(how)?,
                Object::Unix(socket) => socket.shutdown(how),
                _ => return Err(Errno::ENOTCONN.into()),
            },
            getsockname(_fd: Fd, name: Ptr, length: Ptr) | getpeername(_fd: Fd, name: Ptr, length: Ptr) =>
                self.write_sized(name, length, &socket_name(call.number, &file.object)?)?,
        });
        SUCCESS
    }

    /// Binds a UDP socket. A simulated port has one such socket, so a conflict that Linux would allow is a limit.
    fn bind_udp(&self, file: &OpenFile, address: SocketAddr, socket: &RefCell<UdpSocket>) -> Result<(), SyscallError> {
        let is_on_other_interface = |fd: &Fd| {
            let other = match self.process.file(*fd).as_deref().map(|file| &file.object) {
                Some(Object::Udp(socket)) => socket.borrow().local_address(),
                _ => return false,
            };
            other.port() == address.port()
                && other != address
                && !other.ip().is_unspecified()
                && !address.ip().is_unspecified()
        };
        let is_set = |name| {
            file.options
                .borrow()
                .get(&(libc::SOL_SOCKET, name))
                .is_some_and(|value| value.starts_with(&[1]))
        };
        let result = socket.borrow_mut().bind(address);
        let is_shared = is_set(libc::SO_REUSEPORT) || is_set(libc::SO_REUSEADDR);
        if result == Err(Errno::EADDRINUSE)
            && (is_shared || self.process.descriptors.borrow().keys().any(is_on_other_interface))
        {
            return Err(unsupported(
                "several UDP sockets on one port; bind a single one to 0.0.0.0 instead",
            ));
        }
        Ok(result?)
    }

    pub(super) fn set_option(&self, call: Call) -> SyscallResult {
        decode!(call, fd: Fd, level: i32, name: i32, value: Ptr, length: u32);
        let (file, key) = (self.socket_file(fd)?, (level, name));
        let value = self
            .tracee
            .read_slice::<u8>(value, (length as usize).min(MAX_OPTION_BYTES))?;
        let mut integers = [0; 2];
        bytemuck::bytes_of_mut(&mut integers)
            .iter_mut()
            .zip(&value)
            .for_each(|(byte, given)| *byte = *given);
        let mut options = if let Object::Tcp(socket) = &file.object {
            socket.options()
        } else {
            TcpOptions::default()
        };
        match (key, &file.object) {
            // These options would merge or split datagrams. Programs probe for them.
            ((libc::SOL_UDP, _), _) => return Err(Errno::ENOPROTOOPT.into()),
            ((libc::SOL_TCP | libc::SOL_IP, _), Object::Unix(_)) => return Err(Errno::EOPNOTSUPP.into()),
            _ if !socket_options::set(&mut options, key, integers)? => {
                return self.refuse(
                    &format!("setsockopt of option {name} at level {level}"),
                    Errno::ENOPROTOOPT,
                    false,
                );
            }
            ((libc::SOL_TCP, libc::TCP_QUICKACK), Object::Tcp(socket)) if integers[0] != 0 => {
                // There is nothing to acknowledge before the socket is connected.
                let _ = socket.with_stream(|stream| stream.acknowledge_promptly());
            }
            (_, Object::Tcp(socket)) => socket.configure(|current| *current = options),
            ((libc::SOL_SOCKET, libc::SO_RCVBUF), Object::Udp(socket)) => {
                socket.borrow_mut().set_receive_buffer(options.receive_buffer_bytes)
            }
            _ => {}
        }
        file.options.borrow_mut().insert(key, value);
        SUCCESS
    }

    pub(super) fn get_option(&self, call: Call) -> SyscallResult {
        decode!(call, fd: Fd, level: i32, name: i32, value: Ptr, length: Ptr);
        let (file, key) = (self.socket_file(fd)?, (level, name));
        let mut zeros = vec![0; MAX_OPTION_BYTES];
        let bytes = match (key, &file.object) {
            ((libc::SOL_UDP, _), _) => return Err(Errno::ENOPROTOOPT.into()),
            ((libc::SOL_SOCKET, libc::SO_PEERCRED), Object::Unix(socket)) => {
                // Every peer appears to be the caller's own user.
                let user = self
                    .process
                    .credentials
                    .get()
                    .map_or_else(|| self.user_in_namespace(), |ids| ids[0][1]);
                [socket.peer().map_or(0, |(_, process)| process), user, user]
                    .map(u32::to_ne_bytes)
                    .concat()
            }
            ((libc::SOL_TCP, libc::TCP_INFO), Object::Tcp(socket)) => {
                // Only the state is reported: `TCP_ESTABLISHED`, `TCP_LISTEN` or `TCP_CLOSE`.
                zeros[0] = if socket.peer_address().is_ok() {
                    1
                } else if socket.is_listening() {
                    10
                } else {
                    7
                };
                zeros
            }
            _ => match describe(&file, key) {
                Some(value) => value.to_ne_bytes().to_vec(),
                None => file.options.borrow().get(&key).cloned().unwrap_or(zeros),
            },
        };
        self.write_sized(value, length, &bytes)?;
        SUCCESS
    }

    pub(super) async fn connect(&mut self, fd: Fd, address: Ptr, length: u32) -> SyscallResult {
        let (file, host) = (self.socket_file(fd)?, self.machine.host.clone());
        let socket = match &file.object {
            Object::Tcp(socket) => socket,
            Object::Udp(socket) => {
                socket.borrow_mut().connect(self.read_address(address)?)?;
                return SUCCESS;
            }
            Object::Unix(socket) => {
                let target = self.find_unix_socket(fd, address, length)?;
                return self
                    .retry_unix(&file, &target, 0, |to| socket.connect(to))
                    .await
                    .and(SUCCESS);
            }
            _ => return SUCCESS,
        };
        let peer = self.read_address(address)?;
        let first_attempt = socket.connect(&host, peer);
        if file.is_nonblocking.get() || !matches!(first_attempt, Err(Errno::EINPROGRESS | Errno::EALREADY)) {
            return first_attempt.map_err(SyscallError::from).and(SUCCESS);
        }
        let attempt = || match socket.connect(&host, peer) {
            Err(Errno::EALREADY) => Err(Errno::EAGAIN),
            Err(Errno::EISCONN) => Ok(()),
            result => result,
        };
        match self.retry(&file, libc::SO_SNDTIMEO, 0, attempt).await {
            Err(SyscallError::Errno(Errno::EAGAIN)) => Err(Errno::EINPROGRESS.into()),
            result => result.and(SUCCESS),
        }
    }

    pub(super) async fn accept(&mut self, fd: Fd, address: Ptr, length: Ptr, flags: i32) -> SyscallResult {
        let file = self.socket_file(fd)?;
        let attempt = || match &file.object {
            Object::Tcp(listener) => listener
                .accept()
                .map(|(socket, peer)| (encode_address(peer), Object::Tcp(socket))),
            Object::Unix(listener) => listener
                .accept()
                .and_then(|socket| Ok((socket.peer()?.0, Object::Unix(socket)))),
            _ => Err(Errno::EOPNOTSUPP),
        };
        let (peer, object) = self.retry(&file, libc::SO_RCVTIMEO, 0, attempt).await?;
        self.write_sized(address, length, &peer)?;
        let outcome = self.open_object(object, flags)?;
        if let (Outcome::Return(fd), Object::Tcp(_)) = (&outcome, &file.object) {
            self.process
                .file(*fd as Fd)
                .map(|accepted| accepted.options.replace(file.options.borrow().clone()));
            self.machine.host.record(schism_trace::EventKind::Accept);
        }
        Ok(outcome)
    }
}

/// Returns the `sockaddr` that getsockname(2) or getpeername(2) reports.
fn socket_name(syscall: Sysno, object: &Object) -> Result<Vec<u8>, Errno> {
    Ok(match (syscall, object) {
        (Sysno::getsockname, Object::Tcp(socket)) => encode_address(socket.local_address()),
        (Sysno::getsockname, Object::Udp(socket)) => encode_address(socket.borrow().local_address()),
        (Sysno::getsockname, Object::Unix(socket) | Object::Netlink(socket)) => socket.address(),
        (Sysno::getpeername, Object::Tcp(socket)) => encode_address(socket.peer_address()?),
        (Sysno::getpeername, Object::Udp(socket)) => encode_address(socket.borrow().peer_address()?),
        (Sysno::getpeername, Object::Unix(socket)) => socket.peer()?.0,
        _ => return Err(Errno::ENOTCONN),
    })
}

/// Returns the value of an option that describes the socket, instead of repeating what was set.
fn describe(file: &OpenFile, key: OptionKey) -> Option<i32> {
    let code = |error: Option<Errno>| error.map_or(0, |errno| errno as i32);
    Some(match (key, &file.object) {
        ((libc::SOL_SOCKET, name), object) => match (name, object) {
            (libc::SO_ERROR, Object::Tcp(socket)) => code(socket.take_error()),
            (libc::SO_ERROR, Object::Udp(socket)) => code(socket.borrow_mut().take_error()),
            (libc::SO_TYPE, Object::Unix(socket)) => socket.socket_type,
            (libc::SO_TYPE, Object::Tcp(_)) => libc::SOCK_STREAM,
            (libc::SO_TYPE, _) => libc::SOCK_DGRAM,
            (libc::SO_DOMAIN, Object::Unix(_)) => libc::AF_UNIX,
            (libc::SO_DOMAIN, Object::Netlink(_)) => libc::AF_NETLINK,
            (libc::SO_DOMAIN, _) => libc::AF_INET,
            (libc::SO_PROTOCOL, Object::Tcp(_)) => libc::IPPROTO_TCP,
            (libc::SO_PROTOCOL, Object::Udp(_)) => libc::IPPROTO_UDP,
            (libc::SO_ACCEPTCONN, Object::Tcp(socket)) => socket.is_listening().into(),
            (libc::SO_ACCEPTCONN, Object::Unix(socket)) => socket.is_listening().into(),
            (_, Object::Tcp(socket)) => socket_options::get(&socket.options(), key)?,
            (libc::SO_SNDBUF | libc::SO_RCVBUF, _) => {
                let requested = file
                    .options
                    .borrow()
                    .get(&key)
                    .and_then(|value| value.first_chunk().copied());
                requested.map_or(unix::CAPACITY_BYTES, |bytes| {
                    socket_options::buffer_bytes(i32::from_ne_bytes(bytes))
                }) as i32
            }
            _ => return None,
        },
        (_, Object::Tcp(socket)) => socket_options::get(&socket.options(), key)?,
        _ => return None,
    })
}
