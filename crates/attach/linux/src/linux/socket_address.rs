//! The addresses of TCP and UDP sockets. See ip(7) and ipv6(7).
//!
//! A host is like a Linux host whose interfaces have no IPv6 addresses. A socket of the IPv6 family can bind to `::`, and
//! it reaches IPv4 peers through addresses such as `::ffff:10.0.0.1` (RFC 3493, section 3.7).

use nix::errno::Errno;
use nix::libc::{AF_INET, AF_INET6, sockaddr_in};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// The offsets of the fields in `struct sockaddr_in` and `struct sockaddr_in6`.
const PORT_OFFSET: usize = 2;
const IPV4_OFFSET: usize = 4;
const IPV6_OFFSET: usize = 8;
/// The length of a `struct sockaddr_in6` without its scope, as in RFC 2133.
const MIN_IPV6_BYTES: usize = 24;

/// How the addresses of the simulated network, which are all IPv4, appear to the program that has a socket.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Family {
    #[default]
    Ipv4,
    Ipv6,
}

impl Family {
    /// Returns the first argument of socket(2).
    pub(super) fn domain(self) -> i32 {
        match self {
            Family::Ipv4 => AF_INET,
            Family::Ipv6 => AF_INET6,
        }
    }

    /// Converts the address of either end of a connection, or of the sender of a datagram.
    pub(super) fn endpoint(self, address: SocketAddr) -> SocketAddr {
        match address.ip() {
            IpAddr::V4(ip) if self != Family::Ipv4 => (ip.to_ipv6_mapped(), address.port()).into(),
            _ => address,
        }
    }

    /// Converts the address of a socket that is not connected.
    pub(super) fn binding(self, address: SocketAddr) -> SocketAddr {
        match self {
            Family::Ipv6 if address.ip().is_unspecified() => (Ipv6Addr::UNSPECIFIED, address.port()).into(),
            _ => self.endpoint(address),
        }
    }
}

/// Returns the equivalent of `address` on the simulated network, or `None` if it needs IPv6.
pub(super) fn to_ipv4(address: SocketAddr) -> Option<SocketAddr> {
    let ip = match address.ip() {
        IpAddr::V4(ip) => ip,
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => Ipv4Addr::UNSPECIFIED,
        IpAddr::V6(ip) => ip.to_ipv4_mapped()?,
    };
    Some((ip, address.port()).into())
}

/// Parses the `sockaddr` that a program has passed for a socket of `family`.
pub(super) fn parse(sockaddr: &[u8], family: Family) -> Result<SocketAddr, Errno> {
    let is_ipv6 = domain(sockaddr) == Some(AF_INET6);
    let min_bytes = if is_ipv6 {
        MIN_IPV6_BYTES
    } else {
        size_of::<sockaddr_in>()
    };
    if is_ipv6 && family == Family::Ipv4 {
        return Err(Errno::EAFNOSUPPORT);
    }
    if sockaddr.len() < min_bytes {
        return Err(Errno::EINVAL);
    }
    decode(sockaddr).ok_or(Errno::EAFNOSUPPORT)
}

/// Returns the first field of a `sockaddr`.
pub(super) fn domain(sockaddr: &[u8]) -> Option<i32> {
    Some(u16::from_ne_bytes(*sockaddr.first_chunk()?).into())
}

/// Parses a `struct sockaddr_in` or `struct sockaddr_in6`, which may end after the IP address.
pub(super) fn decode(sockaddr: &[u8]) -> Option<SocketAddr> {
    let port = u16::from_be_bytes(*sockaddr.get(PORT_OFFSET..)?.first_chunk()?);
    let ip = match domain(sockaddr)? {
        AF_INET => IpAddr::from(*sockaddr.get(IPV4_OFFSET..)?.first_chunk::<4>()?),
        AF_INET6 => IpAddr::from(*sockaddr.get(IPV6_OFFSET..)?.first_chunk::<16>()?),
        _ => return None,
    };
    Some((ip, port).into())
}

/// Returns an address as a `struct sockaddr_in` or `struct sockaddr_in6`.
pub(super) fn encode(address: SocketAddr) -> Vec<u8> {
    const PADDING: &[u8] = &[0; 8];
    const FLOW_LABEL: &[u8] = &[0; 4];
    const SCOPE: &[u8] = &[0; 4];

    let header = |domain: i32| [(domain as u16).to_ne_bytes(), address.port().to_be_bytes()].concat();
    match address.ip() {
        IpAddr::V4(ip) => [&header(AF_INET)[..], &ip.octets(), PADDING].concat(),
        IpAddr::V6(ip) => [&header(AF_INET6)[..], FLOW_LABEL, &ip.octets(), SCOPE].concat(),
    }
}
