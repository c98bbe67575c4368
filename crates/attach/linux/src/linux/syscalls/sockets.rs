//! Sockets, apart from reading and writing.

use super::{Call, Fd, Ptr, SUCCESS, SyscallResult, check_flags, decode, match_call};
use crate::linux::descriptor::{Object, OpenFile, PassedFile};
use crate::linux::interfaces::{NETLINK_PORT, netlink_address};
use crate::linux::readiness::ShutDown;
use crate::linux::socket_address::{self, Family};
use crate::linux::socket_options::{self, OptionKey, leading_integers};
use crate::linux::tcp::TcpSocket;
use crate::linux::thread::{SyscallError, Thread};
use crate::linux::unix::{self, UnixSocket};
use nix::errno::Errno;
use nix::libc;
use schism_sim::net::TcpOptions;
use std::cell::RefCell;
use std::rc::Rc;
use syscalls::Sysno;

/// The bits of a socket type that are not flags.
const TYPE_MASK: i32 = 0xf;
/// The flags of socket(2) and accept4(2).
const SOCKET_FLAGS: i32 = libc::SOCK_NONBLOCK | libc::SOCK_CLOEXEC;
/// The highest address family (`AF_XDP`) and socket type (`SOCK_PACKET`) of the simulated release of Linux.
const LAST_FAMILY: i32 = 44;
const LAST_TYPE: i32 = 10;
/// The length of the longest socket option that is stored, in bytes.
const MAX_OPTION_BYTES: usize = 256;

impl Thread {
    /// Reads the `socklen_t` that gives the size of a buffer.
    fn read_capacity(&self, address: Ptr) -> Result<usize, Errno> {
        usize::try_from(self.tracee.read::<i32>(address)?).or(Err(Errno::EINVAL))
    }

    /// Returns a `sockaddr` to the program, which learns the whole length even if less has fitted.
    fn write_name(&self, address: Ptr, length_address: Ptr, name: &[u8]) -> Result<(), Errno> {
        let copied_bytes = name.len().min(self.read_capacity(length_address)?);
        self.tracee.write_slice(address, &name[..copied_bytes])?;
        self.tracee.write(length_address, name.len() as u32)
    }

    /// Like [`Thread::write_name`], but does nothing if `address` is null.
    pub(super) fn write_optional_name(&self, address: Ptr, length_address: Ptr, name: &[u8]) -> Result<(), Errno> {
        if address == 0 {
            return Ok(());
        }
        self.write_name(address, length_address, name)
    }

    /// Reads a `sockaddr` of any family.
    pub(super) fn read_name(&self, address: Ptr, length: u32) -> Result<Vec<u8>, Errno> {
        if length as usize > size_of::<libc::sockaddr_storage>() {
            return Err(Errno::EINVAL);
        }
        self.tracee.read_slice(address, length as usize)
    }

    fn socket_file(&self, fd: Fd) -> Result<Rc<OpenFile>, Errno> {
        let file = self.simulated_file(fd, Errno::ENOTSOCK)?;
        if file.object.is_socket() {
            Ok(file)
        } else {
            Err(Errno::ENOTSOCK)
        }
    }

    fn unix_socket(&self, socket_type: i32, protocol: i32) -> Result<UnixSocket<PassedFile>, Errno> {
        if protocol != 0 && protocol != libc::PF_UNIX {
            return Err(Errno::EPROTONOSUPPORT);
        }
        let socket_type = match socket_type {
            libc::SOCK_STREAM | libc::SOCK_SEQPACKET | libc::SOCK_DGRAM => socket_type,
            libc::SOCK_RAW => libc::SOCK_DGRAM,
            _ => return Err(Errno::ESOCKTNOSUPPORT),
        };
        let owner = self.process.sandbox_id().ok_or(Errno::ESRCH)?;
        Ok(UnixSocket::new(socket_type, owner))
    }

