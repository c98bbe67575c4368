//! Sockets, apart from reading and writing.

use super::{Call, Fd, Ptr, SUCCESS, SyscallResult, decode, match_call};
use crate::linux::descriptor::{Object, OpenFile, PassedFile};
use crate::linux::interfaces::{NETLINK_PORT, netlink_address};
use crate::linux::socket_address::{self, Family};
use crate::linux::socket_options::{self, OptionKey};
use crate::linux::tcp::TcpSocket;
use crate::linux::thread::{SyscallError, Thread};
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
            (libc::AF_INET | libc::AF_INET6, libc::SOCK_STREAM, 0 | libc::IPPROTO_TCP) => Object::Tcp(Rc::default()),
            (libc::AF_INET | libc::AF_INET6, libc::SOCK_DGRAM, 0 | libc::IPPROTO_UDP) => {
                Object::Udp(RefCell::default())
            }
            (libc::AF_UNIX, socket_type, _) => {
                Object::Unix(UnixSocket::new(socket_type, self.process.leader.sandbox_id()?))
            }
            (libc::AF_NETLINK, _, libc::NETLINK_ROUTE) => {
                let socket = UnixSocket::new(libc::SOCK_DGRAM, 0);
                socket.set_address(netlink_address(NETLINK_PORT));
                Object::Netlink(socket)
            }
            // Programs expect this error from a kernel without a protocol such as MPTCP.
            (libc::AF_INET | libc::AF_INET6, libc::SOCK_STREAM, _) => return Err(Errno::EPROTONOSUPPORT.into()),
            // Tools such as `ss` then read the tables in `/proc/net`.
            (libc::AF_NETLINK, _, libc::NETLINK_SOCK_DIAG) => return Err(Errno::EPROTONOSUPPORT.into()),
            _ => return self.refuse("socket", Errno::EAFNOSUPPORT),
        };

        let file = self.machine.open(object, flags);
        if family == libc::AF_INET6 {
            file.family.set(Family::Ipv6);
        }
        self.return_file(file, flags)
    }

    pub(super) fn socketpair(&self, flags: i32, array: Ptr) -> SyscallResult {
        let owner = self.process.leader.sandbox_id()?;
        let first = UnixSocket::new(flags & TYPE_MASK, owner);
        let second = UnixSocket::new(flags & TYPE_MASK, owner);
        first.join(&second);
        self.open_pair([Object::Unix(first), Object::Unix(second)], array, flags)
    }

    pub(super) fn configure_socket(&self, call: Call) -> SyscallResult {
        decode!(call, fd: Fd);
        let file = self.socket_file(fd)?;

        match_call!(call, {
            bind(fd: Fd, name: Ptr, length: u32) => match &file.object {
                Object::Tcp(_) | Object::Udp(_) => self.bind_ip(&file, name)?,
                Object::Unix(socket) => socket.set_address(self.bind_unix(&file, fd, name, length)?),
                // A netlink socket binds to subscribe to changes of the interfaces, which never change.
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
                self.write_sized(name, length, &socket_name(call.number, &file)?)?,
        });
        SUCCESS
    }

    /// Handles setsockopt(2): validates the option, applies it to the socket, and stores its value for `getsockopt`.
    pub(super) fn set_option(&self, call: Call) -> SyscallResult {
        decode!(call, fd: Fd, level: i32, name: i32, address: Ptr, length: u32);
        let file = self.socket_file(fd)?;
        let key = (level, name);
        let value = self
            .tracee
            .read_slice::<u8>(address, (length as usize).min(MAX_OPTION_BYTES))?;

        match (level, &file.object) {
            // These options would merge or split datagrams. Programs probe for them.
            (libc::SOL_UDP, _) => return Err(Errno::ENOPROTOOPT.into()),
            (libc::SOL_TCP | libc::SOL_IP, Object::Unix(_)) => return Err(Errno::EOPNOTSUPP.into()),
            (libc::SOL_IPV6, _) if file.family.get() == Family::Ipv4 => return Err(Errno::ENOPROTOOPT.into()),
            _ => {}
        }

        // Set the option on a copy first. Other kinds of socket use default TCP options to validate and parse it.
        let integers = leading_integers(&value);
        let mut options = match &file.object {
            Object::Tcp(socket) => socket.options(),
            _ => TcpOptions::default(),
        };
        let is_implemented = socket_options::set(&mut options, key, integers)?;
        if !is_implemented {
            return self.refuse(&socket_options::feature_name(key), Errno::ENOPROTOOPT);
        }

        Self::apply_option(&file.object, key, integers, options);
        file.options.borrow_mut().insert(key, value);
        SUCCESS
    }

    /// Puts the option `key` into effect. `options` already includes its new value.
    fn apply_option(object: &Object, key: OptionKey, [value, _]: [i32; 2], options: TcpOptions) {
        let is_enabled = value != 0;
        match (key, object) {
            ((libc::SOL_TCP, libc::TCP_QUICKACK), Object::Tcp(socket)) if is_enabled => {
                // There is nothing to acknowledge before the socket is connected.
                let _ = socket.with_stream(|stream| stream.acknowledge_promptly());
            }
            (_, Object::Tcp(socket)) => socket.set_options(options),
            ((libc::SOL_SOCKET, libc::SO_PASSCRED), Object::Unix(socket) | Object::Netlink(socket)) => {
                socket.set_passes_credentials(is_enabled)
            }
            ((libc::SOL_SOCKET, libc::SO_RCVBUF), Object::Udp(socket)) => {
                socket.borrow_mut().set_receive_buffer(options.receive_buffer_bytes)
            }
            _ => {}
        }
    }

    /// Handles getsockopt(2). An option that the socket's state does not determine has the value last set, or zeros.
    pub(super) fn get_option(&self, call: Call) -> SyscallResult {
        decode!(call, fd: Fd, level: i32, name: i32, value: Ptr, length: Ptr);
        let file = self.socket_file(fd)?;
        let key = (level, name);

        let bytes = match (key, &file.object) {
            ((libc::SOL_UDP, _), _) => return Err(Errno::ENOPROTOOPT.into()),
            ((libc::SOL_SOCKET, libc::SO_PEERCRED), Object::Unix(socket)) => self.peer_credentials(socket),
            ((libc::SOL_TCP, libc::TCP_INFO), Object::Tcp(socket)) => {
                // Only the state is reported.
                let mut info = vec![0; MAX_OPTION_BYTES];
                info[0] = socket.kernel_state();
                info
            }
            _ => match describe(&file, key) {
                Some(value) => value.to_ne_bytes().to_vec(),
                None => file
                    .option(key)
                    .map_or_else(|| vec![0; MAX_OPTION_BYTES], |stored| stored.clone()),
            },
        };

        self.write_sized(value, length, &bytes)?;
        SUCCESS
    }

    /// Returns the `struct ucred` of a socket's peer. Every peer appears to be the caller's own user.
    fn peer_credentials(&self, socket: &UnixSocket<PassedFile>) -> Vec<u8> {
        let user = match self.process.credentials.get() {
            Some(credentials) => credentials.user.effective,
            None => self.user_in_namespace(),
        };
        let process = socket.peer_process().unwrap_or(0);
        let group = user;
        [process, user, group].map(u32::to_ne_bytes).concat()
    }

    pub(super) async fn connect(&mut self, fd: Fd, address: Ptr, length: u32) -> SyscallResult {
        let file = self.socket_file(fd)?;
        match &file.object {
            Object::Tcp(socket) => {
                self.connect_tcp(&file, socket, self.read_destination(&file, address)?)
                    .await?
            }
            Object::Udp(socket) => self.connect_udp(&file, socket, address)?,
            Object::Unix(socket) => {
                self.name_for_credentials(fd, socket)?;
                let target = self.find_unix_socket(fd, address, length)?;
                self.retry_unix(&file, &target, 0, |to| socket.connect(to)).await?;
            }
            _ => {}
        }
        SUCCESS
    }

    /// Starts to connect and, if the socket is blocking, waits for the result.
    async fn connect_tcp(
        &mut self,
        file: &OpenFile,
        socket: &Rc<TcpSocket>,
        peer: SocketAddr,
    ) -> Result<(), SyscallError> {
        let host = self.machine.host.clone();
        let first_attempt = socket.connect(&host, peer);
        let is_in_progress = matches!(first_attempt, Err(Errno::EINPROGRESS | Errno::EALREADY));
        if file.is_nonblocking.get() || !is_in_progress {
            return Ok(first_attempt?);
        }

        // Connecting again reports the progress. `retry` waits for as long as it gets `EAGAIN`.
        let attempt = || match socket.connect(&host, peer) {
            Err(Errno::EALREADY) => Err(Errno::EAGAIN),
            Err(Errno::EISCONN) => Ok(()),
            result => result,
        };
        let no_flags = 0;
        match self.retry(file, libc::SO_SNDTIMEO, no_flags, attempt).await {
            // The timeout has expired.
            Err(SyscallError::Errno(Errno::EAGAIN)) => Err(Errno::EINPROGRESS.into()),
            result => result,
        }
    }

    pub(super) async fn accept(&mut self, fd: Fd, address: Ptr, length: Ptr, flags: i32) -> SyscallResult {
        let file = self.socket_file(fd)?;
        let attempt = || match &file.object {
            Object::Tcp(listener) => {
                let (socket, peer) = listener.accept()?;
                let peer = file.family.get().endpoint(peer);
                Ok((socket_address::encode(peer), Object::Tcp(socket)))
            }
            Object::Unix(listener) => {
                let socket = listener.accept()?;
                Ok((socket.peer_address()?, Object::Unix(socket)))
            }
            _ => Err(Errno::EOPNOTSUPP),
        };
        let no_message_flags = 0;
        let (peer, object) = self.retry(&file, libc::SO_RCVTIMEO, no_message_flags, attempt).await?;

        self.write_sized(address, length, &peer)?;
        let accepted = self.machine.open(object, flags);
        let outcome = self.return_file(accepted.clone(), flags)?;

        if let Object::Tcp(_) = file.object {
            // A connection inherits the family and the options of its listener.
            accepted.family.set(file.family.get());
            accepted.options.replace(file.options.borrow().clone());
            self.machine.host.record(schism_trace::EventKind::Accept);
        }
        Ok(outcome)
    }
}

