//! Sockets, apart from reading and writing.

use super::{SUCCESS, SyscallResult};
use crate::linux::channel::Channel;
use crate::linux::descriptor::{Object, OpenFile};
use crate::linux::thread::{SyscallError, Thread, unsupported};
use crate::pipe::CAPACITY_BYTES;
use nix::errno::Errno;
use nix::libc;
use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::Rc;
use syscalls::Sysno;

/// The bits of a socket type that are not flags.
const TYPE_MASK: i32 = 0xf;
/// The length of the longest socket option that is stored, in bytes.
const MAX_OPTION_BYTES: usize = 256;

/// Returns an address as a `struct sockaddr_in`.
pub(super) fn encode_address(address: SocketAddr) -> Vec<u8> {
    let SocketAddr::V4(address) = address else { unreachable!("the simulated network has only IPv4 addresses") };
    let family = (libc::AF_INET as u16).to_ne_bytes();
    [&family[..], &address.port().to_be_bytes(), &address.ip().octets(), &[0; 8]].concat()
}

impl Thread {
    pub(super) fn read_address(&self, address: u64) -> Result<SocketAddr, Errno> {
        let [family_low, family_high, port_high, port_low, ip @ ..] = self.tracee.read::<[u8; 8]>(address)?;
        if i32::from(u16::from_le_bytes([family_low, family_high])) != libc::AF_INET {
            return Err(Errno::EAFNOSUPPORT);
        }
        Ok((ip, u16::from_be_bytes([port_high, port_low])).into())
    }

    /// Writes as much of `value` as fits in a buffer, and its length to `length_address`. Does nothing if `address` is
    /// null.
    pub(super) fn write_sized(&self, address: u64, length_address: u64, value: &[u8]) -> Result<(), Errno> {
        if address == 0 {
            return Ok(());
        }
        let length = value.len().min(self.tracee.read::<u32>(length_address)? as usize);
        self.tracee.write_slice(address, &value[..length])?;
        self.tracee.write(length_address, length as u32)
    }

    fn socket_file(&self, fd: u64) -> Result<Rc<OpenFile>, Errno> {
        self.process
            .file(fd)
            .filter(|file| file.object.is_socket())
            .ok_or_else(|| self.descriptor_error(fd, Errno::ENOTSOCK))
    }

    pub(super) fn socket(&self, family: i32, flags: u64) -> SyscallResult {
        let object = match (family, flags as i32 & TYPE_MASK) {
            (libc::AF_INET, libc::SOCK_STREAM) => Object::Tcp(RefCell::default()),
            (libc::AF_INET, libc::SOCK_DGRAM) => Object::Udp(RefCell::default()),
            (libc::AF_UNIX, _) => Object::Unix(Channel::default()),
            // Programs expect this from a kernel without IPv6 or netlink.
            _ => return Err(Errno::EAFNOSUPPORT.into()),
        };
        self.open_object(object, flags)
    }

    /// Creates a pair of streams. Rust's standard library asks for `SOCK_SEQPACKET`, but sends only one message.
    pub(super) fn socketpair(&self, flags: u64, array: u64) -> SyscallResult {
        if flags as i32 & TYPE_MASK == libc::SOCK_DGRAM {
            return Err(unsupported("Unix datagram sockets"));
        }
        let (first, reader, writer) = Channel::duplex();
        let second = Channel { reader: Some(reader), writer: Some(writer) };
        self.open_pair([Object::Unix(first), Object::Unix(second)], array, flags)
    }

    pub(super) fn configure_socket(&self, syscall: Sysno, [fd, b, c, ..]: [u64; 6]) -> SyscallResult {
        let write_address = |address| self.write_sized(b, c, &encode_address(address));
        let file = self.socket_file(fd)?;
        match (syscall, &file.object) {
            (Sysno::bind, Object::Tcp(socket)) => self.bind(&file, b, |address| socket.borrow_mut().bind(address))?,
            (Sysno::bind, Object::Udp(socket)) => self.bind(&file, b, |address| socket.borrow_mut().bind(address))?,
            // An address without a name requests any free one, which nothing will connect to.
            (Sysno::bind, _) if c as usize <= size_of::<libc::sa_family_t>() => {}
            (Sysno::bind, _) => return Err(unsupported("listening on a Unix socket; use a TCP port instead")),
            (Sysno::listen, Object::Tcp(socket)) => {
                socket.borrow_mut().listen()?;
                file.early_waiters.notify();
            }
            (Sysno::listen, _) => return Err(Errno::EOPNOTSUPP.into()),
            (Sysno::shutdown, Object::Tcp(socket)) if socket.borrow().is_listening() => drop(socket.take()),
            (Sysno::shutdown, object) => object.with_channel(|channel| channel.shutdown(b as i32))?,
            (Sysno::getsockname, Object::Tcp(socket)) => write_address(socket.borrow().local_address())?,
            (Sysno::getsockname, Object::Udp(socket)) => write_address(socket.borrow().local_address())?,
            (_, Object::Tcp(socket)) => write_address(socket.borrow().peer_address()?)?,
            (_, Object::Udp(socket)) => write_address(socket.borrow().peer_address()?)?,
            _ => self.write_sized(b, c, &(libc::AF_UNIX as u16).to_ne_bytes())?,
        }
        SUCCESS
    }