    /// Creates the socket that the arguments of socket(2) ask for.
    fn new_socket(&self, family: i32, flags: i32, protocol: i32) -> Result<Object, SyscallError> {
        check_flags(flags, TYPE_MASK | SOCKET_FLAGS)?;
        let socket_type = flags & TYPE_MASK;
        if !(libc::AF_UNIX..=LAST_FAMILY).contains(&family) {
            return Err(Errno::EAFNOSUPPORT.into());
        }
        if socket_type > LAST_TYPE {
            return Err(Errno::EINVAL.into());
        }

        Ok(match (family, socket_type, protocol) {
            (libc::AF_INET | libc::AF_INET6, libc::SOCK_STREAM, 0 | libc::IPPROTO_TCP) => Object::Tcp(Rc::default()),
            (libc::AF_INET | libc::AF_INET6, libc::SOCK_DGRAM, 0 | libc::IPPROTO_UDP) => {
                Object::Udp(RefCell::default())
            }
            (libc::AF_UNIX, ..) => Object::Unix(self.unix_socket(socket_type, protocol)?),
            (libc::AF_NETLINK, _, libc::NETLINK_ROUTE) => {
                let socket = UnixSocket::new(libc::SOCK_DGRAM, 0);
                socket.set_address(netlink_address(NETLINK_PORT));
                Object::Netlink(socket)
            }
            (libc::AF_INET | libc::AF_INET6, ..) if !(0..=libc::IPPROTO_MPTCP).contains(&protocol) => {
                return Err(Errno::EINVAL.into());
            }
            (libc::AF_INET | libc::AF_INET6, 0, _) => return Err(Errno::ESOCKTNOSUPPORT.into()),
            _ => return self.refuse_socket(family, socket_type, protocol),
        })
    }

    pub(super) fn socket(&self, family: i32, flags: i32, protocol: i32) -> SyscallResult {
        let file = self.machine.open(self.new_socket(family, flags, protocol)?, flags);
        if family == libc::AF_INET6 {
            file.family.set(Family::Ipv6);
        }
        self.return_file(file, flags)
    }

    pub(super) fn socketpair(&self, family: i32, flags: i32, protocol: i32, array: Ptr) -> SyscallResult {
        let sockets = [
            self.new_socket(family, flags, protocol)?,
            self.new_socket(family, flags, protocol)?,
        ];
        let [Object::Unix(first), Object::Unix(second)] = &sockets else {
            return Err(Errno::EOPNOTSUPP.into());
        };
        first.join(second);
        self.open_pair(sockets, array, flags)
    }

    pub(super) fn configure_socket(&self, call: Call) -> SyscallResult {
        decode!(call, fd: Fd);
        let file = self.socket_file(fd)?;

        match_call!(call, {
            bind(fd: Fd, address: Ptr, length: u32) => {
                let name = self.read_name(address, length)?;
                match &file.object {
                    Object::Tcp(_) | Object::Udp(_) => self.bind_ip(&file, &name)?,
                    Object::Unix(socket) => self.bind_unix(fd, socket, &name)?,
                    // A netlink socket binds to subscribe to changes of the interfaces, which never change.
                    _ => {}
                }
            },
            listen(_fd: Fd, backlog: u32) => match &file.object {
                Object::Tcp(socket) => socket.listen(backlog)?,
                Object::Unix(socket) => socket.listen(backlog)?,
                _ => return Err(Errno::EOPNOTSUPP.into()),
            },
            shutdown(_fd: Fd, how: i32) => match &file.object {
                Object::Tcp(socket) => socket.shutdown(ShutDown::decode(how)?)?,
                Object::Udp(socket) => socket.borrow_mut().shutdown(ShutDown::decode(how)?)?,
                Object::Unix(socket) => socket.shutdown(ShutDown::decode(how)?),
                _ => return Err(Errno::EOPNOTSUPP.into()),
            },
            getsockname(_fd: Fd, name: Ptr, length: Ptr) | getpeername(_fd: Fd, name: Ptr, length: Ptr) =>
                self.write_name(name, length, &socket_name(call.number, &file)?)?,
        });
        SUCCESS
    }