/// Returns the first two integers in the value of an option. Missing bytes are zero.
fn leading_integers(value: &[u8]) -> [i32; 2] {
    let mut bytes = [0u8; 8];
    let length = value.len().min(bytes.len());
    bytes[..length].copy_from_slice(&value[..length]);
    bytemuck::cast(bytes)
}

/// Returns the `sockaddr` that getsockname(2) or getpeername(2) reports.
fn socket_name(syscall: Sysno, file: &OpenFile) -> Result<Vec<u8>, Errno> {
    Ok(match (syscall, &file.object) {
        (Sysno::getsockname, Object::Unix(socket) | Object::Netlink(socket)) => socket.address(),
        (Sysno::getsockname, _) => socket_address::encode(file.local_address()?),
        (_, Object::Unix(socket)) => socket.peer_address()?,
        _ => socket_address::encode(file.peer_address()?),
    })
}

/// Returns the value of an option that describes the socket, instead of repeating what was set.
fn describe(file: &OpenFile, key: OptionKey) -> Option<i32> {
    match (key, &file.object) {
        ((libc::SOL_SOCKET, name), _) => describe_at_socket_level(file, name),
        (_, Object::Tcp(socket)) => socket_options::get(&socket.options(), key),
        _ => None,
    }
}

/// Like [`describe`], for the options of `SOL_SOCKET`.
fn describe_at_socket_level(file: &OpenFile, name: i32) -> Option<i32> {
    let key = (libc::SOL_SOCKET, name);
    let code = |error: Option<Errno>| error.map_or(0, |errno| errno as i32);

    Some(match (name, &file.object) {
        (libc::SO_ERROR, Object::Tcp(socket)) => code(socket.take_error()),
        (libc::SO_ERROR, Object::Udp(socket)) => code(socket.borrow_mut().take_error()),
        (libc::SO_TYPE, Object::Unix(socket)) => socket.socket_type,
        (libc::SO_TYPE, Object::Tcp(_)) => libc::SOCK_STREAM,
        (libc::SO_TYPE, _) => libc::SOCK_DGRAM,
        (libc::SO_DOMAIN, Object::Unix(_)) => libc::AF_UNIX,
        (libc::SO_DOMAIN, Object::Netlink(_)) => libc::AF_NETLINK,
        (libc::SO_DOMAIN, _) => file.family.get().domain(),
        (libc::SO_PROTOCOL, Object::Tcp(_)) => libc::IPPROTO_TCP,
        (libc::SO_PROTOCOL, Object::Udp(_)) => libc::IPPROTO_UDP,
        (libc::SO_ACCEPTCONN, Object::Tcp(socket)) => socket.is_listening().into(),
        (libc::SO_ACCEPTCONN, Object::Unix(socket)) => socket.is_listening().into(),
        (libc::SO_PASSCRED, Object::Unix(socket)) => socket.passes_credentials().into(),
        (_, Object::Tcp(socket)) => socket_options::get(&socket.options(), key)?,
        (libc::SO_SNDBUF | libc::SO_RCVBUF, _) => {
            let requested = file.option(key).and_then(|value| value.first_chunk().copied());
            match requested {
                Some(bytes) => socket_options::buffer_bytes(i32::from_ne_bytes(bytes)) as i32,
                None => unix::CAPACITY_BYTES as i32,
            }
        }
        _ => return None,
    })
}