    /// Calls `bind` with an address. A simulated port has one socket, so a conflict that Linux would allow is a limit.
    fn bind(
        &self,
        file: &OpenFile,
        address: u64,
        bind: impl Fn(SocketAddr) -> Result<(), Errno>,
    ) -> Result<(), SyscallError> {
        let address = self.read_address(address)?;
        let is_on_other_interface = |fd: &i32| {
            let other = match self.process.file(*fd as u64).as_deref().map(|file| &file.object) {
                Some(Object::Tcp(socket)) => socket.borrow().local_address(),
                Some(Object::Udp(socket)) => socket.borrow().local_address(),
                _ => return false,
            };
            other.port() == address.port()
                && other != address
                && !other.ip().is_unspecified()
                && !address.ip().is_unspecified()
        };
        match bind(address) {
            Err(Errno::EADDRINUSE)
                if option_value(file, (libc::SOL_SOCKET, libc::SO_REUSEPORT)).starts_with(&[1])
                    || self.process.descriptors.borrow().keys().any(is_on_other_interface) =>
            {
                Err(unsupported("several sockets on one port; bind a single one to 0.0.0.0 instead"))
            }
            result => Ok(result?),
        }
    }

    /// Sets or gets an option. Only timeouts and a zero `SO_LINGER` have an effect.
    pub(super) fn socket_option(&self, syscall: Sysno, [fd, level, name, value, length, _]: [u64; 6]) -> SyscallResult {
        let (file, key) = (self.socket_file(fd)?, (level as i32, name as i32));
        // These options would merge or split datagrams. Programs probe for them.
        if key.0 == libc::SOL_UDP {
            return Err(Errno::ENOPROTOOPT.into());
        }
        if syscall == Sysno::getsockopt {
            self.write_sized(value, length, &option_value(&file, key))?;
            return SUCCESS;
        }
        let value = self.tracee.read_slice::<u8>(value, (length as u32 as usize).min(MAX_OPTION_BYTES))?;
        file.options.borrow_mut().insert(key, value);
        SUCCESS
    }

    pub(super) async fn connect(&mut self, fd: u64, address: u64) -> SyscallResult {
        let (file, host) = (self.socket_file(fd)?, self.machine.host.clone());
        let socket = match &file.object {
            Object::Tcp(socket) => socket,
            Object::Udp(socket) => {
                socket.borrow_mut().connect(self.read_address(address)?)?;
                return SUCCESS;
            }
            // No service of the real machine is reachable.
            _ => return Err(Errno::ENOENT.into()),
        };
        let peer = self.read_address(address)?;
        let first_attempt = socket.borrow_mut().connect(&host, peer);
        file.early_waiters.notify();
        if file.is_nonblocking.get() || !matches!(first_attempt, Err(Errno::EINPROGRESS | Errno::EALREADY)) {
            return first_attempt.map_err(SyscallError::from).and(SUCCESS);
        }
        let attempt = || match socket.borrow_mut().connect(&host, peer) {
            Err(Errno::EALREADY) => Err(Errno::EAGAIN),
            Err(Errno::EISCONN) => Ok(()),
            result => result,
        };
        match self.retry(&file, libc::SO_SNDTIMEO, 0, attempt).await {
            Err(SyscallError::Errno(Errno::EAGAIN)) => Err(Errno::EINPROGRESS.into()),
            result => result.and(SUCCESS),
        }
    }

    pub(super) async fn accept(&mut self, fd: u64, address: u64, length: u64, flags: u64) -> SyscallResult {
        let (file, host) = (self.socket_file(fd)?, self.machine.host.clone());
        let Object::Tcp(listener) = &file.object else { return Err(Errno::EOPNOTSUPP.into()) };
        let (socket, peer) = self.retry(&file, libc::SO_RCVTIMEO, 0, || listener.borrow_mut().accept(&host)).await?;
        self.write_sized(address, length, &encode_address(peer))?;
        self.open_object(Object::Tcp(RefCell::new(socket)), flags)
    }
}

/// Returns the value of a socket option, which is zero unless it describes the socket or has been set.
fn option_value(file: &OpenFile, key @ (level, name): (i32, i32)) -> Vec<u8> {
    if let Some(value) = file.options.borrow().get(&key) {
        return value.clone();
    }
    let value = match (name, &file.object) {
        _ if level != libc::SOL_SOCKET => return vec![0; MAX_OPTION_BYTES],
        (libc::SO_ERROR, object) => {
            object.with_channel(Channel::take_error).ok().flatten().map_or(0, |errno| errno as i32)
        }
        (libc::SO_TYPE, Object::Udp(_)) => libc::SOCK_DGRAM,
        (libc::SO_TYPE, _) => libc::SOCK_STREAM,
        (libc::SO_DOMAIN, Object::Unix(_)) => libc::AF_UNIX,
        (libc::SO_DOMAIN, _) => libc::AF_INET,
        (libc::SO_PROTOCOL, Object::Tcp(_)) => libc::IPPROTO_TCP,
        (libc::SO_PROTOCOL, Object::Udp(_)) => libc::IPPROTO_UDP,
        (libc::SO_ACCEPTCONN, Object::Tcp(socket)) => socket.borrow().is_listening().into(),
        (libc::SO_SNDBUF | libc::SO_RCVBUF, _) => CAPACITY_BYTES as i32,
        _ => return vec![0; MAX_OPTION_BYTES],
    };
    value.to_ne_bytes().to_vec()
}