    /// Handles setsockopt(2): validates the option, applies it to the socket, and stores its value for `getsockopt`.
    pub(super) fn set_option(&self, call: Call) -> SyscallResult {
        decode!(call, fd: Fd, level: i32, name: i32, address: Ptr, length: i32);
        let length = usize::try_from(length).or(Err(Errno::EINVAL))?;
        let file = self.socket_file(fd)?;
        let key = (level, name);
        match &file.object {
            _ if has_level(&file, level) => {}
            Object::Unix(_) => return Err(Errno::EOPNOTSUPP.into()),
            _ => return Err(Errno::ENOPROTOOPT.into()),
        }
        if level == libc::SOL_UDP {
            return self.refuse_option(key);
        }

        let passed = self.tracee.read_slice::<u8>(address, length.min(MAX_OPTION_BYTES))?;
        let value = socket_options::normalize(key, &passed)?;

        // Set the option on a copy first. Other kinds of socket use default TCP options to validate and parse it.
        let integers = leading_integers(&value);
        let mut options = match &file.object {
            Object::Tcp(socket) => socket.options(),
            _ => TcpOptions::default(),
        };
        let is_implemented = socket_options::set(&mut options, key, integers)?;
        if !is_implemented {
            return self.refuse_option(key);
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

    /// Handles getsockopt(2). An option that the socket's state does not determine has the value last set, if any.
    pub(super) fn get_option(&self, call: Call) -> SyscallResult {
        decode!(call, fd: Fd, level: i32, name: i32, value: Ptr, length: Ptr);
        let file = self.socket_file(fd)?;
        let key = (level, name);

        if !has_level(&file, level) {
            let is_ipv6 = file.family.get() == Family::Ipv6;
            return Err(if is_ipv6 { Errno::ENOPROTOOPT } else { Errno::EOPNOTSUPP }.into());
        }

        let capacity = self.read_capacity(length)?;

        let mut bytes = match (key, &file.object) {
            _ if level == libc::SOL_UDP => return self.refuse_option(key),
            _ if !socket_options::exists(key) => return Err(Errno::ENOPROTOOPT.into()),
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
                    .map_or_else(|| socket_options::default_value(key), |stored| stored.clone()),
            },
        };

        bytes.truncate(capacity);
        self.tracee.write_slice(value, &bytes)?;
        self.tracee.write(length, bytes.len() as u32)?;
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
        let name = self.read_name(address, length)?;
        let disconnects = socket_address::domain(&name) == Some(libc::AF_UNSPEC);

        match &file.object {
            Object::Tcp(_) if disconnects => return self.refuse("connect(AF_UNSPEC)", Errno::EAFNOSUPPORT),
            Object::Tcp(socket) => self.connect_tcp(&file, socket, &name).await?,
            Object::Udp(socket) if disconnects => socket.borrow_mut().disconnect(),
            Object::Udp(socket) => self.connect_udp(&file, socket, &name)?,
            Object::Unix(socket) if disconnects && socket.socket_type == libc::SOCK_DGRAM => socket.disconnect(),
            Object::Unix(socket) => {
                self.name_for_credentials(fd, socket)?;
                let target = self.find_unix_socket(socket, &name)?;
                self.retry_unix(&file, &target, 0, |to| socket.connect(to)).await?;
            }
            _ => {}
        }
        SUCCESS
    }

    /// Starts to connect and, if the socket is blocking, waits for the result.
    async fn connect_tcp(&mut self, file: &OpenFile, socket: &Rc<TcpSocket>, name: &[u8]) -> Result<(), SyscallError> {
        let peer = self.parse_destination(file, name)?;
        let host = self.machine.host.clone();
        let first_attempt = socket.connect(&host, peer);
        let is_in_progress = matches!(first_attempt, Err(Errno::EINPROGRESS | Errno::EALREADY));
        if file.is_nonblocking() || !is_in_progress {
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
        check_flags(flags, SOCKET_FLAGS)?;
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
        let (peer, object) = self
            .retry_until_shut_down(&file, no_message_flags, attempt)
            .await?
            .ok_or(Errno::EINVAL)?;

        self.write_optional_name(address, length, &peer)?;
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

/// Returns `true` if the socket has options at `level`.
fn has_level(file: &OpenFile, level: i32) -> bool {
    match (level, &file.object) {
        (libc::SOL_IPV6, _) => file.family.get() == Family::Ipv6,
        (libc::SOL_SOCKET, _)
        | (libc::SOL_IP | libc::SOL_TCP, Object::Tcp(_))
        | (libc::SOL_IP | libc::SOL_UDP, Object::Udp(_))
        | (libc::SOL_NETLINK, Object::Netlink(_)) => true,
        _ => false,
    }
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
        (libc::SO_ERROR, Object::Unix(socket)) => code(socket.take_error()),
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
