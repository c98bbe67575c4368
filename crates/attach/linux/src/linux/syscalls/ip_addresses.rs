//! The local addresses and the destinations that programs give to TCP and UDP sockets.

use crate::linux::descriptor::{Descriptor, Object, OpenFile};
use crate::linux::remedies::{IPV6_ADDRESS, MULTICAST};
use crate::linux::socket_address::{self, to_ipv4};
use crate::linux::socket_options::FREE_BINDING;
use crate::linux::thread::{SyscallError, Thread, unsupported};
use crate::linux::udp::UdpSocket;
use nix::errno::Errno;
use nix::libc;
use schism_sim::host::unsupported_calls::CallTreatment::RefusedWithFallback;
use std::cell::RefCell;
use std::mem::discriminant;
use std::net::{Ipv4Addr, SocketAddr};

fn is_ipv6_only(file: &OpenFile) -> bool {
    file.is_enabled((libc::SOL_IPV6, libc::IPV6_V6ONLY))
}

/// Returns `true` if the socket may be bound to an address that the host lacks.
fn may_bind_freely(file: &OpenFile) -> bool {
    FREE_BINDING.iter().any(|key| file.is_enabled(*key))
}

/// Returns `true` if the socket may share its address with others that allow the same.
fn shares_address(file: &OpenFile) -> bool {
    let is_set = |name| file.is_enabled((libc::SOL_SOCKET, name));
    let is_listening = matches!(&file.object, Object::Tcp(socket) if socket.is_listening());
    is_set(libc::SO_REUSEPORT) || (is_set(libc::SO_REUSEADDR) && !is_listening)
}

impl Thread {
    fn refuse_address<T>(&self, address: SocketAddr, remedy: &str, errno: Errno) -> Result<T, SyscallError> {
        self.refuse_with_remedy(&self.name_with(address.ip()), remedy, errno)
    }

    /// Refuses an address with which a program usually only tests for IPv6.
    fn refuse_probed_ipv6_address(&self, address: SocketAddr, errno: Errno) -> Result<(), SyscallError> {
        self.note_routine_call(RefusedWithFallback, &self.name_with(address.ip()), IPV6_ADDRESS);
        Err(errno.into())
    }

    /// Parses the `sockaddr` to which `file` connects or sends, and returns its address on the simulated network.
    pub(super) fn parse_destination(&self, file: &OpenFile, name: &[u8]) -> Result<SocketAddr, SyscallError> {
        let requested = socket_address::parse(name, file.family.get())?;
        let ip = requested.ip().to_canonical();
        if ip.is_multicast() || ip == Ipv4Addr::BROADCAST {
            return self.refuse_address(requested, MULTICAST, Errno::ENETUNREACH);
        }

        match to_ipv4(requested) {
            Some(_) if is_ipv6_only(file) || file.unreachable_address.get().is_some() => Err(Errno::ENETUNREACH.into()),
            Some(address) => Ok(address),
            None => self.refuse_address(requested, IPV6_ADDRESS, Errno::ENETUNREACH),
        }
    }

    pub(super) fn connect_udp(
        &self,
        file: &OpenFile,
        socket: &RefCell<UdpSocket>,
        name: &[u8],
    ) -> Result<(), SyscallError> {
        // Resolvers connect a UDP socket to find out whether there is a route, so they expect this error.
        let requested = socket_address::parse(name, file.family.get())?;
        if requested.ip().to_canonical().is_ipv6() {
            return self.refuse_probed_ipv6_address(requested, Errno::ENETUNREACH);
        }

        let peer = self.parse_destination(file, name)?;
        Ok(socket.borrow_mut().connect(peer)?)
    }

    /// Binds a TCP or UDP socket to the `sockaddr` `name`.
    pub(super) fn bind_ip(&self, file: &OpenFile, name: &[u8]) -> Result<(), SyscallError> {
        let requested = socket_address::parse(name, file.family.get())?;
        if requested.ip().to_canonical().is_multicast() {
            return self.refuse_address(requested, MULTICAST, Errno::EADDRNOTAVAIL);
        }

        match to_ipv4(requested) {
            Some(_) if is_ipv6_only(file) && requested.ip().is_unspecified() => self.bind_unreachable(file, requested),
            Some(_) if is_ipv6_only(file) => Err(Errno::EINVAL.into()),
            Some(address) => match self.bind_ipv4(file, address) {
                Err(SyscallError::Errno(Errno::EADDRNOTAVAIL)) if may_bind_freely(file) => {
                    self.bind_unreachable(file, requested)
                }
                result => result,
            },
            None if may_bind_freely(file) => self.bind_unreachable(file, requested),
            // Go and gRPC bind to `[::1]:0` to find out whether there is IPv6, so they expect this error.
            None if requested.port() == 0 => self.refuse_probed_ipv6_address(requested, Errno::EADDRNOTAVAIL),
            None => self.refuse_address(requested, IPV6_ADDRESS, Errno::EADDRNOTAVAIL),
        }
    }

    /// Binds a socket to an address at which nothing arrives. It conflicts only with sockets at the same address.
    fn bind_unreachable(&self, file: &OpenFile, mut address: SocketAddr) -> Result<(), SyscallError> {
        if self.is_unreachable_address_taken(file, address) {
            return Err(Errno::EADDRINUSE.into());
        }
        self.bind_ipv4(file, (Ipv4Addr::LOCALHOST, 0).into())?;

        if address.port() == 0 {
            address.set_port(file.local_address()?.port());
        }
        file.unreachable_address.set(Some(address));
        Ok(())
    }

    fn is_unreachable_address_taken(&self, file: &OpenFile, address: SocketAddr) -> bool {
        let conflicts = |descriptor: &Descriptor| {
            let Descriptor::Simulated(other) = descriptor else {
                return false;
            };
            let is_other_socket = other.inode != file.inode;
            let has_same_protocol = discriminant(&other.object) == discriminant(&file.object);
            let has_same_address = other.unreachable_address.get() == Some(address);
            is_other_socket && has_same_protocol && has_same_address && !(shares_address(file) && shares_address(other))
        };

        let processes = self.machine.processes.borrow();
        processes
            .iter()
            .any(|process| process.descriptors.borrow().values().any(conflicts))
    }

    fn bind_ipv4(&self, file: &OpenFile, address: SocketAddr) -> Result<(), SyscallError> {
        match &file.object {
            Object::Tcp(socket) => Ok(socket.bind(address)?),
            Object::Udp(socket) => self.bind_udp(file, address, socket),
            _ => Err(Errno::ENOTSOCK.into()),
        }
    }

    /// Binds a UDP socket. A simulated port has one such socket, so a conflict that Linux would allow is a limit.
    fn bind_udp(&self, file: &OpenFile, address: SocketAddr, socket: &RefCell<UdpSocket>) -> Result<(), SyscallError> {
        let result = socket.borrow_mut().bind(address);

        if result == Err(Errno::EADDRINUSE) && (shares_address(file) || self.has_udp_port_on_other_interface(address)) {
            return Err(unsupported(
                "several UDP sockets on one port; bind a single one to 0.0.0.0 instead",
            ));
        }
        Ok(result?)
    }

    /// Returns `true` if the process has bound the port of `address` on another interface, and neither is a wildcard.
    fn has_udp_port_on_other_interface(&self, address: SocketAddr) -> bool {
        self.process.descriptors.borrow().keys().any(|fd| {
            let other = match self.process.file(*fd).as_deref().map(|file| &file.object) {
                Some(Object::Udp(socket)) => socket.borrow().local_address(),
                _ => return false,
            };
            let has_wildcard = other.ip().is_unspecified() || address.ip().is_unspecified();
            other.port() == address.port() && other != address && !has_wildcard
        })
    }
}
